/** The backups of buckets. */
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
  confirmExposure,
  createTally,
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

/** The other settings that a deleted bucket keeps refer to the original cluster. */
const SETTINGS = KEPT_SETTINGS.filter((name) => !["site", "storageClass"].includes(name));
const PRIVATE_NOTE = "Its objects are private, because its policy was not restored.";
const TO_HINT = "Restore into another bucket with kelp restore --to.";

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
  const { author, signal } = context.caller;
  const { name, path, to, rebuild, isDryRun } = input;
  const { createdMs: atMs, size } = manifest.backup;
  const { storage, buckets } = await openObjects(context);
  const reader = new TreeReader(series, manifest);
  const { record, settings, hasPolicy } = readBucketHeader(reader);
  const visible = new VisibleBuckets(storage, undefined);
  const live = await visible.findHolder(parseBucketName(name));
  // A restored bucket has a new ID, but keeps its creation time.
  const same = live?.createdMs === record.createdMs ? live : undefined;
  const hasNamesake = live !== undefined && same === undefined;
  if (rebuild && hasNamesake)
    throw errorWithHint("EXISTS", `another bucket is named ${name}`, TO_HINT);

  const mapOwner = rebuild?.mapUserId ?? ((id: string) => findOwner(context, id, atMs));
  const owner = same?.owner ?? (await mapOwner(record.owner)) ?? "";
  if (owner === "") {
    // Without an owner, the objects can only go to a bucket that exists.
    const destination = to && (await visible.findHolder(parseBucketName(to.name)));
    if (!destination)
      throw errorWithHint("NOT_FOUND", `the owner of bucket ${name} no longer exists`, TO_HINT);
  }

  settings.set("acl", encode(storedAcl, privateAcl(owner)));
  const index = buckets.getIndex(storage.newId());
  let bucket: Bucket = same ?? { ...record, ...parseBucketName(name), owner, settings, index };
  const listExternal = (range: KeyRange) => listServed(storage, bucket, reader, range);
  if (!rebuild && !(await hasAny(listExternal(rangeOfPath(path)))))
    throw errorWithHint("NOT_FOUND", `the backup has no s3://${name}/${path}`, PATH_HINT);
  // A new destination gets this period, and must keep the versions that a restore replaces (invariant H6).
  const periodMs = readHistory(bucket).periodMs || (rebuild ? 0 : DAY_MS);
  bucket = withHistory(bucket, { periodMs, holds: new Map(), deletedAtMs: undefined });
  const createIfMissing = async () => {
    const isDestination = (to ?? input).name === name;
    if (live !== undefined || !isDestination || isDryRun) return undefined;
    await buckets.create({ ...bucket, author, bucketsMax: Infinity }, record);
    bucket = await buckets.get(bucket);
    if (bucket.owner !== owner) throw conflict("The bucket");
    return bucket;
  };
  if (!rebuild) {
    const backup = { source: bucket, savedOwner: record.owner, atMs, listExternal };
    return await restoreBucket(context, visible, input, { ...backup, create: createIfMissing });
  }

  // A bucket with another ID got its settings from the restore of the cluster's state.
  if (live?.id === record.id)
    await confirmExposure(context, input, { source: live, target: live, atMs });
  const { counts, items, ...hooks } = createTally(context, isDryRun, (_, done) => done / size);
  const keepsAcls = !hasPolicy || bucket.settings.has("policy");
  const request = { ...rebuild, bucket, keepsAcls, isDryRun, signal, ...hooks };
  const measure = () => measureRebuilds(storage, reader, [request]);
  const bound = await boundCopies(context, size);
  await requirePathSpace(context, { kind: "bucket", input, bound, measure });
  await createIfMissing();
  await rebuildBucket(storage, reader, { ...request, bucket });
  return { ...counts, usedMs: atMs, items, notes: keepsAcls ? [] : [PRIVATE_NOTE] };
}

export function readBucketHeader({ tree }: TreeReader) {
  try {
    const { saved, hasPolicy } = decode(savedBucketHeader, tree.header);
    const settings = new Map([...saved.settings].filter(([key]) => SETTINGS.includes(key)));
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

/** A user that is newer than the backup only has the same ID. */
async function findOwner(context: OperationContext, id: string, atMs: number) {
  const user = await findUser(context, id);
  return user !== undefined && user.createdMs <= atMs ? id : undefined;
}
