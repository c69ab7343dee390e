/** Handlers for bucket configurations: ACL, policy, CORS, lifecycle and so on. */
import { isUtf8 } from "node:buffer";
import {
  invalidArgument,
  S3Error,
  type S3ErrorCode,
} from "../../../client/s3/protocol/s3-error.ts";
import type { XmlElement } from "../../../client/s3/protocol/xml-reader.ts";
import type { XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import { decodeUtf8 } from "../../../cluster/base/bytes.ts";
import { type Codec, encode } from "../../../cluster/wire/codec.ts";
import { encryptionRule, toRequest } from "../../service/encryption.ts";
import { lockConfiguration, toRetention } from "../../service/object-lock.ts";
import type { BucketSetting } from "../../store/bucket-record.ts";
import { type Bucket, getNotificationRules, readSetting } from "../../store/buckets.ts";
import { type NotificationRule, storedNotification } from "../../store/notification-rules.ts";
import { allowsOwner, type Webhook } from "../../webhooks/webhook.ts";
import { aclXml } from "../access/acl.ts";
import { effectiveAcl, isPublicBucket } from "../access/authorize.ts";
import {
  checkAclAllowsOwnership,
  ownershipControlsXml,
  publicAccessBlockXml,
  readOwnershipControls,
  readPublicAccessBlock,
} from "../access/bucket-controls.ts";
import { parseBucketPolicy } from "../access/policy.ts";
import { MAX_POLICY_BYTES, malformedPolicy } from "../access/policy-json.ts";
import { checkPolicyNotBlocked, resolveAclUpdate } from "../access/requested-acl.ts";
import { corsXml, MAX_CORS_BYTES, readCors } from "../protocol/cors.ts";
import { encryptionRuleXml, readEncryptionRule } from "../protocol/encryption.ts";
import { getLifecycleRules, MINIMUM_SIZE_HEADER, parseMinimumSize } from "../protocol/lifecycle.ts";
import { lifecycleXml, readLifecycle } from "../protocol/lifecycle-xml.ts";
import {
  MAX_NOTIFICATION_BYTES,
  notificationXml,
  readNotification,
} from "../protocol/notification-xml.ts";
import { lockConfigurationXml, readLockConfiguration } from "../protocol/object-lock.ts";
import { MAX_BUCKET_TAGS, readTagging, storedTags, taggingXml } from "../protocol/tagging.ts";
import { MAX_WEBSITE_BYTES, readWebsite, storedWebsite, websiteXml } from "../protocol/website.ts";
import { type ApiCall, NO_CONTENT, OK, type S3Response, xmlResponse } from "./call.ts";
import {
  encodeLifecycle,
  getAccessSettings,
  storedAcl,
  storedCors,
  storedOwnership,
  storedPublicAccessBlock,
} from "./stored-settings.ts";

interface Setting<T> {
  readonly name: BucketSetting;
  readonly codec: Codec<T>;
  /** Maximum size of the document, if lower than the general limit for XML. */
  readonly maxBytes?: number;
  read(body: XmlElement, bucket: Bucket, call: ApiCall): T;
  write(value: T): XmlNode;
  /** The error returned if the bucket has no such configuration. */
  readonly notFoundCode: S3ErrorCode;
}

function settingHandlers<T>({ name, codec, maxBytes, read, write, notFoundCode }: Setting<T>) {
  return {
    async get(call: ApiCall): Promise<S3Response> {
      const value = readSetting(await call.authorizeBucket(), name, codec);
      if (value === undefined) throw new S3Error(notFoundCode);
      return xmlResponse(write(value));
    },
    async put(call: ApiCall): Promise<S3Response> {
      await call.authorizeBucket();
      const body = await call.readXml(maxBytes);
      await commitSetting(call, name, (bucket) => encode(codec, read(body, bucket, call)));
      return OK;
    },
    remove: (call: ApiCall) => removeSetting(call, name),
  };
}

/** `getValue` validates the new value against the bucket's other settings at commit time. */
function commitSetting(
  call: ApiCall,
  name: BucketSetting,
  getValue: (bucket: Bucket) => Uint8Array | undefined,
): Promise<void> {
  const { objects, buckets } = call.gateway;
  return objects.configure(call, (bucket) => buckets.set(bucket, name, getValue(bucket)));
}

async function removeSetting(call: ApiCall, name: BucketSetting): Promise<S3Response> {
  await call.authorizeBucket();
  await commitSetting(call, name, () => undefined);
  return NO_CONTENT;
}

export const bucketCors = settingHandlers({
  name: "cors",
  codec: storedCors,
  maxBytes: MAX_CORS_BYTES,
  read: readCors,
  write: corsXml,
  notFoundCode: "NoSuchCORSConfiguration",
});

export const bucketEncryption = {
  ...settingHandlers({
    name: "encryption",
    codec: encryptionRule,
    read: readEncryptionRule,
    write: encryptionRuleXml,
    notFoundCode: "ServerSideEncryptionConfigurationNotFoundError",
  }),
  /** Also checks the key, because every upload would fail with an unusable one. */
  async put(call: ApiCall): Promise<S3Response> {
    const bucket = await call.authorizeBucket();
    const rule = readEncryptionRule(await call.readDocument());
    const { hasRelease04 } = call.gateway.buckets;
    if (rule.blockedType === "SSE-C" && !hasRelease04) {
      const message = "SSE-C cannot be blocked until the cluster's upgrade to 0.4 has finished.";
      throw new S3Error("NotImplemented", message);
    }
    const stored = hasRelease04 ? rule : { ...rule, blockedType: undefined };
    await call.gateway.objects.checkEncryption(bucket, toRequest(rule));
    await commitSetting(call, "encryption", () => encode(encryptionRule, stored));
    return OK;
  },
};

export const bucketLifecycle = {
  async get(call: ApiCall): Promise<S3Response> {
    const rules = getLifecycleRules(await call.authorizeBucket());
    if (rules.length === 0) throw new S3Error("NoSuchLifecycleConfiguration");
    const minimumSize = rules[0]?.minimumSize;
    return xmlResponse(lifecycleXml(rules), minimumSize && { [MINIMUM_SIZE_HEADER]: minimumSize });
  },
  async put(call: ApiCall): Promise<S3Response> {
    await call.authorizeBucket();
    const requested = parseMinimumSize(call.headers[MINIMUM_SIZE_HEADER]);
    const rules = readLifecycle(await call.readXml());
    // Most tools edit a rule by sending back only the document, which must not reset the minimum.
    await commitSetting(call, "lifecycle", (bucket) =>
      encodeLifecycle(call.gateway, rules, requested ?? getLifecycleRules(bucket)[0]?.minimumSize),
    );
    return requested ? { status: 200, headers: { [MINIMUM_SIZE_HEADER]: requested } } : OK;
  },
  remove: (call: ApiCall) => removeSetting(call, "lifecycle"),
};

export const bucketTagging = settingHandlers({
  name: "tags",
  codec: storedTags,
  read: (body) => readTagging(body, MAX_BUCKET_TAGS),
  write: taggingXml,
  notFoundCode: "NoSuchTagSet",
});

export const bucketOwnership = settingHandlers({
  name: "ownership",
  codec: storedOwnership,
  read(body, bucket) {
    const ownership = readOwnershipControls(body);
    checkAclAllowsOwnership(ownership, getAccessSettings(bucket).acl);
    return ownership;
  },
  write: ownershipControlsXml,
  notFoundCode: "OwnershipControlsNotFoundError",
});

export const publicAccessBlock = settingHandlers({
  name: "publicAccessBlock",
  codec: storedPublicAccessBlock,
  read: readPublicAccessBlock,
  write: publicAccessBlockXml,
  notFoundCode: "NoSuchPublicAccessBlockConfiguration",
});

export const bucketObjectLock = settingHandlers({
  name: "objectLock",
  codec: lockConfiguration,
  read(body, _, { gateway }) {
    const { defaultRetention: rule } = readLockConfiguration(body);
    const retention = rule && toRetention(rule, gateway.clock.wallMs());
    gateway.objects.checkRetention({ retention });
    return { defaultRetention: rule };
  },
  write: lockConfigurationXml,
  notFoundCode: "ObjectLockConfigurationNotFoundError",
});

export const bucketWebsite = settingHandlers({
  name: "website",
  codec: storedWebsite,
  maxBytes: MAX_WEBSITE_BYTES,
  read(body, { tenant }) {
    if (tenant === tenant.toLowerCase()) return readWebsite(body);
    const message = `Tenant ${tenant} has capital letters, so no host name can address its websites.`;
    throw new S3Error("InvalidRequest", message);
  },
  write: websiteXml,
  notFoundCode: "NoSuchWebsiteConfiguration",
});

/** The policy is stored verbatim, because clients compare what they get with what they put. */
export const bucketPolicy = {
  async get(call: ApiCall): Promise<S3Response> {
    const policy = (await call.authorizeBucket()).settings.get("policy");
    if (policy === undefined) throw new S3Error("NoSuchBucketPolicy");
    return { status: 200, headers: { "content-type": "application/json" }, body: policy };
  },
  async put(call: ApiCall): Promise<S3Response> {
    const bucket = await call.authorizeBucket();
    const body = await call.readDocument(MAX_POLICY_BYTES);
    if (!isUtf8(body)) throw malformedPolicy("The policy is not valid UTF-8.");
    const text = decodeUtf8(body);
    const policy = parseBucketPolicy(text, bucket);
    // CloudStack makes a bucket private with an empty policy, which older builds cannot read.
    const isEmpty = policy.statements.length === 0;
    if (isEmpty) await call.authorizeBucket({}, [call.action, "s3:DeleteBucketPolicy"]);
    await commitSetting(call, "policy", (current) => {
      checkPolicyNotBlocked(policy, getAccessSettings(current));
      return isEmpty ? undefined : body;
    });
    return NO_CONTENT;
  },
  remove: (call: ApiCall) => removeSetting(call, "policy"),
};

export async function getBucketPolicyStatus(call: ApiCall): Promise<S3Response> {
  const bucket = await call.authorizeBucket();
  const access = getAccessSettings(bucket);
  const acl = call.gateway.swift.withPublicContainerGrant(bucket, access.acl);
  const isPublic = isPublicBucket({ ...access, acl });
  return xmlResponse(["PolicyStatus", [["IsPublic", String(isPublic)]]]);
}

export async function getBucketAcl(call: ApiCall): Promise<S3Response> {
  const access = getAccessSettings(await call.authorizeBucket());
  return xmlResponse(aclXml(effectiveAcl(access.acl, access), call.gateway.users));
}

export async function putBucketAcl(call: ApiCall): Promise<S3Response> {
  await call.authorizeBucket();
  const request = {
    headers: call.headers,
    accounts: call.gateway.users,
    body: await call.readDocument(),
  };
  await commitSetting(call, "acl", (bucket) => {
    const access = getAccessSettings(bucket);
    const acl = resolveAclUpdate({ bucket: access, current: access.acl, ...request });
    call.checkAclNotDenied(bucket, call.action, acl);
    return encode(storedAcl, acl);
  });
  return OK;
}

export async function getBucketNotification(call: ApiCall): Promise<S3Response> {
  return xmlResponse(notificationXml(getNotificationRules(await call.authorizeBucket())));
}

/** An empty configuration removes all rules. */
export async function putBucketNotification(call: ApiCall): Promise<S3Response> {
  const { objects, buckets, webhooks, newId } = call.gateway;
  const { owner } = await call.authorizeBucket();
  const requested = readNotification(await call.readXml(MAX_NOTIFICATION_BYTES), newId);
  const found = new Map<string, Webhook>();
  const rules: NotificationRule[] = [];
  for (const { webhookName: name, ...rule } of requested) {
    const webhook = found.get(name) ?? (await webhooks.get(name))?.webhook;
    // Both cases get the same error, which hides the names of other users' webhooks.
    if (webhook === undefined || !allowsOwner(webhook, owner)) {
      const message = `Webhook ${name} does not exist, or the bucket's owner may not use it.`;
      throw invalidArgument("Destination", rule.arn, message);
    }
    found.set(name, webhook);
    rules.push({ ...rule, webhook: { id: webhook.id, name } });
  }
  const value = rules.length === 0 ? undefined : encode(storedNotification, rules);
  await objects.configure(call, (bucket) => buckets.set(bucket, "notification", value));
  return OK;
}
