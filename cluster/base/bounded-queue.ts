/**
 * Bounded FIFO queue on a ring buffer. `push` fails when the queue is full, so the caller decides
 * explicitly whether to drop, wait or report overload.
 */
import { assert } from "./assert.ts";

const MIN_SLOTS = 16;

export class BoundedQueue<T> {
  readonly capacity: number;
  #slots: (T | undefined)[] = new Array(MIN_SLOTS).fill(undefined);
  #head = 0;
  #size = 0;

  constructor(capacity: number) {
    assert(
      Number.isSafeInteger(capacity) && capacity > 0,
      `capacity must be at least 1, got ${capacity}`,
    );
    this.capacity = capacity;
  }

  get size(): number {
    return this.#size;
  }

  get isFull(): boolean {
    return this.#size === this.capacity;
  }

  /** Returns false, without adding the item, if the queue is full. */
  push(item: T): boolean {
    if (this.#size === this.capacity) return false;
    if (this.#size === this.#slots.length) this.#grow();
    this.#slots[(this.#head + this.#size) & (this.#slots.length - 1)] = item;
    this.#size += 1;
    return true;
  }

  peek(): T | undefined {
    return this.#slots[this.#head];
  }

  shift(): T | undefined {
    if (this.#size === 0) return undefined;
    const item = this.#slots[this.#head];
    this.#slots[this.#head] = undefined;
    this.#head = (this.#head + 1) & (this.#slots.length - 1);
    this.#size -= 1;
    return item;
  }

  clear(): void {
    this.#slots = new Array(MIN_SLOTS).fill(undefined);
    this.#head = 0;
    this.#size = 0;
  }

  /** Slot counts are powers of two, so that the index wraps with a mask. */
  #grow(): void {
    const old = this.#slots;
    const slots: (T | undefined)[] = new Array(old.length * 2).fill(undefined);
    for (let index = 0; index < this.#size; index++) {
      slots[index] = old[(this.#head + index) & (old.length - 1)];
    }
    this.#slots = slots;
    this.#head = 0;
  }
}
