/**
 * Runs the on-disk store on a simulated disk. Its files are on the simulated file system, and each
 * of its LevelDB databases is a key range of the disk's KvStore.
 */
import { basename } from "node:path";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { createDirectory } from "../../../cluster/kv/durable-directory.ts";
import type { LevelDatabase, LevelStoreOptions } from "../../../cluster/kv/level-store.ts";
import type { KvStore } from "../../../cluster/kv/store.ts";
import type { Vfs } from "../../../cluster/kv/vfs.ts";
import { BULK_TABLE } from "../../../osd/blob/bulk-table.ts";
import type { StorePlatform } from "../../../osd/store/store-platform.ts";
import type { CallKind, SimFileSystem } from "../../sim/engine/file-system.ts";
import { DirectoryInode, FileInode } from "../../sim/engine/inodes.ts";
import { prefixedStore } from "../../sim/engine/prefixed-store.ts";
import { JOURNAL_BYTES } from "./stored-journal-file.ts";

export const STORE_PATH = "/store";
export const JOURNAL_PATH = `${STORE_PATH}/journal`;
export const PARTITIONS_PATH = `${STORE_PATH}/partitions`;
export const META = utf8("m");
export const GUARDS = utf8("w");
/** The key prefix of each database, by the name of its directory. */
const PREFIXES: Readonly<Record<string, Uint8Array>> = {
  meta: META,
  witness: GUARDS,
  index: utf8("i"),
};

export function simPlatform(
  { vfs, clock, store }: Pick<StorePlatform, "vfs" | "clock"> & { readonly store: KvStore },
  overrides: Partial<StorePlatform> = {},
): StorePlatform {
  return {
    vfs,
    clock,
    openDatabase: (options) => openDatabase(store, vfs, options),
    detectDeviceClass: async () => "ssd",
    probeDirectory: async () => 0,
    identifyDisk: async () => "simulated disk",
    journalBytes: JOURNAL_BYTES,
    maxPartitionBytes: 32 << 10,
    ...overrides,
  };
}

async function openDatabase(
  store: KvStore,
  vfs: Vfs,
  { directory, create, allowSyncReads = true }: LevelStoreOptions,
): Promise<LevelDatabase> {
  const prefix = assertDefined(PREFIXES[basename(directory)], `a database in ${directory}`);
  await (create ? createDirectory(directory, vfs) : vfs.stat(directory));
  return {
    getNow: undefined,
    ...prefixedStore(store, prefix, { hasSyncReads: allowSyncReads }),
    directory,
    // A simulated database has no tables to verify or compact.
    tableFailure: undefined,
    hasDeferredChecks: false,
    recordsWritten: 0,
    approximateSize: async () => 0,
    tableBytes: async () => 0,
    flush: async () => {},
    compact: async () => {},
  };
}

/** Returns the tables that a power loss cannot remove, with the names of their directories. */
export function listDurableTables(files: SimFileSystem): { name: string; table: FileInode }[] {
  const partitions = files.find(PARTITIONS_PATH, "durable");
  const names = partitions instanceof DirectoryInode ? [...partitions.durable.keys()] : [];
  return names.flatMap((name) => {
    const table = files.find(`${PARTITIONS_PATH}/${name}/${BULK_TABLE}`, "durable");
    return table instanceof FileInode ? [{ name, table }] : [];
  });
}

/** The system call that identifies each activity of the store. */
const ACTIVITIES = {
  "journal syncs": ["sync", /journal$/],
  "table syncs": ["sync", /\.ldb$/],
  "sealed partitions": ["sync", /CURRENT$/],
  "copied partitions": ["rename", /\.tmp$/],
  "removed partitions": ["unlink", /\/\d{10}-\w{12}$/],
  "recovered tables": ["lstat", /\.ldb$/],
} satisfies Record<string, [CallKind, RegExp]>;

export const ACTIVITY_NAMES = Object.keys(ACTIVITIES);

/** Adds the store's activities to `counts`, so that a test can prove that it reaches them. */
export function countActivities(files: SimFileSystem, counts: Map<string, number>): void {
  const activities = Object.entries(ACTIVITIES);
  files.observers.add((kind, path) => {
    for (const [name, [expected, pattern]] of activities)
      if (kind === expected && pattern.test(path)) counts.set(name, (counts.get(name) ?? 0) + 1);
  });
}
