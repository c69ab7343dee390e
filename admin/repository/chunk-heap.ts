/** Allocates and uploads the chunks of a new tree, and counts which chunks of its base it still uses. */
import { OperationError } from "../../cluster/base/operation-error.ts";
import { encode } from "../../cluster/wire/codec.ts";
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

/** The arrays have one element for each chunk. */
class Page {
  /** Zero unless the base has an intact chunk there. */
  readonly baseSizes = new Uint32Array(PAGE_CHUNKS);
  readonly baseUsed = new Uint32Array(PAGE_CHUNKS);
  readonly used = new Uint32Array(PAGE_CHUNKS);
  readonly added: IndexEntry[] = [];
  baseIndex: string | undefined;
}

export class ChunkHeap {
  addedChunks = 0;
  addedBytes = 0;
  readonly #series: Series;
  readonly #id: number;
  readonly #pages = new Map<number, Page>();
  readonly #uploads: Promise<void>[] = [];
  #nextPosition = 0;
  #pack: { readonly position: number; readonly blobs: Uint8Array[]; size: number } | undefined;

  constructor(series: Series, id: number) {
    this.#series = series;
    this.#id = id;
  }

  addBase(index: string, entry: IndexEntry, isIntact: boolean): void {
    const { position, size = 0, usedBytes = 0 } = entry;
    const page = this.#pageOf(position);
    page.baseIndex = index;
    page.baseSizes[position % PAGE_CHUNKS] = isIntact ? size : 0;
    page.baseUsed[position % PAGE_CHUNKS] = usedBytes;
  }

  /** Rates a chunk of the base. A sparse pack is less than half used. */
  rate(position: number): "intact" | "sparse" | "lost" {
    const page = this.#pages.get(Math.floor(position / PAGE_CHUNKS));
    const size = page?.baseSizes[position % PAGE_CHUNKS];
    if (!size) return "lost";
    return 2 * (page.baseUsed[position % PAGE_CHUNKS] ?? 0) < size ? "sparse" : "intact";
  }

  /** Call this for every reference in the new tree. */
  use({ position, length }: BlobRef): void {
    const { used } = this.#pageOf(position);
    used[position % PAGE_CHUNKS] = (used[position % PAGE_CHUNKS] ?? 0) + length;
  }

  /** Stores a blob as a chunk, unless `findSame` returns an intact one of the base for its digest. */
  async store(
    data: Uint8Array,
    findSame: (digest: string) => BlobRef | undefined,
  ): Promise<BlobRef> {
    const digest = this.#digest(data);
    const same = findSame(digest);
    if (same?.digest === digest && this.rate(same.position) !== "lost") return same;
    const position = this.#allocate();
    await this.#upload(position, data, digest);
    return { position, offset: 0, length: data.byteLength, digest };
  }

  async pack(data: Uint8Array): Promise<BlobRef> {
    this.#pack ??= { position: this.#allocate(), blobs: [], size: 0 };
    const { position, blobs, size: offset } = this.#pack;
    // A view could keep a much larger response in memory.
    blobs.push(Buffer.from(data));
    this.#pack.size += data.byteLength;
    if (this.#pack.size >= CHUNK_SIZE) await this.#closePack();
    return { position, offset, length: data.byteLength };
  }

  /** Completes the uploads, and returns the name of each page's index. */
  async writeIndexes(): Promise<Map<number, string>> {
    const series = this.#series;
    await this.#closePack();
    await Promise.all(this.#uploads);
    const indexes = new Map<number, string>();
    for (const [number, { baseIndex, baseSizes, baseUsed, used, added }] of this.#pages) {
      if (used.every((bytes) => bytes === 0)) continue;
      if (baseIndex && added.length === 0 && used.every((bytes, at) => bytes === baseUsed[at])) {
        indexes.set(number, baseIndex);
        continue;
      }
      const old = await series.readIndex(number, baseIndex);
      if (old === undefined) throw damagedBackup(`the index ${baseIndex}`);
      const chunks = [...old.filter(({ position }) => baseSizes[position % PAGE_CHUNKS]), ...added]
        .map((entry) => ({ ...entry, usedBytes: used[entry.position % PAGE_CHUNKS] }))
        .filter(({ usedBytes }) => usedBytes !== 0);
      const index = encode(backupIndex, { chunks });
      const name = `${this.#id}-index-${this.#digest(index)}`;
      await series.repository.write(series.pathOf(number, name), index);
      indexes.set(number, name);
    }
    return indexes;
  }

  async settle(): Promise<void> {
    await Promise.allSettled(this.#uploads);
  }

  async #closePack(): Promise<void> {
    const pack = this.#pack;
    this.#pack = undefined;
    if (pack !== undefined) await this.#upload(pack.position, Buffer.concat(pack.blobs));
  }

  /** Resolves once the upload has started. */
  async #upload(position: number, data: Uint8Array, digest = this.#digest(data)): Promise<void> {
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

  #digest(data: Uint8Array | string): string {
    return this.#series.repository.digest(data, this.#series.directory);
  }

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
