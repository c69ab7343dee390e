/** Reads and writes the subresources of buckets and objects, with the gateway's XML formats. */
import { hash } from "node:crypto";
import { S3ClientError } from "../../../client/s3/client-error.ts";
import type { S3Url } from "../../../client/s3/protocol/uri.ts";
import type { XmlElement } from "../../../client/s3/protocol/xml-reader.ts";
import { encodeXml, type XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import type { S3Client, S3Request } from "../../../client/s3/s3-client.ts";
import { encryptionRuleXml, readEncryptionRule } from "../../../gateway/s3/protocol/encryption.ts";
import { lifecycleXml, readLifecycleRules } from "../../../gateway/s3/protocol/lifecycle-xml.ts";
import {
  notificationXml,
  readNotification,
} from "../../../gateway/s3/protocol/notification-xml.ts";
import {
  lockConfigurationXml,
  readLockConfiguration,
} from "../../../gateway/s3/protocol/object-lock.ts";
import { readWebsite, websiteXml } from "../../../gateway/s3/protocol/website.ts";

export async function putXml(
  client: S3Client,
  request: Omit<S3Request, "method" | "body">,
  document: XmlNode,
): Promise<void> {
  const body = encodeXml(document);
  const headers = { ...request.headers, "content-md5": hash("md5", body, "base64") };
  await client.send({ method: "PUT", ...request, headers, body: [body] });
}

function bucketSetting<T>(
  name: string,
  root: string,
  parse: (root: XmlElement) => T,
  format: (value: T) => XmlNode,
) {
  const query = { [name]: "" };
  return {
    /** Returns undefined if the bucket exists but does not have the setting. */
    get: (client: S3Client, { bucket }: S3Url): Promise<T | undefined> =>
      client.sendForXml({ method: "GET", bucket, query }, root, parse).catch((error: unknown) => {
        const isNotFound = error instanceof S3ClientError && error.status === 404;
        if (isNotFound && error.s3Code !== "NoSuchBucket") return undefined;
        throw error;
      }),
    put: (client: S3Client, { bucket }: S3Url, value: T) =>
      putXml(client, { bucket, query }, format(value)),
    remove: (client: S3Client, { bucket }: S3Url) =>
      client.send({ method: "DELETE", bucket, query }),
  };
}

export const bucketVersioning = bucketSetting(
  "versioning",
  "VersioningConfiguration",
  ({ children }) => children.find(({ name }) => name === "Status")?.text ?? "Off",
  (status) => ["VersioningConfiguration", [["Status", status]]],
);

export const bucketLock = bucketSetting(
  "object-lock",
  "ObjectLockConfiguration",
  readLockConfiguration,
  lockConfigurationXml,
);

export const bucketEncryption = bucketSetting(
  "encryption",
  "ServerSideEncryptionConfiguration",
  readEncryptionRule,
  encryptionRuleXml,
);

export const bucketWebsite = bucketSetting(
  "website",
  "WebsiteConfiguration",
  readWebsite,
  websiteXml,
);

export const bucketNotification = bucketSetting(
  "notification",
  "NotificationConfiguration",
  (root) => readNotification(root, () => ""),
  notificationXml,
);

export const bucketLifecycle = bucketSetting(
  "lifecycle",
  "LifecycleConfiguration",
  readLifecycleRules,
  lifecycleXml,
);
