/**
 * Child process for shutdown.test.ts. It registers a component in each phase, plus one that behaves
 * as the first argument says, and prints "ready" once its signal handlers are installed.
 */
import { createLog } from "../../../cluster/runtime/pino-log.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { exitOnSignals, PHASES, Shutdown } from "../../../cluster/runtime/shutdown.ts";

const log = createLog({ name: "test", level: "info" });
const shutdown = new Shutdown(log);
const printLine = (line: string): void => {
  process.stdout.write(`${line}\n`);
};

const [mode] = process.argv.slice(2);
exitOnSignals({ shutdown, process, clock: realClock, log });
for (const phase of [...PHASES].reverse()) {
  shutdown.register({ name: phase, phase, close: () => printLine(`closed ${phase}`) });
}
shutdown.register({
  name: "store",
  phase: "close stores",
  close: () => (mode === "hang" ? new Promise(() => printLine("hanging")) : undefined),
});
// Keeps the process alive, as a server would.
const keepAliveTimer = setInterval(() => {}, 1_000);
shutdown.register({
  name: "timer",
  phase: "stop accepting",
  close: () => clearInterval(keepAliveTimer),
});

process.once("SIGUSR2", () => {
  if (mode === "throw") throw new Error("test exception");
  void Promise.reject(new Error("test rejection"));
});
printLine("ready");
