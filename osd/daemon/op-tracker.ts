/**
 * What an OSD is doing for others, so that somebody can ask why it takes so long. Every operation passes through here, so it
 * costs two links in a list and a time for each step; what it is, is put into words only when somebody looks.
 */
import type { Clock } from "../../cluster/base/clock.ts";

/** Of one operation; beyond them the newest takes the place of the one before. */
export const STEPS_MAX = 16;
/** Of those in flight, the oldest are listed. */
export const LISTED_MAX = 100;
export const SLOWEST_MAX = 20;
/** For so long one of the slowest is remembered: a bad day does not hide what is slow now. */
const SLOWEST_MS = 3_600_000;

export interface TrackedOperation {
  /** What it does from now on: "waits for peering", "waits for osd.3 and osd.4". */
  step(what: string): void;
  /** However it ended. */
  end(): void;
}

export interface ListedOperation {
  readonly what: string;
  readonly startedMs: number;
  /** So far, if it is in flight. */
  readonly durationMs: number;
  readonly steps: readonly { readonly afterMs: number; readonly what: string }[];
}

export interface OperationLists {
  /** Those that are slow already, the oldest first. */
  readonly inFlight: readonly ListedOperation[];
  /** Those that were, in the last hour, the slowest first. */
  readonly slowest: readonly ListedOperation[];
}

export class OperationLog {
  readonly #clock: Clock;
  /** Stands before the oldest and behind the newest of a ring. A set would cost ten times as much. */
  readonly #ends: Operation;
  #inFlightCount = 0;
  #slowest: { readonly listed: ListedOperation; readonly endedMs: number }[] = [];
  #slowMs: number;

  constructor({ clock, slowMs }: { readonly clock: Clock; readonly slowMs: number }) {
    this.#clock = clock;
    this.#slowMs = slowMs;
    this.#ends = new Operation(() => "", this);
  }

  /** What takes longer is slow. */
  setSlowMs(slowMs: number): void {
    this.#slowMs = slowMs;
  }

  begin(describe: () => string): TrackedOperation {
    const operation = new Operation(describe, this);
    const newest = this.#ends.before;
    operation.before = newest;
    operation.next = this.#ends;
    newest.next = operation;
    this.#ends.before = operation;
    this.#inFlightCount += 1;
    return operation;
  }

  get inFlightCount(): number {
    return this.#inFlightCount;
  }

  /** Those in flight, as the statistics report has them. */
  get slow(): { readonly slowOps: number; readonly oldestSlowMs: number } {
    const nowMs = this.#clock.nowMs();
    let slowOps = 0;
    let oldestSlowMs = 0;
    for (const { startMs } of this.#slow(nowMs)) {
      slowOps += 1;
      oldestSlowMs = Math.max(oldestSlowMs, Math.floor(nowMs - startMs));
    }
    return { slowOps, oldestSlowMs };
  }

  lists(): OperationLists {
    const nowMs = this.#clock.nowMs();
    const inFlight: ListedOperation[] = [];
    for (const operation of this.#slow(nowMs)) {
      if (inFlight.length === LISTED_MAX) break;
      inFlight.push(this.#listed(operation, nowMs));
    }
    this.#forgetOld(nowMs);
    return { inFlight, slowest: this.#slowest.map(({ listed }) => listed) };
  }

  /** For the operations themselves. */
  get nowMs(): number {
    return this.#clock.nowMs();
  }

  /** For the operations themselves. */
  ended(operation: Operation): void {
    const { before, next } = operation;
    if (next === operation) return;
    before.next = next;
    next.before = before;
    operation.before = operation;
    operation.next = operation;
    this.#inFlightCount -= 1;
    const endedMs = this.#clock.nowMs();
    const durationMs = endedMs - operation.startMs;
    if (durationMs <= this.#slowMs) return;
    this.#forgetOld(endedMs);
    const faster = this.#slowest.findIndex(({ listed }) => listed.durationMs < durationMs);
    const index = faster < 0 ? this.#slowest.length : faster;
    if (index === SLOWEST_MAX) return;
    this.#slowest.splice(index, 0, { listed: this.#listed(operation, endedMs), endedMs });
    this.#slowest.length = Math.min(this.#slowest.length, SLOWEST_MAX);
  }

  /** In flight, the oldest first. */
  *#slow(nowMs: number): Iterable<Operation> {
    let operation = this.#ends.next;
    for (; operation !== this.#ends; operation = operation.next) {
      if (nowMs - operation.startMs <= this.#slowMs) return;
      yield operation;
    }
  }

  #forgetOld(nowMs: number): void {
    this.#slowest = this.#slowest.filter(({ endedMs }) => nowMs - endedMs <= SLOWEST_MS);
  }

  #listed({ describe, startMs, steps }: Operation, nowMs: number): ListedOperation {
    return {
      what: describe(),
      startedMs: Math.round(this.#clock.wallMs() - (nowMs - startMs)),
      durationMs: Math.round(nowMs - startMs),
      steps: steps.map(({ atMs, what }) => ({ afterMs: Math.round(atMs - startMs), what })),
    };
  }
}

class Operation implements TrackedOperation {
  readonly describe: () => string;
  readonly startMs: number;
  readonly steps: { readonly atMs: number; readonly what: string }[] = [];
  /** Itself, unless it is in flight. */
  before: Operation = this;
  next: Operation = this;
  readonly #log: OperationLog;

  constructor(describe: () => string, log: OperationLog) {
    this.describe = describe;
    this.startMs = log.nowMs;
    this.#log = log;
  }

  step(what: string): void {
    if (this.steps.length === STEPS_MAX) this.steps.pop();
    this.steps.push({ atMs: this.#log.nowMs, what });
  }

  end(): void {
    this.#log.ended(this);
  }
}
