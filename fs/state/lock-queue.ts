/**
 * Hands contended locks over in order of arrival (RFC 8881, section 9.6).
 *
 * A blocking request that is denied joins its file's queue. When its range becomes free, the client
 * is notified and the range is reserved for it briefly. A reservation affects only other blocking
 * requests: the waiter may have given up, and a non-blocking request must not fail on a free range.
 */
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { MultiMap } from "./collections.ts";
import { entriesOf, isSameOwner, type Lock, type Open, type OpenFiles } from "./open-files.ts";
import { overlaps } from "./range-set.ts";

/** Further waiters are not notified, so they find out by polling. */
export const MAX_WAITERS_PER_FILE = 256;
export const RESERVATION_MS = 1_000;
/** Linux repeats a blocking request at least every 30 s. A waiter that does not has given up. */
const WAITER_TIMEOUT_MS = 45_000;
/** Each release compares the file's waiters with its locks. Further work waits for the next tick. */
const MAX_QUEUE_COMPARISONS_PER_TICK = 2_000_000;

interface Waiter {
  readonly open: Open;
  lock: Lock;
  onAvailable: (owner: string) => void;
  askedAtMs: number;
  reservation: Timer | undefined;
}

export class LockQueue {
  readonly #clock: Clock;
  readonly #files: OpenFiles;
  readonly #waiters = new MultiMap<string, Waiter>();
  /** The files whose waiters have yet to be examined. */
  readonly #deferred = new Set<string>();
  #comparisonsLeft = MAX_QUEUE_COMPARISONS_PER_TICK;

  constructor(clock: Clock, files: OpenFiles) {
    this.#clock = clock;
    this.#files = files;
  }

  /** Returns a conflicting lock that is reserved for another owner. */
  findReservation(fileKey: string, wanted: Lock): Lock | undefined {
    for (const { lock, reservation } of this.#waiters.get(fileKey)) {
      this.#comparisonsLeft -= 1;
      if (reservation === undefined || isSameOwner(lock, wanted)) continue;
      if ((lock.isWrite || wanted.isWrite) && overlaps(lock.range, wanted.range)) return lock;
    }
    return undefined;
  }

  /** An owner that is already waiting keeps its position. */
  add(open: Open, lock: Lock, onAvailable: (owner: string) => void): void {
    const request = { lock, onAvailable, askedAtMs: this.#clock.nowMs(), reservation: undefined };
    const waiters = this.#waiters.get(open.fileKey);
    for (const waiter of waiters) {
      if (waiter.open !== open || waiter.lock.owner !== lock.owner) continue;
      const { reservation } = waiter;
      reservation?.cancel();
      Object.assign(waiter, request);
      if (reservation !== undefined) this.notify(open.fileKey);
      return;
    }
    if (waiters.size >= MAX_WAITERS_PER_FILE) return;
    this.#waiters.add(open.fileKey, { open, ...request });
    open.client.charge(entriesOf(lock.owner));
  }

  /** Removes one waiter of the open, or all of them, and notifies the waiters that can proceed. */
  remove(open: Open, owner?: string): void {
    for (const waiter of this.#waiters.get(open.fileKey)) {
      if (waiter.open === open && (owner === undefined || waiter.lock.owner === owner))
        this.#delete(waiter);
    }
    this.notify(open.fileKey);
  }

  /** Notifies the waiters whose ranges are free, or held only by clients that can be expired. */
  notify(fileKey: string): void {
    for (const waiter of this.#waiters.get(fileKey)) {
      const { open, lock, askedAtMs } = waiter;
      if (--this.#comparisonsLeft < 0) return void this.#deferred.add(fileKey);
      if (waiter.reservation !== undefined) continue;
      if (open.client.hasLapsed || this.#clock.nowMs() - askedAtMs > WAITER_TIMEOUT_MS) {
        this.#delete(waiter);
      } else if (this.#isAvailable(fileKey, lock)) {
        waiter.reservation = this.#clock.after(RESERVATION_MS, () => this.remove(open, lock.owner));
        waiter.onAvailable(waiter.lock.owner);
      }
    }
  }

  /** A file that is deferred again moves to the end, so that it cannot starve the others. */
  tick(): void {
    this.#comparisonsLeft = MAX_QUEUE_COMPARISONS_PER_TICK;
    for (const fileKey of this.#deferred) {
      if (this.#comparisonsLeft <= 0) return;
      this.#deferred.delete(fileKey);
      this.notify(fileKey);
    }
  }

  #isAvailable(fileKey: string, lock: Lock): boolean {
    const { comparisons } = this.#files;
    try {
      for (const { client } of this.#files.findLockConflicts(fileKey, lock))
        if (!client.hasLapsed) return false;
    } finally {
      this.#comparisonsLeft -= this.#files.comparisons - comparisons;
    }
    return this.findReservation(fileKey, lock) === undefined;
  }

  #delete(waiter: Waiter): void {
    waiter.reservation?.cancel();
    this.#waiters.delete(waiter.open.fileKey, waiter);
    waiter.open.client.charge(-entriesOf(waiter.lock.owner));
    if (this.#waiters.get(waiter.open.fileKey).size === 0)
      this.#deferred.delete(waiter.open.fileKey);
  }
}
