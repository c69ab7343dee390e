/**
 * Creates the local bucket of an import, and copies the source's settings.
 *
 * The setting "import" records the source, and a digest of each setting as it was last imported. A
 * repeated import thus follows changes at the source, and keeps those made here (invariant X40).
 */

import { hash } from "node:crypto";
import { ignoreStatus, S3ClientError } from "../../client/s3/client-error.ts";
import { S3Error } from "../../client/s3/protocol/s3-error.ts";
import { readXml, requiredChild } from "../../client/s3/protocol/xml-reader.ts";
import { textOf } from "../../client/s3/s3-client.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import { encode, map, record, str } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { readOwnershipControls, readPublicAccessBlock } from "../s3/access/bucket-controls.ts";
import { parseBucketPolicy } from "../s3/access/policy.ts";
import { malformedPolicy } from "../s3/access/policy-json.ts";
import { checkPolicyNotBlocked } from "../s3/access/requested-acl.ts";
import {
  encodeLifecycle,
  getAccessSettings,
  openOrCreateBucket,
  storedCors,
  storedOwnership,
  storedPublicAccessBlock,
} from "../s3/handlers/stored-settings.ts";
import { readCors } from "../s3/protocol/cors.ts";
import { readEncryptionRule } from "../s3/protocol/encryption.ts";
import { MINIMUM_SIZE_HEADER, parseMinimumSize } from "../s3/protocol/lifecycle.ts";
import { readLifecycle } from "../s3/protocol/lifecycle-xml.ts";
import { isBucketName } from "../s3/protocol/names.ts";
import { readLockConfiguration } from "../s3/protocol/object-lock.ts";
import { MAX_BUCKET_TAGS, readTagging, storedTags } from "../s3/protocol/tagging.ts";
import { readWebsite, storedWebsite } from "../s3/protocol/website.ts";
import { encryptionRule } from "../service/encryption.ts";
import { lockConfiguration } from "../service/object-lock.ts";
import { retryOnConflict, ServiceError } from "../service-error.ts";
import { BUCKET_SETTINGS, type BucketSetting } from "../store/bucket-record.ts";
import { isReplica } from "../store/bucket-replication.ts";
import { type Bucket, readSetting } from "../store/buckets.ts";
import { type ImportJob, importMasterKey } from "./import-job.ts";

export const storedImport = versioned(
  1,
  record({ source: str, digests: map(str, str, { max: BUCKET_SETTINGS.length }) }),
);

type Setting = readonly [
  name: BucketSetting,
  subresource: string,
  convert: (body: Buffer, job: ImportJob, bucket: Bucket) => Uint8Array | Promise<Uint8Array>,
];

/** The public access block must precede the policy that it restricts. */
const SETTINGS: readonly Setting[] = [
  ["objectLock", "object-lock", (body) => encode(lockConfiguration, readLockConfiguration(body))],
  ["encryption", "encryption", convertEncryption],
  ["tags", "tagging", (body) => encode(storedTags, readTagging(body, MAX_BUCKET_TAGS))],
  ["cors", "cors", (body) => encode(storedCors, readCors(body))],
  ["website", "website", (body) => encode(storedWebsite, readWebsite(body))],
  [
    "ownership",
    "ownershipControls",
    (body) => encode(storedOwnership, readOwnershipControls(body)),
  ],
  [
    "publicAccessBlock",
    "publicAccessBlock",
    (body) => encode(storedPublicAccessBlock, readPublicAccessBlock(body)),
  ],
  ["policy", "policy", convertPolicy],
];

/** Settings that name the source's servers. Each is in use if it has the element. */
const FOREIGN_SETTINGS = [
  { name: "notification", element: "<Event>", command: "kelp bucket notify" },
  { name: "replication", element: "<Rule>", command: "kelp bucket replicate" },
] as const;

/** A policy must not let strangers use the owner's remotes and webhooks, or acquire that right. */
const OWNER_ACTIONS = [
  "s3:PutBucketPolicy",
  "s3:PutBucketNotification",
  "s3:PutReplicationConfiguration",
  "s3:ReplicateObject",
] as const;

/** Returns the local bucket, with every setting but the lifecycle rules. */
export async function prepareBucket(job: ImportJob): Promise<Bucket> {
  const body = await fetchSetting(job, "versioning");
  const status = body && textOf(readXml(body, "VersioningConfiguration"), "Status");
  const bucket = await claimBucket(job);
  await editBucket(job, bucket, async (current) => {
    // An import never suspends versioning, under which local writes would replace versions.
    if (status && current.versioning === "off")
      await job.buckets.setVersioning(current, status === "Suspended" ? "suspended" : "enabled");
    else if (status === "Enabled" && current.versioning === "suspended")
      job.omit("versioning", "it is enabled at the source, but suspended in Kelp");
    else if (status === "Suspended" && current.versioning === "enabled")
      job.note("versioning is suspended at the source, and stays enabled in Kelp");
  });
  for (const setting of SETTINGS) await importSetting(job, bucket, setting);
  for (const { name, element, command } of FOREIGN_SETTINGS) {
    const document = await fetchSetting(job, name).catch((error) => omitSetting(job, name, error));
    if (document?.includes(element) && !bucket.settings.has(name))
      job.omit(name, `it names the source's servers; use ${command}`);
  }
  return await job.buckets.refresh(bucket);
}

/** Reports a bucket ACL. Returns the ID of the source's owner if its objects can have ACLs too. */
export async function checkBucketAcl(job: ImportJob, bucket: Bucket): Promise<string | undefined> {
  const acl = await fetchSetting(job, "acl")
    .then((body) => body && readGrantees(body))
    .catch((error: unknown) => omitSetting(job, "acl", error));
  if (acl?.grantees.some((id) => id !== acl.owner) && !bucket.settings.has("grants"))
    job.omit("acl", "it gives access to others; use kelp bucket grant");
  // MinIO responds with a placeholder that has no owner. Not every build sends a Server header.
  if (acl?.owner === "") job.onKeysMayBeHidden?.();
  return acl?.owner || undefined;
}

export function readGrantees(acl: Buffer) {
  const root = readXml(acl, "AccessControlPolicy");
  const grantees = requiredChild(root, "AccessControlList").children.map((grant) => {
    const grantee = requiredChild(grant, "Grantee");
    return textOf(grantee, "ID") || textOf(grantee, "URI");
  });
  return { owner: textOf(requiredChild(root, "Owner"), "ID"), grantees };
}

/**
 * Rules wait for the final, complete run. Before that, they could expire a version that the source
 * has replaced, and the new delete marker would hide its successor.
 */
export async function importLifecycle(job: ImportJob, bucket: Bucket, isComplete: boolean) {
  if (job.isFinal && isComplete)
    await importSetting(job, bucket, ["lifecycle", "lifecycle", convertLifecycle]);
  else if (
    !bucket.settings.has("lifecycle") &&
    (await ignoreStatus(fetchSetting(job, "lifecycle"), 403))
  )
    job.note("lifecycle rules wait for a complete run with --final");
}

/** Refuses a bucket with unrelated objects, which the source's settings could publish or expire. */
async function claimBucket(job: ImportJob): Promise<Bucket> {
  const { buckets, targetBucket: name } = job;
  const refuse = (problem: string, hint = "Choose another name with --as.") =>
    errorWithHint("REJECTED", `bucket ${name} ${problem}`, hint);
  if (!isBucketName(name)) throw refuse("has a name that Kelp does not allow");
  const bucket = await openOrCreateBucket(buckets, job.owner, name);
  await editBucket(job, bucket, async (current) => {
    const source = `${job.remoteName}/${job.sourceBucket}`;
    if (isReplica(current)) throw refuse("is a read-only replica");
    if (readSetting(current, "import", storedImport)?.source === source) return;
    // Any user could create an empty bucket with the right name, and wait for its data.
    if (current.owner !== job.owner.id)
      throw refuse(`belongs to ${current.owner}`, "Name that user with --owner, or use --as.");
    await current.index.forEachShard(({ header }) => {
      if (header.counts.keys > 0) throw refuse(`has objects that are not from ${source}`);
    });
    await buckets.set(current, "import", encode(storedImport, { source, digests: new Map() }));
  });
  return bucket;
}

async function importSetting(
  job: ImportJob,
  bucket: Bucket,
  [name, subresource, convert]: Setting,
) {
  const digestOf = (value: Uint8Array | undefined) =>
    value ? hash("sha256", value, "base64") : "";
  const merge = async (current: Bucket) => {
    const body = await fetchSetting(job, subresource);
    // Object lock cannot be disabled.
    if (body === undefined && name === "objectLock") return;
    const local = digestOf(current.settings.get(name));
    const imported = readSetting(current, "import", storedImport)?.digests.get(name) ?? "";
    let value: Uint8Array | undefined;
    try {
      value = body && (await convert(body, job, current));
    } catch (error) {
      // The operator has already supplied a replacement.
      if (local !== imported) return;
      omitSetting(job, name, error);
      // An outdated policy could grant access that the source has revoked.
      if (name !== "policy") return;
    }
    const wanted = digestOf(value);
    if (wanted === imported) return;
    if (local === imported || local === wanted) await job.buckets.set(current, name, value);
    else job.omit(name, "it was also set in Kelp, which keeps its own");
    await recordDigest(job, bucket, name, wanted);
  };
  await editBucket(job, bucket, merge).catch((error: unknown) => {
    // Without this setting, nothing would show that versions have lost their locks.
    if (name === "objectLock") throw error;
    omitSetting(job, name, error);
  });
}

function recordDigest(job: ImportJob, bucket: Bucket, name: BucketSetting, digest: string) {
  return editBucket(job, bucket, async (current) => {
    const old = assertDefined(readSetting(current, "import", storedImport), "the import record");
    const digests = new Map(old.digests).set(name, digest);
    await job.buckets.set(current, "import", encode(storedImport, { ...old, digests }));
  });
}

/** Reports a setting that the source withholds or that Kelp rejects. Throws any other error. */
function omitSetting(job: ImportJob, name: string, error: unknown): undefined {
  const isRefusal =
    error instanceof S3Error ||
    (error instanceof ServiceError && error.isClientError) ||
    (error instanceof S3ClientError && !error.isTransient);
  if (!isRefusal) throw error;
  job.omit(name, error.message);
}

/** Returns undefined if the bucket has no such setting, or the server does not implement it. */
async function fetchSetting({ client, sourceBucket: bucket }: ImportJob, subresource: string) {
  try {
    const { body } = await client.send({ method: "GET", bucket, query: { [subresource]: "" } });
    // Some servers ignore a subresource that they do not know.
    return body.byteLength === 0 || body.includes("<ListBucketResult") ? undefined : body;
  } catch (error) {
    const isAbsent = error instanceof S3ClientError && [404, 405, 501].includes(error.status ?? 0);
    if (isAbsent && error.s3Code !== "NoSuchBucket") return undefined;
    throw error;
  }
}

function editBucket(
  { buckets }: ImportJob,
  bucket: Bucket,
  edit: (current: Bucket) => Promise<void>,
) {
  return retryOnConflict(async () => await edit(await buckets.refresh(bucket)));
}

async function convertEncryption(body: Buffer, job: ImportJob, bucket: Bucket) {
  const rule = readEncryptionRule(body);
  const keyId =
    rule.keyId === undefined ? undefined : await importMasterKey(job, bucket, rule.keyId);
  const { hasRelease04 } = job.buckets;
  if (rule.blockedType === "SSE-C" && !hasRelease04)
    job.omit("encryption", "SSE-C cannot be blocked until the upgrade to 0.4 has finished");
  const blockedType = hasRelease04 ? rule.blockedType : undefined;
  return encode(encryptionRule, { ...rule, keyId, blockedType });
}

async function convertLifecycle(body: Buffer, job: ImportJob): Promise<Uint8Array> {
  const request = { method: "GET", bucket: job.sourceBucket, query: { lifecycle: "" } } as const;
  const header = (await job.client.send(request)).headers[MINIMUM_SIZE_HEADER];
  return encodeLifecycle(job, readLifecycle(body), parseMinimumSize(header?.toString()));
}

/** A name may belong to another user here. Dropping only its statement could drop a Deny. */
async function convertPolicy(body: Buffer, job: ImportJob, bucket: Bucket): Promise<Uint8Array> {
  const rename = (arn: string) => (arn === `:::${job.sourceBucket}` ? `:::${bucket.name}` : arn);
  const text = body.toString().replaceAll(/:::[\w.-]+/g, rename);
  const policy = parseBucketPolicy(text, bucket);
  // Older builds cannot read a stored policy without statements.
  if (policy.statements.length === 0) throw malformedPolicy("it has no statements");
  if (
    policy.statements.some(({ principals }) => !principals.value.isWildcard) ||
    /aws:(?:principal|user(?:id|name))/i.test(JSON.stringify(JSON.parse(text)))
  ) {
    throw malformedPolicy("it names the source's users; use kelp bucket grant");
  }
  const allowed = policy.statements.filter(({ effect }) => effect === "Allow");
  const action = OWNER_ACTIONS.find((each) =>
    allowed.some(({ actions }) => actions.value.has(each) !== actions.isNegated),
  );
  if (action) throw malformedPolicy(`it allows ${action} without naming a user`);
  checkPolicyNotBlocked(policy, getAccessSettings(bucket));
  if (allowed.length > 0) {
    // Throws if the source withholds the public access block, which may be disabling this policy.
    await fetchSetting(job, "publicAccessBlock");
    job.note("the source's policy allows anonymous access");
  }
  return utf8(text);
}
