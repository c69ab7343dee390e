/**
 * Graceful shutdown. Components register a close function as they start. Shutdown runs the phases
 * in order and, within a phase, closes components in reverse order of registration. A failure does
 * not prevent the remaining components from closing.
 *
 * `Shutdown` does not depend on `process`, so embedded clusters can use it; `exitOnSignals`
 * connects the two. The stores are crash-safe, so a hung component is simply abandoned at the
 * deadline.
 */
import type { Clock } from "../base/clock.ts";
import { ClusterError, combineErrors, EXIT_BUG, EXIT_FAILED } from "../base/error.ts";
import type { Log } from "../base/log.ts";

export const PHASES = ["stop accepting", "drain", "close stores"] as const;
export type Phase = (typeof PHASES)[number];

export const SHUTDOWN_TIMEOUT_MS = 10_000;

const SIGNAL_NUMBERS = { SIGINT: 2, SIGTERM: 15 } as const;
type Signal = keyof typeof SIGNAL_NUMBERS;

export interface Component {
  readonly name: string;
  readonly phase: Phase;
  close(): Promise<void> | void;
}

export class Shutdown {
  readonly #log: Log;
  readonly #components: Component[] = [];
  #closing: Promise<void> | undefined;

  constructor(log: Log) {
    this.#log = log;
  }

  /** Throws INTERRUPTED if shutdown has already begun. */
  register(component: Component): void {
    if (this.#closing !== undefined) {
      throw new ClusterError(
        "INTERRUPTED",
        `cannot start ${component.name}: the process is shutting down`,
      );
    }
    this.#components.push(component);
  }

  /** Names of the components not yet closed, in registration order. */
  get openComponents(): string[] {
    return this.#components.map(({ name }) => name);
  }

  /** Closes all components. Idempotent. Rejects at the end if any of them failed. */
  close(): Promise<void> {
    this.#closing ??= this.#closeAll();
    return this.#closing;
  }

  async #closeAll(): Promise<void> {
    const failures: unknown[] = [];
    for (const phase of PHASES) {
      const components = this.#components
        .filter((component) => component.phase === phase)
        .reverse();
      for (const component of components) {
        this.#log.info(`${phase}: ${component.name}`);
        try {
          await component.close();
        } catch (error) {
          this.#log.error(`${component.name} failed to close`, { error });
          failures.push(error);
        }
        this.#components.splice(this.#components.indexOf(component), 1);
      }
    }
    if (failures.length > 0) throw combineErrors(failures, "several components failed to close");
  }
}

/** The subset of `process` used by `exitOnSignals`. */
export interface ProcessLike {
  on(event: ProcessEvent, listener: (argument: unknown) => void): unknown;
  off(event: ProcessEvent, listener: (argument: unknown) => void): unknown;
  /** Does not return in a real process. */
  exit(code: number): void;
}

export type ProcessEvent = Signal | "uncaughtException" | "unhandledRejection";

export interface ExitOptions {
  readonly shutdown: Shutdown;
  readonly process: ProcessLike;
  readonly clock: Clock;
  readonly log: Log & { flush(): void };
  readonly deadlineMs?: number;
}

/**
 * Installs signal and error handlers, and returns a function that removes them.
 *
 * The first SIGINT or SIGTERM shuts down and exits with 0, or with EXIT_FAILED if a component fails
 * or hangs. A second signal exits immediately. An uncaught error exits without closing anything, so
 * that inconsistent state cannot reach a disk.
 */
export function exitOnSignals(options: ExitOptions): () => void {
  const { shutdown, process, clock, log, deadlineMs = SHUTDOWN_TIMEOUT_MS } = options;
  let isShuttingDown = false;

  const exit = (code: number): void => {
    log.flush();
    process.exit(code);
  };

  const shutDown = async (signal: Signal): Promise<void> => {
    log.info(
      `${signal}: shutting down within ${deadlineMs} ms; send another signal to exit immediately`,
    );
    const deadline = clock.after(deadlineMs, () => {
      log.error(
        `shutdown timed out after ${deadlineMs} ms; still open: ${shutdown.openComponents.join(", ")}`,
      );
      exit(EXIT_FAILED);
    });
    const code = await shutdown.close().then(
      () => 0,
      () => EXIT_FAILED,
    );
    deadline.cancel();
    log.info("shutdown complete", { code });
    exit(code);
  };

  const onSignal = (signal: Signal) => (): void => {
    if (isShuttingDown) {
      exit(128 + SIGNAL_NUMBERS[signal]);
      return;
    }
    isShuttingDown = true;
    void shutDown(signal);
  };
  const onBug =
    (what: string) =>
    (error: unknown): void => {
      log.error(`${what}: this is a bug, exiting`, { error });
      exit(EXIT_BUG);
    };
  const listeners = {
    SIGINT: onSignal("SIGINT"),
    SIGTERM: onSignal("SIGTERM"),
    uncaughtException: onBug("uncaught exception"),
    unhandledRejection: onBug("unhandled promise rejection"),
  };
  const events = Object.keys(listeners) as ProcessEvent[];
  for (const event of events) process.on(event, listeners[event]);
  return () => {
    for (const event of events) process.off(event, listeners[event]);
  };
}
