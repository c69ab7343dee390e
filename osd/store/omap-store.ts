/**
 * Reads omap entries by overlaying unapplied changes on the metadata database. Each read
 * is a consistent snapshot, because it captures the pending changes and the database state
 * synchronously when it is called.
 */
import { compareBytes } from "../../cluster/base/bytes.ts";
import { OrderedMap } from "../../cluster/base/ordered-map.ts";
import type { ChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import type { KeyRange, KeyValue, Write } from "../../cluster/kv/store.ts";
import type { OmapEntry } from "../../cluster/message/osd-op.ts";
import { numberedKey, omapKey, stripOmapPrefix } from "./meta-keys.ts";
import type { OmapQuery } from "./object-store.ts";

export interface PendingEntry {
  /** Undefined for a delete. */
  readonly value: Uint8Array | undefined;
  readonly transaction: number;
}

export type OmapRange = Pick<OmapQuery, "from" | "until">;

export interface PendingView {
  /** Pending changes in key order. */
  readonly entries: Iterator<readonly [key: Uint8Array, entry: PendingEntry]>;
  /** Whether a pending range delete covers the stored entry with this key. */
  hides(key: Uint8Array): boolean;
}

/** Changes to one omap that have been submitted but not yet applied to the database. */
export class PendingOmap {
  readonly #entries = new OrderedMap<PendingEntry>();
  readonly #removed: (OmapRange & { readonly transaction: number })[] = [];

  get isEmpty(): boolean {
    return this.#entries.size === 0 && this.#removed.length === 0;
  }

  get hidesRanges(): boolean {
    return this.#removed.length > 0;
  }

  /** Changes must be recorded in transaction order. */
  set(key: Uint8Array, value: Uint8Array | undefined, transaction: number): void {
    this.#entries.set(key, { value, transaction });
  }

  /** Records a range delete. Returns the keys of the pending entries that it removes. */
  removeRange(range: OmapRange, transaction: number): Uint8Array[] {
    const { from, until } = range;
    const found = this.#entries.entries({ gte: from, ...(until !== undefined && { lt: until }) });
    const keys = Array.from(found, ([key]) => key);
    for (const key of keys) this.#entries.set(key, { value: undefined, transaction });
    this.#removed.push({ ...range, transaction });
    return keys;
  }

  /** Drops the changes of a transaction that has been applied. */
  dropApplied(keys: readonly Uint8Array[], transaction: number): void {
    for (const key of keys) {
      if (this.#entries.get(key)?.transaction === transaction) this.#entries.delete(key);
    }
    while ((this.#removed[0]?.transaction ?? Number.POSITIVE_INFINITY) <= transaction) {
      this.#removed.shift();
    }
  }

  /** Returns undefined if the key has no pending change. */
  get(key: Uint8Array): Pick<PendingEntry, "value"> | undefined {
    return this.#entries.get(key) ?? (isInAnyRange(key, this.#removed) ? HIDDEN : undefined);
  }

  /** Returns a snapshot that later changes do not affect. */
  view(range: OmapRange): PendingView {
    const { from, until } = range;
    const removed = [...this.#removed];
    return {
      entries: this.#entries.entries({ gte: from, ...(until !== undefined && { lt: until }) }),
      hides: (key) => isInAnyRange(key, removed),
    };
  }
}

const HIDDEN = { value: undefined };

function isInAnyRange(key: Uint8Array, ranges: readonly OmapRange[]): boolean {
  return ranges.some(
    ({ from, until }) =>
      compareBytes(key, from) >= 0 && (until === undefined || compareBytes(key, until) < 0),
  );
}

const MAX_SYNC_READ_KEYS = 4;

export class OmapStore {
  readonly #meta: ChecksummedStore;
  /** Unapplied changes by omap ID. Omaps without any have no entry. */
  readonly pending = new Map<number, PendingOmap>();

  constructor(meta: ChecksummedStore) {
    this.#meta = meta;
  }

  /** Returns undefined if the database has no synchronous reads or the read fails. */
  getOmapValueNow(omapId: number, key: Uint8Array): Pick<PendingEntry, "value"> | undefined {
    const pending = this.pending.get(omapId)?.get(key);
    const { getNow } = this.#meta;
    if (pending !== undefined || getNow === undefined) return pending;
    try {
      return { value: getNow(omapKey(omapId, key)) };
    } catch {
      return undefined; // The caller falls back to `getOmapValues`, which reports the error.
    }
  }

  async getOmapValues(
    omapId: number,
    keys: readonly Uint8Array[],
  ): Promise<readonly (Uint8Array | undefined)[]> {
    const pending = this.pending.get(omapId);
    if (pending === undefined) return this.#readStored(omapId, keys);
    const entries = keys.map((key) => pending.get(key));
    const unchanged = keys.filter((_, index) => entries[index] === undefined);
    const next = (await this.#readStored(omapId, unchanged)).values();
    return entries.map((entry) => (entry === undefined ? next.next().value : entry.value));
  }

  #readStored(
    omapId: number,
    keys: readonly Uint8Array[],
  ): Promise<(Uint8Array | undefined)[]> | (Uint8Array | undefined)[] {
    const recordKeys = keys.map((key) => omapKey(omapId, key));
    const { getNow } = this.#meta;
    // A few keys of an active object are usually cached or absent, so read them synchronously.
    if (getNow !== undefined && keys.length <= MAX_SYNC_READ_KEYS) return recordKeys.map(getNow);
    return this.#meta.getMany(recordKeys);
  }

  async getRange(omapId: number, range: OmapQuery): Promise<readonly OmapEntry[]> {
    const keys = toKeyRange(omapId, range);
    const pending = this.pending.get(omapId);
    if (pending === undefined) {
      return toOmapEntries(await this.#meta.getRange({ ...keys, limit: range.limit }));
    }
    const view = pending.view(range);
    const { changes, removedCount } = collectChanges(view, range.limit);
    const limit = range.limit + removedCount;
    const stored = pending.hidesRanges
      ? await readVisible(this.#meta.iterate(keys), view, limit)
      : await this.#meta.getRange({ ...keys, limit });
    return mergeChanges(toOmapEntries(stored), changes, range.limit);
  }

  /** Returns a delete for every stored entry in the range, including corrupt ones. */
  async expandRangeDelete(omapId: number, range: OmapRange): Promise<Write[]> {
    const writes: Write[] = [];
    const found = this.#meta.iterateLenient(toKeyRange(omapId, range));
    for await (const [key] of found) writes.push({ type: "delete", key });
    return writes;
  }
}

export function toKeyRange(omapId: number, { from, until }: OmapRange): KeyRange {
  const lt = until === undefined ? numberedKey("r", omapId + 1) : omapKey(omapId, until);
  return { gte: omapKey(omapId, from), lt };
}

function toOmapEntries(stored: readonly KeyValue[]): OmapEntry[] {
  return stored.map(([key, value]) => ({ key: stripOmapPrefix(key), value }));
}

/** Skips entries hidden by pending range deletes. Iterates, because their number is unbounded. */
async function readVisible(
  stored: AsyncIterable<KeyValue>,
  { hides }: PendingView,
  limit: number,
): Promise<readonly KeyValue[]> {
  const found: KeyValue[] = [];
  for await (const entry of stored) {
    if (hides(stripOmapPrefix(entry[0]))) continue;
    found.push(entry);
    if (found.length === limit) break;
  }
  return found;
}

type PendingChange = readonly [key: Uint8Array, entry: Pick<PendingEntry, "value">];

/**
 * Collects the pending changes that can affect the first `limit` entries. Each delete among them
 * requires one more entry to be read from disk.
 */
function collectChanges({ entries }: PendingView, limit: number) {
  const changes: PendingChange[] = [];
  let removedCount = 0;
  while (changes.length - removedCount < limit) {
    const next = entries.next();
    if (next.done) break;
    changes.push(next.value);
    if (next.value[1].value === undefined) removedCount += 1;
  }
  return { changes, removedCount };
}

/** Merges sorted stored entries with sorted changes and returns at most `limit` entries. */
function mergeChanges(
  stored: readonly OmapEntry[],
  changes: readonly PendingChange[],
  limit: number,
): OmapEntry[] {
  const found: OmapEntry[] = [];
  let at = 0;
  const take = ([key, { value }]: PendingChange): void => {
    if (value !== undefined) found.push({ key, value });
    at += 1;
  };
  for (const entry of stored) {
    let order = -1;
    for (let next = changes[at]; next !== undefined && order < 0; next = changes[at]) {
      order = compareBytes(next[0], entry.key);
      if (order <= 0) take(next);
    }
    if (order !== 0) found.push(entry);
    if (found.length >= limit) return found.slice(0, limit);
  }
  for (const change of changes.slice(at)) take(change);
  return found.slice(0, limit);
}
