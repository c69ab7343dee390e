/** What the rows of a bucket's index hold. Of headers, tags and access lists the OSDs know no more than that they are bytes. */
import {
  bool,
  bytes,
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u16,
  u32,
  u53,
  union,
} from "../../../wire/codec.ts";

/** Objects that are too large for the index are in pieces of this size, each an object of the data pool: `<id>.0`, `<id>.1` ... */
export const STRIPE_BYTES = 4 << 20;
export const PARTS_MAX = 10_000;

/** So many stripes under one id. No id is used twice. */
export const stripes = record({ id: str, count: u32 });
export type Stripes = TypeOf<typeof stripes>;

export function stripeCount(size: number): number {
  return Math.ceil(size / STRIPE_BYTES);
}

/** What an object is made of, from its beginning. `part` is its number in an upload in parts, else 0. */
export const segment = record({ stripes: str, size: u53, part: u16 });
export type Segment = TypeOf<typeof segment>;

export const objectData = union({
  inline: { id: 0, body: record({ bytes }) },
  striped: { id: 1, body: record({ segments: list(segment, { max: PARTS_MAX }) }) },
});
export type ObjectData = TypeOf<typeof objectData>;

/** What listings show of a version, besides what the index knows itself. */
export const shownVersion = record({
  size: u53,
  /** Without quotes. */
  etag: str,
  /** A user's id. */
  owner: str,
  storageClass: str,
  /** What listings say of its checksum; empty if it has none. */
  checksum: str,
});
export type ShownVersion = TypeOf<typeof shownVersion>;

export const indexedVersion = record({
  shown: shownVersion,
  /** A later version of a key has a larger one. */
  sequence: u53,
  modifiedMs: u53,
  /** Made while the bucket kept no versions. A key has one such version at most, whose id is "null". */
  isNull: bool,
  isDeleteMarker: bool,
  isStriped: bool,
  /** Of the row with its details. */
  detailsSize: u32,
});
export type IndexedVersion = TypeOf<typeof indexedVersion>;

/** The current version of a key, and what else there is. */
export const keyEntry = record({
  version: indexedVersion,
  olderCount: u53,
  /** Of the null version, if it is one of the older ones. */
  nullSequence: optional(u53),
});
export type KeyEntry = TypeOf<typeof keyEntry>;

/** Written whole by whoever makes the version; tags and the access list can be replaced later. */
export const versionDetails = record({ about: bytes, acl: bytes, tags: bytes });
export type VersionDetails = TypeOf<typeof versionDetails>;

/** A delete marker has neither details nor data. */
export const storedDetails = record({ details: versionDetails, data: objectData });
export type StoredDetails = TypeOf<typeof storedDetails>;

export const uploadFields = {
  owner: str,
  storageClass: str,
  /** What the object is to have. */
  details: versionDetails,
} as const;
export const startedUpload = record({ ...uploadFields, createdMs: u53 });
export type StartedUpload = TypeOf<typeof startedUpload>;

export const newPart = record({
  size: u53,
  etag: str,
  /** Of its checksum no more is known here than that it is bytes. */
  checksum: bytes,
  stripes: str,
});
export type NewPart = TypeOf<typeof newPart>;
const uploadedFields = { part: newPart, modifiedMs: u53 } as const;
export const uploadedPart = record(uploadedFields);
export type UploadedPart = TypeOf<typeof uploadedPart>;
/** Builds that did not count parts have left some that are in no shard's counters. */
export const storedPart = record({ ...uploadedFields, isCounted: bool });
export type StoredPart = TypeOf<typeof storedPart>;

export const intent = record({ count: u32, sinceMs: u53 });
export type Intent = TypeOf<typeof intent>;

const deferredFields = {
  stripes: list(stripes, { max: PARTS_MAX }),
  sinceMs: u53,
  /** Whoever wrote them may still be doing so: they are deleted once more an hour later. */
  repeats: bool,
} as const;
export const deferredDeleteV1 = record(deferredFields);
/** `bytes` is the size of the stripes, or an upper bound if their upload never finished. */
export const deferredDelete = record({ ...deferredFields, bytes: u53 });
export type DeferredDelete = TypeOf<typeof deferredDelete>;

export const VERSIONING = ["off", "enabled", "suspended"] as const;
export type IndexVersioning = (typeof VERSIONING)[number];

/** What of a shard a split moves, and what quotas count. */
export const shardCounts = record({
  /** With at least one version. */
  keys: u53,
  /** Versions that are no delete markers. */
  objects: u53,
  /** Of their data, and of the parts of unfinished uploads. */
  bytes: u53,
  rows: u53,
  rowBytes: u53,
});
export type ShardCounts = TypeOf<typeof shardCounts>;

export const NO_COUNTS: ShardCounts = { keys: 0, objects: 0, bytes: 0, rows: 0, rowBytes: 0 };

/** The upper part of a shard is on its way to another one (G3). */
const shardSplit = record({
  token: str,
  /** Keys from here on move, to that shard. */
  at: bytes,
  target: str,
  /** Frozen: they cannot change any more. */
  isFrozen: bool,
  sinceMs: u53,
  /** Rows that were changed since, each as often as it was. */
  changes: u32,
});

/** An attribute of the shard's object. Every method looks at it first: only shards say who has a key (G3). */
export const shardHeader = record({
  /** The bucket's id. */
  bucket: str,
  /** Of the settings that change what a write means, and of whether it is closing. */
  generation: u32,
  versioning: oneOf(...VERSIONING),
  /** `filling`: another shard gives it its rows. `closing`: the bucket is being deleted. */
  state: oneOf("open", "filling", "closing"),
  /** Who fills it. */
  token: str,
  from: bytes,
  /** Undefined: it has all keys from `from` on. */
  to: optional(bytes),
  /** The shard behind it. */
  next: optional(str),
  /** The last that was given to a version or a row. */
  sequence: u53,
  counts: shardCounts,
  split: optional(shardSplit),
});
export type ShardHeader = TypeOf<typeof shardHeader>;
