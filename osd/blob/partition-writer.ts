/** A new partition, whose LevelDB database is still open. */
import { isDeepStrictEqual } from "node:util";
import { assert } from "../../cluster/base/assert.ts";
import { ignoreMissing } from "../../cluster/kv/durable-directory.ts";
import { type LevelStore, openLevelStore } from "../../cluster/kv/level-store.ts";
import type { NumberedBlob } from "./blob-store.ts";
import type { Usage } from "./cleanable-store.ts";
import { blobKey, putBlob } from "./kv-blob-store.ts";
import {
  closeDatabase,
  EXTENT_STORE_OPTIONS,
  listTables,
  TableScanner,
} from "./partition-files.ts";
import type { PartitionContents } from "./partition-index.ts";
import { ReadTracker } from "./read-tracker.ts";

export class PartitionWriter implements Usage {
  liveBytes = 0;
  garbageBytes = 0;
  /** The length of each live blob, by number. */
  readonly lengths = new Map<number, number>();
  readonly #deleted = new Set<number>();
  readonly #directory: string;
  readonly #database: LevelStore;
  readonly #readTracker = new ReadTracker();
  #lastWrite: Promise<void> | undefined;
  #isReadable = true;

  private constructor(directory: string, database: LevelStore) {
    this.#directory = directory;
    this.#database = database;
  }

  static async create(directory: string): Promise<PartitionWriter> {
    const database = await openLevelStore({ directory, create: true, ...EXTENT_STORE_OPTIONS });
    return new PartitionWriter(directory, database);
  }

  /** False once `finish` is about to close the database. */
  get isReadable(): boolean {
    return this.#isReadable;
  }

  read(number: number): Promise<Uint8Array | undefined> {
    const group = this.#readTracker.begin();
    return this.#database.get(blobKey(number)).finally(() => this.#readTracker.end(group));
  }

  write(blobs: readonly NumberedBlob[], options: { readonly durable: boolean }): Promise<void> {
    for (const { number, bytes } of blobs) {
      assert(!this.#deleted.has(number), "a deleted blob number was reused");
      if (!this.lengths.has(number)) this.liveBytes += bytes.byteLength;
      this.lengths.set(number, bytes.byteLength);
    }
    this.#lastWrite = this.#database.batch(blobs.map(putBlob), options);
    return this.#lastWrite;
  }

  /** Writes no tombstone, which would make LevelDB rewrite the tables. The index has the mark. */
  markDeleted(number: number): void {
    const length = this.lengths.get(number) ?? 0;
    this.lengths.delete(number);
    this.#deleted.add(number);
    this.liveBytes -= length;
    this.garbageBytes += length;
  }

  /**
   * Moves all blobs to synced tables and closes the database. Returns undefined unless the tables
   * hold exactly the blobs that were written, because LevelDB does not report a failed flush.
   */
  async finish(): Promise<PartitionContents | undefined> {
    const directory = this.#directory;
    await this.#lastWrite;
    await this.#database.flush();
    // Scan while the database still serves reads, and again only if a compaction has changed it.
    const scanned = (await ignoreMissing(listTables(directory))) ?? [];
    let contents = await new TableScanner().scan(directory, scanned).catch(() => undefined);
    this.#isReadable = false;
    await this.#readTracker.waitForEarlierReads();
    await closeDatabase(this.#database, directory);
    const tables = await listTables(directory);
    if (contents === undefined || !isDeepStrictEqual(tables, scanned))
      contents = await new TableScanner().scan(directory, tables);
    const others = contents.entries.filter(({ number }) => !this.#deleted.has(number));
    const isComplete =
      others.length === this.lengths.size &&
      others.every(({ number, length }) => this.lengths.get(number) === length);
    return isComplete ? contents : undefined;
  }

  close(): Promise<void> {
    return this.#database.close();
  }
}
