/**
 * Applies the expiration rules of every bucket, and deletes versions whose own expiry time (Swift's
 * X-Delete-At) has passed.
 *
 * Clients change objects and rules during a run. Each deletion therefore carries its preconditions,
 * including the generation of the rules, and the index shard verifies them (invariant G6).
 */

import { indexClass, type VersionRole } from "../../client/class/bucket-index/index-class.ts";
import type { IndexPosition } from "../../client/class/bucket-index/index-keys.ts";
import type { IndexedVersion, ShardHeader } from "../../client/class/bucket-index/index-values.ts";
import type { ClassMethod } from "../../client/class/class-method.ts";
import { compareBytes, EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import { decode } from "../../cluster/wire/codec.ts";
import {
  getLifecycleRules,
  isUploadExpired,
  isVersionExpired,
  type LifecycleClock,
  type LifecycleRule,
} from "../s3/protocol/lifecycle.ts";
import { storedTags } from "../s3/protocol/tagging.ts";
import { isServiceError, retryOnConflict } from "../service-error.ts";
import type { PageQuery, ShardPage } from "../store/bucket-index.ts";
import { annotateBucket, bucketObjectName, parseBucketObjectName } from "../store/bucket-record.ts";
import { isReplica } from "../store/bucket-replication.ts";
import type { Bucket, Buckets } from "../store/buckets.ts";
import {
  listMarked,
  listMarkedShards,
  type MarkListing,
  refreshMark,
  type ShardRef,
} from "../store/marks.ts";
import {
  attributesOf,
  callIndex,
  isIndexError,
  type OsdClient,
  operateIfExists,
  type PoolListing,
} from "../store/operation.ts";
import type { Shard } from "../store/shard-locator.ts";

const PAGE_SIZE = 1_000;
/**
 * Rule evaluations before yielding to the event loop. Without yielding, a page of long keys checked
 * against 1,000 rules would block it for seconds.
 */
const RULE_CHECKS_PER_TURN = 2_000;
/** The xattr of a bucket object that has the position of its unfinished scan. */
const POSITION_XATTR = "lifecycle-position";
const SAVE_INTERVAL_MS = 10_000;
/** A longer scan continues in the next run, so that it does not hold up the other buckets. */
const MAX_SCAN_MS = 3_600_000;
const BUCKET_CONCURRENCY = 4;
const EXPIRY_CONCURRENCY = 16;
const SKEW_CHECK_INTERVAL_MS = 10_000;

export interface LifecycleOptions extends MarkListing {
  readonly client: PoolListing["client"] & OsdClient;
  readonly gateway: { readonly buckets: Buckets; readonly clock: Clock; readonly dayMs: number };
  readonly alerts: JobAlerts;
  /** Awaited after each shard of a lifecycle scan. */
  readonly pace?: () => Promise<void>;
  /**
   * Whether the cluster reports clock skew. The index shard also checks the time (invariant G20),
   * but does not know the controller's clock, which matters if all OSDs are on one host.
   */
  readonly hasClockSkew: () => Promise<boolean>;
}

interface ScannedVersion {
  readonly key: string;
  readonly version: IndexedVersion;
  readonly isCurrent: boolean;
}

/** The versions of the same key that surround a scanned version. */
interface Neighbors {
  /** The next newer version that this run has not removed. */
  readonly successor: IndexedVersion | undefined;
  /** Number of newer noncurrent versions that this run has not removed. */
  readonly newerCount: number;
  readonly isOldest: boolean;
}

export async function runLifecycle(options: LifecycleOptions, signal: AbortSignal): Promise<void> {
  await new LifecycleRun(options, signal).applyAllRules();
}

export async function runExpiry(options: LifecycleOptions, signal: AbortSignal): Promise<void> {
  await new LifecycleRun(options, signal).removeAllExpired();
}

class LifecycleRun {
  readonly #options: LifecycleOptions;
  readonly #signal: AbortSignal;
  #nextSkewCheckAtMs = Number.NEGATIVE_INFINITY;
  #isPaused = false;
  #ruleChecks = 0;

  constructor(options: LifecycleOptions, signal: AbortSignal) {
    this.#options = options;
    this.#signal = signal;
  }

  async applyAllRules(): Promise<void> {
    const { buckets } = this.#options.gateway;
    const objects = listMarked(this.#options, "lifecycle");
    await forEachConcurrently(objects, new Semaphore(BUCKET_CONCURRENCY), async (object) => {
      const name = parseBucketObjectName(object);
      if (this.#isStopped || name === undefined) return;
      await this.#isolate(`bucket ${name.name}`, async () =>
        this.#applyRules(await buckets.get(name)),
      );
    });
  }

  async removeAllExpired(): Promise<void> {
    const isDue = (markMs: number) => markMs <= this.#options.gateway.clock.wallMs();
    for await (const shard of listMarkedShards(this.#options, "expiry", isDue)) {
      if (this.#isStopped) return;
      await this.#isolate(shard.object, () =>
        this.#removeExpired(shard).catch((error: unknown) => {
          // The source of an unfinished split still owns these keys.
          if (!isIndexError(error, "BUSY")) throw error;
        }),
      );
    }
  }

  get #isStopped(): boolean {
    return this.#signal.aborted || this.#isPaused;
  }

  #isolate(subject: string, work: () => Promise<void>): Promise<void> {
    return this.#options.alerts.isolate("LIFECYCLE_FAILED", subject, () =>
      work().catch(ignoreDeletedBucket),
    );
  }

  /** Continues the bucket's unfinished scan, if it has one. */
  async #forEachShard(bucket: Bucket, work: (shard: Shard) => Promise<void>): Promise<void> {
    const { client, pool, gateway, pace } = this.#options;
    const address = { pool, object: bucketObjectName(bucket) };
    const results = await operateIfExists(client, address, [{ type: "getAttributes" }]);
    let saved = attributesOf(results?.[0]).get(POSITION_XATTR);
    const startedAtMs = gateway.clock.nowMs();
    let savedAtMs = startedAtMs;
    for (let from: IndexPosition | undefined = saved ?? EMPTY_BYTES; from !== undefined; ) {
      const nowMs = gateway.clock.nowMs();
      if (nowMs - savedAtMs >= SAVE_INTERVAL_MS) {
        [saved, savedAtMs] = [from, nowMs];
        await this.#savePosition(bucket, from);
        if (nowMs - startedAtMs >= MAX_SCAN_MS) return;
      }
      const shard: Shard = await bucket.index.locate(from).catch(async (error: unknown) => {
        // The next run starts over, or a lost shard would also stop expiry in the earlier shards.
        if (isServiceError(error, "DATA_DAMAGED")) await this.#savePosition(bucket, undefined);
        throw error;
      });
      await this.#isolate(`bucket ${bucket.name}, shard ${shard.object}`, () => work(shard));
      if (this.#isStopped) return;
      from = shard.header.to;
      await pace?.();
    }
    if (saved !== undefined) await this.#savePosition(bucket, undefined);
  }

  async #savePosition(bucket: Bucket, position: IndexPosition | undefined): Promise<void> {
    await annotateBucket(
      this.#options,
      await this.#options.gateway.buckets.refresh(bucket),
      position === undefined
        ? { type: "removeAttributes", names: [POSITION_XATTR] }
        : { type: "setAttributes", attributes: new Map([[POSITION_XATTR, position]]) },
    );
  }

  async #applyRules(bucket: Bucket): Promise<void> {
    const rules = getLifecycleRules(bucket);
    if (rules.length === 0) return;
    const abortsUploads = rules.some(({ abortDays }) => abortDays !== undefined);
    await this.#forEachShard(bucket, async ({ header }) => {
      await this.#expireVersions(bucket, header);
      if (abortsUploads) await this.#expireUploads(bucket, header);
    });
  }

  async #removeExpired(shard: ShardRef): Promise<void> {
    const { client, pool, gateway } = this.#options;
    const address = { pool, object: shard.object };
    let from: Uint8Array | undefined;
    do {
      const query = { bucket: shard.bucket, from, limit: PAGE_SIZE };
      const { due, cursor } = await callIndex(client, address, indexClass.dueExpirations, query);
      from = cursor;
      if (due.length === 0) continue;
      const bucket = await gateway.buckets.findById(shard.bucket);
      if (bucket === undefined || isReplica(bucket) || !(await this.#evaluateExpiry(() => true)))
        return;
      await forEachConcurrently(due, new Semaphore(EXPIRY_CONCURRENCY), ({ key, sequence }) =>
        this.#withCurrentRules(bucket, (current) =>
          gateway.buckets.mutate(current, indexClass.removeExpired, key, {
            sequence,
            owner: current.owner,
          }),
        ),
      );
    } while (from !== undefined && !this.#isStopped);
    await refreshMark(this.#options, shard, "expiry");
  }

  async #expireVersions(bucket: Bucket, shard: ShardHeader): Promise<void> {
    let successor: IndexedVersion | undefined;
    let newerCount = 0;
    const visit = async (scanned: ScannedVersion, isOldest: boolean): Promise<void> => {
      const neighbors = { successor, newerCount, isOldest };
      const isExpired = await this.#withCurrentRules(bucket, (current) =>
        this.#expireVersion(current, scanned, neighbors),
      );
      if (isOldest) [successor, newerCount] = [undefined, 0];
      else if (scanned.isCurrent) [successor, newerCount] = [scanned.version, 0];
      else if (!isExpired) [successor, newerCount] = [scanned.version, newerCount + 1];
    };
    let previous: ScannedVersion | undefined;
    for await (const item of scan(bucket, shard, indexClass.listVersions)) {
      if (this.#isStopped) return;
      if (item.type !== "version") continue;
      if (previous !== undefined) await visit(previous, item.key !== previous.key);
      previous = item;
    }
    if (previous !== undefined) await visit(previous, true);
  }

  /** Returns whether the version was expired. */
  async #expireVersion(
    bucket: Bucket,
    scanned: ScannedVersion,
    neighbors: Neighbors,
  ): Promise<boolean> {
    const { key, version, isCurrent } = scanned;
    const { isDeleteMarker, modifiedAtMs, summary, sequence } = version;
    const { successor, newerCount, isOldest } = neighbors;
    const rules = getLifecycleRules(bucket).filter(({ filter }) =>
      key.startsWith(filter.prefix ?? ""),
    );
    const role = classifyVersion(scanned, neighbors, rules);
    if (role === undefined || (role.type === "current" && isReplica(bucket))) return false;
    const needsTags = !isDeleteMarker && rules.some(({ filter }) => filter.tags.length > 0);
    const tags = needsTags ? await readTags(bucket, scanned) : undefined;
    // A version is not noncurrent here until both it and its successor have arrived (invariant G35).
    const replacedAtMs = Math.max(
      successor?.modifiedAtMs ?? 0,
      successor?.receivedAtMs ?? 0,
      version.receivedAtMs ?? 0,
    );
    const candidate = {
      key,
      size: summary.size,
      modifiedAtMs,
      isDeleteMarker,
      isOnlyVersion: isCurrent && isOldest,
      tags: tags === undefined ? [] : decode(storedTags, tags),
      ...(!isCurrent && successor && { noncurrent: { replacedAtMs, newerCount } }),
    };
    const isExpiredNow = await this.#evaluateExpiry((clock) =>
      isVersionExpired(rules, candidate, clock),
    );
    if (!isExpiredNow) return false;
    const input = { sequence, role, tags, owner: bucket.owner };
    await this.#options.gateway.buckets.mutate(bucket, indexClass.expireVersion, key, input);
    return true;
  }

  async #expireUploads(bucket: Bucket, shard: ShardHeader): Promise<void> {
    const { buckets } = this.#options.gateway;
    for await (const item of scan(bucket, shard, indexClass.listUploads)) {
      if (this.#isStopped) return;
      if (item.type !== "upload") continue;
      const { key, upload, record } = item;
      const candidate = { key, initiatedAtMs: record.createdMs };
      await this.#withCurrentRules(bucket, async (current) => {
        const rules = getLifecycleRules(current);
        if (!(await this.#evaluateExpiry((clock) => isUploadExpired(rules, candidate, clock))))
          return;
        await buckets.mutate(current, indexClass.expireUpload, key, { upload });
      });
    }
  }

  /**
   * Runs `expire` with the current rules. Returns undefined if a client changed the version or
   * upload first, or if the version is locked; the next lifecycle run evaluates it again.
   */
  async #withCurrentRules<T>(
    bucket: Bucket,
    expire: (current: Bucket) => Promise<T>,
  ): Promise<T | undefined> {
    const { buckets } = this.#options.gateway;
    try {
      return await retryOnConflict(async () => {
        const current = await buckets.refresh(bucket);
        await this.#yieldIfBusy(getLifecycleRules(current).length);
        // The shard or the rules may have reverted while they were being read (invariant C15).
        return this.#signal.aborted ? undefined : await expire(current);
      });
    } catch (error) {
      if (!isIndexError(error, "PRECONDITION", "NO_VERSION", "NO_UPLOAD", "LOCKED")) throw error;
      return undefined;
    }
  }

  async #yieldIfBusy(ruleChecks: number): Promise<void> {
    this.#ruleChecks += ruleChecks;
    if (this.#ruleChecks < RULE_CHECKS_PER_TURN) return;
    this.#ruleChecks = 0;
    await new Promise<void>((resolve) => this.#options.gateway.clock.soon(resolve));
  }

  /** Evaluates a rule at the current time. Returns false while the cluster reports clock skew. */
  async #evaluateExpiry(evaluate: (clock: LifecycleClock) => boolean): Promise<boolean> {
    const { gateway, hasClockSkew, alerts } = this.#options;
    const { clock, dayMs } = gateway;
    if (this.#isPaused || !evaluate({ nowMs: clock.wallMs(), dayMs })) return false;
    if (clock.nowMs() < this.#nextSkewCheckAtMs) return true;
    this.#isPaused = await hasClockSkew();
    if (this.#isPaused) alerts.raise("LIFECYCLE_FAILED", "paused until CLOCK_SKEW is resolved");
    this.#nextSkewCheckAtMs = clock.nowMs() + SKEW_CHECK_INTERVAL_MS;
    // The clock may have been corrected during the check.
    return await this.#evaluateExpiry(evaluate);
  }
}

/**
 * Returns the state that the version must still be in for the shard to expire it, or undefined for
 * a noncurrent version whose successor the scan did not see.
 */
function classifyVersion(
  { version, isCurrent }: ScannedVersion,
  { successor, newerCount }: Neighbors,
  rules: readonly LifecycleRule[],
): VersionRole | undefined {
  if (isCurrent) return { type: version.isDeleteMarker ? "loneMarker" : "current" };
  if (successor === undefined) return undefined;
  // The shard only needs to verify as many newer versions as the rules retain.
  const retained = Math.max(0, ...rules.map(({ retainedVersions = 0 }) => retainedVersions));
  return {
    type: "noncurrent",
    successor: successor.sequence,
    newerCount: Math.min(newerCount, retained),
  };
}

async function readTags({ index }: Bucket, { key, version }: ScannedVersion) {
  const selector = { type: "sequence", sequence: version.sequence } as const;
  return (await index.callByKey(indexClass.get, key, { selector })).stored?.details.tags;
}

/** Lists a shard's key range, including any part that a concurrent split moves to another shard. */
async function* scan<Item>(
  { id: bucket, index }: Bucket,
  { from: start, to }: ShardHeader,
  method: ClassMethod<PageQuery, ShardPage<Item>>,
): AsyncGenerator<Item> {
  let from: IndexPosition | undefined = start;
  while (from !== undefined && (to === undefined || compareBytes(from, to) < 0)) {
    const query: PageQuery = { bucket, from, prefix: "", delimiter: "", limit: PAGE_SIZE };
    const page: ShardPage<Item> = await index.listPage(method, query);
    yield* page.items;
    from = page.end ?? page.to;
  }
}

export function ignoreDeletedBucket(error: unknown): void {
  const isDeleted = isServiceError(error, "BUCKET_NOT_FOUND");
  if (!isDeleted && !isIndexError(error, "CLOSING", "GONE")) throw error;
}
