/**
 * Bucket metadata objects in the index pool.
 *
 *   bucket.[<tenant>/]<name>   attribute "bucket": the BucketRecord; one omap entry per setting
 *   buckets.<owner>            one omap entry per bucket of that user (see OwnedBuckets)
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
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { VERSIONING } from "../../client/class/bucket-index/index-values.ts";
import { call } from "../../client/class/class-method.ts";
import type { Subject } from "../../client/damage.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { decodeUtf8, EMPTY_BYTES, successorOf, utf8 } from "../../cluster/base/bytes.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import {
  decode,
  encode,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { extendedRecord, versioned } from "../../cluster/wire/versioned.ts";
import { tenantOf } from "../users/user.ts";
import { markStep } from "./marks.ts";
import {
  attributesOf,
  type IndexPool,
  listOmapEntries,
  omapEntriesOf,
  operateIfExists,
  operateIfMatches,
  operateOrThrow,
} from "./operation.ts";

export const RECORD_ATTRIBUTE = "bucket";
const MAX_TRACKED_SETTINGS = 64;

export const bucketRecord = extendedRecord(
  {
    id: str,
    /** A user ID. */
    owner: str,
    createdMs: u53,
    versioning: oneOf(...VERSIONING),
    /** Incremented by every change to the record or a setting, and copied to the index shards. */
    generation: u32,
    /** Set while the bucket is being deleted. */
    closing: optional(record({ startedAtMs: u53 })),
  },
  /** When each of TRACKED_SETTINGS last changed, if that is known (invariant H18). */
  { changedMs: optional(map(str, u53, { max: MAX_TRACKED_SETTINGS })) },
  /** The generation at which the bucket was last brought back after a deletion. */
  { revivedGeneration: optional(u32) },
);
export type BucketRecord = TypeOf<typeof bucketRecord>;

/** The ID that clients see. A revival changes it, so that a stalled deletion stops (invariant G58). */
export function publicIdOf(record: Pick<BucketRecord, "id" | "revivedGeneration">): string {
  const { id, revivedGeneration } = record;
  return revivedGeneration === undefined ? id : `${id}-${revivedGeneration}`;
}

export const BUCKET_SETTINGS = [
  "acl",
  "cors",
  "encryption",
  "grants",
  "history",
  "import",
  "lifecycle",
  "notification",
  "objectLock",
  "ownership",
  "policy",
  "publicAccessBlock",
  "quota",
  "replication",
  "site",
  "storageClass",
  "swift",
  "tags",
  "website",
] as const;
export type BucketSetting = (typeof BUCKET_SETTINGS)[number];

export interface BucketName {
  /** Each tenant has its own bucket namespace. "" is the namespace of users without a tenant. */
  readonly tenant: string;
  readonly name: string;
}

/** The result is unambiguous because tenant and bucket names contain no slash. */
export function qualifiedName({ tenant, name }: BucketName, separator = "/"): string {
  return tenant === "" ? name : tenant + separator + name;
}

export const BUCKET_OBJECT_PREFIX = "bucket.";

export function bucketObjectName(name: BucketName): string {
  return BUCKET_OBJECT_PREFIX + qualifiedName(name);
}

export function bucketSubject(name: BucketName): Subject {
  return { kind: "bucket", name: qualifiedName(name) };
}

/** Returns undefined if the object is not a bucket object. */
export function parseBucketObjectName(object: string): BucketName | undefined {
  const [, tenant = "", name] = /^bucket\.(?:([^/]*)\/)?([^/]+)$/.exec(object) ?? [];
  return name === undefined ? undefined : { tenant, name };
}

export interface StoredBucket extends BucketName, BucketRecord {
  readonly settings: ReadonlyMap<BucketSetting, Uint8Array>;
}

export interface NewBucket extends BucketName {
  readonly author?: string | undefined;
  readonly owner: string;
  /** The owner's bucket limit. */
  readonly bucketsMax: number;
  readonly settings: ReadonlyMap<BucketSetting, Uint8Array>;
  readonly declinesHistory?: boolean;
}

/** Returns undefined if the object does not exist. Only the catalog knows whether it should. */
export async function readBucket(
  { client, pool }: IndexPool,
  { tenant, name }: BucketName,
  object = bucketObjectName({ tenant, name }),
): Promise<StoredBucket | undefined> {
  const address = { pool, object };
  const results = await operateIfExists(client, address, [
    { type: "getAttributes" },
    { type: "getOmapValues", keys: BUCKET_SETTINGS.map(utf8) },
  ]);
  if (results === undefined) return undefined;
  const [attributes, entries] = results;
  const stored = attributesOf(attributes).get(RECORD_ATTRIBUTE);
  // A missing record fails to decode, like a malformed one. An assertion would end the gateway.
  const fields = decode(bucketRecord, stored ?? EMPTY_BYTES);
  const settings = new Map(
    omapEntriesOf(entries).map(({ key, value }) => [decodeUtf8(key) as BucketSetting, value]),
  );
  return { tenant, name, ...fields, settings };
}

/** The steps that create a bucket object. They fail with EXISTS if the name is taken. */
export function createBucketSteps(bucket: Omit<StoredBucket, keyof BucketName>): ObjectStep[] {
  const entries = [...bucket.settings].map(([setting, value]) => ({ key: utf8(setting), value }));
  const attributes = new Map([[RECORD_ATTRIBUTE, encode(bucketRecord, bucket)]]);
  return [
    { type: "create", isExclusive: true },
    { type: "setAttributes", attributes },
    { type: "setOmapValues", entries },
    markStep("usage"),
    markStep("catalog"),
    ...settingMarkSteps(bucket),
  ];
}

/** Sets the marks of the jobs that a bucket's settings may need, and clears the others. */
export function settingMarkSteps({ settings }: Pick<StoredBucket, "settings">): ObjectStep[] {
  const hasRules = settings.has("lifecycle");
  return [
    markStep("lifecycle", hasRules),
    markStep("replication", settings.has("replication")),
    markStep("transitions", hasRules || settings.has("storageClass")),
    ...(settings.has("history") ? [markStep("history")] : []),
  ];
}

/** Name of the object that lists a user's buckets. */
export function ownerObjectName(owner: string): string {
  return `buckets.${owner}`;
}

/** Returns the owner, or undefined if the object is not a list of buckets. */
export function parseOwnerObjectName(object: string): string | undefined {
  return /^buckets\.(.+)$/.exec(object)?.[1];
}

export const ownedBucket = versioned(
  1,
  record({
    id: str,
    createdMs: u53,
    /** While a creation or deletion is pending, readers must check the bucket record. */
    state: oneOf("confirmed", "pending"),
  }),
);
export type OwnedBucket = TypeOf<typeof ownedBucket>;

/** Updates the xattrs that jobs keep on a bucket. Returns false if the bucket has changed or is gone. */
export async function annotateBucket(
  { client, pool }: IndexPool,
  bucket: StoredBucket & { readonly object?: string },
  ...steps: readonly ObjectStep[]
): Promise<boolean> {
  const address = { pool, object: bucket.object ?? bucketObjectName(bucket) };
  const value = encode(bucketRecord, bucket);
  const compare = { type: "compareAttribute", name: RECORD_ATTRIBUTE, value } as const;
  return await operateIfMatches(client, address, [compare, ...steps]);
}

export function toSettingStep(setting: BucketSetting, value: Uint8Array | undefined): ObjectStep {
  const key = utf8(setting);
  if (value === undefined) return { type: "removeOmapKeys", keys: [key] };
  // On a full cluster, an operator must be able to stop its writer, expire data, or move away.
  if (["grants", "history", "quota", "lifecycle", "replication", "site"].includes(setting))
    return call(indexClass.setRowEvenIfFull, { key, value });
  return { type: "setOmapValues", entries: [{ key, value }] };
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
  await operateOrThrow(client, address, [
    { type: "create", isExclusive: false },
    { type: "setAttributes", attributes },
    markStep("maintenance"),
  ]);
}

export async function isBucketDeleted(index: IndexPool, id: string): Promise<boolean> {
  const object = await readRecordAttribute(index, tombstoneName(id));
  if (object === undefined) return false;
  const stored = await readRecordAttribute(index, decodeUtf8(object));
  return stored === undefined || decode(bucketRecord, stored).id !== id;
}

/** Returns undefined if the object does not exist. */
async function readRecordAttribute({ client, pool }: IndexPool, object: string) {
  const results = await operateIfExists(client, { pool, object }, [{ type: "getAttributes" }]);
  if (results === undefined) return undefined;
  return assertDefined(attributesOf(results[0]).get(RECORD_ATTRIBUTE), `the record in ${object}`);
}

/**
 * The list of each user's buckets, used by ListBuckets and quotas (RGW's `<user>.buckets` object).
 *
 * The list cannot be updated atomically with the bucket record, and a gateway can crash between the
 * two writes. An entry is therefore marked pending before its bucket is created or deleted.
 * Afterwards it is checked against the record, and either confirmed or removed.
 */
export class OwnedBuckets {
  readonly #options: IndexPool;

  constructor(options: IndexPool) {
    this.#options = options;
  }

  /** Yields the entries in name order, starting after `after`. */
  async *list(owner: string, after = ""): AsyncGenerator<BucketName & OwnedBucket> {
    const { client, pool } = this.#options;
    const address = { pool, object: ownerObjectName(owner) };
    const tenant = tenantOf(owner);
    const from = successorOf(utf8(after));
    for await (const { key, value } of listOmapEntries(client, address, { from })) {
      yield { tenant, name: decodeUtf8(key), ...decode(ownedBucket, value) };
    }
  }

  async markPending(owner: string, name: string, { id, createdMs }: BucketRecord): Promise<void> {
    const { client, pool } = this.#options;
    const address = { pool, object: ownerObjectName(owner) };
    const value = encode(ownedBucket, { id, createdMs, state: "pending" });
    await operateOrThrow(client, address, [
      { type: "create", isExclusive: false },
      { type: "setOmapValues", entries: [{ key: utf8(name), value }] },
    ]);
  }

  /** Like `markPending`, but also works on a full cluster. */
  async markDeleting({ owner, name, id, createdMs }: BucketName & BucketRecord): Promise<void> {
    const { client, pool } = this.#options;
    const address = { pool, object: ownerObjectName(owner) };
    const value = encode(ownedBucket, { id, createdMs, state: "pending" });
    await operateOrThrow(client, address, [
      { type: "create", isExclusive: false },
      call(indexClass.setRowEvenIfFull, { key: utf8(name), value }),
    ]);
  }

  /**
   * Makes the entry match the bucket record, and returns whether `owner` owns the bucket. `id` is
   * the bucket ID that the caller marked as pending.
   */
  async reconcile(
    owner: string,
    { name, id }: Pick<BucketName & BucketRecord, "name" | "id">,
    find: () => Promise<BucketRecord | undefined>,
  ): Promise<boolean> {
    for (let pendingId = id; ;) {
      const entry = await this.#readEntry(owner, name);
      const bucket = await find();
      const isOwned = bucket?.owner === owner;
      if (isOwned && entry?.id !== bucket.id) {
        // Write the entry, then read the record again. A concurrent deletion removes the record
        // before the entry, so either it removes this entry or the next read finds no record.
        await this.markPending(owner, name, bucket);
        pendingId = bucket.id;
        continue;
      }
      // A concurrent creation or deletion of this name will reconcile the entry itself.
      if (entry?.id !== pendingId || bucket?.closing !== undefined) return isOwned;
      if (await this.#replace(owner, name, entry, isOwned ? "confirmed" : undefined))
        return isOwned;
    }
  }

  async #readEntry(owner: string, name: string): Promise<OwnedBucket | undefined> {
    const { client, pool } = this.#options;
    const address = { pool, object: ownerObjectName(owner) };
    const result = await operateOrThrow(client, address, [
      { type: "getOmapValues", keys: [utf8(name)] },
    ]);
    const [found] = omapEntriesOf(result.results[0]);
    return found && decode(ownedBucket, found.value);
  }

  /** Compare-and-swap. Returns false if the stored entry differs from `entry`. */
  async #replace(
    owner: string,
    name: string,
    entry: OwnedBucket,
    state: "confirmed" | undefined,
  ): Promise<boolean> {
    const { client, pool } = this.#options;
    const address = { pool, object: ownerObjectName(owner) };
    const key = utf8(name);
    return await operateIfMatches(client, address, [
      { type: "compareOmapValue", key, value: encode(ownedBucket, entry) },
      state === undefined
        ? { type: "removeOmapKeys", keys: [key] }
        : {
            type: "setOmapValues",
            entries: [{ key, value: encode(ownedBucket, { ...entry, state }) }],
          },
    ]);
  }
}
