/**
 * The on-disk object store of an OSD: two LevelDB databases, `meta/` and `extent/`, and the file
 * `journal`, all in one directory.
 *
 * LevelDB does not verify what it reads, so every value has its own checksum (invariant R4).
 * Checksums cannot reveal that a record is missing or that an older value has resurfaced. A corrupt
 * table index would do that to many records at once, so the table indexes and the log of `meta/`
 * are verified at every start. Reading a large store in full would take hours, so corruption that
 * hides single records goes unnoticed until fsck runs or a scrub compares the replicas.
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
import { LevelBlobStore } from "../blob/kv-blob-store.ts";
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
}

export interface LevelStores {
  readonly meta: LevelStore;
  readonly blobs: LevelBlobStore;
  readonly journal: JournalFile;
}

/** Opens the components of a store without recovering it, as fsck requires. */
export async function openLevelStores(
  directory: string,
  { metaBufferBytes = META_STORE_OPTIONS.writeBufferBytes }: Partial<StoreMemory> = {},
): Promise<LevelStores> {
  const open = (name: string, options: Omit<LevelStoreOptions, "directory">) =>
    openLevelStore({ ...options, directory: join(directory, name) });
  const opened: { close(): Promise<void> }[] = [];
  const track = <T extends { close(): Promise<void> }>(store: T): T => {
    opened.push(store);
    return store;
  };
  try {
    const metaOptions = { ...META_STORE_OPTIONS, writeBufferBytes: metaBufferBytes };
    return {
      meta: track(await open("meta", { ...metaOptions, verifyFiles: "indexes" })),
      blobs: new LevelBlobStore(track(await open("extent", EXTENT_STORE_OPTIONS))),
      journal: track(await openJournalFile(join(directory, "journal"))),
    };
  } catch (error) {
    await Promise.all(opened.map((store) => store.close()));
    throw error;
  }
}

export async function closeLevelStores(stores: LevelStores): Promise<void> {
  await Promise.all([stores.meta.close(), stores.blobs.close(), stores.journal.close()]);
}

export async function openLevelObjectStore(
  options: LevelObjectStoreOptions,
): Promise<KvObjectStore> {
  const { directory, memory } = options;
  const stores = await openLevelStores(directory, memory);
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

async function measureSpace(directory: string, stores: LevelStores): Promise<StoreSpace> {
  const [{ usedBytes, freeBytes }, metaBytes, extentBytes] = await Promise.all([
    diskUsage(directory),
    stores.meta.tableBytes(),
    stores.blobs.diskBytes(),
  ]);
  const diskBytes = usedBytes + freeBytes;
  const reserveBytes = Math.min(MAX_RESERVE_BYTES, Math.floor(diskBytes * MAX_RESERVE_SHARE));
  const storeBytes = metaBytes + extentBytes + stores.journal.size;
  return { totalBytes: diskBytes - reserveBytes, usedBytes, storeBytes };
}

async function diskUsage(directory: string): Promise<{ usedBytes: number; freeBytes: number }> {
  const { blocks, bavail, bfree, bsize } = await statfs(directory).catch((cause: Error) => {
    throw new ClusterError("STORE_FAILED", cause.message, { cause });
  });
  return { usedBytes: (blocks - bfree) * bsize, freeBytes: bavail * bsize };
}
