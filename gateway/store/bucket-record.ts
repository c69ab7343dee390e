/**
 * Bucket metadata objects in the index pool.
 *
 *   bucket.[<tenant>/]<name>   attribute "bucket": the BucketRecord; one omap entry per setting
 *   buckets.<owner>            one omap entry per bucket of that user (see owned-buckets.ts)
 *   gone.<id>                  tombstone; attribute "bucket": the name of the bucket's object
 *
 * The bucket object is created exclusively, so only one of two concurrent creations succeeds. Each
 * creation gets a new ID and its index shards are named by that ID, so a re-created bucket
 * inherits nothing from its predecessor (invariant G1).
 *
 * Shards do not know their bucket's name. DeleteBucket therefore writes a tombstone, which lets the
 * garbage collector find the record. The deletion can still fail after that, so the bucket counts
 * as deleted only once the record is missing or has another ID.
 */

import { assertDefined } from "../../cluster/base/assert.ts";
import { decodeUtf8, utf8 } from "../../cluster/base/bytes.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { VERSIONING } from "../../cluster/client/class/bucket-index/index-rows.ts";
import type { ClusterClient } from "../../cluster/client/cluster-client.ts";
import {
  decode,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { attributesOf, failureToError, type IndexPool } from "./operation.ts";

export const RECORD_ATTRIBUTE = "bucket";

export const bucketRecord = versioned(
  1,
  record({
    id: str,
    /** A user ID. */
    owner: str,
    createdMs: u53,
    versioning: oneOf(...VERSIONING),
    /**
     * Incremented by every change to the record or to a setting. Each index shard stores the
     * highest generation that it has seen.
     */
    generation: u32,
    /** Set while the bucket is being deleted. */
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
  /** Each tenant has its own bucket namespace. "" is the namespace of users without a tenant. */
  readonly tenant: string;
  readonly name: string;
}

/** The result is unambiguous because tenant and bucket names contain no slash. */
export function bucketObjectName({ tenant, name }: BucketName): string {
  return `bucket.${tenant === "" ? "" : `${tenant}/`}${name}`;
}

/** Returns undefined if the object is not a bucket object. */
export function parseBucketObjectName(object: string): BucketName | undefined {
  const [, tenant = "", name] = /^bucket\.(?:([^/]*)\/)?([^/]+)$/.exec(object) ?? [];
  return name === undefined ? undefined : { tenant, name };
}

/** Name of the object that lists a user's buckets. */
export function ownerObjectName(owner: string): string {
  return `buckets.${owner}`;
}

export const ownedBucket = versioned(
  1,
  record({
    id: str,
    createdMs: u53,
    /**
     * "there" means confirmed. "unsure" means that a creation or deletion is pending, so readers
     * must check the bucket record.
     */
    state: oneOf("there", "unsure"),
  }),
);
export type OwnedBucket = TypeOf<typeof ownedBucket>;

const PAGE_SIZE = 1_000;

export type BucketCursor = NonNullable<Awaited<ReturnType<ClusterClient["list"]>>["cursor"]>;

export interface BucketScanOptions {
  readonly client: Pick<ClusterClient, "list">;
  /** The index pool. */
  readonly pool: PoolId;
}

export interface BucketPage {
  /** May be empty even if `cursor` is set. */
  readonly buckets: readonly BucketName[];
  readonly cursor: BucketCursor | undefined;
}

export async function listBucketPage(
  { client, pool }: BucketScanOptions,
  cursor?: BucketCursor,
): Promise<BucketPage> {
  const page = await client.list(pool, { limit: PAGE_SIZE, ...(cursor && { cursor }) });
  const buckets = page.objects.flatMap(({ name }) => parseBucketObjectName(name) ?? []);
  return { buckets, cursor: page.cursor };
}

export async function* listAllBuckets(listing: BucketScanOptions): AsyncGenerator<BucketName> {
  let cursor: BucketCursor | undefined;
  do {
    const page = await listBucketPage(listing, cursor);
    yield* page.buckets;
    cursor = page.cursor;
  } while (cursor !== undefined);
}

function tombstoneName(id: string): string {
  return `gone.${id}`;
}

export async function writeTombstone(
  { client, pool }: IndexPool,
  bucket: BucketName & Pick<BucketRecord, "id">,
): Promise<void> {
  const address = { pool, object: tombstoneName(bucket.id) };
  const attributes = new Map([[RECORD_ATTRIBUTE, utf8(bucketObjectName(bucket))]]);
  const result = await client.operate(address, [
    { type: "create", isExclusive: false },
    { type: "setAttributes", attributes },
  ]);
  if (result.type === "failed") throw failureToError(result.failure, address);
}

export async function isBucketDeleted(index: IndexPool, id: string): Promise<boolean> {
  const object = await readRecordAttribute(index, tombstoneName(id));
  if (object === undefined) return false;
  const stored = await readRecordAttribute(index, decodeUtf8(object));
  return stored === undefined || decode(bucketRecord, stored).id !== id;
}

/** Returns undefined if the object does not exist. */
async function readRecordAttribute({ client, pool }: IndexPool, object: string) {
  const address = { pool, object };
  const result = await client.operate(address, [{ type: "getAttributes" }]);
  if (result.type === "done") {
    const stored = attributesOf(result.results[0]).get(RECORD_ATTRIBUTE);
    return assertDefined(stored, `the record in ${object}`);
  }
  if (result.failure.code === "NOT_FOUND") return undefined;
  throw failureToError(result.failure, address);
}
