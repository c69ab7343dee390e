/** What a bucket's settings say about who may do what. They are read once for as long as the bucket is known. */
import { assert } from "../../../cluster/base/assert.ts";
import { textOf } from "../../../cluster/base/bytes.ts";
import { type Codec, decode } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import type { BucketSetting } from "../../store/bucket-record.ts";
import type { Bucket } from "../../store/buckets.ts";
import { aclRecord } from "../access/acl.ts";
import type { BucketFacts } from "../access/authorize.ts";
import { ownershipRecord } from "../access/ownership.ts";
import { parseBucketPolicy } from "../access/policy.ts";
import { publicAccessBlockRecord } from "../access/public-access-block.ts";
import { type CorsRule, corsRules } from "../protocol/cors.ts";
import { type LifecycleRule, lifecycleRules } from "../protocol/lifecycle.ts";
import { expirationHeader, type LifecycleObject } from "../protocol/lifecycle-action.ts";
import { tagList } from "../protocol/tagging.ts";
import type { Headers } from "./answer.ts";

export const storedAcl = versioned(1, aclRecord);
export const storedTags = versioned(1, tagList);
export const storedCors = versioned(1, corsRules);
export const storedLifecycle = versioned(1, lifecycleRules);
export const storedOwnership = versioned(1, ownershipRecord);
export const storedBlock = versioned(1, publicAccessBlockRecord);

export function setting<T>(
  { settings }: Pick<Bucket, "settings">,
  name: BucketSetting,
  codec: Codec<T>,
): T | undefined {
  const stored = settings.get(name);
  return stored === undefined ? undefined : decode(codec, stored);
}

/** When the bucket's rules will delete the object, for clients that want to know. */
export function expirationOf(bucket: Bucket, object: LifecycleObject): Headers {
  if (!bucket.settings.has("lifecycle")) return {};
  const expiration = expirationHeader(lifecycleOf(bucket), object);
  return expiration === undefined ? {} : { "x-amz-expiration": expiration };
}

const FACTS = new WeakMap<Bucket, BucketFacts>();
const LIFECYCLE = new WeakMap<Bucket, readonly LifecycleRule[]>();
const CORS = new WeakMap<Bucket, readonly CorsRule[]>();

export function factsOf(bucket: Bucket): BucketFacts {
  const known = FACTS.get(bucket);
  if (known !== undefined) return known;
  const { name, tenant, settings } = bucket;
  const acl = setting(bucket, "acl", storedAcl);
  assert(acl !== undefined, `the bucket ${name} has an access list`);
  const policy = settings.get("policy");
  const facts: BucketFacts = {
    name,
    acl,
    policy: policy && parseBucketPolicy(textOf(policy), { name, tenant }),
    publicAccessBlock: setting(bucket, "publicAccessBlock", storedBlock),
    ownership: setting(bucket, "ownership", storedOwnership),
  };
  FACTS.set(bucket, facts);
  return facts;
}

export function corsOf(bucket: Bucket): readonly CorsRule[] {
  const known = CORS.get(bucket);
  if (known !== undefined) return known;
  const rules = setting(bucket, "cors", storedCors) ?? [];
  CORS.set(bucket, rules);
  return rules;
}

export function lifecycleOf(bucket: Bucket): readonly LifecycleRule[] {
  const cached = LIFECYCLE.get(bucket);
  if (cached !== undefined) return cached;
  const rules = setting(bucket, "lifecycle", storedLifecycle) ?? [];
  LIFECYCLE.set(bucket, rules);
  return rules;
}
