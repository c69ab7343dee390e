/**
 * Assembles the nodes of a tree from items and whole leaves, in order of key. Nodes end at keys that a
 * hash selects, so unchanged ranges keep their nodes.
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

export interface BuilderOptions {
  readonly heap: ChunkHeap;
  /** Returns a readable node of the base that has this digest. */
  findNode(digest: string): BlobRef | undefined;
  /** Returns the token for a new leaf without flaws. Only the first leaf has no `from`. */
  getToken(range: KeyRange): Promise<string | undefined>;
  isCounted(key: ByteString): boolean;
}

export class TreeBuilder {
  readonly totals = { size: 0, missingCount: 0 };
  /** The number of items so far for which `isCounted` holds. */
  count = 0;
  readonly #options: BuilderOptions;
  /** The unfinished node of each level, from the leaf upwards. */
  readonly #levels: { items: TreeItem[]; bytes: number }[] = [];
  /** The range of a leaf, and so its token, is known only once the next leaf has begun. */
  #lastLeaf: { key: ByteString; blob: BlobRef; summary: LeafSummary } | undefined;

  constructor(options: BuilderOptions) {
    this.#options = options;
  }

  async addItem(item: TreeItem): Promise<void> {
    if (this.#lastLeaf !== undefined) await this.#endLastLeaf(item.key);
    this.totals.size += item.blob?.length ?? 0;
    if (item.flaw !== undefined) this.totals.missingCount += 1;
    if (this.#options.isCounted(item.key)) this.count += 1;
    await this.#addToNode(0, item);
  }

  async addLeaf({ item, summary }: IntactLeaf): Promise<void> {
    await this.#closeNode(0);
    await this.#endLastLeaf(item.key);
    this.totals.size += summary.size;
    this.totals.missingCount += summary.flawCount;
    this.count += summary.count;
    this.#options.heap.useLeaf(summary);
    await this.#addToNode(1, item);
  }

  async finish(): Promise<{ root: number; height: number }> {
    if (this.#levels.length > 1 || this.#lastLeaf !== undefined) await this.#closeNode(0);
    await this.#endLastLeaf(undefined);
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
    const isEnd = count >= MIN_NODE_ITEMS && hashKey(key) % MEAN_NODE_ITEMS === 0;
    const isFull = count === MAX_NODE_ITEMS || node.bytes >= MAX_NODE_BYTES;
    if (isEnd || isFull) await this.#closeNode(level);
  }

  async #closeNode(level: number): Promise<void> {
    const items = this.#levels[level]?.items ?? [];
    this.#levels[level] = { items: [], bytes: 0 };
    if (items[0] === undefined) return;
    const { key } = items[0];
    const blob = await this.#storeNode(items);
    if (level > 0) return await this.#addToNode(level + 1, { key, value: EMPTY_BYTES, blob });
    const counted = items.filter((item) => this.#options.isCounted(item.key));
    this.#lastLeaf = { key, blob, summary: summarizeLeaf(items, counted.length) };
  }

  async #endLastLeaf(until: ByteString | undefined): Promise<void> {
    if (this.#lastLeaf === undefined) return;
    const { key, blob, summary } = this.#lastLeaf;
    this.#lastLeaf = undefined;
    const from = this.#levels.length > 1 ? key : undefined;
    const token = summary.flawCount > 0 ? undefined : await this.#options.getToken({ from, until });
    await this.#addToNode(1, { key, value: encode(leafSummary, { ...summary, token }), blob });
  }

  #storeNode(items: readonly TreeItem[]): Promise<BlobRef> {
    return this.#options.heap.store(encode(treeNode, items), this.#options.findNode);
  }
}
