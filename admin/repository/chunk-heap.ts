/**
 * Allocates and uploads the chunks of a new tree, and counts how many bytes of each chunk that tree
 * uses. A chunk of the "base" (the previous tree) that ends up unused is left out of the new
 * indexes, and is pruned later. See tree.ts and series.ts for the terms.
 *
 * For each slice (see writer.ts), call `startSlice`, store the tree, and call `writeIndexes`. All
 * pages of the base must have been loaded with `setPage` before anything is stored, or their
 * positions would count as free. The slices of a backup share one heap, which takes 9 KiB per page.
 */
import { readAhead } from "../../block/transfer/changes.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { encode } from "../../cluster/wire/codec.ts";
import type { LeafSummary } from "./leaf-summary.ts";
import {
  backupIndex,
  CHUNK_SIZE,
  type IndexEntry,
  MAX_PAGES,
  PAGE_CHUNKS,
  type Series,
} from "./series.ts";
import { type BlobRef, damagedBackup } from "./tree.ts";

const MAX_UPLOADS = 12;

/**
 * "sparse" is a pack of which the base uses less than half. "lost" is any position without an
 * intact chunk of the base, including one that never had a chunk.
 */
type Rating = "intact" | "sparse" | "lost";

/** The arrays have one element for each chunk. */
class Page {
  /** The bytes that the base uses. Zero unless it has an intact chunk there. */
  readonly baseUsed = new Uint32Array(PAGE_CHUNKS);
  readonly isSparse = new Uint8Array(PAGE_CHUNKS);
  /** The bytes that the new tree uses so far. */
  readonly used = new Uint32Array(PAGE_CHUNKS);
  /** The chunks whose uploads have finished in this slice. */
  readonly added: IndexEntry[] = [];
  baseIndex: string | undefined;
  hasLostChunks = false;
}

export class ChunkHeap {
  /** The uploads of the current slice. */
  addedChunks = 0;
  addedBytes = 0;
  readonly #series: Series;
  readonly #pages = new Map<number, Page>();
  readonly #uploads: Promise<void>[] = [];
  #id = 0;
  #nextPosition = 0;
  #pack: { readonly position: number; readonly blobs: Uint8Array[]; size: number } | undefined;

  constructor(series: Series) {
    this.#series = series;
  }

  /** The base must be the tree of the previous slice, if there was one. */
  startSlice(id: number): void {
    this.#id = id;
    this.#nextPosition = 0;
    this.addedChunks = 0;
    this.addedBytes = 0;
  }

  /** Sets the base's chunks in a page. `intact` omits those of the index that are lost. */
  setPage(
    number: number,
    index: string | undefined,
    intact: readonly IndexEntry[],
    hasLostChunks = false,
  ): void {
    const page = Object.assign(new Page(), { baseIndex: index, hasLostChunks });
    for (const { position, size = 0, usedBytes = 0 } of intact) {
      page.baseUsed[position % PAGE_CHUNKS] = usedBytes;
      page.isSparse[position % PAGE_CHUNKS] = Number(2 * usedBytes < size);
    }
    this.#pages.set(number, page);
  }

  /** Rates a chunk of the base. */
  rate(position: number): Rating {
    const page = this.#pages.get(Math.floor(position / PAGE_CHUNKS));
    if (!page?.baseUsed[position % PAGE_CHUNKS]) return "lost";
    return page.isSparse[position % PAGE_CHUNKS] ? "sparse" : "intact";
  }

  /** Returns the worst rating of a leaf and its blobs. */
  rateLeaf(leaf: BlobRef, { runs, packs }: LeafSummary): Rating {
    for (const { first, end } of runs)
      for (let position = first; position < end; position++)
        if (this.rate(position) === "lost") return "lost";
    const ratings = [leaf.position, ...packs.keys()].map((position) => this.rate(position));
    if (ratings.includes("lost")) return "lost";
    return ratings.includes("sparse") ? "sparse" : "intact";
  }

  /**
   * Counts a reference. Call this for every one in the new tree, or its chunk may be pruned.
   * `useLeaf` covers the references in a leaf of the base that is kept unread.
   */
  use({ position, length }: Pick<BlobRef, "position" | "length">): void {
    const { used } = this.#pageOf(position);
    used[position % PAGE_CHUNKS] = (used[position % PAGE_CHUNKS] ?? 0) + length;
  }

  /** Counts the blobs of a leaf from its summary. The leaf's own chunk still needs `use`. */
  useLeaf({ runs, packs }: LeafSummary): void {
    for (const [position, length] of packs) this.use({ position, length });
    for (const { first, end } of runs) {
      for (let position = first; position < end; position++) {
        const { used, baseUsed } = this.#pageOf(position);
        used[position % PAGE_CHUNKS] = baseUsed[position % PAGE_CHUNKS] ?? 0;
      }
    }
  }

  /** Stores a blob as a chunk, unless `findSame` returns an intact one of the base for its digest. */
  async store(
    data: Uint8Array,
    findSame: (digest: string) => BlobRef | undefined,
  ): Promise<BlobRef> {
    const digest = this.digest(data);
    const same = findSame(digest);
    if (same?.digest === digest && this.rate(same.position) !== "lost") return same;
    const position = this.#allocate();
    await this.#upload(position, data, digest);
    return { position, offset: 0, length: data.byteLength, digest };
  }

  /** Appends a small blob to the open pack, which is uploaded once it is full. */
  async pack(data: Uint8Array): Promise<BlobRef> {
    this.#pack ??= { position: this.#allocate(), blobs: [], size: 0 };
    const { position, blobs, size: offset } = this.#pack;
    // Copy the data: a view could keep a much larger response in memory.
    blobs.push(Buffer.from(data));
    this.#pack.size += data.byteLength;
    if (this.#pack.size >= CHUNK_SIZE) await this.#closePack();
    return { position, offset, length: data.byteLength };
  }

  /** Completes the uploads, and returns the name of each page's index. The new tree becomes the base. */
  async writeIndexes(): Promise<Map<number, string>> {
    await this.#closePack();
    await Promise.all(this.#uploads.splice(0));
    const indexes = new Map<number, string>();
    const pages = [...this.#pages].sort(([left], [right]) => left - right);
    const write = async ([number, page]: [number, Page]) => ({
      number,
      index: await this.#writeIndex(number, page),
    });
    for await (const { number, index } of readAhead(pages, write))
      if (index === undefined) this.#pages.delete(number);
      else indexes.set(number, index);
    return indexes;
  }

  digest(data: Uint8Array | string): string {
    return this.#series.repository.digest(data, this.#series.directory);
  }

  /** Waits for the uploads in flight, and ignores their errors. */
  async settle(): Promise<void> {
    await Promise.allSettled(this.#uploads);
  }

  /**
   * Uploads a page's index if it has changed, and resets the page for the next slice. Returns the
   * index's name, or undefined if the tree uses no chunk of the page.
   */
  async #writeIndex(number: number, page: Page): Promise<string | undefined> {
    const { baseIndex, baseUsed, used, added } = page;
    const series = this.#series;
    if (used.every((bytes) => bytes === 0)) return undefined;
    const isSame = Buffer.from(used.buffer).equals(Buffer.from(baseUsed.buffer));
    if (isSame && added.length === 0 && !page.hasLostChunks) {
      used.fill(0);
      return baseIndex;
    }
    const old = await series.readIndex(number, baseIndex);
    if (old === undefined) throw damagedBackup(`the index ${baseIndex}`);
    const intact = old.filter(({ position }) => baseUsed[position % PAGE_CHUNKS]);
    const chunks = [...intact, ...added]
      .map((entry) => ({ ...entry, usedBytes: used[entry.position % PAGE_CHUNKS] }))
      .filter(({ usedBytes }) => usedBytes !== 0);
    const index = encode(backupIndex, { chunks });
    const name = `${this.#id}-index-${this.digest(index)}`;
    await series.repository.write(series.pathOf(number, name), index);
    this.setPage(number, name, chunks);
    return name;
  }

  async #closePack(): Promise<void> {
    const pack = this.#pack;
    this.#pack = undefined;
    if (pack !== undefined) await this.#upload(pack.position, Buffer.concat(pack.blobs));
  }

  /** Resolves once the upload has started. */
  async #upload(position: number, data: Uint8Array, digest = this.digest(data)): Promise<void> {
    if (this.#uploads.length === MAX_UPLOADS) await this.#uploads.shift();
    const name = `${this.#id}-chunk-${this.#series.hashTreeChunk(position, digest)}`;
    const path = this.#series.pathOf(Math.floor(position / PAGE_CHUNKS), name);
    const size = data.byteLength;
    const upload = this.#series.repository.write(path, data).then((etag) => {
      this.#pageOf(position).added.push({ position, object: { name, etag }, size });
    });
    upload.catch(() => {}); // Rethrown when the upload is awaited.
    this.#uploads.push(upload);
    this.addedChunks += 1;
    this.addedBytes += size;
  }

  /**
   * Returns the next position at which the base has no intact chunk. That includes the positions of
   * lost chunks, so the new tree must keep none of the base's references to those.
   */
  #allocate(): number {
    while (this.rate(this.#nextPosition) !== "lost") this.#nextPosition += 1;
    if (this.#nextPosition < MAX_PAGES * PAGE_CHUNKS) return this.#nextPosition++;
    throw new OperationError("FULL", `a backup cannot have more than ${this.#nextPosition} chunks`);
  }

  #pageOf(position: number): Page {
    const number = Math.floor(position / PAGE_CHUNKS);
    const page = this.#pages.get(number) ?? new Page();
    this.#pages.set(number, page);
    return page;
  }
}
