/**
 * Writes a backup into the tables of a file system that no server has open (invariant P25).
 *
 * The walk visits inodes in ascending order, which is their order in the backup's *packs*, the remote
 * objects that hold many small items each. An entry that points to a lower number waits for the next
 * *sweep* over the numbers. Losses stay visible as the damage that `kelp check` knows.
 *
 * A load is of one of two kinds:
 * - A *whole* load fills the file system that the user gets. It recounts the links, and also loads
 *   the files that have lost their directory.
 * - A *staged* load has only `stagedPath`, and ends with a snapshot from which a server copies that
 *   path. It takes unchanged extents from the destination. As a dry run, it downloads no large extent.
 *
 * Either kind resumes an interrupted load: it repeats the walk, and skips what `#findStored` finds.
 */
import { forEachConcurrently } from "../../../cluster/base/concurrency.ts";
import { isClusterError, PgUnavailableError } from "../../../cluster/base/error.ts";
import { Heap } from "../../../cluster/base/heap.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { Semaphore } from "../../../cluster/base/waiters.ts";
import { bulkPoolOf, type FileSystemRecord } from "../../../fs/catalog/record.ts";
import { buildInode } from "../../../fs/core/inodes.ts";
import { describeInode } from "../../../fs/snapshots/files.ts";
import { countBaseBytes } from "../../../fs/store/bases.ts";
import { MIN_CODED_BYTES } from "../../../fs/store/conversion-marks.ts";
import type { MetadataStore } from "../../../fs/store/metadata-store.ts";
import { checkResult } from "../../../fs/store/objects.ts";
import * as schema from "../../../fs/store/schema.ts";
import type { ExtentKey, MetadataTransaction } from "../../../fs/store/transaction.ts";
import { nextStamp, writeSnapshots } from "../../../fs/store/versions.ts";
import { MAX_REPORTED_ITEMS, type RestoredItem } from "../../history/provider.ts";
import type { TreeItem } from "../../repository/tree.ts";
import * as format from "./format.ts";
import type { openLocalCopies } from "./local-copies.ts";

const { ROOT_INO, inodeTable } = schema;
/** The packs of this many files, and the prefetched ones, fit into the reader's cache. */
const MAX_CONCURRENT_INODES = 128;
const MAX_CONCURRENT_EXTENTS = 16;
/** Maximum entries whose inodes have yet to be visited. */
const MAX_PENDING_ENTRIES = 1 << 24;

/** An inode, and the entry that leads to it. */
interface Visit {
  readonly sweep: number;
  readonly ino: number;
  /** The directory and key of the entry. Both are 0 for the root and for orphans. */
  readonly directory: number;
  readonly key: number;
  /** The number of entries between the root and this inode. */
  readonly depth: number;
  /** The visit of `directory`. */
  readonly up?: Visit;
}

/** Why an extent is not loaded: the backup has lost it, or a dry run would have to download it. */
type Omission = "lost" | "skipped";

export interface LoadOptions {
  readonly reader: format.FileTreeReader;
  readonly nextIno: number;
  /** Loads only this path and its ancestors, as the source of a copy. */
  readonly stagedPath?: readonly schema.ByteString[] | undefined;
  /**
   * Only with `stagedPath`. Omits the extents that need a download, and stages their files as
   * changed. A dry run cannot be resumed.
   */
  readonly isDryRun?: boolean;
  /** Reads an extent from the destination. The keys are those of the entries below `stagedPath`. */
  readonly readLocal?: Awaited<ReturnType<typeof openLocalCopies>> | undefined;
  /** May throw to stop the restore. */
  onProgress(counters: schema.Counters): void;
}

type LoaderOptions = LoadOptions & { readonly layout: FileSystemRecord; readonly nowNs: bigint };

export class TreeLoader {
  readonly #store: MetadataStore;
  readonly #options: LoaderOptions;
  readonly #isResuming: boolean;
  readonly #pending = new Heap<Visit>((a, b) => (a.sweep - b.sweep || a.ino - b.ino) < 0);
  /** A bitmap of inode numbers, in words of 32 bits. */
  readonly #visited = new Map<number, number>();
  /** The further names of each file, and the subdirectories of each directory. */
  readonly #addedLinks = new Map<number, number>();
  readonly #extentSlots = new Semaphore(MAX_CONCURRENT_EXTENTS);
  readonly #losses: Visit[] = [];
  #lossCount = 0;

  constructor(store: MetadataStore, options: LoaderOptions) {
    this.#store = store;
    this.#options = options;
    this.#isResuming = store.counters.inodeCount + store.counters.usedBytes > 0;
  }

  async load() {
    const store = this.#store;
    const { stagedPath } = this.#options;
    const slots = new Semaphore(MAX_CONCURRENT_INODES);
    await forEachConcurrently(this.#walk(), slots, (task) => task());
    const { inodeCount, usedBytes } = store.counters;
    if (stagedPath) await this.#takeSnapshot();
    else
      await forEachConcurrently(this.#addedLinks, slots, ([ino, count]) =>
        this.#setLinkCount(ino, count),
      );
    const items: RestoredItem[] = [];
    for (const visit of this.#losses) {
      const path = await describeInode(store, visit.ino, visit);
      items.push({ path, outcome: "failed", bytes: 0, problem: "it is damaged in the backup" });
    }
    return { restored: inodeCount, bytes: usedBytes, failed: this.#lossCount, items };
  }

  #takeSnapshot(): Promise<void> {
    const createdMs = Number(this.#options.nowNs / 1_000_000n);
    const snapshot = { name: "staged", createdMs, isDeleting: false, ...this.#store.counters };
    return this.#transact((each) => writeSnapshots(each, [{ id: nextStamp(each), ...snapshot }]));
  }

  #setLinkCount(ino: number, addedCount: number): Promise<void> {
    return this.#transact((transaction) => {
      const inode = transaction.get(inodeTable(ino), ino);
      if (!inode) return;
      const nlink = addedCount + (inode.type === "directory" ? 2 : 1);
      transaction.put(inodeTable(ino), ino, { ...inode, nlink });
    });
  }

  /** Reads the directories, and yields the tasks that can run concurrently. */
  async *#walk(): AsyncGenerator<() => Promise<unknown>> {
    const { reader, stagedPath } = this.#options;
    this.#pending.push({ sweep: 0, ino: ROOT_INO, directory: 0, key: 0, depth: 0 });
    while (this.#pending.size > 0) {
      const visit = this.#pending.pop() as Visit;
      const item = await reader.items.get(format.formatKey(visit.ino));
      const isFirst = this.#markVisited(visit.ino);
      if (item === undefined || item.flaw) this.#addLoss(visit);
      else if (format.isDirectoryItem(item)) {
        format.checkSaved(isFirst, visit.ino);
        this.#addLink(visit.directory);
        yield* this.#loadDirectory(visit, item);
      } else if (isFirst) yield () => this.#loadFile(visit, item);
      else this.#addLink(visit.ino);
    }
    if (this.#lossCount > 0 && !stagedPath) yield* this.#walkOrphans();
  }

  /** The files below a lost directory become orphans, which a repair moves to lost+found. */
  async *#walkOrphans(): AsyncGenerator<() => Promise<unknown>> {
    for await (const leaf of this.#options.reader.items.scan())
      for (const item of leaf) {
        const { ino, index } = format.parseKey(item.key);
        if (item.flaw || index !== undefined) continue;
        const isFirst = this.#markVisited(ino);
        if (!isFirst) continue;
        const visit = { sweep: 0, ino, directory: 0, key: 0, depth: 0 };
        if (format.isDirectoryItem(item)) yield* this.#loadDirectory(visit, item);
        else yield () => this.#loadFile(visit, item);
      }
  }

  /** Queues the directory's children, and yields the tasks that write its entries and its inode. */
  async *#loadDirectory(visit: Visit, item: TreeItem) {
    const { reader, stagedPath, nextIno } = this.#options;
    const directory = visit.ino;
    const saved = await reader.readInode(item);
    if (saved === undefined) return this.#addLoss(visit);
    // An ancestor of the staged path gets only the entry that leads to that path.
    const onlyName = stagedPath?.[visit.depth];
    // `#walkOrphans` finds the children of an orphan by itself.
    const isReachable = visit.directory > 0 || directory === ROOT_INO;
    let missingCount = saved.inode.size;
    let loadedCount = 0;
    for await (const page of reader.listEntries(saved)) {
      const wanted = page.filter(({ entry }) => onlyName === undefined || entry.name === onlyName);
      missingCount -= page.length;
      loadedCount += wanted.length;
      for (const { key, entry } of wanted) {
        const { ino } = entry;
        const sweep = ino < directory ? visit.sweep + 1 : visit.sweep;
        format.checkSaved(ino < nextIno && this.#pending.size < MAX_PENDING_ENTRIES, directory);
        if (isReachable)
          this.#pending.push({ sweep, ino, directory, key, depth: visit.depth + 1, up: visit });
      }
      yield () =>
        this.#transact((transaction) => {
          for (const { key, entry } of wanted)
            transaction.put(schema.entryTable(directory), key, entry);
        });
    }
    if (missingCount > 0) this.#addLoss(visit);
    // Without the mark, a copy would take the lost names for files that it has to delete.
    const hasLostEntries = stagedPath && missingCount > 0 ? true : undefined;
    const size = onlyName === undefined ? saved.inode.size : loadedCount;
    const parent = visit.directory || ROOT_INO;
    yield () => this.#putInode(visit, saved, { size, parent, hasLostEntries });
  }

  async #loadFile(visit: Visit, item: TreeItem): Promise<void> {
    const { reader, nowNs } = this.#options;
    const { ino } = visit;
    format.checkSaved(ino !== ROOT_INO, ino);
    const stored = await this.#findStored(inodeTable(ino), ino);
    // The inode is written after its extents, so a stored one needs no more work unless some were lost.
    if (stored && !stored.hasLostExtents) return;
    const saved = await reader.readInode(item);
    if (saved === undefined) return this.#addLoss(visit);
    // The one extent of a small file has been read with its inode. It gets a slot of its own, so
    // that small files are not held to the limit on downloads.
    const isInline = saved.contents.length > 0;
    const slots = isInline ? new Semaphore(1) : this.#extentSlots;
    let usedBytes = 0;
    let hasLostExtents: true | undefined;
    let { size, mtimeNs } = saved.inode;
    await forEachConcurrently(reader.listExtents(saved), slots, async (part) => {
      if (part === undefined) {
        hasLostExtents = true;
        return;
      }
      const outcome = await this.#loadExtent(visit, part);
      if (outcome === "lost") hasLostExtents = true;
      else usedBytes += part.length;
      // With another mtime, the copier reports the file as changed without reading it.
      if (outcome === "skipped") mtimeNs = nowNs;
    });
    if (hasLostExtents) this.#addLoss(visit);
    await this.#putInode(visit, saved, { size, mtimeNs, usedBytes, hasLostExtents });
  }

  async #readExtent(visit: Visit, part: format.SavedPart): Promise<Uint8Array | Omission> {
    const { stagedPath, readLocal, isDryRun } = this.#options;
    const { index, length, digest } = part;
    // An extent without a digest is in a pack, so even a dry run reads it.
    if (stagedPath && digest) {
      const keys = listEntryKeys(visit).slice(stagedPath.length);
      // Damage in the destination must not prevent its restore.
      const local = await readLocal?.(keys, index, digest).catch(() => {});
      if (local && local.length === length) return local;
      if (isDryRun) return "skipped";
    }
    return (await part.read()) ?? "lost";
  }

  async #loadExtent(visit: Visit, part: format.SavedPart): Promise<"loaded" | Omission> {
    const { ino } = visit;
    const { index } = part;
    const store = this.#store;
    const { layout, onProgress } = this.#options;
    onProgress(store.counters);
    if (await this.#findStored(schema.extentTable(ino), index)) return "loaded";
    const data = await this.#readExtent(visit, part);
    if (data === "lost" || data === "skipped") return data;
    const isCoded = bulkPoolOf(layout) !== layout.dataPool && data.length >= MIN_CODED_BYTES;
    try {
      await this.#storeExtent({ ino, index }, data, isCoded ? layout.bulkPool : undefined);
    } catch (error) {
      if (!isClusterError(error, "PG_READ_ONLY")) throw error;
      // The server converts this extent later.
      await this.#storeExtent({ ino, index }, data, undefined);
    }
    return "loaded";
  }

  /**
   * Stores the data as a base in `pool`, or else as a data object. Reserves the object first, so that
   * the next server deletes it after a crash (invariant F4).
   */
  async #storeExtent({ ino, index }: ExtentKey, data: Uint8Array, pool: PoolId | undefined) {
    const { length } = data;
    const object = await this.#transact((transaction) => {
      const number = nextStamp(transaction);
      transaction.put(schema.RESERVED_TABLE, number, { pool });
      return number;
    });
    const address = schema.forkAddress(this.#options.layout, { object, pool });
    checkResult(
      await this.#store.client.operate(address, [{ type: "writeFull", length }], { data }),
    );
    const base = pool === undefined ? undefined : { pool, object, size: length, owner: ino };
    await this.#transact((transaction) => {
      const layers = base && { base, patch: "" };
      transaction.delete(schema.RESERVED_TABLE, object);
      transaction.put(schema.extentTable(ino), index, { object, length, layers });
      transaction.counters.usedBytes += length;
      if (base !== undefined) countBaseBytes(transaction.counters, base.pool, length);
    });
  }

  async #putInode(visit: Visit, saved: format.SavedInode, fields: Partial<schema.Inode>) {
    const { nowNs: ctimeNs, stagedPath, onProgress } = this.#options;
    const { ino, atimeNs, mtimeNs, xattrBytes, nlink } = saved.inode;
    const inode = buildInode(ino, saved.inode, ctimeNs);
    const lastEntry = visit.directory > 0 ? visit : undefined;
    Object.assign(inode, { atimeNs, mtimeNs, ctimeNs, xattrBytes, lastEntry }, fields);
    // A staged load keeps the saved link count: the copy must know of links outside the path.
    if (stagedPath) Object.assign(inode, { nlink });
    if (ino === ROOT_INO) Object.assign(inode, { generation: undefined });
    onProgress(this.#store.counters);
    const stored = await this.#findStored(inodeTable(ino), ino);
    await this.#transact((transaction) => {
      transaction.put(inodeTable(ino), ino, inode);
      if (stored) return;
      for (const xattr of saved.xattrs)
        transaction.put(schema.xattrTable(ino), nextStamp(transaction), xattr);
      transaction.counters.inodeCount += 1;
      transaction.counters.usedBytes += xattrBytes ?? 0;
    });
  }

  /** Retries while the store refuses changes, as it does while a slow shard lags behind. */
  async #transact<T>(body: (transaction: MetadataTransaction) => T): Promise<T> {
    for (;;) {
      try {
        return await this.#store.transact(body);
      } catch (error) {
        if (!(error instanceof PgUnavailableError)) throw error;
        this.#options.onProgress(this.#store.counters);
        await error.untilAvailable();
      }
    }
  }

  /** Returns the item that an interrupted restore has stored. */
  #findStored<Item extends object>(table: schema.Table<Item>, key: number) {
    if (!this.#isResuming) return undefined;
    return this.#transact((each) => each.get(table, key));
  }

  /** Returns false if the inode has been visited before. */
  #markVisited(ino: number): boolean {
    format.checkSaved(ino >= ROOT_INO && ino < this.#options.nextIno, ino);
    const word = Math.floor(ino / 32);
    const bit = 1 << (ino % 32);
    const bits = this.#visited.get(word) ?? 0;
    this.#visited.set(word, bits | bit);
    return (bits & bit) === 0;
  }

  #addLink(ino: number): void {
    this.#addedLinks.set(ino, (this.#addedLinks.get(ino) ?? 0) + 1);
  }

  #addLoss(visit: Visit): void {
    this.#lossCount += 1;
    if (this.#losses.length < MAX_REPORTED_ITEMS) this.#losses.push(visit);
  }
}

/** Returns the keys of the entries that lead from the root to the visited inode. */
function listEntryKeys(visit: Visit): number[] {
  const keys: number[] = [];
  for (let at = visit; at.up; at = at.up) keys.push(at.key);
  return keys.reverse();
}
