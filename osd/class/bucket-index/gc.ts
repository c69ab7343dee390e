/**
 * Bucket index methods for the garbage collector (invariants G4 and G7).
 *
 * An intent records an upload whose stripes (data objects) are being written but are not committed
 * yet. A deferred delete is an entry in the GC queue, and lists unreferenced stripes. Both are rows
 * (omap entries) of the shard.
 */
import { decodeUtf8 } from "../../../cluster/base/bytes.ts";
import type { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import {
  keyOfRow,
  positionOfKey,
  positionOfRow,
  suffixOfRow,
} from "../../../cluster/client/class/bucket-index/index-keys.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { MethodsOf } from "../object-class.ts";
import { deferDelete, deferredRow } from "./key-versions.ts";
import { intentRow } from "./objects.ts";
import { KeyRows, openShard, readPage, type Shard } from "./shard.ts";

/** Delay before an abandoned intent's stripes are deleted again, to catch late writes. */
const SECOND_PASS_DELAY_MS = 3_600_000;

export const gcMethods = {
  /** Lists the intents that are at least `ageMs` old. */
  async oldIntents(context, { bucket, ageMs, ...range }) {
    const { rows, cursor } = await readPage(openShard(context, bucket), "i", range);
    const isOld = ({ value }: { readonly value: Uint8Array }) =>
      decode(intentRow, value).renewedAtMs + ageMs <= context.wallMs;
    return { intents: rows.filter(isOld).map(({ key }) => key), cursor };
  },

  /** Turns expired intents into deferred deletes, so that their writes can no longer commit. */
  async abandon(context, { bucket, intents: listed }) {
    const shard = openShard(context, bucket);
    const intents = filterOwned(shard, listed);
    const found = await context.getRows(intents);
    for (const [index, row] of intents.entries()) {
      const value = found[index];
      // The writer committed first.
      if (value === undefined) continue;
      const stripes = { id: decodeUtf8(suffixOfRow(row)), count: decode(intentRow, value).count };
      deferDelete(new KeyRows(shard, positionOfKey(keyOfRow(row))), [stripes], {
        needsSecondPass: true,
      });
      shard.removeRow(row, value.byteLength);
    }
    shard.save();
    return {};
  },

  /** Lists the deferred deletes that are at least `ageMs` old. */
  async oldDeletes(context, { bucket, ageMs, ...range }) {
    const { rows, cursor } = await readPage(openShard(context, bucket), "x", range);
    const deletes = rows.flatMap(({ key, value }) => {
      const { stripes, queuedAtMs, bytes } = decode(deferredRow, value);
      return queuedAtMs + ageMs <= context.wallMs ? [{ row: key, stripes, bytes }] : [];
    });
    return { deletes, cursor };
  },

  setRowEvenIfFull(context, { key, value }) {
    context.setRow(key, value);
    return {};
  },

  /** Removes entries from the GC queue once the collector has deleted their stripes. */
  async deleted(context, { bucket, deletes: listed }) {
    const shard = openShard(context, bucket);
    const deletes = filterOwned(shard, listed);
    const found = await context.getRows(deletes);
    for (const [index, row] of deletes.entries()) {
      const value = found[index];
      if (value === undefined) continue;
      shard.removeRow(row, value.byteLength);
      const { stripes, needsSecondPass } = decode(deferredRow, value);
      if (!needsSecondPass) continue;
      // Queue the second pass under a new key, so that a concurrent collector that is finishing the
      // first pass does not remove it.
      const queuedAtMs = context.wallMs + SECOND_PASS_DELAY_MS;
      const rows = new KeyRows(shard, positionOfKey(keyOfRow(row)));
      deferDelete(rows, stripes, { needsSecondPass: false, queuedAtMs, bytes: 0 });
    }
    shard.save();
    return {};
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

/** Drops the rows that a split has moved to another shard since they were listed. */
function filterOwned(shard: Shard, listed: readonly Uint8Array[]): readonly Uint8Array[] {
  return listed.filter((row) => shard.owns(positionOfRow(row)));
}
