/** Measures this machine's CPU, memory and network from Linux's counters. */
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { freemem, totalmem } from "node:os";

/** Asking a driver for its speed can be slow, so only links with this much traffic are asked. */
const MIN_LINK_TRAFFIC = 10e6;
const BYTES_PER_MEGABIT = 125_000;

/** Returns a function that measures the load since its previous call, if the system reports it. */
export function createMachineGauge() {
  let previous = readCounters();
  return async () => {
    const [before, now] = [previous, readCounters()];
    previous = now;
    if (before === undefined || now === undefined || now.ticks <= before.ticks) return undefined;
    const seconds = (now.atMs - before.atMs) / 1_000;
    let busiest = { link: "", receivedBytes: 0, sentBytes: 0 };
    for (const [link, { received, sent }] of now.links) {
      const old = before.links.get(link) ?? { received, sent };
      // The counters restart if the interface is created again.
      const receivedBytes = Math.max(0, received - old.received) / seconds;
      const sentBytes = Math.max(0, sent - old.sent) / seconds;
      if (receivedBytes + sentBytes > busiest.receivedBytes + busiest.sentBytes)
        busiest = { link, receivedBytes, sentBytes };
    }
    const { link, ...traffic } = busiest;
    const isBusy = traffic.receivedBytes + traffic.sentBytes >= MIN_LINK_TRAFFIC;
    const idle = (now.idleTicks - before.idleTicks) / (now.ticks - before.ticks);
    return {
      cpu: Math.min(1, Math.max(0, 1 - idle)),
      memory: Math.max(0, 1 - freemem() / totalmem()),
      ...traffic,
      linkBytes: isBusy ? await readLinkSpeed(link) : undefined,
    };
  };
}

/** Reads from /proc never wait for a disk. */
function readCounters() {
  let stat: string;
  let devices: string;
  try {
    [stat, devices] = [readFileSync("/proc/stat", "utf8"), readFileSync("/proc/net/dev", "utf8")];
  } catch {
    return undefined; // Not Linux, or a sandbox hides the files.
  }
  // The columns are user, nice, system, idle, iowait, irq, softirq and steal.
  const times = stat.slice(0, stat.indexOf("\n")).split(/ +/).slice(1, 9).map(Number);
  const [, , , idle = 0, iowait = 0] = times;
  const links = new Map<string, { received: number; sent: number }>();
  // Two lines of titles precede the name and eight counters for each direction.
  for (const line of devices.trim().split("\n").slice(2)) {
    const [name = "", ...counters] = line.trim().split(/[: ]+/);
    if (name !== "lo")
      links.set(name, { received: Number(counters[0]), sent: Number(counters[8]) });
  }
  const ticks = times.reduce((sum, each) => sum + each, 0);
  return { atMs: performance.now(), ticks, idleTicks: idle + iowait, links };
}

/** Virtual interfaces have no speed, or report -1. */
async function readLinkSpeed(link: string): Promise<number | undefined> {
  const megabits = Number(await readFile(`/sys/class/net/${link}/speed`, "utf8").catch(() => ""));
  return megabits > 0 ? megabits * BYTES_PER_MEGABIT : undefined;
}
