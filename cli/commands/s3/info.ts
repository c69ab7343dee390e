/** `kelp s3 info`: shows the settings of a bucket, or the details of an object. */
import type { Command } from "@commander-js/extra-typings";
import { headObject } from "../../../client/s3/download.ts";
import type { S3Url } from "../../../client/s3/protocol/uri.ts";
import type { S3Client } from "../../../client/s3/s3-client.ts";
import { formatBytes, formatQuantity, formatTime, sanitize } from "../../../cluster/base/format.ts";
import type { RequestedRule } from "../../../gateway/s3/protocol/notification-xml.ts";
import { readLockHeaders } from "../../../gateway/s3/protocol/object-lock.ts";
import { print } from "../../output/output.ts";
import { formatFields } from "../../output/table.ts";
import {
  JSON_OPTION,
  rejectVersionOfBucket,
  type S3Flags,
  s3Subcommand,
  VERSION_OPTION,
  type VersionFlags,
  versionQuery,
  withS3,
} from "./connect.ts";
import { formatDefaultRetention, formatRetention } from "./lock.ts";
import { parseS3Url } from "./s3-url.ts";
import {
  bucketEncryption,
  bucketLock,
  bucketNotification,
  bucketVersioning,
  bucketWebsite,
} from "./subresources.ts";

export function registerInfo(s3: Command): void {
  s3Subcommand(s3, "info", "show a bucket's settings or an object's details")
    .argument("<url>", "s3://BUCKET or s3://BUCKET/KEY", parseS3Url)
    .option(...VERSION_OPTION)
    .option(...JSON_OPTION)
    .action((url, flags) => {
      rejectVersionOfBucket(url, flags);
      return withS3(flags, (client) =>
        (url.key === "" ? showBucket : showObject)(client, url, flags),
      );
    });
}

async function showBucket(client: S3Client, url: S3Url, flags: S3Flags): Promise<void> {
  const [status = "Off", objectLock, encryption, website, rules = []] = await Promise.all([
    bucketVersioning.get(client, url),
    bucketLock.get(client, url),
    bucketEncryption.get(client, url),
    bucketWebsite.get(client, url),
    bucketNotification.get(client, url),
  ]);
  const info = {
    bucket: url.bucket,
    versioning: status.toLowerCase(),
    objectLock,
    encryption: encryption && describeEncryption(encryption.keyId),
    website,
    notifications: rules.map(describeRule),
  };
  const { redirectAll, indexSuffix, errorKey, rules: routing = [] } = website ?? {};
  const site = [
    redirectAll && `redirects to ${redirectAll.host}`,
    indexSuffix && `index document ${indexSuffix}`,
    errorKey && `error document ${errorKey}`,
    routing.length > 0 && formatQuantity(routing.length, "routing rule"),
  ].filter((line) => typeof line === "string");
  await print(flags, info, () =>
    formatDetails({
      Versioning: info.versioning,
      "Object lock": objectLock ? `enabled, ${formatDefaultRetention(objectLock)}` : "off",
      Encryption: formatEncryption(info.encryption),
      Website: website ? site : "off",
      Notifications: rules.length === 0 ? "none" : info.notifications.flatMap(formatRule),
    }),
  );
}

async function showObject(client: S3Client, url: S3Url, flags: S3Flags & VersionFlags) {
  const headers = await headObject(client, url, versionQuery(flags));
  const { "x-amz-server-side-encryption-aws-kms-key-id": kmsKey } = headers;
  const { retention, hasLegalHold = false } = readLockHeaders(headers, 0) ?? {};
  const modifiedMs = Date.parse(headers["last-modified"] ?? "");
  const { etag = "" } = headers;
  const info = {
    ...url,
    versionId: headers["x-amz-version-id"],
    size: Number(headers["content-length"]),
    contentType: headers["content-type"],
    modified: new Date(modifiedMs).toJSON(),
    etag: etag.replaceAll('"', ""),
    storageClass: headers["x-amz-storage-class"] ?? "STANDARD",
    encryption: headers["x-amz-server-side-encryption"] ? describeEncryption(kmsKey) : undefined,
    retention: retention && { mode: retention.mode, until: new Date(retention.untilMs).toJSON() },
    hasLegalHold,
  };
  await print(flags, info, () =>
    formatDetails({
      Size: formatBytes(info.size),
      Type: info.contentType,
      Modified: `${formatTime(modifiedMs)} UTC`,
      ETag: info.etag,
      Version: info.versionId,
      "Storage class": info.storageClass,
      Encryption: formatEncryption(info.encryption),
      Retention: retention ? formatRetention(retention) : "none",
      "Legal hold": hasLegalHold ? "on" : "off",
    }),
  );
}

/** Omits undefined values, and prints the items of a list below each other. */
function formatDetails(details: Record<string, string | readonly string[] | undefined>): string[] {
  return formatFields(
    Object.entries(details).flatMap(([name, value = []]) =>
      [value].flat().map((line, index) => [index === 0 ? name : "", sanitize(line)] as const),
    ),
  );
}

export function describeEncryption(kmsKey: string | undefined) {
  return { mode: kmsKey === undefined ? "SSE-S3" : "SSE-KMS", kmsKey };
}

export function formatEncryption(encryption?: ReturnType<typeof describeEncryption>): string {
  if (encryption === undefined) return "off";
  const { mode, kmsKey } = encryption;
  return kmsKey === undefined ? mode : `${mode}, key ${kmsKey}`;
}

export function describeRule({ webhookName, events, prefix, suffix }: RequestedRule) {
  return { webhook: webhookName, events, prefix: prefix?.text ?? "", suffix: suffix?.text ?? "" };
}

function formatRule({ webhook, events, prefix, suffix }: ReturnType<typeof describeRule>) {
  const keys = prefix === "" && suffix === "" ? "all keys" : `${prefix}*${suffix}`;
  return [`${keys} -> ${webhook}`, ...events.map((event) => `  ${event}`)];
}
