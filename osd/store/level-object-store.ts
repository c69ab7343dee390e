/**
 * The on-disk object store of an OSD: the LevelDB databases `meta/`, `witness/` and `extent/`, and
 * the file `journal`, all in one directory. With `--blob-store files`, large extents are in
 * `segments/` and their locations in a fourth database, `segment-index/`.
 *
 * LevelDB does not verify what it reads. Each metadata record is therefore verified against its
 * witness, and each extent against the record that references it (invariant R4).
 */

import { readFile, stat, statfs } from "node:fs/promises";
import { hostname } from "node:os";
import { join } from "node:path";
import { ClusterError } from "../../cluster/base/error.ts";
import {
  type LevelStore,
  type LevelStoreOptions,
  openLevelStore,
} from "../../cluster/kv/level-store.ts";
import type { BlobStore, BlobStoreKind } from "../blob/blob-store.ts";
import { LevelBlobStore } from "../blob/kv-blob-store.ts";
import { SegmentBlobStore } from "../blob/segment-blob-store.ts";
import { SegmentDirectory } from "../blob/segment-files.ts";
import { type JournalFile, openJournalFile } from "./journal-file.ts";
import { type KvObjectStore, openObjectStore } from "./kv-object-store.ts";
import type { StoreSpace } from "./object-store.ts";

/**
 * Compression is off because object data is usually compressed already. Keys ascend, so small
 * tables are not merged repeatedly. The write buffer is small because syncing a table delays
 * journal writes, four times longer with a 16 MiB buffer.
 */
export const EXTENT_STORE_OPTIONS = {
  compression: false,
  writeBufferBytes: 4 << 20,
  // LevelDB lets a table of tombstones overlap ten times this much data on the next level, and
  // rewrites all of it in one compaction. The table size therefore bounds the temporary space.
  tableBytes: 4 << 20,
} as const;
const SEGMENT_INDEX_OPTIONS = {
  compression: false,
  writeBufferBytes: 1 << 20,
  verifyFiles: "indexes",
} as const;
const META_STORE_OPTIONS = {
  compression: false,
  writeBufferBytes: 32 << 20,
  tableBytes: 32 << 20,
} as const;

/**
 * Space withheld from the reported capacity, so that deletes and compaction still work when the OSD
 * reaches the full ratio.
 */
const MAX_RESERVE_BYTES = 1 << 30;
const MAX_RESERVE_SHARE = 0.25;

export interface StoreMemory {
  /** Size of the object cache. */
  readonly cacheBytes: number;
  /** Size of the metadata database's memtable. */
  readonly metaBufferBytes: number;
}

export interface LevelObjectStoreOptions {
  /** Created if missing. Only one process can open it at a time. */
  readonly directory: string;
  readonly memory?: StoreMemory;
  /** Must be the kind that the store was created with. "leveldb" by default. */
  readonly blobStore?: BlobStoreKind | undefined;
}

export interface LevelStores {
  readonly meta: LevelStore;
  readonly witness: LevelStore;
  /** All extents, wherever they are kept. Closing it closes `extents` and `segments`. */
  readonly blobs: BlobStore;
  readonly extents: LevelBlobStore;
  readonly segments: SegmentBlobStore | undefined;
  readonly journal: JournalFile;
}

/** Opens the components of a store without recovering it, as fsck requires. */
export async function openLevelStores(
  directory: string,
  { memory, blobStore }: Omit<LevelObjectStoreOptions, "directory"> = {},
): Promise<LevelStores> {
  const metaBufferBytes = memory?.metaBufferBytes ?? META_STORE_OPTIONS.writeBufferBytes;
  const open = (name: string, options: Omit<LevelStoreOptions, "directory">) =>
    openLevelStore({ ...options, directory: join(directory, name) });
  const opened: { close(): Promise<void> }[] = [];
  const track = <T extends { close(): Promise<void> }>(store: T): T => {
    opened.push(store);
    return store;
  };
  try {
    const metaOptions = { ...META_STORE_OPTIONS, writeBufferBytes: metaBufferBytes };
    const meta = track(await open("meta", { ...metaOptions, verifyFiles: "indexes" }));
    const witnessOptions = { ...META_STORE_OPTIONS, writeBufferBytes: metaBufferBytes / 4 };
    const witness = track(await open("witness", { ...witnessOptions, verifyFiles: "indexes" }));
    const extents = new LevelBlobStore(track(await open("extent", EXTENT_STORE_OPTIONS)));
    const journal = track(await openJournalFile(join(directory, "journal")));
    const segments =
      blobStore === "files"
        ? await SegmentBlobStore.open({
            smallBlobs: extents,
            index: track(await open("segment-index", SEGMENT_INDEX_OPTIONS)),
            files: track(await SegmentDirectory.open(join(directory, "segments"))),
            name: `the segment index in ${directory}`,
          })
        : undefined;
    return { meta, witness, blobs: segments ?? extents, extents, segments, journal };
  } catch (error) {
    await Promise.all(opened.map((store) => store.close()));
    throw error;
  }
}

export async function closeLevelStores(stores: LevelStores): Promise<void> {
  const { meta, witness, blobs, journal } = stores;
  await Promise.all([meta, witness, blobs, journal].map((store) => store.close()));
}

export async function openLevelObjectStore(
  options: LevelObjectStoreOptions,
): Promise<KvObjectStore> {
  const { directory, memory } = options;
  const stores = await openLevelStores(directory, options);
  const name = `the store in ${directory}`;
  try {
    const diskId = await identifyDisk(directory);
    return await openObjectStore({
      ...stores,
      ...(memory !== undefined && { cacheBytes: memory.cacheBytes }),
      name,
      space: async () => ({ diskId, ...(await measureSpace(directory, stores)) }),
      compaction: { ...stores, freeBytes: async () => (await diskUsage(directory)).freeBytes },
    });
  } catch (error) {
    await closeLevelStores(stores);
    throw error;
  }
}

/** Identifies the file system by device number and kernel boot ID, which containers share. */
async function identifyDisk(directory: string): Promise<string> {
  const kernel = await readFile("/proc/sys/kernel/random/boot_id", "utf8").catch(() => hostname());
  return `${kernel.trim()}:${(await stat(directory)).dev}`;
}

/** Returns the disk space of the databases and segment files. */
export async function measureStores(stores: LevelStores): Promise<number> {
  const { meta, witness, extents, segments } = stores;
  const sizes = await Promise.all([
    meta.tableBytes(),
    witness.tableBytes(),
    extents.diskBytes(),
    segments?.diskBytes(),
  ]);
  return sizes.reduce<number>((sum, size = 0) => sum + size, 0);
}

async function measureSpace(directory: string, stores: LevelStores): Promise<StoreSpace> {
  const [{ usedBytes, freeBytes }, dataBytes] = await Promise.all([
    diskUsage(directory),
    measureStores(stores),
  ]);
  const diskBytes = usedBytes + freeBytes;
  const reserveBytes = Math.min(MAX_RESERVE_BYTES, Math.floor(diskBytes * MAX_RESERVE_SHARE));
  const storeBytes = dataBytes + stores.journal.size;
  return { totalBytes: diskBytes - reserveBytes, usedBytes, storeBytes };
}

async function diskUsage(directory: string): Promise<{ usedBytes: number; freeBytes: number }> {
  const { blocks, bavail, bfree, bsize } = await statfs(directory).catch((cause: Error) => {
    throw new ClusterError("STORE_FAILED", cause.message, { cause });
  });
  return { usedBytes: (blocks - bfree) * bsize, freeBytes: bavail * bsize };
}
