/**
 * Reads the "base", the tree of the previous backup (see tree.ts), in order of key for
 * tree-writer.ts.
 *
 * The caller either opens `nextLeaf` and steps through its items, or skips it without downloading
 * it. An item whose chunk is lost on the remote appears as "missing" and without its blob, so that
 * the new tree never refers to that chunk.
 */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import type { ByteString } from "../../fs/store/schema.ts";
import type { ChunkHeap } from "./chunk-heap.ts";
import {
  findScatteredPacks,
  type LeafSummary,
  leafSummary,
  summarizeLeaf,
} from "./leaf-summary.ts";
import { type BlobRef, createGap, type Leaf, type TreeItem, type TreeReader } from "./tree.ts";

/**
 * How far `prefetch` looks ahead. By default, a daily backup opens one unchanged leaf in 30, so
 * this many leaves include several to download.
 */
const MAX_UPCOMING_LEAVES = 256;
const MAX_PREFETCHED_LEAVES = 12;

/**
 * When an item keeps the base's blob instead of getting one from the source:
 *
 * - "unchanged": if its value is the same.
 * - "unreadable": only if its value is the same and the source cannot read the blob.
 * - "none": never because of its value, since the base's values are not comparable.
 *
 * In every case, a large blob that is read again and has the same digest keeps its chunk.
 */
export type Trust = "unchanged" | "unreadable" | "none";

/** A leaf of the base whose chunks are all on the remote. `item` is its entry in its parent. */
export interface IntactLeaf {
  readonly item: TreeItem & { readonly blob: BlobRef };
  readonly summary: LeafSummary;
  readonly needsRepacking: boolean;
}

export class BaseCursor {
  /** The nodes that have been read, by digest. */
  readonly nodes = new Map<string | undefined, BlobRef>();
  /** The first leaf that has been neither opened nor skipped. */
  nextLeaf: Leaf | undefined;
  readonly #heap: ChunkHeap;
  readonly #base: TreeReader | undefined;
  readonly #trust: Trust;
  readonly #leaves: AsyncGenerator<Leaf, undefined> | undefined;
  /** The leaves after `nextLeaf` that `prefetch` has seen. */
  readonly #upcoming: Leaf[] = [];
  readonly #prefetched = new Map<Leaf, Promise<readonly TreeItem[] | undefined>>();
  /** The items of the open leaf. `#at` is the index of the current one. */
  #items: readonly TreeItem[] = [];
  /** The positions of the open leaf's packs that are due for repacking. */
  #scattered = new Set<number>();
  #at = 0;
  #replacedKey: ByteString | undefined;

  constructor(heap: ChunkHeap, base: TreeReader | undefined, trust: Trust) {
    this.#heap = heap;
    this.#base = base;
    this.#trust = trust;
    this.#leaves = base?.listLeaves({ onNode: (node) => this.nodes.set(node.digest, node) });
  }

  /** The current item of the open leaf, or undefined at its end. */
  get item(): TreeItem | undefined {
    return this.#items[this.#at];
  }

  advance(): void {
    this.#at += 1;
  }

  /** Advances `nextLeaf`. The first call loads the first leaf. */
  async skipLeaf(): Promise<void> {
    if (this.nextLeaf !== undefined) {
      await this.#prefetched.get(this.nextLeaf);
      this.#prefetched.delete(this.nextLeaf);
    }
    if (this.#upcoming.length > 0) this.nextLeaf = this.#upcoming.shift();
    else this.nextLeaf = (await this.#leaves?.next())?.value;
  }

  /** Starts to download the later leaves, except those that will probably be skipped. */
  async prefetch(isSkipped: (leaf: Leaf) => Promise<boolean>): Promise<void> {
    while (
      this.#upcoming.length < MAX_UPCOMING_LEAVES &&
      this.#prefetched.size < MAX_PREFETCHED_LEAVES
    ) {
      const leaf = (await this.#leaves?.next())?.value;
      if (leaf === undefined || this.#base === undefined) return;
      this.#upcoming.push(leaf);
      if (await isSkipped(leaf)) continue;
      const items = this.#base.readLeaf(leaf);
      items.catch(() => {}); // Rethrown when the cursor reaches the leaf.
      this.#prefetched.set(leaf, items);
    }
  }

  /** Waits for the downloads that `prefetch` has started, and ignores their errors. */
  async settle(): Promise<void> {
    await Promise.allSettled(this.#prefetched.values());
  }

  /** Makes `nextLeaf` the open leaf, and advances `nextLeaf`. An unreadable leaf yields one gap. */
  async openLeaf(): Promise<void> {
    const leaf = this.nextLeaf;
    if (leaf === undefined) return;
    const items = await (this.#prefetched.get(leaf) ?? this.#base?.readLeaf(leaf));
    if (items && leaf.item?.blob) this.nodes.set(leaf.item.blob.digest, leaf.item.blob);
    this.#items = (items ?? [createGap(leaf.from ?? "")]).map((item) => this.#markFlaw(item));
    this.#scattered = findScatteredPacks(summarizeLeaf(this.#items));
    this.#at = 0;
    await this.skipLeaf();
  }

  /**
   * Notes that the item with this key was removed or has changed, so that leaves that start among
   * its children are not taken over. Only the latest such item is remembered, so call this in order
   * of key.
   */
  replace(key: ByteString): void {
    if (!this.isReplaced(key)) this.#replacedKey = key;
  }

  /**
   * Returns the leaf if a new tree can refer to it as it is. This does not compare it with the
   * source.
   */
  findIntactLeaf({ item }: Leaf): IntactLeaf | undefined {
    if (this.#trust !== "unchanged") return undefined;
    if (item?.blob === undefined) return undefined;
    const { key, value, blob } = item;
    // Earlier builds wrote no summary.
    if (value.length === 0) return undefined;
    const summary = tryDecode(leafSummary, value);
    if (summary === undefined) return undefined;
    const rating = this.#heap.rateLeaf(blob, summary);
    if (rating === "lost") return undefined;
    const needsRepacking = rating === "sparse" || findScatteredPacks(summary).size > 0;
    return { item: { key, value, blob }, summary, needsRepacking };
  }

  /** Whether the key is that of the item last passed to `replace`, or of one of its children. */
  isReplaced(key: ByteString): boolean {
    return this.#replacedKey !== undefined && key.startsWith(this.#replacedKey);
  }

  /** Whether an item of the open leaf has no flaw, and its blob needs no repacking. */
  isReusable({ blob, flaw }: TreeItem): boolean {
    if (flaw !== undefined) return false;
    if (blob === undefined) return true;
    return this.#heap.rate(blob.position) === "intact" && !this.#scattered.has(blob.position);
  }

  /** Returns the item with a flaw if its chunk is lost, or if the base is not fully trusted. */
  #markFlaw(item: TreeItem): TreeItem {
    if (item.blob && this.#heap.rate(item.blob.position) === "lost")
      return { key: item.key, value: item.value, flaw: "missing" };
    if (this.#trust === "unchanged") return item;
    // Values in the source are never empty, so an empty value matches none of them.
    return { ...item, value: this.#trust === "none" ? EMPTY_BYTES : item.value, flaw: "stale" };
  }
}
