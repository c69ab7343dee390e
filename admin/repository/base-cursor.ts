/** Reads the previous tree in order, without references to lost chunks. A leaf is either opened or skipped. */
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

/** One leaf in 30 is compared each day by default, so this many include several to download. */
const MAX_UPCOMING_LEAVES = 256;
const MAX_PREFETCHED_LEAVES = 12;

/** Which of the base's blobs are kept: the unchanged ones, only those of them that are unreadable, or none. */
export type Trust = "unchanged" | "unreadable" | "none";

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
  #items: readonly TreeItem[] = [];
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

  async settle(): Promise<void> {
    await Promise.allSettled(this.#prefetched.values());
  }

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

  /** Keeps the children of an item that is removed or replaced from being taken over unread. */
  replace(key: ByteString): void {
    if (!this.isReplaced(key)) this.#replacedKey = key;
  }

  /** Returns the leaf if a new tree can refer to it as it is. */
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

  isReplaced(key: ByteString): boolean {
    return this.#replacedKey !== undefined && key.startsWith(this.#replacedKey);
  }

  isReusable({ blob, flaw }: TreeItem): boolean {
    if (flaw !== undefined) return false;
    if (blob === undefined) return true;
    return this.#heap.rate(blob.position) === "intact" && !this.#scattered.has(blob.position);
  }

  #markFlaw(item: TreeItem): TreeItem {
    if (item.blob && this.#heap.rate(item.blob.position) === "lost")
      return { key: item.key, value: item.value, flaw: "missing" };
    if (this.#trust === "unchanged") return item;
    return { ...item, value: this.#trust === "none" ? EMPTY_BYTES : item.value, flaw: "stale" };
  }
}
