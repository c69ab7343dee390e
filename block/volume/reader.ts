/** Reads byte ranges of a volume or snapshot. */

import {
  compareForks,
  type ForkAddress,
  findFork,
  formatFork,
  inFork,
  readForks,
} from "../../client/forks.ts";
import { type ByteRange, type ObjectRange, splitRange } from "../../client/striping.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { forEachConcurrently, waitForAll } from "../../cluster/base/concurrency.ts";
import { Latch, Semaphore } from "../../cluster/base/waiters.ts";
import { checkResult, MissingObjectError, type ObjectClient } from "./environment.ts";
import { batchPages, PAGE_OBJECTS, pageOf } from "./object-map.ts";
import { type ReadContext, type ResolvedPage, Resolver, type ViewRef } from "./resolver.ts";

/** Objects in flight per request. With small objects, one request could overload the client. */
const MAX_OBJECTS_IN_FLIGHT = 32;

/** Data, or the length of a run of zeros. */
export type ReadPart = Uint8Array | number;

/** Runs `task` for the parts of one request. Even if it fails, no task is left running. */
export async function mapRanges<T>(
  ranges: readonly ObjectRange[],
  task: (range: ObjectRange) => Promise<T>,
): Promise<T[]> {
  if (ranges.length === 1) return [await task(ranges[0] as ObjectRange)];
  if (ranges.length <= MAX_OBJECTS_IN_FLIGHT) return await waitForAll(ranges.map(task));
  const results = new Array<T>(ranges.length);
  const slots = new Semaphore(MAX_OBJECTS_IN_FLIGHT);
  await forEachConcurrently(ranges.entries(), slots, async ([position, range]) => {
    results[position] = await task(range);
  });
  return results;
}

/** Serializes changes to the versions of each object within this process. */
export class ObjectLocks {
  readonly #held = new Map<number, Promise<void>>();

  /** Resolves when the current holder is done. Undefined if the object is not locked. */
  untilReleased(index: number): Promise<void> | undefined {
    return this.#held.get(index);
  }

  async run<T>(index: number, body: () => Promise<T>): Promise<T> {
    while (this.#held.has(index)) await this.#held.get(index);
    const { released, release } = new Latch();
    this.#held.set(index, released);
    try {
      return await body();
    } finally {
      this.#held.delete(index);
      release();
    }
  }

  /** Takes all of the locks at once, and holds none of them while it waits. */
  async runAll(indexes: readonly number[], body: () => Promise<void>): Promise<void> {
    while (indexes.some((index) => this.#held.has(index)))
      await Promise.all(indexes.map((index) => this.#held.get(index)));
    const { released, release } = new Latch();
    for (const index of indexes) this.#held.set(index, released);
    try {
      await body();
    } finally {
      for (const index of indexes) this.#held.delete(index);
      release();
    }
  }
}

export class VolumeReader {
  readonly resolver: Resolver;
  readonly locks = new ObjectLocks();
  readonly objectSize: number;
  readonly #client: ObjectClient;

  constructor(context: ReadContext, ref: ViewRef, objectSize: number) {
    this.resolver = new Resolver(context, ref);
    this.objectSize = objectSize;
    this.#client = context.client;
  }

  async read(range: ByteRange): Promise<ReadPart[]> {
    const ranges = [...splitRange(range, this.objectSize)];
    const results = await mapRanges(ranges, (each) => this.#readObject(each));
    const parts: ReadPart[] = [];
    for (const [position, data] of results.entries()) {
      const zeroCount = (ranges[position] as ObjectRange).length - data.byteLength;
      if (data.byteLength > 0) parts.push(data);
      if (zeroCount > 0) parts.push(zeroCount);
    }
    return parts;
  }

  /** Yields the parts of a range that are backed by an object, each with that object's address. */
  async *listAllocated(
    range: ByteRange,
  ): AsyncGenerator<ObjectRange & { readonly address: ForkAddress }> {
    const { objectSize } = this;
    const pageSize = PAGE_OBJECTS * objectSize;
    const end = range.offset + range.length;
    for (const numbers of batchPages(range.offset / objectSize, end / objectSize)) {
      const pages = await Promise.all(numbers.map((number) => this.resolver.page(number)));
      for (const [position, page] of pages.entries()) {
        const start = (numbers[position] as number) * pageSize;
        const offset = Math.max(range.offset, start);
        const length = Math.min(end, start + pageSize) - offset;
        for (const part of splitRange({ offset, length }, objectSize)) {
          const address = page.addressOf(part.index);
          if (address !== undefined) yield { address, ...part };
        }
      }
    }
  }

  /**
   * Reads from an object whose lock the caller holds. The result omits trailing zeros that are not
   * stored. A missing object is an error only if the map still refers to it after a reload.
   */
  async readLocked(range: ObjectRange): Promise<Uint8Array> {
    for (let missing: string | undefined; ;) {
      const page = await this.resolver.page(pageOf(range.index));
      const address = page.addressOf(range.index);
      if (address !== undefined && formatFork(address) === missing)
        throw new MissingObjectError(address);
      const data = await this.#readAt(page, range);
      if (data !== undefined) return data;
      missing = address && formatFork(address);
      this.resolver.invalidate(range.index);
    }
  }

  /** Lists the ranges in which two versions may differ, if they are forks of one object. */
  async compare(left: ForkAddress, right: ForkAddress): Promise<ByteRange[] | undefined> {
    const forks = left.object === right.object ? await readForks(this.#client, left) : undefined;
    const [first, second] = [findFork(forks, left), findFork(forks, right)];
    return first && second && compareForks(first, second);
  }

  async #readObject(range: ObjectRange): Promise<Uint8Array> {
    const { index } = range;
    const data = await this.#readAt(await this.resolver.page(pageOf(index)), range);
    return data ?? (await this.locks.run(index, () => this.readLocked(range)));
  }

  /** Returns undefined if the object has been deleted. */
  async #readAt(page: ResolvedPage, range: ObjectRange) {
    const { index, offset } = range;
    const address = page.addressOf(index);
    const length = Math.min(range.length, page.endOf(index) - index * this.objectSize - offset);
    if (address === undefined || length <= 0) return EMPTY_BYTES;
    const steps = inFork(address, [{ type: "read", offset, length }]);
    return checkResult(await this.#client.operate(address, steps), "NOT_FOUND")?.data;
  }
}
