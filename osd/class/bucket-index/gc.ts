/**
 * Bucket index methods for the garbage collector (invariants G4 and G7).
 *
 * An intent records an upload whose stripes (data objects) are being written but are not committed
 * yet. A deferred delete is an entry in the GC queue, and lists unreferenced stripes. Both are
 * entries (omap entries) of the shard.
 */

import type { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import {
  objectKeyOf,
  positionOfEntry,
  positionOfKey,
  suffixOfEntry,
} from "../../../client/class/bucket-index/index-keys.ts";
import { decodeUtf8 } from "../../../cluster/base/bytes.ts";
import { MAX_CLOCK_SKEW_MS } from "../../../cluster/base/clock.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import type { MethodContext, MethodsOf } from "../object-class.ts";
import { deferDelete, deferredCodec } from "./key-versions.ts";
import { intentCodec } from "./objects.ts";
import { KeyOmap, openShard, readPage, type Shard } from "./shard.ts";

/** Delay before an abandoned intent's stripes are deleted again, to catch late writes. */
const SECOND_PASS_DELAY_MS = 3_600_000;

export const gcMethods = {
  /** Lists the intents that are at least `ageMs` old. */
  async oldIntents(context, { bucket, ageMs, ...range }) {
    const { entries, cursor } = await readPage(openShard(context, bucket), "i", range);
    const intents = [];
    const postdated = [];
    for (const { key, value } of entries) {
      const { renewedAtMs } = decode(intentCodec, value);
      if (ageOf(context, renewedAtMs) >= ageMs) intents.push(key);
      else if (isPostdated(context, renewedAtMs)) postdated.push(key);
    }
    return { intents, postdated, cursor };
  },

  /** Turns expired intents into deferred deletes, so that their writes can no longer commit. */
  async abandon(context, { bucket, intents: listed }) {
    const shard = openShard(context, bucket);
    const intents = filterOwned(shard, listed);
    const found = await context.getOmapValues(intents);
    const deletes = [];
    for (const [index, entry] of intents.entries()) {
      const value = found[index];
      // The writer committed first.
      if (value === undefined) continue;
      const stripes = {
        id: decodeUtf8(suffixOfEntry(entry)),
        count: decode(intentCodec, value).count,
      };
      const omap = new KeyOmap(shard, positionOfKey(objectKeyOf(entry)));
      deletes.push(deferDelete(omap, [stripes], { needsSecondPass: true }));
      shard.removeOmapKey(entry, value.byteLength);
    }
    shard.save();
    return { deletes };
  },

  /** Lists the deferred deletes that are at least `ageMs` old. */
  async oldDeletes(context, { bucket, ageMs, ...range }) {
    const { entries, cursor } = await readPage(openShard(context, bucket), "x", range);
    const deletes = [];
    const postdated = [];
    for (const { key, value } of entries) {
      const { stripes, queuedAtMs, bytes } = decode(deferredCodec, value);
      // A second pass has no bytes, and is deliberately dated ahead.
      const delayMs = bytes === 0 ? SECOND_PASS_DELAY_MS : 0;
      const createdMs = queuedAtMs - delayMs;
      if (ageOf(context, createdMs) >= delayMs + ageMs)
        deletes.push({ omapKey: key, stripes, bytes });
      else if (isPostdated(context, createdMs)) postdated.push(key);
    }
    return { deletes, postdated, cursor };
  },

  async resetAges(context, { bucket, kind, entries: listed }) {
    const shard = openShard(context, bucket);
    const entries = filterOwned(shard, listed);
    const found = await context.getOmapValues(entries);
    for (const [index, entry] of entries.entries()) {
      const value = found[index];
      if (value === undefined) continue;
      const reset =
        kind === "intents"
          ? encode(intentCodec, { ...decode(intentCodec, value), renewedAtMs: shard.wallMs })
          : encode(deferredCodec, { ...decode(deferredCodec, value), queuedAtMs: shard.wallMs });
      shard.setOmapValue(entry, reset, value.byteLength);
    }
    shard.save();
    return {};
  },

  clusterTime({ time }) {
    return time;
  },

  setRowEvenIfFull(context, { key, value }) {
    context.setOmapValue(key, value);
    return {};
  },

  /** Removes entries from the GC queue once the collector has deleted their stripes. */
  async deleted(context, { bucket, deletes: listed }) {
    const shard = openShard(context, bucket);
    const deletes = filterOwned(shard, listed);
    const found = await context.getOmapValues(deletes);
    for (const [index, entry] of deletes.entries()) {
      const value = found[index];
      if (value === undefined) continue;
      shard.removeOmapKey(entry, value.byteLength);
      const { stripes, needsSecondPass } = decode(deferredCodec, value);
      if (!needsSecondPass) continue;
      // Queue the second pass under a new key, so that a concurrent collector that is finishing the
      // first pass does not remove it.
      const queuedAtMs = context.time.wallMs + SECOND_PASS_DELAY_MS;
      const omap = new KeyOmap(shard, positionOfKey(objectKeyOf(entry)));
      deferDelete(omap, stripes, { needsSecondPass: false, queuedAtMs, bytes: 0 });
    }
    shard.save();
    return {};
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

/**
 * Uses the time even if it is unconfirmed: collecting early can only fail a transfer in flight,
 * whereas not collecting fills the disks.
 */
function ageOf({ time }: MethodContext, timestampMs: number): number {
  return Math.max(0, time.earliestMs - timestampMs);
}

function isPostdated({ time }: MethodContext, timestampMs: number): boolean {
  return timestampMs > time.wallMs + MAX_CLOCK_SKEW_MS;
}

/** Drops the entries that a split has moved to another shard since they were listed. */
function filterOwned(shard: Shard, listed: readonly Uint8Array[]): readonly Uint8Array[] {
  return listed.filter((entry) => shard.owns(positionOfEntry(entry)));
}
