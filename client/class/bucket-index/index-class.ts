/**
 * Declaration of the bucket index class (see osd/class/bucket-index). The index holds a bucket's
 * object metadata and the data of small objects. It is sharded by key range; each shard is an
 * object in the index pool and commits a write in a single transaction.
 *
 * An intent is the record of an upload whose stripes (data objects) are not committed yet. A
 * deferred delete is an entry in the GC queue.
 */
import {
  bool,
  bytes,
  list,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u16,
  u32,
  u53,
  union,
} from "../../../cluster/wire/codec.ts";
import { extendedRecord } from "../../../cluster/wire/versioned.ts";
import { boundedString, cleanup, declareClass, mutation, query } from "../class-method.ts";
import { historySignatures } from "./history-class.ts";
import {
  backlog,
  id,
  indexedVersion,
  MAX_PAGE_ITEMS,
  MAX_PARTS,
  newEvent,
  newPart,
  objectData,
  objectLock,
  outcomeFields,
  pendingFields,
  position,
  retainedCounts,
  retention,
  shardCounts,
  shardHeader,
  shardReplication,
  shardStamp,
  startedUpload,
  storedDetails,
  storedEvent,
  stripes,
  uploadedPart,
  uploadFields,
  VERSIONING,
  versionDetails,
  versionExtras,
  versionSummary,
  webhookRef,
} from "./index-values.ts";
import { MAX_MOVED_SEGMENTS, relocationSignatures } from "./relocation-class.ts";
import { historyUsageFields, usage } from "./usage-ledger.ts";
import { MAX_VERSION_ID_LENGTH } from "./version-id.ts";

const splitFields = { bucket: id, token: id } as const;
/** An entry that a split copies. `value` is undefined if the entry was deleted. */
const movedEntry = record({ key: bytes, value: optional(bytes) });

const pendingDelete = record({
  omapKey: bytes,
  stripes: list(stripes, { max: MAX_PARTS }),
  bytes: u53,
});
const detachedFields = {
  key: str,
  version: indexedVersion,
  stored: optional(storedDetails),
} as const;
const omapKeys = list(bytes, { max: MAX_PAGE_ITEMS });
/** Pages through entries at least `ageMs` old by the OSD's clock. `from` is the last `cursor`. */
const agePageFields = { from: optional(bytes), limit: u32, ageMs: u53 } as const;

/** The marks that a shard can derive from its contents. */
export const SHARD_MARKS = [
  "maintenance",
  "intents",
  "deletes",
  "events",
  "expiry",
  "uploads",
  "pending",
] as const;

/** The methods for shard splits and garbage collection. */
const maintenanceMethods = {
  // Splitting a shard: see osd/class/bucket-index/splitting.ts.
  /**
   * `triggerKey` is the key whose write made the shard too large. The moving range is frozen
   * immediately if it has only a few entries.
   */
  beginSplit: mutation(
    { ...splitFields, target: id, triggerKey: str },
    { at: position, isFrozen: bool },
  ),
  /** Returns a page of the entries that move to the new shard. */
  readMoving: query(
    { ...splitFields, after: optional(bytes) },
    {
      entries: list(record({ key: bytes, value: bytes }), { max: MAX_PAGE_ITEMS }),
      after: optional(bytes),
    },
  ),
  /** Returns a page of the entries changed during the split, after change number `after`. */
  readChanged: query(
    { ...splitFields, after: u32 },
    { entries: list(movedEntry, { max: MAX_PAGE_ITEMS }), lastChange: u32, remaining: u32 },
  ),
  /** Writes copied entries to the new shard. Keys must be unique within one call. */
  fill: mutation({ ...splitFields, entries: list(movedEntry, { max: MAX_PAGE_ITEMS }) }, {}),
  /** Blocks writes to the moving range. */
  freeze: mutation(splitFields, {}),
  /** Commits the split. `moved` is what the source subtracts from its counters. */
  closeSplit: mutation(
    extendedRecord(
      { ...splitFields, moved: shardCounts, movedBacklog: optional(backlog) },
      { movedRetained: optional(retainedCounts) },
    ),
    { sequence: u53 },
  ),
  /** Activates the new shard. */
  openFilled: mutation({ ...splitFields, sequence: u53 }, {}),
  /** If this returns `isAborted`, the split can never commit and the new shard was never used. */
  abortSplit: mutation(splitFields, { isAborted: bool }),
  /** Disables a detached shard or an unopened split target, but keeps its entries. */
  retire: cleanup({ bucket: id }, {}),
  /** Deletes some of the entries that have moved to the new shard. */
  trim: cleanup({ bucket: id }, { isDone: bool }),

  /** Sets or clears a mark according to the shard's contents (invariant G25). */
  refreshMark: cleanup({ bucket: id, mark: oneOf(...SHARD_MARKS) }, {}),
  /** Tells the shard that the usage ledger reflects a header with these fields. */
  confirmUsage: cleanup(
    extendedRecord({ state: str, to: optional(position), counts: usage }, historyUsageFields),
    {},
  ),

  // Merging an empty shard: see osd/class/bucket-index/sealing.ts.
  /** Permanently takes an empty shard out of service, and returns its final header. */
  seal: cleanup({ bucket: id, isBucketDeleted: bool }, { header: shardHeader }),
  /** Takes over the range of the next shard, `object`, which is sealed. */
  absorb: cleanup({ bucket: id, object: id, header: shardHeader }, {}),

  /** Lists old write intents, whose gateways may have crashed (invariant G4). */
  oldIntents: query(
    { bucket: id, ...agePageFields },
    { intents: omapKeys, postdated: omapKeys, cursor: optional(bytes) },
  ),
  /** Turns intents into deferred deletes. Their writes can no longer commit. */
  abandon: cleanup(
    { bucket: id, intents: omapKeys },
    { deletes: list(pendingDelete, { max: MAX_PAGE_ITEMS }) },
  ),
  /** Aborts up to `limit` multipart uploads of a bucket that is being deleted. */
  abandonUploads: cleanup({ bucket: id, limit: u32 }, { isDone: bool }),
  /** Removes an empty shard of a deleted bucket, or a sealed shard that has been absorbed. */
  discard: cleanup({ bucket: id }, { next: optional(id) }),
  /** Lists deferred deletes that are at least `ageMs` old (invariant G7). */
  oldDeletes: query(
    { bucket: id, ...agePageFields },
    {
      deletes: list(pendingDelete, { max: MAX_PAGE_ITEMS }),
      postdated: omapKeys,
      cursor: optional(bytes),
    },
  ),
  /** Sets the timestamps of `postdated` entries, which a fast clock has written, to the present. */
  resetAges: cleanup({ bucket: id, kind: oneOf("intents", "deletes"), entries: omapKeys }, {}),
  /** Returns the time by which the OSDs measure ages (invariant G20). Works on any object. */
  clusterTime: query({}, { wallMs: u53, earliestMs: u53 }),
  /**
   * Sets an omap entry even if the OSD is full. Used for bookkeeping that is needed to free space:
   * the records that protect long-running reads from garbage collection, and the owner's entry for
   * a bucket that is being deleted. Also used to disable or enable a master key.
   */
  setRowEvenIfFull: cleanup({ key: bytes, value: bytes }, {}),
  /** Completes deferred deletes after their stripes have been removed. */
  deleted: cleanup({ bucket: id, deletes: omapKeys }, {}),
} as const;

export const MAX_KEY_SIZE = 1_024;
/** Limit for new objects. Earlier builds stored up to 64 KiB inline. */
export const MAX_INLINE_BYTES = 16 << 10;
/** Maximum stripe IDs per reservation. A list of them must fit in the 64 KiB of a write's result. */
export const MAX_RESERVED_IDS = 1_000;
/** Age at which a reserved stripe can no longer commit. OSDs recognize retries for as long (O4). */
export const RESERVATION_EXPIRY_MS = 10 * 60_000;
/** Maximum entity tags in one condition. */
export const MAX_ETAGS = 100;
/** Maximum outcomes in one call of `settlePending`. */
export const MAX_OUTCOMES = 200;

/** The error codes of the methods, with their messages. */
export const INDEX_ERRORS = {
  /** Nothing was changed: find the shard that now owns the key and retry. */
  ELSEWHERE: "the key belongs to another shard",
  CLOSING: "the bucket is being deleted",
  /** Nothing was changed: retry shortly. */
  BUSY: "the shard is being split or reconfigured",
  GONE: "no such shard",
  EXISTS: "shard already exists",
  NO_KEY: "no such object",
  NO_VERSION: "no such version",
  NO_UPLOAD: "no such multipart upload",
  NO_PART: "part does not exist or was replaced",
  /** The garbage collector abandoned the write, and its stripes will be deleted. */
  NO_INTENT: "write intent expired",
  PRECONDITION: "precondition failed",
  DUPLICATE: "another attempt of this request wrote the current version",
  /** Nothing was changed: reload, authorize again and retry. */
  CONFLICT: "the bucket settings or the object changed after the request was authorized",
  CLOCK_SKEW: "the OSDs' clocks do not confirm the gateway's time",
  LOCKED: "the version is protected by object lock",
  BAD_COPY: "cannot store the copied version",
  NOT_EMPTY: "shard is not empty",
  TOO_SMALL: "cannot split a shard with fewer than two keys",
} as const;
export type IndexErrorCode = keyof typeof INDEX_ERRORS;

const key = boundedString(MAX_KEY_SIZE);

const keyFields = { bucket: id, key } as const;

const settingFields = {
  /** Generation of the bucket settings that the call was authorized against (invariant G1). */
  generation: u32,
  versioning: oneOf(...VERSIONING),
  replication: optional(shardReplication),
} as const;

/** Fields of every mutation that is visible to S3 clients. */
const mutationFields = {
  ...keyFields,
  ...settingFields,
  /** Makes the ID of a new version globally unique. Set if versioning is enabled. */
  idSuffix: optional(id),
  /** The gateway's wall clock when it sent the mutation. */
  gatewayTimeMs: u53,
} as const;
const keyMutation = record(mutationFields);
export type KeyMutation = TypeOf<typeof keyMutation>;

/** Undefined `etags` means "*". */
const etagCondition = record({ etags: optional(list(str, { max: MAX_ETAGS })) });

/** Preconditions on the current version, or on the version being deleted. */
const condition = record({
  ifMatch: optional(etagCondition),
  ifNoneMatch: optional(etagCondition),
  modifiedAtMs: optional(u53),
  size: optional(u53),
});
export type IndexCondition = TypeOf<typeof condition>;

/** The version that a write inherits its ACL and tags from. It must be current and still have them. */
const predecessor = record({ sequence: u53, acl: bytes, tags: bytes });
export type Predecessor = TypeOf<typeof predecessor>;

const versionSelector = union({
  current: { id: 0, body: record({}) },
  null: { id: 1, body: record({}) },
  sequence: { id: 2, body: record({ sequence: u53 }) },
  id: { id: 3, body: record({ id: boundedString(MAX_VERSION_ID_LENGTH) }) },
});
export type VersionSelector = TypeOf<typeof versionSelector>;

/** The state that a version must still be in for its expiration to apply. */
const versionRole = union({
  current: { id: 0, body: record({}) },
  /** A delete marker that is the only version of its key. */
  loneMarker: { id: 1, body: record({}) },
  /** Replaced by the version `successor`, with at least `newerCount` newer noncurrent versions. */
  noncurrent: { id: 2, body: record({ successor: u53, newerCount: u32 }) },
});
export type VersionRole = TypeOf<typeof versionRole>;

/** The fields from which the gateway derives an S3 version ID. */
const versionRef = record({ sequence: u53, isNull: bool, isDeleteMarker: bool, id: optional(str) });
export type VersionRef = TypeOf<typeof versionRef>;

/** "due" if the shard is too large, and "overdue" if it is several times too large. */
const splitNeed = oneOf("none", "due", "overdue");
export type SplitNeed = TypeOf<typeof splitNeed>;

/** `isExisting` is set if a copy was not stored, because `version` is the same or supersedes it. */
const writeResult = {
  version: versionRef,
  isExisting: bool,
  modifiedAtMs: u53,
  splitNeed,
} as const;

const pageFields = {
  bucket: id,
  /** The position at which the page starts (index-keys.ts). */
  from: position,
  prefix: key,
  /** Keys that contain it after the prefix are rolled up into a common prefix. May be empty. */
  delimiter: key,
  limit: u32,
} as const;

/**
 * `end` is where the next page starts in this shard, or undefined if the shard has no more matching
 * keys. Keys from `to` onwards are in the shard `next`.
 */
const pageEndFields = {
  end: optional(position),
  to: optional(position),
  next: optional(id),
} as const;

const commonPrefix = { id: 0, body: record({ prefix: str }) } as const;
const listedVersion = record({ key: str, version: indexedVersion, isCurrent: bool });
const versionItems = list(union({ commonPrefix, version: { id: 1, body: listedVersion } }), {
  max: MAX_PAGE_ITEMS,
});
const uploadItems = list(
  union({
    commonPrefix,
    upload: { id: 1, body: record({ key: str, upload: id, record: startedUpload }) },
  }),
  { max: MAX_PAGE_ITEMS },
);

/** The identity of a version that is copied from another server (invariant X33). */
const copiedVersion = record({
  /** The version ID, or "null". */
  id: str,
  modifiedAtMs: u53,
  /** Set by replication between Kelp clusters. An import sends a key's versions oldest first. */
  sequence: optional(u53),
  revision: optional(u53),
  /** Without `sequence`, the copy goes below versions newer than this. Defaults to `modifiedAtMs`. */
  orderTimeMs: optional(u53),
});
export type CopiedVersion = TypeOf<typeof copiedVersion>;

/** The notification to record if the mutation changes anything (invariant G17). */
const eventFields = { event: optional(newEvent) } as const;
const newVersionFields = {
  summary: versionSummary,
  details: versionDetails,
  extras: optional(versionExtras),
  /** Set if the retention date was computed from the gateway's clock. */
  hasDefaultRetention: optional(bool),
  copy: optional(copiedVersion),
  ...eventFields,
} as const;

/** Fields of a mutation of an existing version. */
const amendFields = {
  ...mutationFields,
  sequence: u53,
  /** The ACL and tags that the change was authorized against. */
  expected: record({ acl: bytes, tags: bytes }),
} as const;

/** Reserved stripes that may be unreferenced, and where the search for references continues. */
const candidateFields = {
  candidates: list(record({ stripes: id, size: u32 }), { max: MAX_RESERVED_IDS }),
  from: optional(bytes),
} as const;

const lockChange = union({
  retention: { id: 0, body: record({ retention: optional(retention), bypassesGovernance: bool }) },
  legalHold: { id: 1, body: record({ hasLegalHold: bool }) },
});
export type LockChange = TypeOf<typeof lockChange>;

/** The methods for delivering bucket notifications. `webhook` is a webhook's ID. */
const eventMethods = {
  /** Lists the undelivered events of all keys. `from` is the last `cursor`. */
  listEvents: query(
    { bucket: id, from: optional(bytes), limit: u32 },
    {
      events: list(record({ key: str, webhook: webhookRef, timeMs: u53 }), { max: MAX_PAGE_ITEMS }),
      cursor: optional(bytes),
    },
  ),
  /** Returns the oldest undelivered events of a key, in order. */
  readEvents: query(
    { ...keyFields, webhook: id, limit: u32 },
    { events: list(storedEvent, { max: MAX_PAGE_ITEMS }), isComplete: bool },
  ),
  removeEvents: cleanup(
    { ...keyFields, webhook: id, sequences: list(u53, { max: MAX_PAGE_ITEMS }) },
    {},
  ),
} as const;

const pendingVersion = record({ key: str, sequence: u53, ...pendingFields });
export type PendingVersion = TypeOf<typeof pendingVersion>;
/** `revision` is the one that was sent. An empty receipt removes the stored one. */
const pendingOutcome = record({ key, sequence: u53, revision: u53, ...outcomeFields });
export type PendingOutcome = TypeOf<typeof pendingOutcome>;

/** See copies.ts and pending.ts in osd/class/bucket-index. */
const replicationMethods = {
  updateCopy: mutation(
    {
      ...mutationFields,
      sequence: u53,
      revision: optional(u53),
      tags: bytes,
      lock: optional(objectLock),
      clearsExpiry: bool,
    },
    {},
  ),
  /**
   * Moves a version up in its key's order (invariant X44). A copy moves to `to`; otherwise the version
   * must be current, and moves at least that far.
   */
  raiseVersion: cleanup({ ...mutationFields, sequence: u53, to: u53, isCopy: bool }, {}),
  listPending: query(
    { bucket: id, ...settingFields, from: position, until: optional(position), limit: u32 },
    { items: list(pendingVersion, { max: MAX_PAGE_ITEMS }), needsBackfill: bool, ...pageEndFields },
  ),
  /** Queues a page of versions for the current epoch, or dequeues them if there is none. */
  backfillPending: cleanup({ bucket: id, ...settingFields, at: position }, {}),
  /** Applies outcomes until one belongs to another shard. `key` is that of the first. */
  settlePending: cleanup(
    { ...keyFields, epoch: id, outcomes: list(pendingOutcome, { max: MAX_OUTCOMES }) },
    { count: u32 },
  ),
} as const;

export const indexClass = declareClass("bucket-index", {
  /** Creates a shard. */
  create: mutation({ header: shardHeader }, {}),
  header: query({}, { header: shardHeader }),
  /**
   * Updates the bucket settings that affect writes, and reopens a closing shard. The highest
   * generation wins. A change is acknowledged only once every shard has it (invariant G1).
   */
  configure: mutation({ bucket: id, ...settingFields }, { to: optional(position) }),
  /** Closes the shard for DeleteBucket. Fails if it has any version or a newer generation. */
  close: mutation({ bucket: id, generation: u32 }, { to: optional(position) }),

  get: query(
    { ...keyFields, selector: versionSelector },
    { version: indexedVersion, isCurrent: bool, stored: optional(storedDetails) },
  ),
  /** Returns the current version, if it was written with this `invocation` (invariant G53). */
  findInvocation: query(
    { ...keyFields, invocation: bytes },
    { found: optional(record({ version: indexedVersion, metadata: bytes })) },
  ),
  /** Adds a version and consumes the intents of its stripes (invariant G4). */
  put: mutation(
    extendedRecord(
      {
        ...mutationFields,
        ...newVersionFields,
        data: objectData,
        condition: optional(condition),
        predecessor: optional(predecessor),
        /** Set if the data is one stripe that has a reserved ID instead of an intent (invariant G26). */
        reservedAtMs: optional(u53),
      },
      /** The digest that all attempts of the request share. */
      { invocation: optional(bytes) },
    ),
    writeResult,
  ),
  /**
   * Deletes a version. Deleting "current" in a versioned bucket adds a delete marker instead.
   * Returns no version if there was nothing to delete.
   */
  remove: cleanup(
    {
      ...mutationFields,
      selector: versionSelector,
      condition: optional(condition),
      /** Owner of the new delete marker. */
      owner: str,
      bypassesGovernance: optional(bool),
      /** Adds a copied delete marker, whatever the selector. */
      copy: optional(copiedVersion),
      ...eventFields,
    },
    { version: optional(versionRef) },
  ),
  /** Removes a version despite its lock. Needs the cluster key (invariant G12). */
  destroyVersion: cleanup({ ...mutationFields, selector: versionSelector }, {}),
  /** Replaces the ACL, the tags, or both. */
  amend: mutation(
    { ...amendFields, acl: optional(bytes), tags: optional(bytes), ...eventFields },
    { version: versionRef },
  ),
  /** Replaces the metadata of a version that is not locked, and all extras other than the lock. */
  setMetadata: mutation({ ...amendFields, metadata: bytes, extras: versionExtras }, {}),
  /** Changes a version's retention or legal hold. Fails with LOCKED if that is not allowed. */
  setLock: cleanup({ ...amendFields, change: lockChange }, {}),
  /** listed-items.ts describes the encoding of `items`. */
  list: query(pageFields, { items: bytes, ...pageEndFields }),
  listVersions: query(pageFields, { items: versionItems, ...pageEndFields }),
  /** Lists current versions, or all versions if `hasAllVersions` is set, with their extras. */
  listWithExtras: query(
    { ...pageFields, hasAllVersions: bool },
    { items: versionItems, ...pageEndFields },
  ),

  /** Describes the shard that owns `from`. */
  readStamp: query(
    { bucket: id, from: position },
    {
      from: position,
      to: optional(position),
      next: optional(id),
      stamp: optional(shardStamp),
      /** The expiry mark (invariant G25). It is unset if no version has an expiry time. */
      expiresAtMs: optional(u53),
    },
  ),

  /**
   * Records an intent to write stripes. A long upload renews the intent (`isRenewal`), possibly
   * with a higher stripe count, so that the garbage collector does not abandon it.
   */
  intend: mutation({ ...keyFields, stripes, isRenewal: bool }, {}),
  /**
   * Fences a reservation, and queues those of its stripes that no version of the key references.
   * Each call reads one page of versions. Repeat it with its output until no candidates remain.
   */
  abandonReserved: cleanup(
    { ...keyFields, reservedAtMs: u53, ...candidateFields },
    candidateFields,
  ),
  beginUpload: mutation({ ...mutationFields, upload: id, ...uploadFields }, { createdMs: u53 }),
  getUpload: query({ ...keyFields, upload: id }, { upload: startedUpload }),
  /** Adds or replaces a part, and consumes the intent of its stripes. */
  putPart: mutation(
    { ...mutationFields, upload: id, number: u16, part: newPart },
    { modifiedAtMs: u53 },
  ),
  listParts: query(
    { ...keyFields, upload: id, after: u16, limit: u32 },
    {
      parts: list(record({ number: u16, uploaded: uploadedPart }), { max: MAX_PAGE_ITEMS }),
      isComplete: bool,
    },
  ),
  listUploads: query(pageFields, { items: uploadItems, ...pageEndFields }),
  /**
   * Creates a version from the listed parts and removes the upload and its other parts. Fails if a
   * listed part has been replaced.
   */
  completeUpload: mutation(
    {
      ...mutationFields,
      upload: id,
      parts: list(record({ number: u16, stripes: str }), { max: MAX_PARTS }),
      ...newVersionFields,
      condition: optional(condition),
    },
    writeResult,
  ),
  abortUpload: cleanup({ ...mutationFields, upload: id }, {}),

  /** Replaces segments of a version with their copies in another pool (invariant G30). */
  transition: mutation(
    {
      ...mutationFields,
      sequence: u53,
      /** The stripe ID of each copy, by the ID that it replaces. */
      moved: map(str, str, { max: MAX_MOVED_SEGMENTS }),
      /** Set in the last call for the version. */
      storageClass: optional(str),
    },
    {},
  ),
  /** Lifecycle expiration. In a versioned bucket, a current version gets a delete marker. */
  expireVersion: cleanup(
    {
      ...mutationFields,
      sequence: u53,
      role: versionRole,
      /** The tags that the rules were evaluated with, if any rule filters by tag. */
      tags: optional(bytes),
      /** Owner of the new delete marker. */
      owner: str,
      ...eventFields,
    },
    {},
  ),
  /** Lists the versions whose `expiresAtMs` has passed. `from` is the last `cursor`. */
  dueExpirations: query(
    { bucket: id, from: optional(bytes), limit: u32 },
    {
      due: list(record({ key: str, sequence: u53 }), { max: MAX_PAGE_ITEMS }),
      cursor: optional(bytes),
    },
  ),
  /** Deletes an expired version. With versioning, keeps it and hides it if it is current. */
  removeExpired: cleanup({ ...mutationFields, sequence: u53, owner: str, ...eventFields }, {}),
  /** Like `abortUpload`, but fails if the clocks of the gateway and the OSD differ. */
  expireUpload: cleanup({ ...mutationFields, upload: id }, {}),

  // Merging an unlinked shard: see osd/class/bucket-index/merging.ts.
  /** Takes the shard out of service. Requests for its keys then fail with GONE. */
  detach: cleanup({}, { header: shardHeader }),
  /** Returns a page of the current or the noncurrent versions. `from` is the last `cursor`. */
  readDetached: query(
    { isCurrent: bool, from: optional(bytes) },
    { versions: list(record(detachedFields), { max: MAX_PAGE_ITEMS }), cursor: optional(bytes) },
  ),
  /**
   * Adds a version of a detached shard, whose last sequence number is `sequence`. Idempotent. The
   * version gets `fallbackAcl` if this shard has it with another ACL.
   */
  mergeVersion: cleanup(
    { bucket: id, isCurrent: bool, sequence: u53, fallbackAcl: bytes, ...detachedFields },
    { needsSplit: bool },
  ),

  /** Like `put`, but takes over the data that the change `holder` retains, and so needs no space. */
  revive: cleanup({ ...mutationFields, ...newVersionFields, holder: u53 }, writeResult),
  ...historySignatures,
  ...relocationSignatures,
  ...eventMethods,
  ...replicationMethods,
  ...maintenanceMethods,
});
