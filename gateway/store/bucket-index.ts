/**
 * The sharded index of one bucket (RGW's bucket index): routes each call to the right shard.
 *
 * Each shard holds a contiguous range of keys and links to the next shard. The gateway's cache of
 * those ranges is only a hint: a shard checks every call against its own range (invariant G3), and
 * the gateway retries when the key has moved or is being moved by a split.
 *
 * If a shard is lost, requests for its keys fail (invariant G18). The gateway finds the shards after
 * it by listing the index pool, and continues to serve those.
 */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  positionAfterPrefix,
  positionOfKey,
  positionOfPrefix,
} from "../../client/class/bucket-index/index-keys.ts";
import type { ShardHeader } from "../../client/class/bucket-index/index-values.ts";
import type { ClassMethod } from "../../client/class/class-method.ts";
import { compareBytes } from "../../cluster/base/bytes.ts";
import { PromiseCache } from "../../cluster/base/cache.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { ServiceError } from "../service-error.ts";
import {
  callIndex,
  type IndexPool,
  isIndexError,
  listObjectNames,
  type OsdClient,
  type PoolListing,
} from "./operation.ts";
import { recoverSplit, splitShard } from "./splitter.ts";

/** How long a call is retried while its key is moving between shards. */
const MAX_RETRY_MS = 10_000;
const RETRY_DELAY_MS = 20;
/** A split that blocks a key for this long is aborted, assuming that its gateway has crashed. */
const STALLED_SPLIT_MS = 2_000;
/**
 * With uniformly distributed keys, all shards fill up at the same time. Splitting them all at once
 * would leave the OSDs little capacity for client writes. Overdue splits are exempt, or shards
 * would grow without bound while writes outpace the splits.
 */
const MAX_CONCURRENT_SPLITS = 2;
/** Minimum time between two listings of the index pool for one damaged bucket. */
const SHARD_SEARCH_INTERVAL_MS = 60_000;

export interface BucketIndexOptions {
  readonly client: OsdClient;
  readonly clock: Clock;
  readonly pool: PoolId;
  /** The bucket ID. */
  readonly bucket: string;
  readonly newId: () => string;
  /** Called for a missing shard. Returns the error to throw, or undefined if the bucket was deleted. */
  readonly reportIfLost?: (object: string) => Promise<Error | undefined>;
  readonly listing?: PoolListing;
}

interface KeyInput {
  readonly bucket: string;
  readonly key: string;
}

export function firstShardName(bucket: string): string {
  return `index.${bucket}.0`;
}

export class BucketIndex {
  readonly #options: BucketIndexOptions;
  readonly #ranges: ShardRanges;
  /** Shards that this gateway is currently splitting. */
  readonly #splitting = new Set<string>();
  /** Throttles of the shards that were too large at their last write. */
  readonly #throttles = new Map<string, ShardThrottle>();
  /** Header reads in flight, by shard. */
  readonly #headerReads = new Map<string, Promise<void>>();
  readonly #searches: PromiseCache<readonly Shard[]>;

  constructor(options: BucketIndexOptions) {
    this.#options = options;
    this.#ranges = new ShardRanges(firstShardName(options.bucket));
    this.#searches = new PromiseCache(options.clock, {
      ttlMs: SHARD_SEARCH_INTERVAL_MS,
      maxSize: 1,
    });
  }

  callByKey<Input extends KeyInput, Output>(
    method: ClassMethod<Input, Output>,
    key: string,
    rest: Omit<Input, keyof KeyInput>,
  ): Promise<Output> {
    const { bucket } = this.#options;
    // The cast is safe: `rest` lacks only these two fields.
    const input = { bucket, key, ...rest } as unknown as Input;
    return this.callAt(method, positionOfKey(key), input);
  }

  /** Calls the shard that owns `position`. Retries routing errors, and throws other IndexErrors. */
  async callAt<Input, Output>(
    method: ClassMethod<Input, Output>,
    position: IndexPosition,
    input: Input,
  ): Promise<Output> {
    const { clock, pool } = this.#options;
    const deadlineMs = clock.nowMs() + MAX_RETRY_MS;
    let busySinceMs: number | undefined;
    const missing: string[] = [];
    for (;;) {
      const range = this.#ranges.find(position);
      const { object } = range;
      const client = this.#throttles.get(object)?.clientUntil(deadlineMs) ?? this.#options.client;
      try {
        return await callIndex(client, { pool, object }, method, input);
      } catch (error) {
        if (isIndexError(error, "GONE")) {
          await this.#routeAround(range, position, missing, error);
          continue;
        }
        // ELSEWHERE: the key has moved to another shard. BUSY: a split is moving it.
        if (!isIndexError(error, "ELSEWHERE", "BUSY")) throw error;
        const nowMs = clock.nowMs();
        if (nowMs > deadlineMs) throw indexBusy(error);
        if (error.code === "ELSEWHERE") {
          busySinceMs = undefined;
          await this.#loadRanges(position, object, deadlineMs);
          continue;
        }
        // Measure the stall from the first BUSY response, excluding the time to reach the shard.
        busySinceMs ??= nowMs;
        await new Promise<void>((resolve) => clock.after(RETRY_DELAY_MS, resolve));
        if (nowMs - busySinceMs > STALLED_SPLIT_MS) await recoverSplit(this.#options, object);
      }
    }
  }

  /**
   * Corrects the cached ranges after a call found no shard, or throws if no other shard owns
   * `position`. `missing` holds the shards that this call has already failed to find.
   */
  async #routeAround(
    gone: ShardRange,
    position: IndexPosition,
    missing: string[],
    cause: Error,
  ): Promise<void> {
    const { bucket, listing, reportIfLost } = this.#options;
    if (!missing.includes(gone.object)) {
      // A repair replaces adjacent lost shards with one. Follow the links again before giving up.
      missing.push(gone.object);
      if (this.#ranges.forget(gone)) return;
    }
    const loss = await reportIfLost?.(gone.object);
    if (loss === undefined || listing === undefined) throw loss ?? cause;
    const shards = await this.#searches.get(bucket, () => searchShards(this.#options, listing));
    const nearest = shards.findLast(
      ({ object, header: { state, from } }) =>
        state !== "filling" && compareBytes(from, position) <= 0 && !missing.includes(object),
    );
    if (nearest === undefined || compareBytes(nearest.header.from, gone.from) <= 0) throw loss;
    this.#ranges.recordSuccessor({ to: nearest.header.from, next: nearest.object });
  }

  /** Caches the shard ranges from the shard `from` up to the one that owns `position`. */
  async #loadRanges(position: IndexPosition, from: string, deadlineMs: number): Promise<void> {
    let object = from;
    do {
      // The caller's next attempt goes to the missing shard, and handles the error.
      await this.#loadSuccessor(object, deadlineMs).catch(ignoreMissingShard);
      const owner = this.#ranges.find(position).object;
      if (owner === object) return;
      object = owner;
    } while (this.#options.clock.nowMs() < deadlineMs);
  }

  /** Concurrent calls share one read, because all requests to a new gateway follow the same links. */
  #loadSuccessor(object: string, deadlineMs: number): Promise<void> {
    const pending = this.#headerReads.get(object);
    if (pending !== undefined) {
      // The shared read has the timeout of an earlier request. This request may have time to retry.
      return pending.catch((error: unknown) => {
        const hasTime = this.#options.clock.nowMs() < deadlineMs;
        if (!hasTime || !isClusterError(error, "TIMEOUT")) throw error;
        return this.#loadSuccessor(object, deadlineMs);
      });
    }
    const read = readHeader(this.#options, object)
      .then((header) => this.#ranges.recordSuccessor(header))
      .finally(() => this.#headerReads.delete(object));
    this.#headerReads.set(object, read);
    return read;
  }

  /** Starts or stops throttling the calls to the shard that owns `key`. */
  setThrottled(key: string, isThrottled: boolean): void {
    if (!isThrottled && this.#throttles.size === 0) return;
    const object = this.shardOf(key);
    if (!isThrottled) this.#throttles.delete(object);
    else if (!this.#throttles.has(object))
      this.#throttles.set(object, new ShardThrottle(this.#options));
  }

  /**
   * Splits the shard that owns `key` online. Does nothing if that shard is being split, or if too
   * many others are and this split is not overdue; a later write to the shard tries again.
   */
  async split(key: string, { isOverdue = false } = {}): Promise<void> {
    const object = this.shardOf(key);
    if (this.#splitting.has(object)) return;
    if (!isOverdue && this.#splitting.size >= MAX_CONCURRENT_SPLITS) return;
    this.#splitting.add(object);
    try {
      await splitShard(this.#options, object, key);
    } finally {
      this.#splitting.delete(object);
    }
  }

  /** Returns the cached name of the shard that owns `key`. A call for that key refreshes it. */
  shardOf(key: string): string {
    return this.#ranges.find(positionOfKey(key)).object;
  }

  /** Yields the current shards in key order. */
  async *shards(): AsyncGenerator<Shard> {
    let next = firstShardName(this.#options.bucket);
    try {
      for await (const shard of listShards(this.#options)) {
        next = shard.header.next ?? next;
        yield shard;
      }
    } catch (error) {
      throw await this.#explain(error, next);
    }
  }

  /** Reads each shard's `next` link after the update, so that a concurrent split is covered. */
  async callAll(
    method: typeof indexClass.configure | typeof indexClass.close,
    { generation, versioning }: Pick<ShardHeader, "generation" | "versioning">,
  ): Promise<void> {
    const { client, pool, bucket } = this.#options;
    const input = { bucket, generation, versioning };
    for (let next: string | undefined = firstShardName(bucket); next !== undefined; ) {
      const object: string = next;
      try {
        await callIndex(client, { pool, object }, method, input);
        next = (await readHeader(this.#options, object)).next;
      } catch (error) {
        throw await this.#explain(error, object);
      }
    }
  }

  /** Replaces GONE, which means that the bucket was deleted, if the shard `object` was lost. */
  async #explain(error: unknown, object: string): Promise<unknown> {
    if (!isIndexError(error, "GONE")) return error;
    return (await this.#options.reportIfLost?.(object)) ?? error;
  }
}

export interface Shard {
  readonly object: string;
  readonly header: ShardHeader;
}

/** Follows the `next` links from the first shard. Omits the targets of unfinished splits. */
export async function* listShards(
  options: Pick<BucketIndexOptions, "client" | "pool" | "bucket">,
): AsyncGenerator<Shard> {
  let object: string | undefined = firstShardName(options.bucket);
  while (object !== undefined) {
    const header: ShardHeader = await readHeader(options, object);
    yield { object, header };
    object = header.next;
  }
}

/** Finds a bucket's shards without following links, sorted by `from`. Includes split targets. */
export async function searchShards(
  index: IndexPool & { readonly bucket: string },
  listing: PoolListing,
  onUnreadable = ignoreMissingShard,
): Promise<Shard[]> {
  const shards: Shard[] = [];
  for await (const object of listObjectNames(listing)) {
    if (!object.startsWith(`index.${index.bucket}.`)) continue;
    const header = await readHeader(index, object).catch(onUnreadable);
    if (header?.bucket === index.bucket) shards.push({ object, header });
  }
  return shards.sort((left, right) => compareBytes(left.header.from, right.header.from));
}

export function ignoreMissingShard(error: unknown): undefined {
  if (!isIndexError(error, "GONE")) throw error;
  return undefined;
}

export async function readHeader(
  { client, pool }: Pick<BucketIndexOptions, "client" | "pool">,
  object: string,
): Promise<ShardHeader> {
  return (await callIndex(client, { pool, object }, indexClass.header, {})).header;
}

export interface ShardRange {
  readonly object: string;
  readonly from: IndexPosition;
}

/** The gateway's cache of which shard owns which keys. */
export class ShardRanges {
  /** Sorted by `from`. The first shard never changes, so all others can be found from it. */
  readonly #shards: ShardRange[];

  constructor(first: string) {
    this.#shards = [{ object: first, from: new Uint8Array(0) }];
  }

  /** Returns the last known shard that starts at or before `position`. */
  find(position: IndexPosition): ShardRange {
    return this.#shards[this.#findIndex(position)] as ShardRange;
  }

  /** Records the successor of a shard, from its header. A shard's `from` never changes. */
  recordSuccessor({ to, next }: Pick<ShardHeader, "to" | "next">): void {
    if (to === undefined || next === undefined) return;
    const index = this.#findIndex(to);
    if (this.#shards[index]?.object === next) return;
    this.#shards.splice(index + 1, 0, { object: next, from: to });
  }

  /** Returns false for the first shard, which cannot be forgotten. */
  forget({ object }: ShardRange): boolean {
    const index = this.#shards.findIndex((shard) => shard.object === object);
    if (index > 0) this.#shards.splice(index, 1);
    return index !== 0;
  }

  #findIndex(position: IndexPosition): number {
    let [low, high] = [0, this.#shards.length - 1];
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      const { from } = this.#shards[middle] as ShardRange;
      if (compareBytes(from, position) <= 0) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}

export interface PageQuery {
  readonly bucket: string;
  readonly from: IndexPosition;
  readonly prefix: string;
  readonly delimiter: string;
  readonly limit: number;
}

export interface ShardPage<Item> {
  readonly items: readonly Item[];
  /** Where to resume within this shard. Undefined if the shard has no more items. */
  readonly end?: IndexPosition | undefined;
  /** Where the next shard starts. Undefined for the last shard. */
  readonly to?: IndexPosition | undefined;
}

export interface ListingQuery<Item> {
  /** Undefined if the listing is known to be empty. */
  readonly from: IndexPosition | undefined;
  readonly prefix: string;
  readonly delimiter: string;
  readonly limit: number;
  /** Fetches a page from the shard that owns `position`. */
  fetchPage(position: IndexPosition, page: PageQuery): Promise<ShardPage<Item>>;
}

interface ListingItem {
  readonly type: string;
  /** Set for a common prefix. */
  readonly prefix?: string;
}

/** Assembles one page of a listing from as many index shards as it spans. */
export async function collectPages<Found extends ListingItem>(
  { id }: { readonly id: string },
  { from: start, prefix, delimiter, limit, fetchPage }: ListingQuery<Found>,
): Promise<{ readonly items: readonly Found[]; readonly isComplete: boolean }> {
  const items: Found[] = [];
  let from = limit === 0 ? undefined : start;
  // Skip the shards outside the prefix, which may be unavailable or lost.
  const [first, end] = [positionOfPrefix(prefix), positionAfterPrefix(prefix)];
  if (from !== undefined && compareBytes(from, first) < 0) from = first;
  while (from !== undefined && (end === undefined || compareBytes(from, end) < 0)) {
    // With a limit of 0, the call only finds out whether more items follow.
    const remaining = limit - items.length;
    const page = await fetchPage(from, { bucket: id, from, prefix, delimiter, limit: remaining });
    items.push(...page.items);
    if (page.items.length >= remaining && page.end !== undefined)
      return { items, isComplete: false };
    from = page.end ?? (page.to && resumePosition(page.to, items.at(-1)));
  }
  return { items, isComplete: true };
}

/** Returns the start of the next shard, or the end of a common prefix that extends into it. */
function resumePosition(
  to: IndexPosition,
  last: ListingItem | undefined,
): IndexPosition | undefined {
  if (last?.prefix === undefined) return to;
  const end = positionAfterPrefix(last.prefix);
  return end === undefined || compareBytes(end, to) > 0 ? end : to;
}

// Backpressure for an index shard that needs a split.
//
// A split copies about 1 MiB per call, and each call queues behind the client writes to the shard.
// If those writes added data faster than that, the split would never finish.

/** Room for 32 objects of the largest inline size, so small writes are rarely throttled. */
const MAX_BYTES_IN_FLIGHT = 512 << 10;

class ShardThrottle {
  readonly #client: OsdClient;
  readonly #clock: Clock;
  readonly #completions = new Waiters();
  #bytesInFlight = 0;

  constructor({ client, clock }: { readonly client: OsdClient; readonly clock: Clock }) {
    this.#client = client;
    this.#clock = clock;
  }

  /** Returns a throttled client. A call that is still waiting at the deadline fails. */
  clientUntil(deadlineMs: number): OsdClient {
    return { operate: (...args) => this.#operate(deadlineMs, args) };
  }

  async #operate(deadlineMs: number, args: Parameters<OsdClient["operate"]>) {
    const [, [step]] = args;
    const bytes = step?.type === "call" ? step.input.byteLength : 0;
    while (this.#bytesInFlight >= MAX_BYTES_IN_FLIGHT) {
      await this.#completions.wait();
      if (this.#clock.nowMs() > deadlineMs) throw indexBusy();
    }
    this.#bytesInFlight += bytes;
    try {
      return await this.#client.operate(...args);
    } finally {
      this.#bytesInFlight -= bytes;
      this.#completions.wakeAll();
    }
  }
}

function indexBusy(cause?: Error): ServiceError {
  return new ServiceError("INDEX_BUSY", "The bucket index is busy.", { cause });
}
