/**
 * The index methods that read, restore and expire a bucket's history.
 *
 * History is an undo log for each key. The state of a key at some time is in its first later change,
 * or is the present state if there is none. The data of a version has one owner: the version while it
 * exists, and then the change that removed it (invariant H3). Earlier changes find the owner by
 * following the version's ID through the log, so a key's changes expire oldest first.
 */
import {
  retainedVersionOf,
  storedChange,
} from "../../../client/class/bucket-index/history-class.ts";
import type { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  objectKeyOf,
  omapKey,
  positionAfterKey,
  positionOfEntry,
  positionOfKey,
  sequenceSuffix,
  suffixOfEntry,
} from "../../../client/class/bucket-index/index-keys.ts";
import {
  detailsCodec,
  isRetaining,
  type VersionDetails,
} from "../../../client/class/bucket-index/index-values.ts";
import { formatVersionId } from "../../../client/class/bucket-index/version-id.ts";
import { readU53BE } from "../../../cluster/base/bytes.ts";
import { MAX_CLOCK_SKEW_MS } from "../../../cluster/base/clock.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import { compareEnds } from "../../store/position.ts";
import type { MethodContext, MethodsOf } from "../object-class.ts";
import { addChange, removeChange } from "./changes.ts";
import { commitVersion } from "./copies.ts";
import { deferSegments, KeyVersions } from "./key-versions.ts";
import {
  confirmedTimeMs,
  failWith,
  KeyOmap,
  openEvenIfClosing,
  openForMutation,
  openShard,
  openUnsealed,
  readPage,
  type Shard,
} from "./shard.ts";

const FOLLOW_PAGE_CHANGES = 100;
const REMOVAL_PAGE_CHANGES = 500;
/** Limits the keys that one removal changes, and the manifests that it writes as deferred deletes. */
const MAX_REMOVAL_BYTES = 1 << 20;
/** The change, its details and a deferred delete, and each again in the log of a split. */
const KEYS_PER_REMOVAL = 6;

type ChangeRange = { bucket: string; from: IndexPosition; until?: IndexPosition | undefined };
type ChangePage = Awaited<ReturnType<typeof readChanges>>;

export const historyMethods = {
  configureHistory(context, { bucket, ...policy }) {
    const shard = openUnsealed(context, bucket);
    if (shard.applyHistoryPolicy(policy)) shard.save();
    return { to: shard.header.to };
  },

  async restartHistory(context, range) {
    const { shard, findEnd } = await readRange(context, range, 1);
    advanceStart(shard, shard.wallMs);
    shard.save();
    return { end: findEnd() };
  },

  async listChanges(context, { limit, ...range }) {
    const { shard, page, findEnd } = await readRange(context, range, limit);
    const sinceMs = isRetaining(shard.header.history) ? startOfHistory(shard) : undefined;
    return { items: page.items, sinceMs, nowMs: shard.wallMs, end: findEnd(page.cursor) };
  },

  async readPast(context, { ref, ...target }) {
    const omap = openEvenIfClosing(context, target);
    const versions = await KeyVersions.read(omap);
    const { items, cursor } = await readChanges(omap.shard, {
      from: omap.omapKey("h", sequenceSuffix(ref.from)),
      until: positionAfterKey(target.key),
      limit: FOLLOW_PAGE_CHANGES,
    });
    let details: VersionDetails | undefined;
    let from = ref.from;
    for (const { sequence, change } of items) {
      const { version, isRemoved, revivedAs } = change;
      from = sequence + 1;
      if (version === undefined || formatVersionId(version) !== ref.id) continue;
      details ??= change.details;
      if (revivedAs !== undefined) return { details, next: revivedAs };
      if (!isRemoved) continue;
      const stored = await versions.details(version);
      return { details, found: stored && { version, stored, holder: sequence } };
    }
    if (cursor !== undefined) return { details, next: { id: ref.id, from } };
    const version = await versions.find(
      ref.id === "null" ? { type: "null" } : { type: "id", id: ref.id },
    );
    const stored = version && (await versions.details(version));
    return { details, found: version && stored && { version, stored } };
  },

  async revive(context, { holder, summary, details, ...request }) {
    const omap = openForMutation(context, request);
    const { shard } = omap;
    const versions = await KeyVersions.read(omap);
    const key = omap.omapKey("h", sequenceSuffix(holder));
    const value = (await context.getOmapValue(key)) ?? failWith(context, "CONFLICT");
    const change = decode(storedChange, value);
    const removed = retainedVersionOf(change) ?? failWith(context, "CONFLICT");
    const old = (await versions.details(removed)) ?? failWith(context, "NO_VERSION");
    const result = await commitVersion(
      omap,
      versions,
      { summary: { ...summary, size: removed.summary.size }, stored: { details, data: old.data } },
      request,
    );
    const revivedAs = { id: formatVersionId(result.version), from: shard.header.sequence + 1 };
    removeChange(omap, { key, value }, change);
    addChange(shard, key, { ...change, details: old.details, revivedAs });
    shard.save();
    return result;
  },

  async expireChanges(context, { bucket, periodMs, horizonMs, from }) {
    const shard = openShard(context, bucket);
    const { history } = shard.header;
    if (history?.periodMs !== periodMs) return failWith(context, "BUSY");
    const expiredMs =
      periodMs === 0 ? Infinity : Math.min(horizonMs, confirmedTimeMs(context) - periodMs) - 1;
    const untilMs = Math.min(expiredMs, history.heldFromMs ?? Infinity);
    const range = { from: from && omapKey("h", from), limit: REMOVAL_PAGE_CHANGES };
    const page = await readChanges(shard, range);
    const { cursor, newestMs } = await removeChanges(shard, page, untilMs);
    advanceStart(shard, newestMs);
    const { retained } = shard.header;
    if (cursor === undefined && retained !== undefined && untilMs > retained.oldestMs)
      shard.header.retained = { ...retained, oldestMs: Math.min(untilMs, shard.wallMs) };
    shard.save();
    return { cursor: cursor && positionOfEntry(cursor) };
  },

  async purgeChanges(context, { untilMs, isWholeBucket, ...range }) {
    const { shard, page, findEnd } = await readRange(context, range, REMOVAL_PAGE_CHANGES);
    const { cursor, newestMs } = await removeChanges(shard, page, untilMs);
    // A restore leaves purged keys as they are, and must still work for all others.
    if (isWholeBucket) advanceStart(shard, newestMs);
    shard.save();
    return { end: findEnd(cursor) };
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

async function readChanges(shard: Shard, range: Parameters<typeof readPage>[2]) {
  const { entries, cursor } = await readPage(shard, "h", range);
  const items = entries.map((entry) => ({
    entry,
    key: objectKeyOf(entry.key),
    sequence: readU53BE(suffixOfEntry(entry.key), 0),
    change: decode(storedChange, entry.value),
  }));
  return { items, cursor };
}

/** Reads a page of a range that may continue in other shards. */
async function readRange(
  context: MethodContext,
  { bucket, from, until }: ChangeRange,
  limit: number,
) {
  const shard = openShard(context, bucket);
  if (!shard.owns(from)) failWith(context, "ELSEWHERE");
  const rest = compareEnds(shard.header.to, until) < 0 ? shard.header.to : undefined;
  const page = await readChanges(shard, { from: omapKey("h", from), until: rest ?? until, limit });
  const findEnd = (cursor?: Uint8Array) => (cursor ? positionOfEntry(cursor) : rest);
  return { shard, page, findEnd };
}

/**
 * Selects each key's changes before its first one that is later than `untilMs`. A change that is dated
 * in the future does not count as later, and expires with its successor.
 */
function selectExpired({ wallMs }: Shard, { items, cursor }: ChangePage, untilMs: number) {
  let keptKey: string | undefined;
  const expired = items.filter(({ key, change: { atMs } }) => {
    if (atMs > untilMs && atMs <= wallMs + MAX_CLOCK_SKEW_MS) keptKey = key;
    return atMs <= untilMs && key !== keptKey;
  });
  if (keptKey === undefined || keptKey !== items.at(-1)?.key) return { expired, cursor };
  return { expired, cursor: cursor && omapKey("h", positionAfterKey(keptKey)) };
}

async function removeChanges(shard: Shard, page: ChangePage, untilMs: number) {
  const { expired, cursor } = selectExpired(shard, page, untilMs);
  const lastSequences = new Map(expired.map(({ key, sequence }) => [key, sequence]));
  const newestMs = Math.max(0, ...expired.map(({ change }) => change.atMs));
  let changedBytes = 0;
  for (const { entry, key, sequence, change } of page.items) {
    if (sequence > (lastSequences.get(key) ?? -1)) continue;
    if (changedBytes > MAX_REMOVAL_BYTES) return { cursor: entry.key, newestMs };
    changedBytes += KEYS_PER_REMOVAL * entry.key.byteLength;
    const omap = new KeyOmap(shard, positionOfKey(key));
    const version = retainedVersionOf(change);
    if (version?.isStriped) {
      const stored = await omap.read(detailsCodec, "d", sequenceSuffix(version.sequence));
      if (stored?.data.type === "striped") deferSegments(omap, stored.data.segments);
      changedBytes += version.detailsSize;
    }
    removeChange(omap, entry, change);
  }
  return { cursor, newestMs };
}

/** A start in the future came from a wrong clock, and would block restores until then. */
function startOfHistory({ header: { history }, wallMs }: Shard): number {
  return history === undefined || history.sinceMs > wallMs + MAX_CLOCK_SKEW_MS
    ? 0
    : history.sinceMs;
}

/** Records that the state before `removedMs` is no longer known (invariant H4). */
function advanceStart(shard: Shard, removedMs: number): void {
  const { history } = shard.header;
  const sinceMs = Math.min(removedMs, shard.wallMs);
  if (history === undefined || sinceMs <= startOfHistory(shard)) return;
  shard.header.history = { ...history, sinceMs };
  // The target shard of a split copied the old header, so abort the split.
  shard.endSplit();
}
