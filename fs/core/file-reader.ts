/** The read-only operations, which a file system shares with its snapshots. */
import { type ByteRange, splitRange } from "../../client/striping.ts";
import { forEachConcurrently, waitForAll } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { DamageError, FileError } from "../store/errors.ts";
import { haveSameObjects } from "../store/layers.ts";
import type { MetadataStore } from "../store/metadata-store.ts";
import {
  type Extent,
  extentTable,
  type Inode,
  type InodeId,
  OBJECT_SIZE,
  type Xattr,
} from "../store/schema.ts";
import type { ExtentKey, MetadataTransaction } from "../store/transaction.ts";
import type { DataObjects } from "./data-objects.ts";
import { findSlot, listEntries, type Slot } from "./directories.ts";
import { findExtent, seekExtents } from "./extents.ts";
import { findInode, requireInode } from "./inodes.ts";
import { checkDataAccess, checkPermission, EXECUTE, permissionsOf, READ } from "./permissions.ts";
import type {
  Caller,
  Listing,
  ListOptions,
  Location,
  ReadResult,
  SeekResult,
  SeekTarget,
  SnapshotExtent,
} from "./types.ts";
import { listXattrs } from "./xattrs.ts";

/** Maximum inodes that a listing loads at a time. A shared limit would let one PG stall them all. */
const MAX_CONCURRENT_LOADS = 16;

export abstract class FileReader {
  readonly #store: Pick<MetadataStore, "transact">;
  protected readonly objects: DataObjects;

  protected constructor(store: Pick<MetadataStore, "transact">, objects: DataObjects) {
    this.#store = store;
    this.objects = objects;
  }

  getAttributes(ino: number): Promise<Inode> {
    return this.query((transaction) => this.present(requireInode(transaction, ino)));
  }

  /**
   * Fails with STALE if the number belongs to another file, or still can (invariant F15). A removed
   * file passes, so that a retransmitted call gets its saved reply.
   */
  checkGeneration({ ino, generation }: InodeId): Promise<void> {
    const check = (transaction: MetadataTransaction): void => {
      const inode = findInode(transaction, ino);
      if (inode ? inode.generation !== generation : ino >= transaction.counters.nextIno)
        throw new FileError("STALE", `inode ${ino} of this generation does not exist`);
      // A generation never changes, so the result need not wait for the journal.
      transaction.dependOnlyOn(0);
    };
    return this.track(() => this.#store.transact(check), 0);
  }

  lookup(caller: Caller, location: Location): Promise<Pick<Slot, "directory" | "inode">> {
    return this.query((transaction) => {
      const { directory, inode } = findSlot(transaction, caller, location);
      return { directory, inode: inode && this.present(inode) };
    });
  }

  list(caller: Caller, ino: number, options: ListOptions): Promise<Listing> {
    return this.track(() => this.#list(caller, ino, options));
  }

  read(caller: Caller, ino: number, range: ByteRange): Promise<ReadResult> {
    return this.track(() => this.#read(caller, ino, range));
  }

  findExtent(ino: number, offset: number) {
    return this.query((each) => each.get(extentTable(ino), Math.floor(offset / OBJECT_SIZE)));
  }

  /** Whether the file has the stored blocks of a snapshot's extent, at the same offset. */
  async sharesExtent(ino: number, { index, extent }: SnapshotExtent): Promise<boolean> {
    const own = await this.findExtent(ino, index * OBJECT_SIZE);
    return own !== undefined && (await this.objects.haveSameBlocks(own, extent));
  }

  /** Finds the next data or hole. Returns undefined where lseek(2) fails with ENXIO. */
  seek(
    caller: Caller,
    ino: number,
    start: number,
    target: SeekTarget,
  ): Promise<SeekResult | undefined> {
    return this.track(async () => {
      for (let from = start; ;) {
        const { size, offset, isFinal } = await this.#store.transact((transaction) => {
          const inode = requireInode(transaction, ino);
          const { size } = inode;
          checkDataAccess(caller, inode, "read");
          if (from >= size) return { size, offset: size, isFinal: true };
          return { size, ...seekExtents(transaction, inode, from, target) };
        });
        if ((target === "data" ? offset : start) >= size) return undefined;
        if (isFinal) return { offset, isEnd: offset === size };
        from = offset;
      }
    });
  }

  /** Returns the extended attributes. Their keys ascend, and can serve as cookies. */
  readXattrs(caller: Caller, ino: number): Promise<{ key: number; item: Xattr }[]> {
    return this.query((transaction) => {
      const inode = requireInode(transaction, ino);
      checkPermission(caller, inode, READ);
      return listXattrs(transaction, inode);
    });
  }

  /** Encloses every operation. `callCount` is 0 for one that only prepares a call. */
  protected abstract track<T>(execute: () => Promise<T>, callCount?: number): Promise<T>;

  /** Returns a stored inode as clients see it. Call this in the transaction that read the inode. */
  protected present(inode: Inode): Inode {
    return inode;
  }

  /** Looks up an extent again, after one of its objects has turned out to be missing. */
  protected reloadExtent({ ino, index }: ExtentKey): Promise<Extent | undefined> {
    return this.#store.transact((transaction) => transaction.get(extentTable(ino), index));
  }

  protected query<T>(body: (transaction: MetadataTransaction) => T): Promise<T> {
    return this.track(() => this.#store.transact(body));
  }

  async #list(caller: Caller, ino: number, options: ListOptions): Promise<Listing> {
    const listing = await this.#store.transact((transaction) =>
      listEntries(transaction, caller, ino, options),
    );
    if (!options.withInodes || !(permissionsOf(caller, listing.directory) & EXECUTE))
      return listing;
    // One transaction would load the uncached inodes one after another.
    const entries = [...listing.entries];
    const slots = new Semaphore(MAX_CONCURRENT_LOADS);
    await forEachConcurrently(entries.entries(), slots, async ([position, entry]) => {
      try {
        const inode = await this.#store.transact((transaction) => {
          const stored = findInode(transaction, entry.ino);
          return stored && this.present(stored);
        });
        entries[position] = { inode, ...entry };
      } catch (error) {
        // A damaged inode is listed without attributes, so that its siblings remain accessible.
        if (!(error instanceof DamageError)) throw error;
      }
    });
    return { ...listing, entries };
  }

  async #read(caller: Caller, ino: number, range: ByteRange): Promise<ReadResult> {
    const { offset } = range;
    const locate = (transaction: MetadataTransaction) => {
      const inode = requireInode(transaction, ino);
      checkDataAccess(caller, inode, "read");
      const length = Math.max(0, Math.min(range.length, inode.size - offset));
      const ranges = [...splitRange({ offset, length }, OBJECT_SIZE)];
      const extents = ranges.map(({ index, offset, length }) =>
        findExtent(transaction, inode, index, offset + length),
      );
      const isEnd = offset + length >= inode.size;
      return { inode: this.present(inode), length, isEnd, ranges, extents };
    };
    const { inode, length, isEnd, ranges, extents } = await this.#store.transact(locate);
    const reads = ranges.map((part, position) => this.objects.read(ino, extents[position], part));
    if (length > 0 && length < inode.size) this.objects.readAhead(ino, { offset, length });
    try {
      const parts = (await waitForAll(reads)).flat();
      return { inode, parts, length, isEnd };
    } catch (error) {
      if (!(error instanceof DamageError)) throw error;
      // A write or a conversion may have replaced an object, after which that can be deleted.
      const current = await waitForAll(
        ranges.map(({ index }) => this.reloadExtent({ ino, index })),
      );
      if (extents.every((old, position) => haveSameObjects(old, current[position]))) throw error;
      return await this.#read(caller, ino, range);
    }
  }
}
