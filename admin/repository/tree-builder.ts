/**
 * Assembles the nodes of a tree (see tree.ts) from the bottom up. The caller adds items, and whole
 * leaves of the base (the previous backup), in ascending order of key.
 *
 * Nodes end at keys that a hash selects. An insertion therefore does not shift the later nodes, and
 * unchanged ranges keep theirs.
 */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { crc32c } from "../../cluster/wire/crc.ts";
import type { ByteString } from "../../fs/store/schema.ts";
import type { IntactLeaf } from "./base-cursor.ts";
import type { ChunkHeap } from "./chunk-heap.ts";
import { type LeafSummary, leafSummary, summarizeLeaf } from "./leaf-summary.ts";
import { type BlobRef, type KeyRange, MAX_NODE_ITEMS, type TreeItem, treeNode } from "./tree.ts";

export const MIN_NODE_ITEMS = 64;
const MEAN_NODE_ITEMS = 1_024;
const MAX_NODE_BYTES = 512 << 10;

export function hashKey(key: ByteString): number {
  return crc32c(Buffer.from(key, "latin1"));
}

/** Whether a node ends after this key, provided that it has MIN_NODE_ITEMS by then. */
export function endsNode(key: ByteString): boolean {
  return hashKey(key) % MEAN_NODE_ITEMS === 0;
}

export interface BuilderOptions {
  readonly heap: ChunkHeap;
  /** Returns a readable node of the base that has this digest. */
  findNode(digest: string): BlobRef | undefined;
  /**
   * Returns `LeafSummary.token` for a new leaf without flaws. Only the first leaf has no `from`.
   */
  getToken(range: KeyRange): Promise<string | undefined>;
  /** See `Census` in tree-writer.ts. */
  isCounted(key: ByteString): boolean;
}

export class TreeBuilder {
  readonly totals = { size: 0, missingCount: 0 };
  /** The number of items so far for which `isCounted` holds. */
  count = 0;
  readonly #options: BuilderOptions;
  /** The unfinished node of each level, from the leaf upwards. */
  readonly #levels: { items: TreeItem[]; bytes: number }[] = [];
  /**
   * A leaf that is stored, but not yet in its parent. Its summary needs a token for its key range,
   * and the end of that range is known only once the next leaf begins.
   */
  #pendingLeaf: { key: ByteString; blob: BlobRef; summary: LeafSummary } | undefined;

  constructor(options: BuilderOptions) {
    this.#options = options;
  }

  async addItem(item: TreeItem): Promise<void> {
    if (this.#pendingLeaf !== undefined) await this.#linkPendingLeaf(item.key);
    this.totals.size += item.blob?.length ?? 0;
    if (item.flaw !== undefined) this.totals.missingCount += 1;
    if (this.#options.isCounted(item.key)) this.count += 1;
    await this.#addToNode(0, item);
  }

  /** Adds a leaf of the base as it is, without reading it. */
  async addLeaf({ item, summary }: IntactLeaf): Promise<void> {
    await this.#closeNode(0);
    await this.#linkPendingLeaf(item.key);
    this.totals.size += summary.size;
    this.totals.missingCount += summary.flawCount;
    this.count += summary.count;
    this.#options.heap.useLeaf(summary);
    await this.#addToNode(1, item);
  }

  /**
   * Stores the unfinished nodes. Returns the root's position, and a height of 0 if it is a leaf.
   */
  async finish(): Promise<{ root: number; height: number }> {
    if (this.#levels.length > 1 || this.#pendingLeaf !== undefined) await this.#closeNode(0);
    await this.#linkPendingLeaf(undefined);
    for (let level = 1; level < this.#levels.length - 1; level++) await this.#closeNode(level);
    const root = await this.#storeNode(this.#levels.at(-1)?.items ?? []);
    this.#options.heap.use(root);
    return { root: root.position, height: Math.max(0, this.#levels.length - 1) };
  }

  async #addToNode(level: number, item: TreeItem): Promise<void> {
    const { key, value, blob } = item;
    if (blob !== undefined) this.#options.heap.use(blob);
    this.#levels[level] ??= { items: [], bytes: 0 };
    const node = this.#levels[level];
    node.items.push(item);
    const count = node.items.length;
    node.bytes += key.length + value.byteLength;
    const isEnd = count >= MIN_NODE_ITEMS && endsNode(key);
    const isFull = count === MAX_NODE_ITEMS || node.bytes >= MAX_NODE_BYTES;
    if (isEnd || isFull) await this.#closeNode(level);
  }

  /** Stores a level's unfinished node, unless it is empty. A leaf becomes `#pendingLeaf`. */
  async #closeNode(level: number): Promise<void> {
    const items = this.#levels[level]?.items ?? [];
    this.#levels[level] = { items: [], bytes: 0 };
    if (items[0] === undefined) return;
    const { key } = items[0];
    const blob = await this.#storeNode(items);
    if (level > 0) return await this.#addToNode(level + 1, { key, value: EMPTY_BYTES, blob });
    const counted = items.filter((item) => this.#options.isCounted(item.key));
    this.#pendingLeaf = { key, blob, summary: summarizeLeaf(items, counted.length) };
  }

  /** Adds the pending leaf to its parent. `until` is the next leaf's first key, if there is one. */
  async #linkPendingLeaf(until: ByteString | undefined): Promise<void> {
    if (this.#pendingLeaf === undefined) return;
    const { key, blob, summary } = this.#pendingLeaf;
    this.#pendingLeaf = undefined;
    const hasEarlierLeaf = this.#levels.length > 1;
    const from = hasEarlierLeaf ? key : undefined;
    const token = summary.flawCount > 0 ? undefined : await this.#options.getToken({ from, until });
    await this.#addToNode(1, { key, value: encode(leafSummary, { ...summary, token }), blob });
  }

  #storeNode(items: readonly TreeItem[]): Promise<BlobRef> {
    return this.#options.heap.store(encode(treeNode, items), this.#options.findNode);
  }
}
