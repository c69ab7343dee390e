/** Handlers for listing, creating and deleting buckets, and for their location and versioning. */

import { HISTORY_HEADER } from "../../../client/s3/create-bucket.ts";
import { BUCKET_ID_HEADER } from "../../../client/s3/deletion.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { equalBytes } from "../../../cluster/base/bytes.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { hasObjectLock, lockConfiguration } from "../../service/object-lock.ts";
import { REPLICA_HEADER } from "../../service/replica-protocol.ts";
import { isServiceError } from "../../service-error.ts";
import { formatRequester } from "../../store/bucket-changes.ts";
import { type BucketSetting, bucketObjectName, publicIdOf } from "../../store/bucket-record.ts";
import { DEFAULT_MAX_BUCKETS } from "../../users/user.ts";
import { toAclHeaders } from "../access/acl-headers.ts";
import type { S3Action } from "../access/actions.ts";
import { readOwnershipHeader } from "../access/bucket-controls.ts";
import { readsAllBuckets } from "../access/identity-policy.ts";
import { newBucketAcl } from "../access/requested-acl.ts";
import {
  bucketsXml,
  checkLocation,
  locationXml,
  readBucketConfiguration,
  readVersioning,
  usageXml,
  versioningXml,
} from "../protocol/bucket-xml.ts";
import { readBucketsQuery } from "../protocol/listing-query.ts";
import { checkBucketName } from "../protocol/names.ts";
import { storedTags } from "../protocol/tagging.ts";
import { type ApiCall, NO_CONTENT, OK, type S3Response, xmlResponse } from "./call.ts";
import { getAccessSettings, storedAcl, storedOwnership } from "./stored-settings.ts";

const BUCKETS_PARAMETERS = ["prefix", "bucket-region", "max-buckets", "continuation-token"];

export async function listBuckets(call: ApiCall): Promise<S3Response> {
  call.authorizeIdentity("s3:ListAllMyBuckets");
  const { user } = call.options;
  const query = readBucketsQuery(call.query);
  const { gateway } = call;
  const { prefix = "", region = gateway.region, after, limit } = query;
  const buckets: { name: string; createdMs: number; position: string }[] = [];
  const owner = { id: user?.id ?? "", displayName: user?.displayName ?? "" };
  if (user !== undefined && region === gateway.region) {
    // Shared buckets are omitted, or any user could add one to another's `rclone sync kelp:`.
    const readsAll = readsAllBuckets(call);
    const visible = readsAll
      ? gateway.buckets.listAll(after)
      : gateway.buckets.listOwnedBy(user.id, after);
    for await (const bucket of visible) {
      const name = bucket.tenant === user.tenant ? bucket.name : `${bucket.tenant}:${bucket.name}`;
      const position = readsAll ? bucketObjectName(bucket) : name;
      if (name.startsWith(prefix)) buckets.push({ name, createdMs: bucket.createdMs, position });
      if (buckets.length > limit) break;
    }
  }
  const next = buckets.length > limit ? buckets[limit - 1]?.position : undefined;
  const page = { owner, buckets: buckets.slice(0, limit), next, prefix: query.prefix };
  const isPaginated = BUCKETS_PARAMETERS.some((name) => call.query.has(name));
  return xmlResponse(bucketsXml(isPaginated ? { ...page, region } : page), {
    [REPLICA_HEADER]: "1",
  });
}

export async function createBucket(call: ApiCall): Promise<S3Response> {
  const { gateway, headers, requester } = call;
  const { bucket: name = "", tenant = requester.tenant } = call.options.route;
  checkBucketName(name);
  if (tenant !== requester.tenant) throw new S3Error("AccessDenied");
  call.authorizeIdentity("s3:CreateBucket", { tenant, name });
  const { location, tags } = readBucketConfiguration(await call.readDocument());
  await gateway.quotas.checkAllowance(requester);
  call.checkAccessKey();
  const isOtherRegion = checkLocation(location, gateway.region);
  const ownership = readOwnershipHeader(headers["x-amz-object-ownership"]);
  const { id: owner } = requester;
  const acl = newBucketAcl({ headers, accounts: gateway.users, owner, ownership });
  const settings = new Map<BucketSetting, Uint8Array>([["acl", encode(storedAcl, acl)]]);
  if (tags.length > 0) settings.set("tags", encode(storedTags, tags));
  if (ownership !== undefined) settings.set("ownership", encode(storedOwnership, ownership));
  // A new bucket's settings need the same actions as changing them later.
  const authorize = (action: S3Action) => call.authorizeIdentity(action, { tenant, name });
  if (acl.grants.some(({ grantee }) => grantee.type !== "user" || grantee.id !== owner)) {
    authorize("s3:PutBucketAcl");
    // Conditions on the headers that express the same ACL must hold too.
    call.addParameters({ acl: toAclHeaders(acl, call.parameters.acl) });
    authorize("s3:CreateBucket");
    authorize("s3:PutBucketAcl");
  }
  if (tags.length > 0) authorize("s3:PutBucketTagging");
  if (ownership !== undefined) authorize("s3:PutBucketOwnershipControls");
  const isLockEnabled = headers["x-amz-bucket-object-lock-enabled"]?.toLowerCase() === "true";
  if (isLockEnabled) {
    authorize("s3:PutBucketObjectLockConfiguration");
    authorize("s3:PutBucketVersioning");
    settings.set("objectLock", encode(lockConfiguration, {}));
  }
  const bucket = { tenant, name, owner, settings, bucketsMax: requester.bucketsMax };
  const declinesHistory = headers[HISTORY_HEADER] === "off";
  try {
    const author = formatRequester(owner, call.describeRequest().sourceAddress);
    await gateway.buckets.create({ ...bucket, author, declinesHistory });
  } catch (error) {
    if (isOtherRegion || !isServiceError(error, "BUCKET_ALREADY_OWNED")) throw error;
    // As in us-east-1, re-creating your own bucket succeeds, provided that the ACL is the same.
    const existing = await gateway.buckets.get({ tenant, name });
    if (isLockEnabled && !hasObjectLock(existing)) throw error;
    if (!equalBytes(encode(storedAcl, getAccessSettings(existing).acl), encode(storedAcl, acl)))
      throw bucketExists(error);
  }
  return { status: 200, headers: { location: `/${name}` } };
}

function bucketExists(cause: Error): S3Error {
  return new S3Error("BucketAlreadyExists", undefined, { cause });
}

export async function headBucket(call: ApiCall): Promise<S3Response> {
  const bucket = await call.authorizeBucket();
  const headers = {
    "x-amz-bucket-region": call.gateway.region,
    [BUCKET_ID_HEADER]: publicIdOf(bucket),
  };
  // read-stats is an RGW extension.
  if (call.query.get("read-stats") !== "true") return { status: 200, headers };
  const { objects, bytes } = await call.gateway.buckets.usage(bucket);
  const usage = {
    "x-rgw-object-count": String(objects),
    "x-rgw-bytes-used": String(bytes),
    "x-rgw-quota-max-buckets": String(call.options.user?.bucketsMax ?? DEFAULT_MAX_BUCKETS),
  };
  return { status: 200, headers: { ...headers, ...usage } };
}

/** RGW extension: returns the total usage and quota of the requester. */
export async function getUsage(call: ApiCall): Promise<S3Response> {
  const { id, bucketsMax, quota } = call.requester;
  call.authorizeIdentity("s3:ListAllMyBuckets");
  const { bytesMax, objectsMax } = quota;
  const usage = await call.gateway.buckets.totalUsage(id);
  return xmlResponse(usageXml({ ...usage, bucketsMax, bytesMax, objectsMax }));
}

export async function deleteBucket(call: ApiCall): Promise<S3Response> {
  await call.authorizeBucket();
  const { objects, buckets } = call.gateway;
  await objects.configure(call, (bucket) => buckets.remove(bucket));
  return NO_CONTENT;
}

export async function getBucketLocation(call: ApiCall): Promise<S3Response> {
  await call.authorizeBucket();
  return xmlResponse(locationXml(call.gateway.region));
}

export async function getBucketVersioning(call: ApiCall): Promise<S3Response> {
  const { versioning } = await call.authorizeBucket();
  const status = { off: undefined, enabled: "Enabled", suspended: "Suspended" } as const;
  return xmlResponse(versioningXml(status[versioning]), { [REPLICA_HEADER]: "1" });
}

export async function putBucketVersioning(call: ApiCall): Promise<S3Response> {
  await call.authorizeBucket();
  const versioning = readVersioning(await call.readDocument());
  const state = versioning === "Enabled" ? "enabled" : "suspended";
  const { objects, buckets } = call.gateway;
  await objects.configure(call, (bucket) => buckets.setVersioning(bucket, state));
  return OK;
}
