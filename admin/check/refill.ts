/** Adds the versions in a bucket's lost key ranges from its backups and its replica (invariant L31). */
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
  /** Later backups and versions have none of the lost data. */
  readonly beforeMs: number;
  /** Must finish before any version is added. */
  beforeAdd(): Promise<void>;
  note(text: string): void;
  onKey(result: KeyResult): void;
}

/** Only a "full" copy, which has all objects from before the losses, can end them. */
type Coverage = "full" | "incomplete";

/** Throws unless a copy from before the loss has been added in full. Repeating it resumes it. */
export async function refillBucket(
  context: OperationContext,
  target: string,
  losses: readonly Loss[],
  from: string | undefined,
): Promise<void> {
  const { buckets } = await openObjects(context);
  const bucket = await buckets.get(parseBucketName(parseTarget(target).name));
  if (losses.some(({ recordedMs }) => recordedMs < bucket.createdMs))
    throw new OperationError("EXISTS", "a newer bucket has its name");
  const counts = { restored: 0, unchanged: 0, deleted: 0, failed: 0 };
  const note = (text: string) => context.caller.progress?.printLine(sanitize(`${target}: ${text}`));
  const onKey = ({ key, outcome, problem }: KeyResult) => {
    counts[outcome] += 1;
    if (problem) note(`${key}: ${problem}`);
  };
  const beforeMs = Math.max(...losses.map(({ recordedMs }) => recordedMs));
  // The history shows refilled keys as new, so a restore would omit them, or even delete them.
  // It restarts first, because a repeated refill cannot tell which keys a killed one has added.
  let restarted: Promise<void> | undefined;
  const beforeAdd = (): Promise<void> => {
    restarted ??= restartHistory(bucket, losses);
    return restarted;
  };
  const refill = { context, target, bucket, losses, beforeMs, beforeAdd, note, onKey };
  const copyFrom = async (source: RefillSource): Promise<Coverage> => {
    try {
      if (source.type === "replica") return await copyReplica(refill, source);
      return await withRepository(context, {}, (repository) => copyBackups(refill, repository));
    } catch (error) {
      counts.failed += 1;
      note(messageOf(error));
      return "incomplete";
    }
  };

  const coverages: Coverage[] = [];
  for (const source of chooseRefillSources(readFacts(bucket, from))) {
    if (context.caller.signal?.aborted) break;
    if (source.type === "backups") {
      // A backup's older copy would take the place of a key that the replica has failed to provide.
      if (counts.failed > 0) continue;
      // The plan is read this late so that a damaged one cannot hold up an earlier source.
      const plan = await readPlan(context.session.client);
      if (!plan?.coversAll) continue;
    }
    coverages.push(await copyFrom(source));
  }
  note(`added ${formatQuantity(counts.restored, "version")}`);
  context.caller.signal?.throwIfAborted();
  if (counts.failed > 0) throw new OperationError("FAILED", "fix the errors above, and repeat it");
  if (!coverages.includes("full"))
    throw new OperationError("NOT_FOUND", "found no full copy from before the loss");
}

function readFacts(bucket: Bucket, from: string | undefined): RefillFacts {
  const replication = readReplication(bucket);
  const replica = replication && {
    name: `${replication.remote.name}/${replication.bucket}`,
    hasAllObjects: selectsAllObjects(replication),
  };
  return { isVersioned: bucket.versioning !== "off", from, replica };
}

/** Copies from the last backup before the losses, and from the pinned ones. */
async function copyBackups(refill: Refill, repository: Repository): Promise<Coverage> {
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
  let coverage: Coverage = "incomplete";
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
    if (predatesAllLosses) coverage = "full";
  }
  return coverage;
}

/** A replica that has no version in the lost ranges does not count as a full copy. */
async function copyReplica(refill: Refill, replica: ReplicaSource): Promise<Coverage> {
  const { context, bucket, losses, beforeMs, note, onKey } = refill;
  const { name } = replica;
  note(`reading ${name}`);
  const job = { ...(await openObjects(context)), note, onBytes() {} };
  const omit = (_: unknown, problem: string) =>
    onKey({ key: name, outcome: "failed", bytes: 0, problem });
  let hasVersions = false;
  await withStore(context, name, async ({ client }) => {
    const remote = new S3Source(client, parseRemotePath(name).bucket || bucket.name);
    const local = new LocalTarget({ ...job, omit }, bucket, remote);
    const copier = new copying.Copier(remote, local);
    const slots = new Semaphore(copying.MAX_CONCURRENT_KEYS);
    const forEachMissing = (visit: (version: ListedVersion) => unknown) =>
      forEachConcurrently(copying.mergeListings(remote, local), slots, async (versions) => {
        const { key } = versions;
        if (key.startsWith(UNLISTED_PREFIX)) return;
        if (!losses.some((loss) => hasKey(loss, key))) return;
        const source = versions.source.filter(({ modifiedAtMs }) => modifiedAtMs < beforeMs);
        if (source.length > 0) hasVersions = true;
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
  return hasVersions && replica.hasAllObjects ? "full" : "incomplete";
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
