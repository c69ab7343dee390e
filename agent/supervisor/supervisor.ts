/** Spawns and signals the daemon processes of an agent, following the policy in supervision.ts. */
import { type ChildProcess, type StdioOptions, spawn } from "node:child_process";
import {
  appendFileSync,
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  renameSync,
  statSync,
} from "node:fs";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { assertDefined } from "../../cluster/base/assert.ts";
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { type Daemon, LAYER } from "../layout/daemons.ts";
import {
  createSupervision,
  isAnyRunning,
  nextDeadlineMs,
  type SupervisionEffect,
  type SupervisionEvent,
  stepSupervision,
} from "./supervision.ts";

/** Size above which a log is rotated. One old log is kept. */
export const MAX_LOG_BYTES = 8 << 20;
export const LOG_MODE = 0o600;

export interface DaemonProcess {
  readonly pid?: number | undefined;
  kill(signal: NodeJS.Signals): void;
}

export interface ProcessEvents {
  onReady(line: string): void;
  onLog(line: string): void;
  /** `reason` is e.g. "SIGKILL" or "exit code 1". Only the first call counts. */
  onExit(reason: string): void;
}

export interface SupervisorOptions {
  /** The executable and leading arguments, normally `node dist/cli/main.js`. */
  readonly program: readonly [string, ...string[]];
  readonly logDirectory: string;
  readonly clock: Clock;
  readonly notify: (text: string) => void;
  /** A listening socket, which the monitor or controller inherits for its dashboard. */
  readonly dashboardFd?: number | undefined;
  /** Called for each process that is started. */
  readonly onSpawn?: (name: string, child: ChildProcess) => void;
  /** Starts a daemon by other means, or returns undefined to have it spawned as a child. */
  readonly launch?:
    | ((daemon: Daemon, events: ProcessEvents) => DaemonProcess | undefined)
    | undefined;
}

export class Supervisor {
  readonly #options: SupervisorOptions;
  readonly #state = createSupervision();
  readonly #daemons = new Map<string, Daemon>();
  readonly #children = new Map<string, DaemonProcess>();
  /** The first stdout line of each daemon, which signals that it is ready. */
  readonly #readyLines = new Map<string, string>();
  /** The exits of each daemon since `run` was called for it, and the last reason. */
  readonly #exits = new Map<string, { count: number; reason: string }>();
  readonly #changes = new Waiters();
  #timer: Timer | undefined;

  constructor(options: SupervisorOptions) {
    this.#options = options;
    mkdirSync(options.logDirectory, { recursive: true });
    // Do not leave daemons behind if this process exits abruptly.
    process.once("exit", () => {
      for (const child of this.#children.values()) child.kill("SIGKILL");
    });
  }

  /** Starts the daemon and keeps it running. */
  run(daemon: Daemon): void {
    this.#daemons.set(daemon.name, daemon);
    this.#exits.delete(daemon.name);
    this.#step({ type: "startRequested", name: daemon.name, layer: daemon.layer });
  }

  isRunning(name: string): boolean {
    return this.#children.has(name);
  }

  /** Returns undefined if the daemon is not running. */
  pidOf(name: string): number | undefined {
    return this.#children.get(name)?.pid;
  }

  /**
   * Stops the daemon gracefully and resolves when it has exited. It is not restarted. `run` must
   * have been called for it.
   */
  async stop(name: string): Promise<void> {
    this.#step({ type: "stopped", name });
    await this.#waitFor(() => !this.#children.has(name));
  }

  /** Like `stop`, but with SIGKILL. */
  async kill(name: string): Promise<void> {
    this.#step({ type: "killed", name });
    await this.#waitFor(() => !this.#children.has(name));
  }

  /** Resolves with the daemon's ready line. */
  async waitUntilReady(name: string): Promise<string> {
    await this.#waitFor(() => this.#readyLines.has(name));
    return assertDefined(this.#readyLines.get(name), "the ready line of a daemon");
  }

  /**
   * Resolves with undefined once the daemon is ready, or with the exit reason if it exits
   * `attempts` times first.
   */
  async waitForStartup(name: string, attempts = 1): Promise<string | undefined> {
    await this.#waitFor(() => this.#readyLines.has(name) || this.#countExits(name) >= attempts);
    return this.#readyLines.has(name) ? undefined : this.#exits.get(name)?.reason;
  }

  #countExits(name: string): number {
    return this.#exits.get(name)?.count ?? 0;
  }

  /** Stops all daemons, highest layer first, and resolves when they have exited. */
  async close(): Promise<void> {
    this.#step({ type: "closing" });
    await this.#waitFor(() => !isAnyRunning(this.#state));
  }

  #step(event: SupervisionEvent): void {
    const { clock } = this.#options;
    const nowMs = clock.nowMs();
    for (const effect of stepSupervision(this.#state, event, nowMs)) this.#perform(effect);
    this.#timer?.cancel();
    const deadlineMs = nextDeadlineMs(this.#state);
    if (deadlineMs === undefined) return;
    this.#timer = clock.after(Math.max(0, deadlineMs - nowMs), () => this.#step({ type: "tick" }));
  }

  #perform(effect: SupervisionEffect): void {
    switch (effect.type) {
      case "start":
        this.#start(assertDefined(this.#daemons.get(effect.name), effect.name));
        return;
      case "signal":
        this.#children.get(effect.name)?.kill(effect.signal);
        return;
      case "notify":
        this.#options.notify(effect.text);
        return;
    }
  }

  #start(daemon: Daemon): void {
    const { name } = daemon;
    const logPath = join(this.#options.logDirectory, `${name}.log`);
    const log = this.#openLog(logPath);
    // These callbacks must not be called before `child` is assigned below. Comparing with `child`
    // ignores the late events of a process that has already exited.
    const events: ProcessEvents = {
      onReady: (line) => {
        if (this.#children.get(name) !== child) return;
        this.#readyLines.set(name, line);
        this.#changes.wakeAll();
      },
      onLog: (line) => appendLog(logPath, line),
      onExit: (reason) => {
        if (this.#children.get(name) !== child) return;
        this.#children.delete(name);
        this.#readyLines.delete(name);
        this.#logExit(logPath, { name, pid: child.pid, msg: `exited with ${reason}` });
        const description = reason.startsWith("exit code") ? `${reason} (${logPath})` : reason;
        this.#exits.set(name, { count: this.#countExits(name) + 1, reason: description });
        this.#step({ type: "exited", name, reason: description });
        this.#changes.wakeAll();
      },
    };
    const child = this.#options.launch?.(daemon, events) ?? this.#spawn(daemon, log, events);
    if (log !== "ignore") closeSync(log);
    this.#children.set(name, child);
  }

  #spawn(
    { name, layer, args }: Daemon,
    log: number | "ignore",
    events: ProcessEvents,
  ): DaemonProcess {
    const { program, dashboardFd } = this.#options;
    const options = layer === LAYER.monitor ? { dashboardFd, flags: MONITOR_V8_FLAGS } : {};
    const child = spawnDaemon([...program, ...args], log, events, options);
    this.#options.onSpawn?.(name, child);
    return child;
  }

  /**
   * Recreates a deleted log directory. If the log cannot be opened, the daemon runs without one.
   */
  #openLog(path: string): number | "ignore" {
    const { logDirectory } = this.#options;
    try {
      // Not recursive, so that a deleted data directory is not recreated.
      if (!existsSync(logDirectory)) mkdirSync(logDirectory);
      return openLog(path);
    } catch {
      return "ignore";
    }
  }

  /** Appends the exit reason to the daemon's log; a killed process cannot log that itself. */
  #logExit(path: string, fields: Readonly<Record<string, unknown>>): void {
    const time = new Date(this.#options.clock.wallMs()).toISOString();
    appendLog(path, JSON.stringify({ level: "info", time, ...fields }));
  }

  async #waitFor(condition: () => boolean): Promise<void> {
    while (!condition()) await this.#changes.wait();
  }
}

/**
 * The size of each daemon's V8 thread pool. It is below the default of four on small hosts, because
 * daemons share the cores, and each thread keeps about 1 MiB.
 */
const V8_THREADS = Math.min(4, Math.ceil(availableParallelism() / 4));
/**
 * Limits a monitor's young generation to 32 MiB. Under sustained load, V8 would grow
 * it towards 128 MiB, which is more than the rest of the monitor's memory.
 */
const MONITOR_V8_FLAGS = "--max-semi-space-size=16";

/**
 * Spawns a daemon. Its first line of standard output goes to `onReady`. Its standard error goes to
 * the file descriptor `log`, or to `onLog` if `log` is "pipe".
 */
export function spawnDaemon(
  [command, ...args]: readonly [string, ...string[]],
  log: number | "ignore" | "pipe",
  { onReady, onLog, onExit }: ProcessEvents,
  { dashboardFd, flags = "" }: { dashboardFd?: number | undefined; flags?: string } = {},
): ChildProcess {
  const stdio: StdioOptions = ["ignore", "pipe", log, "ipc"];
  const { NODE_OPTIONS = "" } = process.env;
  let env: NodeJS.ProcessEnv = {
    ...process.env,
    NODE_OPTIONS: `--v8-pool-size=${V8_THREADS} ${flags} ${NODE_OPTIONS}`,
  };
  if (dashboardFd !== undefined) {
    // The child's descriptor number is the socket's position in `stdio`.
    env = { ...env, KELP_DASHBOARD_FD: `${stdio.length}` };
    stdio.push(dashboardFd);
  }
  // Use a separate process group, so that Ctrl-C reaches only the supervisor, which stops the
  // daemons in order. A daemon exits when its IPC channel closes (see foreground.ts).
  const child = spawn(command, args, { detached: true, stdio, env });
  const linesOf = (input: Readable) => createInterface({ input }).on("error", () => child.kill());
  // A spawn that fails for lack of file descriptors leaves stdout undefined.
  if (child.stdout) linesOf(child.stdout).once("line", onReady);
  if (child.stderr) linesOf(child.stderr).on("line", onLog);
  child.once("exit", (code, signal) => onExit(signal ?? `exit code ${code}`));
  return child.on("error", (error) => onExit(error.message));
}

function appendLog(path: string, line: string): void {
  try {
    appendFileSync(path, `${line}\n`, { mode: LOG_MODE });
  } catch {
    // A full log disk must not crash the supervisor.
  }
}

/** Opens a log for appending, rotating it first if it is too large. */
export function openLog(path: string): number {
  const size = statSync(path, { throwIfNoEntry: false })?.size ?? 0;
  if (size > MAX_LOG_BYTES) renameSync(path, `${path}.1`);
  return openSync(path, "a", LOG_MODE);
}
