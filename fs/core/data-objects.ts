/**
 * Reads and writes the data objects of a file system. Every change to an existing object passes
 * through the write fence (invariant F6) and drops its prefetched data (invariant F14).
 */
import { ALLOW_WHEN_FULL } from "../../client/class/space.ts";
import { compareForks, findFork, inFork } from "../../client/forks.ts";
import type { OperationResult } from "../../client/pg-queue.ts";
import type { ByteRange } from "../../client/striping.ts";
import { concatBytes } from "../../cluster/base/bytes.ts";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { FORK_BLOCK_SIZE as BLOCK_SIZE, ORIGINAL_FORK } from "../../cluster/message/fork-index.ts";
import type { Failure, ObjectStep } from "../../cluster/message/osd-op.ts";
import { DamageError, ForkLimitError, ignoring } from "../store/errors.ts";
import {
  findDataObject,
  haveSameLayers,
  type LayerRun,
  listStoredParts,
  listWrittenBlocks,
  locateRange,
  type StoredPart,
  type StoredWrite,
  toBaseRange,
  toStoredPart,
} from "../store/layers.ts";
import type { MetadataStore } from "../store/metadata-store.ts";
import { checkResult, isStall, readForkIndex } from "../store/objects.ts";
import {
  type Base,
  type DataObject,
  type Extent,
  forkAddress,
  homeOf,
  type Layers,
  type Layout,
  OBJECT_SIZE,
} from "../store/schema.ts";
import { listExtents } from "./extents.ts";
import { requireInode } from "./inodes.ts";
import { ReadAhead, type ReadStream } from "./read-ahead.ts";
import type { FileSystemOptions } from "./types.ts";

export const ZEROS = new Uint8Array(OBJECT_SIZE);
/** If a range has more runs in a patch, one read fetches everything between them. */
const MAX_PATCH_READS = 4;
/** A write that waits longer for an erasure-coded PG goes to replicas instead. */
const BASE_TIMEOUT_MS = 20_000;

export interface DataObjectOptions
  extends Pick<FileSystemOptions, "layout" | "clock" | "readAhead"> {
  readonly store: Pick<MetadataStore, "client" | "fence" | "transact">;
}

/** A write to an extent. */
interface DataWrite extends ByteRange {
  readonly ino: number;
  readonly data: Uint8Array;
}

/** The writes of one operation on a data object. */
interface ObjectWrites {
  readonly ino: number;
  readonly writes: readonly StoredWrite[];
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
    const data = await this.readData(ino, extent, { offset, length });
    return length === range.length ? [data] : [data, ZEROS.subarray(length, range.length)];
  }

  /** Reads a range within the extent's length. */
  readData(ino: number, extent: Extent, range: ByteRange): Promise<Uint8Array> {
    const { layers } = extent;
    if (layers === undefined) return this.#readStored(ino, extent, range);
    return this.#readLayers(ino, { ...extent, layers }, range);
  }

  /** Fails if an object of the extent is missing. */
  async probe(ino: number, extent: Extent): Promise<void> {
    for (const part of listStoredParts(extent))
      await this.#readStored(ino, part, { offset: 0, length: 1 });
  }

  /** Returns the blocks that a write adds to the patch of an extent, with the write applied. */
  async completeBlocks(write: DataWrite, extent: Extent): Promise<Map<number, Uint8Array>> {
    const { ino, offset, length, data } = write;
    const complete = async (block: number): Promise<[number, Uint8Array]> => {
      const start = block * BLOCK_SIZE - offset;
      if (start >= 0 && start + BLOCK_SIZE <= length)
        return [block, data.subarray(start, start + BLOCK_SIZE)];
      const range = { offset: block * BLOCK_SIZE, length: BLOCK_SIZE };
      const bytes = Buffer.concat(await this.read(ino, extent, range));
      if (start + BLOCK_SIZE > 0)
        bytes.set(data.subarray(Math.max(0, start), start + BLOCK_SIZE), Math.max(0, -start));
      return [block, bytes];
    };
    return new Map(await waitForAll(listWrittenBlocks(extent.length, write).map(complete)));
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
  async findDataEnd(ino: number, extent: Extent, length: number): Promise<number> {
    if (length === 0) return 0;
    const data = await this.readData(ino, extent, { offset: 0, length });
    let end = length;
    while (end > 0 && data[end - 1] === 0) end -= 1;
    return end;
  }

  /** Creates an object from writes in any order. `size` extends it with zeros. */
  async create(object: DataObject, writes: readonly StoredWrite[], size?: number): Promise<void> {
    const { steps, data } = toOperation(writes);
    if (size !== undefined)
      steps.unshift({ type: "create", isExclusive: false }, { type: "truncate", size });
    checkResult(await this.#store.fence.create(this.#addressOf(object), steps, { data }));
  }

  /** `isAllowedWhenFull` requires that the base replaces data that takes more space (invariant F31). */
  async createBase(base: Base, data: Uint8Array, isAllowedWhenFull: boolean): Promise<void> {
    const steps: ObjectStep[] = [{ type: "writeFull", length: base.size }];
    if (isAllowedWhenFull) steps.push(ALLOW_WHEN_FULL);
    const options = { data, timeoutMs: BASE_TIMEOUT_MS };
    checkResult(await this.#store.fence.create(this.#addressOf(base), steps, options));
  }

  /** Changes an existing object. `firstSteps` must fail if it is missing. */
  async write(
    { ino, writes }: ObjectWrites,
    object: DataObject,
    firstSteps: readonly ObjectStep[],
  ): Promise<void> {
    const { steps, data } = toOperation(writes);
    const result = await this.#change(object, [...firstSteps, ...steps], data);
    if (isMissingData(result)) await this.#throwMissing(ino, object);
  }

  /** Creates `object` with the data of `source` and the write applied to it. */
  async copyAndWrite(write: DataWrite, source: Extent, object: DataObject): Promise<void> {
    const { ino, offset, length } = write;
    if (offset === 0 && length >= source.length) return await this.create(object, [write]);
    const old = await this.readData(ino, source, { offset: 0, length: source.length });
    const data = new Uint8Array(Math.max(source.length, offset + length));
    data.set(old);
    data.set(write.data, offset);
    await this.create(object, [{ offset: 0, data }]);
  }

  /** Like `copyAndWrite`, but `fork` shares the unchanged blocks with `source`. */
  async forkAndWrite({ ino, writes }: ObjectWrites, source: StoredPart, fork: DataObject) {
    const { steps: writeSteps, data } = toOperation(writes);
    const address = this.#addressOf(source);
    const steps: ObjectStep[] = [
      { type: "createFork", id: fork.object, source: address.fork ?? ORIGINAL_FORK },
      { type: "assertMinSize", size: source.length },
    ];
    if (writes.length > 0) steps.push({ type: "truncate", size: source.length }, ...writeSteps);
    await this.#store.fence.settle(address);
    const result = await this.#store.fence.create(this.#addressOf(fork), steps, { data });
    if (isMissingData(result)) await this.#throwMissing(ino, source);
  }

  /** Whether two extents consist of the same stored blocks. This reads no data. */
  async haveSameBlocks(leftExtent: Extent, rightExtent: Extent): Promise<boolean> {
    if (leftExtent.length !== rightExtent.length) return false;
    if (!haveSameLayers(leftExtent, rightExtent)) return false;
    const [left, right] = [leftExtent, rightExtent].map(findDataObject);
    if (left === undefined || right === undefined) return true;
    if (homeOf(left) !== homeOf(right)) return false;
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

  /** Returns the numbers of the data objects that are stored together with this one. */
  async listSiblings(object: DataObject): Promise<number[]> {
    const forks = (await readForkIndex(this.#store.client, this.#addressOf(object))) ?? [];
    const numbers = forks.map(({ id }) => (id === ORIGINAL_FORK ? homeOf(object) : id));
    return numbers.filter((number) => number !== object.object);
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
  async shorten({ length, layers, ...object }: Extent): Promise<void> {
    // The blocks of a patch are in no order, so only a conversion can free them.
    if (layers !== undefined) return;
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
    const prefetch = (part: StoredPart, range: ByteRange): void => {
      if (range.length > 0)
        this.#readAhead.prefetch(part.object, range, () => this.#fetch(part, range));
    };
    for (const extent of extents) {
      // The reader may have advanced during the transaction.
      const offset = Math.max(0, stream.end - extent.start);
      const range = { offset, length: extent.length - offset };
      if (range.length <= 0) continue;
      const { layers } = extent;
      const object = findDataObject(extent);
      if (object) prefetch(object, layers ? { offset: 0, length: object.length } : range);
      if (layers?.base) prefetch(toStoredPart(layers.base), toBaseRange(layers.base, range));
    }
  }

  async #readLayers(ino: number, extent: Extent & { layers: Layers }, range: ByteRange) {
    const { base } = extent.layers;
    const patch = findDataObject(extent);
    const runs = locateRange(extent.layers, range);
    const baseRuns = runs.filter(({ layer }) => layer === "base");
    const patchRuns = runs.filter(({ layer }) => layer === "patch");
    const reads: { part: StoredPart; stored: ByteRange; runs: LayerRun[] }[] = [];
    if (base && baseRuns.length > 0)
      reads.push({ part: toStoredPart(base), stored: toBaseRange(base, range), runs: baseRuns });
    const groups = patchRuns.length > MAX_PATCH_READS ? [patchRuns] : patchRuns.map((run) => [run]);
    for (const runs of groups) if (patch) reads.push({ part: patch, stored: spanOf(runs), runs });
    const results = await waitForAll(
      reads.map(({ part, stored }) => this.#readStored(ino, part, stored)),
    );
    if (runs.length === 1 && runs[0]?.length === range.length) return results[0] as Uint8Array;
    const data = new Uint8Array(range.length);
    for (const [position, { stored, runs }] of reads.entries())
      for (const { offset, length, storedOffset } of runs) {
        const start = storedOffset - stored.offset;
        const bytes = (results[position] as Uint8Array).subarray(start, start + length);
        data.set(bytes, offset - range.offset);
      }
    return data;
  }

  async #readStored(ino: number, source: StoredPart, range: ByteRange): Promise<Uint8Array> {
    const prefetched = await this.#readAhead.take(source.object, range);
    const data = prefetched ?? (await this.#fetch(source, range));
    return data ?? (await this.#throwMissing(ino, source));
  }

  /** Returns undefined if the object is missing or too short, or if the pool of a base was deleted. */
  async #fetch(part: StoredPart, { offset, length }: ByteRange): Promise<Uint8Array | undefined> {
    const address = this.#addressOf(part);
    await this.#store.fence.settle(address);
    const steps = inFork(address, [{ type: "read", offset, length }]);
    const immutableSize = part.pool === undefined ? undefined : part.length;
    try {
      const result = await this.#store.client.operate(address, steps, { immutableSize });
      const data = checkResult(result, "NOT_FOUND")?.data;
      return data?.byteLength === length ? data : undefined;
    } catch (error) {
      // A backup reads without a server, and must still save the other files.
      if (part.pool !== undefined && isClusterError(error, "POOL_MISSING")) return undefined;
      throw error;
    }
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

/** Joins adjacent writes into one step. */
function toOperation(writes: readonly StoredWrite[]) {
  const ranges: { type: "write"; offset: number; length: number }[] = [];
  for (const { offset, data } of writes) {
    const last = ranges.at(-1);
    if (last !== undefined && last.offset + last.length === offset) last.length += data.length;
    else ranges.push({ type: "write", offset, length: data.length });
  }
  const steps: ObjectStep[] = ranges;
  return { steps, data: concatBytes(...writes.map(({ data }) => data)) };
}

function spanOf(runs: readonly LayerRun[]): ByteRange {
  const offset = Math.min(...runs.map(({ storedOffset }) => storedOffset));
  const end = Math.max(...runs.map(({ storedOffset, length }) => storedOffset + length));
  return { offset, length: end - offset };
}

/** Whether a write found its object missing or too short. Throws for other failures. */
function isMissingData(result: OperationResult): boolean {
  if (hasFailed(result, "FORK_LIMIT")) throw new ForkLimitError();
  return hasFailed(result, "MISMATCH") || checkResult(result, "NOT_FOUND") === undefined;
}

function hasFailed(result: OperationResult, code: Failure["code"]): boolean {
  return result.type === "failed" && result.failure.code === code;
}
