/**
 * Tracks session deadlines on the leader, like ZooKeeper's SessionTracker. Replication safety does
 * not depend on these clocks, but an active client's session must not expire (invariant M8):
 *
 * - A new leader gives each session a full timeout, since it does not know when they were last
 *   active.
 * - After a stall, the leader extends all deadlines, since activity may be queued unread.
 * - A session expires only when a quorum acknowledges a heartbeat sent after its deadline.
 *   Followers report activity before they acknowledge.
 *
 * Touching a session does not update the heap. An entry that reaches the top before the session's
 * current deadline is reinserted, about once per timeout.
 */
import { assert } from "../../cluster/base/assert.ts";
import { Heap } from "../../cluster/base/heap.ts";

interface TrackedSession {
  readonly id: number;
  timeoutMs: number;
  deadlineMs: number;
  /** The deadline of the session's current heap entry. Entries with another value are stale. */
  heapDeadlineMs: number;
  /** Expiry is proposed but not yet applied. The session has no current heap entry. */
  isExpiring: boolean;
}

interface HeapEntry {
  readonly session: TrackedSession;
  readonly heapDeadlineMs: number;
}

export interface SessionDeadline {
  readonly session: number;
  readonly deadlineMs: number;
}

export class SessionTracker {
  readonly #sessions = new Map<number, TrackedSession>();
  #heap = newHeap();

  get count(): number {
    return this.#sessions.size;
  }

  /** Starts tracking these sessions, each with a full timeout. */
  reset(
    sessions: Iterable<{ readonly id: number; readonly timeoutMs: number }>,
    nowMs: number,
  ): void {
    this.clear();
    for (const { id, timeoutMs } of sessions) this.open(id, timeoutMs, nowMs);
  }

  clear(): void {
    this.#sessions.clear();
    this.#heap = newHeap();
  }

  /** Tracks a session that was created or reattached. */
  open(id: number, timeoutMs: number, nowMs: number): void {
    assert(timeoutMs > 0, "session timeout must be positive");
    const tracked = this.#sessions.get(id);
    if (tracked !== undefined) {
      tracked.timeoutMs = timeoutMs;
      tracked.deadlineMs = nowMs + timeoutMs;
      if (tracked.isExpiring || tracked.deadlineMs < tracked.heapDeadlineMs) this.#push(tracked);
      tracked.isExpiring = false;
      return;
    }
    const deadlineMs = nowMs + timeoutMs;
    const session = { id, timeoutMs, deadlineMs, heapDeadlineMs: deadlineMs, isExpiring: false };
    this.#sessions.set(id, session);
    this.#push(session);
  }

  close(id: number): void {
    this.#sessions.delete(id);
  }

  /** Extends a session's deadline. This does not cancel an expiry that is already proposed. */
  touch(id: number, nowMs: number): void {
    const session = this.#sessions.get(id);
    if (session === undefined) return;
    // `delay` may already have moved the deadline further.
    session.deadlineMs = Math.max(session.deadlineMs, nowMs + session.timeoutMs);
  }

  touchAll(ids: Iterable<number>, nowMs: number): void {
    for (const id of ids) this.touch(id, nowMs);
  }

  /** Extends all deadlines after this process stalled for `lateMs`. */
  delay(lateMs: number): void {
    if (lateMs === 0) return;
    for (const session of this.#sessions.values()) session.deadlineMs += lateMs;
  }

  /**
   * Returns, once each, the sessions whose deadline precedes `quorumConfirmedAtMs`: the send time
   * of the latest heartbeat that a quorum acknowledged.
   */
  takeExpired(quorumConfirmedAtMs: number): number[] {
    const expired: number[] = [];
    for (;;) {
      const entry = this.#heap.peek();
      if (entry === undefined || entry.heapDeadlineMs >= quorumConfirmedAtMs) return expired;
      this.#heap.pop();
      const { session } = entry;
      if (this.#sessions.get(session.id) !== session || session.isExpiring) continue;
      if (entry.heapDeadlineMs !== session.heapDeadlineMs) continue;
      if (session.deadlineMs >= quorumConfirmedAtMs) {
        this.#push(session);
        continue;
      }
      session.isExpiring = true;
      expired.push(session.id);
    }
  }

  /** Returns a session from `takeExpired` to the heap because its expiry was not proposed. */
  cancelExpiry(id: number): void {
    const session = this.#sessions.get(id);
    if (session === undefined || !session.isExpiring) return;
    session.isExpiring = false;
    this.#push(session);
  }

  /** All deadlines in ascending order, for the `dump` command. */
  deadlines(): SessionDeadline[] {
    return [...this.#sessions.values()]
      .map(({ id, deadlineMs }) => ({ session: id, deadlineMs }))
      .sort((left, right) => left.deadlineMs - right.deadlineMs || left.session - right.session);
  }

  #push(session: TrackedSession): void {
    session.heapDeadlineMs = session.deadlineMs;
    this.#heap.push({ session, heapDeadlineMs: session.heapDeadlineMs });
  }
}

function newHeap(): Heap<HeapEntry> {
  return new Heap((left, right) => left.heapDeadlineMs < right.heapDeadlineMs);
}
