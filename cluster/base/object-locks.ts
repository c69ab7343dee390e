/**
 * Per-object reader-writer locks. Locks are granted in FIFO order, which preserves the order of
 * a client's operations on an object.
 */
import { assert, assertDefined } from "./assert.ts";

interface Waiter {
  readonly isExclusive: boolean;
  readonly grant: () => void;
}

interface Lock {
  /** Number of readers, or -1 for a writer. */
  holders: number;
  readonly waiters: Waiter[];
}

export class ObjectLocks {
  readonly #locks = new Map<string, Lock>();

  /** Returns undefined if the lock is granted immediately, otherwise a promise for the grant. */
  acquire(object: string, isExclusive: boolean): Promise<void> | undefined {
    const lock = this.#locks.get(object);
    if (lock === undefined) {
      this.#locks.set(object, { holders: isExclusive ? -1 : 1, waiters: [] });
      return undefined;
    }
    if (!isExclusive && lock.holders > 0 && lock.waiters.length === 0) {
      lock.holders += 1;
      return undefined;
    }
    return new Promise((resolve) => lock.waiters.push({ isExclusive, grant: resolve }));
  }

  isHeld(object: string): boolean {
    return this.#locks.has(object);
  }

  release(object: string): void {
    const lock = assertDefined(this.#locks.get(object), "the held lock being released");
    assert(lock.holders !== 0, "a lock must be held when it is released");
    lock.holders = lock.holders < 0 ? 0 : lock.holders - 1;
    this.#grantWaiters(lock);
    assert(lock.holders !== 0 || lock.waiters.length === 0, "a free lock must have no waiters");
    if (lock.holders === 0) this.#locks.delete(object);
  }

  /** Grants the lock to the next writer, or to all readers queued before it. */
  #grantWaiters(lock: Lock): void {
    for (let next = lock.waiters[0]; next !== undefined; next = lock.waiters[0]) {
      if (next.isExclusive ? lock.holders !== 0 : lock.holders < 0) return;
      lock.waiters.shift();
      lock.holders = next.isExclusive ? -1 : lock.holders + 1;
      next.grant();
    }
  }
}
