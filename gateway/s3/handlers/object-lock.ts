/** S3 Object Lock. The handlers check permissions; the index enforces locks (invariant G12). */
import { indexClass, type LockChange } from "../../../client/class/bucket-index/index-class.ts";
import { isLocked, type ObjectLock } from "../../../client/class/bucket-index/index-values.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { checkNotManifest, hasObjectLock } from "../../service/object-lock.ts";
import type { Bucket } from "../../store/buckets.ts";
import {
  legalHoldXml,
  lockHeaders,
  readLegalHold,
  readRetention,
  retentionXml,
} from "../protocol/object-lock.ts";
import {
  type AccessDetails,
  type ApiCall,
  type Headers,
  type S3Response,
  xmlResponse,
} from "./call.ts";
import { type FoundObject, findObject, findTarget, versionHeader } from "./find-object.ts";

export async function getObjectRetention(call: ApiCall): Promise<S3Response> {
  const { retention } = await findLock(call);
  if (retention === undefined) throw new S3Error("NoSuchObjectLockConfiguration");
  return xmlResponse(retentionXml(retention));
}

export async function getObjectLegalHold(call: ApiCall): Promise<S3Response> {
  const { hasLegalHold } = await findLock(call);
  if (hasLegalHold === undefined) throw new S3Error("NoSuchObjectLockConfiguration");
  return xmlResponse(legalHoldXml(hasLegalHold));
}

async function findLock(call: ApiCall): Promise<ObjectLock> {
  const { bucket, version } = await findTarget(call);
  requireObjectLock(bucket);
  return version.extras?.lock ?? {};
}

export async function putObjectRetention(call: ApiCall): Promise<S3Response> {
  await call.bucket();
  const retention = readRetention(await call.readDocument(), call.options.nowMs);
  return await changeLock(call, { retention }, (bucket) => ({
    type: "retention",
    retention,
    bypassesGovernance: bypassesGovernance(call, bucket) === true,
  }));
}

export async function putObjectLegalHold(call: ApiCall): Promise<S3Response> {
  await call.bucket();
  const hasLegalHold = readLegalHold(await call.readDocument());
  return await changeLock(call, { hasLegalHold }, () => ({ type: "legalHold", hasLegalHold }));
}

/** Authorizes only after the body is read, because policy conditions can test the new lock. */
function changeLock(
  call: ApiCall,
  lock: ObjectLock,
  getChange: (bucket: Bucket) => LockChange,
): Promise<S3Response> {
  const { key, versionId, action, gateway } = call;
  call.addParameters({ lock });
  return gateway.objects.commit(call, async (bucket) => {
    const { version, details, metadata } = await findObject(
      call,
      { bucket, key, versionId },
      action,
    );
    requireObjectLock(bucket);
    gateway.objects.checkRetention(lock);
    if (isLocked(lock, call.options.nowMs)) checkNotManifest(metadata.headers, version.extras);
    const input = { sequence: version.sequence, expected: details, change: getChange(bucket) };
    await gateway.buckets.mutate(bucket, indexClass.setLock, key, input);
    return { status: 200, headers: versionHeader(bucket, version) };
  });
}

export function authorizeLock(call: ApiCall, bucket: Bucket, lock: ObjectLock): void {
  requireObjectLock(bucket);
  if (lock.retention !== undefined) call.authorize(bucket, "s3:PutObjectRetention");
  if (lock.hasLegalHold !== undefined) call.authorize(bucket, "s3:PutObjectLegalHold");
  call.gateway.objects.checkRetention(lock);
}

/** Ignores the bypass header without the permission, because clients send it with every delete. */
export function bypassesGovernance(
  call: ApiCall,
  bucket: Bucket,
  details?: AccessDetails,
): true | undefined {
  const isRequested = call.headers["x-amz-bypass-governance-retention"]?.toLowerCase() === "true";
  if (!isRequested || !hasObjectLock(bucket)) return undefined;
  return call.isAllowed(bucket, "s3:BypassGovernanceRetention", details) || undefined;
}

/** Returns the lock headers of a read, limited to those that the requester may see. */
export function visibleLockHeaders(
  call: ApiCall,
  { bucket, version }: FoundObject,
): Headers | undefined {
  const lock = version.extras?.lock;
  if (lock === undefined) return undefined;
  return lockHeaders({
    retention: call.isAllowed(bucket, "s3:GetObjectRetention") ? lock.retention : undefined,
    hasLegalHold: call.isAllowed(bucket, "s3:GetObjectLegalHold") ? lock.hasLegalHold : undefined,
  });
}

function requireObjectLock(bucket: Bucket): void {
  if (hasObjectLock(bucket)) return;
  throw new S3Error("InvalidRequest", "Bucket is missing Object Lock Configuration");
}
