/**
 * The sharded index of one bucket (RGW's bucket index): routes each call to the right shard.
 *
 * Each shard holds a contiguous range of keys. A call goes to the shard that the range cache or the
 * shard directory suggests. That shard checks the call against its own range (invariant G3), and the
 * gateway retries when a split or a merge has moved the key or is moving it (invariant G5).
 *
 * If a shard is lost, requests for its keys fail (invariant G18). The directory still leads to the
 * shards after it.
 */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  positionAfterPrefix,
  positionOfKey,
  positionOfPrefix,
} from "../../client/class/bucket-index/index-keys.ts";
import {
  NO_COUNTS,
  type ShardHeader,
  type ShardSettings,
  type WebhookRef,
} from "../../client/class/bucket-index/index-values.ts";
import { type ClassMethod, call } from "../../client/class/class-method.ts";
import { compareBytes, EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { type Clock, sleep } from "../../cluster/base/clock.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { ServiceError } from "../service-error.ts";
import { historyPolicyOf } from "./bucket-history.ts";
import type { StoredBucket } from "./bucket-record.ts";
import { shardReplicationOf } from "./bucket-replication.ts";
import { type BatcherOptions, CallBatcher, type CallSender } from "./call-batcher.ts";
import { callIndex, decodeIndexResult, type IndexPool, isIndexError } from "./operation.ts";
import { firstShardName } from "./shard-directory.ts";
import { fanOut } from "./shard-fan-out.ts";
import {
  ignoreMissingShard,
  type LocatorOptions,
  type Shard,
  ShardLocator,
  successorOfShard,
} from "./shard-locator.ts";
import { completeMerge, type MergeContext } from "./shard-merger.ts";
import { recoverSplit, splitShard } from "./splitter.ts";

/** How long a call is retried while its key is moving between shards. */
const MAX_RETRY_MS = 10_000;
const RETRY_DELAY_MS = 20;
/** A split that blocks a key for this long is aborted, assuming that its gateway has crashed. */
const STALLED_SPLIT_MS = 2_000;
/**
 * With uniformly distributed keys, many shards can be due at one time. Splitting them all at once
 * would leave the OSDs little capacity for client writes. Overdue splits are exempt, or shards
 * would grow without bound while writes outpace the splits.
 */
const MAX_CONCURRENT_SPLITS = 2;

export interface BucketIndexOptions extends LocatorOptions, BatcherOptions {
  /** Sends the calls on single keys. By default each index has its own batcher. */
  readonly sender?: CallSender | undefined;
  readonly newId: () => string;
  /** For a repair, which must not reach the unlinked shards that the directory may name. */
  readonly bypassesDirectory?: boolean;
}

type BucketSettings = Pick<StoredBucket, "generation" | "versioning" | "settings">;

export function shardSettingsOf(bucket: BucketSettings): ShardSettings {
  const { generation, versioning } = bucket;
  return { generation, versioning, replication: shardReplicationOf(bucket) };
}

export const NEW_SHARD = {
  generation: 0,
  state: "open",
  token: "",
  from: EMPTY_BYTES,
  sequence: 0,
  counts: NO_COUNTS,
} as const;

export async function createFirstShard(
  { client, pool }: IndexPool,
  settings: BucketSettings & Pick<StoredBucket, "id">,
): Promise<void> {
  const { id: bucket, versioning } = settings;
  const address = { pool, object: firstShardName(bucket) };
  const header = { ...NEW_SHARD, bucket, versioning };
  await callIndex(client, address, indexClass.create, { header }, historySteps(bucket, settings));
}

function historySteps(bucket: string, settings: BucketSettings) {
  const policy = historyPolicyOf(settings);
  return policy === undefined ? [] : [call(indexClass.configureHistory, { bucket, ...policy })];
}

/** Locates a key's events. The bucket may have been deleted since they were recorded. */
export interface IndexedKey {
  readonly bucketId: string;
  readonly index: BucketIndex;
  readonly key: string;
}

export interface EventDelivery {
  /** Throws BACKLOG_FULL if the webhook must not get another event. */
  checkBacklog(webhook: WebhookRef): void;
  /** Starts to deliver the recorded events of a key. */
  deliver(webhook: WebhookRef, target: IndexedKey): void;
}

interface KeyInput {
  readonly bucket: string;
  readonly key: string;
}

export class BucketIndex {
  readonly #options: BucketIndexOptions & MergeContext;
  readonly #locator: ShardLocator;
  readonly #sender: CallSender;
  /** Shards that this gateway is currently splitting. */
  readonly #splitting = new Set<string>();
  /** Throttles of the shards that were too large at their last write. */
  readonly #throttles = new Map<string, ShardThrottle>();
  /** Changes of the settings in progress, by generation. */
  readonly #configuring = new Map<number, Promise<void>>();

  constructor(options: BucketIndexOptions) {
    this.#locator = options.bypassesDirectory
      ? new ShardLocator(options)
      : ShardLocator.withDirectory(options);
    this.#options = { ...options, locator: this.#locator };
    this.#sender = options.sender ?? new CallBatcher(options);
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
    let { object } = this.#locator.guess(position);
    const step = call(method, input);
    const send = () => this.#sender.call(object, step, position.byteLength);
    for (let isFirstAttempt = true; ; isFirstAttempt = false) {
      try {
        const throttled = this.#throttles.get(object)?.run(step.input.byteLength, deadlineMs, send);
        return decodeIndexResult(await (throttled ?? send()), { pool, object }, method);
      } catch (error) {
        if (!isIndexError(error, "ELSEWHERE", "GONE", "BUSY")) throw error;
        const nowMs = clock.nowMs();
        if (nowMs > deadlineMs) throw indexBusy(error);
        if (error.code !== "BUSY") {
          busySinceMs = undefined;
          const hint = isFirstAttempt ? await this.#findOtherHint(position, object) : undefined;
          object = hint ?? (await this.#findOwner(position, deadlineMs));
          continue;
        }
        // A split is moving the key. Measure the stall from the first BUSY response, excluding the
        // time to reach the shard.
        busySinceMs ??= nowMs;
        await sleep(clock, RETRY_DELAY_MS);
        if (nowMs - busySinceMs <= STALLED_SPLIT_MS) continue;
        // Only a link proves that the target of a split is complete, so a hint is not enough.
        object = await this.#findOwner(position, deadlineMs);
        await recoverSplit(this.#options, object).catch(ignoreMissingShard);
      }
    }
  }

  async #findOtherHint(position: IndexPosition, rejectedBy: string): Promise<string | undefined> {
    await this.#locator.loadHints(position);
    const { object } = this.#locator.guess(position);
    return object === rejectedBy ? undefined : object;
  }

  /** Returns the name of the shard that owns `position`, after completing any merge of its range. */
  async #findOwner(position: IndexPosition, deadlineMs: number): Promise<string> {
    for (;;) {
      const shard = await this.#locator.locateShared(position, () => {
        if (this.#options.clock.nowMs() > deadlineMs) throw indexBusy();
      });
      if (shard.header.state !== "sealed") return shard.object;
      await completeMerge(this.#options, shard);
    }
  }

  /** Fetches a page of a listing, and caches the shard in which the listing would continue. */
  async listPage<
    Query extends Pick<PageQuery, "from">,
    Page extends Pick<ShardHeader, "to" | "next">,
  >(method: ClassMethod<Query, Page>, query: Query): Promise<Page> {
    const page = await this.callAt(method, query.from, query);
    const successor = successorOfShard(page);
    if (successor !== undefined) this.#locator.remember(successor);
    return page;
  }

  /** Starts or stops throttling the calls to the shard that owns `key`. */
  setThrottled(key: string, isThrottled: boolean): void {
    if (!isThrottled && this.#throttles.size === 0) return;
    const object = this.shardOf(key);
    if (!isThrottled) this.#throttles.delete(object);
    else if (!this.#throttles.has(object))
      this.#throttles.set(object, new ShardThrottle(this.#options.clock));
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
      const created = await splitShard(this.#options, object, key);
      if (created === undefined) return;
      // With ascending keys, no later write to this shard would remove its throttle.
      this.#throttles.delete(object);
      await this.#locator.directory?.add([created]);
    } finally {
      this.#splitting.delete(object);
    }
  }

  /** Returns the cached name of the shard that owns `key`. A call for that key refreshes it. */
  shardOf(key: string): string {
    return this.#locator.guess(positionOfKey(key)).object;
  }

  /** Yields the current shards in key order, at the cost of one read each. */
  shards(): AsyncGenerator<Shard> {
    return this.#locator.list();
  }

  locate(position: IndexPosition): Promise<Shard> {
    return this.#locator.locate(position);
  }

  /** Visits each shard at least once, several at a time. Stops at the first error. */
  forEachShard(visit: (shard: Shard) => Promise<void> | void): Promise<void> {
    return fanOut(this.#options, {
      async visit(shard) {
        await visit(shard);
        return shard.header;
      },
    });
  }

  /**
   * Sends the settings to every shard (invariant G1). That can outlast a client's timeout, so a
   * retry joins the run in progress, or continues from the checkpoint of another gateway's run.
   */
  configure(settings: BucketSettings): Promise<void> {
    const { generation } = settings;
    const { client, pool, bucket } = this.#options;
    const { directory } = this.#locator;
    const input = { bucket, ...shardSettingsOf(settings) };
    const more = historySteps(bucket, settings);
    const running =
      this.#configuring.get(generation) ??
      fanOut(this.#options, {
        visit: ({ object }) =>
          callIndex(client, { pool, object }, indexClass.configure, input, more),
        onProgress: async (from) => await directory?.saveCheckpoint(generation, from),
        loadProgress: async () => await directory?.readCheckpoint(generation),
      }).finally(() => this.#configuring.delete(generation));
    this.#configuring.set(generation, running);
    return running;
  }

  /** Like `configure`, but sends only the history setting, and reopens no shard. */
  async configureHistory(settings: BucketSettings): Promise<void> {
    const { client, pool, bucket } = this.#options;
    const policy = historyPolicyOf(settings);
    if (policy === undefined) return;
    await fanOut(this.#options, {
      visit: ({ object }) =>
        callIndex(client, { pool, object }, indexClass.configureHistory, { bucket, ...policy }),
    });
  }

  /** Closes every shard for DeleteBucket. Calls `onProgress` regularly if there are many. */
  close(generation: number, onProgress: () => Promise<void>, more: readonly ObjectStep[] = []) {
    const { client, pool, bucket } = this.#options;
    const input = { bucket, generation };
    return fanOut(this.#options, {
      visit: ({ object }) => callIndex(client, { pool, object }, indexClass.close, input, more),
      onProgress,
    });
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
  readonly next?: string | undefined;
}

export interface ListingQuery<Item> {
  /** Undefined if the listing is known to be empty. */
  readonly from: IndexPosition | undefined;
  readonly prefix: string;
  readonly delimiter: string;
  readonly limit: number;
  /** Fetches a page from the shard that owns `page.from`. */
  fetchPage(page: PageQuery): Promise<ShardPage<Item>>;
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
    const page = await fetchPage({ bucket: id, from, prefix, delimiter, limit: remaining });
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
  readonly #clock: Clock;
  readonly #completions = new Waiters();
  #bytesInFlight = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** A call that is still waiting at the deadline fails. */
  async run<T>(bytes: number, deadlineMs: number, send: () => Promise<T>): Promise<T> {
    while (this.#bytesInFlight >= MAX_BYTES_IN_FLIGHT) {
      await this.#completions.wait();
      if (this.#clock.nowMs() > deadlineMs) throw indexBusy();
    }
    this.#bytesInFlight += bytes;
    try {
      return await send();
    } finally {
      this.#bytesInFlight -= bytes;
      this.#completions.wakeAll();
    }
  }
}

function indexBusy(cause?: Error): ServiceError {
  return new ServiceError("INDEX_BUSY", "The bucket index is busy.", { cause });
}
