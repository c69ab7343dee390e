/**
 * The index of a bucket: which objects it has, and all that is known of them but the bytes of large ones. It is divided into
 * shards by ranges of keys, each an object of the index pool that decides by itself, in one transaction, what a write does.
 */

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
import { versioned } from "../../../wire/versioned.ts";
import { declareClass, shortText } from "../class-method.ts";
import { id, nothing, PAGE_MAX, position } from "./index-fields.ts";
import {
  indexedVersion,
  newPart,
  objectData,
  PARTS_MAX,
  shardHeader,
  shownVersion,
  startedUpload,
  storedDetails,
  stripes,
  uploadedPart,
  uploadFields,
  VERSIONING,
  versionDetails,
} from "./index-rows.ts";
import { maintenanceMethods } from "./maintenance-methods.ts";

export const KEY_SIZE_MAX = 1_024;
export const INLINE_BYTES_MAX = 64 << 10;
/** Maximum entity tags in one condition. */
export const ETAGS_MAX = 100;

/** Why a method refuses. */
export const INDEX_REFUSALS = {
  /** Nothing was done: look for the shard that has the key now. */
  ELSEWHERE: "another shard has the key",
  CLOSING: "the bucket is being deleted",
  /** Nothing was done: ask again soon. */
  BUSY: "the key is about to move to another shard",
  GONE: "there is no such shard",
  EXISTS: "there is such a shard",
  NO_KEY: "there is no such object",
  NO_VERSION: "there is no such version",
  NO_UPLOAD: "there is no such upload",
  NO_PART: "there is no such part, or another one by now",
  /** The collector was faster: what was written is gone. */
  NO_INTENT: "the stripes were given up",
  PRECONDITION: "a condition does not hold",
  /** Nothing was changed: reload, authorize again and retry. */
  CONFLICT: "the bucket settings or the object changed after the request was authorized",
  CLOCK_SKEW: "the clocks of the gateway and the OSD differ",
  NOT_EMPTY: "there are versions",
  TOO_SMALL: "a shard of one key cannot be split",
} as const;
export type IndexRefusal = keyof typeof INDEX_REFUSALS;

const key = shortText(KEY_SIZE_MAX);

const toKey = { bucket: id, key } as const;

/** Fields of every mutation that is visible to S3 clients. */
const mutationFields = {
  ...toKey,
  /** Generation of the bucket settings that the mutation was authorized against (invariant G1). */
  generation: u32,
  /** The bucket's versioning state in that generation. */
  versioning: oneOf(...VERSIONING),
  /** The gateway's wall clock when it sent the mutation. */
  gatewayMs: u53,
} as const;
const keyMutation = record(mutationFields);
export type KeyMutation = TypeOf<typeof keyMutation>;

/** Undefined: any. */
const etagCondition = record({ etags: optional(list(str, { max: ETAGS_MAX })) });

/** Of the current version, or of the one that is to be removed. */
const condition = record({
  ifMatch: optional(etagCondition),
  ifNoneMatch: optional(etagCondition),
  modifiedMs: optional(u53),
  size: optional(u53),
});
export type IndexCondition = TypeOf<typeof condition>;

const whichVersion = union({
  current: { id: 0, body: record({}) },
  null: { id: 1, body: record({}) },
  sequence: { id: 2, body: record({ sequence: u53 }) },
});
export type WhichVersion = TypeOf<typeof whichVersion>;

/** The position among its key's versions that makes a version eligible for expiration. */
const versionRole = union({
  current: { id: 0, body: record({}) },
  /** A delete marker that is the only version of its key. */
  loneMarker: { id: 1, body: record({}) },
  /** Replaced by the version `successor`, with at least `newerCount` newer noncurrent versions. */
  noncurrent: { id: 2, body: record({ successor: u53, newerCount: u32 }) },
});
export type VersionRole = TypeOf<typeof versionRole>;

/** The id of a version as clients see it, or what there is of one. */
const namedVersion = record({ sequence: u53, isNull: bool, isDeleteMarker: bool });
export type NamedVersion = TypeOf<typeof namedVersion>;

/** `isLarge`: the shard should be split. */
const made = versioned(1, record({ version: namedVersion, modifiedMs: u53, isLarge: bool }));

const page = {
  bucket: id,
  /** Where to begin (index-keys.ts). */
  from: position,
  prefix: key,
  /** Keys that have it behind the prefix are shown as one group, which ends with it. Empty: none are. */
  delimiter: key,
  limit: u32,
} as const;

/** Where to go on here; undefined: there is no more of that prefix in this shard. What there is from `to` on, the next one has. */
const pageEnd = { end: optional(position), to: optional(position), next: optional(id) } as const;

export const indexClass = declareClass("bucket-index", {
  /** Makes a shard. */
  create: {
    isMutation: true,
    input: versioned(1, record({ header: shardHeader })),
    output: nothing,
  },
  header: {
    isMutation: false,
    input: versioned(1, record({})),
    output: versioned(1, record({ header: shardHeader })),
  },
  /** What writes mean: said to every shard before it counts, and of two changes the later one wins (G1). Opens it if it was closed. */
  configure: {
    isMutation: true,
    input: versioned(1, record({ bucket: id, generation: u32, versioning: oneOf(...VERSIONING) })),
    output: nothing,
  },
  /** Refuses if there is any version, and whoever is so late that the shard was opened again. */
  close: {
    isMutation: true,
    input: versioned(1, record({ bucket: id, generation: u32 })),
    output: nothing,
  },

  get: {
    isMutation: false,
    input: versioned(1, record({ ...toKey, which: whichVersion })),
    output: versioned(
      1,
      record({ version: indexedVersion, isCurrent: bool, stored: optional(storedDetails) }),
    ),
  },
  /** A new version. Its stripes, if it has any, were announced by an intent, which ends here (G4). */
  put: {
    isMutation: true,
    input: versioned(
      1,
      record({
        ...mutationFields,
        shown: shownVersion,
        details: versionDetails,
        data: objectData,
        condition: optional(condition),
      }),
    ),
    output: made,
  },
  /** A version, or what is current: a bucket with versions gets a delete marker instead. Undefined: there was nothing. */
  remove: {
    isMutation: true,
    isFreeing: true,
    input: versioned(
      1,
      record({
        ...mutationFields,
        which: whichVersion,
        condition: optional(condition),
        /** Of the delete marker, if there will be one. */
        owner: str,
      }),
    ),
    output: versioned(1, record({ version: optional(namedVersion) })),
  },
  /** Replaces the access list, the tags, or both. */
  amend: {
    isMutation: true,
    input: versioned(
      1,
      record({
        ...mutationFields,
        sequence: u53,
        /** The ACL and tags that the change was authorized against. */
        expected: record({ acl: bytes, tags: bytes }),
        acl: optional(bytes),
        tags: optional(bytes),
      }),
    ),
    output: versioned(1, record({ version: namedVersion })),
  },
  list: {
    isMutation: false,
    input: versioned(1, record(page)),
    output: versioned(
      1,
      record({
        /** See listed-items.ts. */
        items: bytes,
        ...pageEnd,
      }),
    ),
  },
  listVersions: {
    isMutation: false,
    input: versioned(1, record(page)),
    output: versioned(
      1,
      record({
        items: list(
          union({
            group: { id: 0, body: record({ prefix: str }) },
            version: {
              id: 1,
              body: record({ key: str, version: indexedVersion, isCurrent: bool }),
            },
          }),
          { max: PAGE_MAX },
        ),
        ...pageEnd,
      }),
    ),
  },

  /** Stripes are going to be written. Who goes on for long says so again, also with more of them, before the collector looks. */
  intend: {
    isMutation: true,
    input: versioned(1, record({ ...toKey, stripes, isAgain: bool })),
    output: nothing,
  },
  beginUpload: {
    isMutation: true,
    input: versioned(1, record({ ...mutationFields, upload: id, ...uploadFields })),
    output: versioned(1, record({ createdMs: u53 })),
  },
  getUpload: {
    isMutation: false,
    input: versioned(1, record({ ...toKey, upload: id })),
    output: versioned(1, record({ upload: startedUpload })),
  },
  /** Ends the intent of its stripes, and replaces the part of that number. */
  putPart: {
    isMutation: true,
    input: versioned(1, record({ ...mutationFields, upload: id, number: u16, part: newPart })),
    output: versioned(1, record({ modifiedMs: u53 })),
  },
  listParts: {
    isMutation: false,
    input: versioned(1, record({ ...toKey, upload: id, after: u16, limit: u32 })),
    output: versioned(
      1,
      record({
        parts: list(record({ number: u16, uploaded: uploadedPart }), { max: PAGE_MAX }),
        isComplete: bool,
      }),
    ),
  },
  listUploads: {
    isMutation: false,
    input: versioned(1, record(page)),
    output: versioned(
      1,
      record({
        items: list(
          union({
            group: { id: 0, body: record({ prefix: str }) },
            upload: { id: 1, body: record({ key: str, upload: id, started: startedUpload }) },
          }),
          { max: PAGE_MAX },
        ),
        ...pageEnd,
      }),
    ),
  },
  /** Makes a version of parts, which must still be those that the caller saw. The others go, as does the upload. */
  completeUpload: {
    isMutation: true,
    input: versioned(
      1,
      record({
        ...mutationFields,
        upload: id,
        parts: list(record({ number: u16, stripes: str }), { max: PARTS_MAX }),
        shown: shownVersion,
        details: versionDetails,
        condition: optional(condition),
      }),
    ),
    output: made,
  },
  abortUpload: {
    isMutation: true,
    isFreeing: true,
    input: versioned(1, record({ ...mutationFields, upload: id })),
    output: nothing,
  },

  /** Lifecycle expiration. In a versioned bucket, a current version gets a delete marker. */
  expireVersion: {
    isMutation: true,
    isFreeing: true,
    input: versioned(
      1,
      record({
        ...mutationFields,
        sequence: u53,
        role: versionRole,
        /** The tags that the rules were evaluated with, if any rule filters by tag. */
        tags: optional(bytes),
        /** Owner of the new delete marker. */
        owner: str,
      }),
    ),
    output: nothing,
  },
  /** Like `abortUpload`, but refused if the clocks of the gateway and the OSD differ. */
  expireUpload: {
    isMutation: true,
    isFreeing: true,
    input: versioned(1, record({ ...mutationFields, upload: id })),
    output: nothing,
  },

  ...maintenanceMethods,
});
