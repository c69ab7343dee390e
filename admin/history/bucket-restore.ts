/**
 * Restores objects from a bucket's history, or from a backup. This file chooses the destination,
 * asks for confirmation and checks space and quotas. gateway/history/restore.ts writes the keys.
 */
import { posix } from "node:path";
import { poolOfStripes } from "../../client/class/bucket-index/index-values.ts";
import { S3Error } from "../../client/s3/protocol/s3-error.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { formatBytes, sanitize } from "../../cluster/base/format.ts";
import { errorWithHint, OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { GATEWAY_POOL_NAMES } from "../../cluster/map/pool-info.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { isPrefix, listChanges, rangeOfPath } from "../../gateway/history/past.ts";
import {
  BucketRestore,
  type KeyResult,
  type RestoreRequest,
} from "../../gateway/history/restore.ts";
import { type HistoryStore, isDeleted, reviveBucket } from "../../gateway/history/retention.ts";
import { privateAcl } from "../../gateway/s3/access/acl.ts";
import { storedAcl } from "../../gateway/s3/handlers/stored-settings.ts";
import { isBucketName } from "../../gateway/s3/protocol/names.ts";
import { conflict, ignoreMissingBucket } from "../../gateway/store/bucket-errors.ts";
import { readHistory, readIndexTime, withHistory } from "../../gateway/store/bucket-history.ts";
import { getBucketQuota, isUnlimited } from "../../gateway/store/bucket-quota.ts";
import type { NewBucket } from "../../gateway/store/bucket-record.ts";
import type { Bucket, Usage } from "../../gateway/store/buckets.ts";
import type { DataPool } from "../../gateway/store/stripes.ts";
import type { User } from "../../gateway/users/user.ts";
import { Demand, requirePathSpace, type Selection } from "../cluster/restore-space.ts";
import type { OperationContext } from "../core/context.ts";
import { ProgressEstimate } from "../core/progress-estimate.ts";
import { openObjects } from "../s3/objects.ts";
import { findUser } from "../s3/users.ts";
import { describeAccountKeys } from "../security/compromised-key.ts";
import { parseBucketName } from "../view/buckets.ts";
import { describeExposure } from "../view/exposure.ts";
import { formatInstant, PATH_HINT } from "../view/history.ts";
import { describeHandover, EXPOSURE_WARNING } from "./access-warnings.ts";
import {
  type HistoryTarget,
  MAX_REPORTED_ITEMS,
  type RestoredItem,
  type RestoreInput,
} from "./provider.ts";
import { beginRestore } from "./unfinished-restores.ts";
import { hasAny, type VisibleBuckets } from "./visible-buckets.ts";

/**
 * The pause between reading the undo time and the first write. It makes an OSD whose clock lags
 * date that write after the undo time.
 */
const UNDO_GAP_MS = 500;
/** For the progress, restoring a key counts like copying this much data. */
const KEY_COST_BYTES = 32 << 10;
const REVIVAL_NOTE =
  "The bucket comes back private, and without lifecycle, website, notification or replication rules.";

/** The state to restore. For a backup or a version, `atMs` differs from the requested time. */
type Origin = Pick<RestoreRequest, "source" | "atMs" | "version" | "listExternal">;

/** A backup that takes the place of the source bucket's history. */
interface BackupOrigin extends Origin {
  /** The source's owner in the backup, which may no longer exist. */
  readonly savedOwner: string;
  /**
   * If the backed-up bucket no longer exists, `source` is only its saved record. If that bucket is
   * also the destination, this creates and returns it. Otherwise it returns undefined.
   */
  recreateSource(): Promise<Bucket | undefined>;
}

/** The bucket that receives the objects, as it is before the restore. */
type Destination =
  | { readonly type: "live"; readonly bucket: Bucket }
  /** The deleted source. The restore "revives" it: it comes back under its name and ID. */
  | { readonly type: "deleted"; readonly bucket: Bucket }
  /** The restore creates the bucket. */
  | { readonly type: "missing"; readonly bucket?: undefined };

type Gateway = Awaited<ReturnType<typeof openGateway>>;
/** Its `target` is `Destination.bucket`, so only a dry run can use it as it is. */
type PlannedRequest = Omit<RestoreRequest, "onKey" | "onData">;

/** A confirmed restore that has changed nothing yet. */
interface PlannedRestore {
  readonly context: OperationContext;
  readonly visible: VisibleBuckets;
  readonly gateway: Gateway;
  readonly input: RestoreInput;
  readonly backup: BackupOrigin | undefined;
  readonly destination: Destination;
  /** The name of the destination, and the path in it. */
  readonly to: HistoryTarget;
  /** The owner of the destination. */
  readonly owner: User | undefined;
  readonly request: PlannedRequest;
  /** The keys to compare, and the size of their versions. */
  readonly total: { readonly keyCount: number; readonly bytes: number };
}

export async function restoreBucket(
  context: OperationContext,
  visible: VisibleBuckets,
  input: RestoreInput,
  backup?: BackupOrigin,
) {
  const planned = await planRestore(context, visible, input, backup);
  await admitRestore(planned);

  const { gateway, request, destination, to } = planned;
  const { counts, items, onKey, onData } = tallyKeys(planned, input.isDryRun);
  let undoMs: number | undefined;
  if (input.isDryRun) await new BucketRestore(gateway, { ...request, onKey, onData }).run();
  else undoMs = await writeRestore(planned, { onKey, onData });

  const hasChanges = counts.restored + counts.deleted > 0;
  return {
    ...counts,
    usedMs: request.atMs,
    undoMs: hasChanges ? undoMs : undefined,
    destination: to,
    items,
    notes: destination.type === "deleted" ? [REVIVAL_NOTE] : [],
  };
}

/** Finds the source and the destination, asks for confirmation, and counts the keys. */
async function planRestore(
  context: OperationContext,
  visible: VisibleBuckets,
  input: RestoreInput,
  backup: BackupOrigin | undefined,
): Promise<PlannedRestore> {
  const origin: Origin = backup ?? (await findSource(visible, input));
  const { source, atMs: usedMs } = origin;
  const to = { name: input.to?.name ?? input.name, path: findDestinationPath(input) };
  const destination = await findDestination(visible, source, input);
  // A bucket that the restore creates gets the source's owner.
  const ownerId = destination.type === "missing" ? source.owner : destination.bucket.owner;
  // Read the owner afresh: the admin API's session is long-lived, so its copy of the users is
  // stale.
  const owner = await findUser(context, ownerId);

  // The source has no owner if its owner in the backup no longer exists.
  const sourceOwner = source.owner || `${backup?.savedOwner} (removed)`;
  // The warning is about this bucket, and stays valid if its name changes hands: every write is
  // bound to its ID, or to that of the bucket that this restore creates.
  const handover = describeHandover(
    { target: `s3://${input.name}`, owner: sourceOwner },
    { target: `s3://${to.name}`, owner: destination.bucket?.owner },
  );
  // The user trusts the settings of the requested time, even if the backup is older. A restore by
  // version ID requests no time, and passes 0.
  const requestedMs = input.atMs;
  const sinceMs = requestedMs === 0 ? usedMs : requestedMs;
  const exposure = await listExposureWarnings(context, ownerId, destination.bucket, sinceMs);
  input.confirm?.(...handover, ...exposure);

  const gateway = await openGateway(context, owner);
  const usedBuckets = backup === undefined ? [source, destination.bucket] : [destination.bucket];
  const request: PlannedRequest = {
    source,
    path: input.path,
    atMs: usedMs,
    version: origin.version,
    listExternal: origin.listExternal,
    target: destination.bucket,
    targetPath: to.path,
    deletesNewer: input.deletesNewer,
    isDryRun: input.isDryRun,
    checksData: input.checksData,
    signal: context.caller.signal,
    ...createAdmission(context, visible, usedBuckets),
  };
  const total = await surveyKeys(gateway, request);
  return { context, visible, gateway, input, backup, destination, to, owner, request, total };
}

/** Throws if the restore exceeds the free space or a quota. Records a restore from history as unfinished. */
async function admitRestore(planned: PlannedRestore): Promise<void> {
  const { context, input, backup, destination, owner, request, total } = planned;
  const quotas = [owner?.quota, destination.bucket && getBucketQuota(destination.bucket)];
  const hasQuota = quotas.some((quota) => quota && !isUnlimited(quota));
  // Without a bound, the restore is always measured, which also checks the quotas.
  const bound = hasQuota ? undefined : await boundCopies(context, total.bytes);
  const measure = (part: Selection) => measurePart(planned, part);
  const restore = { kind: "bucket", input, bound, measure } as const;
  if (backup !== undefined) {
    await requirePathSpace(context, restore);
    return;
  }
  const expiresMs = request.atMs + readHistory(request.source).periodMs;
  await beginRestore(context, restore, { usedMs: request.atMs, expiresMs });
}

/**
 * Creates or revives the destination, and restores the keys. Returns the time to restore to for an
 * undo, or undefined if the destination keeps no history.
 */
async function writeRestore(
  planned: PlannedRestore,
  hooks: Pick<RestoreRequest, "onKey" | "onData">,
): Promise<number | undefined> {
  const { context, gateway, backup, request } = planned;
  const { signal, progress } = context.caller;
  signal?.throwIfAborted();
  const recreated = await backup?.recreateSource();
  const source = recreated ?? request.source;
  const target = await ensureDestination(planned, recreated);
  const hasHistory = readHistory(target).periodMs > 0;
  const indexTime = hasHistory ? await readIndexTime(gateway, target) : undefined;
  const undoMs = indexTime?.wallMs;
  await sleep(gateway.clock, UNDO_GAP_MS);

  const restore = new BucketRestore(gateway, { ...request, ...hooks, source, target });
  try {
    await restore.run();
  } catch (error) {
    if (undoMs !== undefined)
      progress?.printLine(`To undo the finished part, restore to ${formatInstant(undoMs)}.`);
    throw error;
  }
  return undoMs;
}

function tallyKeys({ context, total }: PlannedRestore, isDryRun: boolean) {
  const totalCost = total.keyCount * KEY_COST_BYTES + total.bytes;
  const toFraction = (keys: number, bytes: number) => (keys * KEY_COST_BYTES + bytes) / totalCost;
  return createTally(context, isDryRun, toFraction);
}

/**
 * Returns the gateway's storage layer for a restore. Its `users.byId` does not look users up: it
 * returns `owner` for every ID but the caller's own.
 */
async function openGateway(context: OperationContext, owner: User | undefined) {
  const { account, userId } = context.caller;
  const byId = (id: string): User | undefined => {
    // The quota of a user can change during its restore.
    const current = id === userId ? account?.readUser() : undefined;
    return current ?? owner;
  };
  const { storage } = await openObjects(context);
  return { ...storage, users: { byId } };
}

/** Counts the keys to compare and their size. Throws if a key is invalid in the destination. */
async function surveyKeys(gateway: Gateway, request: PlannedRequest) {
  const restore = new BucketRestore(gateway, { ...request, onKey() {} });
  const keyCount = await restore.survey().catch((error) => {
    throw error instanceof S3Error ? usageError(`invalid destination: ${error.message}`) : error;
  });
  return { keyCount, bytes: restore.surveyedBytes };
}

/** Returns the space that a part of the restore needs. Throws if it would exceed a quota. */
async function measurePart(planned: PlannedRestore, part: Selection): Promise<Demand> {
  const { gateway, destination, owner, request } = planned;
  const targetPath = findDestinationPath(part);
  const { demand, onCopy } = tallyCopies(gateway.stripes, targetPath);
  const { onKey } = tallyKeys(planned, true);
  const changes = { path: part.path, targetPath, isDryRun: true, onKey, onCopy };
  const dryRun = new BucketRestore(gateway, { ...request, ...changes });
  await dryRun.run();
  await checkQuotas(gateway, owner, destination, dryRun);
  return demand;
}

/** Returns the destination as a live bucket. `recreated` is the result of `recreateSource`. */
async function ensureDestination(
  { context, visible, gateway, destination, to, owner, request }: PlannedRestore,
  recreated: Bucket | undefined,
): Promise<Bucket> {
  const { author } = context.caller;
  const bucketsMax = owner?.bucketsMax ?? Infinity;
  switch (destination.type) {
    case "live":
      return destination.bucket;
    case "deleted":
      return await reviveBucket(gateway, { ...destination.bucket, author }, bucketsMax);
    case "missing": {
      if (recreated !== undefined) return recreated;
      const fields = { ...parseBucketName(to.name), author, bucketsMax };
      return await createLike(visible, request.source, fields);
    }
  }
}

/**
 * Returns hooks that charge a restore to its user's rate limits, and end it if one of the `used`
 * buckets gets another owner. A caller without an account, such as the CLI, gets no hooks.
 */
function createAdmission(
  { caller: { account, signal } }: OperationContext,
  { store }: VisibleBuckets,
  used: readonly (Bucket | undefined)[],
): Pick<RestoreRequest, "admitRequest" | "admitBytes"> {
  if (account === undefined || signal === undefined) return {};
  const live = used.filter((bucket) => bucket !== undefined).filter((each) => !isDeleted(each));
  return {
    async admitRequest() {
      await account.charge("requestsPerSecond", 1, signal);
      for (const bucket of live) {
        const current = await store.buckets.refresh(bucket).catch(ignoreMissingBucket);
        if (current !== undefined && current.owner !== bucket.owner)
          throw new OperationError("DENIED", `bucket ${bucket.name} now belongs to another user`);
      }
    },
    admitBytes: (bytes) => account.charge("bytesPerSecond", bytes, signal),
  };
}

/**
 * Adds up the space for the copies of a dry run. With `prefix`, it also samples the keys below that
 * prefix, so that a refusal can suggest a part that fits.
 */
export function tallyCopies({ pool }: DataPool, prefix?: string) {
  const demand = new Demand();
  const onCopy: NonNullable<RestoreRequest["onCopy"]> = (key, { data, summary }) => {
    const stripes = data.type === "striped" ? data.segments[0]?.stripes : undefined;
    const path = prefix === undefined ? undefined : key.slice(prefix.length);
    demand.add(poolOfStripes(stripes ?? "") ?? pool, summary.size, path);
  };
  return { demand, onCopy };
}

/**
 * Returns an upper bound of the space for copying `bytes`. It names every S3 data pool, because
 * only a dry run finds the storage classes of the versions.
 */
export async function boundCopies(context: OperationContext, bytes: number) {
  const pools = [...(await context.map()).poolSettings.values()].flatMap(({ name, application }) =>
    application === "s3" && name !== GATEWAY_POOL_NAMES.index ? name : [],
  );
  return { bytes, pools: [GATEWAY_POOL_NAMES.data, ...pools] };
}

/**
 * Throws if the growth that a finished dry run has measured exceeds the user's or bucket's quota.
 */
async function checkQuotas(
  { buckets }: HistoryStore,
  owner: User | undefined,
  destination: Destination,
  { growth }: BucketRestore,
) {
  const check = async (holder: string, quota: User["quota"], read: () => Promise<Usage>) => {
    if (isUnlimited(quota)) return;
    const usage = await read();
    const bytes = usage.bytes + growth.bytes;
    const objects = usage.objects + growth.objects;
    const refuse = (needed: string) => {
      const problem = `the restore needs a quota of ${needed} for ${holder}`;
      return new OperationError("FULL", problem, { reason: "QuotaExceeded" });
    };
    if (growth.bytes > 0 && bytes > (quota.bytesMax ?? Infinity)) throw refuse(formatBytes(bytes));
    if (growth.objects > 0 && objects > (quota.objectsMax ?? Infinity))
      throw refuse(`${objects} objects`);
  };
  if (owner) await check(`user ${owner.id}`, owner.quota, () => buckets.totalUsage(owner.id));
  if (destination.type !== "live") return;
  const { bucket } = destination;
  await check(`bucket ${bucket.name}`, getBucketQuota(bucket), () => buckets.usage(bucket));
}

/**
 * Returns warnings about the settings that an intruder may have made since `sinceMs`, and that would
 * apply to restored objects (invariant H18). `bucket` is undefined if it has yet to be created, in
 * which case only its owner's settings count.
 */
export async function listExposureWarnings(
  context: OperationContext,
  ownerId: string,
  bucket: Bucket | undefined,
  sinceMs: number,
): Promise<string[]> {
  const owner = await findUser(context, ownerId);
  const changes = [
    ...(bucket ? describeExposure(bucket, owner, sinceMs) : []),
    ...(await describeAccountKeys(context, ownerId)),
  ];
  return changes.length > 0 ? [EXPOSURE_WARNING, ...changes] : [];
}

/**
 * Returns the counts and items for a restore's report, and the hooks that update them and show the
 * progress.
 */
export function createTally(
  { caller: { progress }, clock }: OperationContext,
  isDryRun: boolean,
  toFraction: (keys: number, bytes: number) => number,
) {
  const counts = { restored: 0, unchanged: 0, deleted: 0, failed: 0, bytes: 0 };
  const items: RestoredItem[] = [];
  /** The bytes that have been requested for each unfinished key. */
  const partial = new Map<string, number>();
  let doneBytes = 0;
  const estimate = new ProgressEstimate(clock.nowMs());
  const show = (): void => {
    const done = toFraction(counts.restored + counts.unchanged + counts.failed, doneBytes);
    const title = isDryRun ? "Comparing" : "Restoring";
    estimate.update(done || 0, clock.nowMs());
    const left = estimate.label && `, ${estimate.label}`;
    progress?.showFraction(title, estimate.fraction, formatBytes(doneBytes) + left);
  };
  const onData = (key: string, bytes: number): void => {
    partial.set(key, (partial.get(key) ?? 0) + bytes);
    doneBytes += bytes;
    show();
  };
  const onKey = ({ key: path, ...item }: KeyResult): void => {
    counts[item.outcome] += 1;
    if (item.outcome !== "deleted") doneBytes += item.bytes - (partial.get(path) ?? 0);
    partial.delete(path);
    if (item.outcome === "restored") counts.bytes += item.bytes;
    if (item.outcome !== "unchanged" && counts[item.outcome] <= MAX_REPORTED_ITEMS)
      items.push({ path, ...item });
    else if (item.problem) progress?.printLine(sanitize(`failed: ${path}: ${item.problem}`));
    show();
  };
  return { counts, items, onKey, onData };
}

/** Finds the bucket that had the path at the requested time. Throws if the path was empty then. */
async function findSource(visible: VisibleBuckets, input: RestoreInput) {
  const { versionId, path, atMs, deletesNewer, to } = input;
  if (versionId !== undefined) return await visible.findVersion(input, versionId);
  const past = await visible.findAt(input, atMs);
  if (!past.isEmpty) return past;
  // Allow an empty path only in place, and only if it has changes: undoing a restore can empty a
  // path, but a mistyped source must not empty the destination.
  if (deletesNewer && !to) {
    const hasChanges = await hasAny(listChanges(past.source, rangeOfPath(path)));
    if (hasChanges) return past;
  }
  const problem = `s3://${input.name}/${path} matches no object at ${formatInstant(atMs)}`;
  throw errorWithHint("NOT_FOUND", problem, PATH_HINT);
}

/**
 * As with `cp`, a prefix is restored to a prefix, and a key that goes to a prefix keeps its name.
 */
function findDestinationPath({ path, to }: Selection): string {
  if (to === undefined) return path;
  if (isPrefix(path) === isPrefix(to.path)) return to.path;
  if (isPrefix(path)) return `${to.path}/`;
  return to.path + posix.basename(path);
}

/** Changes nothing. Throws if the caller may not restore to that name (invariant H13). */
async function findDestination(
  visible: VisibleBuckets,
  source: Bucket,
  input: RestoreInput,
): Promise<Destination> {
  const { name } = input.to ?? input;
  const wanted = parseBucketName(name);
  const live = await visible.findHolder(wanted);
  if (live !== undefined) {
    // Unless the caller has named the destination, it must belong to the source's owner. That holds
    // even for an admin, who can see every bucket.
    const mayReceive = input.to ? visible.has(live) : live.owner === source.owner;
    if (mayReceive) return { type: "live", bucket: live };
    const problem = `bucket ${name} now belongs to another user`;
    throw errorWithHint("EXISTS", problem, "Choose another destination with --to.");
  }
  if (wanted.tenant !== source.tenant) throw usageError(`cannot create ${name} in another tenant`);
  if (wanted.name === source.name)
    return isDeleted(source) ? { type: "deleted", bucket: source } : { type: "missing" };
  if (!isBucketName(wanted.name)) throw usageError(`invalid bucket name ${JSON.stringify(name)}`);
  return { type: "missing" };
}

/** Creates a private bucket with the source's owner and history period. */
async function createLike(
  visible: VisibleBuckets,
  source: Bucket,
  fields: Omit<NewBucket, "owner" | "settings">,
) {
  const { owner } = source;
  const { periodMs } = readHistory(source);
  const settings = new Map([["acl", encode(storedAcl, privateAcl(owner))] as const]);
  await visible.store.buckets.create(withHistory({ ...fields, owner, settings }, { periodMs }));
  const created = await visible.findHolder(fields);
  if (created?.owner !== owner) throw conflict("The bucket");
  return created;
}
