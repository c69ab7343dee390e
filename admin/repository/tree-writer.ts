/**
 * Writes a tree (see tree.ts) by merging the items of the "source", a live bucket or file system,
 * with those of the "base", the previous backup. Memory use is bounded.
 *
 * - A leaf whose key range has the same version in the source is "taken over": the new tree refers
 *   to it without reading it (invariant P28).
 * - In other leaves, an item with the same key and value keeps its blob.
 * - A blob that is lost, or is in a sparse or scattered pack (see chunk-heap.ts and
 *   leaf-summary.ts), is read from the source again. Repair and repacking therefore download no
 *   blobs.
 *
 * An item can have "children", such as the extents of a file. They are the items whose keys start
 * with its key, and are unrelated to the children of a B-tree node.
 */
import { assert } from "../../cluster/base/assert.ts";
import { equalBytes } from "../../cluster/base/bytes.ts";
import type { ByteString } from "../../fs/store/schema.ts";
import type { BaseCursor, IntactLeaf } from "./base-cursor.ts";
import type { ChunkHeap } from "./chunk-heap.ts";
import { createGap, type KeyRange, type Leaf, MIN_UNPACKED_BYTES, type TreeItem } from "./tree.ts";
import { MIN_NODE_ITEMS, TreeBuilder } from "./tree-builder.ts";

const MAX_BLOB_BYTES = 3 << 20;
const MAX_READS = 64;
const MAX_READ_BYTES = 24 << 20;
const MAX_QUEUED_ITEMS = 4_096;
/** Bounds the index entries in memory. */
const MAX_SLICE_CHUNKS = 1 << 16;

/** Batches of items, in ascending order of key. */
type SourceItems = AsyncIterable<readonly SourceItem[]> | Iterable<readonly SourceItem[]>;

export interface SourceItem {
  readonly key: ByteString;
  /** Not empty. Within one scope, an equal value must imply an equal blob and equal children. */
  readonly value: Uint8Array;
  /** Whether the blob and the children that were saved with another value are still valid. */
  readonly isEquivalent?: ((oldValue: Uint8Array) => boolean) | undefined;
  /** The approximate size of the blob. */
  readonly size?: number;
  /** Returns the blob, which is not empty, or undefined if it is damaged in the cluster. */
  readonly read?: (() => Promise<Uint8Array | undefined>) | undefined;
  /** Lists the item's children, and may omit those before `from`. A child cannot have children. */
  readonly listChildren?: ((from: ByteString) => SourceItems) | undefined;
}

export interface TreeSource {
  /** Values and versions are comparable only between backups with the same scope (invariant P10). */
  readonly scope: string;
  /** Describes the bucket or file system itself. */
  readonly header: Uint8Array;
  /**
   * Lists the items other than children, starting at `from` or earlier. If `from` is the key of a
   * child, the listing must include its parent.
   */
  listItems(from: ByteString): SourceItems;
  /** Whether a key belongs to a child. Required if any item has children. */
  readonly isChild?: ((key: ByteString) => boolean) | undefined;
  /**
   * Returns the version of a key range, or undefined if it is unknown. Two sources with equal
   * versions have the same items in that range, and the same parent if it starts among children.
   *
   * The writer asks in roughly ascending order, from a few hundred leaves before it lists the range
   * until just after. Listing a range may make its version unknown, so the writer stores only the
   * answer that it gets after the listing.
   */
  readonly readVersion?: ((range: KeyRange) => Promise<string | undefined>) | undefined;
  readonly census?: Census;
}

/**
 * Lets a source detect lost items by their total number. The source cannot count them itself,
 * because it does not list the leaves that are taken over.
 */
export interface Census {
  isCounted(key: ByteString): boolean;
  /** Receives the count of the complete tree. Returns a flawed last item if that is too low. */
  findLoss(count: number): Promise<TreeItem | undefined>;
}

/** A long backup is a sequence of slices, each of which but the last is stored as a partial backup. */
export interface Slice {
  /** Where this slice starts. Earlier slices of the same run have written the keys before it. */
  readonly from: ByteString;
  /** Receives the size of the blobs so far. Returns true to end the slice, or throws to abandon it. */
  isOver(doneBytes: number): boolean;
  /** Whether the leaf with this first key is compared even if its version is the same. */
  isComparisonDue(key: ByteString): boolean;
}

/** A blob that is being read from the source. `old` is the base's item with the same key. */
interface BlobLoad {
  readonly data: Promise<Uint8Array | undefined>;
  readonly size: number;
  readonly old: TreeItem | undefined;
}

interface QueuedItem {
  readonly item: TreeItem;
  readonly load?: BlobLoad | undefined;
  /** Set if `item` refers to a whole leaf. */
  readonly leaf?: IntactLeaf;
}

/**
 * The reason to abandon a listing of the source. The tree is complete up to `key`, or to the end if
 * that is undefined. Either the slice has ended, or leaves were taken over and a new listing must
 * start at `key`.
 *
 * A method that returns `Stop | undefined` returns undefined if the listing can go on.
 */
interface Stop {
  readonly key: ByteString | undefined;
  readonly endsSlice?: boolean;
}

export class TreeWriter {
  readonly #heap: ChunkHeap;
  readonly #base: BaseCursor;
  readonly #source: TreeSource;
  readonly #slice: Slice;
  readonly #builder: TreeBuilder;
  /** Items wait here, in order of key, so that their blobs can be read concurrently. */
  readonly #queue: QueuedItem[] = [];
  readonly #reads = { count: 0, bytes: 0 };
  #lastKey: ByteString | undefined;
  #itemsSinceLeaf = 0;
  /** Once the slice has ended, the items from this key onwards come from the base alone. */
  #resumeKey: ByteString | undefined;

  constructor(heap: ChunkHeap, base: BaseCursor, source: TreeSource, slice: Slice) {
    this.#heap = heap;
    this.#base = base;
    this.#source = source;
    this.#slice = slice;
    this.#builder = new TreeBuilder({
      heap,
      findNode: (digest) => base.nodes.get(digest),
      getToken: (range) => this.#getToken(range),
      isCounted: (key) => source.census?.isCounted(key) ?? false,
    });
  }

  /**
   * Writes one slice. `resumeKey` in the result is where the next slice starts, or undefined if the
   * tree is complete. Without `readsSource`, this only copies the base without its references to
   * lost chunks, and the result is always partial.
   */
  async write(readsSource: boolean) {
    const { from } = this.#slice;
    try {
      await this.#base.skipLeaf(); // The first call only loads `nextLeaf`.
      await this.#keepUntil(from);
      this.#resumeKey = readsSource ? await this.#mergeChanges(from) : from;
      if (this.#resumeKey !== undefined) await this.#keepUntil(undefined);
      while (this.#queue.length > 0) await this.#dequeue();
      if (this.#resumeKey === undefined) await this.#addLoss();
      const root = await this.#builder.finish();
      const pages = await this.#heap.writeIndexes();
      return { resumeKey: this.#resumeKey, pages, ...root, ...this.#builder.totals };
    } finally {
      const loads = this.#queue.map(({ load }) => load?.data);
      await Promise.allSettled([this.#heap.settle(), this.#base.settle(), ...loads]);
    }
  }

  async #addLoss(): Promise<void> {
    const item = await this.#source.census?.findLoss(this.#builder.count);
    if (item !== undefined) await this.#enqueue({ item });
  }

  /**
   * Merges the source from `from` onwards. Returns the key at which the slice has ended, or
   * undefined if the source is exhausted. The base's remaining items are then dropped.
   */
  async #mergeChanges(from: ByteString): Promise<ByteString | undefined> {
    let stop: Stop | undefined = (await this.#skipUnchanged()) ?? { key: from };
    const source = this.#source;
    // The listing starts again after each run of leaves that was taken over.
    while (stop?.key !== undefined && !stop.endsSlice) {
      const key: ByteString = stop.key;
      stop = await this.#merge(source.listItems(key), key, source.isChild?.(key));
    }
    return stop?.key;
  }

  /**
   * Merges one listing, and skips its items before `from`, which the tree already has.
   *
   * `needsParent` means that the tree has the parent of `from`, but only some of its children. If
   * the source no longer lists that parent, this adds a gap, so that later backups do not reuse
   * those children as if they were complete (invariant P20).
   */
  async #merge(
    items: SourceItems,
    from: ByteString,
    needsParent = false,
  ): Promise<Stop | undefined> {
    for await (const batch of items) {
      for (const item of batch) {
        const isParent = item.listChildren !== undefined && from.startsWith(item.key);
        const isWritten = item.key < from;
        if (isWritten && !isParent) continue;
        if (needsParent && !isParent) await this.#enqueue({ item: createGap(from) });
        needsParent = false;
        const stop = isWritten ? await this.#keepChildren(item, from) : await this.#mergeItem(item);
        if (stop !== undefined) return stop;
      }
    }
    if (needsParent) await this.#enqueue({ item: createGap(from) });
    return undefined;
  }

  /** Adds one item of the source and its children, or ends the slice at that item. */
  async #mergeItem(item: SourceItem): Promise<Stop | undefined> {
    const { key, value, read, size = 0 } = item;
    const base = this.#base;
    const stop = await this.#dropBefore(key);
    if (stop !== undefined) return stop;
    const old = base.item?.key === key ? base.item : undefined;
    if (old !== undefined) base.advance();
    const isFull = this.#heap.addedChunks >= MAX_SLICE_CHUNKS;
    const isOver = this.#slice.isOver(this.#builder.totals.size);
    const hasAdvanced = key > this.#slice.from;
    // A slice never ends at its first key, so that every slice makes progress.
    if ((isOver || isFull) && hasAdvanced) {
      // Mark the end of the slice with a stale item. If it is among children, it also keeps their
      // unfinished list from being reused (invariant P20).
      this.#resumeKey = key;
      await this.#enqueue({ item: { ...(old ?? createGap(key)), flaw: "stale" } });
      return { key, endsSlice: true };
    }
    if (old !== undefined && base.isReusable(old) && isUnchanged(item, old)) {
      await this.#enqueue({ item: { ...old, value } });
      if (item.listChildren === undefined) return undefined;
      return await this.#keepChildren(item, key);
    }
    const data = read?.();
    data?.catch(() => {}); // Rethrown when the item leaves the queue.
    await this.#enqueue({ item: { key, value }, load: data && { data, size, old } });
    base.replace(key);
    if (item.listChildren === undefined) return undefined;
    return await this.#merge(item.listChildren(key), key);
  }

  /**
   * Keeps the base's children of an unchanged item. From the first child that is not reusable, it
   * lists them from the source instead.
   */
  async #keepChildren(parent: SourceItem, from: ByteString): Promise<Stop | undefined> {
    const base = this.#base;
    for (;;) {
      const nextLeafHasChildren = base.nextLeaf?.from?.startsWith(parent.key);
      if (base.item === undefined && nextLeafHasChildren) {
        const stop = await this.#skipUnchanged();
        if (stop !== undefined) return stop;
      }
      const child = base.item;
      if (child === undefined || !child.key.startsWith(parent.key)) return undefined;
      if (!base.isReusable(child)) break;
      await this.#enqueue({ item: child });
      base.advance();
    }
    base.replace(parent.key);
    const afterKept = `${this.#lastKey}\0`;
    const next = afterKept > from ? afterKept : from;
    return await this.#merge(parent.listChildren?.(next) ?? [], next);
  }

  /**
   * Drops the base's items before `key`, which the source no longer has. Returns a Stop if it has
   * taken over unchanged leaves on the way.
   */
  async #dropBefore(key: ByteString): Promise<Stop | undefined> {
    const base = this.#base;
    for (;;) {
      const { item, nextLeaf } = base;
      if (item !== undefined) {
        if (item.key >= key) return undefined;
        base.replace(item.key);
        base.advance();
        continue;
      }
      if (nextLeaf === undefined || (nextLeaf.from ?? "") > key) return undefined;
      const stop = await this.#skipUnchanged();
      if (stop !== undefined) return stop;
    }
  }

  /**
   * If the base's open leaf is exhausted, takes over the following leaves while they are unchanged,
   * and opens the first other one. Returns a Stop if it has taken over any.
   */
  async #skipUnchanged(): Promise<Stop | undefined> {
    const base = this.#base;
    let stop: Stop | undefined;
    while (base.item === undefined && base.nextLeaf !== undefined) {
      const { until } = base.nextLeaf;
      const leaf = await this.#findUnchanged(base.nextLeaf, this.#lastKey === undefined);
      await base.prefetch(async (later) => (await this.#findUnchanged(later)) !== undefined);
      // Open even an unchanged leaf if only a few items precede it, so that the two are merged.
      // Deletions would otherwise leave ever smaller leaves.
      const followsSmall = this.#itemsSinceLeaf > 0 && this.#itemsSinceLeaf < MIN_NODE_ITEMS;
      if (leaf === undefined || followsSmall) {
        await base.openLeaf();
        continue;
      }
      await this.#keepLeaf(leaf);
      // Ignore the result, because skipping is fast. The call reports progress, and throws on
      // cancellation.
      this.#slice.isOver(this.#builder.totals.size);
      stop = { key: until };
    }
    return stop;
  }

  /** Returns the leaf if the new tree can take it over. The range of the first leaf has no start. */
  async #findUnchanged(candidate: Leaf, isFirst = false): Promise<IntactLeaf | undefined> {
    const leaf = this.#base.findIntactLeaf(candidate);
    if (leaf?.summary.token === undefined || leaf.needsRepacking) return undefined;
    const { key } = leaf.item;
    if (this.#base.isReplaced(key) || this.#slice.isComparisonDue(key)) return undefined;
    const token = await this.#getToken({ from: isFirst ? undefined : key, until: candidate.until });
    return token === leaf.summary.token ? leaf : undefined;
  }

  /**
   * Returns `LeafSummary.token` for a range, or undefined if it cannot be proven unchanged later.
   */
  async #getToken(range: KeyRange): Promise<string | undefined> {
    const { from, until } = range;
    const resumeKey = this.#resumeKey;
    // The items from `resumeKey` onwards have not been compared with the source (invariant P28).
    if (resumeKey !== undefined && (until === undefined || until > resumeKey)) return undefined;
    const version = await this.#source.readVersion?.(range);
    if (version === undefined) return undefined;
    return this.#heap.digest(JSON.stringify([from, until, version]));
  }

  /** Keeps the base's items before `until`, or all the rest, whether or not they have changed. */
  async #keepUntil(until: ByteString | undefined): Promise<void> {
    const isBefore = (key: ByteString) => until === undefined || key < until;
    const endsInTime = (leaf: Leaf) => {
      if (until === undefined) return true;
      return leaf.until !== undefined && leaf.until <= until;
    };
    const base = this.#base;
    for (;;) {
      const { item, nextLeaf } = base;
      if (item !== undefined) {
        if (!isBefore(item.key)) return;
        await this.#enqueue({ item });
        base.advance();
        continue;
      }
      if (nextLeaf === undefined || !isBefore(nextLeaf.from ?? "")) return;
      const leaf = endsInTime(nextLeaf) ? base.findIntactLeaf(nextLeaf) : undefined;
      if (leaf === undefined) await base.openLeaf();
      else await this.#keepLeaf(leaf);
    }
  }

  async #keepLeaf(leaf: IntactLeaf): Promise<void> {
    await this.#enqueue({ item: leaf.item, leaf });
    this.#itemsSinceLeaf = 0;
    await this.#base.skipLeaf();
  }

  async #enqueue(queued: QueuedItem): Promise<void> {
    const { item, load } = queued;
    assert(this.#lastKey === undefined || this.#lastKey < item.key, "items must be in order");
    this.#lastKey = item.key;
    this.#itemsSinceLeaf += 1;
    if (load === undefined && this.#queue.length === 0) return await this.#addToBuilder(queued);
    this.#queue.push(queued);
    if (load !== undefined) {
      this.#reads.count += 1;
      this.#reads.bytes += load.size;
    }
    while (this.#isQueueFull()) await this.#dequeue();
  }

  #isQueueFull(): boolean {
    const { count, bytes } = this.#reads;
    return count >= MAX_READS || bytes >= MAX_READ_BYTES || this.#queue.length >= MAX_QUEUED_ITEMS;
  }

  #dequeue(): Promise<void> {
    return this.#addToBuilder(this.#queue.shift() as QueuedItem);
  }

  async #addToBuilder({ item, load, leaf }: QueuedItem): Promise<void> {
    if (leaf !== undefined) await this.#builder.addLeaf(leaf);
    else if (load === undefined) await this.#builder.addItem(item);
    else await this.#builder.addItem(await this.#storeBlob(item, load));
  }

  async #storeBlob({ key, value }: TreeItem, load: BlobLoad): Promise<TreeItem> {
    const { old } = load;
    const data = await load.data;
    this.#reads.count -= 1;
    this.#reads.bytes -= load.size;
    if (data === undefined) {
      // The source's copy is damaged. Keep the base's blob of an unchanged item, even if it was due
      // to be read again: it may be the only good copy.
      const isKept = old?.blob !== undefined && equalBytes(old.value, value);
      return isKept ? { key, value, blob: old.blob } : { key, value, flaw: "missing" };
    }
    assert(data.byteLength > 0 && data.byteLength <= MAX_BLOB_BYTES, "invalid blob size");
    if (data.byteLength < MIN_UNPACKED_BYTES)
      return { key, value, blob: await this.#heap.pack(data) };
    return { key, value, blob: await this.#heap.store(data, () => old?.blob) };
  }
}

function isUnchanged({ value, isEquivalent }: SourceItem, old: TreeItem): boolean {
  return equalBytes(old.value, value) || isEquivalent?.(old.value) === true;
}
