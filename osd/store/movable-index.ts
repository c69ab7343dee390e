/**
 * Keeps the partition index on the metadata device while that has room (invariant D22). The index
 * moves in either direction while it is in use. A marker file on the data device commits the move.
 */
import { join } from "node:path";
import { ClusterError } from "../../cluster/base/error.ts";
import { SerialQueue } from "../../cluster/base/waiters.ts";
import { exists, ignoreMissing, syncDirectory } from "../../cluster/kv/durable-directory.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { keyToString } from "../../cluster/kv/level-manifest.ts";
import type { LevelDatabase } from "../../cluster/kv/level-store.ts";
import type { KvStore, ScanOptions, Write } from "../../cluster/kv/store.ts";
import { INDEX_DIRECTORY, removeDirectory } from "../blob/partition-files.ts";
import { openIndexDatabase, type PartitionOptions } from "../blob/partition-recovery.ts";
import { ReadTracker } from "../blob/read-tracker.ts";
import { DiskSpace } from "./disk-space.ts";

const MARKER = "index-moved";
/** Utilizations of the metadata device. The index leaves before the OSD becomes nearfull. */
const MOVE_IN_RATIO = 0.7;
const MOVE_OUT_RATIO = 0.8;
const MAX_DATA_DEVICE_RATIO = 0.95;
const RECORDS_PER_BATCH = 1024;

export class MovableIndex implements KvStore {
  /** The current copy. Its parent directory is `options.directory` or the metadata directory. */
  database: LevelDatabase;
  readonly #options: PartitionOptions;
  readonly #metadata: string;
  readonly #reads = new ReadTracker();
  readonly #writes = new SerialQueue();
  readonly #moves = new SerialQueue();
  /** Aborted by `close`, or by a failed commit, after which either copy may be the current one. */
  readonly #stopped = new AbortController();
  /** The last write of each key since a move began. */
  #missed: Map<string, Write> | undefined;

  private constructor(database: LevelDatabase, options: PartitionOptions, metadata: string) {
    this.database = database;
    this.#options = options;
    this.#metadata = metadata;
  }

  static async open(options: PartitionOptions, metadata: string): Promise<MovableIndex> {
    const { directory, vfs } = options;
    const parent = (await exists(join(directory, MARKER), vfs)) ? metadata : directory;
    // The previous process may have died before it synced the marker.
    await ignoreMissing(syncDirectory(directory, vfs));
    return new MovableIndex(await openIndexDatabase(options, parent), options, metadata);
  }

  get isMoved(): boolean {
    return this.database.directory === join(this.#metadata, INDEX_DIRECTORY);
  }

  readonly get = (key: Uint8Array) => this.#read(this.database.get(key));
  readonly getMany = (keys: readonly Uint8Array[]) => this.#read(this.database.getMany(keys));
  readonly getRange = (options: ScanOptions) => this.#read(this.database.getRange(options));
  readonly tableBytes = () => this.#read(this.database.tableBytes());

  async *iterate(options: ScanOptions) {
    const group = this.#reads.begin();
    try {
      yield* this.database.iterate(options);
    } finally {
      this.#reads.end(group);
    }
  }

  batch(writes: readonly Write[]): Promise<void> {
    return this.#writes.run(async () => {
      this.#stopped.signal.throwIfAborted();
      await this.database.batch(writes, { durable: true });
      for (const write of writes) this.#missed?.set(keyToString(write.key), write);
    });
  }

  /** Moves the index if it belongs on the other device. `beforeMove` locks out older builds. */
  relocate(beforeMove?: () => Promise<void>): Promise<void> {
    const { directory, vfs } = this.#options;
    const spareParent = () => (this.isMoved ? directory : this.#metadata);
    const removeSpare = () => removeDirectory(join(spareParent(), INDEX_DIRECTORY), vfs);
    return this.#moves.run(async () => {
      if (this.#stopped.signal.aborted) return;
      await removeSpare();
      if (!(await this.#shouldMove(await this.tableBytes()))) return;
      await beforeMove?.();
      const source = this.database;
      const copy = await openIndexDatabase({ ...this.#options, create: true }, spareParent());
      try {
        await this.#moveTo(copy);
      } finally {
        this.#missed = undefined;
        await this.#reads.waitForEarlierReads();
        await (this.database === copy ? source : copy).close();
        if (!this.#stopped.signal.aborted) await removeSpare();
      }
    });
  }

  async close(): Promise<void> {
    this.#stopped.abort(new ClusterError("STORE_CLOSED", "the partition index is closed"));
    await this.#moves.run(() => this.database.close());
  }

  async #shouldMove(bytes: number): Promise<boolean> {
    const utilization = async (directory: string, addedBytes = 0) => {
      const usage = await new DiskSpace(directory, this.#options.vfs).readUsage();
      return (usage.usedBytes + addedBytes) / usage.totalBytes;
    };
    if (!this.isMoved) return (await utilization(this.#metadata, bytes)) < MOVE_IN_RATIO;
    if ((await utilization(this.#metadata)) < MOVE_OUT_RATIO) return false;
    return (await utilization(this.#options.directory, bytes)) < MAX_DATA_DEVICE_RATIO;
  }

  /** Records keep their checksums, so that damage stays detectable. */
  async #moveTo(copy: LevelDatabase): Promise<void> {
    const { directory, vfs, log } = this.#options;
    const missed = new Map<string, Write>();
    const records: Write[] = [];
    this.#missed = missed;
    for await (const [key, value] of this.database.iterate({})) {
      if (records.push({ type: "put", key, value }) < RECORDS_PER_BATCH) continue;
      // Other OSDs may be moving to the same device.
      if (this.#stopped.signal.aborted || !(await this.#shouldMove(0))) return;
      await copy.batch(records.splice(0), { durable: true });
    }
    await this.#writes.run(async () => {
      await copy.batch([...records, ...missed.values()], { durable: true });
      const marker = join(directory, MARKER);
      try {
        await (this.isMoved ? vfs.rm(marker) : writeDurableFile(marker, "", { vfs }));
        await syncDirectory(directory, vfs);
      } catch (error) {
        this.#stopped.abort(error);
        throw error;
      }
      this.database = copy;
    });
    log?.info(`moved the partition index to ${copy.directory}`);
  }

  #read<T>(result: Promise<T>): Promise<T> {
    const group = this.#reads.begin();
    return result.finally(() => this.#reads.end(group));
  }
}
