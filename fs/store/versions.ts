/**
 * Keeps the old versions of the items that snapshots contain (invariant F17).
 *
 * Events are ordered by *stamps*. A snapshot's ID is a stamp, an item has the stamp of its creation,
 * and an old version also has that of its end. A snapshot contains the version whose two stamps
 * enclose its ID. The items of a file that is newer than every snapshot need no stamps.
 *
 * Each shard lists its stamps in a change table, so that comparing or deleting snapshots visits only
 * the items that have changed.
 */
import { markConvertible } from "./conversion-marks.ts";
import { DamageError, FileError } from "./errors.ts";
import type { ItemChange } from "./journal.ts";
import { findDataObject } from "./layers.ts";
import { measureExtentVersions, removeExtentVersion } from "./retained-bytes.ts";
import {
  type Base,
  CHANGED_SHARD_TABLE,
  type Change,
  changeTable,
  END_KEY,
  type Extent,
  type ExtentVersion,
  extentTable,
  familyOf,
  GARBAGE_TABLE,
  inoOf,
  isVersioned,
  kindOf,
  measureXattr,
  SNAPSHOT_TABLE,
  type Snapshot,
  type StampedItem,
  shardOf,
  type Table,
  type UnusedObject,
  type Version,
  versionTable,
  type Xattr,
} from "./schema.ts";
import type { ExtentKey, MetadataTransaction } from "./transaction.ts";

/** Stamps share the counter of data objects, which even a repair never lowers (invariant F8). */
export function nextStamp({ counters }: MetadataTransaction): number {
  // Stamp 0 stands for an item without a stamp.
  counters.nextObject ||= 1;
  return counters.nextObject++;
}

/** Returns the snapshots, oldest first, including those that are being deleted. */
export function readSnapshots(transaction: MetadataTransaction): readonly Snapshot[] {
  const { snapshotRevision } = transaction.counters;
  if (snapshotRevision === undefined) return [];
  const stored = transaction.get(SNAPSHOT_TABLE, 0);
  if (stored?.revision === snapshotRevision) return stored.snapshots;
  throw new DamageError("the list of snapshots is missing or outdated");
}

export function writeSnapshots(transaction: MetadataTransaction, snapshots: readonly Snapshot[]) {
  const revision = snapshots.length === 0 ? undefined : nextStamp(transaction);
  transaction.counters.snapshotRevision = revision;
  if (revision === undefined) transaction.delete(SNAPSHOT_TABLE, 0);
  else transaction.put(SNAPSHOT_TABLE, 0, { revision, snapshots });
}

export const isLive = ({ isDeleting }: Snapshot) => !isDeleting;

export function requireSnapshot(transaction: MetadataTransaction, id: number): Snapshot {
  const snapshot = readSnapshots(transaction).find((each) => each.id === id && isLive(each));
  if (snapshot === undefined) throw new FileError("STALE", `snapshot ${id} does not exist`);
  return snapshot;
}

/** Whether the snapshot contains this item of inode `ino`. A current item has no `end`. */
export function contains(snapshot: Snapshot, ino: number, item: StampedItem, end = END_KEY) {
  return ino < snapshot.nextIno && (item.stamp ?? 0) < snapshot.id && snapshot.id < end;
}

/**
 * Whether a snapshot uses the object that this extent had when the transaction began. Such an object
 * must be neither changed nor deleted (invariant F18).
 */
export function isShared(transaction: MetadataTransaction, ino: number, index: number): boolean {
  const snapshots = readSnapshots(transaction);
  if (!mayHaveVersions(snapshots, ino)) return false;
  const table = extentTable(ino);
  const extent = transaction.getOriginal(table, index);
  if (extent === undefined) return false;
  const latest = snapshots.findLast(isLive);
  if (latest !== undefined && contains(latest, ino, extent)) return true;
  // A truncation creates a new version of the extent, with the same object.
  return readVersions(transaction, table, index).some(({ item }) => item.object === extent.object);
}

/** Completes a transaction: stamps its items, and saves the replaced ones that snapshots contain. */
export function preserveVersions(transaction: MetadataTransaction): void {
  const { changes, counters, keepsStamps } = transaction;
  if (keepsStamps) return;
  if (counters.snapshotRevision === undefined || !changes.some(({ table }) => isVersioned(table)))
    return;
  const snapshots = readSnapshots(transaction);
  const latest = snapshots.findLast(isLive);
  const requested = changes.splice(0);
  for (const change of requested) {
    const { table, key } = change;
    if (requested.findLast((other) => other.table === table && other.key === key) !== change)
      continue;
    if (isVersioned(table) && mayHaveVersions(snapshots, inoOf(table, key)))
      countRetainedBytes(transaction, change, () => replaceItem(transaction, change, latest));
    else changes.push(change);
  }
}

/** Changes where an extent and its old versions are stored. `move` must keep their contents. */
export function moveExtents(
  transaction: MetadataTransaction,
  { ino, index: key }: ExtentKey,
  move: (extent: Extent) => Extent,
): void {
  const table = extentTable(ino);
  const current = transaction.get(table, key);
  const stored = readVersions(transaction, table, key);
  const versions = stored.map((version) => ({ ...version, item: move(version.item) }));
  transaction.keepsStamps = true;
  countRetainedBytes(transaction, { table, key }, () => {
    if (current !== undefined) transaction.put(table, key, move(current));
    if (versions.length > 0) transaction.put(versionTable(table), key, { versions });
  });
}

/** Removes a change, and the version that it has ended, unless a snapshot still needs them. */
export function releaseChange(transaction: MetadataTransaction, stamp: number, change: Change) {
  const { table, key, endedStamp } = change;
  const ino = inoOf(table, key);
  // A creation matters to each earlier snapshot of the file, for comparisons.
  const isNeededBy = (snapshot: Snapshot) =>
    isLive(snapshot) && contains(snapshot, ino, { stamp: endedStamp }, stamp);
  if (readSnapshots(transaction).some(isNeededBy)) return;
  transaction.delete(changeTable(shardOf(table)), stamp);
  if (endedStamp !== undefined)
    countRetainedBytes(transaction, change, () => dropVersion(transaction, change, stamp));
}

/** Returns the bytes of data and attributes that the old versions of one item use on their own. */
export function measureVersions(
  table: Table,
  current: StampedItem | undefined,
  versions: readonly Version[],
): number {
  if (kindOf(table) === "xattrs")
    return versions.reduce((sum, { item }) => sum + measureXattr(item as Xattr), 0);
  if (kindOf(table) !== "extents") return 0;
  const sizes = measureExtentVersions(versions as ExtentVersion[], current as Extent | undefined);
  return sizes.reduce((sum, bytes) => sum + bytes, 0);
}

/**
 * Queues the data object of an extent for deletion. No version of the extent may still use it. Also
 * queues the base, which the collector deletes only if it is unused (invariant F29).
 */
export function addGarbage(
  transaction: MetadataTransaction,
  ino: number,
  index: number,
  extent: Extent,
): void {
  const { object, home, lender, layers } = extent;
  const isBorrowed = (other: Extent) =>
    familyOf(other) === familyOf(extent) && other.lender === lender;
  const endsLoan = lender !== undefined && !listAll(transaction, ino, index).some(isBorrowed);
  // The collector ends the loan, so that this transaction does not depend on the lender's shard.
  const endedLoan = endsLoan ? { lender, borrower: ino, index } : undefined;
  if (findDataObject(extent) !== undefined)
    transaction.put(GARBAGE_TABLE, object, {
      home,
      endedLoan: layers?.base ? undefined : endedLoan,
    });
  if (layers?.base === undefined) return;
  const current = transaction.get(extentTable(ino), index);
  if (endsLoan || current?.layers?.base?.object !== layers.base.object)
    addBaseGarbage(transaction, layers.base, index, endedLoan);
}

export function addBaseGarbage(
  transaction: MetadataTransaction,
  { pool, object, size, owner }: Base,
  index: number,
  endedLoan?: UnusedObject["endedLoan"],
): void {
  transaction.put(GARBAGE_TABLE, object, { pool, base: { owner, index, size }, endedLoan });
}

/** Stops counting the data that `borrower` has restored from a snapshot as that snapshot's. */
export function startLoan(
  transaction: MetadataTransaction,
  snapshot: Snapshot,
  { lender, borrower, index }: NonNullable<UnusedObject["endedLoan"]>,
): void {
  const isSource = ({ item, end }: ExtentVersion) => contains(snapshot, lender, item, end);
  setLoan(transaction, { lender, index }, isSource, { borrower, retainedBytes: 0 });
}

export function endLoan(transaction: MetadataTransaction, garbage: UnusedObject): void {
  const { object, home: family = object, endedLoan } = garbage;
  if (endedLoan === undefined) return;
  const isSource = ({ item, loan }: ExtentVersion) =>
    familyOf(item) === family && loan?.borrower === endedLoan.borrower;
  setLoan(transaction, endedLoan, isSource, undefined);
}

function setLoan(
  transaction: MetadataTransaction,
  { lender, index: key }: { lender: number; index: number },
  isSource: (version: ExtentVersion) => boolean,
  loan: ExtentVersion["loan"],
): void {
  const table = extentTable(lender);
  const stored = readVersions(transaction, table, key);
  if (!stored.some(isSource)) return;
  const versions = stored.map((version) => (isSource(version) ? { ...version, loan } : version));
  countRetainedBytes(transaction, { table, key }, () =>
    transaction.put(versionTable(table), key, { versions }),
  );
}

/** Returns the old versions of an extent, and the current one. */
export function listAll(transaction: MetadataTransaction, ino: number, index: number): Extent[] {
  const old = readVersions(transaction, extentTable(ino), index).map(({ item }) => item);
  const current = transaction.get(extentTable(ino), index);
  return current === undefined ? old : [...old, current];
}

/** Returns the extent that a snapshot has, as it is stored now. */
export function findInSnapshot(
  transaction: MetadataTransaction,
  snapshot: Snapshot,
  { ino, index }: ExtentKey,
): Extent | undefined {
  const current = transaction.get(extentTable(ino), index);
  if (current !== undefined && contains(snapshot, ino, current)) return current;
  const versions = readVersions(transaction, extentTable(ino), index);
  return versions.find(({ item, end }) => contains(snapshot, ino, item, end))?.item;
}

function mayHaveVersions(snapshots: readonly Snapshot[], ino: number): boolean {
  return ino < (snapshots.at(-1)?.nextIno ?? 0);
}

export function readVersions<Item extends StampedItem>(
  transaction: MetadataTransaction,
  table: Table<Item>,
  key: number,
): readonly Version<Item>[] {
  return transaction.get(versionTable(table), key)?.versions ?? [];
}

function replaceItem(transaction: MetadataTransaction, change: ItemChange, latest?: Snapshot) {
  const { table, key, item } = change;
  const ino = inoOf(table, key);
  if (latest === undefined || ino >= latest.nextIno) {
    transaction.changes.push(change);
    return;
  }
  const previous = transaction.get<StampedItem>(table, key);
  let stamp = previous?.stamp;
  if (previous !== undefined && contains(latest, ino, previous)) {
    const end = recordChange(transaction, latest, { table, key, endedStamp: stamp ?? 0 });
    const versions = [...readVersions(transaction, table, key), { item: previous, end }];
    transaction.put(versionTable(table), key, { versions });
    stamp = undefined;
  }
  if (item !== undefined) {
    stamp ??= recordChange(transaction, latest, { table, key, endedStamp: undefined });
    const isStamped = (item as StampedItem).stamp === stamp;
    transaction.put(table, key, isStamped ? item : withStamp(item, stamp));
    return;
  }
  transaction.delete(table, key);
  if (stamp !== undefined) transaction.delete(changeTable(shardOf(table)), stamp);
}

/** Adding the field after the spread would create a hidden class for each item. */
function withStamp(item: StampedItem, stamp: number): StampedItem {
  const stamped = { stamp, ...item };
  stamped.stamp = stamp;
  return stamped;
}

/** Returns the stamp of the change. */
function recordChange(transaction: MetadataTransaction, latest: Snapshot, change: Change): number {
  const stamp = nextStamp(transaction);
  const shard = shardOf(change.table);
  transaction.put(changeTable(shard), stamp, change);
  if ((transaction.get(CHANGED_SHARD_TABLE, shard)?.stamp ?? 0) < latest.id)
    transaction.put(CHANGED_SHARD_TABLE, shard, { stamp });
  return stamp;
}

function dropVersion(transaction: MetadataTransaction, { table, key }: Change, end: number): void {
  const all = readVersions<StampedItem>(transaction, table, key);
  const position = all.findIndex((version) => version.end === end);
  const dropped = all[position]?.item;
  if (dropped === undefined) throw new DamageError(`inode ${inoOf(table, key)} has lost a version`);
  const isExtent = kindOf(table) === "extents";
  const versions = isExtent
    ? removeExtentVersion(all as ExtentVersion[], position)
    : all.toSpliced(position, 1);
  if (versions.length > 0) transaction.put(versionTable(table), key, { versions });
  else transaction.delete(versionTable(table), key);
  if (dropped.stamp !== undefined) transaction.delete(changeTable(shardOf(table)), dropped.stamp);
  if (!isExtent) return;
  const [ino, extent] = [inoOf(table, key), dropped as Extent];
  const others = listAll(transaction, ino, key);
  if (!others.some((other) => other.object === extent.object))
    addGarbage(transaction, ino, key, extent);
  markConvertible(transaction, { ino, index: key }, others);
}

/** Runs `update`, which changes one item or its versions, and adjusts the snapshots' usage. */
function countRetainedBytes(
  transaction: MetadataTransaction,
  { table, key }: Pick<Change, "table" | "key">,
  update: () => void,
): void {
  const { counters } = transaction;
  const isCounted = kindOf(table) === "extents" || kindOf(table) === "xattrs";
  const measure = () =>
    isCounted
      ? measureVersions(table, transaction.get(table, key), readVersions(transaction, table, key))
      : 0;
  const otherBytes = (counters.snapshotBytes ?? 0) - measure();
  update();
  // After damage, the counter can be too low until a repair.
  counters.snapshotBytes = Math.max(0, otherBytes + measure());
}
