/**
 * The parent process of a host's daemons. It runs only a Supervisor, whose first child is the
 * agent. The agent sends it the other daemons to run, over the IPC channel.
 *
 * The agent can therefore crash or be upgraded while the daemons keep running. This process opens
 * no network connection and reads no cluster data, so it may stay on an older build. The IPC
 * messages below must therefore stay compatible.
 */
import type { ChildProcess } from "node:child_process";
import { readFile, rm } from "node:fs/promises";
import { isAbsolute, join } from "node:path";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { asUser, findOwner } from "../../cluster/kv/path-owner.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { exitOnSignals, Shutdown } from "../../cluster/runtime/shutdown.ts";
import { type Daemon, LAYER } from "../layout/daemons.ts";
import { isDirectoryLocked, lockDirectory } from "../layout/lock.ts";
import type { DaemonControl } from "../supervisor/daemon-agent.ts";
import { Supervisor, type SupervisorOptions } from "../supervisor/supervisor.ts";
import { launchIsolated } from "./isolated-server.ts";

/** The agent, gateway, OSDs and monitor stop in turn, and each may use its full timeout. */
export const SERVICE_STOP_TIMEOUT_MS = 50_000;
const AGENT = "agent";
/** The descriptor on which systemd passes kelp.socket. See sd_listen_fds(3). */
const SYSTEMD_SOCKET_FD = 3;

type Call =
  | { readonly method: "run"; readonly daemon: Daemon }
  | { readonly method: "stop" | "kill" | "isRunning" | "waitForStartup"; readonly name: string }
  | { readonly method: "restartAgent" | "shutdown" };

interface Reply {
  readonly id: number;
  readonly result?: unknown;
}

/**
 * Returns the paths of Node and of Kelp's script. Symbolic links are not resolved, so that a daemon
 * restarts with the build that is installed at that time.
 */
export function kelpProgram(): readonly [string, string] {
  return [isAbsolute(process.argv0) ? process.argv0 : process.execPath, process.argv[1] ?? ""];
}

const pidPath = (directory: string): string => join(directory, "agent.pid");

export function createSupervisor(
  directory: string,
  options: Pick<SupervisorOptions, "notify" | "onSpawn" | "launch" | "dashboardFd">,
): Supervisor {
  const logDirectory = join(directory, "log");
  return new Supervisor({ ...options, program: kelpProgram(), logDirectory, clock: realClock });
}

/**
 * Resolves once the agent has been spawned. The process then runs until it receives a signal. With
 * `isolatesServers`, each server runs as its own user (see isolated-server.ts).
 */
export async function runService(directory: string, isolatesServers = false): Promise<void> {
  const hasLock = await lockDirectory(directory);
  if (!hasLock) {
    throw new OperationError("REJECTED", `the daemons of ${directory} are already running`);
  }
  await writeDurableFile(pidPath(directory), `${process.pid}\n`);
  const notify = (text: string): void => void process.stderr.write(`kelp: ${text}\n`);
  const args = ["agent", "--dir", directory, "--supervised"];
  const agent = { name: AGENT, layer: LAYER.agent, args };
  const perform = async (call: Call): Promise<unknown> => {
    switch (call.method) {
      case "run":
        return supervisor.run(call.daemon);
      case "restartAgent":
        await supervisor.stop(AGENT);
        return supervisor.run(agent);
      case "shutdown":
        return process.kill(process.pid, "SIGTERM");
      default:
        // A newer agent may call a method that this build lacks. Reply with undefined, because an
        // exception would stop the daemons.
        return await supervisor[call.method]?.(call.name);
    }
  };
  const onSpawn = (name: string, child: ChildProcess): void => {
    if (name !== AGENT) return;
    child.on("message", async (call: Call & { readonly id: number }) => {
      const reply: Reply = { id: call.id, result: await perform(call) };
      if (child.connected) child.send(reply, () => {});
    });
  };
  const { LISTEN_PID } = process.env;
  const supervisor = createSupervisor(directory, {
    notify,
    onSpawn,
    dashboardFd: LISTEN_PID === `${process.pid}` ? SYSTEMD_SOCKET_FD : undefined,
    // Undefined lets the supervisor spawn the daemon as its own child.
    launch: (daemon, events) =>
      isolatesServers && daemon.layer === LAYER.server
        ? launchIsolated(directory, daemon, events)
        : undefined,
  });
  const shutdown = new Shutdown(SILENT_LOG);
  const log = { ...SILENT_LOG, error: notify, flush: () => {} };
  exitOnSignals({ shutdown, process, clock: realClock, log, deadlineMs: SERVICE_STOP_TIMEOUT_MS });
  shutdown.register({ name: "daemons", phase: "drain", close: () => supervisor.close() });
  const removePid = () => rm(pidPath(directory), { force: true });
  shutdown.register({ name: "pid file", phase: "close stores", close: removePid });
  supervisor.run(agent);
}

/** Returns undefined if the host's daemons are not running. */
export async function findServicePid(directory: string): Promise<number | undefined> {
  if (!(await isDirectoryLocked(directory))) return undefined;
  const read = () => readFile(pidPath(directory), "utf8").catch(() => "");
  const pid = Number(await asUser(findOwner(pidPath(directory)), read));
  return pid > 0 ? pid : undefined;
}

/** The agent's handle on the Supervisor in its parent process. */
export class ParentSupervisor implements DaemonControl {
  readonly #pending = new Map<number, (result: unknown) => void>();
  #nextId = 0;

  constructor() {
    process.on("message", ({ id, result }: Reply) => {
      this.#pending.get(id)?.(result);
      this.#pending.delete(id);
    });
  }

  readonly run = (daemon: Daemon): void => void this.#call({ method: "run", daemon });
  readonly stop = (name: string) => this.#call<void>({ method: "stop", name });
  readonly kill = (name: string) => this.#call<void>({ method: "kill", name });
  readonly isRunning = (name: string) => this.#call<boolean>({ method: "isRunning", name });
  readonly waitForStartup = (name: string) =>
    this.#call<string | undefined>({ method: "waitForStartup", name });
  readonly restartAgent = (): void => void this.#call({ method: "restartAgent" });
  readonly shutdown = (): void => void this.#call({ method: "shutdown" });

  /** Never rejects: if the parent has exited, so does this process. */
  #call<Result>(call: Call): Promise<Result> {
    const id = this.#nextId++;
    return new Promise((resolve) => {
      this.#pending.set(id, resolve as (result: unknown) => void);
      process.send?.({ id, ...call }, undefined, undefined, () => {});
    });
  }
}
