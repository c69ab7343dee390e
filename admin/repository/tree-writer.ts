/**
 * Writes a tree by merging the source's items with those of the previous backup, in bounded memory.
 *
 * An item with the same key and value keeps its blob. A blob that is lost, or is in a sparse or
 * scattered pack, is read from the source again, so repair and repacking download nothing. Nodes end at
 * keys that a hash selects, so unchanged ranges keep their nodes.
 */
import { assert } from "../../cluster/base/assert.ts";
import { EMPTY_BYTES, equalBytes } from "../../cluster/base/bytes.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { crc32c } from "../../cluster/wire/crc.ts";
import type { ByteString } from "../../fs/store/schema.ts";
import type { ChunkHeap } from "./chunk-heap.ts";
import { CHUNK_SIZE } from "./series.ts";
import {
  type BlobRef,
  CACHED_PACKS,
  createGap,
  MAX_NODE_ITEMS,
  MIN_UNPACKED_BYTES,
  type TreeItem,
  type TreeReader,
  treeNode,
} from "./tree.ts";

const MAX_BLOB_BYTES = 3 << 20;
const MAX_READS = 64;
const MAX_READ_BYTES = 24 << 20;
const MAX_QUEUED_ITEMS = 4_096;
const MIN_NODE_ITEMS = 64;
const MEAN_NODE_ITEMS = 1_024;
const MAX_NODE_BYTES = 512 << 10;
/** Bounds the index entries in memory. */
const MAX_SLICE_CHUNKS = 1 << 16;

/** Batches of items, in ascending order of key. */
type SourceItems = AsyncIterable<readonly SourceItem[]> | Iterable<readonly SourceItem[]>;

export interface SourceItem {
  readonly key: ByteString;
  /** Not empty. Within one scope, an equal value must imply an equal blob and equal children. */
  readonly value: Uint8Array;
  /** The approximate size of the blob. */
  readonly size?: number;
  /** Returns the blob, which is not empty, or undefined if it is damaged in the cluster. */
  readonly read?: (() => Promise<Uint8Array | undefined>) | undefined;
  /** Lists all items whose keys start with this one's. They have no children themselves. */
  readonly listChildren?: (() => SourceItems) | undefined;
}

export interface TreeSource {
  /** Values are comparable only between backups with the same scope (invariant A10). */
  readonly scope: string;
  /** Describes the bucket or file system itself. */
  readonly header: Uint8Array;
  /** May also yield items before `from`. */
  listItems(from: ByteString): SourceItems;
}

/** A long backup is a sequence of slices, each of which but the last is stored as a partial backup. */
export interface Slice {
  /** The `resumeKey` of the base, if this run has just written the base from the same source. */
  readonly from?: ByteString | undefined;
  /**
   * Receives the size of the blobs so far, and whether this slice has begun to read new ones.
   * Returns true to end the slice, or throws to abandon it.
   */
  isOver(doneBytes: number, isCopying: boolean): boolean;
}

interface BlobLoad {
  readonly data: Promise<Uint8Array | undefined>;
  readonly size: number;
  readonly old: TreeItem | undefined;
}

type QueuedItem = { readonly item: TreeItem; readonly load?: BlobLoad | undefined };

/** Which of the base's blobs are kept: the unchanged ones, only those of them that are unreadable, or none. */
type Trust = "unchanged" | "unreadable" | "none";

export class TreeWriter {
  readonly #heap: ChunkHeap;
  readonly #slice: Slice;
  readonly #base: BaseCursor;
  readonly #queue: QueuedItem[] = [];
  readonly #reads = { count: 0, bytes: 0 };
  /** The unfinished node of each level, from the leaf upwards. */
  readonly #levels: { items: TreeItem[]; bytes: number }[] = [];
  readonly #totals = { size: 0, missingCount: 0 };
  #lastKey: ByteString | undefined;
  #hasRead = false;

  constructor(heap: ChunkHeap, base: TreeReader | undefined, slice: Slice, trust: Trust) {
    this.#heap = heap;
    this.#slice = slice;
    this.#base = new BaseCursor(heap, base, trust);
  }

  async write(source: TreeSource) {
    const { from = "" } = this.#slice;
    try {
      await this.#keepWhile(({ key }) => key < from);
      const resumeKey = await this.#merge(source.listItems(from), from);
      if (resumeKey !== undefined) await this.#keepWhile(() => true);
      while (this.#queue.length > 0) await this.#dequeue();
      for (let level = 0; level < this.#levels.length - 1; level++) await this.#closeNode(level);
      const root = await this.#storeNode(this.#levels.at(-1)?.items ?? []);
      this.#heap.use(root);
      const height = Math.max(0, this.#levels.length - 1);
      const pages = await this.#heap.writeIndexes();
      return { root: root.position, height, resumeKey, pages, ...this.#totals };
    } finally {
      await Promise.allSettled([this.#heap.settle(), ...this.#queue.map(({ load }) => load?.data)]);
    }
  }

  /** Returns the key at which the slice has ended, if it has. */
  async #merge(items: SourceItems, from: ByteString): Promise<ByteString | undefined> {
    for await (const batch of items) {
      for (const item of batch) {
        const { key, value, read, size = 0 } = item;
        if (key < from) continue;
        const old = await this.#base.take(key);
        const isDue = this.#slice.isOver(this.#totals.size, this.#hasRead || this.#reads.count > 0);
        const isFull = this.#heap.addedChunks >= MAX_SLICE_CHUNKS;
        if ((isDue || isFull) && this.#hasRead) {
          // This item also keeps an unfinished list of children from being reused (invariant B20).
          await this.#enqueue({ item: { ...(old ?? createGap(key)), flaw: "stale" } });
          return key;
        }
        const isSame =
          old !== undefined && this.#base.isReusable(old) && equalBytes(old.value, value);
        const data = isSame ? undefined : read?.();
        data?.catch(() => {}); // Rethrown when the item leaves the queue.
        const load = data && { data, size, old };
        await this.#enqueue({ item: isSame ? old : { key, value }, load });
        if (item.listChildren === undefined) continue;
        const isChild = (other: TreeItem) => other.key.startsWith(key);
        if (isSame) {
          const isKept = (each: TreeItem) => isChild(each) && this.#base.isReusable(each);
          const next = await this.#keepWhile(isKept);
          if (next === undefined || !isChild(next)) continue;
        }
        if ((await this.#merge(item.listChildren(), `${this.#lastKey}\0`)) !== undefined)
          return key;
      }
    }
    return undefined;
  }

  /** Takes over items of the base, and returns the first that is not accepted. */
  async #keepWhile(accepts: (item: TreeItem) => boolean): Promise<TreeItem | undefined> {
    for (; ; this.#base.advance()) {
      const item = await this.#base.peek();
      if (item === undefined || !accepts(item)) return item;
      await this.#enqueue({ item });
    }
  }

  async #enqueue(queued: QueuedItem): Promise<void> {
    const [{ item, load }, reads] = [queued, this.#reads];
    assert(this.#lastKey === undefined || this.#lastKey < item.key, "items must be in order");
    this.#lastKey = item.key;
    if (load === undefined && this.#queue.length === 0) return await this.#addToNode(0, item);
    this.#queue.push(queued);
    reads.count += Number(load !== undefined);
    reads.bytes += load?.size ?? 0;
    while (
      reads.count >= MAX_READS ||
      reads.bytes >= MAX_READ_BYTES ||
      this.#queue.length >= MAX_QUEUED_ITEMS
    )
      await this.#dequeue();
  }

  async #dequeue(): Promise<void> {
    const { item, load } = this.#queue.shift() as QueuedItem;
    if (load === undefined) return await this.#addToNode(0, item);
    const [data, old] = [await load.data, load.old];
    this.#reads.count -= 1;
    this.#reads.bytes -= load.size;
    if (data === undefined) {
      // The backup may have the only good copy, even if it was due to be read again.
      const isKept = old?.blob !== undefined && equalBytes(old.value, item.value);
      return await this.#addToNode(
        0,
        isKept ? { ...item, blob: old.blob } : { ...item, flaw: "missing" },
      );
    }
    assert(data.byteLength > 0 && data.byteLength <= MAX_BLOB_BYTES, "invalid blob size");
    this.#hasRead = true;
    const isSmall = data.byteLength < MIN_UNPACKED_BYTES;
    const blob = await (isSmall ? this.#heap.pack(data) : this.#heap.store(data, () => old?.blob));
    await this.#addToNode(0, { key: item.key, value: item.value, blob });
  }

  async #addToNode(level: number, item: TreeItem): Promise<void> {
    const { key, value, blob, flaw } = item;
    if (blob !== undefined) this.#heap.use(blob);
    if (level === 0) this.#totals.size += blob?.length ?? 0;
    if (flaw !== undefined) this.#totals.missingCount += 1;
    this.#levels[level] ??= { items: [], bytes: 0 };
    const node = this.#levels[level];
    const count = node.items.push(item);
    node.bytes += key.length + value.byteLength;
    const isEnd =
      count >= MIN_NODE_ITEMS && crc32c(Buffer.from(key, "latin1")) % MEAN_NODE_ITEMS === 0;
    if (isEnd || count === MAX_NODE_ITEMS || node.bytes >= MAX_NODE_BYTES)
      await this.#closeNode(level);
  }

  async #closeNode(level: number): Promise<void> {
    const items = this.#levels[level]?.items ?? [];
    this.#levels[level] = { items: [], bytes: 0 };
    if (items[0] === undefined) return;
    const blob = await this.#storeNode(items);
    await this.#addToNode(level + 1, { key: items[0].key, value: EMPTY_BYTES, blob });
  }

  #storeNode(items: readonly TreeItem[]): Promise<BlobRef> {
    return this.#heap.store(encode(treeNode, items), (digest) => this.#base.nodes.get(digest));
  }
}

/** Reads the items of the base in order, without references to lost chunks. */
class BaseCursor {
  /** The nodes that have been read, by digest. */
  readonly nodes = new Map<string | undefined, BlobRef>();
  readonly #heap: ChunkHeap;
  readonly #trust: Trust;
  readonly #leaves: AsyncGenerator<readonly TreeItem[]> | undefined;
  #items: readonly TreeItem[] = [];
  #scattered = new Set<number>();
  #at = 0;

  constructor(heap: ChunkHeap, base: TreeReader | undefined, trust: Trust) {
    this.#heap = heap;
    this.#trust = trust;
    this.#leaves = base?.scan({ onNode: (node) => this.nodes.set(node.digest, node) });
  }

  async peek(): Promise<TreeItem | undefined> {
    if (this.#at === this.#items.length) {
      const leaf = await this.#leaves?.next();
      if (leaf === undefined || leaf.done) return undefined;
      [this.#items, this.#scattered, this.#at] = [leaf.value, findScatteredPacks(leaf.value), 0];
    }
    const item = this.#items[this.#at] as TreeItem;
    if (item.blob && this.#heap.rate(item.blob.position) === "lost")
      return { key: item.key, value: item.value, flaw: "missing" };
    if (this.#trust === "unchanged") return item;
    return { ...item, value: this.#trust === "none" ? EMPTY_BYTES : item.value, flaw: "stale" };
  }

  advance(): void {
    this.#at += 1;
  }

  /** Moves past `key`, and returns its item. */
  async take(key: ByteString): Promise<TreeItem | undefined> {
    for (let item = await this.peek(); item && item.key <= key; item = await this.peek()) {
      this.advance();
      if (item.key === key) return item;
    }
    return undefined;
  }

  isReusable({ blob, flaw }: TreeItem): boolean {
    if (flaw !== undefined || blob === undefined) return flaw === undefined;
    return this.#heap.rate(blob.position) === "intact" && !this.#scattered.has(blob.position);
  }
}

/** Returns the packs that contribute least to a leaf, if a restore could not cache all of them. */
function findScatteredPacks(items: readonly TreeItem[]): Set<number> {
  const shares = new Map<number, number>();
  for (const { blob } of items)
    if (blob) shares.set(blob.position, (shares.get(blob.position) ?? 0) + blob.length);
  const minor = [...shares].filter(([, bytes]) => bytes < CHUNK_SIZE / 4);
  const excess = minor.sort((left, right) => right[1] - left[1]).slice(CACHED_PACKS / 2);
  return new Set(excess.map(([position]) => position));
}
