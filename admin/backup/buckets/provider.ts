/**
 * The backup provider for buckets: lists them, and restores them from their backups.
 *
 * There are two kinds of restore. `kelp restore` copies the objects that were current below a path.
 * A *rebuild* (`kelp backup restore`) adds every version that the bucket lacks. In both, the
 * *source* is the bucket that was backed up. A *namesake* is another bucket that now has its name.
 */
import { MAX_TIME_MS } from "../../../client/class/bucket-index/index-values.ts";
import { errorWithHint, isOperationError } from "../../../cluster/base/operation-error.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { isValidPeriod } from "../../../cluster/coordination/history-clock.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { type KeyRange, rangeOfPath } from "../../../gateway/history/past.ts";
import { privateAcl } from "../../../gateway/s3/access/acl.ts";
import { BUCKET_OWNER_ACL, storedAcl } from "../../../gateway/s3/handlers/stored-settings.ts";
import { MAX_DEFAULT_RETENTION } from "../../../gateway/s3/protocol/object-lock.ts";
import { lockConfiguration } from "../../../gateway/service/object-lock.ts";
import { STANDARD } from "../../../gateway/service/storage-classes.ts";
import { conflict } from "../../../gateway/store/bucket-errors.ts";
import { KEPT_SETTINGS, readHistory, withHistory } from "../../../gateway/store/bucket-history.ts";
import type { Bucket } from "../../../gateway/store/buckets.ts";
import { Demand, requirePathSpace } from "../../cluster/restore-space.ts";
import type { OperationContext } from "../../core/context.ts";
import {
  boundCopies,
  createTally,
  listExposureWarnings,
  restoreBucket,
} from "../../history/bucket-restore.ts";
import { hasAny, VisibleBuckets } from "../../history/visible-buckets.ts";
import type { Manifest, Series } from "../../repository/series.ts";
import { damagedBackup, TreeReader } from "../../repository/tree.ts";
import { openObjects } from "../../s3/objects.ts";
import { findUser } from "../../s3/users.ts";
import { parseBucketName } from "../../view/buckets.ts";
import { PATH_HINT } from "../../view/history.ts";
import { checkSettings } from "../state/export.ts";
import type { BackupProvider, BackupRestoreInput } from "../subjects/provider.ts";
import { savedBucketHeader } from "./format.ts";
import { listServed } from "./reader.ts";
import { measureRebuilds, rebuildBucket } from "./rebuild.ts";
import { listBuckets } from "./subjects.ts";

/**
 * The settings that a bucket gets from its backup: those that a deleted bucket keeps, except for
 * two that refer to the original cluster.
 */
const SETTINGS = KEPT_SETTINGS.filter((name) => !["site", "storageClass"].includes(name));
const PRIVATE_NOTE = "Its objects are private, because its policy was not restored.";
const TO_HINT = "Restore into another bucket with kelp restore --to.";
/** The owner of a source bucket whose user no longer exists. */
const NO_OWNER = "";

/** A bucket's backup, and the bucket that has its name in this cluster. */
interface OpenedBackup {
  readonly context: OperationContext;
  readonly storage: Awaited<ReturnType<typeof openObjects>>["storage"];
  readonly visible: VisibleBuckets;
  readonly reader: TreeReader;
  readonly summary: Manifest["backup"];
  readonly header: ReturnType<typeof readBucketHeader>;
  readonly live: Bucket | undefined;
}

export async function openBucketBackups(context: OperationContext): Promise<BackupProvider> {
  return {
    async *listSubjects() {
      const opened = await openObjects(context).catch((error: unknown) => {
        if (!isOperationError(error, "NO_GATEWAY")) throw error;
      });
      if (opened) yield* listBuckets(opened.storage);
    },

    async estimate(series, manifest, { name }) {
      const { storage, buckets } = await openObjects(context);
      const { record } = readBucketHeader(new TreeReader(series, manifest));
      const live = await new VisibleBuckets(storage, undefined).findHolder(parseBucketName(name));
      const isOriginal = live?.id === record.id;
      const isNamesake = live !== undefined && live.createdMs !== record.createdMs;
      // A rebuild of the whole cluster skips the original bucket, and fails for a namesake.
      if (isOriginal || isNamesake) return new Demand();
      const bytes = manifest.backup.size - (live ? (await buckets.usage(live)).bytes : 0);
      return new Demand().add(storage.findClassPool(STANDARD) ?? storage.stripes.pool, bytes);
    },

    restore: (series, manifest, input) => restoreFromBackup(context, series, manifest, input),
  };
}

async function restoreFromBackup(
  context: OperationContext,
  series: Series,
  manifest: Manifest,
  input: BackupRestoreInput,
) {
  const { storage } = await openObjects(context);
  const reader = new TreeReader(series, manifest);
  const header = readBucketHeader(reader);
  const visible = new VisibleBuckets(storage, undefined);
  const live = await visible.findHolder(parseBucketName(input.name));
  const opened = { context, storage, visible, reader, summary: manifest.backup, header, live };

  const source = await resolveSource(opened, input);
  if (input.rebuild === undefined) return await restorePath(opened, input, source);
  return await rebuildVersions(opened, input, input.rebuild, source);
}

/**
 * Returns the backed-up bucket. If it no longer exists, returns the record with which to create it,
 * without creating it. That record has a private ACL and an index that does not exist.
 */
async function resolveSource(opened: OpenedBackup, input: BackupRestoreInput): Promise<Bucket> {
  const { storage, header, live } = opened;
  const { name, rebuild } = input;
  // A restored bucket has a new ID, but keeps its creation time.
  const same = live?.createdMs === header.record.createdMs ? live : undefined;
  const hasNamesake = live !== undefined && same === undefined;
  if (rebuild && hasNamesake)
    throw errorWithHint("EXISTS", `another bucket is named ${name}`, TO_HINT);

  const owner = same?.owner ?? (await resolveOwner(opened, input));
  const settings = new Map(header.settings).set("acl", encode(storedAcl, privateAcl(owner)));
  const index = storage.buckets.getIndex(storage.newId());
  const bucket = same ?? { ...header.record, ...parseBucketName(name), owner, settings, index };
  // A destination that the restore creates gets this history period. Except in a rebuild, which
  // replaces nothing, it needs history to keep the replaced versions (invariant H6).
  const fallbackPeriodMs = rebuild ? 0 : DAY_MS;
  const periodMs = readHistory(bucket).periodMs || fallbackPeriodMs;
  return withHistory(bucket, { periodMs, holds: new Map(), deletedAtMs: undefined });
}

/**
 * Returns the ID that the owner in the backup has in this cluster. If that user is gone, returns
 * NO_OWNER for a restore into an existing bucket, and otherwise throws.
 */
async function resolveOwner(
  { context, visible, summary, header }: OpenedBackup,
  { name, to, rebuild }: BackupRestoreInput,
): Promise<string> {
  const savedId = header.record.owner;
  const owner = rebuild
    ? rebuild.mapUserId(savedId)
    : await findOwner(context, savedId, summary.createdMs);
  if (owner) return owner;
  // Without an owner, the objects can only go to a bucket that exists.
  const destination = to && (await visible.findHolder(parseBucketName(to.name)));
  if (destination === undefined)
    throw errorWithHint("NOT_FOUND", `the owner of bucket ${name} no longer exists`, TO_HINT);
  return NO_OWNER;
}

/** Restores the objects that were current below a path, as a restore from history does. */
async function restorePath(opened: OpenedBackup, input: BackupRestoreInput, source: Bucket) {
  const { context, storage, visible, reader, summary, header } = opened;
  let created: Bucket | undefined;
  const listExternal = (range: KeyRange) => listServed(storage, created ?? source, reader, range);
  const hasPath = await hasAny(listExternal(rangeOfPath(input.path)));
  if (!hasPath) {
    const problem = `the backup has no s3://${input.name}/${input.path}`;
    throw errorWithHint("NOT_FOUND", problem, PATH_HINT);
  }
  return await restoreBucket(context, visible, input, {
    source,
    savedOwner: header.record.owner,
    atMs: summary.createdMs,
    listExternal,
    async recreateSource() {
      if (mustCreateSource(opened, input)) created = await createSource(opened, source);
      return created;
    },
  });
}

/** Adds every version that the bucket lacks, and replaces none. */
async function rebuildVersions(
  opened: OpenedBackup,
  input: BackupRestoreInput,
  rebuild: NonNullable<BackupRestoreInput["rebuild"]>,
  source: Bucket,
) {
  const { context, storage, reader, summary, header, live } = opened;
  const { createdMs: atMs, size } = summary;
  const { isDryRun } = input;
  // Only the original bucket needs this confirmation. A bucket with another ID got its settings
  // from the restore of the cluster's state.
  if (live?.id === header.record.id) {
    const warnings = await listExposureWarnings(context, live.owner, live, atMs);
    input.confirm?.(...warnings);
  }

  const { counts, items, ...hooks } = createTally(context, isDryRun, (_, done) => done / size);
  // If the bucket has lost its policy, make the objects private. The policy may have denied what
  // their ACLs allow (invariant P7).
  const keepsAcls = !header.hasPolicy || source.settings.has("policy");
  const { signal } = context.caller;
  const request = { ...rebuild, bucket: source, keepsAcls, isDryRun, signal, ...hooks };
  const measure = () => measureRebuilds(storage, reader, [request]);
  const bound = await boundCopies(context, size);
  await requirePathSpace(context, { kind: "bucket", input, bound, measure });

  const bucket = mustCreateSource(opened, input) ? await createSource(opened, source) : source;
  await rebuildBucket(storage, reader, { ...request, bucket });
  return { ...counts, usedMs: atMs, items, notes: keepsAcls ? [] : [PRIVATE_NOTE] };
}

function mustCreateSource({ live }: OpenedBackup, { name, to, isDryRun }: BackupRestoreInput) {
  const isDestination = to === undefined || to.name === name;
  return live === undefined && isDestination && !isDryRun;
}

async function createSource({ context, storage, header }: OpenedBackup, source: Bucket) {
  const { author } = context.caller;
  // The new bucket keeps the saved creation time, by which `resolveSource` recognizes it later.
  await storage.buckets.create({ ...source, author, bucketsMax: Infinity }, header.record);
  const created = await storage.buckets.get(source);
  // Another user may have taken the name since it was found to be free.
  if (created.owner !== source.owner) throw conflict("The bucket");
  return created;
}

/** Decodes and validates the bucket's record and settings. Throws if they are damaged. */
export function readBucketHeader({ tree }: TreeReader) {
  try {
    const { saved, hasPolicy } = decode(savedBucketHeader, tree.header);
    const settings = new Map([...saved.settings].filter(([key]) => SETTINGS.includes(key)));
    // `checkSettings` requires an ACL, which the header does not have.
    checkSettings({ ...saved, settings: new Map(settings).set("acl", BUCKET_OWNER_ACL) });
    const lock = settings.get("objectLock");
    const rule = lock && decode(lockConfiguration, lock).defaultRetention;
    const hasValidTimes =
      saved.record.createdMs <= MAX_TIME_MS && isValidPeriod(readHistory(saved).periodMs);
    const hasValidLock = !rule || rule.count <= MAX_DEFAULT_RETENTION[rule.unit];
    if (hasValidTimes && hasValidLock) return { record: saved.record, settings, hasPolicy };
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
  }
  throw damagedBackup("the header of the backup");
}

/**
 * Returns `id` if that user exists and was created by `atMs`. A newer user has only reused the ID,
 * and must not get the bucket.
 */
async function findOwner(context: OperationContext, id: string, atMs: number) {
  const user = await findUser(context, id);
  return user !== undefined && user.createdMs <= atMs ? id : undefined;
}
