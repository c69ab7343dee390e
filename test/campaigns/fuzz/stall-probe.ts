/**
 * Preloaded into a daemon to report event-loop stalls to the parent process.
 *
 * A stall is measured as CPU time between two timer ticks, so time spent waiting for a core on a
 * busy machine does not count. Measurement begins with the parent's first message.
 */
import { readFileSync } from "node:fs";

const MAX_STALL_MS = 250;
const TICK_MS = 10;
const LINUX_CLOCK_TICK_MS = 10;

export type ProbeMessage = "ack" | { readonly stallMs: number };

/** CPU time of the main thread on Linux, and of the whole process on other systems. */
function cpuMs(): number {
  if (process.platform !== "linux") {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1_000;
  }
  const stat = readFileSync(`/proc/self/task/${process.pid}/stat`, "latin1");
  // Fields 14 and 15 of proc(5); field 3 is the first after the command name.
  const [user, system] = stat
    .slice(stat.lastIndexOf(")") + 2)
    .split(" ")
    .slice(11);
  return (Number(user) + Number(system)) * LINUX_CLOCK_TICK_MS;
}

const send = (message: ProbeMessage) => process.send?.(message);
let previous: { readonly cpuMs: number; readonly wallMs: number } | undefined;

function sample(): void {
  const now = { cpuMs: cpuMs(), wallMs: performance.now() };
  previous ??= now;
  const stallMs = Math.round(Math.min(now.cpuMs - previous.cpuMs, now.wallMs - previous.wallMs));
  if (stallMs > MAX_STALL_MS) send({ stallMs });
  previous = now;
}

process.once("message", () => setInterval(sample, TICK_MS).unref());
process.on("message", () => {
  sample();
  send("ack");
});
