/**
 * Online resharding (invariant G3). A shard moves its upper keys, or just its tail, to a new shard
 * while clients continue to write. The gateway drives the split and may crash after any step:
 *
 *   beginSplit   the source starts to log changed omap entries
 *   fill         the target receives all moving entries, then the changed ones
 *   freeze       writes to the moving range fail with BUSY; the last changes are copied
 *   closeSplit   the source gives up the range: this is the commit point
 *   openFilled   the target starts to serve the range
 *   trim         the source deletes the entries that moved
 *
 * A split can be aborted before `closeSplit`. After that it can only be completed.
 */

import { storedChange } from "../../../client/class/bucket-index/history-class.ts";
import type { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import {
  afterEntry,
  ENTRY_KINDS,
  type EntryKind,
  type IndexPosition,
  objectKeyOf,
  omapKey,
  positionAfterKey,
  positionOfKey,
  rangeOfKind,
  SPLIT_LOG_PREFIX,
  sequenceSuffix,
} from "../../../client/class/bucket-index/index-keys.ts";
import type { ShardCounts } from "../../../client/class/bucket-index/index-values.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { compareBytes, concatBytes, prefixEnd, toHex } from "../../../cluster/base/bytes.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { MethodContext, MethodsOf } from "../object-class.ts";
import { countChange } from "./changes.ts";
import { countPending, entryCodec, noncurrentCodec, pendingCodec } from "./key-versions.ts";
import { failWith, openShard, readHeader, readPage, Shard } from "./shard.ts";
import { countPart, countUpload, partCodec } from "./uploads.ts";

/** A split that has not frozen the shard within this time can be replaced by a new one. */
const SPLIT_TIMEOUT_MS = 60_000;
const PAGE_ENTRIES = 1_000;
/** Size of a page of changed entries. It must fit in one response, and in one `fill` operation. */
const CHANGED_PAGE_BYTES = 2 << 20;
const CHANGES_PER_LOOKUP = 32;
const TRIM_PAGE_ENTRIES = 2_000;
/** The tail of a shard is the last sixteenth of its keys. */
const TAIL_DIVISOR = 16;
const MAX_ENTRIES_TO_FREEZE = 64;

export const splittingMethods = {
  async beginSplit(context, { bucket, token, target, triggerKey }) {
    const shard = openShard(context, bucket);
    const { state, split } = shard.header;
    const isStale =
      split !== undefined &&
      Math.abs(context.time.wallMs - split.phaseStartedAtMs) > SPLIT_TIMEOUT_MS;
    if (state !== "open" || (split !== undefined && (!isStale || split.isFrozen))) {
      failWith(context, "BUSY");
    }
    const tail = await findTailSplit(shard, positionOfKey(triggerKey));
    const at =
      tail ??
      (await findSplitKey(shard)) ??
      (await findHistorySplit(shard, triggerKey)) ??
      failWith(context, "TOO_SMALL");
    // Sequential writes all hit the tail, so a brief freeze is cheaper than writing them twice.
    const isFrozen = tail !== undefined && (await hasFewEntriesFrom(shard, at));
    shard.endSplit();
    const phaseStartedAtMs = context.time.wallMs;
    shard.header.split = { token, at, target, isFrozen, phaseStartedAtMs, changes: 0 };
    shard.save();
    return { at, isFrozen };
  },

  async readMoving(context, { bucket, token, after }) {
    const shard = openShard(context, bucket);
    const { at } = requireSplit(shard, token);
    const { to } = shard.header;
    for (const kind of ENTRY_KINDS) {
      const range = rangeOfKind(kind, { from: at, until: to });
      const end = assertDefined(range.until, "the end of the entry range");
      if (after !== undefined && compareBytes(after, end) >= 0) continue;
      const isWithin = after !== undefined && compareBytes(after, range.from) > 0;
      const from = isWithin ? after : range.from;
      const { entries, isComplete } = await context.getRange({
        ...range,
        from,
        limit: PAGE_ENTRIES,
      });
      const last = entries.at(-1);
      // Entries appended later are copied through the change log. Following sequential writes here
      // might never finish.
      if (last !== undefined) return { entries, after: isComplete ? end : afterEntry(last.key) };
    }
    return { entries: [] };
  },

  async readChanged(context, { bucket, token, after }) {
    const { changes } = requireSplit(openShard(context, bucket), token);
    const from = concatBytes(SPLIT_LOG_PREFIX, sequenceSuffix(after + 1));
    const range = { from, until: prefixEnd(SPLIT_LOG_PREFIX), limit: PAGE_ENTRIES };
    const { entries } = await context.getRange(range);
    const page = await readChangedEntries(
      context,
      entries.map(({ value }) => value),
    );
    const lastChange = after + page.changeCount;
    return { entries: page.entries, lastChange, remaining: changes - lastChange };
  },

  async fill(context, { bucket, token, entries }) {
    const shard = openShard(context, bucket);
    if (shard.header.state !== "filling" || shard.header.token !== token) failWith(context, "GONE");
    const before = await context.getOmapValues(entries.map(({ key }) => key));
    for (const [index, { key, value }] of entries.entries()) {
      const old = before[index];
      if (value === undefined && old === undefined) continue;
      countEntry(shard, key, old, -1);
      countEntry(shard, key, value, 1);
      if (value === undefined) shard.removeOmapKey(key, old?.byteLength ?? 0);
      else shard.setOmapValue(key, value, old?.byteLength ?? 0);
    }
    shard.save();
    return {};
  },

  freeze(context, { bucket, token }) {
    const shard = openShard(context, bucket);
    const split = requireSplit(shard, token);
    shard.header.split = { ...split, isFrozen: true, phaseStartedAtMs: context.time.wallMs };
    shard.save();
    return {};
  },

  closeSplit(context, { bucket, token, moved, movedBacklog, movedRetained }) {
    const shard = openShard(context, bucket);
    const { at, target, isFrozen } = requireSplit(shard, token);
    if (!isFrozen) failWith(context, "BUSY");
    Object.assign(shard.header, { to: at, next: target });
    const { keys, objects, bytes, entries, entryBytes } = moved;
    shard.count({
      keys: -keys,
      objects: -objects,
      bytes: -bytes,
      entries: -entries,
      entryBytes: -entryBytes,
    });
    shard.countBacklog(movedBacklog, -1);
    if (movedRetained !== undefined) shard.countRetained(movedRetained, -1);
    shard.endSplit();
    shard.save();
    return { sequence: shard.header.sequence };
  },

  openFilled(context, { bucket, token, sequence }) {
    const shard = openShard(context, bucket);
    const { state, token: currentToken } = shard.header;
    // A delayed or repeated call has no effect.
    if (state !== "filling" || currentToken !== token) return {};
    Object.assign(shard.header, { state: "open", token: "" });
    shard.header.sequence = Math.max(shard.header.sequence, sequence);
    shard.save();
    return {};
  },

  abortSplit(context, { bucket, token }) {
    const shard = openShard(context, bucket);
    if (shard.header.split?.token !== token) return { isAborted: false };
    shard.endSplit();
    shard.save();
    return { isAborted: true };
  },

  retire(context, { bucket }) {
    const header = readHeader(context);
    if (header.bucket !== bucket) failWith(context, "GONE");
    if (header.state !== "filling" && header.state !== "detached") failWith(context, "BUSY");
    new Shard(context, header).retire();
    return {};
  },

  async trim(context, { bucket }) {
    const { to, counts } = openShard(context, bucket).header;
    if (to === undefined) return { isDone: true };
    // `closeSplit` has already subtracted the moved entries.
    context.declareOmapBytes(Math.max(0, counts.entryBytes));
    for (const kind of ENTRY_KINDS) {
      const range = rangeOfKind(kind, { from: to, until: undefined });
      const { entries } = await context.getRange({
        ...range,
        limit: TRIM_PAGE_ENTRIES,
        keysOnly: true,
      });
      for (const { key } of entries) context.setOmapValue(key, undefined);
      if (entries.length > 0) return { isDone: false };
    }
    return { isDone: true };
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

function requireSplit({ context, header }: Shard, token: string) {
  const { split } = header;
  return split?.token === token ? split : failWith(context, "GONE", "the split was aborted");
}

/**
 * Reads the current values of the logged keys until the page is full, and returns each entry once.
 * `changeCount` is the number of log entries that the page covers.
 */
async function readChangedEntries(context: MethodContext, logged: readonly Uint8Array[]) {
  const entries = new Map<string, { key: Uint8Array; value: Uint8Array | undefined }>();
  let [changeCount, bytes] = [0, 0];
  while (changeCount < logged.length) {
    const keys = logged.slice(changeCount, changeCount + CHANGES_PER_LOOKUP);
    const values = await context.getOmapValues(keys);
    for (const [index, key] of keys.entries()) {
      const value = values[index];
      bytes += key.byteLength + (value?.byteLength ?? 0);
      if (bytes > CHANGED_PAGE_BYTES) return { entries: [...entries.values()], changeCount };
      entries.set(toHex(key), { key, value });
      changeCount += 1;
    }
  }
  return { entries: [...entries.values()], changeCount };
}

/**
 * Returns `position` as the split point if it is in the shard's tail. With sequential keys, all
 * further writes go to the new shard, so splitting there avoids repeatedly moving a third of the
 * entries and their inline data.
 */
async function findTailSplit(shard: Shard, position: IndexPosition) {
  const { context, header } = shard;
  const maxKeys = Math.floor(header.counts.keys / TAIL_DIVISOR);
  if (maxKeys === 0 || !shard.owns(position)) return undefined;
  const range = rangeOfKind("e", { from: position, until: header.to });
  const tail = await context.getRange({ ...range, limit: maxKeys + 1 });
  return tail.isComplete && tail.entries.length <= maxKeys ? position : undefined;
}

/**
 * Whether so few omap entries will move that the split can freeze writes immediately. Entries of
 * all kinds are counted, because one key can have many versions.
 */
async function hasFewEntriesFrom({ context, header }: Shard, at: IndexPosition): Promise<boolean> {
  let remainingEntries = MAX_ENTRIES_TO_FREEZE;
  for (const kind of ENTRY_KINDS) {
    const range = rangeOfKind(kind, { from: at, until: header.to });
    const { entries } = await context.getRange({
      ...range,
      limit: remainingEntries + 1,
      keysOnly: true,
    });
    remainingEntries -= entries.length;
    if (remainingEntries < 0) return false;
  }
  return true;
}

/**
 * Returns the position of the first key to move, or undefined if there are fewer than two keys.
 *
 * A shard that has just filled up moves a third of its keys. With random keys, equal halves would
 * fill at the same rate, so all shards of a bucket would split at the same time. A third also
 * copies less: 0.52 keys per new key instead of 0.72. An overdue shard is halved, which brings it
 * below the limit in fewer rounds.
 */
async function findSplitKey({ context, header, splitNeed }: Shard) {
  const { from, to, counts } = header;
  const range = rangeOfKind("e", { from, until: to });
  let remainingKeys = counts.keys - Math.ceil(counts.keys / (splitNeed === "due" ? 3 : 2));
  let start = range.from;
  for (;;) {
    const limit = Math.min(remainingKeys + 1, PAGE_ENTRIES);
    const page = await context.getRange({ ...range, from: start, limit, keysOnly: true });
    const last = page.entries.at(-1);
    if (last === undefined) return undefined;
    remainingKeys -= page.entries.length;
    if (remainingKeys < 0)
      return counts.keys < 2 ? undefined : positionOfKey(objectKeyOf(last.key));
    if (page.isComplete) return undefined;
    start = afterEntry(last.key);
  }
}

/** Separates the key that is being written from the history of deleted keys before or after it. */
async function findHistorySplit(shard: Shard, key: string): Promise<IndexPosition | undefined> {
  const position = positionOfKey(key);
  if (!shard.owns(position)) return undefined;
  if ((await readPage(shard, "h", { until: position, limit: 1 })).entries.length > 0)
    return position;
  const from = omapKey("h", positionAfterKey(key));
  const [next] = (await readPage(shard, "h", { from, limit: 1 })).entries;
  return next && positionOfKey(objectKeyOf(next.key));
}

/** Updates the key, object and byte counters for a copied entry. `Shard` counts the entry itself. */
function countEntry(
  shard: Shard,
  key: Uint8Array,
  value: Uint8Array | undefined,
  by: 1 | -1,
): void {
  const kind = String.fromCharCode(key[0] ?? 0) as EntryKind;
  if (value === undefined) return;
  if (kind === "h") countChange(shard, { key, value }, decode(storedChange, value), by);
  if (kind === "m") countUpload(shard, value, by);
  if (kind === "r") countPending(shard, decode(pendingCodec, value), by);
  if (kind === "p") countPart(shard, decode(partCodec, value), by);
  if (kind !== "e" && kind !== "v") return;
  const version = kind === "e" ? decode(entryCodec, value).version : decode(noncurrentCodec, value);
  const { isDeleteMarker, summary } = version;
  const versions: Partial<ShardCounts> = isDeleteMarker
    ? {}
    : { objects: by, bytes: by * summary.size };
  shard.count({ ...versions, keys: kind === "e" ? by : 0 });
}
