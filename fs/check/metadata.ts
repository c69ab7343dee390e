/**
 * Makes the tables of a metadata copy agree with each other, and lists what it had to change. A check
 * discards the changes and a repair commits them, so a preview shows what the repair will do.
 *
 * The copy is read in scans. Values that need random access are copied to arrays.
 */
import { hashName, KEYS_PER_HASH } from "../core/directories.ts";
import { buildInode } from "../core/inodes.ts";
import type { FileSystemOptions } from "../core/types.ts";
import { countBaseBytes } from "../store/bases.ts";
import { findDataObject, isWellFormed } from "../store/layers.ts";
import {
  type Base,
  type ByteString,
  borrowerTable,
  type DirectoryEntry,
  type Extent,
  entryTable,
  extentTable,
  GARBAGE_TABLE,
  INITIAL_COUNTERS,
  type Inode,
  inoOf,
  isVersioned,
  MARKER,
  measureXattr,
  OBJECT_SIZE,
  ORPHAN_TABLE,
  ownerOf,
  RESERVED_TABLE,
  ROOT_INO,
  SNAPSHOT_TABLE,
  type SnapshotList,
  TRIM_TABLE,
  xattrTable,
} from "../store/schema.ts";
import { SparseArray } from "./compact-tables.ts";
import { History } from "./history.ts";
import type { MetadataCopy } from "./metadata-copy.ts";
import { SnapshotTrees } from "./snapshot-trees.ts";
import { VersionTables } from "./version-tables.ts";

/** Replaces the length of an extent once a listing has shown that its object is long enough. */
export const VERIFIED = -1;
const TYPE = { missing: 0, file: 1, directory: 2, other: 3 };

export interface FileExtent extends Extent {
  readonly ino: number;
  readonly index: number;
  /** The stamp at which an old version has ended, or END_KEY. */
  readonly end: number;
}

export interface MetadataProblem {
  /** Undefined if the problem concerns the whole file system. */
  readonly ino: number | undefined;
  readonly message: string;
  readonly repair?: string;
}

export class Metadata {
  readonly copy: MetadataCopy;
  readonly history: History;
  readonly trees: SnapshotTrees;
  /** The problems that make data or names inaccessible. */
  readonly losses: MetadataProblem[] = [];
  /** The problems that cost no data, such as a wrong link count. */
  readonly mismatches: MetadataProblem[] = [];
  /** The inodes that are in no directory, although they were not removed. */
  readonly orphans = new Set<number>();
  /** The longest extent of each object number, or VERIFIED. Zero if no extent uses the object. */
  readonly extentLengths = new SparseArray(Int32Array);
  /** The stored objects in which an extent has a fork. */
  readonly homes = new SparseArray(Uint8Array);
  /** The lowest counters that fit the tables. */
  readonly counters = { ...INITIAL_COUNTERS, snapshotBytes: 0 };
  readonly #types = new SparseArray(Uint8Array);
  readonly #hasXattrs = new SparseArray(Uint8Array);
  /** The objects that an extent uses as its base. */
  readonly #bases = new SparseArray(Uint8Array);
  /** The objects that are reserved or garbage. */
  readonly #unused = new SparseArray(Uint8Array);
  /** The directory entries of each inode, as a linked list. Links are numbered from 1. */
  readonly #links = {
    count: 0,
    lastByInode: new SparseArray(Uint32Array),
    previous: new SparseArray(Uint32Array),
    directory: new SparseArray(Float64Array),
    key: new SparseArray(Float64Array),
  };
  /** The number of inodes that the tree walk has reached, including the root. */
  #reachedCount = 1;

  constructor(copy: MetadataCopy, list: SnapshotList | undefined) {
    this.copy = copy;
    this.history = new History(copy, list?.snapshots ?? []);
    this.trees = new SnapshotTrees(this.history);
    this.counters.nextIno = list?.snapshots.at(-1)?.nextIno ?? ROOT_INO;
    this.counters.nextObject = copy.lastStamp + 1;
    // The marks of unconverted files may be lost, so a repair starts the pass again.
    const { conversion } = copy.counters;
    this.counters.conversion = conversion && { ...conversion, nextIno: 0 };
  }

  async reconcile(root: FileSystemOptions["root"]): Promise<this> {
    const { copy } = this;
    for await (const [ino, { type }] of copy.list<Inode>("inodes")) this.#addInode(ino, type);
    for (const { table, key } of copy.corruptItems)
      this.#addLoss(
        isVersioned(table) ? inoOf(table, key) : undefined,
        "a metadata item is corrupt",
        "remove the item",
      );
    this.#checkSnapshotList();
    await this.#collectExtents();
    for (const shard of await new VersionTables(this).reconcile()) {
      const message = `the history of shard ${shard} does not match the snapshots`;
      this.mismatches.push({ ino: undefined, message, repair: "rebuild it" });
    }
    await this.trees.reconcile();
    await this.#restoreInodes(root);
    await this.#connectTree();
    for await (const [, inode] of copy.list<Inode>("inodes")) {
      if (inode.type === "directory") await this.#fixDirectory(inode);
      else await this.#fixFile(inode);
      if (inode.xattrBytes || this.#hasXattrs.get(inode.ino)) await this.#fixXattrs(inode.ino);
    }
    for (const name of ["inodeCount", "usedBytes", "snapshotBytes"] as const)
      this.#compare(undefined, name, copy.counters[name] ?? 0, this.counters[name]);
    await this.#checkBaseBytes();
    return this;
  }

  isDirectory(ino: number): boolean {
    return this.#types.get(ino) === TYPE.directory;
  }

  /** Returns a path for each hard link. Below an orphan, a path starts with an inode number. */
  listPaths(ino: number): string[] {
    const links = this.#listLinks(ino);
    if (links.length === 0) return [ino === ROOT_INO ? "/" : `<inode ${ino}>`];
    return links.map((last) => {
      let [path, top] = ["", ino];
      for (let link = last; link !== 0; link = this.#links.lastByInode.get(top)) {
        top = this.#links.directory.get(link);
        path = `/${this.copy.get(entryTable(top), this.#links.key.get(link))?.name}${path}`;
      }
      return Buffer.from(top === ROOT_INO ? path : `<inode ${top}>${path}`, "latin1").toString();
    });
  }

  /**
   * Gives a data object a single use (invariant F4), which only the versions of one extent can share.
   * An extent wins over the other uses. Returns false if the extent is invalid.
   */
  claimObjects(ino: number, extent: Extent, isShared = false): boolean {
    const { object, length, home, layers } = extent;
    const { extentLengths, counters } = this;
    const base = layers?.base;
    const stored = findDataObject(extent);
    const claimedLength = extentLengths.get(object);
    counters.nextObject = Math.max(counters.nextObject, object + 1, (base?.object ?? 0) + 1);
    if (length === 0 || length > OBJECT_SIZE || (layers && !isWellFormed(layers))) return false;
    if (stored && claimedLength !== 0 && !isShared) return false;
    if (base && extentLengths.get(base.object) !== 0 && !this.#bases.get(base.object)) return false;
    // A fork is newer than its home, so its ID is never that of the original fork.
    if (home !== undefined && home >= object) return false;
    if (base !== undefined) this.#claimBase(ino, base);
    if (stored === undefined) return true;
    if (home !== undefined) this.homes.set(home, 1);
    extentLengths.set(object, Math.max(stored.length, claimedLength));
    if (!isShared && this.#unused.get(object)) this.#keepObject(ino, object);
    return true;
  }

  /** Any extent can share a base, if the collector can find its file (invariant F29). */
  #claimBase(ino: number, { pool, object, size, owner }: Base): void {
    const { copy } = this;
    const inos = ino === owner ? [ino] : (copy.get(borrowerTable(owner), object)?.inos ?? []);
    if (!inos.includes(ino)) {
      copy.set(borrowerTable(owner), object, { inos: [...inos, ino] });
      const message = `the file is not recorded as a user of data object ${object}`;
      this.mismatches.push({ ino, message, repair: "record it" });
    }
    if (this.#bases.get(object)) return;
    this.#bases.set(object, 1);
    this.extentLengths.set(object, size);
    countBaseBytes(this.counters, pool, size);
    // The garbage table can have a base that is in use, for the collector to verify.
    if (this.#unused.get(object) && !copy.get(GARBAGE_TABLE, object)?.base)
      this.#keepObject(ino, object);
  }

  #keepObject(ino: number, object: number): void {
    for (const markers of [RESERVED_TABLE, GARBAGE_TABLE])
      if (this.copy.get(markers, object)) this.copy.set(markers, object, undefined);
    const message = `data object ${object} is marked as unused`;
    this.mismatches.push({ ino, message, repair: "keep it" });
  }

  async #checkBaseBytes(): Promise<void> {
    const { copy, counters } = this;
    for await (const [object, { pool, base }] of copy.list(GARBAGE_TABLE))
      if (pool !== undefined && base && !this.#bases.get(object))
        countBaseBytes(counters, pool, base.size);
    const [stored, expected] = [copy.counters.baseBytes, counters.baseBytes];
    for (const pool of new Set([...(stored?.keys() ?? []), ...(expected?.keys() ?? [])])) {
      const name = `the usage of pool ${pool}`;
      this.#compare(undefined, name, stored?.get(pool) ?? 0, expected?.get(pool) ?? 0);
    }
  }

  /** The repair stores the new list when it commits. */
  #checkSnapshotList(): void {
    const { copy, history } = this;
    if (copy.get(SNAPSHOT_TABLE, 0)?.revision === copy.counters.snapshotRevision) return;
    copy.set(SNAPSHOT_TABLE, 0, undefined);
    const repair = `rebuild it with the snapshots that are still known (${history.snapshots.length})`;
    this.#addLoss(undefined, "the list of snapshots does not match the journal", repair);
  }

  #listLinks(ino: number): number[] {
    const { lastByInode, previous } = this.#links;
    const links: number[] = [];
    for (let link = lastByInode.get(ino); link !== 0; link = previous.get(link)) links.push(link);
    return links.reverse();
  }

  #addInode(ino: number, type: Inode["type"]): void {
    this.#types.set(ino, TYPE[type === "file" || type === "directory" ? type : "other"]);
    this.counters.inodeCount += 1;
    this.counters.nextIno = Math.max(this.counters.nextIno, ino + 1);
  }

  /** Recreates each inode that an item refers to. Only root may access any surviving contents. */
  async #restoreInodes(root: FileSystemOptions["root"]): Promise<void> {
    const { copy } = this;
    const exists = (ino: number) => this.#types.get(ino) !== TYPE.missing;
    const restore = (
      ino: number,
      fields: Partial<Inode> & Pick<Inode, "type" | "mode">,
      repair: string,
    ) => {
      if (exists(ino)) return;
      this.#addInode(ino, fields.type);
      copy.putInode({ ...buildInode(ino, { uid: 0, gid: 0, ...fields }, 0n), ...fields });
      this.#addLoss(ino, "the inode is missing", repair);
    };
    restore(ROOT_INO, { type: "directory", ...root }, "recreate the root directory");
    for await (const [, , table] of copy.list("entries"))
      restore(ownerOf(table), { type: "directory", mode: 0o700 }, "recreate the directory");
    for await (const [, , table] of copy.list("extents"))
      if (!exists(ownerOf(table)) && copy.get(TRIM_TABLE, ownerOf(table)) === undefined)
        restore(ownerOf(table), { type: "file", mode: 0o600 }, "recreate the file");
    // The name stays, so that the loss does not look like a deletion, for example to a backup tool.
    const placeholder = { type: "file", mode: 0o444, size: 1, hasLostExtents: true } as const;
    for await (const [, , table] of copy.list("xattrs")) {
      this.#hasXattrs.set(ownerOf(table), 1);
      restore(ownerOf(table), { ...placeholder, mode: 0o600 }, "recreate the file");
    }
    for await (const [key, { ino }, table] of copy.list<DirectoryEntry>("entries")) {
      // An interrupted checkpoint can leave the entry of a removed file.
      if (!exists(ino) && copy.get(TRIM_TABLE, ino)) copy.edit(table, key, undefined);
      else restore(ino, placeholder, "replace it with an unreadable file that can be removed");
    }
  }

  async #connectTree(): Promise<void> {
    const { copy } = this;
    await this.#visit(ROOT_INO);
    const children = new SparseArray(Uint8Array);
    for await (const [, { ino }, table] of copy.list<DirectoryEntry>("entries"))
      if (!this.#isReached(ownerOf(table))) children.set(ino, 1);
    const isTop = (ino: number) => children.get(ino) === 0;
    // A directory that is still unreached after the tops is in or below a cycle.
    for (const isOrphan of [isTop, (ino: number) => this.isDirectory(ino), () => true]) {
      if (this.#reachedCount === this.counters.inodeCount) return;
      for await (const [ino, { type, nlink }] of copy.list<Inode>("inodes")) {
        // A file that was removed while open needs no name (invariant F12).
        if (type === "file" && nlink === 0) continue;
        if (this.#isReached(ino) || !isOrphan(ino)) continue;
        this.orphans.add(ino);
        this.#reachedCount += 1;
        this.#addLoss(ino, `the ${type} has lost its name`, "move it to lost+found");
        if (type === "directory") await this.#visit(ino);
      }
    }
  }

  #isReached(ino: number): boolean {
    return ino === ROOT_INO || this.#links.lastByInode.get(ino) !== 0 || this.orphans.has(ino);
  }

  /** Records the links below a directory, and removes the entries that a tree cannot have. */
  async #visit(top: number): Promise<void> {
    const { copy } = this;
    const directories = [top];
    for (const directory of directories) {
      const names = new Set<ByteString>();
      for await (const [key, { name, ino }] of copy.list(entryTable(directory))) {
        const isDirectory = this.isDirectory(ino);
        const isMisplaced = key - (key % KEYS_PER_HASH) !== hashName(name);
        if (isMisplaced || names.has(name) || (isDirectory && this.#isReached(ino))) {
          copy.edit(entryTable(directory), key, undefined);
          const message = `the entry for inode ${ino} is ${isMisplaced ? "misplaced" : "a duplicate"}`;
          this.#addLoss(directory, message, "remove the entry");
          continue;
        }
        names.add(name);
        if (!this.#isReached(ino)) this.#reachedCount += 1;
        const link = ++this.#links.count;
        this.#links.directory.set(link, directory);
        this.#links.key.set(link, key);
        this.#links.previous.set(link, this.#links.lastByInode.get(ino));
        this.#links.lastByInode.set(ino, link);
        if (isDirectory) directories.push(ino);
      }
    }
  }

  async #collectExtents(): Promise<void> {
    const { copy, counters } = this;
    for (const table of [RESERVED_TABLE, GARBAGE_TABLE]) {
      for await (const [object] of copy.list(table)) {
        counters.nextObject = Math.max(counters.nextObject, object + 1);
        this.#unused.set(object, 1);
      }
    }
    for await (const [index, extent, table] of copy.list<Extent>("extents")) {
      const ino = ownerOf(table);
      const isFile = (this.#types.get(ino) || TYPE.file) === TYPE.file;
      if (isFile && this.claimObjects(ino, extent)) counters.usedBytes += extent.length;
      else {
        copy.set(table, index, undefined);
        this.#addLoss(ino, `extent ${index} is invalid`, "remove the extent");
      }
    }
  }

  async #fixDirectory(inode: Inode): Promise<void> {
    const { ino } = inode;
    let size = 0;
    let nlink = 2;
    for await (const [, entry] of this.copy.list(entryTable(ino))) {
      size += 1;
      if (this.isDirectory(entry.ino)) nlink += 1;
    }
    if (size < inode.size)
      this.#addLoss(
        ino,
        `${inode.size - size} of ${inode.size} entries are missing`,
        "keep the others",
      );
    const parent = this.#links.directory.get(this.#links.lastByInode.get(ino)) || ROOT_INO;
    this.#correct(inode, { size, nlink, parent });
  }

  async #fixFile(inode: Inode): Promise<void> {
    const { copy } = this;
    const { ino, isTrimming } = inode;
    let { size, hasLostExtents } = inode;
    let usedBytes = 0;
    let visibleBytes = 0;
    for await (const [index, { length }] of copy.list(extentTable(ino))) {
      usedBytes += length;
      if (isTrimming && index * OBJECT_SIZE >= inode.size) continue;
      visibleBytes += length;
      size = Math.max(size, index * OBJECT_SIZE + length);
    }
    if (visibleBytes < size && usedBytes !== inode.usedBytes) {
      hasLostExtents = true;
      this.#addLoss(ino, "extents are missing", "keep the others");
    } else if (visibleBytes < size && hasLostExtents)
      this.losses.push({ ino, message: "data was lost; remove or replace the file" });
    if (isTrimming && copy.get(TRIM_TABLE, ino) === undefined) {
      copy.set(TRIM_TABLE, ino, MARKER);
      this.mismatches.push({ ino, message: "a truncation is unfinished", repair: "finish it" });
    }
    const nlink = this.#listLinks(ino).length || Number(this.orphans.has(ino));
    if (nlink === 0 && copy.get(ORPHAN_TABLE, ino) === undefined) {
      copy.set(ORPHAN_TABLE, ino, MARKER);
      this.mismatches.push({ ino, message: "a removal is unfinished", repair: "finish it" });
    }
    this.#correct(hasLostExtents ? { ...inode, hasLostExtents } : inode, {
      size,
      usedBytes,
      nlink,
    });
  }

  async #fixXattrs(ino: number): Promise<void> {
    const { copy } = this;
    const inode = copy.findInode(ino) as Inode;
    const names = new Set<ByteString>();
    let bytes = 0;
    for await (const [key, xattr, table] of copy.list(xattrTable(ino))) {
      if (names.has(xattr.name)) {
        copy.edit(table, key, undefined);
        this.#addLoss(ino, "an extended attribute has two values", "keep one");
      } else bytes += measureXattr(xattr);
      names.add(xattr.name);
    }
    this.counters.usedBytes += bytes;
    if (bytes === inode.xattrBytes) return;
    copy.putInode({ ...inode, xattrBytes: bytes || undefined });
    this.#addLoss(ino, "extended attributes are missing or outdated", "keep those that exist");
  }

  #correct(
    inode: Inode,
    expected: Partial<Record<"size" | "usedBytes" | "nlink" | "parent", number>>,
  ): void {
    for (const [name, value] of Object.entries(expected))
      if (!this.#compare(inode.ino, name, inode[name as keyof typeof expected], value))
        this.copy.putInode({ ...inode, ...expected });
  }

  #compare(
    ino: number | undefined,
    name: string,
    stored: number | undefined,
    expected: number,
  ): boolean {
    if (stored === expected) return true;
    this.mismatches.push({
      ino,
      message: `${name} is ${stored}, expected ${expected}`,
      repair: "correct it",
    });
    return false;
  }

  #addLoss(ino: number | undefined, message: string, repair: string): void {
    this.losses.push({ ino, message, repair });
  }
}
