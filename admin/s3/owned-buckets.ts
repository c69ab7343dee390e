/** Creates a bucket for any owner, and sets its expiry rules, directly in the index pool. */
import { usageError } from "../../cluster/base/operation-error.ts";
import { checkHistoryPeriod } from "../../cluster/coordination/history-clock.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { privateAcl } from "../../gateway/s3/access/acl.ts";
import { storedAcl } from "../../gateway/s3/handlers/stored-settings.ts";
import { createPrefixRule, storedLifecycle } from "../../gateway/s3/protocol/lifecycle.ts";
import { isBucketName } from "../../gateway/s3/protocol/names.ts";
import { withHistory } from "../../gateway/store/bucket-history.ts";
import type { BucketSetting } from "../../gateway/store/bucket-record.ts";
import type { User } from "../../gateway/users/user.ts";
import { defineOperation } from "../core/operation.ts";
import { type ExpiryRule, expiryRules } from "../view/bucket-schemas.ts";
import { parseBucketName } from "../view/buckets.ts";
import { count, json, text } from "../view/json-schema.ts";
import { fullBucketName } from "../view/schemas.ts";
import { editBucket } from "./bucket-settings.ts";
import { openIndex } from "./gateway.ts";
import { checkPrefix, readUser } from "./users.ts";

export const createOwnedBucket = defineOperation({
  name: "owned-bucket.create",
  summary: "Create a private bucket for a user, with its history period and expiry rules",
  allow: [],
  input: {
    bucket: fullBucketName,
    owner: text,
    ...json.partial({ historyMs: count, rules: expiryRules }),
  },
  output: "internal",
  async run(context, { historyMs, rules = [], ...input }) {
    const user = await readUser(context, input.owner);
    checkNewBucket(input.bucket, user);
    checkHistoryPeriod(historyMs ?? 0);
    const settings = new Map<BucketSetting, Uint8Array>();
    settings.set("acl", encode(storedAcl, privateAcl(user.id)));
    if (rules.length > 0) settings.set("lifecycle", encodeRules(rules));
    const bucket = {
      ...parseBucketName(input.bucket),
      owner: user.id,
      bucketsMax: user.bucketsMax,
      settings,
      author: context.caller.author,
      declinesHistory: historyMs === 0,
    };
    const { buckets } = await openIndex(context);
    await buckets.create(historyMs ? withHistory(bucket, { periodMs: historyMs }) : bucket);
  },
  audit: ({ bucket, owner, rules = [] }) =>
    `created bucket ${bucket} for user ${owner}, with ${rules.length} lifecycle rules`,
});

export const setExpiryRules = defineOperation({
  name: "owned-bucket.expiry.set",
  summary: "Replace all lifecycle rules of a bucket with rules that expire objects by age",
  allow: [],
  input: { bucket: fullBucketName, rules: expiryRules },
  output: "internal",
  async run(context, { bucket: name, rules }) {
    const value = rules.length === 0 ? undefined : encodeRules(rules);
    await editBucket(context, name, (buckets, bucket) => buckets.set(bucket, "lifecycle", value));
  },
  audit: ({ bucket, rules }) => `set the lifecycle of bucket ${bucket}: ${JSON.stringify(rules)}`,
});

export function checkNewBucket(fullName: string, owner: User): void {
  const { tenant, name } = parseBucketName(fullName);
  if (!isBucketName(name))
    throw usageError(
      "invalid bucket name: use 3 to 63 lowercase letters, digits, dots and hyphens",
    );
  if (tenant === owner.tenant) return;
  const expected = owner.tenant === "" ? name : `${owner.tenant}:${name}`;
  throw usageError(`user ${owner.name} is in another tenant; name the bucket ${expected}`);
}

export function checkExpiryRule({ prefix, days, versionDays, uploadDays }: ExpiryRule): void {
  checkPrefix(prefix);
  if ((days ?? versionDays ?? uploadDays) === undefined)
    throw usageError("the rule has no effect; add days, versionDays or uploadDays");
}

function encodeRules(rules: readonly ExpiryRule[]): Uint8Array {
  rules.forEach(checkExpiryRule);
  const stored = rules.map((rule, index) => createPrefixRule(`rule-${index + 1}`, rule));
  return encode(storedLifecycle, stored);
}
