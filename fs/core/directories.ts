/**
 * Directory entries. An entry's key is a 48-bit hash of its name, followed by four bits that
 * separate collisions. A key never changes, so it also serves as the READDIR cookie.
 */
import { xxh64 } from "../../cluster/wire/checksum.ts";
import { DamageError, FileError } from "../store/errors.ts";
import { type ByteString, entryTable, type Inode } from "../store/schema.ts";
import type { MetadataTransaction } from "../store/transaction.ts";
import { findInode, requireInode } from "./inodes.ts";
import { checkPermission, EXECUTE, READ } from "./permissions.ts";
import {
  type Caller,
  type Listing,
  type ListOptions,
  type Location,
  MAX_NAME_SIZE,
} from "./types.ts";

export const KEYS_PER_HASH = 16;
const KEY_BITS = 52;
/** A lookup that misses the cache loads a part of the directory with about this many entries. */
const ENTRIES_PER_PAGE = 128;
/** Cookies 1 and 2 belong to "." and "..". */
export const FIRST_COOKIE = 3;

/** The result of looking up a name. */
export interface Slot {
  readonly directory: Inode;
  readonly name: ByteString;
  readonly inode: Inode | undefined;
  /** The key of the entry, or else a free key for it. Undefined for "." and "..", or if none is free. */
  readonly key: number | undefined;
}

/** Returns the first of the keys that an entry with this name can have. */
export function hashName(name: ByteString): number {
  return Number(xxh64(Buffer.from(name, "latin1")) >> 16n) * KEYS_PER_HASH;
}

export function findSlot(
  transaction: MetadataTransaction,
  caller: Caller,
  location: Location,
): Slot {
  const { name } = location;
  const directory = openDirectory(transaction, location.directory);
  checkPermission(caller, directory, EXECUTE);
  if (name.length > MAX_NAME_SIZE) throw new FileError("NAMETOOLONG");
  // Linux's server refuses such names with the same error.
  if (name === "" || /[/\0]/.test(name)) throw new FileError("ACCES");
  if (name === "." || name === "..") {
    const inode = name === "." ? directory : requireInode(transaction, parentOf(directory));
    return { directory, name, inode, key: undefined };
  }
  const from = hashName(name);
  const until = from + KEYS_PER_HASH;
  const pageBits = Math.ceil(Math.log2(Math.max(1, directory.size / ENTRIES_PER_PAGE)));
  const range = { from, until, limit: KEYS_PER_HASH, alignment: 2 ** (KEY_BITS - pageBits) };
  let freeKey = from;
  for (const { key, item } of transaction.scan(entryTable(directory.ino), range)) {
    if (key === freeKey) freeKey += 1;
    if (item.name !== name) continue;
    const inode = findInode(transaction, item.ino);
    if (inode !== undefined) return { directory, name, inode, key };
    throw new DamageError(`directory ${directory.ino} refers to the missing inode ${item.ino}`);
  }
  checkEntriesExist(transaction, directory);
  return { directory, name, inode: undefined, key: freeKey < until ? freeKey : undefined };
}

export function listEntries(
  transaction: MetadataTransaction,
  caller: Caller,
  ino: number,
  { cookie, limit }: ListOptions,
): Listing {
  const directory = openDirectory(transaction, ino);
  checkPermission(caller, directory, READ);
  const entries = [
    { name: ".", ino, cookie: 1 },
    { name: "..", ino: parentOf(directory), cookie: 2 },
  ].slice(cookie);
  const from = Math.max(0, cookie + 1 - FIRST_COOKIE);
  const items = transaction.scan(entryTable(ino), { from, limit: limit + 1 });
  if (items.length === 0) checkEntriesExist(transaction, directory);
  for (const { key, item } of items)
    entries.push({ name: item.name, ino: item.ino, cookie: key + FIRST_COOKIE });
  const isEnd = entries.length <= limit && !directory.hasLostEntries;
  return { directory, entries: entries.slice(0, limit), isEnd };
}

export function parentOf({ ino, parent = ino }: Inode): number {
  return parent;
}

/** A directory that has lost entries must not look empty or complete (invariant F21). */
function checkEntriesExist(transaction: MetadataTransaction, directory: Inode): void {
  const { ino, size, hasLostEntries } = directory;
  if (hasLostEntries) throw new DamageError(`directory ${ino} has lost entries`);
  if (size > 0 && transaction.scan(entryTable(ino), { limit: 1 }).length === 0)
    throw new DamageError(`the entries of directory ${ino} are missing`);
}

function openDirectory(transaction: MetadataTransaction, ino: number): Inode {
  const directory = requireInode(transaction, ino);
  if (directory.type !== "directory") throw new FileError("NOTDIR");
  if (directory.size === 0) transaction.assumeEmpty(entryTable(ino));
  return directory;
}
