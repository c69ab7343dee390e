/**
 * An object's omap while an operation is planned: the stored entries, minus the removed
 * ranges, overlaid with the individual sets and removals. An `ObjectChange` is applied in the same
 * order.
 */
import { compareBytes, EMPTY_BYTES, successorOf } from "../../cluster/base/bytes.ts";
import { OrderedMap } from "../../cluster/base/ordered-map.ts";
import {
  MAX_OMAP_KEY_SIZE,
  MAX_OMAP_VALUE_SIZE,
  MAX_OPERATION_BYTES,
  MAX_OPERATION_STEPS,
  type OmapEntry,
} from "../../cluster/message/osd-op.ts";
import { MESSAGE_LIMITS } from "../../cluster/net/transport.ts";
import type { TypeOf } from "../../cluster/wire/codec.ts";
import type { ObjectStore, OmapQuery, OpenObject } from "../store/object-store.ts";
import { compareEnds } from "../store/position.ts";
import {
  coversAllKeys,
  MAX_CHANGED_OMAP_ENTRIES,
  type ObjectChange,
  type omapRange,
} from "../types/object-change.ts";
import { checkLimit, fail } from "./step-failure.ts";

/** Omap keys in [from, until). An undefined `until` is unbounded. */
export type OmapRange = TypeOf<typeof omapRange>;

export function isEmptyRange({ from, until }: OmapRange): boolean {
  return until !== undefined && compareBytes(from, until) >= 0;
}

/** Adds a range to a sorted list of disjoint ranges, merging those that overlap or touch. */
export function addRange(ranges: readonly OmapRange[], added: OmapRange): readonly OmapRange[] {
  const before = ranges.filter(({ until }) => compareEnds(until, added.from) < 0);
  const after = ranges.filter(({ from }) => compareEnds(added.until, from) < 0);
  const joined = [...ranges.slice(before.length, ranges.length - after.length), added];
  const from = joined.map((range) => range.from).reduce((a, b) => (compareBytes(a, b) < 0 ? a : b));
  const until = joined
    .map((range) => range.until)
    .reduce((a, b) => (compareEnds(a, b) > 0 ? a : b));
  return [...before, { from, until }, ...after];
}

/** Returns the range that contains the key, or else the first range after it. */
export function findRangeAtOrAfter(
  ranges: readonly OmapRange[],
  key: Uint8Array,
): OmapRange | undefined {
  return ranges.find(({ until }) => compareEnds(until, key) > 0);
}

export function isInRanges(ranges: readonly OmapRange[], key: Uint8Array): boolean {
  const range = findRangeAtOrAfter(ranges, key);
  return range !== undefined && compareBytes(range.from, key) <= 0;
}

/** Maximum omap lookups per operation, including misses. */
const MAX_READ_ENTRIES = MAX_CHANGED_OMAP_ENTRIES;
/** Maximum size of an omap change. It must fit in a replication message with its log entry. */
const MAX_CHANGED_ENTRIES_SIZE = (MESSAGE_LIMITS.maxControlSize / 4) * 3;
/** A range read stops at this size, but always returns at least one entry. */
export const MAX_RANGE_SIZE = MESSAGE_LIMITS.maxControlSize / 4;
/** Omap entries per store read of a range. The store also stops at MAX_RANGE_SIZE. */
const PAGE_ENTRIES = 1_024;
/** Keys per store lookup. Lookups have no size limit, so the read limits are checked this often. */
const LOOKUP_KEYS = 256;
/** Keys per lookup when measuring replaced values. Each value can be MAX_OMAP_VALUE_SIZE. */
const MEASURED_PAGE_ENTRIES = 16;
/** Encoding overhead of an omap entry in a message. */
const ENTRY_OVERHEAD = 9;
/** Upper bound on the overhead of a delete in the store's batch. */
const DELETE_OVERHEAD = 64;
/** Maximum key bytes in range removals: enough for 10,000 multipart parts of the longest key. */
const MAX_REMOVED_KEY_BYTES = 24 << 20;

type OmapChange = ObjectChange["omapEntries"][number];
const NO_ENTRY: Pick<OmapChange, "value"> = { value: undefined };

export interface OmapPage {
  readonly entries: readonly OmapEntry[];
  /** False if the range has more entries. */
  readonly isComplete: boolean;
}

export type OmapReader = Pick<ObjectStore, "getOmapValue" | "getOmapValues" | "getRange">;

export class OmapDraft {
  readonly #object: OpenObject;
  readonly #store: OmapReader;
  /** The object is new or was removed, so stored entries are ignored. */
  #isReset: boolean;
  #removedRanges: readonly OmapRange[] = [];
  #changedEntries = new OrderedMap<OmapChange>();
  #readCount = 0;
  #readSize = 0;
  #changedSize = 0;
  /** The size of the stored entries that this draft is not known to replace or remove. */
  #keptBytes: number;
  #declaredBytes: number | undefined;
  #storeFailure: { readonly error: unknown } | undefined;

  constructor(object: OpenObject, store: OmapReader) {
    this.#object = object;
    this.#store = store;
    this.#isReset = object.head === undefined;
    this.#keptBytes = object.head?.omapBytes ?? 0;
  }

  /** Looks up one value, without a promise unless the store has to wait for its disk. */
  getOmapValue(key: Uint8Array): Uint8Array | undefined | Promise<Uint8Array | undefined> {
    checkKey(key);
    const drafted = this.#lookUpDraft(key);
    if (drafted !== undefined) return drafted.value;
    const stored = this.#store.getOmapValue(this.#object, key);
    if (!(stored instanceof Promise)) return this.#countRead(stored);
    return stored.then((value) => this.#countRead(value), this.#onStoreError);
  }

  /** Returns one value per key, undefined for a missing key. */
  async getOmapValues(keys: readonly Uint8Array[]): Promise<readonly (Uint8Array | undefined)[]> {
    for (const key of keys) checkKey(key);
    const drafted = keys.map((key) => this.#lookUpDraft(key));
    const unchanged = keys.filter((_, index) => drafted[index] === undefined);
    const stored: (Uint8Array | undefined)[] = [];
    while (stored.length < unchanged.length) {
      const page = unchanged.slice(stored.length, stored.length + LOOKUP_KEYS);
      const values = await this.#store.getOmapValues(this.#object, page).catch(this.#onStoreError);
      for (const value of values) this.#countRead(value);
      stored.push(...values);
    }
    let next = 0;
    return drafted.map((entry) => (entry === undefined ? stored[next++] : entry.value));
  }

  async getRange({ from, until, limit: maxEntries, keysOnly }: OmapQuery): Promise<OmapPage> {
    checkRange({ from, until });
    const entries: OmapEntry[] = [];
    let size = 0;
    let at: Uint8Array | undefined = from;
    while (at !== undefined && !isEmptyRange({ from: at, until })) {
      // Read one extra entry to detect the end of the range, and one more per uncommitted change,
      // because each may delete a stored entry.
      const neededEntries = maxEntries - entries.length + 1 + this.#changedEntries.size;
      const limit = Math.min(neededEntries, PAGE_ENTRIES);
      const page = await this.#readPage({ from: at, until, limit, keysOnly });
      for (const entry of page.entries) {
        size += omapEntrySize(entry);
        const isFull =
          entries.length === maxEntries || (size > MAX_RANGE_SIZE && entries.length > 0);
        if (isFull) return { entries, isComplete: false };
        entries.push(entry);
      }
      at = page.end;
    }
    return { entries, isComplete: true };
  }

  set(key: Uint8Array, value: Uint8Array | undefined): void {
    checkKey(key);
    if (value !== undefined)
      checkLimit("omap value too large", value.byteLength, MAX_OMAP_VALUE_SIZE);
    this.#countChange(omapEntrySize({ key, value: value ?? EMPTY_BYTES }));
    this.#changedEntries.set(key, { key, value });
    checkLimit(
      "omap change too large",
      this.#changedEntries.size,
      MAX_CHANGED_OMAP_ENTRIES,
      "omap entries",
    );
  }

  removeRange(range: OmapRange): void {
    checkRange(range);
    if (isEmptyRange(range)) return;
    const { from, until } = range;
    this.#countChange(from.byteLength + (until?.byteLength ?? 0) + ENTRY_OVERHEAD);
    const within = until === undefined ? { gte: from } : { gte: from, lt: until };
    for (const [key] of this.#changedEntries.entries(within)) this.#changedEntries.delete(key);
    if (this.#isReset) return;
    this.#removedRanges = addRange(this.#removedRanges, range);
    checkLimit("omap removal too large", this.#removedRanges.length, MAX_OPERATION_STEPS, "ranges");
  }

  /** Rethrows the error of a failed store read, which a class method may have caught. */
  throwIfStoreFailed(): void {
    if (this.#storeFailure !== undefined) throw this.#storeFailure.error;
  }

  get removesRanges(): boolean {
    return this.#removedRanges.length > 0;
  }

  /** Limits range removals, which the store expands into one batch. Clearing the omap is exempt. */
  async checkRemovalSize(): Promise<void> {
    let size = 0;
    for (const { from, until } of this.#removedRanges) {
      let at = coversAllKeys({ from, until }) ? undefined : from;
      while (at !== undefined) {
        const range = { from: at, until, limit: PAGE_ENTRIES, keysOnly: true };
        const page = await this.#store.getRange(this.#object, range);
        for (const { key } of page) size += key.byteLength + DELETE_OVERHEAD;
        checkLimit("omap removal too large", size, MAX_REMOVED_KEY_BYTES);
        const last = page.length < PAGE_ENTRIES ? undefined : page.at(-1);
        at = last && successorOf(last.key);
      }
    }
  }

  /** Records the omap's size after the operation, so that it does not have to be measured. */
  declareBytes(bytes: number): void {
    this.#declaredBytes = bytes;
  }

  /** Whether `finish` needs `measureReplaced` to compute the omap's size. */
  get needsMeasuring(): boolean {
    const isChanged = this.#changedEntries.size > 0 || this.removesRanges;
    return isChanged && this.#declaredBytes === undefined && this.#keptBytes > 0;
  }

  /**
   * Reads the stored entries that the draft replaces or removes, and subtracts their size. An entry
   * is replaced only once, so this reads no more in total than clients have written.
   */
  async measureReplaced(): Promise<void> {
    const ranges = this.#removedRanges;
    if (ranges.some(coversAllKeys)) {
      this.#keptBytes = 0;
      return;
    }
    for (const range of ranges) this.#keptBytes -= await this.#measureRange(range);
    const keys = this.#changedEntries
      .values()
      .flatMap(({ key }) => (isInRanges(ranges, key) ? [] : [key]));
    for (let start = 0; start < keys.length; start += MEASURED_PAGE_ENTRIES) {
      const page = keys.slice(start, start + MEASURED_PAGE_ENTRIES);
      const values = await this.#store.getOmapValues(this.#object, page);
      this.#keptBytes -= sumOmapBytes(page.map((key, index) => ({ key, value: values[index] })));
    }
  }

  /** Discards all entries. Called when the object is removed. */
  clear(): void {
    this.#isReset = true;
    this.#removedRanges = [];
    this.#changedEntries = new OrderedMap();
    this.#keptBytes = 0;
    this.#declaredBytes = undefined;
  }

  finish(): Pick<ObjectChange, "removedRanges" | "omapEntries" | "omapBytes"> {
    const omapEntries = this.#changedEntries.values();
    // `#keptBytes` is negative after removing entries that predate the counting of omap sizes.
    const omapBytes =
      this.#declaredBytes ?? Math.max(0, this.#keptBytes) + sumOmapBytes(omapEntries);
    return { removedRanges: this.#removedRanges, omapEntries, omapBytes };
  }

  async #measureRange({ from: start, until }: OmapRange): Promise<number> {
    let bytes = 0;
    for (let from = start; ;) {
      const query = { from, until, limit: PAGE_ENTRIES, maxBytes: MAX_RANGE_SIZE };
      const page = await this.#store.getRange(this.#object, query);
      const last = page.at(-1);
      if (last === undefined) return bytes;
      bytes += sumOmapBytes(page);
      from = successorOf(last.key);
    }
  }

  /** Returns the draft's value for a key, or undefined if the stored value applies. */
  #lookUpDraft(key: Uint8Array): Pick<OmapChange, "value"> | undefined {
    const changed = this.#changedEntries.size === 0 ? undefined : this.#changedEntries.get(key);
    if (changed !== undefined) return changed;
    return this.#isReset || isInRanges(this.#removedRanges, key) ? NO_ENTRY : undefined;
  }

  /**
   * Reads the next page of a range. `end` is where to continue, or undefined after the last page.
   */
  async #readPage({ from, until, limit, keysOnly }: OmapQuery): Promise<{
    readonly entries: readonly OmapEntry[];
    readonly end: Uint8Array | undefined;
  }> {
    const removed = this.#isReset ? { from } : findRangeAtOrAfter(this.#removedRanges, from);
    let end: Uint8Array | undefined;
    let stored: readonly OmapEntry[] = [];
    if (removed !== undefined && compareBytes(removed.from, from) <= 0) end = removed.until;
    else {
      end = removed?.from;
      const storedUntil = compareEnds(end, until) < 0 ? end : until;
      const range = { from, until: storedUntil, limit, maxBytes: MAX_RANGE_SIZE, keysOnly };
      stored = await this.#store.getRange(this.#object, range).catch(this.#onStoreError);
      const overflowAt = findOverflowIndex(stored);
      const hasMore = stored.length >= limit || overflowAt >= 0;
      // Entries that cannot be returned must not count as read.
      if (overflowAt >= 0) stored = stored.slice(0, overflowAt + 1);
      for (const { value } of stored) this.#countRead(value);
      const last = stored.at(-1);
      if (last !== undefined && hasMore) end = successorOf(last.key);
    }
    if (compareEnds(end, until) >= 0) end = undefined;
    return { entries: this.#mergeChanges(stored, { from, until: end ?? until }), end };
  }

  #mergeChanges(stored: readonly OmapEntry[], { from, until }: OmapRange): readonly OmapEntry[] {
    if (this.#changedEntries.size === 0) return stored;
    const within = until === undefined ? { gte: from } : { gte: from, lt: until };
    const changed = Array.from(this.#changedEntries.entries(within), ([, entry]) => entry);
    if (changed.length === 0) return stored;
    return [...stored.filter(({ key }) => this.#changedEntries.get(key) === undefined), ...changed]
      .filter((entry): entry is OmapEntry => entry.value !== undefined)
      .sort((left, right) => compareBytes(left.key, right.key));
  }

  readonly #onStoreError = (error: unknown): never => {
    this.#storeFailure ??= { error };
    throw error;
  };

  /** Enforces the read limits of an operation, and returns the value. */
  #countRead(value: Uint8Array | undefined): Uint8Array | undefined {
    this.#readCount += 1;
    this.#readSize += value?.byteLength ?? 0;
    checkLimit("omap read too large", this.#readCount, MAX_READ_ENTRIES, "omap entries");
    checkLimit("omap read too large", this.#readSize, MAX_OPERATION_BYTES);
    return value;
  }

  #countChange(size: number): void {
    this.#changedSize += size;
    checkLimit("omap change too large", this.#changedSize, MAX_CHANGED_ENTRIES_SIZE);
  }
}

export function omapEntrySize({ key, value }: OmapEntry): number {
  return key.byteLength + value.byteLength + ENTRY_OVERHEAD;
}

/** The size of the keys and values. A removal has no size. */
function sumOmapBytes(entries: readonly OmapChange[]): number {
  let bytes = 0;
  for (const { key, value } of entries) {
    if (value !== undefined) bytes += key.byteLength + value.byteLength;
  }
  return bytes;
}

/** Returns the index at which the cumulative size first exceeds MAX_RANGE_SIZE, or -1. */
function findOverflowIndex(entries: readonly OmapEntry[]): number {
  let size = 0;
  return entries.findIndex((entry) => {
    size += omapEntrySize(entry);
    return size > MAX_RANGE_SIZE;
  });
}

function checkKey(key: Uint8Array): void {
  checkLimit("omap key too long", key.byteLength, MAX_OMAP_KEY_SIZE);
}

/** A bound may be one byte longer than a key, to express the successor of the longest key. */
function checkRange({ from, until }: OmapRange): void {
  const size = Math.max(from.byteLength, until?.byteLength ?? 0);
  if (size > MAX_OMAP_KEY_SIZE + 1)
    fail("INVALID", `omap range bound too long: ${size} bytes (limit ${MAX_OMAP_KEY_SIZE + 1})`);
}
