/** A volume's entry in the catalog, and the limits on its fields. */
import { createChecks } from "../../client/service.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { formatBytes } from "../../cluster/base/format.ts";
import { epoch, parsePeerName } from "../../cluster/base/ids.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { epochCodec } from "../../cluster/map/osd-info.ts";
import { poolIdCodec } from "../../cluster/map/pool-info.ts";
import {
  bool,
  bytes,
  checked,
  list,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { extendedRecord } from "../../cluster/wire/versioned.ts";

export const SECTOR_SIZE = 512;
export const DEFAULT_OBJECT_SIZE = 1 << 20;
const MIN_OBJECT_SIZE = 4 << 10;
const MAX_OBJECT_SIZE = 4 << 20;
export const MAX_VOLUME_SIZE = 2 ** 44;
export const MAX_OBJECTS = 2 ** 24;
export const FIRST_LAYER = 1;
export const MAX_SNAPSHOTS = 256;
/** Has room for the snapshots of backups, which do not count towards MAX_SNAPSHOTS. */
export const MAX_VISIBLE_SNAPSHOTS = MAX_SNAPSHOTS + 4;
/** Includes hidden snapshots, which flattening keeps well below this limit (invariant B15). */
export const MAX_STORED_SNAPSHOTS = 1_024;
export const MAX_BRANCHES = 1_024;
export const MAX_ATTACHMENTS = 128;
export const MAX_GRANTS = 128;
/** The CSI driver stores a snapshot as a clone whose name has this prefix. */
export const SNAPSHOT_PREFIX = "snapshot-";
/** Maximum length of a chain of clones, including the original. */
export const MAX_LINEAGE = 16;

const snapshot = record({
  name: str,
  /** The layer that the snapshot froze. It identifies the snapshot, and is never reused. */
  layer: u32,
  size: u53,
  createdMs: u53,
  cloneCount: u32,
});
export type Snapshot = TypeOf<typeof snapshot>;

/** The result of a rollback: `layer` lies directly on `base`, instead of on `layer - 1`. */
const branch = record({ layer: u32, base: u32 });
export type Branch = TypeOf<typeof branch>;

const lockOwner = record({
  client: checked(str, parsePeerName),
  label: str,
  /** The ID of the attachment that uses the lock, if any. */
  attachment: optional(str),
});
export type LockOwner = TypeOf<typeof lockOwner>;

const attachmentEntry = record({
  id: str,
  label: str,
  /** Undefined if the volume itself is attached. */
  snapshot: optional(str),
  /** A counter that is odd while a probe is unanswered. See liveness.ts. */
  renewals: u53,
});
export type AttachmentEntry = TypeOf<typeof attachmentEntry>;

const access = oneOf("read", "write");

/** CHAP needs the secret itself, so it is encrypted and not hashed (invariant S21). */
const initiatorGrant = record({ access, secret: str });
export type InitiatorGrant = TypeOf<typeof initiatorGrant>;

/** `server` identifies one process in the heartbeats, and `portal` is its address. */
const activePath = record({ attachment: str, server: str, portal: str });
export type ActivePath = TypeOf<typeof activePath>;

/** Has at least one rate. An absent rate is unlimited. */
export const volumeRateLimit = record({
  requestsPerSecond: optional(u53),
  bytesPerSecond: optional(u53),
});
export type RateLimit = TypeOf<typeof volumeRateLimit>;

export const volumeRecord = extendedRecord(
  {
    name: str,
    /** Prefixes the names of the volume's objects. A new volume never reuses one. */
    id: str,
    /** Incremented by every change, so that a delayed compare-and-swap cannot succeed. */
    revision: u53,
    createdMs: u53,
    /** The pool of the data and the object map. */
    pool: poolIdCodec,
    objectSize: u32,
    size: u53,
    /** The number of objects at the volume's largest size so far. */
    objectSpan: u32,
    /** The writable layer. All lower layers are immutable. */
    layer: u32,
    /** In ascending order of `layer`. */
    branches: list(branch, { max: MAX_BRANCHES }),
    /** Oldest first. */
    snapshots: list(snapshot, { max: MAX_STORED_SNAPSHOTS }),
    /** The snapshot that this clone reads wherever it has no data of its own. */
    parent: optional(record({ name: str, id: str, snapshot: str, layer: u32 })),

    lock: optional(record({ holder: lockOwner, waiter: optional(lockOwner) })),
    /** Incremented by every change to `lock`, and by the heartbeats of its holder. */
    lockSequence: u53,
    /** The map epoch that blocklisted the last evicted holder (invariant B2). */
    fenceEpoch: epochCodec,
    attachments: list(attachmentEntry, { max: MAX_ATTACHMENTS }),
    /** Access by client name, for clients that authenticate. */
    grants: map(str, access, { max: MAX_GRANTS }),

    /** The object index at which garbage collection continues. Undefined if there is no garbage. */
    collectFrom: optional(u32),
    /** The object index at which flattening continues. Undefined unless it was requested. */
    flattenFrom: optional(u32),
    /** Garbage collection deletes all data, and then this record. */
    isRemoving: bool,
    /**
     * An unfinished import: a fingerprint of its input, and how much of it is stored. `owner` is the
     * revision at which the importing process claimed the volume, unless that process created it.
     */
    transfer: optional(record({ source: str, offset: u53, owner: optional(u53) })),
  },
  {
    /**
     * A bitmap of the object map's pages, of at most 2 KiB (invariant B8). A volume from an earlier
     * build gets it from its next lock holder.
     */
    pages: optional(bytes),
  },
  {
    /** The user ID of the provisioner that created the volume. */
    owner: optional(str),
    /** The `VOLUME` or `VOLUME@SNAPSHOT` that was cloned. Unlike `parent`, it never changes. */
    origin: optional(str),
    /** iSCSI access by initiator name, in lower case. */
    initiators: optional(map(str, initiatorGrant, { max: MAX_GRANTS })),
    /** The last path that became active. Use `findActivePath`, because it may have ended. */
    activePath: optional(activePath),
  },
  {
    /** The history period, unless history is off. */
    historyMs: optional(u53),
    removedAtMs: optional(u53),
    /** Equals `layer` until the first write after a history point or a restore. */
    emptyLayer: optional(u32),
  },
  { historyBudgetBytes: optional(u53) },
  { rateLimit: optional(volumeRateLimit) },
);
export type VolumeRecord = TypeOf<typeof volumeRecord>;
export type VolumeRef = Pick<VolumeRecord, "name" | "id">;
export type Parent = NonNullable<VolumeRecord["parent"]>;

/** A volume, or one of its snapshots: `NAME` or `NAME@SNAPSHOT`. */
export interface VolumeSpec {
  readonly name: string;
  readonly snapshot?: string | undefined;
}

export function parseSpec(text: string): VolumeSpec {
  const at = text.indexOf("@");
  if (at < 0) return { name: checkName("volume", text) };
  const name = checkName("volume", text.slice(0, at));
  return { name, snapshot: checkName("snapshot", text.slice(at + 1)) };
}

export function formatSpec({ name, snapshot }: VolumeSpec): string {
  return snapshot === undefined ? name : `${name}@${snapshot}`;
}

export const { checkName } = createChecks();

export function maxSizeFor(objectSize: number): number {
  return Math.min(MAX_VOLUME_SIZE, MAX_OBJECTS * objectSize);
}

export function checkSize(size: number, objectSize: number): void {
  const isPowerOfTwo = Number.isInteger(Math.log2(objectSize));
  if (!isPowerOfTwo || objectSize < MIN_OBJECT_SIZE || objectSize > MAX_OBJECT_SIZE) {
    const range = `${formatBytes(MIN_OBJECT_SIZE)} to ${formatBytes(MAX_OBJECT_SIZE)}`;
    throw usageError(`invalid object size ${objectSize}: use a power of two from ${range}`);
  }
  const maxSize = maxSizeFor(objectSize);
  if (size > 0 && size <= maxSize && size % SECTOR_SIZE === 0) return;
  const rule = `use a positive multiple of ${SECTOR_SIZE} bytes, up to ${formatBytes(maxSize)}`;
  const other = size > maxSize && size <= MAX_VOLUME_SIZE ? ", or a larger object size" : "";
  throw usageError(`invalid volume size ${size}: ${rule}${other}`);
}

/** Whether this is the name of an off-site backup's temporary snapshot. */
export function isBackupSnapshot(name: string): boolean {
  return /^kelp-backup-\d+\.tmp$/.test(name);
}

/**
 * Whether a volume or snapshot exists only for clones (see removal.ts) or history. Its name then
 * starts with a dot, which `checkName` refuses.
 */
export function isHidden({ name }: { readonly name: string }): boolean {
  return name.startsWith(".");
}

/** Derives from a reference to the volume, so that hiding it does not have to update its clones. */
export function hiddenNameOf(volume: VolumeRef): string {
  return isHidden(volume) ? volume.name : `.${volume.name}.${volume.id}`;
}

/** Returns the name under which users know, or knew, the volume. */
export function visibleNameOf(volume: VolumeRef): string {
  return isHidden(volume) ? volume.name.slice(1, -volume.id.length - 1) : volume.name;
}

export function hiddenSnapshotName(layer: number): string {
  return `.${layer}`;
}

export function isRemoved(volume: VolumeRecord): boolean {
  return volume.isRemoving || isHidden(volume);
}

export function isHistoryPoint({ name }: Snapshot): boolean {
  return /^\.(?:scheduled|saved)\./.test(name);
}

export function isUnusedSnapshot(snapshot: Snapshot): boolean {
  return !isHistoryPoint(snapshot) && isHidden(snapshot) && snapshot.cloneCount === 0;
}

export function listVisibleSnapshots({ snapshots }: VolumeRecord): Snapshot[] {
  return snapshots.filter((each) => !isHidden(each));
}

export function requireSnapshot(volume: VolumeRecord, name: string): Snapshot {
  const found = volume.snapshots.find((each) => each.name === name);
  if (found !== undefined && !isHidden(found)) return found;
  throw new OperationError("NOT_FOUND", `snapshot ${volume.name}@${name} does not exist`);
}

export function hasAttachment({ attachments }: VolumeRecord, id: string | undefined): boolean {
  return attachments.some((each) => each.id === id);
}

export function findActivePath(volume: VolumeRecord): ActivePath | undefined {
  return hasAttachment(volume, volume.activePath?.attachment) ? volume.activePath : undefined;
}

/** Returns the size of the volume, or of the named snapshot. */
export function sizeOf(volume: VolumeRecord, snapshot: string | undefined): number {
  return (snapshot === undefined ? volume : requireSnapshot(volume, snapshot)).size;
}

/** Returns the record of an empty volume. */
export function createRecord(
  fields: Pick<
    VolumeRecord,
    "name" | "id" | "pool" | "objectSize" | "size" | "transfer" | "historyMs" | "rateLimit"
  >,
  wallMs: number,
): VolumeRecord {
  return {
    ...fields,
    revision: 0,
    createdMs: Math.floor(wallMs),
    objectSpan: Math.ceil(fields.size / fields.objectSize),
    layer: FIRST_LAYER,
    branches: [],
    snapshots: [],
    lockSequence: 0,
    fenceEpoch: epoch(0),
    attachments: [],
    grants: new Map(),
    isRemoving: false,
    pages: EMPTY_BYTES,
  };
}

export function restartPendingWork(volume: VolumeRecord): VolumeRecord {
  const restart = (from: number | undefined) => (from === undefined ? undefined : 0);
  return {
    ...volume,
    collectFrom: restart(volume.collectFrom),
    flattenFrom: restart(volume.flattenFrom),
  };
}

export function hasPendingWork({ collectFrom, flattenFrom, snapshots }: VolumeRecord): boolean {
  return collectFrom !== undefined || flattenFrom !== undefined || snapshots.some(isUnusedSnapshot);
}

export function checkNotRemoving(volume: VolumeRecord): void {
  if (isRemoved(volume))
    throw new OperationError("NOT_FOUND", `volume ${visibleNameOf(volume)} is being removed`);
}

/** Throws if the volume is being removed or imported. */
export function checkComplete(volume: VolumeRecord): void {
  const { name, transfer } = volume;
  checkNotRemoving(volume);
  if (transfer !== undefined)
    throw new OperationError(
      "BUSY",
      `volume ${name} has an unfinished import; if it was interrupted, run it again`,
    );
}
