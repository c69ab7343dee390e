/**
 * `kelp up --single`: runs daemons inside the supervisor's process, from their usual command lines.
 * They share one Node runtime and one copy of the code, which saves memory and startup time, and
 * need no sockets to reach each other.
 */
import { Command } from "@commander-js/extra-typings";
import type { SupervisorOptions } from "../../../agent/supervisor/supervisor.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { adjustNodeDefaults } from "../../../cluster/runtime/node-defaults.ts";
import { createLog } from "../../../cluster/runtime/pino-log.ts";
import { createSharedMachine } from "../../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import type { DaemonRunner } from "../../connect/foreground.ts";
import { registerRun as gateway } from "../gateway/gateway-run.ts";
import { registerRun as monitor } from "../monitor/monitor-run.ts";
import { registerRun as osd } from "../osd/osd-run.ts";

/** Other daemons are spawned as child processes. */
const RUN_COMMANDS = new Map(Object.entries({ monitor, osd, gateway }));

/** `exit` must end the process at once, so that a failed daemon cannot write (invariant R5). */
export function createInProcessLauncher(
  version: string,
  exit: (error: unknown) => void,
): SupervisorOptions["launch"] {
  const machine = createSharedMachine();
  return ({ name, args: [verb = "", ...args] }, { onReady, onLog, onExit }) => {
    const registerRun = RUN_COMMANDS.get(verb);
    if (registerRun === undefined) return undefined;
    const write = (line: string): void => {
      onLog(line.trimEnd());
      if (line.startsWith('{"level":"error"')) process.stderr.write(line);
    };
    const log = createLog({ name, level: "info", destination: { write } });
    adjustNodeDefaults();
    const shutdown = new Shutdown(log);
    let state: "running" | "stopping" | "stopped" = "running";
    const fail = (error: unknown): void => {
      if (state === "stopped") return;
      log.error(`fatal error in ${name}; exiting`, { error });
      exit(error);
    };
    const stop = async (reason: string): Promise<void> => {
      state = "stopping";
      await shutdown.close().catch(fail);
      state = "stopped";
      onExit(reason);
    };
    const runDaemon: DaemonRunner = (_, start) => start({ machine, log, shutdown, fail }, onReady);
    const command = new Command(verb);
    registerRun(command, version, runDaemon);
    command.parseAsync(args, { from: "user" }).catch((error) => state === "running" && fail(error));
    return {
      // The supervisor also sends SIGKILL while the process exits. An immediate never runs then.
      kill: (signal) =>
        setImmediate(() => {
          if (state === "running") void stop(signal);
          else fail(new OperationError("TIMEOUT", `${name} did not stop`));
        }),
    };
  };
}
