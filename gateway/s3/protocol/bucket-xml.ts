/** XML of CreateBucket, ListBuckets, bucket location and versioning, and RGW's usage report. */

import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { formatIsoTime } from "../../../client/s3/protocol/timestamp.ts";
import {
  checkChildren,
  childrenNamed,
  optionalChild,
  optionalText,
  readXml,
} from "../../../client/s3/protocol/xml-reader.ts";
import { fieldsXml, optionalNode, type XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import { encodeToken } from "./listing-query.ts";
import { type Owner, ownerXml } from "./listing-xml.ts";
import { MAX_BUCKET_TAGS, readTag, type Tags, validateTags } from "./tagging.ts";

const AMAZON_LOCATION = /^(?:EU|[a-z]{2,4}(?:-[a-z]{1,16}){1,3}-\d{1,2})$/;

export interface ListedBucket {
  readonly name: string;
  readonly createdMs: number;
}

export interface BucketsPage {
  readonly owner: Owner;
  readonly buckets: readonly ListedBucket[];
  /** The position of the last bucket, if more follow. */
  readonly next: string | undefined;
  /** Echoed from the request. */
  readonly prefix: string | undefined;
  /** Shown for each bucket. S3 does so only if the request has a parameter. */
  readonly region?: string | undefined;
}

export function bucketsXml({ owner, buckets, next, prefix, region }: BucketsPage): XmlNode {
  const content: readonly XmlNode[] = [
    ownerXml("Owner", owner),
    ["Buckets", buckets.map((bucket) => bucketXml(bucket, region))],
    ...optionalNode("Prefix", prefix),
    ...optionalNode("ContinuationToken", next && encodeToken({ key: next, isCommonPrefix: false })),
  ];
  return ["ListAllMyBucketsResult", content];
}

function bucketXml({ name, createdMs }: ListedBucket, region: string | undefined): XmlNode {
  return [
    "Bucket",
    fieldsXml({ Name: name, CreationDate: formatIsoTime(createdMs), BucketRegion: region }),
  ];
}

export interface UserUsage {
  readonly bytes: number;
  readonly objects: number;
  readonly bucketsMax: number;
  /** Undefined means unlimited. */
  readonly bytesMax: number | undefined;
  readonly objectsMax: number | undefined;
}

export function usageXml(usage: UserUsage): XmlNode {
  const limit = (max: number | undefined) => String(max ?? -1);
  const summary: readonly XmlNode[] = [
    ["QuotaMaxBytes", limit(usage.bytesMax)],
    ["QuotaMaxBuckets", String(usage.bucketsMax)],
    ["QuotaMaxObjCount", limit(usage.objectsMax)],
    // A user has no default quota for its buckets.
    ["QuotaMaxBytesPerBucket", limit(undefined)],
    ["QuotaMaxObjCountPerBucket", limit(undefined)],
    ["TotalBytes", String(usage.bytes)],
    ["TotalEntries", String(usage.objects)],
  ];
  return ["Usage", [["Summary", summary]]];
}

export interface BucketConfiguration {
  /** Undefined selects the gateway's region. */
  readonly location: string | undefined;
  readonly tags: Tags;
}

/** Parses the body of CreateBucket, which may be empty. */
export function readBucketConfiguration(body: string | Uint8Array): BucketConfiguration {
  if (body.length === 0) return { location: undefined, tags: [] };
  const root = readXml(body, "CreateBucketConfiguration");
  checkChildren(root, "LocationConstraint", "Tags");
  const tags = optionalChild(root, "Tags");
  if (tags) checkChildren(tags, "Tag");
  return {
    location: optionalText(root, "LocationConstraint")?.trim() || undefined,
    tags: validateTags(
      tags === undefined ? [] : childrenNamed(tags, "Tag").map(readTag),
      MAX_BUCKET_TAGS,
    ),
  };
}

/**
 * Returns whether the location names another region than the gateway's. Like S3's global endpoint,
 * only a gateway in us-east-1 accepts that.
 */
export function checkLocation(location: string | undefined, region: string): boolean {
  if (location === undefined || [region, "default", ""].includes(location)) return false;
  if (region === "us-east-1" && isAmazonLocation(location)) return true;
  const details = { LocationConstraint: location };
  throw new S3Error("InvalidLocationConstraint", undefined, { details });
}

export function isAmazonLocation(location: string): boolean {
  return AMAZON_LOCATION.test(location);
}

/** S3 reports us-east-1 as an empty location. */
export function locationXml(region: string): XmlNode {
  return ["LocationConstraint", region === "us-east-1" ? "" : region];
}

/** Once enabled, versioning can be suspended but not turned off. */
export type Versioning = "Enabled" | "Suspended";

export function readVersioning(body: string | Uint8Array): Versioning {
  const root = readXml(body, "VersioningConfiguration");
  checkChildren(root, "Status", "MfaDelete");
  if (optionalText(root, "MfaDelete") === "Enabled") {
    throw new S3Error("NotImplemented", "MFA Delete is not implemented.");
  }
  const status = optionalText(root, "Status");
  if (status === "Enabled" || status === "Suspended") return status;
  throw new S3Error("IllegalVersioningConfigurationException");
}

export function versioningXml(versioning: Versioning | undefined): XmlNode {
  return ["VersioningConfiguration", optionalNode("Status", versioning)];
}
