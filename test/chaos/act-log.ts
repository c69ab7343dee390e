/**
 * What clients did, when, and what they were told. Objects and znodes are both registers here: a value that is read, written, and
 * written if the one before is as expected. A value is the name of the write that it comes from; undefined is nothing.
 */
import type { RegisterOperation, RegisterOutcome } from "../sim/checker/linearizability.ts";

export type StoreName = "s3" | "znodes";

export interface Place {
  readonly store: StoreName;
  readonly client: string;
  readonly key: string;
}

/** How it was asked for. "audit": after the last fault, when nobody writes any more. */
export type Manner = "put" | "delete" | "get" | "list" | "audit";

export interface Act extends Place {
  readonly manner: Manner;
  readonly operation: RegisterOperation;
  /** Undefined: there was no answer, or one that does not say what became of it. A write may have happened, or still happen. */
  readonly outcome: RegisterOutcome | undefined;
  /** False if nobody was there to take the request: then it did not happen. */
  readonly hasLeft: boolean;
  /** Calls and returns are numbered together, as they happened: the clock is not fine enough to order them. */
  readonly calledAt: number;
  readonly returnedAt: number;
  readonly calledMs: number;
  readonly returnedMs: number;
}

/** What came of a request. */
export interface Attempt<T> {
  readonly answer: T | undefined;
  readonly hasLeft: boolean;
}

export interface Call {
  readonly calledAt: number;
  readonly calledMs: number;
}

export class ActLog {
  readonly acts: Act[] = [];
  /** Why there was no answer, and how often. */
  readonly failures = new Map<string, number>();
  readonly #nowMs: () => number;
  #eventCount = 0;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  called(): Call {
    return { calledAt: this.#eventCount++, calledMs: this.#nowMs() };
  }

  returned(
    call: Call,
    act: Omit<Act, "calledAt" | "returnedAt" | "calledMs" | "returnedMs">,
  ): void {
    this.acts.push({
      ...act,
      ...call,
      returnedAt: this.#eventCount++,
      returnedMs: this.#nowMs(),
    });
  }

  failed(why: string): void {
    this.failures.set(why, (this.failures.get(why) ?? 0) + 1);
  }
}

export function isWrite({ operation }: Pick<Act, "operation">): boolean {
  return operation.type !== "read";
}

/** For certain. A condition can be refused by whoever can only read. */
export function hasWritten({ outcome }: Pick<Act, "outcome">): boolean {
  return outcome?.type === "written" || (outcome?.type === "compared" && outcome.swapped);
}
