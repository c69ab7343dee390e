/**
 * The writes of a PG on their way to one member, in order. The member answers how far it has them on its disk; what does not
 * get through is sent again from there on. So a lost connection costs a little time, and no order is ever lost.
 */
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { ObjectChange } from "../../message/object-change.ts";
import type { LogEntry } from "../state/log-entry.ts";

/** Unanswered bytes beyond which the next write waits here, so that a slow member does not fill the connection. */
const WINDOW_BYTES = 16 << 20;
/** As long without any progress, the member has not got it, or its answer was lost. */
const RESEND_MS = 1_000;

export interface ReplicatedWrite {
  readonly entry: LogEntry;
  readonly change: ObjectChange | undefined;
  readonly payload: Uint8Array;
  readonly trimTo: number;
}

export interface Acknowledgement {
  /** Up to there the member has on its disk what the writes did. */
  readonly number: number;
  /** Up to there it has the writes themselves, and needs none again. */
  readonly logged: number;
  /** It got something that does not follow what it has. */
  readonly isBehind: boolean;
}

export class MemberStream {
  /** Everything up to there is on the member's disk. */
  ackedNumber: number;
  readonly #deliver: (write: ReplicatedWrite) => boolean;
  #writes: ReplicatedWrite[] = [];
  /** Of `#writes`, so many were sent. */
  #sentCount = 0;
  #sentBytes = 0;
  #progressMs = 0;

  /** `deliver` answers false if there is no way at present. */
  constructor(ackedNumber: number, deliver: (write: ReplicatedWrite) => boolean) {
    this.ackedNumber = ackedNumber;
    this.#deliver = deliver;
  }

  push(write: ReplicatedWrite, nowMs: number): void {
    if (this.#writes.length === 0) this.#progressMs = nowMs;
    this.#writes.push(write);
    this.#pump();
  }

  acked({ number, logged, isBehind }: Acknowledgement, nowMs: number): void {
    let count = 0;
    while ((this.#writes[count]?.entry.version.number ?? Number.POSITIVE_INFINITY) <= logged) {
      if (count < this.#sentCount) this.#sentBytes -= sizeOf(this.#writes[count]);
      count += 1;
    }
    const newest = this.#writes[count - 1];
    if (count > 0) {
      this.#writes = this.#writes.slice(count);
      this.#sentCount = Math.max(0, this.#sentCount - count);
      this.#progressMs = nowMs;
    }
    this.ackedNumber = Math.max(this.ackedNumber, number);
    const isQuestion = newest !== undefined && this.#writes.length === 0;
    if (isQuestion && newest.entry.version.number > this.ackedNumber) {
      // The member repairs what it changes, and may say only once that it has. Sent again, this asks how far it is.
      this.#writes = [{ ...newest, change: undefined, payload: EMPTY_BYTES }];
      this.#sentCount = 1;
      this.#sentBytes += sizeOf(this.#writes[0]);
    }
    if (isBehind) this.#rewind(nowMs);
    this.#pump();
  }

  tick(nowMs: number): void {
    if (this.#writes.length > 0 && nowMs - this.#progressMs >= RESEND_MS) this.#rewind(nowMs);
    this.#pump();
  }

  #rewind(nowMs: number): void {
    this.#sentCount = 0;
    this.#sentBytes = 0;
    this.#progressMs = nowMs;
  }

  #pump(): void {
    for (;;) {
      const next = this.#writes[this.#sentCount];
      if (next === undefined) return;
      const bytes = sizeOf(next);
      if (this.#sentBytes > 0 && this.#sentBytes + bytes > WINDOW_BYTES) return;
      if (!this.#deliver(next)) return;
      this.#sentCount += 1;
      this.#sentBytes += bytes;
    }
  }
}

function sizeOf(write: ReplicatedWrite | undefined): number {
  return (write?.payload.byteLength ?? 0) + 256;
}
