/** Where a bucket is: what CreateBucket asks for and GetBucketLocation answers. */

import { all, checkChildren, optional, optionalText, readXml } from "../xml/xml-reader.ts";
import type { XmlNode } from "../xml/xml-writer.ts";
import { S3Error } from "./s3-error.ts";
import { BUCKET_TAGS_MAX, checkedTags, readTag, type Tags } from "./tagging.ts";

export interface BucketConfiguration {
  /** Undefined leaves it to the gateway. */
  readonly location: string | undefined;
  readonly tags: Tags;
}

/** Of CreateBucket, whose body may be empty. */
export function readBucketConfiguration(body: string | Uint8Array): BucketConfiguration {
  if (body.length === 0) return { location: undefined, tags: [] };
  const root = readXml(body, "CreateBucketConfiguration");
  checkChildren(root, "LocationConstraint", "Tags");
  const tags = optional(root, "Tags");
  return {
    location: optionalText(root, "LocationConstraint")?.trim() || undefined,
    tags: checkedTags(tags === undefined ? [] : all(tags, "Tag").map(readTag), BUCKET_TAGS_MAX),
  };
}

export function checkLocation(location: string | undefined, regions: readonly string[]): void {
  if (location === undefined || regions.includes(location)) return;
  const details = { LocationConstraint: location };
  throw new S3Error("InvalidLocationConstraint", undefined, { details });
}

/** The oldest region has no name here, and clients know that. */
export function locationXml(region: string): XmlNode {
  return ["LocationConstraint", region === "us-east-1" ? "" : region];
}
