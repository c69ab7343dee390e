/**
 * The files of one snapshot. It caches their tables in pages of its own, because nothing in them
 * changes but the location of converted data.
 */

import { DamageError, FileError } from "../store/errors.ts";
import { haveSameObjects } from "../store/layers.ts";
import {
  emptyPage,
  type Page,
  type PageCache,
  type PageContents,
  PageIndex,
  setItem,
} from "../store/page-cache.ts";
import { PageLoader } from "../store/page-loader.ts";
import {
  type Extent,
  extentTable,
  inodeTable,
  inoOf,
  ROOT_INO,
  type Snapshot,
  type Table,
  type Versions,
  versionTable,
} from "../store/schema.ts";
import { CacheMiss, type ExtentKey, MetadataTransaction } from "../store/transaction.ts";
import { contains } from "../store/versions.ts";
import { WriteFence } from "../store/write-fence.ts";
import { DataObjects } from "./data-objects.ts";
import { FileReader } from "./file-reader.ts";
import type { SnapshotSource } from "./snapshot-source.ts";
import type { FileSystemOptions } from "./types.ts";

export type ViewOptions = Pick<FileSystemOptions, "layout" | "clock" | "cache" | "readAhead"> &
  Partial<Pick<FileSystemOptions, "onDamage">>;

/** Every call fails with STALE once the snapshot has been deleted. */
export class SnapshotView extends FileReader {
  readonly snapshot: Snapshot;
  readonly source: SnapshotSource;
  /** Results are valid only if `confirm` succeeds afterwards. */
  readonly tables: SnapshotTables;
  readonly #options: ViewOptions;

  /** `snapshot` must have been listed by `source`. */
  constructor(source: SnapshotSource, snapshot: Snapshot, options: ViewOptions) {
    const tables = new SnapshotTables(source, snapshot, options.cache);
    const { client } = source;
    const store = { client, transact: tables.transact, fence: new WriteFence(client, () => {}) };
    const objects = new DataObjects({ ...options, store }, `${options.layout.id}@${snapshot.id}`);
    super(tables, objects);
    this.snapshot = snapshot;
    this.source = source;
    this.tables = tables;
    this.#options = options;
  }

  /** After a deletion, versions disappear and objects are overwritten (invariant F19). */
  async confirm(): Promise<void> {
    const { id, name } = this.snapshot;
    if (!(await this.source.listSnapshots()).some((snapshot) => snapshot.id === id))
      throw new FileError("STALE", `snapshot ${name} has been deleted`);
  }

  /** The result is valid only if `confirm` succeeds afterwards. */
  readExtent(key: ExtentKey, extent: Extent): Promise<Uint8Array> {
    const range = { offset: 0, length: extent.length };
    return this.#follow(key, extent, (current) => this.objects.readData(key.ino, current, range));
  }

  /** Fails if an object of the extent is lost. */
  probeExtent(key: ExtentKey, extent: Extent): Promise<void> {
    return this.#follow(key, extent, (current) => this.objects.probe(key.ino, current));
  }

  /** Releases the cached metadata and data. */
  close(): void {
    this.tables.clear();
    this.objects.dropPrefetched();
  }

  /** Bypasses the caches, which can be older than a conversion (invariant F19). */
  protected override async reloadExtent({ ino, index }: ExtentKey): Promise<Extent | undefined> {
    await this.source.refresh();
    const { items } = await this.tables.readPage(extentTable(ino), index, index + 1);
    this.tables.clear();
    return items[0] as Extent | undefined;
  }

  /** Repeats `read` for as long as it fails because the extent has moved. */
  async #follow<T>(
    key: ExtentKey,
    extent: Extent,
    read: (extent: Extent) => Promise<T>,
  ): Promise<T> {
    try {
      return await read(extent);
    } catch (error) {
      if (!(error instanceof DamageError)) throw error;
      const current = await this.reloadExtent(key);
      if (current === undefined || haveSameObjects(extent, current)) throw error;
      return await this.#follow(key, current, read);
    }
  }

  protected async track<T>(execute: () => Promise<T>): Promise<T> {
    const [outcome] = await Promise.allSettled([execute()]);
    await this.confirm();
    if (outcome.status === "fulfilled") return outcome.value;
    if (outcome.reason instanceof DamageError)
      this.#options.onDamage?.(`snapshot ${this.snapshot.name}: ${outcome.reason.message}`);
    throw outcome.reason;
  }
}

/** Runs read-only transactions on the tables as they were when a snapshot was taken. */
class SnapshotTables {
  readonly #source: SnapshotSource;
  readonly #snapshot: Snapshot;
  readonly #cache: PageCache;
  readonly #pages: PageIndex;
  readonly #loader: PageLoader;

  constructor(source: SnapshotSource, snapshot: Snapshot, cache: PageCache) {
    this.#source = source;
    this.#snapshot = snapshot;
    this.#cache = cache;
    this.#pages = new PageIndex(cache);
    this.#loader = new PageLoader(this.#pages, async (table, from, until) => {
      const page = await this.readPage(table, from, until);
      return () => {
        if (this.#pages.fitIntoGap(table, page)) this.#pages.add(table, page);
      };
    });
  }

  readonly transact = async <T>(body: (transaction: MetadataTransaction) => T): Promise<T> => {
    const counters = { nextObject: this.#snapshot.id, ...this.#snapshot };
    const pinned: Page[] = [];
    try {
      for (;;) {
        try {
          return body(new MetadataTransaction(this.#pages, counters));
        } catch (error) {
          if (!(error instanceof CacheMiss)) throw error;
          pinned.push(await this.#loader.loadAndPin(error));
        }
      }
    } finally {
      for (const page of pinned) page.pinCount -= 1;
      this.#cache.evict();
    }
  };

  /** Reads the beginning of a range. The page is empty only if the whole range is. */
  async readPage(table: Table, from: number, until: number): Promise<PageContents> {
    const page = emptyPage(from, from);
    const add = (key: number, item: object, end?: number): void => {
      const isMarked = this.#snapshot.isIncomplete && key === ROOT_INO && table === inodeTable(key);
      if (key < page.until && contains(this.#snapshot, inoOf(table, key), item, end))
        setItem(page, key, isMarked ? { ...item, hasLostEntries: true } : item);
    };
    while (page.until < until && page.keys.length === 0) {
      // In this order, an item that is replaced meanwhile is found twice instead of never.
      const current = await this.#source.readPage(table, page.until, until);
      // If the snapshot contains a current item for every key, it contains no old version.
      const isComplete =
        current.keys.length === current.until - page.until &&
        current.keys.every((key, at) =>
          contains(this.#snapshot, inoOf(table, key), current.items[at] as object),
        );
      const old = isComplete
        ? emptyPage(page.until, current.until)
        : await this.#source.readPage(versionTable(table), page.until, current.until);
      page.until = old.until;
      for (const [position, key] of current.keys.entries())
        add(key, current.items[position] as object);
      for (const [position, key] of old.keys.entries())
        for (const { item, end } of (old.items[position] as Versions).versions) add(key, item, end);
    }
    return page;
  }

  clear(): void {
    this.#pages.clear();
  }
}
