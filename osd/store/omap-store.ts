/**
 * The rows of omaps, as the transactions leave them that were handed over: those on the disk, with pending ones laid over them.
 * Each read sees one moment, that of its call: both sides are asked for a view of that at once.
 */
import { compareBytes } from "../../cluster/base/bytes.ts";
import type { SealedStore } from "../../cluster/kv/checksummed-store.ts";
import type { KeyRange, KeyValue, Write } from "../../cluster/kv/store.ts";
import type { OmapRow } from "../../cluster/message/osd-op.ts";
import { keyInOmap, numberedKey, omapKey } from "./meta-keys.ts";
import type { PendingRow, PendingRows, PendingView, RowRange } from "./pending-rows.ts";

const READ_NOW_MAX = 4;

export class OmapStore {
  readonly #meta: SealedStore;
  readonly #getNow: SealedStore["getNow"];
  /** By the numbers of omaps: only those in which something is pending. */
  readonly pending = new Map<number, PendingRows>();

  constructor(meta: SealedStore) {
    this.#meta = meta;
    this.#getNow = meta.getNow;
  }

  async getRows(
    number: number,
    keys: readonly Uint8Array[],
  ): Promise<readonly (Uint8Array | undefined)[]> {
    const pending = this.pending.get(number);
    if (pending === undefined) return this.#stored(number, keys);
    const rows = keys.map((key) => pending.get(key));
    const unchanged = keys.filter((_, index) => rows[index] === undefined);
    const next = (await this.#stored(number, unchanged)).values();
    return rows.map((row) => (row === undefined ? next.next().value : row.value));
  }

  #stored(
    number: number,
    keys: readonly Uint8Array[],
  ): Promise<(Uint8Array | undefined)[]> | (Uint8Array | undefined)[] {
    const rowKeys = keys.map((key) => omapKey(number, key));
    const getNow = this.#getNow;
    // Of an object that is in use, a few rows are mostly in memory, or nowhere.
    if (getNow !== undefined && keys.length <= READ_NOW_MAX) return rowKeys.map(getNow);
    return this.#meta.getMany(rowKeys);
  }

  async getRange(
    number: number,
    range: RowRange & { readonly limit: number },
  ): Promise<readonly OmapRow[]> {
    const keys = keysOf(number, range);
    const pending = this.pending.get(number);
    if (pending === undefined) {
      return rowsOf(await this.#meta.getRange({ ...keys, limit: range.limit }));
    }
    const view = pending.view(range);
    const { changes, removedCount } = firstChanges(view, range.limit);
    const limit = range.limit + removedCount;
    const stored = pending.hidesRanges
      ? await visible(this.#meta.iterate(keys), view, limit)
      : await this.#meta.getRange({ ...keys, limit });
    return merged(rowsOf(stored), changes, range.limit);
  }

  /** Deletes of all that the disk has in the range, damaged rows too. */
  async removals(number: number, range: RowRange): Promise<Write[]> {
    const writes: Write[] = [];
    const found = this.#meta.survey(keysOf(number, range));
    for await (const [key] of found) writes.push({ type: "delete", key });
    return writes;
  }
}

function keysOf(number: number, { from, until }: RowRange): KeyRange {
  const lt = until === undefined ? numberedKey("r", number + 1) : omapKey(number, until);
  return { gte: omapKey(number, from), lt };
}

function rowsOf(stored: readonly KeyValue[]): OmapRow[] {
  return stored.map(([key, value]) => ({ key: keyInOmap(key), value }));
}

/** Removed ranges hide any number of rows, so these come one by one. */
async function visible(
  stored: AsyncIterable<KeyValue>,
  { hides }: PendingView,
  limit: number,
): Promise<readonly KeyValue[]> {
  const found: KeyValue[] = [];
  for await (const entry of stored) {
    if (hides(keyInOmap(entry[0]))) continue;
    found.push(entry);
    if (found.length === limit) break;
  }
  return found;
}

type Change = readonly [key: Uint8Array, row: Pick<PendingRow, "value">];

/** As many as can matter to the first `limit` rows. Only those that take a row away make it necessary to read more of the disk. */
function firstChanges({ rows }: PendingView, limit: number) {
  const changes: Change[] = [];
  let removedCount = 0;
  while (changes.length - removedCount < limit) {
    const next = rows.next();
    if (next.done) break;
    changes.push(next.value);
    if (next.value[1].value === undefined) removedCount += 1;
  }
  return { changes, removedCount };
}

/** At most `limit` rows. Both sides are in order. */
function merged(stored: readonly OmapRow[], changes: readonly Change[], limit: number): OmapRow[] {
  const found: OmapRow[] = [];
  let at = 0;
  const take = ([key, { value }]: Change): void => {
    if (value !== undefined) found.push({ key, value });
    at += 1;
  };
  for (const row of stored) {
    let order = -1;
    for (let next = changes[at]; next !== undefined && order < 0; next = changes[at]) {
      order = compareBytes(next[0], row.key);
      if (order <= 0) take(next);
    }
    if (order !== 0) found.push(row);
    if (found.length >= limit) return found.slice(0, limit);
  }
  for (const change of changes.slice(at)) take(change);
  return found.slice(0, limit);
}
