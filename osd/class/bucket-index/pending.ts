/**
 * The index methods for the versions that await replication (invariant X34). `KeyVersions` derives
 * each pending entry from its version, in the transaction that changes the version.
 */

import type { indexClass, PendingOutcome } from "../../../client/class/bucket-index/index-class.ts";
import {
  objectKeyOf,
  omapKey,
  positionOfEntry,
  positionOfKey,
  sequenceSuffix,
  suffixOfEntry,
} from "../../../client/class/bucket-index/index-keys.ts";
import { isQueued, toQueuedMarker } from "../../../client/class/bucket-index/index-values.ts";
import { compareBytes, readU53BE } from "../../../cluster/base/bytes.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { MethodsOf } from "../object-class.ts";
import { KeyVersions, pendingCodec, replacePending } from "./key-versions.ts";
import { listingMethods } from "./listings.ts";
import { KeyOmap, openForKey, openShardAt, readPage, type Shard } from "./shard.ts";

/** Bounds the time for which one step of a backfill delays the shard's clients. */
const BACKFILL_PAGE_VERSIONS = 200;

export const pendingMethods = {
  async listPending(context, { bucket, generation, replication, from, until, limit }) {
    const shard = openShardAt(context, bucket, from);
    const { header } = shard;
    const isLagging =
      generation > header.generation && replication?.epoch !== header.replication?.epoch;
    // Listing a new version before the key's older ones are queued would send them out of order.
    if (isLagging || header.backfillFrom !== undefined) return { items: [], needsBackfill: true };
    const isLast = until && (header.to === undefined || compareBytes(until, header.to) <= 0);
    const range = { from: omapKey("r", from), limit, until: isLast ? until : undefined };
    const { entries, cursor } = await readPage(shard, "r", range);
    const items = entries.map(({ key, value }) => ({
      key: objectKeyOf(key),
      sequence: readU53BE(suffixOfEntry(key), 0),
      ...decode(pendingCodec, value),
    }));
    const end = cursor && positionOfEntry(cursor);
    return { items, needsBackfill: false, end, to: isLast ? undefined : header.to };
  },

  async backfillPending(context, { bucket, at, ...settings }) {
    const shard = openShardAt(context, bucket, at);
    shard.applySettings(settings);
    const { header } = shard;
    const { backfillFrom, replication } = header;
    // Both halves of a split inherit the position, which may be outside their ranges.
    const isBefore = backfillFrom !== undefined && compareBytes(backfillFrom, header.from) < 0;
    const from = isBefore ? header.from : backfillFrom;
    header.backfillFrom = undefined;
    if (from !== undefined && shard.owns(from)) {
      const query = { bucket, from, prefix: "", delimiter: "", limit: BACKFILL_PAGE_VERSIONS };
      const { items, end } = await listingMethods.listVersions(context, query);
      header.backfillFrom = end;
      for (const item of items) {
        if (item.type !== "version") continue;
        const { delivery } = item.version;
        const epoch = replication?.epoch;
        if (epoch === undefined ? !isQueued(delivery) : delivery?.epoch === epoch) continue;
        const versions = await KeyVersions.read(new KeyOmap(shard, positionOfKey(item.key)));
        versions.amend(item.version, { delivery: versions.toQueued(delivery) });
      }
    }
    const hasStopped = replication?.epoch === undefined && header.backfillFrom === undefined;
    if (hasStopped && (await dropQueuedMarkers(shard))) header.backfillFrom = from;
    shard.save();
    return {};
  },

  async settlePending(context, { epoch, outcomes, ...first }) {
    const { shard } = openForKey(context, first);
    let count = 0;
    for (const outcome of outcomes) {
      const { key, sequence, revision, state, error, receipt } = outcome;
      const position = positionOfKey(key);
      if (!shard.owns(position)) break;
      count += 1;
      const versions = await KeyVersions.read(new KeyOmap(shard, position));
      const version = await versions.find({ type: "sequence", sequence });
      if (version === undefined) {
        await settleQueuedMarker(new KeyOmap(shard, position), epoch, outcome);
        continue;
      }
      const old = version.delivery;
      const isCurrent =
        epoch === shard.header.replication?.epoch && revision === (version.revision ?? 0);
      // Another gateway may have sent the version while this attempt failed.
      const isOvertaken = state === "failed" && old?.epoch === epoch && old.state === "completed";
      const queuedAtMs = isQueued(old) ? old.queuedAtMs : shard.wallMs;
      const next = isCurrent && !isOvertaken ? { epoch, state, queuedAtMs, error } : old;
      // A late response from an earlier target must not replace the current target's receipt.
      const isKept = receipt === undefined || (next?.epoch !== epoch && !isQueued(next));
      const delivery = next && { ...next, receipt: isKept ? old?.receipt : receipt || undefined };
      versions.amend(version, { delivery });
    }
    shard.save();
    return { count };
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

async function settleQueuedMarker(omap: KeyOmap, epoch: string, outcome: PendingOutcome) {
  const { sequence, state, error } = outcome;
  const old = await omap.read(pendingCodec, "r", sequenceSuffix(sequence));
  if (old === undefined || epoch !== omap.shard.header.replication?.epoch) return;
  const entry = state === "completed" || state === "skipped" ? undefined : { ...old, error };
  replacePending(omap.shard, omap.omapKey("r", sequenceSuffix(sequence)), old, entry);
  const versions = await KeyVersions.read(omap);
  // A failback has brought the removed versions back, so this site needs the marker too.
  if (state === "completed" && (versions.current?.sequence ?? Infinity) < sequence)
    versions.insert(toQueuedMarker(sequence, old.queuedAtMs), undefined);
}

/** Drops a page of markers after the shard's versions have left the queue. Returns false if it had none. */
export async function dropQueuedMarkers(shard: Shard): Promise<boolean> {
  const { entries } = await readPage(shard, "r", { limit: BACKFILL_PAGE_VERSIONS });
  const markers = entries.filter(({ value }) => decode(pendingCodec, value).isQueuedMarker);
  for (const { key, value } of markers) replacePending(shard, key, decode(pendingCodec, value));
  return markers.length > 0;
}
