/** Adds the versions in a bucket's lost key ranges from its backups and its replica (invariant C31). */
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

interface Refill {
  readonly context: OperationContext;
  readonly bucket: Bucket;
  readonly losses: readonly Loss[];
  /** Later backups and versions have none of the lost data. */
  readonly beforeMs: number;
  beforeAdd(): Promise<void>;
  note(text: string): void;
  onKey(result: KeyResult): void;
}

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
  const beforeAdd = () => (restarted ??= restartHistory(bucket, losses));
  const refill = { context, bucket, losses, beforeMs, beforeAdd, note, onKey };
  const fail = (error: unknown) => {
    counts.failed += 1;
    note(messageOf(error));
  };
  // Without versioning, the first copy of a key stays, and only a backup reports an outdated one.
  const isReplicaFirst = bucket.versioning === "off";
  let hasReplica = isReplicaFirst && (await copyReplica(refill, from).catch(fail));
  const hasBackup =
    counts.failed === 0 &&
    (await readPlan(context.session.client))?.coversAll &&
    (await withRepository(context, {}, (all) => copyBackups(refill, all, target)).catch(fail));
  if (!isReplicaFirst && !context.caller.signal?.aborted)
    hasReplica = await copyReplica(refill, from).catch(fail);
  note(`added ${formatQuantity(counts.restored, "version")}`);
  context.caller.signal?.throwIfAborted();
  if (counts.failed > 0) throw new OperationError("FAILED", "fix the errors above, and repeat it");
  if (!hasBackup && !hasReplica)
    throw new OperationError("NOT_FOUND", "found no full copy from before the loss");
}

/** Returns whether one of the backups predates all losses. The newest goes first, and so wins. */
async function copyBackups(refill: Refill, repository: Repository, name: string) {
  const series = Series.named(repository, name);
  const { context, bucket, losses, beforeMs, beforeAdd, note, onKey } = refill;
  const { storage } = await openObjects(context);
  const { newest, damaged } = await series.readNewest();
  if (damaged.length > 0) throw damagedBackup(`backup ${damaged[0]}`);
  const earlier = listKept(newest).filter(
    ({ kind, createdMs }) => kind === "complete" && createdMs < beforeMs,
  );
  const wanted = [earlier.at(-1)?.id, ...listPinnedIds(newest?.pins)];
  const request = { bucket, beforeAdd, onKey, signal: context.caller.signal, isDryRun: false };
  const asPrivate = { keepsAcls: false, mapUserId: () => undefined };
  let isComplete = false;
  for (const { id, createdMs } of earlier.filter((each) => wanted.includes(each.id)).reverse()) {
    const manifest = await series.readManifest(id);
    if (manifest === undefined) throw damagedBackup(`backup ${id}`);
    const reader = new TreeReader(series, manifest);
    if (readBucketHeader(reader).record.createdMs !== bucket.createdMs) continue;
    note(`reading the backup of ${formatTime(createdMs)} UTC`);
    const parts = losses.map((loss) => ({ ...request, ...asPrivate, lostRange: rangeOf(loss) }));
    await requireSpace(context, await measureRebuilds(storage, reader, parts));
    for (const part of parts) await rebuildBucket(storage, reader, part);
    isComplete ||= findLossPin(manifest) === undefined;
  }
  return isComplete;
}

/** Returns whether the replica receives all objects, and has any of the lost ones. */
async function copyReplica(refill: Refill, from: string | undefined): Promise<boolean> {
  const { context, bucket, losses, beforeMs, note, onKey } = refill;
  const replication = readReplication(bucket);
  const name = from ?? (replication && `${replication.remote.name}/${replication.bucket}`);
  if (name === undefined) return false;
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
        if (key.startsWith(UNLISTED_PREFIX) || !losses.some((loss) => hasKey(loss, key))) return;
        const source = versions.source.filter(({ modifiedAtMs }) => modifiedAtMs < beforeMs);
        hasVersions ||= source.length > 0;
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
      if (await copier.copy(version)) onKey({ key, outcome: "restored", bytes });
      else omit(key, `${key} has disappeared`);
    });
  });
  return hasVersions && (from !== undefined || !replication || selectsAllObjects(replication));
}

/** Yields the replica's versions that the bucket neither has nor is known to have removed. */
async function* listMissing(bucket: Bucket, { key, source, target }: copying.KeyVersions) {
  const etags = new Map(target.map(({ id, etag }) => [id, etag]));
  for await (const { change } of listChanges(bucket, rangeOfKey(key)))
    if (change.version) etags.set(formatVersionId(change.version), change.version.summary.etag);
  if (bucket.versioning === "off") {
    const current = source.at(-1);
    if (etags.size === 0 && current?.isDeleteMarker === false) yield { ...current, id: "null" };
    return;
  }
  let orderTimeMs = 0;
  for (const version of source.filter(({ id }) => !etags.delete(id))) {
    orderTimeMs = Math.max(orderTimeMs, version.modifiedAtMs);
    // Other S3 servers assign their own IDs.
    const [twin] = [...etags].find(([, etag]) => etag === version.etag) ?? [];
    if (twin === undefined) yield { orderTimeMs, ...version };
    else etags.delete(twin);
  }
}

async function restartHistory({ id: bucket, index }: Bucket, losses: readonly Loss[]) {
  for (const { from: start, until } of losses.map(rangeOf))
    for (let from: Uint8Array | undefined = start; from !== undefined; )
      ({ end: from } = await index.callAt(indexClass.restartHistory, from, {
        bucket,
        from,
        until,
      }));
}

function rangeOf({ range }: Loss): KeyRange {
  const { from = "", until } = range ?? {};
  return { from: positionOfKey(from), until: until ? positionOfKey(until) : undefined };
}
