/** Shared startup code for the commands that run a daemon: logging, signals and fatal errors. */

import { lookup } from "node:dns/promises";
import { Option } from "@commander-js/extra-typings";
import type { Log } from "../../cluster/base/log.ts";
import { LOG_LEVELS, type LogLevel } from "../../cluster/base/log.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { isLoopbackHost, parseAddress } from "../../cluster/net/address.ts";
import type { Machine } from "../../cluster/runtime/machine.ts";
import { adjustNodeDefaults } from "../../cluster/runtime/node-defaults.ts";
import { createLog } from "../../cluster/runtime/pino-log.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { exitOnSignals, Shutdown } from "../../cluster/runtime/shutdown.ts";
import { parseConnectString } from "../../cluster/zookeeper/client/connect-string.ts";
import { describeFailure, EXIT_CODE } from "../args/errors.ts";
import { parseDuration, parseLogLevel } from "../args/parsers.ts";
import { type FlagsOf, optionGroup } from "../args/subcommand.ts";

const EXIT_TIMEOUT_MS = 2_000;

export type DaemonFlags = FlagsOf<typeof addDaemonOptions>;

/** Adds --session-timeout, with the daemon's own default, and --log-level. */
export const addDaemonOptions = optionGroup(
  (command, defaultTimeoutMs: number, timeoutHelp: string = "ZooKeeper session timeout") => {
    const sessionTimeout = new Option("--session-timeout <duration>", timeoutHelp)
      .argParser(parseDuration)
      .default(defaultTimeoutMs, `${defaultTimeoutMs / 1000}s`);
    return command
      .addOption(sessionTimeout)
      .option("--log-level <level>", `log level: ${LOG_LEVELS.join(", ")}`, parseLogLevel, "info");
  },
);

export interface Foreground {
  readonly machine: Machine;
  readonly log: Log;
  readonly shutdown: Shutdown;
  /**
   * Exits immediately, without closing anything: a graceful shutdown could write to a failed disk
   * (invariant R5).
   */
  readonly fail: (error: unknown) => void;
}

/** Calls `callback` when the IPC channel to the parent closes, or now if it already has. */
export function onParentExit(callback: () => void): void {
  if (process.connected === false) callback();
  else process.once("disconnect", callback);
}

/** Gives a daemon its log and lifecycle, in a process of its own or in a shared one. */
export type DaemonRunner = typeof runInForeground;

/** Starts a daemon. If startup fails, closes everything registered so far and rethrows. */
export async function runInForeground(
  { name, label, level }: { name: string; label: string; level: LogLevel },
  start: (foreground: Foreground, announce: (readyLine: string) => void) => Promise<void>,
): Promise<void> {
  const log = createLog({ name, level });
  adjustNodeDefaults();
  const shutdown = new Shutdown(log);
  exitOnSignals({ shutdown, process, clock: realClock, log });
  // A daemon started with an IPC channel, as by `kelp up`, must not outlive its parent.
  const orphaned = (): void => process.exit(EXIT_CODE.failure);
  onParentExit(orphaned);
  const fail = (error: unknown): void => {
    const { text, exitCode } = describeFailure(error, process.stderr.columns);
    log.error(`fatal error in ${label}; exiting`, { error });
    log.flush();
    process.stderr.write(text);
    process.exit(exitCode);
  };
  try {
    await start({ machine: REAL_MACHINE, log, shutdown, fail }, (line) =>
      process.stdout.write(line),
    );
  } catch (error) {
    await shutdown.close().catch(() => {});
    // A disconnect listener keeps the IPC channel, and so the process, alive.
    process.off("disconnect", orphaned);
    // A timer that was never registered for the shutdown would also prevent the exit, as would an
    // error message that waits for a blocked pipe (invariant R15). The caller sets the exit code.
    setTimeout(() => {
      if (process.exitCode) process.exit();
    }, EXIT_TIMEOUT_MS).unref();
    log.flush();
    throw error;
  }
}

interface ListenOptions {
  readonly coordinator: string;
  /** The flag that sets `address`, for the error message. */
  readonly flag: string;
  readonly address: string;
}

/**
 * Throws a usage error if the address is on loopback and a coordinator server is not: other hosts
 * could not reach the daemon.
 */
export async function rejectLoopback({ coordinator, flag, address }: ListenOptions): Promise<void> {
  if (!(await isLoopback(address))) return;
  for (const server of parseConnectString(coordinator).servers) {
    if (await isLoopback(server)) continue;
    throw usageError(
      `${flag} ${address} is a loopback address, but the coordinator is at ${server}; ` +
        `set ${flag} to an address that other hosts can reach. ` +
        "If all daemons and commands run on this host, pass the loopback address to --advertise",
    );
  }
}

/** A name that does not resolve counts as remote. */
async function isLoopback(address: string): Promise<boolean> {
  const found = await lookup(parseAddress(address).host).catch(() => undefined);
  return found !== undefined && isLoopbackHost(found.address);
}
