/** Checks that the tables in a snapshot agree with each other. */
import { hashName, KEYS_PER_HASH } from "../core/directories.ts";
import {
  type DirectoryEntry,
  type Extent,
  entryTable,
  extentTable,
  GARBAGE_TABLE,
  type Inode,
  inodeTable,
  OBJECT_SIZE,
  ownerOf,
  RESERVED_TABLE,
  ROOT_INO,
  TRIM_TABLE,
} from "../store/schema.ts";
import type { Snapshot } from "./snapshot.ts";

export interface FileExtent extends Extent {
  readonly ino: number;
  readonly index: number;
}

/** The use of each data object that may exist, by object number. */
export type ObjectUses = Map<number, FileExtent | "reserved" | "garbage">;

/** Adds its findings to the snapshot's problems. */
export function checkMetadata(snapshot: Snapshot): ObjectUses {
  const { problems, counters } = snapshot;
  const entryCounts = checkEntries(snapshot);
  const reachable = findReachable(snapshot);
  let inodeCount = 0;
  for (const table of snapshot.listTables<Inode>("inodes")) {
    for (const [ino, inode] of snapshot.listRows(table)) {
      inodeCount += 1;
      if (findInode(snapshot, inode.ino) !== inode)
        problems.add("unreadable", `inode ${inode.ino} is stored under the wrong key`);
      if (ino >= counters.nextIno) problems.add("counter", `inode ${ino} was never allocated`);
      if (!reachable.has(ino))
        problems.add("unreachable", `inode ${ino} has no path from the root`);
      const check = inode.type === "directory" ? checkDirectory : checkFile;
      check(snapshot, inode, entryCounts.get(ino) ?? 0);
    }
  }
  problems.compare("counter", "the inode count", counters.inodeCount, inodeCount);
  return checkObjectUses(snapshot);
}

/** Returns the number of directory entries that refer to each inode. */
function checkEntries(snapshot: Snapshot): Map<number, number> {
  const { problems } = snapshot;
  const entryCounts = new Map<number, number>();
  for (const table of snapshot.listTables<DirectoryEntry>("entries")) {
    const directory = ownerOf(table);
    const hasDirectory = findInode(snapshot, directory)?.type === "directory";
    const names = new Set<string>();
    for (const [key, { name, ino }] of snapshot.listRows(table)) {
      const report = (problem: string) =>
        problems.add("entry", `entry ${quoteName(name)} of inode ${directory} ${problem}`);
      if (!hasDirectory) report("is not in a directory");
      if (key - (key % KEYS_PER_HASH) !== hashName(name)) report(`has the wrong key ${key}`);
      if (names.has(name)) report("occurs twice");
      if (findInode(snapshot, ino) === undefined) report(`refers to the missing inode ${ino}`);
      names.add(name);
      entryCounts.set(ino, (entryCounts.get(ino) ?? 0) + 1);
    }
  }
  return entryCounts;
}

function findReachable(snapshot: Snapshot): Set<number> {
  const { problems, counters } = snapshot;
  const root = findInode(snapshot, ROOT_INO);
  if (root?.type === "directory")
    problems.compare("parent", "the parent of the root", root.parent, ROOT_INO);
  // The first server of a file system creates its root.
  else if (counters.nextIno > ROOT_INO)
    problems.add("unreachable", "the root directory is missing");
  const reachable = new Set([ROOT_INO]);
  for (const directory of reachable)
    for (const [, { ino }] of snapshot.listRows(entryTable(directory))) reachable.add(ino);
  return reachable;
}

function checkDirectory(snapshot: Snapshot, { ino, size, nlink }: Inode, entryCount: number): void {
  const { problems } = snapshot;
  let childCount = 0;
  let linkCount = 2;
  for (const [, entry] of snapshot.listRows(entryTable(ino))) {
    childCount += 1;
    const child = findInode(snapshot, entry.ino);
    if (child?.type !== "directory") continue;
    linkCount += 1;
    problems.compare("parent", `the parent of directory ${child.ino}`, child.parent, ino);
  }
  problems.compare("directory-size", `the size of directory ${ino}`, size, childCount);
  problems.compare("link-count", `the link count of directory ${ino}`, nlink, linkCount);
  if (entryCount > (ino === ROOT_INO ? 0 : 1))
    problems.add("link-count", `directory ${ino} has more than one path`);
}

function checkFile(snapshot: Snapshot, inode: Inode, entryCount: number): void {
  const { problems } = snapshot;
  const { ino, size, isTrimming } = inode;
  problems.compare("link-count", `the link count of inode ${ino}`, inode.nlink, entryCount);
  let usedBytes = 0;
  for (const [index, { length }] of snapshot.listRows(extentTable(ino))) {
    usedBytes += length;
    const start = index * OBJECT_SIZE;
    const awaitsTrim = isTrimming && start >= size;
    if (length === 0 || length > OBJECT_SIZE)
      problems.add("extent", `extent ${index} of inode ${ino} has the invalid length ${length}`);
    else if (start + length > size && !awaitsTrim)
      problems.add("extent", `extent ${index} of inode ${ino} ends beyond the file size ${size}`);
  }
  problems.compare("extent", `the used byte count of inode ${ino}`, inode.usedBytes, usedBytes);
  if (isTrimming && snapshot.get(TRIM_TABLE, ino) === undefined)
    problems.add("extent", `the unfinished truncation of inode ${ino} is not queued`);
}

/** Checks that each data object has only one use (invariant F4). */
function checkObjectUses(snapshot: Snapshot): ObjectUses {
  const { problems, counters } = snapshot;
  const uses: ObjectUses = new Map();
  const addUse = (object: number, use: FileExtent | "reserved" | "garbage"): void => {
    const other = uses.get(object);
    if (other === undefined) uses.set(object, use);
    else
      problems.add(
        "extent",
        `data object ${object} is both ${describeUse(other)} and ${describeUse(use)}`,
      );
    if (object >= counters.nextObject)
      problems.add("counter", `data object ${object} was never allocated`);
  };
  let usedBytes = 0;
  for (const table of snapshot.listTables<Extent>("extents")) {
    const ino = ownerOf(table);
    const inode = findInode(snapshot, ino);
    const hasOwner = inode ? inode.type === "file" : snapshot.get(TRIM_TABLE, ino) !== undefined;
    for (const [index, { object, length }] of snapshot.listRows(table)) {
      if (!hasOwner) problems.add("extent", `extent ${index} of inode ${ino} belongs to no file`);
      addUse(object, { object, length, ino, index });
      usedBytes += length;
    }
  }
  for (const [object] of snapshot.listRows(RESERVED_TABLE)) addUse(object, "reserved");
  for (const [object] of snapshot.listRows(GARBAGE_TABLE)) addUse(object, "garbage");
  problems.compare("counter", "the used byte count", counters.usedBytes, usedBytes);
  return uses;
}

function findInode(snapshot: Snapshot, ino: number): Inode | undefined {
  return snapshot.get(inodeTable(ino), ino);
}

function describeUse(use: FileExtent | string): string {
  return typeof use === "string" ? use : `extent ${use.index} of inode ${use.ino}`;
}

function quoteName(name: string): string {
  return JSON.stringify(Buffer.from(name, "latin1").toString());
}
