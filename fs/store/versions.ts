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
import { DamageError } from "./errors.ts";
import type { ItemChange } from "./journal.ts";
import {
  CHANGED_SHARD_TABLE,
  type Change,
  changeTable,
  END_KEY,
  type Extent,
  extentTable,
  GARBAGE_TABLE,
  inoOf,
  isVersioned,
  kindOf,
  MARKER,
  measureXattr,
  SNAPSHOT_TABLE,
  type Snapshot,
  type StampedItem,
  shardOf,
  type Table,
  type Version,
  versionTable,
  type Xattr,
} from "./schema.ts";
import type { MetadataTransaction } from "./transaction.ts";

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
  const { changes, counters } = transaction;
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
  const counted = new Set<number>();
  let bytes = 0;
  // A shared object only shrinks, so its oldest version is the longest.
  for (const { item } of versions as readonly Version<Extent>[]) {
    if (!counted.has(item.object)) bytes += item.length;
    counted.add(item.object);
  }
  const extent = current as Extent | undefined;
  return extent !== undefined && counted.has(extent.object) ? bytes - extent.length : bytes;
}

function mayHaveVersions(snapshots: readonly Snapshot[], ino: number): boolean {
  return ino < (snapshots.at(-1)?.nextIno ?? 0);
}

function readVersions<Item extends StampedItem>(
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
  const dropped = all.find((version) => version.end === end)?.item;
  if (dropped === undefined) throw new DamageError(`inode ${inoOf(table, key)} has lost a version`);
  const versions = all.filter((version) => version.end !== end);
  if (versions.length > 0) transaction.put(versionTable(table), key, { versions });
  else transaction.delete(versionTable(table), key);
  if (dropped.stamp !== undefined) transaction.delete(changeTable(shardOf(table)), dropped.stamp);
  if (kindOf(table) !== "extents") return;
  const { object } = dropped as Extent;
  const others = [transaction.get(table, key), ...versions.map(({ item }) => item)];
  if (!others.some((other) => (other as Extent | undefined)?.object === object))
    transaction.put(GARBAGE_TABLE, object, MARKER);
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
