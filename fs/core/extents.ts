/** Searches and shortens the extents of a file, within a transaction (invariant F4). */
import { markConvertible } from "../store/conversion-marks.ts";
import { DamageError } from "../store/errors.ts";
import {
  type Extent,
  extentTable,
  type Inode,
  MARKER,
  OBJECT_SIZE,
  TRIM_TABLE,
} from "../store/schema.ts";
import type { MetadataTransaction } from "../store/transaction.ts";
import { addGarbage, isShared, readSnapshots } from "../store/versions.ts";
import type { SeekTarget } from "./types.ts";

/** Maximum extents that one transaction scans or releases. A large file takes several transactions. */
const MAX_EXTENTS_PER_TRANSACTION = 256;
/** With snapshots, the old versions of all released extents must fit into one journal record. */
const MAX_EXTENTS_WITH_SNAPSHOTS = 24;
/** The versions of converted extents are larger, so that a record has room for only this many. */
const MAX_CONVERTED_VERSIONS = 1_500;

export interface PlacedExtent extends Extent {
  /** The offset in the file at which the extent starts. */
  readonly start: number;
}

export function hasTruncatedExtents(
  transaction: MetadataTransaction,
  inode: Inode,
  end: number,
): boolean {
  if (!inode.isTrimming) return false;
  const range = { from: Math.ceil(inode.size / OBJECT_SIZE), until: Math.ceil(end / OBJECT_SIZE) };
  return transaction.scan(extentTable(inode.ino), { limit: 1, ...range }).length > 0;
}

/** Throws if the first `length` bytes at this index include a hole that may have held data. */
export function findExtent(
  transaction: MetadataTransaction,
  inode: Inode,
  index: number,
  length: number,
) {
  const { ino, usedBytes, hasLostExtents } = inode;
  const table = extentTable(ino);
  if (usedBytes === 0) transaction.assumeEmpty(table);
  const extent = transaction.get(table, index);
  if (hasLostExtents && length > (extent?.length ?? 0))
    throw new DamageError(`extent ${index} of inode ${ino} was lost`);
  // A file that has lost its extents must not look like one large hole.
  if (extent === undefined && usedBytes > 0 && transaction.scan(table, { limit: 1 }).length === 0)
    throw new DamageError(`the extents of inode ${ino} are missing`);
  return extent;
}

/**
 * Lists the extents that have data in the byte range [from, until) and within the file's size. If
 * there may be more, `next` is the offset at which to continue.
 */
export function listExtents(
  transaction: MetadataTransaction,
  inode: Inode,
  from: number,
  until: number,
): { extents: PlacedExtent[]; next?: number } {
  const end = Math.min(until, inode.size);
  if (from >= end) return { extents: [] };
  // Throws if the extent table has been lost.
  findExtent(transaction, inode, Math.floor(from / OBJECT_SIZE), 0);
  const found = scanExtents(transaction, inode.ino, from, end);
  const extents = found.filter(({ start, length }) => start + length > from);
  const last = found[batchSizeOf(transaction) - 1];
  return last === undefined ? { extents } : { extents, next: last.start + OBJECT_SIZE };
}

/**
 * Searches one batch of extents, from an offset within the file. Unless `isFinal` is set, the search
 * continues at the returned offset. A search that finds nothing ends at the file's size.
 */
export function seekExtents(
  transaction: MetadataTransaction,
  inode: Inode,
  from: number,
  target: SeekTarget,
): { offset: number; isFinal: boolean } {
  const { size, usedBytes, isTrimming, hasLostExtents } = inode;
  // Lost extents count as data, so that a sparse copy fails instead of skipping them (invariant F8).
  if (hasLostExtents || (usedBytes === size && !isTrimming))
    return { offset: target === "data" ? from : size, isFinal: true };
  const { extents, next } = listExtents(transaction, inode, from, size);
  if (target === "data")
    return { offset: Math.max(from, extents[0]?.start ?? size), isFinal: true };
  let offset = from;
  for (const { start, length } of extents) if (start <= offset) offset = start + length;
  return { offset, isFinal: offset !== next || offset === size };
}

/** Shortens the extent that contains `size`, and turns a batch of later ones into garbage. */
export function releaseExtents(transaction: MetadataTransaction, ino: number, size: number) {
  const extents = scanExtents(transaction, ino, size, Number.MAX_SAFE_INTEGER);
  let releasedBytes = 0;
  for (const extent of extents) {
    const keptLength = Math.min(extent.length, Math.max(0, size - extent.start));
    releasedBytes += shortenExtent(transaction, ino, extent, keptLength);
  }
  const isTrimming = extents.length === batchSizeOf(transaction);
  if (isTrimming) transaction.put(TRIM_TABLE, ino, MARKER);
  return { releasedBytes, isTrimming };
}

/** Returns the number of released bytes, which the caller must subtract from the inode's. */
export function shortenExtent(
  transaction: MetadataTransaction,
  ino: number,
  { start, ...extent }: PlacedExtent,
  keptLength: number,
): number {
  const { length } = extent;
  if (keptLength === length) return 0;
  const table = extentTable(ino);
  const key = start / OBJECT_SIZE;
  if (keptLength > 0) {
    const shortened = { ...extent, length: keptLength };
    transaction.put(table, key, shortened);
    markConvertible(transaction, { ino, index: key }, [shortened]);
  } else {
    transaction.delete(table, key);
    releaseObject(transaction, ino, key, extent);
  }
  transaction.counters.usedBytes -= length - keptLength;
  return length - keptLength;
}

/** Turns the former object of an extent into garbage, unless a snapshot uses it. */
export function releaseObject(
  transaction: MetadataTransaction,
  ino: number,
  index: number,
  extent: Extent,
): void {
  if (isShared(transaction, ino, index)) return;
  addGarbage(transaction, ino, index, extent);
  // The old version from which the extent was forked may now be alone in its object.
  if (extent.changes !== undefined) markConvertible(transaction, { ino, index }, [extent]);
}

function batchSizeOf(transaction: MetadataTransaction): number {
  const { snapshotRevision, conversion, baseBytes } = transaction.counters;
  if (snapshotRevision === undefined) return MAX_EXTENTS_PER_TRANSACTION;
  if (conversion === undefined && baseBytes === undefined) return MAX_EXTENTS_WITH_SNAPSHOTS;
  const limit = Math.floor(MAX_CONVERTED_VERSIONS / readSnapshots(transaction).length);
  return Math.min(limit, MAX_EXTENTS_WITH_SNAPSHOTS);
}

function scanExtents(
  transaction: MetadataTransaction,
  ino: number,
  from: number,
  until: number,
): PlacedExtent[] {
  const items = transaction.scan(extentTable(ino), {
    from: Math.floor(from / OBJECT_SIZE),
    until: Math.ceil(until / OBJECT_SIZE),
    limit: batchSizeOf(transaction),
  });
  return items.map(({ key, item }) => ({ start: key * OBJECT_SIZE, ...item }));
}
