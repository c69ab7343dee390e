/**
 * Tracks in-flight and recent slow operations (Ceph's OpTracker).
 *
 * Every operation is tracked, so the cost is kept to a linked-list node and a timestamp per step.
 * Descriptions are formatted lazily.
 */
import type { Clock } from "../../cluster/base/clock.ts";

/** Maximum steps recorded per operation. Further steps overwrite the last one. */
export const MAX_TRACKED_STEPS = 16;
/** Maximum in-flight operations listed, oldest first. */
export const MAX_LISTED_OPERATIONS = 100;
export const MAX_SLOWEST_OPERATIONS = 20;
/** How long a finished slow operation is listed, so that old outliers do not hide current ones. */
const SLOWEST_RETENTION_MS = 3_600_000;

export interface TrackedOperation {
  /** Records the start of a step, such as "executing". */
  step(what: string): void;
  /** Must be called whether the operation succeeds or fails. */
  end(): void;
}

/** An operation as listed in the JSON of the /slow page. */
export interface ListedOperation {
  /** Description, such as "write of a in 1.0 for client.x". */
  readonly what: string;
  /** Wall-clock time at which the operation started. */
  readonly startedMs: number;
  /** For an in-flight operation, the time so far. */
  readonly durationMs: number;
  readonly steps: readonly { readonly afterMs: number; readonly what: string }[];
}

export interface OperationLists {
  /** In-flight operations that are already slow, oldest first. */
  readonly inFlight: readonly ListedOperation[];
  /** Slow operations that finished in the last hour, slowest first. */
  readonly slowest: readonly ListedOperation[];
}

export class OpTracker {
  readonly #clock: Clock;
  /** Sentinel of the circular list of in-flight operations. A Set would cost ten times as much. */
  readonly #sentinel: Operation;
  #inFlightCount = 0;
  #slowest: { readonly listed: ListedOperation; readonly endedAtMs: number }[] = [];
  #slowMs: number;

  constructor({ clock, slowMs }: { readonly clock: Clock; readonly slowMs: number }) {
    this.#clock = clock;
    this.#slowMs = slowMs;
    this.#sentinel = new Operation(() => "", this);
  }

  setSlowMs(slowMs: number): void {
    this.#slowMs = slowMs;
  }

  begin(describe: () => string): TrackedOperation {
    const operation = new Operation(describe, this);
    const newest = this.#sentinel.previous;
    operation.previous = newest;
    operation.next = this.#sentinel;
    newest.next = operation;
    this.#sentinel.previous = operation;
    this.#inFlightCount += 1;
    return operation;
  }

  get inFlightCount(): number {
    return this.#inFlightCount;
  }

  /** Count and maximum age of the slow in-flight operations. */
  get slow(): { readonly slowOps: number; readonly oldestSlowMs: number } {
    const nowMs = this.#clock.nowMs();
    let slowOps = 0;
    let oldestSlowMs = 0;
    for (const { startedAtMs } of this.#slow(nowMs)) {
      slowOps += 1;
      oldestSlowMs = Math.max(oldestSlowMs, Math.floor(nowMs - startedAtMs));
    }
    return { slowOps, oldestSlowMs };
  }

  lists(): OperationLists {
    const nowMs = this.#clock.nowMs();
    const inFlight: ListedOperation[] = [];
    for (const operation of this.#slow(nowMs)) {
      if (inFlight.length === MAX_LISTED_OPERATIONS) break;
      inFlight.push(this.#toListed(operation, nowMs));
    }
    this.#expireSlowest(nowMs);
    return { inFlight, slowest: this.#slowest.map(({ listed }) => listed) };
  }

  /** The current time, for `Operation`. */
  get nowMs(): number {
    return this.#clock.nowMs();
  }

  /** Unlinks a finished operation, and remembers it if it was slow. Called by `Operation`. */
  onOperationEnded(operation: Operation): void {
    const { previous, next } = operation;
    if (next === operation) return;
    previous.next = next;
    next.previous = previous;
    operation.previous = operation;
    operation.next = operation;
    this.#inFlightCount -= 1;
    const endedAtMs = this.#clock.nowMs();
    const durationMs = endedAtMs - operation.startedAtMs;
    if (durationMs <= this.#slowMs) return;
    this.#expireSlowest(endedAtMs);
    const faster = this.#slowest.findIndex(({ listed }) => listed.durationMs < durationMs);
    const index = faster < 0 ? this.#slowest.length : faster;
    if (index === MAX_SLOWEST_OPERATIONS) return;
    this.#slowest.splice(index, 0, { listed: this.#toListed(operation, endedAtMs), endedAtMs });
    this.#slowest.length = Math.min(this.#slowest.length, MAX_SLOWEST_OPERATIONS);
  }

  /** Yields the slow in-flight operations, oldest first. */
  *#slow(nowMs: number): Iterable<Operation> {
    let operation = this.#sentinel.next;
    for (; operation !== this.#sentinel; operation = operation.next) {
      if (nowMs - operation.startedAtMs <= this.#slowMs) return;
      yield operation;
    }
  }

  #expireSlowest(nowMs: number): void {
    this.#slowest = this.#slowest.filter(
      ({ endedAtMs }) => nowMs - endedAtMs <= SLOWEST_RETENTION_MS,
    );
  }

  #toListed({ describe, startedAtMs, steps }: Operation, nowMs: number): ListedOperation {
    return {
      what: describe(),
      startedMs: Math.round(this.#clock.wallMs() - (nowMs - startedAtMs)),
      durationMs: Math.round(nowMs - startedAtMs),
      steps: steps.map(({ atMs, what }) => ({ afterMs: Math.round(atMs - startedAtMs), what })),
    };
  }
}

class Operation implements TrackedOperation {
  readonly describe: () => string;
  readonly startedAtMs: number;
  readonly steps: { readonly atMs: number; readonly what: string }[] = [];
  /** Both links point to the operation itself when it is not in the list. */
  previous: Operation = this;
  next: Operation = this;
  readonly #tracker: OpTracker;

  constructor(describe: () => string, tracker: OpTracker) {
    this.describe = describe;
    this.startedAtMs = tracker.nowMs;
    this.#tracker = tracker;
  }

  step(what: string): void {
    if (this.steps.length === MAX_TRACKED_STEPS) this.steps.pop();
    this.steps.push({ atMs: this.#tracker.nowMs, what });
  }

  end(): void {
    this.#tracker.onOperationEnded(this);
  }
}
