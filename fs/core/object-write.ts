/** A write to one extent, and the changes of metadata that commit it. */
import type { ObjectRange } from "../../client/striping.ts";
import { addBorrower } from "../store/bases.ts";
import { selectBlocks } from "../store/block-set.ts";
import { DamageError, ExtentMovedError, ForkLimitError } from "../store/errors.ts";
import { haveSameObjects } from "../store/layers.ts";
import { findChangesSince } from "../store/retained-bytes.ts";
import { type Extent, extentTable, inodeTable, OBJECT_SIZE } from "../store/schema.ts";
import type { MetadataTransaction } from "../store/transaction.ts";
import {
  findInSnapshot,
  isShared,
  readVersions,
  requireSnapshot,
  startLoan,
} from "../store/versions.ts";
import { type CallContext, recordReply, requireInode, updateInode } from "./inodes.ts";
import { modeAfterWrite } from "./permissions.ts";
import type { Caller, Outcome, SnapshotExtent } from "./types.ts";

type WriteOrigin =
  /** `writtenCount` is the number of bytes that the call has written once this part is done. */
  | { readonly type: "call"; readonly writtenCount: number; readonly isLast: boolean }
  /** Buffered data already has its times and its part of the quota. */
  | { readonly type: "buffer"; readonly onFlush: FlushObserver };

/** Adds to the transaction that commits buffered data. */
export type FlushObserver = (transaction: MetadataTransaction) => void;

/** The origin of a write that is one step of another call, which records its own reply. */
export const STEP_OF_CALL: WriteOrigin = { type: "call", writtenCount: 0, isLast: false };

/** The part of a write that falls into one object. */
export interface ObjectWrite extends ObjectRange {
  readonly caller: Caller;
  readonly ino: number;
  readonly data: Uint8Array;
  readonly origin: WriteOrigin;
  readonly isTrimming: boolean;
  /** Replaces the whole extent, instead of `data`. */
  readonly source?: SnapshotExtent;
}

/** Whether an extent can share blocks with old versions, and so records which ones it has changed. */
export function tracksChanges({ home, layers }: Extent): boolean {
  return home !== undefined || layers !== undefined;
}

type Sharing = Pick<Extent, "changes" | "lender">;

/** Returns what a fork shares with old versions after a write (see retained-bytes.ts). */
export function trackSharing(transaction: MetadataTransaction, write: ObjectWrite): Sharing {
  const { ino, index, offset, length, source } = write;
  if (source !== undefined) return trackRestore(transaction, write, source);
  const previous = transaction.get(extentTable(ino), index);
  const earlier = isShared(transaction, ino, index) ? 0n : (previous?.changes ?? 0n);
  const written = selectBlocks(Math.min(offset, previous?.length ?? 0), offset + length);
  return { changes: earlier | written, lender: previous?.lender };
}

function trackRestore(
  transaction: MetadataTransaction,
  { ino, index }: ObjectWrite,
  source: SnapshotExtent,
): Sharing {
  const previous = transaction.get(extentTable(ino), index);
  // Once the snapshot is deleted, a write may have changed the source before it was forked.
  const snapshot = requireSnapshot(transaction, source.snapshotId);
  const base = source.extent.layers?.base;
  if (base !== undefined) {
    requireUnmoved(transaction, source);
    if (!addBorrower(transaction, base, { ino, index })) throw new ForkLimitError();
  }
  startLoan(transaction, snapshot, { lender: source.ino, borrower: ino, index });
  const versions = ino === source.ino ? readVersions(transaction, extentTable(ino), index) : [];
  const changes = findChangesSince(source.extent, versions, previous) || undefined;
  return { changes, lender: source.ino };
}

export function findSource(transaction: MetadataTransaction, source: SnapshotExtent): Extent {
  const snapshot = requireSnapshot(transaction, source.snapshotId);
  const extent = findInSnapshot(transaction, snapshot, source);
  if (extent === undefined) throw new DamageError(`inode ${source.ino} has lost a version`);
  return extent;
}

export function requireUnmoved(transaction: MetadataTransaction, source: SnapshotExtent): void {
  if (!haveSameObjects(findSource(transaction, source), source.extent))
    throw new ExtentMovedError();
}

export function recordOverwrite(transaction: MetadataTransaction, write: ObjectWrite): void {
  const table = extentTable(write.ino);
  const extent = transaction.get(table, write.index);
  if (!extent || !tracksChanges(extent) || transaction.counters.snapshotRevision === undefined)
    return;
  const changes = (extent.changes ?? 0n) | selectBlocks(write.offset, write.offset + write.length);
  if (changes !== extent.changes) transaction.put(table, write.index, { ...extent, changes });
}

export function commitWrite(context: CallContext, write: ObjectWrite, addedBytes: number): Outcome {
  const { transaction, caller, nowNs } = context;
  const inode = requireInode(transaction, write.ino);
  transaction.counters.usedBytes += addedBytes;
  const size = Math.max(inode.size, write.index * OBJECT_SIZE + write.offset + write.length);
  const usedBytes = inode.usedBytes + addedBytes;
  const { origin } = write;
  if (origin.type === "buffer") {
    const flushed = { ...context.buffer.withTimes(inode), size, usedBytes };
    transaction.put(inodeTable(write.ino), write.ino, flushed);
    origin.onFlush(transaction);
    return { value: 0 };
  }
  const mode = modeAfterWrite(caller, inode);
  const file = updateInode(context, inode, { size, usedBytes, mode, mtimeNs: nowNs });
  const outcome = { value: origin.writtenCount, file };
  return origin.isLast ? recordReply(context, outcome) : outcome;
}
