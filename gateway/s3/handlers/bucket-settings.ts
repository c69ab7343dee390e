/** Documents that a bucket has: each is checked when it comes, and answered as it came. */

import { isUtf8 } from "node:buffer";
import { textOf } from "../../../cluster/base/bytes.ts";
import { type Codec, encode } from "../../../cluster/wire/codec.ts";
import type { BucketSetting } from "../../store/bucket-record.ts";
import type { Bucket } from "../../store/buckets.ts";
import { aclXml } from "../access/acl-xml.ts";
import { effectiveAcl, isPublicBucket } from "../access/authorize.ts";
import {
  checkOwnershipFits,
  ownershipControlsXml,
  readOwnershipControls,
} from "../access/ownership.ts";
import { parseBucketPolicy } from "../access/policy.ts";
import { malformedPolicy, POLICY_SIZE_MAX } from "../access/policy-json.ts";
import { publicAccessBlockXml, readPublicAccessBlock } from "../access/public-access-block.ts";
import { changedAcl, checkPolicyNotBlocked } from "../access/requested-acl.ts";
import { CORS_SIZE_MAX, corsXml, readCors } from "../protocol/cors.ts";
import { lifecycleXml, readLifecycle } from "../protocol/lifecycle-xml.ts";
import { S3Error, type S3ErrorCode } from "../protocol/s3-error.ts";
import { BUCKET_TAGS_MAX, readTagging, taggingXml } from "../protocol/tagging.ts";
import { refuseUnsupportedHeaders } from "../protocol/unsupported-header.ts";
import type { XmlElement } from "../xml/xml-reader.ts";
import type { XmlNode } from "../xml/xml-writer.ts";
import { type Answer, DONE, document, NOTHING } from "./answer.ts";
import {
  factsOf,
  setting,
  storedAcl,
  storedBlock,
  storedCors,
  storedLifecycle,
  storedOwnership,
  storedTags,
} from "./bucket-facts.ts";
import type { Call } from "./call.ts";

interface Setting<T> {
  readonly name: BucketSetting;
  readonly codec: Codec<T>;
  /** Maximum size of the document, if lower than the general limit for XML. */
  readonly sizeMax?: number;
  read(body: XmlElement, bucket: Bucket): T;
  write(value: T): XmlNode;
  /** What a bucket without one answers. */
  readonly none: S3ErrorCode;
}

function operations<T>({ name, codec, sizeMax, read, write, none }: Setting<T>) {
  return {
    async get(call: Call): Promise<Answer> {
      const value = setting(await call.allowedBucket(), name, codec);
      if (value === undefined) throw new S3Error(none);
      return document(write(value));
    },
    async put(call: Call): Promise<Answer> {
      await call.allowedBucket();
      const body = await call.xml(sizeMax);
      await commitSetting(call, name, (bucket) => encode(codec, read(body, bucket)));
      return DONE;
    },
    remove: (call: Call) => removeSetting(call, name),
  };
}

/** `getValue` validates the new value against the bucket's other settings at commit time. */
function commitSetting(
  call: Call,
  name: BucketSetting,
  getValue: (bucket: Bucket) => Uint8Array | undefined,
): Promise<void> {
  return call.commit((bucket) => call.gateway.buckets.set(bucket, name, getValue(bucket)));
}

async function removeSetting(call: Call, name: BucketSetting): Promise<Answer> {
  await call.allowedBucket();
  await commitSetting(call, name, () => undefined);
  return NOTHING;
}

export const bucketCors = operations({
  name: "cors",
  codec: storedCors,
  sizeMax: CORS_SIZE_MAX,
  read: readCors,
  write: corsXml,
  none: "NoSuchCORSConfiguration",
});

export const bucketLifecycle = operations({
  name: "lifecycle",
  codec: storedLifecycle,
  read: readLifecycle,
  write: lifecycleXml,
  none: "NoSuchLifecycleConfiguration",
});

export const bucketTagging = operations({
  name: "tags",
  codec: storedTags,
  read: (body) => readTagging(body, BUCKET_TAGS_MAX),
  write: taggingXml,
  none: "NoSuchTagSet",
});

export const bucketOwnership = operations({
  name: "ownership",
  codec: storedOwnership,
  read(body, bucket) {
    const ownership = readOwnershipControls(body);
    checkOwnershipFits(ownership, factsOf(bucket).acl);
    return ownership;
  },
  write: ownershipControlsXml,
  none: "OwnershipControlsNotFoundError",
});

export const publicAccessBlock = operations({
  name: "publicAccessBlock",
  codec: storedBlock,
  read: readPublicAccessBlock,
  write: publicAccessBlockXml,
  none: "NoSuchPublicAccessBlockConfiguration",
});

/** Kept to the letter: clients compare. */
export const bucketPolicy = {
  async get(call: Call): Promise<Answer> {
    const policy = (await call.allowedBucket()).settings.get("policy");
    if (policy === undefined) throw new S3Error("NoSuchBucketPolicy");
    return { status: 200, headers: { "content-type": "application/json" }, body: policy };
  },
  async put(call: Call): Promise<Answer> {
    const bucket = await call.allowedBucket();
    refuseUnsupportedHeaders(call.options.request);
    const body = await call.document(POLICY_SIZE_MAX);
    if (!isUtf8(body)) throw malformedPolicy("The policy is not valid UTF-8.");
    const policy = parseBucketPolicy(textOf(body), bucket);
    await commitSetting(call, "policy", (current) => {
      checkPolicyNotBlocked(policy, factsOf(current));
      return body;
    });
    return NOTHING;
  },
  remove: (call: Call) => removeSetting(call, "policy"),
};

export async function getBucketPolicyStatus(call: Call): Promise<Answer> {
  const isPublic = isPublicBucket(factsOf(await call.allowedBucket()));
  return document(["PolicyStatus", [["IsPublic", String(isPublic)]]]);
}

export async function getBucketAcl(call: Call): Promise<Answer> {
  const facts = factsOf(await call.allowedBucket());
  return document(aclXml(effectiveAcl(facts.acl, facts), call.gateway.users));
}

export async function putBucketAcl(call: Call): Promise<Answer> {
  await call.allowedBucket();
  const request = {
    headers: call.headers,
    accounts: call.gateway.users,
    body: await call.document(),
  };
  await commitSetting(call, "acl", (bucket) => {
    const facts = factsOf(bucket);
    return encode(storedAcl, changedAcl({ bucket: facts, current: facts.acl, ...request }));
  });
  return DONE;
}
