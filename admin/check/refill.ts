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
  // The history shows refilled keys as new, so a restore would omit them, or even delete them.
  // It restarts first, because a repeated refill cannot tell which keys a killed one has added.
  let restarted: Promise<void> | undefined;
  const beforeAdd = (): Promise<void> => {
    restarted ??= restartHistory(bucket, losses);
    return restarted;
  };
  const refill = { context, target, bucket, losses, beforeMs, beforeAdd, note };

  const results: SourceResult[] = [];
  for (const source of chooseRefillSources(readFacts(bucket, from))) {
    if (context.caller.signal?.aborted) break;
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

/**
 * Returns the covered losses. The replica covers a loss only if it has an earlier version in that
 * loss's range: an empty range may mean that the replica is incomplete, or is another bucket's.
 */
async function copyReplica(refill: SourceRefill, replica: ReplicaSource): Promise<Loss[]> {
  const { context, bucket, losses, beforeMs, note, onKey } = refill;
  const { name } = replica;
  note(`reading ${name}`);
  const job = { ...(await openObjects(context)), note, onBytes() {} };
  const omit = (_: unknown, problem: string) =>
    onKey({ key: name, outcome: "failed", bytes: 0, problem });
  const lossesWithVersions = new Set<Loss>();
  await withStore(context, name, async ({ client }) => {
    const remote = new S3Source(client, parseRemotePath(name).bucket || bucket.name);
    const local = new LocalTarget({ ...job, omit }, bucket, remote);
    const copier = new copying.Copier(remote, local);
    const slots = new Semaphore(copying.MAX_CONCURRENT_KEYS);
    const forEachMissing = (visit: (version: ListedVersion) => unknown) =>
      forEachConcurrently(copying.mergeListings(remote, local), slots, async (versions) => {
        const { key } = versions;
        if (key.startsWith(UNLISTED_PREFIX)) return;
        const lossesOfKey = losses.filter((loss) => hasKey(loss, key));
        if (lossesOfKey.length === 0) return;
        const source = versions.source.filter(({ modifiedAtMs }) => modifiedAtMs < beforeMs);
        for (const loss of lossesOfKey)
          if (source.some(({ modifiedAtMs }) => modifiedAtMs < loss.recordedMs))
            lossesWithVersions.add(loss);
        if (versions.isTruncated) return omit(key, `${key} has too many versions`);
        for await (const each of listMissing(bucket, { ...versions, source })) await visit(each);
      });
    const pool =
      job.storage.findClassPool(getClassSetting(bucket).name) ?? job.storage.stripes.pool;
    const demand = new Demand();
    await forEachMissing(({ size }) => demand.add(pool, size));
    await requireSpace(context, demand);
    await forEachMissing(async (version) => {
      const { key, size: bytes } = version;
      await refill.beforeAdd();
      const isCopied = await copier.copy(version);
      if (isCopied) onKey({ key, outcome: "restored", bytes });
      else omit(key, `${key} has disappeared`);
    });
  });
  return replica.hasAllObjects ? [...lossesWithVersions] : [];
}

/** Yields the replica's versions that the bucket neither has nor is known to have removed. */
async function* listMissing(bucket: Bucket, { key, source, target }: copying.KeyVersions) {
  const knownEtags = new Map(target.map(({ id, etag }) => [id, etag]));
  for await (const { change } of listChanges(bucket, rangeOfKey(key))) {
    const { version } = change;
    if (version) knownEtags.set(formatVersionId(version), version.summary.etag);
  }
  if (bucket.versioning === "off") {
    if (knownEtags.size > 0) return;
    const current = source.at(-1);
    if (current === undefined || current.isDeleteMarker) return;
    yield { ...current, id: "null" };
    return;
  }
  // Each known version accounts for at most one version of the replica. IDs are matched first.
  const unmatched: ListedVersion[] = [];
  for (const version of source) {
    if (knownEtags.has(version.id)) knownEtags.delete(version.id);
    else unmatched.push(version);
  }
  let orderTimeMs = 0;
  for (const version of unmatched) {
    orderTimeMs = Math.max(orderTimeMs, version.modifiedAtMs);
    // Other S3 servers assign their own IDs, so the remaining versions are matched by ETag.
    const twinId = [...knownEtags.keys()].find((id) => knownEtags.get(id) === version.etag);
    if (twinId === undefined) yield { orderTimeMs, ...version };
    else knownEtags.delete(twinId);
  }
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
