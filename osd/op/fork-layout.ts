/**
 * Assigns slots to the blocks of an object's forks. This module performs no I/O.
 *
 * A write to a shared block goes to a free slot, so it does not have to read the old block.
 * Removing a fork only frees slots. Once too many slots are free, or the newest fork is too
 * scattered, packing moves each block of that fork to the slot of the same number, and the other
 * forks' blocks directly behind them.
 */
import { FORK_BLOCK_SIZE, type Fork, NO_SLOT } from "../../cluster/message/fork-index.ts";
import { EXTENT_BYTES } from "../store/object-data.ts";

/** The store reads and frees whole chunks. */
const CHUNK_SLOTS = EXTENT_BYTES / FORK_BLOCK_SIZE;
/** One chunk of the newest fork may be spread over this many stored chunks. */
const MAX_SPREAD = 3;
/** The share of the slots behind the newest fork that may be free. */
const MAX_FREE_SHARE = 0.25;

export class ForkLayout {
  /** Newest first. */
  readonly forks: readonly Fork[];
  /** The stored slots from this one on are discarded. */
  keptSlots: number;
  usedSlots = 0;
  /** The number of forks that use each slot. */
  readonly #users: number[];
  /** For a slot that is newly in use, the stored slot whose data it needs, if any. */
  #sources = new Map<number, number | undefined>();

  constructor(forks: readonly Fork[], storedSlots: number) {
    this.forks = forks;
    this.keptSlots = storedSlots;
    this.#users = new Array<number>(storedSlots).fill(0);
    for (const { slots } of forks)
      for (const slot of slots) if (slot !== NO_SLOT) this.#addUsers(slot, 1);
  }

  /** Whether packing would free enough slots to be worth its I/O. */
  get isWasteful(): boolean {
    const { newestEnd, end } = this.#measurePacked();
    return this.#users.length - end > Math.max(0, this.#users.length - newestEnd) * MAX_FREE_SHARE;
  }

  /** Like `isWasteful`, but also counts the slots that packing reserves for the newest fork's holes. */
  get hasManyFreeSlots(): boolean {
    const { length } = this.#users;
    return length - this.usedSlots > (length - countSlots(this.#newest)) * MAX_FREE_SHARE;
  }

  get isScattered(): boolean {
    const slots = this.#newest;
    let chunks: number[] = [];
    for (let block = 0; block < slots.length; block++) {
      if (block % CHUNK_SLOTS === 0) chunks = [];
      const chunk = Math.floor((slots[block] as number) / CHUNK_SLOTS);
      if (slots[block] !== NO_SLOT && !chunks.includes(chunk)) chunks.push(chunk);
      if (chunks.length > MAX_SPREAD) return true;
    }
    return false;
  }

  /** Gives a block a slot that no other fork uses (invariant O18). */
  claim({ slots }: Fork, block: number, keepsData: boolean): void {
    const shared = slots[block] as number;
    if (this.#users[shared] === 1) return;
    let slot = this.#users[block] ? slots.length : block;
    while (this.#users[slot]) slot += 1;
    if (shared !== NO_SLOT) this.#addUsers(shared, -1);
    this.#addUsers(slot, 1);
    this.#sources.set(slot, keepsData ? shared : undefined);
    slots[block] = slot;
  }

  /** Call this at most once, after the last claim. */
  pack(): void {
    const { newestEnd, end } = this.#measurePacked();
    const targets = new Map<number, number>();
    for (const [block, slot] of this.#newest.entries()) targets.set(slot, block);
    targets.delete(NO_SLOT);
    const older = this.#users.flatMap((users, slot) => (users && !targets.has(slot) ? slot : []));
    const staying = new Set(older.filter((slot) => slot >= newestEnd && slot < end));
    let free = newestEnd;
    for (const slot of older) {
      while (staying.has(free)) free += 1;
      targets.set(slot, staying.has(slot) ? slot : free++);
    }
    // Truncating a chunk would free nothing on disk, so the last one is written again.
    if (end < this.keptSlots) this.keptSlots = end - (end % CHUNK_SLOTS);
    const claimed = this.#sources;
    this.#sources = new Map();
    for (const [slot, target] of targets) {
      if (claimed.has(slot)) this.#sources.set(target, claimed.get(slot));
      else if (target !== slot || slot >= this.keptSlots) this.#sources.set(target, slot);
    }
    for (const { slots } of this.forks) slots.set(slots.map((old) => targets.get(old) ?? NO_SLOT));
  }

  /** Lists the slots to fill, in ascending order. Each source is a stored slot or NO_SLOT. */
  listCopies(): { source: number; target: number }[] {
    return [...this.#sources]
      .flatMap(([target, source]) => (source === undefined ? [] : { source, target }))
      .sort((left, right) => left.target - right.target);
  }

  get #newest(): Uint16Array {
    return (this.forks[0] as Fork).slots;
  }

  /** Returns the slots at which the newest fork and the whole object would end after packing. */
  #measurePacked(): { newestEnd: number; end: number } {
    const newestEnd = this.#newest.findLastIndex((slot) => slot !== NO_SLOT) + 1;
    return { newestEnd, end: newestEnd + this.usedSlots - countSlots(this.#newest) };
  }

  #addUsers(slot: number, count: number): void {
    const before = this.#users[slot] ?? 0;
    this.#users[slot] = before + count;
    if (before === 0) this.usedSlots += 1;
  }
}

export function countSlots(slots: Uint16Array): number {
  return slots.includes(NO_SLOT) ? slots.filter((slot) => slot !== NO_SLOT).length : slots.length;
}
