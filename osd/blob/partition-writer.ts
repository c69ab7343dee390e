/** Writers of a partition that is not sealed yet. See also bulk-writer.ts. */
import { assert } from "../../cluster/base/assert.ts";
import { type LevelStore, openLevelStore } from "../../cluster/kv/level-store.ts";
import { type BlobSlice, type NumberedBlob, sliceBlob } from "./blob-store.ts";
import { blobKey, putBlob } from "./kv-blob-store.ts";
import {
  closeDatabase,
  EXTENT_STORE_OPTIONS,
  listTables,
  TableScanner,
} from "./partition-files.ts";
import type { PartitionContents } from "./partition-index.ts";
import { ReadTracker } from "./read-tracker.ts";
import type { Usage } from "./usage-table.ts";

export abstract class PartitionWriter implements Usage {
  liveBytes = 0;
  garbageBytes = 0;
  /** False once `finish` no longer allows reads. */
  isReadable = true;
  /** The length of each live blob, by number. */
  readonly lengths = new Map<number, number>();
  protected readonly deleted = new Set<number>();

  write(blobs: readonly NumberedBlob[], options: { readonly durable: boolean }): Promise<void> {
    for (const { number, bytes } of blobs) {
      assert(!this.deleted.has(number), "a deleted blob number was reused");
      if (!this.lengths.has(number)) this.liveBytes += bytes.byteLength;
      this.lengths.set(number, bytes.byteLength);
    }
    return this.store(blobs, options.durable);
  }

  /** Writes no tombstone, which would make LevelDB rewrite the tables. The index has the mark. */
  markDeleted(number: number): void {
    const length = this.lengths.get(number) ?? 0;
    this.lengths.delete(number);
    this.deleted.add(number);
    this.liveBytes -= length;
    this.garbageBytes += length;
  }

  abstract read(number: number, slice?: BlobSlice): Promise<Uint8Array | undefined>;
  /** Leaves a closed database with all blobs in synced tables, or returns undefined. */
  abstract finish(): Promise<PartitionContents | undefined>;
  abstract close(): Promise<void>;
  protected abstract store(blobs: readonly NumberedBlob[], durable: boolean): Promise<void>;
}

/** Writes through LevelDB's log, until the cluster has the feature "bulk-load". */
export class LegacyWriter extends PartitionWriter {
  readonly #database: LevelStore;
  readonly #readTracker = new ReadTracker();
  #lastWrite: Promise<void> | undefined;

  private constructor(database: LevelStore) {
    super();
    this.#database = database;
  }

  static async create(directory: string): Promise<LegacyWriter> {
    const database = await openLevelStore({ directory, create: true, ...EXTENT_STORE_OPTIONS });
    return new LegacyWriter(database);
  }

  async read(number: number, slice?: BlobSlice): Promise<Uint8Array | undefined> {
    const group = this.#readTracker.begin();
    const reading = this.#database.get(blobKey(number));
    return sliceBlob(await reading.finally(() => this.#readTracker.end(group)), slice);
  }

  protected store(blobs: readonly NumberedBlob[], durable: boolean): Promise<void> {
    this.#lastWrite = this.#database.batch(blobs.map(putBlob), { durable });
    return this.#lastWrite;
  }

  /** Checks the contents of the tables, because LevelDB does not report a failed flush. */
  async finish(): Promise<PartitionContents | undefined> {
    const { directory } = this.#database;
    await this.#lastWrite;
    await this.#database.flush();
    this.isReadable = false;
    await this.#readTracker.waitForEarlierReads();
    await closeDatabase(this.#database, directory);
    const contents = await new TableScanner().scan(directory, await listTables(directory));
    const others = contents.entries.filter(({ number }) => !this.deleted.has(number));
    const isComplete =
      others.length === this.lengths.size &&
      others.every(({ number, length }) => this.lengths.get(number) === length);
    return isComplete ? contents : undefined;
  }

  close(): Promise<void> {
    return this.#database.close();
  }
}
