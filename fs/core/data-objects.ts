/**
 * Reads and writes the data objects of a file system. Every change to an existing object passes
 * through the write fence (invariant F6) and drops its prefetched data (invariant F14).
 */
import type { OperationResult } from "../../client/pg-queue.ts";
import type { ByteRange } from "../../client/striping.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { DamageError } from "../store/errors.ts";
import type { MetadataStore } from "../store/metadata-store.ts";
import { checkResult, isStall } from "../store/objects.ts";
import { dataAddress, type Extent, type Layout, OBJECT_SIZE } from "../store/schema.ts";
import { listExtents } from "./extents.ts";
import { requireInode } from "./inodes.ts";
import { ReadAhead, type ReadStream } from "./read-ahead.ts";
import type { FileSystemOptions } from "./types.ts";

export const ZEROS = new Uint8Array(OBJECT_SIZE);

export interface DataObjectOptions
  extends Pick<FileSystemOptions, "layout" | "clock" | "readAhead"> {
  readonly store: Pick<MetadataStore, "client" | "fence" | "transact">;
}

interface DataWrite extends ByteRange {
  readonly ino: number;
  readonly data: Uint8Array;
}

export class DataObjects {
  readonly #store: DataObjectOptions["store"];
  readonly #layout: Layout;
  readonly #readAhead: ReadAhead;

  /** `treeId` separates the read-ahead streams of a file from those of its snapshots. */
  constructor({ store, layout, clock, readAhead }: DataObjectOptions, treeId = layout.id) {
    this.#store = store;
    this.#layout = layout;
    this.#readAhead = new ReadAhead(readAhead, clock, treeId);
  }

  /** Reads a range of an object. The part beyond the extent's length reads as zeros. */
  async read(ino: number, extent: Extent | undefined, range: ByteRange): Promise<Uint8Array[]> {
    const { offset } = range;
    const length = Math.min(range.length, (extent?.length ?? 0) - offset);
    if (extent === undefined || length <= 0) return [ZEROS.subarray(0, range.length)];
    const data = await this.#readStored(ino, extent.object, { offset, length });
    return length === range.length ? [data] : [data, ZEROS.subarray(length, range.length)];
  }

  /** Records a read of a file, and prefetches the following objects if the reader is sequential. */
  readAhead(ino: number, range: ByteRange): void {
    const stream = this.#readAhead.track(ino, range);
    const { end, windowBytes, prefetchedUntil } = stream;
    const until = Math.ceil((end + windowBytes) / OBJECT_SIZE) * OBJECT_SIZE;
    if (windowBytes === 0 || until <= prefetchedUntil) return;
    stream.prefetchedUntil = until;
    // If the failure persists, the read that needs the data reports it.
    this.#prefetch(ino, stream, Math.max(end, prefetchedUntil), until).catch(() => {});
  }

  dropPrefetched(): void {
    this.#readAhead.clear();
  }

  /** Returns the offset after the last nonzero byte among the first `length` bytes of an extent. */
  async findDataEnd(ino: number, { object }: Extent, length: number): Promise<number> {
    if (length === 0) return 0;
    const data = await this.#readStored(ino, object, { offset: 0, length });
    let end = length;
    while (end > 0 && data[end - 1] === 0) end -= 1;
    return end;
  }

  /** Creates the object if there are no `firstSteps`. */
  async write(write: DataWrite, object: number, firstSteps: readonly ObjectStep[]): Promise<void> {
    const { ino, offset, length, data } = write;
    const step = { type: "write", offset, length } as const;
    const result = await (firstSteps.length === 0
      ? this.#store.fence.create(this.#addressOf(object), [step], data)
      : this.#change(object, [...firstSteps, step], data));
    if (isMissingData(result)) await this.#throwMissing(ino, object);
  }

  /** Creates `object` with the data of `source` and the write applied to it. */
  async copyAndWrite(write: DataWrite, source: Extent, object: number): Promise<void> {
    const { ino, offset, length } = write;
    if (offset === 0 && length >= source.length) return await this.write(write, object, []);
    const old = await this.#readStored(ino, source.object, { offset: 0, length: source.length });
    const data = new Uint8Array(Math.max(source.length, offset + length));
    data.set(old);
    data.set(write.data, offset);
    await this.write({ ino, offset: 0, length: data.byteLength, data }, object, []);
  }

  async zero(ino: number, { object }: Extent, offset: number, end: number): Promise<void> {
    const result = await this.#change(object, [
      { type: "assertMinSize", size: end },
      { type: "zero", offset, length: end - offset },
    ]);
    if (isMissingData(result)) await this.#throwMissing(ino, object);
  }

  /** Cuts an object to its extent's length. This only frees space, so the result does not matter. */
  async shorten({ object, length }: Extent): Promise<void> {
    await this.#change(object, [
      { type: "assertMinSize", size: length },
      { type: "truncate", size: length },
    ]).catch((error: unknown) => {
      if (!isStall(error)) throw error;
    });
  }

  async #change(object: number, steps: readonly ObjectStep[], data?: Uint8Array) {
    try {
      return await this.#store.fence.write(this.#addressOf(object), steps, data);
    } finally {
      this.#readAhead.drop(object);
    }
  }

  async #prefetch(ino: number, stream: ReadStream, from: number, until: number): Promise<void> {
    const { extents } = await this.#store.transact((transaction) =>
      listExtents(transaction, requireInode(transaction, ino), from, until),
    );
    for (const { object, start, length } of extents) {
      // The reader may have advanced during the transaction.
      const offset = Math.max(0, stream.end - start);
      const range = { offset, length: length - offset };
      if (offset < length)
        this.#readAhead.prefetch(object, range, () => this.#fetch(object, range));
    }
  }

  async #readStored(ino: number, object: number, range: ByteRange): Promise<Uint8Array> {
    const data = (await this.#readAhead.take(object, range)) ?? (await this.#fetch(object, range));
    return data ?? (await this.#throwMissing(ino, object));
  }

  /** Returns undefined if the object is missing or too short. */
  async #fetch(object: number, { offset, length }: ByteRange): Promise<Uint8Array | undefined> {
    const address = this.#addressOf(object);
    await this.#store.fence.settle(address);
    const result = await this.#store.client.operate(address, [{ type: "read", offset, length }]);
    const data = checkResult(result, "NOT_FOUND")?.data;
    return data?.byteLength === length ? data : undefined;
  }

  /** Throws STALE if the file has been removed meanwhile, and otherwise reports lost data. */
  async #throwMissing(ino: number, object: number): Promise<never> {
    await this.#store.transact((transaction) => requireInode(transaction, ino));
    const name = this.#addressOf(object).object;
    throw new DamageError(`object ${name} of inode ${ino} is missing or too short`);
  }

  #addressOf(object: number) {
    return dataAddress(this.#layout, object);
  }
}

/** Whether a write found its object missing or too short. Throws for other failures. */
function isMissingData(result: OperationResult): boolean {
  const isTooShort = result.type === "failed" && result.failure.code === "MISMATCH";
  return isTooShort || checkResult(result, "NOT_FOUND") === undefined;
}
