/**
 * The rows of an object as the steps of an operation see them: those of the store, without the ranges that were removed, under
 * the rows that were set or removed one by one. That is also the order in which an ObjectChange is applied.
 */
import { compareBytes, EMPTY_BYTES, successorOf } from "../../cluster/base/bytes.ts";
import { OrderedMap } from "../../cluster/kv/ordered-map.ts";
import {
  OMAP_KEY_SIZE_MAX,
  OMAP_VALUE_SIZE_MAX,
  type OmapRow,
  OPERATION_BYTES_MAX,
  STEPS_MAX,
} from "../../cluster/message/osd-op.ts";
import { MESSAGE_LIMITS } from "../../cluster/net/outgoing.ts";
import { CHANGED_ROWS_MAX, type ObjectChange } from "../message/object-change.ts";
import type { ObjectStore, OpenObject } from "../store/object-store.ts";
import {
  compareEnds,
  isEmptyRange,
  isInRanges,
  type RowRange,
  rangeFrom,
  withRange,
} from "./row-ranges.ts";
import { fail, limit } from "./step-failure.ts";

/** What all steps of an operation together may look at, found or not. */
export const READ_ROWS_MAX = CHANGED_ROWS_MAX;
/** A change travels to the replicas in the control part of a message, and leaves room there for its log entry. */
export const CHANGED_ROWS_SIZE_MAX = (MESSAGE_LIMITS.controlSizeMax / 4) * 3;
/** A range that has more comes in parts; a row that is larger comes alone. */
export const RANGE_SIZE_MAX = MESSAGE_LIMITS.controlSizeMax / 4;
/** The store is asked for so many at once, because it does not know when the answer is full; for more if rows turn out small. */
const PAGE_ROWS = 256;
const PAGE_ROWS_MAX = 1_024;
/** What a row takes in a message besides its key and value. */
const ROW_OVERHEAD = 9;
/** What a delete takes in the store's batch besides the key, at most. */
const DELETE_OVERHEAD = 64;
/** Enough for the 10,000 part rows of a multipart upload with the longest escaped key. */
const MAX_REMOVED_KEY_BYTES = 24 << 20;

type ChangedRow = ObjectChange["rows"][number];
const NO_ROW: Pick<ChangedRow, "value"> = { value: undefined };

export interface RangeQuery extends RowRange {
  readonly limit: number;
}

export interface RangeRows {
  readonly rows: readonly OmapRow[];
  /** False: there are more in this range. */
  readonly isComplete: boolean;
}

export type RowStore = Pick<ObjectStore, "getRows" | "getRange">;

export class RowsDraft {
  readonly #object: OpenObject;
  readonly #store: RowStore;
  /** Nothing that the store has counts. */
  #isFresh: boolean;
  #removed: readonly RowRange[] = [];
  #changed = new OrderedMap<ChangedRow>();
  #readCount = 0;
  #readSize = 0;
  #changedSize = 0;
  #hasStoreFailed = false;

  constructor(object: OpenObject, store: RowStore) {
    this.#object = object;
    this.#store = store;
    this.#isFresh = object.head === undefined;
  }

  /** In the order of the keys; undefined where there is none. */
  async getRows(keys: readonly Uint8Array[]): Promise<readonly (Uint8Array | undefined)[]> {
    for (const key of keys) checkKey(key);
    const drafted = keys.map((key) => this.#drafted(key));
    const asked = keys.filter((_, index) => drafted[index] === undefined);
    const stored: (Uint8Array | undefined)[] = [];
    while (stored.length < asked.length) {
      const page = asked.slice(stored.length, stored.length + PAGE_ROWS);
      let values: readonly (Uint8Array | undefined)[];
      try {
        values = await this.#store.getRows(this.#object, page);
      } catch (error) {
        this.#hasStoreFailed = true;
        throw error;
      }
      for (const value of values) this.#countRead(value);
      stored.push(...values);
    }
    let next = 0;
    return drafted.map((row) => (row === undefined ? stored[next++] : row.value));
  }

  async getRange({ from, until, limit: rowsMax }: RangeQuery): Promise<RangeRows> {
    checkRange({ from, until });
    const rows: OmapRow[] = [];
    let size = 0;
    let at: Uint8Array | undefined = from;
    while (at !== undefined && !isEmptyRange({ from: at, until })) {
      // One more than asked for says whether there are more; rows that were changed may turn out to be gone.
      const wanted = rowsMax - rows.length + 1 + this.#changed.size;
      const fitting = rows.length === 0 ? PAGE_ROWS : (rows.length * RANGE_SIZE_MAX) / size;
      const pageRows = Math.max(PAGE_ROWS, Math.min(Math.floor(fitting), PAGE_ROWS_MAX));
      const page = await this.#page({ from: at, until }, Math.min(wanted, pageRows));
      for (const row of page.rows) {
        size += rowSize(row);
        const isFull = rows.length === rowsMax || (size > RANGE_SIZE_MAX && rows.length > 0);
        if (isFull) return { rows, isComplete: false };
        rows.push(row);
      }
      at = page.end;
    }
    return { rows, isComplete: true };
  }

  set(key: Uint8Array, value: Uint8Array | undefined): void {
    checkKey(key);
    if (value !== undefined) limit("a row's value has", value.byteLength, OMAP_VALUE_SIZE_MAX);
    this.#countChange(rowSize({ key, value: value ?? EMPTY_BYTES }));
    this.#changed.set(key, { key, value });
    limit("the operation changes", this.#changed.size, CHANGED_ROWS_MAX, "rows");
  }

  removeRange(range: RowRange): void {
    checkRange(range);
    if (isEmptyRange(range)) return;
    const { from, until } = range;
    this.#countChange(from.byteLength + (until?.byteLength ?? 0) + ROW_OVERHEAD);
    const within = until === undefined ? { gte: from } : { gte: from, lt: until };
    for (const [key] of this.#changed.entries(within)) this.#changed.delete(key);
    if (this.#isFresh) return;
    this.#removed = withRange(this.#removed, range);
    limit("the operation removes", this.#removed.length, STEPS_MAX, "ranges of rows");
  }

  /** Whether a store read has failed. Distinguishes store errors from bugs in class methods. */
  get hasStoreFailed(): boolean {
    return this.#hasStoreFailed;
  }

  get removesRanges(): boolean {
    return this.#removed.length > 0;
  }

  /** The store deletes them in one batch. A whole omap goes without that. */
  async checkRemoved(): Promise<void> {
    let size = 0;
    for (const { from, until } of this.#removed) {
      let at = from.byteLength === 0 && until === undefined ? undefined : from;
      while (at !== undefined) {
        const range = { from: at, until, limit: PAGE_ROWS };
        const page = await this.#store.getRange(this.#object, range);
        for (const { key } of page) size += key.byteLength + DELETE_OVERHEAD;
        limit("the operation removes rows of", size, MAX_REMOVED_KEY_BYTES);
        const last = page.length < PAGE_ROWS ? undefined : page.at(-1);
        at = last && successorOf(last.key);
      }
    }
  }

  /** The object is gone, with all rows. */
  clear(): void {
    this.#isFresh = true;
    this.#removed = [];
    this.#changed = new OrderedMap();
  }

  finish(): Pick<ObjectChange, "removedRanges" | "rows"> {
    const rows =
      this.#changed.size === 0 ? [] : Array.from(this.#changed.entries({}), ([, row]) => row);
    return { removedRanges: this.#removed, rows };
  }

  /** What the steps made of a row; undefined if they left it as it is in the store. */
  #drafted(key: Uint8Array): Pick<ChangedRow, "value"> | undefined {
    const changed = this.#changed.size === 0 ? undefined : this.#changed.get(key);
    if (changed !== undefined) return changed;
    return this.#isFresh || isInRanges(this.#removed, key) ? NO_ROW : undefined;
  }

  /** The first rows of a range, as far as `end`; that is undefined if it was reached. */
  async #page(
    { from, until }: RowRange,
    rowsMax: number,
  ): Promise<{ readonly rows: readonly OmapRow[]; readonly end: Uint8Array | undefined }> {
    const removed = this.#isFresh ? { from } : rangeFrom(this.#removed, from);
    let end: Uint8Array | undefined;
    let stored: readonly OmapRow[] = [];
    if (removed !== undefined && compareBytes(removed.from, from) <= 0) end = removed.until;
    else {
      end = removed?.from;
      const storedUntil = compareEnds(end, until) < 0 ? end : until;
      const range = { from, until: storedUntil, limit: rowsMax };
      try {
        stored = await this.#store.getRange(this.#object, range);
      } catch (error) {
        this.#hasStoreFailed = true;
        throw error;
      }
      const fetchedCount = stored.length;
      stored = truncateToAnswer(stored);
      for (const { value } of stored) this.#countRead(value);
      const last = stored.at(-1);
      const hasMore = fetchedCount >= rowsMax || stored.length < fetchedCount;
      if (last !== undefined && hasMore) end = successorOf(last.key);
    }
    if (compareEnds(end, until) >= 0) end = undefined;
    return { rows: this.#merged(stored, { from, until: end ?? until }), end };
  }

  #merged(stored: readonly OmapRow[], { from, until }: RowRange): readonly OmapRow[] {
    if (this.#changed.size === 0) return stored;
    const within = until === undefined ? { gte: from } : { gte: from, lt: until };
    const changed = Array.from(this.#changed.entries(within), ([, row]) => row);
    if (changed.length === 0) return stored;
    return [...stored.filter(({ key }) => this.#changed.get(key) === undefined), ...changed]
      .filter((row): row is OmapRow => row.value !== undefined)
      .sort((left, right) => compareBytes(left.key, right.key));
  }

  #countRead(value: Uint8Array | undefined): void {
    this.#readCount += 1;
    this.#readSize += value?.byteLength ?? 0;
    limit("the operation looks at", this.#readCount, READ_ROWS_MAX, "rows");
    limit("the operation looks at rows of", this.#readSize, OPERATION_BYTES_MAX);
  }

  #countChange(size: number): void {
    this.#changedSize += size;
    limit("the operation changes rows of", this.#changedSize, CHANGED_ROWS_SIZE_MAX);
  }
}

export function rowSize({ key, value }: OmapRow): number {
  return key.byteLength + value.byteLength + ROW_OVERHEAD;
}

/** Drops the rows after the one that fills an answer, so that they do not count as read. */
function truncateToAnswer(rows: readonly OmapRow[]): readonly OmapRow[] {
  let size = 0;
  const last = rows.findIndex((row) => {
    size += rowSize(row);
    return size > RANGE_SIZE_MAX;
  });
  return last < 0 ? rows : rows.slice(0, last + 1);
}

function checkKey(key: Uint8Array): void {
  limit("the key of a row has", key.byteLength, OMAP_KEY_SIZE_MAX);
}

/** A bound may be what comes right after the longest key. */
function checkRange({ from, until }: RowRange): void {
  const size = Math.max(from.byteLength, until?.byteLength ?? 0);
  if (size > OMAP_KEY_SIZE_MAX + 1) fail("INVALID", `the bound of a range has ${size} bytes`);
}
