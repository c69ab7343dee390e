/**
 * The format of a bucket's or file system's backup: a B-tree of items. An item has a key, a value
 * with its metadata, and optionally a "blob" with its data.
 *
 * Everything is stored in the chunks of a series (see series.ts), which are addressed by position.
 * Each node and each large blob has its own chunk. Small blobs share chunks, called "packs".
 * Retention, pruning, locks and scrubs therefore work as they do for a volume, and a restore needs
 * no listing to find an item (invariant P19).
 *
 * A "gap" is a flawed item that stands for an unknown range of items, such as those of an
 * unreadable node.
 */
import { PromiseCache } from "../../cluster/base/cache.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import {
  bytes,
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  tryDecode,
  u32,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { type ByteString, byteString } from "../../fs/store/schema.ts";
import { type IndexEntry, type Manifest, PAGE_CHUNKS, type Series } from "./series.ts";

export const MAX_NODE_ITEMS = 4_096;
/** A blob of at least this size gets its own chunk. Smaller blobs are packed. */
export const MIN_UNPACKED_BYTES = 256 << 10;
/** The packs that a reader caches. The writer repacks a leaf whose blobs would not fit in them. */
export const CACHED_PACKS = 48;
const CACHED_NODES = 32;
const CACHED_INDEXES = 16;

/** A range of the chunk at `position`. Only a blob that has its own chunk has a digest. */
const blobRef = record({ position: u32, offset: u32, length: u32, digest: optional(str) });
export type BlobRef = TypeOf<typeof blobRef>;

/**
 * In an inner node, the blob is a child node, and the key is that child's first key. If the child
 * is a leaf, the value is its summary (see leaf-summary.ts).
 */
const treeItem = record({
  key: byteString,
  value: bytes,
  blob: optional(blobRef),
  /**
   * "missing": the item has lost its blob. With an empty value it is a gap, up to the next key.
   * "stale": the item must be read from the source again. This occurs only in partial backups.
   */
  flaw: optional(oneOf("missing", "stale")),
});
export type TreeItem = TypeOf<typeof treeItem>;
export const treeNode = versioned(1, list(treeItem, { max: MAX_NODE_ITEMS }));

/** `from` is inclusive and `until` exclusive. An undefined bound is open. */
export interface KeyRange {
  readonly from?: ByteString | undefined;
  readonly until?: ByteString | undefined;
}

interface Scan extends KeyRange {
  /** Receives the reference to each readable inner node, other than the root. */
  readonly onNode?: (node: BlobRef) => void;
}

/** A leaf and its bounds. Without a position, it stands for the leaves of an unreadable inner node. */
export interface Leaf extends KeyRange {
  readonly position: number | undefined;
  /** Its item in the parent, unless it is the root. */
  readonly item?: TreeItem;
}

export function createGap(key: ByteString): TreeItem {
  return { key, value: new Uint8Array(), flaw: "missing" };
}

export function damagedBackup(subject: string): OperationError {
  return new OperationError("IO", `${subject} is missing or damaged`, { reason: "DamagedBackup" });
}

export class TreeReader {
  readonly tree: NonNullable<Manifest["tree"]>;
  readonly #series: Series;
  readonly #manifest: Manifest;
  readonly #indexes = createCache<ReadonlyMap<number, IndexEntry>>(CACHED_INDEXES);
  readonly #nodes = createCache<readonly TreeItem[] | undefined>(CACHED_NODES);
  readonly #packs = createCache<Uint8Array | undefined>(CACHED_PACKS);

  constructor(series: Series, manifest: Manifest) {
    if (manifest.tree === undefined)
      throw damagedBackup(`the tree of backup ${manifest.backup.id}`);
    this.tree = manifest.tree;
    this.#series = series;
    this.#manifest = manifest;
  }

  /** Yields the items in a range, a leaf at a time. An unreadable node yields a gap. */
  async *scan(range: KeyRange = {}): AsyncGenerator<readonly TreeItem[]> {
    const { from = "", until } = range;
    for await (const leaf of this.listLeaves(range)) {
      const items = (await this.readLeaf(leaf)) ?? [createGap(leaf.from ?? "")];
      const found: TreeItem[] = [];
      for (let at = findStart(items, from); at < items.length; at++) {
        const item = items[at] as TreeItem;
        if (until !== undefined && item.key >= until) break;
        if (item.key >= from) found.push(item);
        // A gap that starts before `from` extends into the range.
        else if (item.flaw && item.value.byteLength === 0) found.push(createGap(from));
      }
      if (found.length > 0) yield found;
    }
  }

  /** Yields the leaves that overlap a range, without reading them. */
  listLeaves(scan: Scan = {}): AsyncGenerator<Leaf, undefined> {
    return this.#listLeaves({ position: this.tree.root }, this.tree.height, scan);
  }

  /**
   * Returns a node's items, or undefined if it is unreadable or its keys are outside its bounds.
   */
  async readLeaf({ position, ...bounds }: Leaf): Promise<readonly TreeItem[] | undefined> {
    const items = position === undefined ? undefined : await this.#readNode(position);
    return items && fitsBounds(items, bounds) ? items : undefined;
  }

  /**
   * Returns the key's item, a gap if the key is in an unknown range, or undefined if it is absent.
   */
  async get(key: ByteString): Promise<TreeItem | undefined> {
    for await (const [item] of this.scan({ from: key, until: `${key}\0` })) return item;
    return undefined;
  }

  /** Returns the key at about this fraction of the items, for a sample. */
  async findKeyAt(fraction: number): Promise<ByteString> {
    let item: TreeItem | undefined;
    let rest = fraction;
    for (let { height } = this.tree; height >= 0; height--) {
      const items = (await this.#readNode(item?.blob?.position ?? this.tree.root)) ?? [];
      item = items[Math.floor(rest * items.length)] ?? item;
      rest = (rest * items.length) % 1;
    }
    return item?.key ?? "";
  }

  /** Throws with the reason DamagedBackup if the item has no blob, or its chunk is unreadable. */
  async readBlob({ blob }: TreeItem): Promise<Uint8Array> {
    if (blob !== undefined) {
      const { position, offset, length } = blob;
      const load = () => this.#readChunk(position);
      const isPacked = length < MIN_UNPACKED_BYTES;
      const chunk = await (isPacked ? this.#packs.get(`${position}`, load) : load());
      if (chunk && offset + length <= chunk.byteLength)
        return chunk.subarray(offset, offset + length);
    }
    throw damagedBackup(`its data in backup ${this.#manifest.backup.id}`);
  }

  async *#listLeaves(node: Leaf, height: number, scan: Scan): AsyncGenerator<Leaf, undefined> {
    if (height === 0) {
      yield node;
      return;
    }
    // `readLeaf` also reads inner nodes, which have the same format.
    const items = await this.readLeaf(node);
    if (items === undefined) {
      yield { position: undefined, from: node.from, until: node.until };
      return;
    }
    if (node.item?.blob) scan.onNode?.(node.item.blob);
    for (let at = findStart(items, scan.from ?? ""); at < items.length; at++) {
      const item = items[at] as TreeItem;
      if (scan.until !== undefined && item.key >= scan.until) break;
      const bounds = { from: item.key, until: items[at + 1]?.key ?? node.until };
      yield* this.#listLeaves({ position: item.blob?.position, item, ...bounds }, height - 1, scan);
    }
  }

  /** Returns undefined if the node is unreadable, or its keys are not strictly ascending. */
  #readNode(position: number) {
    return this.#nodes.get(`${position}`, async () => {
      const data = await this.#readChunk(position);
      const items = data && tryDecode(treeNode, data);
      const isSorted = items?.every(
        ({ key }, at) => at === 0 || (items[at - 1] as TreeItem).key < key,
      );
      return isSorted ? items : undefined;
    });
  }

  async #readChunk(position: number): Promise<Uint8Array | undefined> {
    const series = this.#series;
    const page = Math.floor(position / PAGE_CHUNKS);
    const index = await this.#indexes.get(`${page}`, async () => {
      const entries = await series.readIndex(page, this.#manifest.pages.get(page));
      return new Map(entries?.map((entry) => [entry.position, entry]));
    });
    const entry = index.get(position);
    return entry && (await series.readChunk(page, entry));
  }
}

/**
 * Whether a node starts at `from` and ends before `until`. This keeps a forged tree from repeating
 * a node. Only the root has no `from`, and only the root may be empty.
 */
function fitsBounds(items: readonly TreeItem[], { from, until }: KeyRange): boolean {
  if (from === undefined) return true;
  if (items[0]?.key !== from) return false;
  return until === undefined || (items.at(-1) as TreeItem).key < until;
}

/** Returns the index of the last item at or before `key`, or 0. */
function findStart(items: readonly TreeItem[], key: ByteString): number {
  let [low, high] = [0, items.length];
  while (high - low > 1) {
    const middle = (low + high) >> 1;
    if ((items[middle] as TreeItem).key <= key) low = middle;
    else high = middle;
  }
  return low;
}

/** Chunks never change, so their entries do not expire. */
function createCache<T>(maxSize: number): PromiseCache<T> {
  return new PromiseCache({ nowMs: () => 0 }, { ttlMs: Infinity, maxSize });
}
