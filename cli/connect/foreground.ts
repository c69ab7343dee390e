/** A daemon in the foreground: it logs, ends in order when it is told to, and says why if it cannot go on. */
import type { Log } from "../../cluster/base/log.ts";
import { createLog, type LogLevel } from "../../cluster/runtime/pino-log.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { endOnSignals, Shutdown } from "../../cluster/runtime/shutdown.ts";
import { EXIT_CODE } from "../args/exit-code.ts";
import { failureOf } from "../args/failure.ts";

export interface Foreground {
  readonly log: Log;
  readonly shutdown: Shutdown;
  /** Ends the process at once. Nothing is closed: whatever it did next could reach the disk (R5). */
  readonly fail: (error: unknown) => void;
}

/** Calls it when whoever started this process over a channel has gone: perhaps already, while this one still read its code. */
export function onceOrphaned(callback: () => void): void {
  if (process.connected === false) callback();
  else process.once("disconnect", callback);
}

/** Starts it. What fails before it has started is thrown, once everything is closed that was there already. */
export async function runInForeground(
  { name, what, level }: { readonly name: string; readonly what: string; readonly level: LogLevel },
  start: (foreground: Foreground) => Promise<void>,
): Promise<void> {
  const log = createLog({ name, level });
  const shutdown = new Shutdown(log);
  endOnSignals({ shutdown, process, clock: realClock, log });
  // Who was started with a channel, as by kelp up, does not outlive whoever started it.
  const orphaned = (): void => process.exit(EXIT_CODE.failure);
  onceOrphaned(orphaned);
  const fail = (error: unknown): void => {
    const { text, exitCode } = failureOf(error, process.stderr.columns);
    log.error(`${what} cannot go on`, { error });
    log.flush();
    process.stderr.write(text);
    process.exit(exitCode);
  };
  try {
    await start({ log, shutdown, fail });
  } catch (error) {
    await shutdown.close().catch(() => {});
    // Whoever listens for the end of a channel keeps it, and the process with it.
    process.off("disconnect", orphaned);
    throw error;
  }
}
