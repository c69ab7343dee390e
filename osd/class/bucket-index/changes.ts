/** Stores and counts the changes that make up a bucket's history (invariant H2). */
import {
  type KeyChange,
  retainedVersionOf,
  storedChange,
} from "../../../client/class/bucket-index/history-class.ts";
import { sequenceSuffix } from "../../../client/class/bucket-index/index-keys.ts";
import { isRetaining } from "../../../client/class/bucket-index/index-values.ts";
import type { OmapEntry } from "../../../cluster/message/osd-op.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import type { KeyOmap, Shard } from "./shard.ts";

/** Does nothing unless the bucket keeps history. */
export function recordChange(omap: KeyOmap, change: Omit<KeyChange, "atMs">): void {
  const { shard } = omap;
  if (!isRetaining(shard.header.history)) return;
  const key = omap.omapKey("h", sequenceSuffix(shard.nextSequence()));
  addChange(shard, key, { atMs: shard.wallMs, ...change });
}

export function addChange(shard: Shard, key: Uint8Array, change: KeyChange): void {
  const value = encode(storedChange, change);
  shard.setOmapValue(key, value, 0);
  countChange(shard, { key, value }, change, 1);
}

/** Also removes the details entry that the change owns. The caller takes over its stripes. */
export function removeChange(omap: KeyOmap, entry: OmapEntry, change: KeyChange): void {
  const { shard } = omap;
  const version = retainedVersionOf(change);
  if (version !== undefined)
    shard.removeOmapKey(omap.omapKey("d", sequenceSuffix(version.sequence)), version.detailsSize);
  shard.removeOmapKey(entry.key, entry.value.byteLength);
  countChange(shard, entry, change, -1);
}

export function countChange(
  shard: Shard,
  { key, value }: OmapEntry,
  change: KeyChange,
  sign: 1 | -1,
): void {
  const version = retainedVersionOf(change);
  const entries = version === undefined ? 1 : 2;
  const entryBytes = entries * key.byteLength + value.byteLength + (version?.detailsSize ?? 0);
  const stripeBytes = version?.isStriped ? version.summary.size : 0;
  const counts = {
    objects: entries - 1,
    bytes: entryBytes + stripeBytes,
    entries,
    entryBytes,
    oldestMs: change.atMs,
  };
  shard.countRetained(counts, sign);
}
