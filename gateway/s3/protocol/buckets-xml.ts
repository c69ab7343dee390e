/** ListBuckets, and what Ceph's gateway tells users about all their buckets together. */

import { given, type XmlNode } from "../xml/xml-writer.ts";
import { type Cursor, tokenOf } from "./listing-query.ts";
import { type Owner, ownerXml } from "./listing-xml.ts";
import { isoTime } from "./timestamp.ts";

export interface ListedBucket {
  readonly name: string;
  readonly createdMs: number;
}

export interface BucketsPage {
  readonly owner: Owner;
  readonly buckets: readonly ListedBucket[];
  readonly isTruncated: boolean;
  /** As it was asked for. */
  readonly prefix: string | undefined;
}

export function bucketsXml({ owner, buckets, isTruncated, prefix }: BucketsPage): XmlNode {
  const last = isTruncated ? buckets.at(-1) : undefined;
  const next: Cursor | undefined = last && { key: last.name, isGroup: false };
  const content: readonly XmlNode[] = [
    ownerXml("Owner", owner),
    ["Buckets", buckets.map(bucketXml)],
    ...given("Prefix", prefix),
    ...given("ContinuationToken", next && tokenOf(next)),
  ];
  return ["ListAllMyBucketsResult", content];
}

function bucketXml({ name, createdMs }: ListedBucket): XmlNode {
  return [
    "Bucket",
    [
      ["Name", name],
      ["CreationDate", isoTime(createdMs)],
    ],
  ];
}

export interface UserUsage {
  readonly bytes: number;
  readonly objects: number;
  readonly bucketsMax: number;
  /** Undefined is no limit. */
  readonly bytesMax: number | undefined;
  readonly objectsMax: number | undefined;
}

export function usageXml(usage: UserUsage): XmlNode {
  const limit = (max: number | undefined) => String(max ?? -1);
  const summary: readonly XmlNode[] = [
    ["QuotaMaxBytes", limit(usage.bytesMax)],
    ["QuotaMaxBuckets", String(usage.bucketsMax)],
    ["QuotaMaxObjCount", limit(usage.objectsMax)],
    // Quotas are of users here.
    ["QuotaMaxBytesPerBucket", limit(undefined)],
    ["QuotaMaxObjCountPerBucket", limit(undefined)],
    ["TotalBytes", String(usage.bytes)],
    ["TotalEntries", String(usage.objects)],
  ];
  return ["Usage", [["Summary", summary]]];
}
