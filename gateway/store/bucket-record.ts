/**
 * What a bucket is besides its objects: an object of the index pool by the bucket's name, so that of two who make it at once one is
 * told that it exists. Its id is new each time, and all else goes by that: a bucket that was deleted and made again has nothing of
 * the one before.
 *
 *   attribute "bucket"     its record
 *   row <setting>          a document that clients gave it, as the gateway keeps it
 */
import { VERSIONING } from "../../cluster/client/class/bucket-index/index-rows.ts";
import { oneOf, optional, record, str, type TypeOf, u32, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";

export const RECORD_ATTRIBUTE = "bucket";

export const bucketRecord = versioned(
  1,
  record({
    id: str,
    /** A user's id. */
    owner: str,
    createdMs: u53,
    versioning: oneOf(...VERSIONING),
    /** Incremented by every change of the record or a setting. Shards keep the highest they saw. */
    generation: u32,
    /** Somebody is deleting it, since then. */
    closing: optional(record({ sinceMs: u53 })),
  }),
);
export type BucketRecord = TypeOf<typeof bucketRecord>;

export const BUCKET_SETTINGS = [
  "acl",
  "cors",
  "lifecycle",
  "ownership",
  "policy",
  "publicAccessBlock",
  "tags",
] as const;
export type BucketSetting = (typeof BUCKET_SETTINGS)[number];

export interface BucketName {
  /** Each tenant has its own names; "" is that of everybody else. */
  readonly tenant: string;
  readonly name: string;
}

/** No name has a slash in it. */
export function bucketObject({ tenant, name }: BucketName): string {
  return `bucket.${tenant === "" ? "" : `${tenant}/`}${name}`;
}

/** Undefined if an object of that name is no bucket. */
export function bucketNameOf(object: string): BucketName | undefined {
  const [, tenant = "", name] = /^bucket\.(?:([^/]*)\/)?([^/]+)$/.exec(object) ?? [];
  return name === undefined ? undefined : { tenant, name };
}

/** A row for each bucket of a user: what ListBuckets shows. */
export function bucketsObject(owner: string): string {
  return `buckets.${owner}`;
}

export const ownedBucket = versioned(
  1,
  record({
    id: str,
    createdMs: u53,
    /** Being made or deleted: only the bucket itself says whether it is there. */
    state: oneOf("there", "unsure"),
  }),
);
export type OwnedBucket = TypeOf<typeof ownedBucket>;
