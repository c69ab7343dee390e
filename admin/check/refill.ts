/**
 * Adds the versions in a bucket's lost key ranges from its backups and its replica (invariant L31).
 *
 * A source *covers* a loss if it is a copy of all objects from before that loss. Any source may add
 * versions, but only one that covers a loss can end it.
 */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { positionOfKey } from "../../client/class/bucket-index/index-keys.ts";
import { formatVersionId } from "../../client/class/bucket-index/version-id.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { formatQuantity, formatTime, sanitize } from "../../cluster/base/format.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { Loss } from "../../cluster/coordination/loss-list.ts";
import { type KeyRange, listChanges, rangeOfKey } from "../../gateway/history/past.ts";
import type { KeyResult } from "../../gateway/history/restore.ts";
import { LocalTarget } from "../../gateway/import/local-target.ts";
import { parseRemotePath } from "../../gateway/remotes/remote.ts";
import * as copying from "../../gateway/replication/copy.ts";
import { S3Source } from "../../gateway/replication/s3-source.ts";
import { UNLISTED_PREFIX } from "../../gateway/replication/unlisted.ts";
import type { ListedVersion } from "../../gateway/replication/versions.ts";
import { getClassSetting } from "../../gateway/service/storage-classes.ts";
import { readReplication, selectsAllObjects } from "../../gateway/store/bucket-replication.ts";
import type { Bucket } from "../../gateway/store/buckets.ts";
import { withRepository, withStore } from "../backup/access.ts";
import { readBucketHeader } from "../backup/buckets/provider.ts";
import { measureRebuilds, rebuildBucket } from "../backup/buckets/rebuild.ts";
import { Demand, requireSpace } from "../cluster/restore-space.ts";
import type { OperationContext } from "../core/context.ts";
import { findLossPin, listPinnedIds } from "../repository/pins.ts";
import { readPlan } from "../repository/plan.ts";
import type { Repository } from "../repository/repository.ts";
import { listKept, Series } from "../repository/series.ts";
import { damagedBackup, TreeReader } from "../repository/tree.ts";
import { hasKey } from "../restore/losses.ts";
import { openObjects } from "../s3/objects.ts";
import { parseBucketName } from "../view/buckets.ts";
import { parseTarget } from "../view/history.ts";
import {
  chooseRefillSources,
  type RefillFacts,
  type RefillSource,
  type ReplicaSource,
} from "./refill-sources.ts";

interface Refill {
  readonly context: OperationContext;
  /** The bucket, as "s3://NAME". */
  readonly target: string;
  readonly bucket: Bucket;
  readonly losses: readonly Loss[];
  /** The time of the latest loss. Later backups and versions have none of the lost data. */
  readonly beforeMs: number;
  /** Must finish before any version is added. */
  beforeAdd(): Promise<void>;
  note(text: string): void;
}

/** A refill from one source. */
interface SourceRefill extends Refill {
  onKey(result: KeyResult): void;
}

/** The versions of each key in the replica (`source`) and in the bucket (`target`). */
type KeyListing = AsyncIterable<copying.KeyVersions>;

/** The index orders copied versions by `orderTimeMs`, because the replica's times need not increase. */
type OrderedVersion = ListedVersion & { readonly orderTimeMs: number };

interface SourceResult {
  readonly addedCount: number;
  /** The source could not be read, or one of its versions could not be added. */
  readonly hasFailed: boolean;
  readonly coveredLosses: readonly Loss[];
}

/**
 * Returns the losses that a source has covered, whose records the caller can remove. Throws if any
 * source or version has failed. Repeating the refill resumes it.
 */
export async function refillBucket(
  context: OperationContext,
  target: string,
  losses: readonly Loss[],
  from: string | undefined,
): Promise<Loss[]> {
  const { buckets } = await openObjects(context);
  const bucket = await buckets.get(parseBucketName(parseTarget(target).name));
  if (losses.some(({ recordedMs }) => recordedMs < bucket.createdMs))
    throw new OperationError("EXISTS", "a newer bucket has its name");
  const note = (text: string) => context.caller.progress?.printLine(sanitize(`${target}: ${text}`));
  const beforeMs = Math.max(...losses.map(({ recordedMs }) => recordedMs));
  // The history would show refilled keys as new, so a restore to an earlier time would omit or even
  // delete them. The history of the lost ranges is therefore restarted. That must happen before the
  // first version is added: after a crash, a repeated refill cannot tell which keys were added.
  let restarted: Promise<void> | undefined;
  const beforeAdd = (): Promise<void> => {
    restarted ??= restartHistory(bucket, losses);
    return restarted;
  };
  const refill = { context, target, bucket, losses, beforeMs, beforeAdd, note };

  const results: SourceResult[] = [];
  for (const source of chooseRefillSources(readFacts(bucket, from))) {
    if (context.caller.signal?.aborted) break;
    // The replica is read even if the backups have failed, because the remote may be gone for good.
    // If it returns, a repeated refill can add a second copy of a version.
    if (source.type === "backups") {
      // Skip the backups if the replica has failed. The first copy of a key stays, so a backup's
      // older copy would keep a repeated refill from adding the replica's newer one.
      if (results.some(({ hasFailed }) => hasFailed)) continue;
      // The plan is read this late so that a damaged one cannot hold up an earlier source.
      const plan = await readPlan(context.session.client);
      if (!plan?.coversAll) continue;
    }
    results.push(await copyFrom(source, refill));
  }
  const addedCount = results.reduce((sum, result) => sum + result.addedCount, 0);
  note(`added ${formatQuantity(addedCount, "version")}`);
  context.caller.signal?.throwIfAborted();
  if (results.some(({ hasFailed }) => hasFailed))
    throw new OperationError("FAILED", "fix the errors above, and repeat it");
  return losses.filter((loss) => results.some(({ coveredLosses }) => coveredLosses.includes(loss)));
}

/** Prints errors instead of throwing them, so that the next source can still be tried. */
async function copyFrom(source: RefillSource, refill: Refill): Promise<SourceResult> {
  const { context, note } = refill;
  let addedCount = 0;
  let hasFailed = false;
  const onKey = ({ key, outcome, problem }: KeyResult) => {
    if (outcome === "restored") addedCount += 1;
    if (outcome === "failed") hasFailed = true;
    if (problem) note(`${key}: ${problem}`);
  };
  const job = { ...refill, onKey };
  try {
    const coveredLosses =
      source.type === "replica"
        ? await copyReplica(job, source)
        : await withRepository(context, {}, (repository) => copyBackups(job, repository));
    return { addedCount, hasFailed, coveredLosses };
  } catch (error) {
    note(messageOf(error));
    return { addedCount, hasFailed: true, coveredLosses: [] };
  }
}

function readFacts(bucket: Bucket, from: string | undefined): RefillFacts {
  const replication = readReplication(bucket);
  const replica = replication && {
    name: `${replication.remote.name}/${replication.bucket}`,
    hasAllObjects: selectsAllObjects(replication),
  };
  return { isVersioned: bucket.versioning !== "off", from, replica };
}

/** Copies from the last backup before the losses, and from the pinned ones. Returns the covered losses. */
async function copyBackups(refill: SourceRefill, repository: Repository): Promise<readonly Loss[]> {
  const { context, target, bucket, losses, beforeMs, beforeAdd, note, onKey } = refill;
  const series = Series.named(repository, target);
  const { storage } = await openObjects(context);
  const { newest, damaged } = await series.readNewest();
  if (damaged.length > 0) throw damagedBackup(`backup ${damaged[0]}`);
  const earlier = listKept(newest).filter(
    ({ kind, createdMs }) => kind === "complete" && createdMs < beforeMs,
  );
  const wantedIds = [earlier.at(-1)?.id, ...listPinnedIds(newest?.pins)];
  // The first copy of a key stays, so the newest backup goes first.
  const backups = earlier.filter(({ id }) => wantedIds.includes(id)).reverse();
  const request = { bucket, beforeAdd, onKey, signal: context.caller.signal, isDryRun: false };
  const asPrivate = { keepsAcls: false, mapUserId: () => undefined };
  let coversLosses = false;
  for (const { id, createdMs } of backups) {
    const manifest = await series.readManifest(id);
    if (manifest === undefined) throw damagedBackup(`backup ${id}`);
    const reader = new TreeReader(series, manifest);
    const isSameBucket = readBucketHeader(reader).record.createdMs === bucket.createdMs;
    if (!isSameBucket) continue;
    note(`reading the backup of ${formatTime(createdMs)} UTC`);
    const parts = losses.map((loss) => ({ ...request, ...asPrivate, lostRange: rangeOf(loss) }));
    await requireSpace(context, await measureRebuilds(storage, reader, parts));
    for (const part of parts) await rebuildBucket(storage, reader, part);
    const predatesAllLosses = findLossPin(manifest) === undefined;
    if (predatesAllLosses) coversLosses = true;
  }
  return coversLosses ? losses : [];
}

/** Checks the space in one pass over the replica, and copies in a second. Returns the covered losses. */
async function copyReplica(refill: SourceRefill, replica: ReplicaSource): Promise<Loss[]> {
  const { context, bucket, note, onKey } = refill;
  const { name } = replica;
  note(`reading ${name}`);
  const job = { ...(await openObjects(context)), note, onBytes() {} };
  const reportFailure = (problem: string) =>
    onKey({ key: name, outcome: "failed", bytes: 0, problem });
  return await withStore(context, name, async ({ client }) => {
    const remote = new S3Source(client, parseRemotePath(name).bucket || bucket.name);
    const omit = (_: unknown, problem: string) => reportFailure(problem);
    const local = new LocalTarget({ ...job, omit }, bucket, remote);
    const listKeys = () => selectLostKeys(refill, copying.mergeListings(remote, local));
    const pool =
      job.storage.findClassPool(getClassSetting(bucket).name) ?? job.storage.stripes.pool;

    const { demand, coveredLosses } = await measureMissing(refill, listKeys(), pool);
    await requireSpace(context, demand);
    await copyMissing(refill, listKeys(), new copying.Copier(remote, local), reportFailure);
    return replica.hasAllObjects ? coveredLosses : [];
  });
}

/** Yields the keys in the lost ranges, without the replica's versions from after the latest loss. */
async function* selectLostKeys({ losses, beforeMs }: Refill, keys: KeyListing): KeyListing {
  for await (const versions of keys) {
    if (versions.key.startsWith(UNLISTED_PREFIX)) continue;
    if (!losses.some((loss) => hasKey(loss, versions.key))) continue;
    const source = versions.source.filter(({ modifiedAtMs }) => modifiedAtMs < beforeMs);
    yield { ...versions, source };
  }
}

/**
 * Returns the space that the missing versions need, and the losses that the replica covers if it has
 * all objects. It covers a loss only if it has an earlier version in that loss's range: an empty
 * range may mean that the replica is incomplete, or is another bucket's.
 */
async function measureMissing({ bucket, losses }: Refill, keys: KeyListing, pool: PoolId) {
  const demand = new Demand();
  const covered = new Set<Loss>();
  await forEachConcurrently(keys, new Semaphore(copying.MAX_CONCURRENT_KEYS), async (versions) => {
    for (const loss of losses) if (hasVersionBefore(versions, loss)) covered.add(loss);
    // `copyMissing` reports such a key as failed.
    if (versions.isTruncated) return;
    for (const { size } of await listMissing(bucket, versions)) demand.add(pool, size);
  });
  return { demand, coveredLosses: [...covered] };
}

/** Whether the key is in the loss's range, and the replica has a version of it from before the loss. */
function hasVersionBefore({ key, source }: copying.KeyVersions, loss: Loss): boolean {
  return hasKey(loss, key) && source.some(({ modifiedAtMs }) => modifiedAtMs < loss.recordedMs);
}

async function copyMissing(
  refill: SourceRefill,
  keys: KeyListing,
  copier: copying.Copier,
  reportFailure: (problem: string) => void,
): Promise<void> {
  await forEachConcurrently(keys, new Semaphore(copying.MAX_CONCURRENT_KEYS), async (versions) => {
    const { key } = versions;
    if (versions.isTruncated) return reportFailure(`${key} has too many versions`);
    for (const version of await listMissing(refill.bucket, versions)) {
      await refill.beforeAdd();
      const isCopied = await copier.copy(version);
      if (isCopied) refill.onKey({ key, outcome: "restored", bytes: version.size });
      else reportFailure(`${key} has disappeared`);
    }
  });
}

/** Returns the replica's versions that the bucket neither has nor is known to have removed. */
async function listMissing(bucket: Bucket, { key, source, target }: copying.KeyVersions) {
  const knownEtags = new Map(target.map(({ id, etag }) => [id, etag]));
  for await (const { change } of listChanges(bucket, rangeOfKey(key))) {
    const { version } = change;
    if (version) knownEtags.set(formatVersionId(version), version.summary.etag);
  }
  if (bucket.versioning !== "off") return matchVersions(source, knownEtags);
  const current = source.at(-1);
  if (knownEtags.size > 0 || current === undefined || current.isDeleteMarker) return [];
  return [{ ...current, id: "null" }];
}

/**
 * Pairs the replica's versions of a key with the bucket's, and returns those that remain unpaired.
 * `knownEtags` has the bucket's versions by ID. Each of them accounts for at most one of the replica.
 */
function matchVersions(
  replicaVersions: readonly ListedVersion[],
  knownEtags: ReadonlyMap<string, ListedVersion["etag"]>,
): OrderedVersion[] {
  const unpaired = new Map(knownEtags);
  const withUnknownId: ListedVersion[] = [];
  for (const version of replicaVersions) {
    if (unpaired.has(version.id)) unpaired.delete(version.id);
    else withUnknownId.push(version);
  }
  // Other S3 servers assign their own IDs, so the remaining versions are matched by ETag.
  const missing: OrderedVersion[] = [];
  let orderTimeMs = 0;
  for (const version of withUnknownId) {
    orderTimeMs = Math.max(orderTimeMs, version.modifiedAtMs);
    const twinId = unpaired.keys().find((id) => unpaired.get(id) === version.etag);
    if (twinId === undefined) missing.push({ orderTimeMs, ...version });
    else unpaired.delete(twinId);
  }
  return missing;
}

async function restartHistory({ id: bucket, index }: Bucket, losses: readonly Loss[]) {
  for (const { from: start, until } of losses.map(rangeOf)) {
    const restartFrom = (from: Uint8Array) =>
      index.callAt(indexClass.restartHistory, from, { bucket, from, until });
    let step = await restartFrom(start);
    while (step.end !== undefined) step = await restartFrom(step.end);
  }
}

function rangeOf({ range }: Loss): KeyRange {
  const { from = "", until } = range ?? {};
  return { from: positionOfKey(from), until: until ? positionOfKey(until) : undefined };
}
