/**
 * Applies the expiration rules of every bucket, and deletes versions whose own expiry time (Swift's
 * X-Delete-At) has passed.
 *
 * Clients change objects and rules during a run. Each deletion therefore carries its preconditions,
 * including the generation of the rules, and the index shard verifies them (invariant G6).
 * Many keys expire concurrently, so that their calls share transactions (invariant G46).
 */

import { indexClass, type VersionRole } from "../../client/class/bucket-index/index-class.ts";
import type { IndexPosition } from "../../client/class/bucket-index/index-keys.ts";
import type { IndexedVersion } from "../../client/class/bucket-index/index-values.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { type Clock, yieldTurn } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import { decode } from "../../cluster/wire/codec.ts";
import {
  expiresVersions,
  getLifecycleRules,
  isUploadExpired,
  isVersionExpired,
  type LifecycleClock,
  type LifecycleRule,
} from "../s3/protocol/lifecycle.ts";
import { storedTags } from "../s3/protocol/tagging.ts";
import { isServiceError, retryOnConflict } from "../service-error.ts";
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
import { clipRanges, listRuleRanges, type PrefixRange, scanRanges } from "./rule-ranges.ts";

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
/** Deletions in flight on one shard. A client's write to that shard can queue behind them. */
const EXPIRY_CONCURRENCY = 256;
/** Bounds the memory for a key that has many versions. */
const MAX_GROUP_VERSIONS = 100;
const SKEW_CHECK_INTERVAL_MS = 10_000;

export interface LifecycleOptions extends MarkListing {
  readonly client: PoolListing["client"] & OsdClient;
  readonly gateway: { readonly buckets: Buckets; readonly clock: Clock; readonly dayMs: number };
  readonly alerts: JobAlerts;
  /** Awaited after each shard in which a lifecycle scan has expired no version. */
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

type NewerVersions = Omit<Neighbors, "isOldest">;
const NO_NEWER_VERSIONS: NewerVersions = { successor: undefined, newerCount: 0 };

/** Consecutive versions of one key, newest first. */
type VersionGroup = Readonly<{ versions: readonly ScannedVersion[]; hasOldest: boolean }>;

/** Returns the number of expired versions. */
export function runLifecycle(options: LifecycleOptions, signal: AbortSignal): Promise<number> {
  return new LifecycleRun(options, signal).applyAllRules();
}

export async function runExpiry(options: LifecycleOptions, signal: AbortSignal): Promise<void> {
  await new LifecycleRun(options, signal).removeAllExpired();
}

class LifecycleRun {
  readonly #options: LifecycleOptions;
  readonly #signal: AbortSignal;
  #nextSkewCheckAtMs = Number.NEGATIVE_INFINITY;
  #skewCheck: Promise<void> | undefined;
  #isPaused = false;
  /** Expired versions by bucket name. */
  readonly #expiredCounts = new Map<string, number>();
  #ruleChecks = 0;
  #turn = Promise.resolve();

  constructor(options: LifecycleOptions, signal: AbortSignal) {
    this.#options = options;
    this.#signal = signal;
  }

  async applyAllRules(): Promise<number> {
    const { buckets } = this.#options.gateway;
    const objects = listMarked(this.#options, "lifecycle");
    await forEachConcurrently(objects, new Semaphore(BUCKET_CONCURRENCY), async (object) => {
      const name = parseBucketObjectName(object);
      if (this.#isStopped || name === undefined) return;
      await this.#isolate(`bucket ${name.name}`, async () =>
        this.#applyRules(await buckets.get(name)),
      );
    });
    return [...this.#expiredCounts.values()].reduce((sum, count) => sum + count, 0);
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

  /** Visits the shards that overlap `ranges`. Continues the bucket's unfinished scan, if it has one. */
  async #forEachShard(
    bucket: Bucket,
    ranges: readonly PrefixRange[],
    work: (shard: Shard) => Promise<void>,
  ): Promise<void> {
    const { client, pool, gateway, pace } = this.#options;
    const address = { pool, object: bucketObjectName(bucket) };
    const results = await operateIfExists(client, address, [{ type: "getAttributes" }]);
    let saved = attributesOf(results?.[0]).get(POSITION_XATTR);
    const startedAtMs = gateway.clock.nowMs();
    let savedAtMs = startedAtMs;
    const seek = (from?: IndexPosition) => from && clipRanges(ranges, { from })[0]?.from;
    for (let from = seek(saved ?? EMPTY_BYTES); from !== undefined;) {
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
      const countBefore = this.#countExpired(bucket);
      await this.#isolate(`bucket ${bucket.name}, shard ${shard.object}`, () => work(shard));
      if (this.#isStopped) return;
      from = seek(shard.header.to);
      if (this.#countExpired(bucket) === countBefore) await pace?.();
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

  #countExpired({ name }: Bucket): number {
    return this.#expiredCounts.get(name) ?? 0;
  }

  async #applyRules(bucket: Bucket): Promise<void> {
    const rules = getLifecycleRules(bucket);
    if (rules.length === 0) return;
    const expiring = rules.filter(expiresVersions);
    const aborting = rules.filter(({ abortDays }) => abortDays !== undefined);
    const [versions, uploads] = [listRuleRanges(expiring), listRuleRanges(aborting)];
    const ranges = listRuleRanges([...expiring, ...aborting]);
    await this.#forEachShard(bucket, ranges, async ({ header }) => {
      await this.#expireVersions(bucket, clipRanges(versions, header));
      await this.#expireUploads(bucket, clipRanges(uploads, header));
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
      if (bucket === undefined || isReplica(bucket)) return;
      await forEachConcurrently(due, new Semaphore(EXPIRY_CONCURRENCY), ({ key, sequence }) =>
        this.#withCurrentRules(bucket, async (current) => {
          if (!(await this.#evaluateExpiry(() => true))) return;
          const input = { sequence, owner: current.owner };
          await gateway.buckets.mutate(current, indexClass.removeExpired, key, input);
        }),
      );
    } while (from !== undefined && !this.#isStopped);
    await refreshMark(this.#options, shard, "expiry");
  }

  async #expireVersions(bucket: Bucket, ranges: readonly PrefixRange[]): Promise<void> {
    let unfinishedKey: Promise<NewerVersions> | undefined;
    const groups = this.#listGroups(bucket, ranges);
    await forEachConcurrently(groups, new Semaphore(EXPIRY_CONCURRENCY), (group) => {
      const expiry = this.#expireGroup(bucket, group, unfinishedKey);
      unfinishedKey = group.hasOldest ? undefined : expiry;
      return expiry;
    });
  }

  async *#listGroups(bucket: Bucket, ranges: readonly PrefixRange[]): AsyncGenerator<VersionGroup> {
    const versions: ScannedVersion[] = [];
    for await (const item of scanRanges(bucket, ranges, indexClass.listVersions)) {
      if (this.#isStopped) return;
      if (item.type !== "version") continue;
      const hasOldest = versions[0] !== undefined && versions[0].key !== item.key;
      if (hasOldest || versions.length === MAX_GROUP_VERSIONS)
        yield { versions: versions.splice(0), hasOldest };
      versions.push(item);
    }
    yield { versions, hasOldest: true };
  }

  /** A key's versions expire one at a time, because each depends on the newer ones that remain. */
  async #expireGroup(
    bucket: Bucket,
    { versions, hasOldest }: VersionGroup,
    previousGroup: Promise<NewerVersions> | undefined,
  ): Promise<NewerVersions> {
    let { successor, newerCount } = (await previousGroup) ?? NO_NEWER_VERSIONS;
    for (const scanned of versions) {
      const isOldest = hasOldest && scanned === versions.at(-1);
      const isExpired = await this.#withCurrentRules(bucket, (current) =>
        this.#expireVersion(current, scanned, { successor, newerCount, isOldest }),
      );
      if (isExpired) this.#expiredCounts.set(bucket.name, this.#countExpired(bucket) + 1);
      if (scanned.isCurrent) [successor, newerCount] = [scanned.version, 0];
      else if (!isExpired) [successor, newerCount] = [scanned.version, newerCount + 1];
    }
    return { successor, newerCount };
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
    // A version is not noncurrent here until both it and its successor have arrived (invariant X35).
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

  async #expireUploads(bucket: Bucket, ranges: readonly PrefixRange[]): Promise<void> {
    const { buckets } = this.#options.gateway;
    for await (const item of scanRanges(bucket, ranges, indexClass.listUploads)) {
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
   * upload first, or if it cannot be deleted now; the next lifecycle run evaluates it again.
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
        return await expire(current);
      });
    } catch (error) {
      if (isIndexError(error, "PRECONDITION", "NO_VERSION", "NO_UPLOAD", "LOCKED"))
        return undefined;
      // A full webhook backlog or a corrupt entry need not affect the shard's other keys.
      if (!isServiceError(error, "BACKLOG_FULL") && !isClusterError(error, "REMOTE_FAILED"))
        throw error;
      this.#options.alerts.raise("LIFECYCLE_FAILED", `bucket ${bucket.name}: ${error.message}`);
      return undefined;
    }
  }

  /** Concurrent callers queue for turns of the event loop, so that they share the limit. */
  #yieldIfBusy(ruleChecks: number): Promise<void> {
    this.#ruleChecks += ruleChecks;
    if (this.#ruleChecks < RULE_CHECKS_PER_TURN) return this.#turn;
    this.#ruleChecks = 0;
    this.#turn = this.#turn.then(() => yieldTurn(this.#options.gateway.clock));
    return this.#turn;
  }

  /** Evaluates a rule at the current time. Returns false while the cluster reports clock skew. */
  async #evaluateExpiry(evaluate: (clock: LifecycleClock) => boolean): Promise<boolean> {
    const { clock, dayMs } = this.#options.gateway;
    // The shard or the rules may have reverted while they were being read (invariant L15).
    if (this.#isStopped || !evaluate({ nowMs: clock.wallMs(), dayMs })) return false;
    if (clock.nowMs() < this.#nextSkewCheckAtMs) return true;
    this.#skewCheck ??= this.#checkSkew().finally(() => {
      this.#skewCheck = undefined;
    });
    await this.#skewCheck;
    // The clock may have been corrected during the check.
    return await this.#evaluateExpiry(evaluate);
  }

  async #checkSkew(): Promise<void> {
    const { gateway, hasClockSkew, alerts } = this.#options;
    this.#isPaused = await hasClockSkew();
    if (this.#isPaused) alerts.raise("LIFECYCLE_FAILED", "paused until CLOCK_SKEW is resolved");
    this.#nextSkewCheckAtMs = gateway.clock.nowMs() + SKEW_CHECK_INTERVAL_MS;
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

export function ignoreDeletedBucket(error: unknown): void {
  const isDeleted = isServiceError(error, "BUCKET_NOT_FOUND");
  if (!isDeleted && !isIndexError(error, "CLOSING", "GONE")) throw error;
}
