/**
 * Offline corruption of one object, for `kelp osd corrupt`. Like Ceph's ceph-objectstore-tool, it
 * works on the store of a stopped OSD. The daemon does not use it.
 */
import { openGuardedStore } from "../../cluster/kv/guarded-store.ts";
import { decodeHead } from "./head-record.ts";
import type { ObjectStoreOptions } from "./kv-object-store.ts";
import { objectKey } from "./meta-keys.ts";
import type { ObjectKey } from "./object-store.ts";
import { positionOf } from "./position.ts";
import { recoverJournal } from "./write-ahead-log.ts";

const STORE_OPTIONS = { name: "the object store", remedy: "run kelp osd fsck" };

/**
 * Changes the first byte of one of the object's extents, so that the extent fails its checksum.
 * Returns false if the object has no extent. The write goes through the blob store, because a byte
 * changed in a LevelDB file could damage other objects too.
 */
export async function corruptObject(
  stores: Pick<ObjectStoreOptions, "meta" | "guards" | "blobs" | "journal">,
  key: ObjectKey,
): Promise<boolean> {
  const { blobs } = stores;
  const meta = await openGuardedStore(stores.meta, stores.guards, STORE_OPTIONS);
  // Replay first, or the next start would restore the extent from the journal.
  await recoverJournal(stores.journal, { meta, blobs });
  const record = await meta.get(objectKey(key.pool, positionOf(key)));
  const data = record && decodeHead(record).data;
  if (data === undefined || "inline" in data) return false;
  // The last extent of a chunk is never hidden by an overlay, so a deep scrub reads it.
  const slice = data.extentMap.flat().at(-1);
  if (slice === undefined) return false;
  const { number } = slice.extent;
  const bytes = await blobs.read(number);
  if (bytes?.[0] === undefined) return false;
  bytes[0] ^= 0xff;
  await blobs.write([{ number, bytes }]);
  return true;
}
