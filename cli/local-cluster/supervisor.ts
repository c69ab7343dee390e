/** Shell: the processes of `kelp up`. supervision.ts decides which of them run; here they are started, and end. */
import { type ChildProcess, spawn } from "node:child_process";
import {
  appendFileSync,
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  renameSync,
  statSync,
} from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { present } from "../../cluster/base/assert.ts";
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import type { Daemon } from "./daemons.ts";
import {
  createSupervision,
  isAnyRunning,
  nextDueMs,
  type SupervisionEffect,
  type SupervisionEvent,
  stepSupervision,
} from "./supervision.ts";

/** A log that is longer at a start is set aside, and the one that was aside is gone. */
const LOG_BYTES_MAX = 8 << 20;
/** For its owner alone. */
const LOG_MODE = 0o600;

export interface SupervisorOptions {
  /** What runs instead of `node dist/cli/main.js`. */
  readonly program: readonly [string, ...string[]];
  readonly logDirectory: string;
  readonly clock: Clock;
  readonly tell: (text: string) => void;
}

export class Supervisor {
  readonly #options: SupervisorOptions;
  readonly #state = createSupervision();
  readonly #daemons = new Map<string, Daemon>();
  readonly #children = new Map<string, ChildProcess>();
  /** What those said that serve. */
  readonly #lines = new Map<string, string>();
  /** How those ended last that have ended since somebody wanted them. */
  readonly #endings = new Map<string, string>();
  readonly #changes = new Waiters();
  #timer: Timer | undefined;

  constructor(options: SupervisorOptions) {
    this.#options = options;
    mkdirSync(options.logDirectory, { recursive: true });
    // Whatever ends this process at once takes the others along.
    process.once("exit", () => {
      for (const child of this.#children.values()) child.kill("SIGKILL");
    });
  }

  /** From now on it runs. */
  run(daemon: Daemon): void {
    this.#daemons.set(daemon.name, daemon);
    this.#endings.delete(daemon.name);
    this.#step({ type: "wanted", name: daemon.name, layer: daemon.layer });
  }

  isRunning(name: string): boolean {
    return this.#children.has(name);
  }

  /** Of this life; undefined while it does not run. */
  pidOf(name: string): number | undefined {
    return this.#children.get(name)?.pid;
  }

  /** Lets it close. Resolves when it is gone; it stays so until it is run again. */
  async stop(name: string): Promise<void> {
    this.#step({ type: "stopped", name });
    await this.#until(() => !this.#children.has(name));
  }

  /** The same, at once. */
  async kill(name: string): Promise<void> {
    this.#step({ type: "killed", name });
    await this.#until(() => !this.#children.has(name));
  }

  /** Resolves with what it says then. */
  async serving(name: string): Promise<string> {
    await this.#until(() => this.#lines.has(name));
    return present(this.#lines.get(name), "the line of a daemon that serves");
  }

  /** Undefined once it serves; how it ended, if it did so first. It is tried again all the same. */
  async failure(name: string): Promise<string | undefined> {
    await this.#until(() => this.#lines.has(name) || this.#endings.has(name));
    return this.#lines.has(name) ? undefined : this.#endings.get(name);
  }

  async close(): Promise<void> {
    this.#step({ type: "closing" });
    await this.#until(() => !isAnyRunning(this.#state));
  }

  #step(event: SupervisionEvent): void {
    const { clock } = this.#options;
    const nowMs = clock.nowMs();
    for (const effect of stepSupervision(this.#state, event, nowMs)) this.#perform(effect);
    this.#timer?.cancel();
    const dueMs = nextDueMs(this.#state);
    if (dueMs === undefined) return;
    this.#timer = clock.after(Math.max(0, dueMs - nowMs), () => this.#step({ type: "tick" }));
  }

  #perform(effect: SupervisionEffect): void {
    switch (effect.type) {
      case "start":
        this.#start(present(this.#daemons.get(effect.name), effect.name));
        return;
      case "signal":
        this.#children.get(effect.name)?.kill(effect.signal);
        return;
      case "tell":
        this.#options.tell(effect.text);
        return;
    }
  }

  #start({ name, words }: Daemon): void {
    const { program, logDirectory } = this.#options;
    const [command, ...first] = program;
    const logPath = join(logDirectory, `${name}.log`);
    const log = this.#openLog(logPath);
    const child = spawn(command, [...first, ...words], {
      // In a group of its own: Ctrl-C is for this process, which closes the others in their order. Each ends when the channel
      // to this one does (foreground.ts).
      detached: true,
      stdio: ["ignore", "pipe", log, "ipc"],
    });
    if (log !== "ignore") closeSync(log);
    this.#children.set(name, child);
    const served = (line: string): void => {
      if (this.#children.get(name) !== child) return;
      this.#lines.set(name, line);
      this.#changes.wake();
    };
    // A spawn that fails for lack of file descriptors leaves stdout undefined.
    if (child.stdout) {
      createInterface({ input: child.stdout })
        .once("line", served)
        .on("error", () => child.kill());
    }
    const ended = (reason: string, hint = ""): void => {
      if (this.#children.get(name) !== child) return;
      this.#children.delete(name);
      this.#lines.delete(name);
      this.#logEnd(logPath, { name, pid: child.pid, msg: `ended by ${reason}` });
      const how = `${reason}${hint}`;
      this.#endings.set(name, how);
      this.#step({ type: "ended", name, how });
      this.#changes.wake();
    };
    child.once("exit", (code, signal) => {
      if (signal === null) ended(`exit code ${code}`, ` (${logPath})`);
      else ended(signal);
    });
    child.on("error", (error) => ended(error.message));
  }

  /** Somebody may have deleted the directory. What has no log runs all the same, and so do the others. */
  #openLog(path: string): number | "ignore" {
    const { logDirectory } = this.#options;
    try {
      // Alone: where all of the cluster is deleted nothing comes back.
      if (!existsSync(logDirectory)) mkdirSync(logDirectory);
      return openLog(path);
    } catch {
      return "ignore";
    }
  }

  /** Whom a signal ends cannot write that down itself. In the form of its own lines. */
  #logEnd(path: string, fields: Readonly<Record<string, unknown>>): void {
    const time = new Date(this.#options.clock.wallMs()).toISOString();
    try {
      const line = `${JSON.stringify({ level: "info", time, ...fields })}\n`;
      appendFileSync(path, line, { mode: LOG_MODE });
    } catch {
      // A full disk under the logs must not end what keeps the others running.
    }
  }

  async #until(holds: () => boolean): Promise<void> {
    while (!holds()) await this.#changes.next();
  }
}

/** To add to it. */
export function openLog(path: string): number {
  const size = statSync(path, { throwIfNoEntry: false })?.size ?? 0;
  if (size > LOG_BYTES_MAX) renameSync(path, `${path}.1`);
  return openSync(path, "a", LOG_MODE);
}
