/**
 * The KvStore implementation on LevelDB. Reads go straight to the database, and batches go through
 * a group commit so that they share syncs. LevelDB's errors are translated to ClusterErrors.
 *
 * LevelDB appends to its manifest and its LOG for as long as a database is open, and reads the whole
 * manifest at the next start. The store therefore reopens the database between two writes once the
 * manifest has grown. Reads wait for that and start before the next write, so their snapshots are
 * those of the time of the call.
 */
import { randomBytes } from "node:crypto";
import { realpath, rm } from "node:fs/promises";
import { join } from "node:path";
import { Level, type Iterator as LevelIterator } from "level";
import { concatBytes, EMPTY_BYTES } from "../base/bytes.ts";
import { ClusterError, type ClusterErrorCode, messageOf } from "../base/error.ts";
import { isDiskFull } from "./disk-full.ts";
import {
  createDirectory,
  ignoreMissing,
  needsDriveCacheFlush,
  syncDirectory,
} from "./durable-directory.ts";
import { writeDurableFile } from "./durable-file.ts";
import { GroupCommit } from "./group-commit.ts";
import { checkFiles, type VerifyDepth } from "./level-check.ts";
import { isUnused, measureManifest, readDatabaseFiles } from "./level-manifest.ts";
import { readLastRun, TableRepairer } from "./level-repair.ts";
import type { KeyRange, KeyValue, KvStore, ScanOptions, Write } from "./store.ts";
import { SyncReadGate } from "./sync-read-gate.ts";

export interface LevelStoreOptions {
  /** Only one process can open it at a time. */
  readonly directory: string;
  /** Creates the database if the directory has none of its files. Otherwise it must exist. */
  readonly create?: boolean | undefined;
  /** Size of the block cache, 8 MiB by default. */
  readonly cacheBytes?: number;
  /**
   * Size of a memtable, 4 MiB by default. Up to two are in memory. A larger size means fewer,
   * larger compactions and slower crash recovery.
   */
  readonly writeBufferBytes?: number;
  /** Size of a table file, 2 MiB by default. Each costs a file handle and a check at startup. */
  readonly tableBytes?: number;
  /** On by default. Turn it off for incompressible values: it slows every block read. */
  readonly compression?: boolean;
  /** Verifies every table to this depth before opening. Off by default. */
  readonly verifyFiles?: VerifyDepth | undefined;
  /**
   * With `beforeRepair` and "indexes", verifies only this many of the newest tables before opening.
   * The others are verified in the background, which may set `tableFailure`.
   */
  readonly maxStartupChecks?: number | undefined;
  /** Tables kept open, from 64 to the default of 990. */
  readonly maxOpenTables?: number;
  /** The database is reopened when its manifest has doubled, and grown by this much more. */
  readonly manifestGrowthBytes?: number;
  /** False disables `getNow`, for a disk on which even one cache miss would block for too long. */
  readonly allowSyncReads?: boolean | undefined;
  /**
   * Enables the repair of damaged files (level-repair.ts), which needs `compression: false`. Each
   * repair may drop records, and starts when the returned promise resolves.
   */
  readonly beforeRepair?: ((problem: string) => Promise<void>) | undefined;
}

/** The types of `level` omit LevelDB-specific methods, because it also supports browsers. */
type Database = Level<Uint8Array, Uint8Array> & {
  approximateSize(from: Uint8Array, to: Uint8Array): Promise<number>;
  compactRange(from: Uint8Array, to: Uint8Array): Promise<void>;
};
type EntryIterator = LevelIterator<Database, Uint8Array, Uint8Array>;
type ReadTarget = readonly Uint8Array[] | KeyRange;

/** Read-ahead of a scan: enough to amortize the native call, but cheap to discard. */
const READ_AHEAD_BYTES = 64 << 10;
const READ_AHEAD_ENTRIES = 256;
const MAX_RETAINED_ENTRIES = 32;
/** Page size of `getRange`, which returns everything and so reads more at a time. */
const RANGE_BYTES = 1 << 20;
const RANGE_ENTRIES = 10_000;
/** The binding takes a limit as a 32-bit integer. A negative one means no limit. */
const MAX_LIMIT = 2 ** 31 - 1;
const NO_LIMIT = -1;

/** Random bytes that `compact` appends to an anchor key to get an unused neighbouring key. */
const ANCHOR_SUFFIX_BYTES = 16;

/** Sequence number, lengths and filter bits that a table stores with each record. */
export const TABLE_RECORD_OVERHEAD_BYTES = 16;
/** Greater than every key that does not start with 0xff. */
export const END_KEY: Uint8Array = Uint8Array.of(0xff);
const WRITE_BUFFER_BYTES = 4 << 20;
/** LevelDB subtracts this from `maxOpenFiles` to size its table cache. */
const NON_TABLE_FILES = 10;
/** The history of about 8,000 tables. */
const MANIFEST_GROWTH_BYTES = 1 << 20;
const GROUPS_PER_MANIFEST_CHECK = 256;

/**
 * `sync` is deliberately an inherited property. `level` copies own options into every operation,
 * which makes a batch six times slower (5 µs per write instead of 0.9), whereas the binding looks
 * the option up by name. A chained batch would be faster still, but holds its native memory until
 * garbage collection: 1 GiB after 150 groups of 8 MiB.
 */
const SYNCED: { readonly sync: boolean } = Object.create({ sync: true });
const UNSYNCED: { readonly sync: boolean } = Object.create({ sync: false });

/** Real paths of this process's LOCK files. File locks exclude only other processes. */
const heldLocks = new Set<string>();

/** The public members of `LevelStore`, which a simulated database can implement too. */
export type LevelDatabase = Pick<LevelStore, keyof LevelStore>;
export type OpenDatabase = (options: LevelStoreOptions) => Promise<LevelDatabase>;

export class LevelStore implements KvStore {
  readonly directory: string;
  readonly #database: Database;
  readonly #lockPath: string;
  readonly #repairer: TableRepairer | undefined;
  readonly #commit = new GroupCommit((writes, sync) => this.#write(writes, sync));
  readonly #syncReads = new SyncReadGate();
  readonly #allowsSyncReads: boolean;
  readonly #manifestGrowthBytes: number;
  #maxManifestBytes: number | undefined;
  #groupsUntilManifestCheck = 0;
  #reopening: Promise<void> | undefined;
  /** Open iterators and manual compactions. They may take any time, so they postpone a reopen. */
  #pinCount = 0;
  /** Calls of `getRange` in flight. A reopen waits for them. */
  #rangeReadCount = 0;
  #onRangeReadsDone: (() => void) | undefined;
  #recordsWritten = 0;
  #closing: Promise<void> | undefined;

  constructor(
    options: LevelStoreOptions,
    database: Database,
    lockPath: string,
    repairer?: TableRepairer,
  ) {
    this.directory = options.directory;
    this.#allowsSyncReads = options.allowSyncReads ?? true;
    this.#manifestGrowthBytes = options.manifestGrowthBytes ?? MANIFEST_GROWTH_BYTES;
    this.#database = database;
    this.#lockPath = lockPath;
    this.#repairer = repairer;
    heldLocks.add(lockPath);
  }

  /** Set once a table is known to be damaged. The next `openLevelStore` repairs it. */
  get tableFailure(): ClusterError | undefined {
    return this.#repairer?.failure;
  }

  /** Whether `maxStartupChecks` left tables unverified when the store was opened. */
  get hasDeferredChecks(): boolean {
    return this.#repairer?.hasDeferredChecks === true;
  }

  /** Puts and deletes since the store was opened. */
  get recordsWritten(): number {
    return this.#recordsWritten;
  }

  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    if (this.#reopening !== undefined) await this.#reopening;
    this.#requireOpen();
    this.#repairer?.traceRead(key);
    return this.#read(this.#database.get(key), [key]);
  }

  get getNow(): KvStore["getNow"] {
    const isAllowed = this.#allowsSyncReads && this.#reopening === undefined;
    return isAllowed && this.#syncReads.isOpen ? this.#getNow : undefined;
  }

  readonly #getNow = (key: Uint8Array): Uint8Array | undefined => {
    this.#requireOpen();
    this.#repairer?.traceRead(key);
    try {
      return this.#syncReads.measure(() => this.#database.getSync(key));
    } catch (error) {
      throw this.#readError(error, [key]);
    }
  };

  async getMany(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    if (this.#reopening !== undefined) await this.#reopening;
    this.#requireOpen();
    for (const key of keys) this.#repairer?.traceRead(key);
    return this.#read(this.#database.getMany([...keys]), keys);
  }

  /**
   * Takes the snapshot immediately. LevelDB skips an unreadable table and reports it only at the
   * end of the range, so on a corrupt store a scan that stops early may silently miss entries.
   */
  iterate(options: ScanOptions): AsyncIterableIterator<KeyValue> {
    const open = () => this.#iterator(options, READ_AHEAD_BYTES);
    const iterator = this.#reopening?.then(open) ?? Promise.resolve(open());
    // The first call of `next` reports a failure.
    iterator.catch(() => undefined);
    this.#pinCount += 1;
    return this.#entries(iterator, options);
  }

  async getRange(options: ScanOptions): Promise<KeyValue[]> {
    if (this.#reopening !== undefined) await this.#reopening;
    const { limit = Number.POSITIVE_INFINITY } = options;
    const iterator = this.#iterator(options, RANGE_BYTES);
    this.#rangeReadCount += 1;
    try {
      const found: KeyValue[] = [];
      while (found.length < limit) {
        const count = Math.min(limit - found.length, RANGE_ENTRIES);
        const page = await this.#read(iterator.nextv(count), options);
        if (page.length === 0) break;
        if (page.length === limit) return page;
        for (const entry of page) found.push(entry);
      }
      return found;
    } finally {
      this.#rangeReadCount -= 1;
      if (this.#rangeReadCount === 0) this.#onRangeReadsDone?.();
      await iterator.close();
    }
  }

  async batch(writes: readonly Write[], options: { readonly durable: boolean }): Promise<void> {
    this.#requireOpen();
    return this.#commit.submit(writes, options.durable);
  }

  /** Estimates the disk space of a range. Recent writes may not be included. */
  async approximateSize(from: Uint8Array, to: Uint8Array): Promise<number> {
    if (this.#reopening !== undefined) await this.#reopening;
    this.#requireOpen();
    return this.#read(this.#database.approximateSize(from, to), [from, to]);
  }

  /** Returns the size of the table files below `END_KEY`. The log is not included. */
  tableBytes(): Promise<number> {
    return this.approximateSize(EMPTY_BYTES, END_KEY);
  }

  /**
   * Writes the memtable to a table, which frees its log. Also unlinks obsolete tables that a read
   * still pinned when their compaction ended.
   */
  flush(): Promise<void> {
    return this.#compactRange(EMPTY_BYTES, EMPTY_BYTES);
  }

  /**
   * Rewrites the tables of a key range without their deleted and overwritten records.
   *
   * LevelDB rewrites a table on the deepest level only when a table above overlaps it, so a value
   * that shares a table with its tombstone would stay forever. To force that overlap, a tombstone
   * is written next to each key in `anchors`, which should be spread over the range.
   */
  async compact(from: Uint8Array, to: Uint8Array, anchors: readonly Uint8Array[]): Promise<void> {
    await this.flush();
    const suffix = randomBytes(ANCHOR_SUFFIX_BYTES);
    const tombstones = anchors.map(
      (key): Write => ({ type: "delete", key: concatBytes(key, suffix) }),
    );
    await this.batch(tombstones, { durable: false });
    await this.#repairer?.recordCompaction({ gte: from, lte: to });
    await this.#compactRange(from, to);
  }

  async #compactRange(from: Uint8Array, to: Uint8Array): Promise<void> {
    if (this.#reopening !== undefined) await this.#reopening;
    this.#requireOpen();
    this.#pinCount += 1;
    try {
      await this.#database.compactRange(from, to);
    } finally {
      this.#pinCount -= 1;
    }
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    await this.#commit.idle();
    await this.#repairer?.close();
    heldLocks.delete(this.#lockPath);
    try {
      await this.#database.close();
    } catch (error) {
      throw storeError(error, "close", this.directory);
    }
  }

  #iterator(options: ScanOptions, highWaterMarkBytes: number): EntryIterator {
    this.#requireOpen();
    this.#repairer?.traceRead(options.gte ?? options.gt);
    const limit = Math.min(options.limit ?? NO_LIMIT, MAX_LIMIT);
    return this.#database.iterator<Uint8Array, Uint8Array>({
      ...options,
      limit,
      highWaterMarkBytes,
    });
  }

  /** An iterator that is never started is freed when the store closes. */
  async *#entries(
    opening: Promise<EntryIterator>,
    range: KeyRange,
  ): AsyncIterableIterator<KeyValue> {
    const iterator = await opening;
    let lastPage: readonly KeyValue[] = [];
    try {
      for (;;) {
        const page = await this.#read(iterator.nextv(READ_AHEAD_ENTRIES), range);
        if (page.length === 0) return;
        lastPage = page;
        for (const entry of page) {
          this.#requireOpen();
          yield entry;
        }
      }
    } finally {
      // The scan's result does not depend on this read, and the store may have been closed.
      await releasePage(iterator, lastPage).catch(() => undefined);
      this.#pinCount -= 1;
      await iterator.close();
    }
  }

  async #read<T>(result: Promise<T>, target: ReadTarget): Promise<T> {
    try {
      return await result;
    } catch (error) {
      throw this.#readError(error, target);
    }
  }

  #readError(error: unknown, target: ReadTarget): ClusterError {
    if (this.#closing === undefined) {
      this.#repairer?.investigate(
        "length" in target ? target.map((key) => ({ gte: key, lte: key })) : [target],
      );
    }
    return storeError(error, "read", this.directory);
  }

  async #write(writes: readonly Write[], sync: boolean): Promise<void> {
    this.#recordsWritten += writes.length;
    const operations = writes.map((write) =>
      write.type === "put" ? write : ({ type: "del", key: write.key } as const),
    );
    try {
      this.#groupsUntilManifestCheck -= 1;
      const isReopenDue = this.#groupsUntilManifestCheck < 0 && (await this.#prepareReopen());
      await this.#database.batch(operations, sync ? SYNCED : UNSYNCED);
      // The bundled LevelDB 1.20 calls plain fsync(2) on macOS.
      if (sync && needsDriveCacheFlush()) await syncDirectory(this.directory);
      if (isReopenDue && writes.length > 0 && this.#pinCount === 0) {
        this.#reopening = this.#reopen();
        await this.#reopening;
      }
    } catch (error) {
      throw storeError(error, "write to", this.directory);
    }
  }

  /**
   * If the manifest is too large, empties the log so that a reopen has almost nothing to replay. A
   * write must succeed afterwards, because a reopen would hide a failed compaction (invariant R5).
   */
  async #prepareReopen(): Promise<boolean> {
    if (this.#pinCount > 0) return false;
    this.#groupsUntilManifestCheck = GROUPS_PER_MANIFEST_CHECK;
    const bytes = await measureManifest(this.directory);
    this.#maxManifestBytes ??= 2 * bytes + this.#manifestGrowthBytes;
    if (bytes <= this.#maxManifestBytes) return false;
    await this.#database.compactRange(EMPTY_BYTES, EMPTY_BYTES);
    return true;
  }

  /** After a failure, `#reopening` stays rejected, so all later reads fail too. */
  async #reopen(): Promise<void> {
    try {
      if (this.#rangeReadCount > 0)
        await new Promise<void>((resolve) => (this.#onRangeReadsDone = resolve));
      await this.#database.close();
      // LevelDB would accept a truncated manifest (invariant D8).
      await readDatabaseFiles(this.directory);
      await this.#database.open({ createIfMissing: false });
      await syncDirectory(this.directory);
    } catch (error) {
      throw storeError(error, "reopen", this.directory);
    }
    this.#maxManifestBytes = undefined;
    this.#groupsUntilManifestCheck = 0;
    this.#reopening = undefined;
  }

  #requireOpen(): void {
    if (this.#closing === undefined) return;
    throw new ClusterError("STORE_CLOSED", `the store in ${this.directory} is closed`);
  }
}

/**
 * The binding keeps a closed iterator's last page until a full garbage collection, and V8 does not
 * know its size. A long series of scans would retain hundreds of megabytes, so this replaces a large
 * page with a single entry.
 */
async function releasePage(iterator: EntryIterator, page: readonly KeyValue[]): Promise<void> {
  const [key] = page[MAX_RETAINED_ENTRIES] ?? [];
  if (key === undefined) return;
  iterator.seek(key);
  await iterator.nextv(1);
}

export async function openLevelStore(options: LevelStoreOptions): Promise<LevelStore> {
  const { directory, create = false } = options;
  try {
    if (create) await createDirectory(directory);
    const isNew = create && (await isUnused(directory));
    const repairer = options.beforeRepair && new TableRepairer(directory, options.maxStartupChecks);
    if (isNew) {
      await requireUnlocked(directory);
      // After a crash, CURRENT may name an initial manifest that LevelDB did not sync.
      await rm(join(directory, "CURRENT"), { force: true });
    } else await prepareFiles(options, repairer);
    const database = await openDatabase(options, isNew);
    try {
      await repairer?.start();
      // LevelDB does not sync its rename of CURRENT.
      await syncDirectory(directory);
      return new LevelStore(options, database, await realpath(join(directory, "LOCK")), repairer);
    } catch (error) {
      await database.close();
      throw error;
    }
  } catch (error) {
    throw storeError(error, "open", directory);
  }
}

/** Verifies the files of an existing database, and makes the repairs that are enabled. */
async function prepareFiles(options: LevelStoreOptions, repairer?: TableRepairer): Promise<void> {
  const { directory, verifyFiles, beforeRepair } = options;
  // Testing the lock rotates LOG, so the repairer must read that file first.
  const lastRun = repairer && (await readLastRun(directory));
  await requireUnlocked(directory);
  const files = await readDatabaseFiles(directory);
  if (repairer && lastRun) {
    for (const { table, problem } of await repairer.findDamage(files, lastRun, verifyFiles)) {
      await beforeRepair?.(problem);
      if (table !== undefined) await repairer.repair(table);
    }
  } else if (verifyFiles !== undefined) await checkFiles(directory, files, verifyFiles);
  if (!files.hasCurrent)
    await writeDurableFile(join(directory, "CURRENT"), `${files.manifestName}\n`);
}

/** Throws STORE_LOCKED if the database is open. Changes no file except LevelDB's LOG. */
export async function requireUnlocked(directory: string): Promise<void> {
  const lockPath = await ignoreMissing(realpath(join(directory, "LOCK")));
  if (lockPath === undefined) return;
  if (heldLocks.has(lockPath)) {
    const message = `cannot open the store in ${directory}: this process already has it open`;
    throw new ClusterError("STORE_LOCKED", message);
  }
  // With these options, LevelDB tries the lock and then fails whether or not a database exists.
  const probe = new Level(directory, { createIfMissing: false, errorIfExists: true });
  const error = await probe.open().catch((cause) => storeError(cause, "open", directory));
  if (error?.code === "STORE_LOCKED") throw error;
}

async function openDatabase(
  options: LevelStoreOptions,
  createIfMissing: boolean,
): Promise<Database> {
  const { directory, cacheBytes, tableBytes, compression, maxOpenTables } = options;
  const database = new Level<Uint8Array, Uint8Array>(directory, {
    createIfMissing,
    keyEncoding: "view",
    valueEncoding: "view",
    ...(cacheBytes !== undefined && { cacheSize: cacheBytes }),
    writeBufferSize: options.writeBufferBytes ?? WRITE_BUFFER_BYTES,
    ...(tableBytes !== undefined && { maxFileSize: tableBytes }),
    ...(maxOpenTables !== undefined && { maxOpenFiles: maxOpenTables + NON_TABLE_FILES }),
    ...(compression !== undefined && { compression }),
  });
  await database.open();
  return database as Database;
}

const CODES: Readonly<Record<string, ClusterErrorCode>> = {
  LEVEL_CORRUPTION: "STORE_CORRUPT",
  LEVEL_LOCKED: "STORE_LOCKED",
  LEVEL_DATABASE_NOT_OPEN: "STORE_CLOSED",
  LEVEL_ITERATOR_NOT_OPEN: "STORE_CLOSED",
};

/** Translates a LevelDB error, unwrapping the generic error that a failed open adds. */
function storeError(error: unknown, action: string, directory: string): ClusterError {
  if (error instanceof ClusterError) return error;
  const reason = error instanceof Error && error.cause instanceof Error ? error.cause : error;
  const text = messageOf(reason);
  const code = reason instanceof Error && "code" in reason ? String(reason.code) : "";
  return new ClusterError(
    isDiskFull(reason) ? "STORE_FULL" : (CODES[code] ?? "STORE_FAILED"),
    `cannot ${action} the store in ${directory}: ${text}`,
    { cause: error },
  );
}
