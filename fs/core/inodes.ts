/** Creates, changes and deletes inodes and their extents, within a transaction. */
import { FileError } from "../store/errors.ts";
import {
  extentTable,
  GARBAGE_TABLE,
  INODES_PER_TABLE,
  type Inode,
  inodeTable,
  MARKER,
  OBJECT_SIZE,
  TRIM_TABLE,
} from "../store/schema.ts";
import type { MetadataTransaction } from "../store/transaction.ts";
import { checkDataAccess, modeAfterWrite, resolveAttributes } from "./permissions.ts";
import {
  type AttributeChanges,
  type Caller,
  type FileSystemOptions,
  type InodeChange,
  MAX_FILE_SIZE,
  type Outcome,
} from "./types.ts";

/** Maximum extents that one transaction releases. The rest of a large file is trimmed later. */
const MAX_RELEASED_EXTENTS = 256;

/** The transaction, caller, timestamp and limits of a modifying call. */
export interface CallContext {
  readonly transaction: MetadataTransaction;
  readonly caller: Caller;
  readonly nowNs: bigint;
  readonly limits: Pick<FileSystemOptions, "quota" | "isFull">;
}

/** Journals the reply to a call together with its changes (invariant F3). */
export function recordReply({ transaction, caller: { callId } }: CallContext, outcome: Outcome) {
  if (callId !== undefined)
    transaction.replies.push({ callId, error: undefined, value: outcome.value });
  return outcome;
}

export function findInode(transaction: MetadataTransaction, ino: number): Inode | undefined {
  return ino < transaction.counters.nextIno ? transaction.get(inodeTable(ino), ino) : undefined;
}

export function requireInode(transaction: MetadataTransaction, ino: number): Inode {
  const inode = findInode(transaction, ino);
  if (inode === undefined) throw new FileError("STALE", `inode ${ino} does not exist`);
  return inode;
}

type InodeFields = Pick<
  Inode,
  "type" | "mode" | "uid" | "gid" | "parent" | "target" | "device" | "verifier"
>;

/** Returns an inode with a new number. The caller stores it with `updateInode`. */
export function allocateInode({ transaction, nowNs }: CallContext, fields: InodeFields): Inode {
  const ino = transaction.counters.nextIno++;
  transaction.counters.inodeCount += 1;
  if (ino % INODES_PER_TABLE === 0) transaction.assumeEmpty(inodeTable(ino));
  return buildInode(ino, fields, nowNs);
}

export function buildInode(ino: number, fields: InodeFields, nowNs: bigint): Inode {
  const { type, mode, uid, gid, parent, target, device, verifier } = fields;
  // The fields are in the codec's order, so that all inodes share one hidden class.
  return {
    ino,
    type,
    mode,
    nlink: type === "directory" ? 2 : 1,
    uid,
    gid,
    size: target?.length ?? 0,
    usedBytes: 0,
    atimeNs: nowNs,
    mtimeNs: nowNs,
    ctimeNs: nowNs,
    isTrimming: false,
    parent,
    target,
    device,
    verifier,
  };
}

/** Stores an inode with these changes and a new ctime. */
export function updateInode(
  { transaction, nowNs }: CallContext,
  before: Inode,
  changes: Partial<Inode>,
): InodeChange {
  const after = { ...before, ...changes, ctimeNs: nowNs };
  transaction.put(inodeTable(after.ino), after.ino, after);
  return { before, after };
}

/** Accounts for a removed directory entry, and deletes the inode if no link remains. */
export function unlinkInode(context: CallContext, inode: Inode): void {
  const { transaction } = context;
  const { ino, type, nlink, usedBytes } = inode;
  if (type !== "directory" && nlink > 1) {
    updateInode(context, inode, { nlink: nlink - 1 });
    return;
  }
  transaction.delete(inodeTable(ino), ino);
  transaction.counters.inodeCount -= 1;
  if (usedBytes > 0) trim(transaction, { ...inode, size: 0 });
}

/** A change of the size requires the file's exclusive lock, and must not expose truncated extents. */
export function setAttributes(
  context: CallContext,
  before: Inode,
  changes: AttributeChanges,
): InodeChange {
  const { caller, nowNs } = context;
  const resized = changes.size === undefined ? before : resize(context, before, changes.size);
  const attributes = resolveAttributes(caller, resized, changes, nowNs);
  const { after } = updateInode(context, resized, { verifier: undefined, ...attributes });
  return { before, after };
}

export function checkFileSize(size: number): void {
  if (size > MAX_FILE_SIZE) throw new FileError("FBIG");
}

function resize({ transaction, caller, nowNs }: CallContext, inode: Inode, size: number): Inode {
  checkDataAccess(caller, inode, "write");
  checkFileSize(size);
  const resized = { ...inode, size, mode: modeAfterWrite(caller, inode), mtimeNs: nowNs };
  if (size === 0 && inode.hasLostExtents) resized.hasLostExtents = undefined;
  return size < inode.size && inode.usedBytes > 0 ? trim(transaction, resized) : resized;
}

/** Releases more extents of a truncated or removed file. Returns whether any remain to release. */
export function continueTrim(transaction: MetadataTransaction, ino: number): boolean {
  const inode = findInode(transaction, ino);
  const trimmed = inode && trim(transaction, inode);
  const { isTrimming } = trimmed ?? releaseExtents(transaction, ino, 0);
  if (trimmed !== undefined) transaction.put(inodeTable(ino), ino, trimmed);
  if (!isTrimming) transaction.delete(TRIM_TABLE, ino);
  return isTrimming;
}

function trim(transaction: MetadataTransaction, inode: Inode): Inode {
  const { releasedBytes, isTrimming } = releaseExtents(transaction, inode.ino, inode.size);
  // Bytes that are still charged to an empty file belong to lost extents.
  const lostBytes = inode.size === 0 && !isTrimming ? inode.usedBytes - releasedBytes : 0;
  transaction.counters.usedBytes -= lostBytes;
  return { ...inode, usedBytes: inode.usedBytes - releasedBytes - lostBytes, isTrimming };
}

/** Shortens the extent that contains `size`, and turns later ones into garbage (invariant F4). */
function releaseExtents(transaction: MetadataTransaction, ino: number, size: number) {
  const table = extentTable(ino);
  const from = Math.floor(size / OBJECT_SIZE);
  const extents = transaction.scan(table, { from, limit: MAX_RELEASED_EXTENTS });
  let releasedBytes = 0;
  for (const {
    key,
    item: { object, length },
  } of extents) {
    const keptLength = Math.min(length, Math.max(0, size - key * OBJECT_SIZE));
    releasedBytes += length - keptLength;
    if (keptLength > 0) transaction.put(table, key, { object, length: keptLength });
    else {
      transaction.delete(table, key);
      transaction.put(GARBAGE_TABLE, object, MARKER);
    }
  }
  transaction.counters.usedBytes -= releasedBytes;
  const isTrimming = extents.length === MAX_RELEASED_EXTENTS;
  if (isTrimming) transaction.put(TRIM_TABLE, ino, MARKER);
  return { releasedBytes, isTrimming };
}
