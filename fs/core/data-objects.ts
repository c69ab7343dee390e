/**
 * Reads and writes the data objects of a file system. Every change to an existing object passes
 * through the write fence (invariant F6) and drops its prefetched data (invariant F14).
 */
import { compareForks, findFork, inFork } from "../../client/forks.ts";
import type { OperationResult } from "../../client/pg-queue.ts";
import type { ByteRange } from "../../client/striping.ts";
import { ORIGINAL_FORK } from "../../cluster/message/fork-index.ts";
import type { Failure, ObjectStep } from "../../cluster/message/osd-op.ts";
import { DamageError, ForkLimitError, ignoring } from "../store/errors.ts";
import type { MetadataStore } from "../store/metadata-store.ts";
import { checkResult, isStall, readForkIndex } from "../store/objects.ts";
import {
  type DataObject,
  type Extent,
  forkAddress,
  homeOf,
  type Layout,
  OBJECT_SIZE,
} from "../store/schema.ts";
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
    const data = await this.#readStored(ino, extent, { offset, length });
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
  async findDataEnd(ino: number, object: DataObject, length: number): Promise<number> {
    if (length === 0) return 0;
    const data = await this.#readStored(ino, object, { offset: 0, length });
    let end = length;
    while (end > 0 && data[end - 1] === 0) end -= 1;
    return end;
  }

  /** Creates the object if there are no `firstSteps`. */
  async write(
    write: DataWrite,
    object: DataObject,
    firstSteps: readonly ObjectStep[],
  ): Promise<void> {
    const { ino, offset, length, data } = write;
    const step = { type: "write", offset, length } as const;
    const result = await (firstSteps.length === 0
      ? this.#store.fence.create(this.#addressOf(object), [step], data)
      : this.#change(object, [...firstSteps, step], data));
    if (isMissingData(result)) await this.#throwMissing(ino, object);
  }

  /** Creates `object` with the data of `source` and the write applied to it. */
  async copyAndWrite(write: DataWrite, source: Extent, object: DataObject): Promise<void> {
    const { ino, offset, length } = write;
    if (offset === 0 && length >= source.length) return await this.write(write, object, []);
    const old = await this.#readStored(ino, source, { offset: 0, length: source.length });
    const data = new Uint8Array(Math.max(source.length, offset + length));
    data.set(old);
    data.set(write.data, offset);
    await this.write({ ino, offset: 0, length: data.byteLength, data }, object, []);
  }

  /** Like `copyAndWrite`, but `fork` shares the unchanged blocks with `source`. */
  async forkAndWrite(write: DataWrite, source: Extent, fork: DataObject): Promise<void> {
    const { ino, offset, length, data } = write;
    const address = this.#addressOf(source);
    const steps: ObjectStep[] = [
      { type: "createFork", id: fork.object, source: address.fork ?? ORIGINAL_FORK },
      { type: "assertMinSize", size: source.length },
    ];
    if (length > 0)
      steps.push({ type: "truncate", size: source.length }, { type: "write", offset, length });
    await this.#store.fence.settle(address);
    const result = await this.#store.fence.create(this.#addressOf(fork), steps, data);
    if (isMissingData(result)) await this.#throwMissing(ino, source);
  }

  /** Whether two extents consist of the same stored blocks. This reads no data. */
  async haveSameBlocks(left: Extent, right: Extent): Promise<boolean> {
    if (left.length !== right.length || homeOf(left) !== homeOf(right)) return false;
    if (left.object === right.object) return true;
    const address = this.#addressOf(left);
    await this.#store.fence.settle(address);
    const forks = await ignoring(["IO"], readForkIndex(this.#store.client, address));
    const [first, second] = [left, right].map((extent) => {
      const fork = findFork(forks, this.#addressOf(extent));
      return fork && fork.size >= extent.length ? fork : undefined;
    });
    return first !== undefined && second !== undefined && compareForks(first, second).length === 0;
  }

  /** Returns false if the object has no room beside its other forks. */
  async zero(ino: number, object: DataObject, offset: number, end: number): Promise<boolean> {
    const result = await this.#change(object, [
      { type: "assertMinSize", size: end },
      { type: "zero", offset, length: end - offset },
    ]);
    if (hasFailed(result, "FORK_LIMIT")) return false;
    if (isMissingData(result)) await this.#throwMissing(ino, object);
    return true;
  }

  /** Cuts an object to its extent's length. This only frees space, so the result does not matter. */
  async shorten({ length, ...object }: Extent): Promise<void> {
    await this.#change(object, [
      { type: "assertMinSize", size: length },
      { type: "truncate", size: length },
    ]).catch((error: unknown) => {
      if (!isStall(error)) throw error;
    });
  }

  async #change({ object, home }: DataObject, steps: readonly ObjectStep[], data?: Uint8Array) {
    const address = this.#addressOf({ object, home });
    try {
      return await this.#store.fence.write(address, inFork(address, steps), data);
    } finally {
      this.#readAhead.drop(object);
    }
  }

  async #prefetch(ino: number, stream: ReadStream, from: number, until: number): Promise<void> {
    const { extents } = await this.#store.transact((transaction) =>
      listExtents(transaction, requireInode(transaction, ino), from, until),
    );
    for (const { object, home, start, length } of extents) {
      // The reader may have advanced during the transaction.
      const offset = Math.max(0, stream.end - start);
      const range = { offset, length: length - offset };
      if (offset < length)
        this.#readAhead.prefetch(object, range, () => this.#fetch({ object, home }, range));
    }
  }

  async #readStored(ino: number, source: DataObject, range: ByteRange): Promise<Uint8Array> {
    const prefetched = await this.#readAhead.take(source.object, range);
    const data = prefetched ?? (await this.#fetch(source, range));
    return data ?? (await this.#throwMissing(ino, source));
  }

  /** Returns undefined if the object is missing or too short. */
  async #fetch(object: DataObject, { offset, length }: ByteRange): Promise<Uint8Array | undefined> {
    const address = this.#addressOf(object);
    await this.#store.fence.settle(address);
    const steps = inFork(address, [{ type: "read", offset, length }]);
    const result = await this.#store.client.operate(address, steps);
    const data = checkResult(result, "NOT_FOUND")?.data;
    return data?.byteLength === length ? data : undefined;
  }

  /** Throws STALE if the file has been removed meanwhile, and otherwise reports lost data. */
  async #throwMissing(ino: number, object: DataObject): Promise<never> {
    await this.#store.transact((transaction) => requireInode(transaction, ino));
    const name = this.#addressOf(object).object;
    throw new DamageError(`object ${name} of inode ${ino} is missing or too short`);
  }

  #addressOf(object: DataObject) {
    return forkAddress(this.#layout, object);
  }
}

/** Whether a write found its object missing or too short. Throws for other failures. */
function isMissingData(result: OperationResult): boolean {
  if (hasFailed(result, "FORK_LIMIT")) throw new ForkLimitError();
  return hasFailed(result, "MISMATCH") || checkResult(result, "NOT_FOUND") === undefined;
}

function hasFailed(result: OperationResult, code: Failure["code"]): boolean {
  return result.type === "failed" && result.failure.code === code;
}
