/** The omap values of a bucket index shard. The OSD does not parse headers or ACLs. */
import { type PoolId, poolId } from "../../../cluster/base/ids.ts";
import {
  bool,
  bytes,
  type Codec,
  checked,
  list,
  oneOf,
  optional,
  type RecordOf,
  record,
  str,
  type TypeOf,
  u8,
  u16,
  u32,
  u53,
  union,
} from "../../../cluster/wire/codec.ts";
import { extended, extendedRecord, versioned } from "../../../cluster/wire/versioned.ts";
import { boundedString } from "../class-method.ts";
import { createVersionId, MAX_TERM } from "./version-id.ts";

export const MAX_PAGE_ITEMS = 1_000;
export const MAX_ID_SIZE = 64;
/** The end of the year 9999. S3's date formats cannot express later times. */
export const MAX_TIME_MS = Date.UTC(10_000, 0) - 1;

export const id = boundedString(MAX_ID_SIZE);
export const position = bytes;

/** Data that is not inline is split into stripes (objects in the data pool) of up to this size. */
export const STRIPE_BYTES = 4 << 20;
export const STRIPE_UNIT_BYTES = 256 << 10;
/** Maximum runs per segment. A manifest of MAX_PARTS segments must fit in one omap value. */
export const MAX_STRIPE_RUNS = 12;
export const MAX_PARTS = 10_000;

/**
 * The stripes `<id>.0` to `<id>.<count - 1>`. An ID is never reused. It also names the pool, unless
 * that is the default data pool (gateway/store/stripes.ts).
 */
export const stripes = record({ id: str, count: u32 });
export type Stripes = TypeOf<typeof stripes>;

/** Returns undefined for stripes in the default data pool. */
export function poolOfStripes(id: string): PoolId | undefined {
  const at = id.lastIndexOf("@");
  return at < 0 ? undefined : poolId(Number(id.slice(at + 1)));
}

/** From stripe `first` until the next run, each stripe holds `units` times STRIPE_UNIT_BYTES. */
const stripeRun = record({ first: u16, units: u8 });
export type StripeRun = TypeOf<typeof stripeRun>;
/** Stripes before the first run hold STRIPE_BYTES. The last stripe can be short (invariant G28). */
const stripeRuns = optional(list(stripeRun, { max: MAX_STRIPE_RUNS }));

const segmentFields = { stripes: str, size: u53, part: u16 } as const;
/** One element of an object's manifest. `part` is the multipart part number, or 0. */
const segment = record({ ...segmentFields, runs: stripeRuns });
export type Segment = TypeOf<typeof segment>;

/**
 * A transition copies a segment to the ID `<original ID>~<tag>@<pool ID>`. Encryption keys and read
 * leases refer to the original ID, which never changes (invariant G31).
 */
export function originalStripesId(id: string): string {
  const end = id.indexOf("~");
  return end < 0 ? id : id.slice(0, end);
}

/** Returns the stripe that contains an offset of a segment, with its start and its full size. */
export function findStripe({ runs = [] }: Pick<Segment, "runs">, offset: number) {
  let [index, start, bytes] = [0, 0, STRIPE_BYTES];
  for (const { first, units } of runs) {
    const runStart = start + (first - index) * bytes;
    if (runStart > offset) break;
    [index, start, bytes] = [first, runStart, units * STRIPE_UNIT_BYTES];
  }
  const skipped = Math.floor((offset - start) / bytes);
  return { index: index + skipped, start: start + skipped * bytes, bytes };
}

export function stripeCount(stored: Pick<Segment, "size" | "runs">): number {
  return stored.size === 0 ? 0 : findStripe(stored, stored.size - 1).index + 1;
}

function objectDataOf(segmentCodec: Codec<Segment>) {
  return union({
    inline: { id: 0, body: record({ bytes }) },
    striped: { id: 1, body: record({ segments: list(segmentCodec, { max: MAX_PARTS }) }) },
  });
}

export const objectData = objectDataOf(segment);
export type ObjectData = TypeOf<typeof objectData>;

/** The gateway-supplied fields of a version that appear in listings. */
export const versionSummary = record({
  size: u53,
  /** The ETag, without quotes. */
  etag: str,
  /** The owner's user ID. */
  owner: str,
  storageClass: str,
  /** The checksum information that listings show, or empty. */
  checksum: str,
});
export type VersionSummary = TypeOf<typeof versionSummary>;

export const RETENTION_MODES = ["GOVERNANCE", "COMPLIANCE"] as const;
export const retention = record({ mode: oneOf(...RETENTION_MODES), untilMs: u53 });
export type Retention = TypeOf<typeof retention>;

/** A copy can neither shorten a retention period nor weaken its mode (invariant G12). */
export function mergeRetention(old: Retention | undefined, copied: Retention | undefined) {
  if (old === undefined || copied === undefined) return old ?? copied;
  if (copied.untilMs < old.untilMs) return old;
  return old.mode === "COMPLIANCE" ? { ...old, untilMs: copied.untilMs } : copied;
}

/** `hasLegalHold` is undefined if a legal hold was never set. */
export const objectLock = record({ retention: optional(retention), hasLegalHold: optional(bool) });
export type ObjectLock = TypeOf<typeof objectLock>;

/** Whether S3 Object Lock protects a version from deletion at this time (invariant G12). */
export function isLocked(lock: ObjectLock | undefined, nowMs: number): boolean {
  return lock?.hasLegalHold === true || (lock?.retention?.untilMs ?? 0) > nowMs;
}

export const MAX_LISTED_TYPE_SIZE = 256;

/** The fields of a version for object lock and Swift. Delete markers have none. */
export const versionExtras = record({
  lock: optional(objectLock),
  /** Swift's X-Delete-At. */
  expiresAtMs: optional(u53),
  /** A copy of the Content-Type header, for Swift listings. */
  contentType: optional(boundedString(MAX_LISTED_TYPE_SIZE)),
  /** For the manifest of a Swift static large object: the size and ETag of the whole object. */
  largeObject: optional(record({ size: u53, etag: str })),
});
export type VersionExtras = TypeOf<typeof versionExtras>;

/** A key whose current version has expired counts as missing. Object lock delays expiry. */
export function isExpired({ extras }: IndexedVersion, nowMs: number): boolean {
  return (extras?.expiresAtMs ?? Infinity) <= nowMs && !isLocked(extras?.lock, nowMs);
}

export const MAX_DELIVERY_ERROR_SIZE = 200;
const MAX_RECEIPT_SIZE = 1_200;

export const outcomeFields = {
  /** "skipped" means that no rule selects the version. */
  state: oneOf("pending", "failed", "completed", "skipped"),
  error: optional(boundedString(MAX_DELIVERY_ERROR_SIZE)),
  /** The version or upload ID at the target. Opaque to the index, and kept across epochs. */
  receipt: optional(boundedString(MAX_RECEIPT_SIZE)),
} as const;
/** The progress of a version's replication, which is valid only in `epoch`. */
const delivery = record({ epoch: id, queuedAtMs: u53, ...outcomeFields });
export type Delivery = TypeOf<typeof delivery>;

/** Whether the version has a pending entry. */
export function isQueued(value?: Delivery): value is Delivery & { state: "pending" | "failed" } {
  return value?.state === "pending" || value?.state === "failed";
}

/** A version is pending from the start of an epoch, even before a backfill queues it (invariant X34). */
export function replicationStatus(version: IndexedVersion, epoch: string | undefined) {
  const state = version.delivery?.epoch === epoch ? version.delivery?.state : "pending";
  if (epoch === undefined || state === "skipped")
    return version.receivedAtMs === undefined ? undefined : "REPLICA";
  if (state === "completed") return "COMPLETED";
  return state === "failed" ? "FAILED" : "PENDING";
}

export const pendingFields = {
  revision: u53,
  size: u53,
  isDeleteMarker: bool,
  queuedAtMs: u53,
  /** Set if the last attempt failed. */
  error: optional(str),
} as const;

const versionFields = {
  summary: versionSummary,
  /** Increases with each version of a key. */
  sequence: u53,
  modifiedAtMs: u53,
  /** Written while versioning was off or suspended. A key has at most one null version. */
  isNull: bool,
  isDeleteMarker: bool,
  isStriped: bool,
  /** Size of the version's details entry. */
  detailsSize: u32,
} as const;
export const indexedVersionV1 = record(versionFields);
export const indexedVersionV2 = record({ ...versionFields, extras: optional(versionExtras) });
export const indexedVersion = record({
  ...versionFields,
  extras: optional(versionExtras),
  /** See version-id.ts. */
  id: optional(str),
  /** Orders the changes of the tags, lock and metadata, also across failovers. Undefined means 0. */
  revision: optional(u53),
  /** When replication brought the version from another cluster. */
  receivedAtMs: optional(u53),
  /** Set while only imports have written the version, its tags and its lock (invariant X40). */
  isImported: optional(bool),
  delivery: optional(delivery),
});
export type IndexedVersion = TypeOf<typeof indexedVersion>;

export function hasExtras(version: IndexedVersion): boolean {
  return version.extras !== undefined;
}

export function hasReplicationFields(version: IndexedVersion): boolean {
  const { id, revision, receivedAtMs, isImported, delivery } = version;
  return (id ?? revision ?? receivedAtMs ?? isImported ?? delivery) !== undefined;
}

const noncurrentFields = {
  noncurrentCount: u53,
  /** Set if the null version is noncurrent. */
  nullSequence: optional(u53),
} as const;
export const keyEntryV1 = record({ version: indexedVersionV1, ...noncurrentFields });
export const keyEntryV2 = record({ version: indexedVersionV2, ...noncurrentFields });
/** The current entry of a key: its current version and a summary of the noncurrent ones. */
export const keyEntry = record({ version: indexedVersion, ...noncurrentFields });
export type KeyEntry = TypeOf<typeof keyEntry>;

/** Object metadata, ACL and tags. The ACL and tags can be replaced later. */
export const versionDetails = record({ metadata: bytes, acl: bytes, tags: bytes });
export type VersionDetails = TypeOf<typeof versionDetails>;

/** A delete marker has neither details nor data. */
export const storedDetails = record({ details: versionDetails, data: objectData });
export type StoredDetails = TypeOf<typeof storedDetails>;
const detailsEntry = record({
  details: versionDetails,
  data: objectData,
  /** The digest of the request that wrote the version. No lookup returns it (invariant G53). */
  invocation: optional(bytes),
});
export type DetailsEntry = TypeOf<typeof detailsEntry>;
export const detailsCodec = extended(
  extended(
    versioned(1, record({ details: versionDetails, data: objectDataOf(record(segmentFields)) })),
    storedDetails,
    ({ data }) => data.type === "striped" && data.segments.some(({ runs }) => runs !== undefined),
  ),
  detailsEntry,
  ({ invocation }) => invocation !== undefined,
);

export const uploadFields = {
  owner: str,
  storageClass: str,
  /** The details that the completed object will have. */
  details: versionDetails,
} as const;
export const startedUpload = record({ ...uploadFields, createdMs: u53 });
export type StartedUpload = TypeOf<typeof startedUpload>;

/** The usage of an incomplete multipart upload, without its parts. */
export function usageOfUpload({ metadata, acl, tags }: VersionDetails) {
  return { objects: 1, bytes: metadata.byteLength + acl.byteLength + tags.byteLength };
}

const partFields = {
  size: u53,
  etag: str,
  /** Opaque to the OSD. */
  checksum: bytes,
  stripes: str,
} as const;
export const newPart = record({ ...partFields, runs: stripeRuns });
const uploadedFields = { part: newPart, modifiedAtMs: u53 } as const;
export const uploadedPart = record(uploadedFields);
export type UploadedPart = TypeOf<typeof uploadedPart>;
/** `isCounted` is false for parts from older releases, which did not count them in the shard. */
export const storedPart = record({ ...uploadedFields, isCounted: bool });
export const storedPartV2 = record({
  part: record(partFields),
  modifiedAtMs: u53,
  isCounted: bool,
});
export type StoredPart = TypeOf<typeof storedPart>;

/** The record of an uncommitted upload: its number of stripes, and when it was last renewed. */
export const intent = record({ count: u32, renewedAtMs: u53 });

export const deferredDelete = record({
  stripes: list(stripes, { max: MAX_PARTS }),
  queuedAtMs: u53,
  /** Delete the stripes again an hour later, because their writer may still be running. */
  needsSecondPass: bool,
  /** The size of the stripes, or an upper bound if their upload never finished. */
  bytes: u53,
});

export const VERSIONING = ["off", "enabled", "suspended"] as const;
export type IndexVersioning = (typeof VERSIONING)[number];

/** Shard statistics, used for quotas and to decide when to split. */
export const shardCounts = record({
  /** Keys with at least one version. */
  keys: u53,
  /** Versions other than delete markers, and incomplete uploads. */
  objects: u53,
  /** Size of all versions, and of the metadata and parts of incomplete uploads. */
  bytes: u53,
  entries: u53,
  entryBytes: u53,
});
export type ShardCounts = TypeOf<typeof shardCounts>;

export const NO_COUNTS: ShardCounts = { keys: 0, objects: 0, bytes: 0, entries: 0, entryBytes: 0 };

/** The totals of pending entries. `versions` includes the failed ones. */
export const backlog = record({ versions: u53, bytes: u53, failed: u53 });
export type Backlog = TypeOf<typeof backlog>;
export const NO_BACKLOG: Backlog = { versions: 0, bytes: 0, failed: 0 };

export function addBacklog(total = NO_BACKLOG, change = NO_BACKLOG, sign: 1 | -1 = 1): Backlog {
  return {
    versions: total.versions + sign * change.versions,
    bytes: total.bytes + sign * change.bytes,
    failed: total.failed + sign * change.failed,
  };
}

/** The part of a bucket's replication settings that its shards need. */
export const shardReplication = record({
  term: checked(u16, (term) => (term <= MAX_TERM ? term : undefined)),
  /** Identifies the configuration, and is never reused. A new epoch makes every version pending. */
  epoch: optional(id),
  /** A replica does not queue the copies that it receives. */
  isReplica: optional(bool),
});

/** The part of a bucket's history setting that its shards need. */
export const historyPolicyFields = {
  /** Unlike the other settings, the policy does not travel with mutations, so it is ordered separately. */
  generation: u32,
  periodMs: u53,
  /** Later changes are recorded and kept, whatever the period. */
  heldFromMs: optional(u53),
} as const;
export type HistoryPolicy = RecordOf<typeof historyPolicyFields>;

export function isRetaining(policy: HistoryPolicy | undefined): boolean {
  return policy !== undefined && (policy.periodMs > 0 || policy.heldFromMs !== undefined);
}

/** Expiry reads all changes of a shard, so it lets them accumulate for this much longer. */
export function expirySlackOf(periodMs: number): number {
  return Math.ceil(periodMs / 32);
}

/** The size of a shard's history. Its entries are also part of the shard's counts. */
export const retainedCounts = record({
  /** Removed versions whose data is kept. */
  objects: u53,
  /** The size of their stripes, plus `entryBytes`. */
  bytes: u53,
  entries: u53,
  entryBytes: u53,
  /** No change is older. */
  oldestMs: u53,
});
export type RetainedCounts = TypeOf<typeof retainedCounts>;

/** The state of a split in progress, kept by its source shard (invariant G3). */
const shardSplit = record({
  token: str,
  /** Keys at or after this position move to the shard `target`. */
  at: bytes,
  target: str,
  /** Whether writes to the moving keys are rejected. */
  isFrozen: bool,
  /** When the split began, or when it was frozen. */
  phaseStartedAtMs: u53,
  /** Length of the change log. */
  changes: u32,
});

/** Identifies the state of a shard's versions (invariant P31). */
export const shardStamp = record({
  /** Increases with each change of a version. */
  count: u53,
  /** The time of the last change, which tells equal counts apart after the shard has reverted. */
  changedMs: u53,
});

const headerFields = {
  /** Bucket ID. */
  bucket: str,
  /** Generation of the bucket settings that `versioning` and `state` reflect (invariant G1). */
  generation: u32,
  versioning: oneOf(...VERSIONING),
  /**
   * `filling`: the target of an unfinished split. `closing`: the bucket is being deleted.
   * `detached`: a repair is merging this shard into the others. `sealed`: the shard is empty, and
   * its predecessor takes over its range (invariant G24).
   */
  state: oneOf("open", "filling", "closing", "detached", "sealed"),
  /** Token of the split that is filling this shard. */
  token: str,
  from: bytes,
  /** The shard owns the positions in [from, to). Undefined for the last shard. */
  to: optional(bytes),
  /** ID of the shard that starts at `to`. */
  next: optional(str),
  /** The last sequence number assigned to a version, an event or a deferred delete. */
  sequence: u53,
  counts: shardCounts,
  split: optional(shardSplit),
} as const;

/** Stored in an xattr. It is the only authority on which keys the shard owns (invariant G3). */
export const shardHeader = extendedRecord(
  headerFields,
  {
    /** Stripes whose IDs were reserved up to this time can no longer commit (invariant G26). */
    fencedThroughMs: optional(u53),
  },
  {
    replication: optional(shardReplication),
    backlog: optional(backlog),
    /** The pending entries from this position onwards do not reflect the current epoch yet. */
    backfillFrom: optional(position),
  },
  {
    /** The shard has every change that is later than `sinceMs` (invariant H4). */
    history: optional(record({ ...historyPolicyFields, sinceMs: u53 })),
    retained: optional(retainedCounts),
  },
  { stamp: optional(shardStamp) },
);
export type ShardHeader = TypeOf<typeof shardHeader>;
export type ShardSettings = Pick<ShardHeader, "generation" | "versioning" | "replication">;

/**
 * Whether a shard is empty and can be merged into its predecessor, or its merge is unfinished. While
 * DeleteBucket is in progress, a merge could pass a closed range to a shard that is still open.
 */
export function needsMerge({ state, from, counts }: ShardHeader, isBucketDeleted = false): boolean {
  const isMergeable = state === (isBucketDeleted ? "closing" : "open") && from.byteLength > 0;
  return state === "sealed" || (isMergeable && counts.entries === 0);
}

export const webhookRef = record({ id, name: id });
export type WebhookRef = TypeOf<typeof webhookRef>;

/** The gateway-supplied fields of a bucket notification. Unknown request details are empty. */
export const newEvent = record({
  webhook: webhookRef,
  /** The ID of the rule that matched. */
  rule: str,
  /** An S3 event type, such as "ObjectCreated:Put". */
  type: str,
  /** The event names its bucket, because it can outlive the bucket record. */
  tenant: str,
  bucketName: str,
  owner: str,
  principal: str,
  sourceAddress: str,
  requestId: str,
});
export type NewEvent = TypeOf<typeof newEvent>;

export const storedEvent = extendedRecord(
  {
    event: newEvent,
    /** Increases with each event of a key. */
    sequence: u53,
    timeMs: u53,
    size: u53,
    etag: str,
    /** Undefined if versioning is off. */
    version: optional(record({ sequence: u53, isNull: bool })),
  },
  { versionId: optional(str) },
);
export type StoredEvent = TypeOf<typeof storedEvent>;

/** The delete marker that a target gets after the removal of a key's last version (invariant X44). */
export function toQueuedMarker(sequence: number, queuedAtMs: number): IndexedVersion {
  return {
    summary: { size: 0, etag: "", owner: "", storageClass: "", checksum: "" },
    sequence,
    id: createVersionId(sequence, queuedAtMs.toString(16)),
    modifiedAtMs: queuedAtMs,
    isNull: false,
    isDeleteMarker: true,
    isStriped: false,
    detailsSize: 0,
    delivery: { epoch: "", state: "pending", queuedAtMs },
  };
}
