/** Buckets as a whole: which there are, making and deleting them, and whether they keep versions. */

import { equalBytes } from "../../../cluster/base/bytes.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import type { BucketSetting } from "../../store/bucket-record.ts";
import { BUCKETS_MAX_DEFAULT } from "../../users/user.ts";
import { ownershipHeader } from "../access/ownership.ts";
import { newBucketAcl } from "../access/requested-acl.ts";
import {
  checkLocation,
  locationXml,
  readBucketConfiguration,
} from "../protocol/bucket-location.ts";
import { checkBucketName } from "../protocol/bucket-name.ts";
import { bucketsXml, usageXml } from "../protocol/buckets-xml.ts";
import { readBucketsQuery } from "../protocol/listing-query.ts";
import { S3Error } from "../protocol/s3-error.ts";
import { refuseUnsupportedHeaders } from "../protocol/unsupported-header.ts";
import { readVersioning, versioningXml } from "../protocol/versioning.ts";
import { type Answer, DONE, document, NOTHING } from "./answer.ts";
import { factsOf, storedAcl, storedOwnership, storedTags } from "./bucket-facts.ts";
import type { Call } from "./call.ts";

export async function listBuckets(call: Call): Promise<Answer> {
  const { user } = call.options;
  const query = readBucketsQuery(call.query);
  const { gateway } = call;
  const { prefix = "", region = gateway.region, after, limit } = query;
  const buckets: { name: string; createdMs: number }[] = [];
  const owner = { id: user?.id ?? "", displayName: user?.displayName ?? "" };
  if (user !== undefined && region === gateway.region) {
    for await (const { name, createdMs } of gateway.buckets.ownedBy(user.id)) {
      if (name <= after || !name.startsWith(prefix)) continue;
      buckets.push({ name, createdMs });
      if (buckets.length > limit) break;
    }
  }
  const isTruncated = buckets.length > limit;
  const page = { owner, buckets: buckets.slice(0, limit), isTruncated, prefix: query.prefix };
  return document(bucketsXml(page));
}

export async function createBucket(call: Call): Promise<Answer> {
  refuseUnsupportedHeaders(call.options.request);
  const { gateway, headers, requester } = call;
  const { bucket: name = "", tenant = requester.tenant } = call.options.route;
  checkBucketName(name);
  if (tenant !== requester.tenant) throw new S3Error("AccessDenied");
  const { location, tags } = readBucketConfiguration(await call.document());
  call.checkAccessKey();
  checkLocation(location, [gateway.region, "default", ""]);
  const ownership = ownershipHeader(headers["x-amz-object-ownership"]);
  const { id: owner } = requester;
  const acl = newBucketAcl({ headers, accounts: gateway.users, owner, ownership });
  const settings = new Map<BucketSetting, Uint8Array>([["acl", encode(storedAcl, acl)]]);
  if (tags.length > 0) settings.set("tags", encode(storedTags, tags));
  if (ownership !== undefined) settings.set("ownership", encode(storedOwnership, ownership));
  const { bucketsMax } = requester;
  try {
    await gateway.buckets.create({ tenant, name, owner, settings, bucketsMax });
  } catch (error) {
    if (!(error instanceof S3Error) || error.code !== "BucketAlreadyOwnedByYou") throw error;
    // Scripts make their bucket each time that they run. As in the oldest region, that is no error if nothing would be different.
    const known = factsOf(await gateway.buckets.get({ tenant, name }));
    if (!equalBytes(encode(storedAcl, known.acl), encode(storedAcl, acl))) throw exists(error);
  }
  return { status: 200, headers: { location: `/${name}` } };
}

function exists(cause: S3Error): S3Error {
  return new S3Error("BucketAlreadyExists", undefined, { cause });
}

export async function headBucket(call: Call): Promise<Answer> {
  const bucket = await call.allowedBucket();
  const headers = { "x-amz-bucket-region": call.gateway.region };
  // As Ceph's gateway tells how full a bucket is.
  if (call.query.get("read-stats") !== "true") return { status: 200, headers };
  const { objects, bytes } = await call.gateway.buckets.usage(bucket);
  const usage = {
    "x-rgw-object-count": String(objects),
    "x-rgw-bytes-used": String(bytes),
    "x-rgw-quota-max-buckets": String(call.options.user?.bucketsMax ?? BUCKETS_MAX_DEFAULT),
  };
  return { status: 200, headers: { ...headers, ...usage } };
}

/** Of the requester's buckets together. */
export async function getUsage(call: Call): Promise<Answer> {
  const { id, bucketsMax, quota } = call.requester;
  const { bytesMax, objectsMax } = quota;
  const usage = await call.gateway.quotas.sumOf(id);
  return document(usageXml({ ...usage, bucketsMax, bytesMax, objectsMax }));
}

export async function deleteBucket(call: Call): Promise<Answer> {
  await call.allowedBucket();
  await call.commit((bucket) => call.gateway.buckets.remove(bucket));
  return NOTHING;
}

export async function getBucketLocation(call: Call): Promise<Answer> {
  await call.allowedBucket();
  return document(locationXml(call.gateway.region));
}

export async function getBucketVersioning(call: Call): Promise<Answer> {
  const { versioning } = await call.allowedBucket();
  const status = { off: undefined, enabled: "Enabled", suspended: "Suspended" } as const;
  return document(versioningXml(status[versioning]));
}

export async function putBucketVersioning(call: Call): Promise<Answer> {
  await call.allowedBucket();
  const versioning = readVersioning(await call.document());
  const wanted = versioning === "Enabled" ? "enabled" : "suspended";
  await call.commit((bucket) => call.gateway.buckets.setVersioning(bucket, wanted));
  return DONE;
}
