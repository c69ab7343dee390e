/** Tables that keep millions of items in a few bytes each, outside the JavaScript heap. */
import { deflateRawSync, inflateRawSync } from "node:zlib";
import { partitionPoint } from "../../cluster/base/ordered-map.ts";
import { bytes, decode, encode, list, record, type TypeOf, u53 } from "../../cluster/wire/codec.ts";

const NUMBERS_PER_CHUNK = 256;
const ITEMS_PER_BLOCK = 256;
const MAX_CACHED_BLOCKS = 16;

/** An array with indexes up to 2^53, which allocates only the chunks in use. Unset elements are 0. */
export class SparseArray {
  readonly #chunks = new Map<number, Record<number, number>>();
  readonly #Chunk;

  constructor(Chunk: new (length: number) => Record<number, number>) {
    this.#Chunk = Chunk;
  }

  get(index: number): number {
    const chunk = this.#chunks.get(Math.floor(index / NUMBERS_PER_CHUNK));
    return chunk?.[index % NUMBERS_PER_CHUNK] ?? 0;
  }

  set(index: number, value: number): void {
    const number = Math.floor(index / NUMBERS_PER_CHUNK);
    const chunk = this.#chunks.get(number) ?? new this.#Chunk(NUMBERS_PER_CHUNK);
    chunk[index % NUMBERS_PER_CHUNK] = value;
    this.#chunks.set(number, chunk);
  }
}

const blockItems = list(record({ table: u53, key: u53, value: bytes }), { max: ITEMS_PER_BLOCK });
export type EncodedItem = TypeOf<typeof blockItems>[number];
type Position = Omit<EncodedItem, "value">;
/** A block has the position of its last item. */
type Block = Position & { readonly compressed: Uint8Array };

/** Sorted items in compressed blocks, like an SSTable. Scans are cheap, but random lookups are not. */
export class CompressedItems {
  readonly #blocks: Block[] = [];
  readonly #cache = new Map<Block, readonly EncodedItem[]>();

  /** Items must be appended in ascending order of table and key. */
  append(items: readonly EncodedItem[]): void {
    for (let start = 0; start < items.length; start += ITEMS_PER_BLOCK) {
      const batch = items.slice(start, start + ITEMS_PER_BLOCK);
      const { table, key } = batch.at(-1) as EncodedItem;
      // The copy releases zlib's larger output buffer.
      const compressed = new Uint8Array(deflateRawSync(encode(blockItems, batch), { level: 3 }));
      this.#blocks.push({ table, key, compressed });
    }
  }

  /** Yields the items at and after a position. */
  *scan(table: number, key: number): Generator<EncodedItem, undefined> {
    const isBefore = (other: Position) => (other.table - table || other.key - key) < 0;
    for (let at = partitionPoint(this.#blocks, isBefore); at < this.#blocks.length; at++) {
      const items = this.#decompress(this.#blocks[at] as Block);
      for (let index = partitionPoint(items, isBefore); index < items.length; index++)
        yield items[index] as EncodedItem;
    }
  }

  #decompress(block: Block): readonly EncodedItem[] {
    const items = this.#cache.get(block) ?? decode(blockItems, inflateRawSync(block.compressed));
    if (this.#cache.size >= MAX_CACHED_BLOCKS) this.#cache.clear();
    this.#cache.set(block, items);
    return items;
  }
}
