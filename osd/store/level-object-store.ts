/**
 * The store of an OSD on its disk: `meta/` and `extent/` in one directory, each a LevelDB, and the file `journal`.
 *
 * LevelDB does not verify what it reads. All that it holds here has checksums of its own, so nothing damaged gets past them; what
 * they cannot show is that a row is missing, or that an older one has come up in its place. Damage to the indexes of tables would
 * do that to many rows at once, so those of `meta/` are verified at each start, and its log. To read all of a large store would
 * take hours: damage that hides single rows stays unnoticed until fsck, or until a scrub compares the PG's copies.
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
import type { MemoryShares } from "../daemon/osd-memory.ts";
import { tableBytes } from "./compactor.ts";
import { type JournalFile, openJournalFile } from "./journal-file.ts";
import { type KvObjectStore, openObjectStore } from "./kv-object-store.ts";
import type { StoreSpace } from "./object-store.ts";

/**
 * Extents do not compress, or their writer would have done it. They come in the order of their keys, so small tables are not merged
 * again and again; and whoever waits for the journal waits while one is synced, which takes four times as long for 16 MiB.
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

/** Space withheld from the reported capacity, so that deletes and compaction work at `full`. */
const MAX_RESERVE_BYTES = 1 << 30;
const MAX_RESERVE_SHARE = 0.25;

export interface LevelObjectStoreOptions {
  /** Created if missing. One process at a time. */
  readonly directory: string;
  readonly memory?: Pick<MemoryShares, "cacheBytes" | "metaBufferBytes">;
}

export interface LevelStores {
  readonly meta: LevelStore;
  readonly extents: LevelStore;
  readonly journal: JournalFile;
}

/** The stores by themselves, as fsck wants them. */
export async function openLevelStores(
  directory: string,
  { metaBufferBytes = META_STORE_OPTIONS.writeBufferBytes }: Partial<MemoryShares> = {},
): Promise<LevelStores> {
  const open = (name: string, options: Omit<LevelStoreOptions, "directory">) =>
    openLevelStore({ ...options, directory: join(directory, name) });
  const opened: { close(): Promise<void> }[] = [];
  const kept = <T extends { close(): Promise<void> }>(store: T): T => {
    opened.push(store);
    return store;
  };
  try {
    return {
      meta: kept(
        await open("meta", {
          ...META_STORE_OPTIONS,
          writeBufferBytes: metaBufferBytes,
          verifyFiles: "indexes",
        }),
      ),
      extents: kept(await open("extent", EXTENT_STORE_OPTIONS)),
      journal: kept(await openJournalFile(join(directory, "journal"))),
    };
  } catch (error) {
    await Promise.all(opened.map((store) => store.close()));
    throw error;
  }
}

export async function closeLevelStores(stores: LevelStores): Promise<void> {
  await Promise.all([stores.meta.close(), stores.extents.close(), stores.journal.close()]);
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

/** Device numbers are unique per kernel. Unlike the host name, containers share its boot ID. */
async function identifyDisk(directory: string): Promise<string> {
  const kernel = await readFile("/proc/sys/kernel/random/boot_id", "utf8").catch(() => hostname());
  return `${kernel.trim()}:${(await stat(directory)).dev}`;
}

async function measureSpace(directory: string, stores: LevelStores): Promise<StoreSpace> {
  const [{ usedBytes, freeBytes }, metaBytes, extentBytes] = await Promise.all([
    diskUsage(directory),
    tableBytes(stores.meta),
    tableBytes(stores.extents),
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
