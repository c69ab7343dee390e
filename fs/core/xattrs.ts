/**
 * Extended attributes (RFC 8276), with the permissions of Linux's "user" namespace. Each value gets a
 * new key, so snapshots keep at most one version of each of these large items.
 */
import { DamageError, FileError } from "../store/errors.ts";
import { type ByteString, type Inode, measureXattr, xattrTable } from "../store/schema.ts";
import type { MetadataTransaction } from "../store/transaction.ts";
import { nextStamp } from "../store/versions.ts";
import { type CallContext, requireInode, updateInode } from "./inodes.ts";
import { checkXattrChange } from "./permissions.ts";
import {
  MAX_NAME_SIZE,
  MAX_XATTR_BYTES,
  MAX_XATTR_SIZE,
  MAX_XATTRS,
  type Outcome,
  type XattrChange,
} from "./types.ts";

export function listXattrs(transaction: MetadataTransaction, { ino, xattrBytes = 0 }: Inode) {
  if (xattrBytes === 0) return [];
  const found = transaction.scan(xattrTable(ino), { limit: MAX_XATTRS });
  if (found.reduce((sum, { item }) => sum + measureXattr(item), 0) === xattrBytes) return found;
  throw new DamageError(`extended attributes of inode ${ino} are missing`);
}

export function changeXattr(context: CallContext, ino: number, change: XattrChange): Outcome {
  const { transaction, caller } = context;
  const { name, value } = change;
  const mustExist = value === undefined || change.mustExist;
  checkXattrName(name);
  const inode = requireInode(transaction, ino);
  checkXattrChange(caller, inode);
  const table = xattrTable(ino);
  const xattrs = listXattrs(transaction, inode);
  const previous = xattrs.find(({ item }) => item.name === name);
  if (mustExist === (previous === undefined)) throw new FileError(mustExist ? "NOXATTR" : "EXIST");
  if (xattrs.length === 0) transaction.assumeEmpty(table);
  let addedBytes = 0;
  if (previous !== undefined) {
    transaction.delete(table, previous.key);
    addedBytes -= measureXattr(previous.item);
  }
  if (value !== undefined) {
    if (value.length > MAX_XATTR_SIZE || (previous === undefined && xattrs.length === MAX_XATTRS))
      throw new FileError("XATTR2BIG");
    transaction.put(table, nextStamp(transaction), { name, value });
    addedBytes += measureXattr({ name, value });
  }
  const xattrBytes = (inode.xattrBytes ?? 0) + addedBytes;
  transaction.counters.usedBytes += addedBytes;
  if (addedBytes > 0) checkGrowth(context, xattrBytes);
  return { value: 0, file: updateInode(context, inode, { xattrBytes: xattrBytes || undefined }) };
}

function checkXattrName(name: ByteString): void {
  if (name.length > MAX_NAME_SIZE) throw new FileError("NAMETOOLONG");
  if (name === "" || name.includes("\0")) throw new FileError("INVAL");
}

function checkGrowth({ transaction, caller, limits }: CallContext, xattrBytes: number): void {
  const { maxBytes } = limits.quota();
  if (xattrBytes > MAX_XATTR_BYTES) throw new FileError("XATTR2BIG");
  if (maxBytes > 0 && transaction.counters.usedBytes > maxBytes) throw new FileError("DQUOT");
  if (limits.isFull() && !caller.isAllowedWhenFull) throw new FileError("NOSPC");
}
