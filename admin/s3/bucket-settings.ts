/**
 * Lists, configures and shares the buckets of any owner, directly in the index pool. An ordinary
 * user can change only its own buckets, and cannot change their quotas (invariant G22).
 *
 * No gateway authorizes these changes, so make each one through `editBucket`. The *index pool*
 * holds the buckets' metadata. A caller *manages* a bucket if it is the owner, or has any role but
 * that of an ordinary user. A *grant* shares a bucket or a prefix with a user or a group. A
 * *conversion* is a background job that moves a bucket's objects to a storage class.
 */
import { S3Error } from "../../client/s3/protocol/s3-error.ts";
import { encodeXml } from "../../client/s3/protocol/xml-writer.ts";
import { EMPTY_BYTES, equalBytes } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { isPublicBucket } from "../../gateway/s3/access/authorize.ts";
import {
  getAccessSettings,
  getCorsRules,
  storedCors,
} from "../../gateway/s3/handlers/stored-settings.ts";
import { corsXml, MAX_CORS_BYTES, readCors } from "../../gateway/s3/protocol/cors.ts";
import {
  MAX_BUCKET_TAGS,
  storedTags,
  type Tags,
  validateTags,
} from "../../gateway/s3/protocol/tagging.ts";
import { BUILT_IN_CLASSES, getClassSetting } from "../../gateway/service/storage-classes.ts";
import { isServiceError, retryOnConflict } from "../../gateway/service-error.ts";
import { readProgress } from "../../gateway/store/bucket-class.ts";
import {
  type BucketGrant,
  MAX_GRANTS_PER_BUCKET,
  readGrants,
  selectGrants,
  storedGrants,
} from "../../gateway/store/bucket-grants.ts";
import { readHistory } from "../../gateway/store/bucket-history.ts";
import { getBucketQuota, storedQuota } from "../../gateway/store/bucket-quota.ts";
import { type BucketSetting, bucketObjectName } from "../../gateway/store/bucket-record.ts";
import { type Bucket, type Buckets, readSetting } from "../../gateway/store/buckets.ts";
import { withPublicContainerGrant } from "../../gateway/swift/container-acl.ts";
import { getContainerSettings } from "../../gateway/swift/settings.ts";
import { listValidKeys } from "../../gateway/swift/temp-url-keys.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import {
  type BucketEntry,
  type BucketSettingsView,
  type BucketView,
  bucketPageView,
  bucketView,
  type ConversionView,
  type CorsRuleView,
  corsRuleView,
  grantedAccess,
  granteeFields,
  type TotalUsage,
  tagsView,
  totalUsageView,
} from "../view/bucket-schemas.ts";
import { formatBucketName, parseBucketName } from "../view/buckets.ts";
import { json, type Shape, text } from "../view/json-schema.ts";
import { accessFields, fullBucketName, quota } from "../view/schemas.ts";
import { readClasses } from "./config.ts";
import { openIndex } from "./gateway.ts";
import {
  checkPrefix,
  findGrantee,
  findUser,
  ignoreNotFound,
  mergeQuota,
  openUsers,
} from "./users.ts";

const PAGE_SIZE = 20;

const allow = ["apiAdmin", "apiUser"] as const;

export const listBuckets = defineOperation({
  name: "bucket.list",
  summary: "List all buckets, or those that a user owns or has a grant on",
  allow,
  input: {
    user: json.optional(
      json.string({ description: "Ignored for ordinary users, who get their own list." }),
    ),
    after: json.optional(
      json.string({ maxLength: 400, description: "The `next` value of the previous page." }),
    ),
  },
  output: bucketPageView,
  async run(context, input) {
    const { role, userId = "" } = context.caller;
    const user = role === "apiUser" ? userId : input.user;
    const after = input.after === undefined ? "" : bucketObjectName(parseBucketName(input.after));
    const { buckets } = await openIndex(context);
    const listing =
      user === undefined ? buckets.listAll(after) : await listVisible(context, user, after);
    const page: BucketEntry[] = [];
    for await (const { tenant, name, owner, createdMs } of listing) {
      // A bucket beyond a full page shows that there is a next page.
      const last = page[PAGE_SIZE - 1];
      if (last !== undefined) return { buckets: page, next: formatBucketName(last) };
      page.push({ tenant, name, owner, createdMs });
    }
    return { buckets: page };
  },
  audit: "read-only",
});

/** Lists the buckets after `after` that the user owns or has a grant on, in `listAll` order. */
async function listVisible(context: OperationContext, user: string, after: string) {
  const { buckets } = await openIndex(context);
  const found: BucketEntry[] = [];
  for await (const bucket of buckets.listVisibleTo(await openUsers(context).get(user))) {
    if (bucketObjectName(bucket) > after) found.push(bucket);
  }
  return found.sort((left, right) => (bucketObjectName(left) < bucketObjectName(right) ? -1 : 1));
}

export const sumBucketUsage = defineOperation({
  name: "bucket.usage.get",
  summary: "Count the objects and bytes in all buckets",
  allow: ["apiAdmin"],
  input: {},
  output: totalUsageView,
  async run(context): Promise<TotalUsage> {
    const index = await openIndex(context);
    const { objects, bytes, historyBytes, buckets } = await index.buckets.totalUsage();
    return { objects, bytes, historyBytes, buckets };
  },
  audit: "read-only",
});

export const getBucket = defineOperation({
  name: "bucket.get",
  summary: "Get a bucket with its usage, grants and settings",
  allow,
  input: { bucket: fullBucketName },
  output: bucketView,
  run: (context, { bucket }) => describeBucket(context, bucket),
  audit: "read-only",
});

/** Throws unless the caller manages the bucket or has a grant on it. */
async function openBucket(context: OperationContext, name: string) {
  const { role, userId } = context.caller;
  const storage = await openIndex(context);
  const bucket = await storage.buckets.get(parseBucketName(name));
  const isOwner = bucket.owner === userId;
  const callerGrants =
    isOwner || userId === undefined
      ? []
      : selectGrants(readGrants(bucket), await openUsers(context).get(userId));
  const isManager = isOwner || role !== "apiUser";
  if (!isManager && callerGrants.length === 0) throw foreignBucketError(name);
  return { ...storage, bucket, isManager, callerGrants };
}

/** Throws DENIED unless the caller manages the bucket. A grant is not enough. */
export async function openManagedBucket(context: OperationContext, name: string) {
  const opened = await openBucket(context, name);
  if (!opened.isManager) throw foreignBucketError(name);
  return opened;
}

function foreignBucketError(name: string): OperationError {
  return new OperationError(
    "DENIED",
    `bucket ${formatBucketName(parseBucketName(name))} belongs to another user`,
  );
}

async function describeBucket(context: OperationContext, fullName: string): Promise<BucketView> {
  const { buckets, bucket, isManager, callerGrants } = await openBucket(context, fullName);
  const { tenant, name, owner, createdMs, versioning } = bucket;
  const access = getAccessSettings(bucket);
  // Show the usage only to a caller who may list the whole bucket.
  const canListAll = isManager || callerGrants.some(({ prefix }) => prefix === "");
  const usage = canListAll ? await buckets.usage(bucket).catch(ignoreUnavailable) : undefined;
  const historyBytes = isManager ? usage?.historyBytes : undefined;
  return {
    tenant,
    name,
    owner,
    createdMs,
    versioning,
    isPublic: isPublicBucket({ ...access, acl: withPublicContainerGrant(bucket, access.acl) }),
    callerGrants: callerGrants.map(({ access, prefix }) => ({ access, prefix })),
    usage: usage && { objects: usage.objects, bytes: usage.bytes, historyBytes },
    settings: isManager ? await describeSettings(context, bucket) : undefined,
  };
}

/**
 * An error handler that yields undefined for a cluster error or damaged data, and rethrows others.
 */
export function ignoreUnavailable(error: unknown): undefined {
  if (!isClusterError(error) && !isServiceError(error, "DATA_DAMAGED")) throw error;
  return undefined;
}

async function describeSettings(
  context: OperationContext,
  bucket: Bucket,
): Promise<BucketSettingsView> {
  const grants = [];
  for (const { granteeId, ...grant } of readGrants(bucket)) {
    const current = await findGrantee(context, grant).catch(ignoreNotFound);
    // A grant is orphaned if its user has been removed, even if a new user has taken the name.
    grants.push({ ...grant, isOrphaned: current?.granteeId !== granteeId });
  }
  const tags = readSetting(bucket, "tags", storedTags) ?? [];
  const owner = bucket.settings.has("swift") ? await findUser(context, bucket.owner) : undefined;
  return {
    tempUrlKeys: listValidKeys(owner, getContainerSettings(bucket)).length || undefined,
    grants,
    quota: getBucketQuota(bucket),
    cors: getCorsRules(bucket),
    tags,
    storageClass: getClassSetting(bucket).name,
    historyMs: readHistory(bucket).periodMs || undefined,
    conversion: await describeConversion(context, bucket),
  };
}

async function describeConversion(
  context: OperationContext,
  bucket: Bucket,
): Promise<ConversionView | undefined> {
  const { conversion } = getClassSetting(bucket);
  if (conversion === undefined) return undefined;
  const { startedAtMs, keepsClasses } = conversion;
  const { index } = await openIndex(context);
  const { progress, rescanToken = EMPTY_BYTES } = await readProgress(index, bucket, conversion);
  const { objects = 0, bytes = 0, partialBytes = 0 } = progress ?? {};
  const view = {
    startedAtMs,
    keepsClasses,
    scanned: { objects, bytes: bytes + partialBytes },
    failures: 0,
  };
  if (progress === undefined) return { ...view, state: "running" };
  const { isConverted, isScanning, failures, firstFailure, blockedBy } = progress;
  if (isConverted) {
    // The token changes when an upload commits that the finished scan may have missed.
    const needsRescan = !equalBytes(rescanToken, progress.rescanToken);
    return { ...view, state: needsRescan ? "running" : "done" };
  }
  if (blockedBy !== undefined) return { ...view, state: "waiting", failures, problem: blockedBy };
  return { ...view, state: isScanning ? "running" : "incomplete", failures, problem: firstFailure };
}

async function checkStorageClass(
  { session }: OperationContext,
  name: string | undefined,
): Promise<void> {
  if (name === undefined || BUILT_IN_CLASSES.includes(name)) return;
  if ((await readClasses(session.client)).has(name)) return;
  throw usageError(
    `storage class ${JSON.stringify(name)} is not defined; define it with kelp gateway class set`,
  );
}

export const convertBucket = defineOperation({
  name: "bucket.conversion.start",
  summary: "Start moving a bucket's objects to a storage class",
  allow,
  input: {
    bucket: fullBucketName,
    storageClass: json.optional(
      json.string({
        description:
          "Also becomes the default class. If omitted, each object moves to the present pool of its own class.",
      }),
    ),
  },
  output: bucketView,
  async run(context, { bucket: name, storageClass }) {
    await checkStorageClass(context, storageClass);
    const keepsClasses = storageClass === undefined;
    await editBucket(context, name, async (buckets, bucket) => {
      const defaultClass = getClassSetting(bucket).name;
      const target = storageClass ?? defaultClass;
      const current = await describeConversion(context, bucket);
      const isActive = current?.state === "running" || current?.state === "waiting";
      if (isActive && target === defaultClass) {
        // Repeating the request joins the conversion in progress, unless that one does less.
        const doesLess = current.keepsClasses && !keepsClasses;
        if (!doesLess) return;
      }
      await buckets.setStorageClass(bucket, target, { keepsClasses });
    });
    return await describeBucket(context, name);
  },
  audit: ({ storageClass }, bucket) =>
    `started converting bucket ${formatBucketName(bucket)}${storageClass ? ` to class ${storageClass}` : ""}`,
});

export const cancelConversion = defineOperation({
  name: "bucket.conversion.cancel",
  summary: "Stop converting a bucket, and leave its objects where they are",
  allow,
  input: { bucket: fullBucketName },
  output: bucketView,
  async run(context, { bucket: name }) {
    // Setting the current class again, without conversion options, ends the conversion.
    await editBucket(context, name, (buckets, bucket) =>
      buckets.setStorageClass(bucket, getClassSetting(bucket).name),
    );
    return await describeBucket(context, name);
  },
  audit: (_, bucket) => `stopped converting bucket ${formatBucketName(bucket)}`,
});

export const updateBucket = defineOperation({
  name: "bucket.update",
  summary: "Set a bucket's versioning, quota, default class, CORS rules or tags",
  allow,
  input: {
    bucket: fullBucketName,
    ...json.partial({
      isVersioned: json.boolean(),
      quota,
      cors: json.array(corsRuleView),
      tags: tagsView,
      storageClass: text,
    }),
  },
  output: bucketView,
  async run(context, { bucket: name, isVersioned, quota, cors, tags, storageClass }) {
    if (quota !== undefined && context.caller.role === "apiUser")
      throw new OperationError("DENIED", "only an admin can change a bucket's quota");
    const changes = [isVersioned, quota, cors, tags, storageClass];
    if (changes.every((change) => change === undefined))
      throw usageError(
        "nothing to change; specify versioning, a quota, a class, CORS rules or tags",
      );
    const settings = encodeSettings(cors, tags);
    await checkStorageClass(context, storageClass);
    // Versioning comes first, because it is the only change that the bucket's state can forbid.
    if (isVersioned !== undefined) {
      await editBucket(context, name, (buckets, bucket) => {
        // As in S3, versioning that was once enabled can only be suspended.
        const disabled = bucket.versioning === "off" ? "off" : "suspended";
        return buckets.setVersioning(bucket, isVersioned ? "enabled" : disabled);
      });
    }
    if (quota !== undefined) {
      await editBucket(context, name, (buckets, bucket) => {
        const merged = mergeQuota(readSetting(bucket, "quota", storedQuota), quota);
        return buckets.set(bucket, "quota", encode(storedQuota, merged));
      });
    }
    if (storageClass !== undefined) {
      await editBucket(context, name, async (buckets, bucket) => {
        if (storageClass !== getClassSetting(bucket).name)
          await buckets.setStorageClass(bucket, storageClass);
      });
    }
    for (const [setting, value] of settings)
      await editBucket(context, name, (buckets, bucket) => buckets.set(bucket, setting, value));
    return await describeBucket(context, name);
  },
  audit: ({ isVersioned, quota, cors, tags, storageClass }, bucket) => {
    const changes = {
      isVersioned,
      quota,
      storageClass,
      corsRules: cors?.length,
      tags: tags?.length,
    };
    return `changed bucket ${formatBucketName(bucket)}: ${JSON.stringify(changes)}`;
  },
});

/** Applies the checks of PutBucketCors and PutBucketTagging. An empty list removes its setting. */
function encodeSettings(cors: readonly CorsRuleView[] | undefined, tags: Tags | undefined) {
  const settings = new Map<BucketSetting, Uint8Array | undefined>();
  try {
    if (cors !== undefined) {
      const xml = encodeXml(corsXml(cors));
      if (Buffer.byteLength(xml) > MAX_CORS_BYTES)
        throw usageError(`the CORS rules must not exceed ${MAX_CORS_BYTES} bytes as XML`);
      settings.set("cors", cors.length === 0 ? undefined : encode(storedCors, readCors(xml)));
    }
    if (tags !== undefined) {
      if (tags.some(({ key, value }) => /[\p{Cc}\p{Cs}]/u.test(`${key}=${value}`)))
        throw usageError("tags must not contain control characters");
      const sorted = validateTags(tags, MAX_BUCKET_TAGS);
      settings.set("tags", tags.length === 0 ? undefined : encode(storedTags, sorted));
    }
  } catch (cause) {
    throw cause instanceof S3Error ? usageError(cause.message, cause) : cause;
  }
  return settings;
}

export const grantAccess = defineOperation({
  name: "bucket.grant",
  summary: "Share a bucket or a prefix with a user or a group",
  allow,
  input: { bucket: fullBucketName, ...granteeFields, ...accessFields, access: grantedAccess },
  output: bucketView,
  async run(context, { bucket: name, access, prefix, ...grantee }) {
    if (access === "replicate" && prefix)
      throw usageError("a replication grant cannot have a prefix");
    await editBucket(context, name, async (buckets, bucket) => {
      const grant = {
        access,
        prefix: checkPrefix(prefix),
        ...(await findGrantee(context, grantee)),
      };
      const others = withoutGrants(bucket, grant);
      if (others.length >= MAX_GRANTS_PER_BUCKET)
        throw usageError(`a bucket can have at most ${MAX_GRANTS_PER_BUCKET} grants; use a group`);
      await buckets.set(bucket, "grants", encode(storedGrants, [...others, grant]));
    });
    return await describeBucket(context, name);
  },
  audit: ({ type, name, access, prefix }, bucket) =>
    `granted ${type} ${name} ${access} access to ${describeTarget(bucket, prefix)}`,
});

const grantSelector = {
  ...granteeFields,
  prefix: json.optional(
    json.string({ description: "If omitted, all grants of the user or group." }),
  ),
};

export const revokeAccess = defineOperation({
  name: "bucket.revoke",
  summary: "Revoke the grants of a user or a group",
  allow,
  input: { bucket: fullBucketName, ...grantSelector },
  output: bucketView,
  async run(context, { bucket: name, ...selector }) {
    await editBucket(context, name, async (buckets, bucket) => {
      // Grants store the grantee's name. Match by name first, which also works for a removed user.
      // Otherwise look the grantee up, because the selector may be a user ID.
      const isNamed = readGrants(bucket).some(
        ({ type, name }) => type === selector.type && name === selector.name,
      );
      const grantee = isNamed
        ? undefined
        : await findGrantee(context, selector).catch(ignoreNotFound);
      const kept = withoutGrants(bucket, { ...selector, ...grantee });
      // Write even if nothing matches: an earlier attempt may not have reached all index shards.
      await buckets.set(
        bucket,
        "grants",
        kept.length === 0 ? undefined : encode(storedGrants, kept),
      );
      if (kept.length < readGrants(bucket).length) return;
      const target = describeTarget(bucket, selector.prefix);
      throw new OperationError(
        "NOT_FOUND",
        `${selector.type} ${selector.name} has no grant on ${target}`,
      );
    });
    return await describeBucket(context, name);
  },
  audit: ({ type, name, prefix }, bucket) =>
    `revoked the access of ${type} ${name} to ${describeTarget(bucket, prefix)}`,
});

/**
 * Runs `edit` on a bucket that the caller manages, and runs it again after a conflicting change.
 * Each attempt is authorized, because another user may have created a bucket with the same name.
 */
export function editBucket(
  context: OperationContext,
  name: string,
  edit: (buckets: Buckets, bucket: Bucket) => Promise<void>,
): Promise<void> {
  return retryOnConflict(async () => {
    const { buckets, bucket } = await openManagedBucket(context, name);
    await edit(buckets, { author: context.caller.author, ...bucket });
  });
}

/** Returns the bucket's other grants. An undefined `prefix` drops all grants of the grantee. */
function withoutGrants(
  bucket: Bucket,
  { type, name, prefix }: Shape<typeof grantSelector>,
): BucketGrant[] {
  const isSelected = (grant: BucketGrant) =>
    grant.type === type && grant.name === name && (prefix === undefined || grant.prefix === prefix);
  return readGrants(bucket).filter((grant) => !isSelected(grant));
}

function describeTarget(bucket: BucketEntry, prefix: string | undefined): string {
  return `bucket ${formatBucketName(bucket)}${prefix ? `, prefix ${JSON.stringify(prefix)}` : ""}`;
}
