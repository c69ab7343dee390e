/**
 * Who works on which object of a PG: one writer or several readers, in the order in which they came. That order is also what a
 * client's operations on an object are carried out in.
 */
import { assert, present } from "../../../cluster/base/assert.ts";

interface Waiter {
  readonly isExclusive: boolean;
  readonly enter: () => void;
}

interface Lock {
  /** Readers inside; -1 for a writer. */
  holders: number;
  readonly waiters: Waiter[];
}

export class ObjectLocks {
  readonly #locks = new Map<string, Lock>();

  /** Resolves when it is held; undefined if it is at once. Who held it calls `release`. */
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
    return new Promise((resolve) => lock.waiters.push({ isExclusive, enter: resolve }));
  }

  release(object: string): void {
    const lock = present(this.#locks.get(object), "a lock that is held");
    assert(lock.holders !== 0, "who releases a lock held it");
    lock.holders = lock.holders < 0 ? 0 : lock.holders - 1;
    this.#admit(lock);
    if (lock.holders === 0) this.#locks.delete(object);
  }

  /** The next writer, or all readers up to it. */
  #admit(lock: Lock): void {
    for (let next = lock.waiters[0]; next !== undefined; next = lock.waiters[0]) {
      if (next.isExclusive ? lock.holders !== 0 : lock.holders < 0) return;
      lock.waiters.shift();
      lock.holders = next.isExclusive ? -1 : lock.holders + 1;
      next.enter();
    }
  }
}
