/**
 * Orders a new connection after the older writable connections to its volume (invariant B1).
 *
 * NBD does not say whether a connection replaces another or is one of several. If it replaces one,
 * the abandoned connection's writes may still be running, or wait in its socket ahead of the FIN.
 * They must not overwrite what the client writes next.
 *
 * A write that waits for an unavailable PG is exempt. It delays only the requests that overlap it.
 */

import type { ByteRange } from "../../client/striping.ts";
import { type Clock, sleep } from "../../cluster/base/clock.ts";
import type { Waiters } from "../../cluster/base/waiters.ts";
import { MAX_STALL_MS } from "../../cluster/net/budget.ts";

const POLL_MS = 20;
/** With more pending writers, a connection polls less often. */
const MAX_FAST_POLLS = 8;
/** A socket that the client has closed answers a reply with a TCP reset within this time. */
export const RESET_WAIT_MS = 1_000;

export interface WriterState {
  /** Whether the connection waits for the client's next request, or accepts no more. */
  readonly isInputIdle: boolean;
  /** When the server began to receive the current payload. Infinity if there is none. */
  readonly receivingSinceMs: number;
  readonly requestCount: number;
  /** The position, counted from 1, of the oldest request that is executing. Infinity if none is. */
  readonly oldestRunning: number;
  /** Batches of replies that were written to the socket, including one in progress. */
  readonly batchCount: number;
  readonly isSending: boolean;
}

/** A change from the time that it is first parked until it ends. */
export interface ParkedWrite extends ByteRange {
  hasEnded: boolean;
  readonly ended: Waiters;
}

/** A writable connection, until it is closed and its last request has ended. */
export interface Writer {
  readState(): WriterState;
  listParkedWrites(): ParkedWrite[];
  closeIfAbandoned(): void;
  close(reason: string): void;
}

/** Resolves once the writers have no abandoned request left to execute, or `signal` aborts. */
export async function waitForWriters(
  writers: Iterable<Writer>,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  let pending = Array.from(writers, (writer) => new Predecessor(writer));
  while (!signal.aborted) {
    // The event loop polls all sockets at least once between these two callbacks.
    await new Promise<void>((resolve) => clock.soon(() => clock.soon(resolve)));
    pending = pending.filter((each) => !each.poll(clock.nowMs()));
    if (pending.length === 0) return;
    // Each of the pending writers may be polling too, which would take quadratic time.
    await sleep(clock, POLL_MS * Math.max(1, pending.length - MAX_FAST_POLLS));
  }
}

class Predecessor {
  readonly #writer: Writer;
  #previous: WriterState;
  #repliedAtMs = Number.POSITIVE_INFINITY;
  /** The last request to wait for. Undefined while the socket may hold abandoned requests. */
  #lastRequest: number | undefined;

  constructor(writer: Writer) {
    this.#writer = writer;
    this.#previous = writer.readState();
  }

  /** Returns true once the new connection need not wait for this one. */
  poll(nowMs: number): boolean {
    this.#writer.closeIfAbandoned();
    const state = this.#writer.readState();
    this.#lastRequest ??= this.#findLastRequest(state, nowMs);
    this.#previous = state;
    return this.#lastRequest !== undefined && state.oldestRunning > this.#lastRequest;
  }

  #findLastRequest(state: WriterState, nowMs: number): number | undefined {
    const { isInputIdle, requestCount, batchCount } = this.#previous;
    if (isInputIdle && state.isInputIdle && state.requestCount === requestCount)
      return requestCount;
    if (nowMs - state.receivingSinceMs >= MAX_STALL_MS)
      this.#writer.close("the client is too slow, and a newer connection is waiting for its write");
    if (state.isSending || state.batchCount > batchCount)
      this.#repliedAtMs = Math.min(this.#repliedAtMs, nowMs);
    // The input of a busy client is never idle, but its socket accepts replies without a reset.
    const isStuckInPayload = state.receivingSinceMs <= this.#repliedAtMs;
    const isAlive = nowMs - this.#repliedAtMs >= RESET_WAIT_MS && !isStuckInPayload;
    return isAlive ? state.requestCount : undefined;
  }
}
