/**
 * Makes the tables of a snapshot agree with each other, and lists what it had to change. A check
 * discards the changes and a repair commits them, so a preview shows what the repair will do.
 */
import { hashName, KEYS_PER_HASH } from "../core/directories.ts";
import { buildInode } from "../core/inodes.ts";
import type { FileSystemOptions } from "../core/types.ts";
import {
  type ByteString,
  type DirectoryEntry,
  type Extent,
  entryTable,
  extentTable,
  GARBAGE_TABLE,
  type Inode,
  inodeTable,
  MARKER,
  OBJECT_SIZE,
  ownerOf,
  RESERVED_TABLE,
  ROOT_INO,
  TRIM_TABLE,
} from "../store/schema.ts";
import type { MetadataSnapshot } from "./snapshot.ts";

export interface FileExtent extends Extent {
  readonly ino: number;
  readonly index: number;
}

export interface MetadataProblem {
  /** Undefined if the problem concerns the whole file system. */
  readonly ino: number | undefined;
  readonly message: string;
  readonly repair?: string;
}

interface Link {
  readonly directory: number;
  readonly name: ByteString;
}

export class Metadata {
  readonly snapshot: MetadataSnapshot;
  /** The problems that make data or names inaccessible. */
  readonly losses: MetadataProblem[] = [];
  /** The problems that cost no data, such as a wrong link count. */
  readonly mismatches: MetadataProblem[] = [];
  /** The inodes that are in no directory. */
  readonly orphans = new Set<number>();
  /** By object number. */
  readonly extents = new Map<number, FileExtent>();
  /** The lowest counters that fit the tables. */
  readonly counters = { nextIno: ROOT_INO, nextObject: 0, inodeCount: 0, usedBytes: 0 };
  readonly #links = new Map<number, Link[]>();

  constructor(snapshot: MetadataSnapshot, root: FileSystemOptions["root"]) {
    this.snapshot = snapshot;
    for (const { table, key } of snapshot.corruptItems)
      this.#addLoss(
        table === inodeTable(key) ? key : ownerOf(table) || undefined,
        "a metadata item is corrupt",
        "remove the item",
      );
    this.#restoreInodes(root);
    this.#connectTree();
    this.#collectExtents();
    for (const inode of snapshot.listInodes()) {
      this.counters.inodeCount += 1;
      this.counters.nextIno = Math.max(this.counters.nextIno, inode.ino + 1);
      if (inode.type === "directory") this.#fixDirectory(inode);
      else this.#fixFile(inode);
    }
    for (const name of ["inodeCount", "usedBytes"] as const)
      this.#compare(undefined, name, snapshot.counters[name], this.counters[name]);
  }

  /** Returns a path for each hard link. Below an orphan, a path starts with an inode number. */
  listPaths(ino: number): string[] {
    const links = this.#links.get(ino);
    if (links === undefined) return [ino === ROOT_INO ? "/" : `<inode ${ino}>`];
    return links.map((last) => {
      const links = [last, ...this.#listAncestors(last)].reverse();
      const { directory } = links[0] as Link;
      const names = [
        directory === ROOT_INO ? "" : `<inode ${directory}>`,
        ...links.map(({ name }) => name),
      ];
      return Buffer.from(names.join("/"), "latin1").toString();
    });
  }

  *#listAncestors({ directory }: Link): Generator<Link> {
    const linkOf = (ino: number) => this.#links.get(ino)?.[0];
    for (let link = linkOf(directory); link; link = linkOf(link.directory)) yield link;
  }

  /** Recreates each inode that an item refers to. Only root may access any surviving contents. */
  #restoreInodes(root: FileSystemOptions["root"]): void {
    const { snapshot } = this;
    const restore = (
      ino: number,
      fields: Partial<Inode> & Pick<Inode, "type" | "mode">,
      repair: string,
    ) => {
      if (snapshot.findInode(ino) !== undefined) return;
      snapshot.putInode({ ...buildInode(ino, { uid: 0, gid: 0, ...fields }, 0n), ...fields });
      this.#addLoss(ino, "the inode is missing", repair);
    };
    restore(ROOT_INO, { type: "directory", ...root }, "recreate the root directory");
    for (const table of snapshot.listTables("entries"))
      restore(ownerOf(table), { type: "directory", mode: 0o700 }, "recreate the directory");
    for (const table of snapshot.listTables("extents"))
      if (snapshot.get(TRIM_TABLE, ownerOf(table)) === undefined)
        restore(ownerOf(table), { type: "file", mode: 0o600 }, "recreate the file");
    // The name stays, so that the loss does not look like a deletion, for example to a backup tool.
    const placeholder = { type: "file", mode: 0o444, size: 1, hasLostExtents: true } as const;
    for (const table of snapshot.listTables<DirectoryEntry>("entries")) {
      for (const [key, { ino }] of snapshot.listItems(table)) {
        // An interrupted checkpoint can leave the entry of a removed file.
        if (snapshot.findInode(ino) === undefined && snapshot.get(TRIM_TABLE, ino))
          snapshot.set(table, key, undefined);
        else restore(ino, placeholder, "replace it with an unreadable file that can be removed");
      }
    }
  }

  #connectTree(): void {
    const { snapshot } = this;
    this.#visit(ROOT_INO);
    const unreached = [...snapshot.listInodes()].filter(({ ino }) => !this.#isReached(ino));
    const children = new Set<number>();
    for (const { ino } of unreached)
      for (const [, entry] of snapshot.listItems(entryTable(ino))) children.add(entry.ino);
    const tops = unreached.filter(({ ino }) => !children.has(ino));
    // A directory that is still unreached after `tops` is in or below a cycle.
    const directories = unreached.filter(({ type }) => type === "directory");
    for (const { ino, type } of [...tops, ...directories, ...unreached]) {
      if (this.#isReached(ino)) continue;
      this.orphans.add(ino);
      this.#addLoss(ino, `the ${type} has lost its name`, "move it to lost+found");
      if (type === "directory") this.#visit(ino);
    }
  }

  #isReached(ino: number): boolean {
    return ino === ROOT_INO || this.#links.has(ino) || this.orphans.has(ino);
  }

  /** Records the links below a directory, and removes the entries that a tree cannot have. */
  #visit(top: number): void {
    const { snapshot } = this;
    const directories = [top];
    for (const directory of directories) {
      const names = new Set<ByteString>();
      for (const [key, { name, ino }] of snapshot.listItems(entryTable(directory))) {
        const isDirectory = snapshot.findInode(ino)?.type === "directory";
        const isMisplaced = key - (key % KEYS_PER_HASH) !== hashName(name);
        if (isMisplaced || names.has(name) || (isDirectory && this.#isReached(ino))) {
          snapshot.set(entryTable(directory), key, undefined);
          const message = `the entry for inode ${ino} is ${isMisplaced ? "misplaced" : "a duplicate"}`;
          this.#addLoss(directory, message, "remove the entry");
          continue;
        }
        names.add(name);
        const links = this.#links.get(ino);
        if (links === undefined) this.#links.set(ino, [{ directory, name }]);
        else links.push({ directory, name });
        if (isDirectory) directories.push(ino);
      }
    }
  }

  /** Gives each data object a single use (invariant F4). An extent wins over the other uses. */
  #collectExtents(): void {
    const { snapshot, extents, counters } = this;
    for (const table of snapshot.listTables<Extent>("extents")) {
      const ino = ownerOf(table);
      const isFile = (snapshot.findInode(ino)?.type ?? "file") === "file";
      for (const [index, { object, length }] of snapshot.listItems(table)) {
        counters.nextObject = Math.max(counters.nextObject, object + 1);
        if (isFile && length > 0 && length <= OBJECT_SIZE && !extents.has(object)) {
          extents.set(object, { object, length, ino, index });
          counters.usedBytes += length;
          continue;
        }
        snapshot.set(table, index, undefined);
        this.#addLoss(ino, `extent ${index} is invalid`, "remove the extent");
      }
    }
    this.#fixUnusedObjects();
  }

  #fixUnusedObjects(): void {
    const { snapshot, extents, counters } = this;
    for (const table of [RESERVED_TABLE, GARBAGE_TABLE]) {
      for (const [object] of snapshot.listItems(table)) {
        counters.nextObject = Math.max(counters.nextObject, object + 1);
        const ino = extents.get(object)?.ino;
        if (ino === undefined) continue;
        snapshot.set(table, object, undefined);
        this.mismatches.push({
          ino,
          message: `data object ${object} is marked as unused`,
          repair: "keep it",
        });
      }
    }
  }

  #fixDirectory(inode: Inode): void {
    const { ino } = inode;
    let size = 0;
    let nlink = 2;
    for (const [, entry] of this.snapshot.listItems(entryTable(ino))) {
      size += 1;
      if (this.snapshot.findInode(entry.ino)?.type === "directory") nlink += 1;
    }
    if (size < inode.size)
      this.#addLoss(
        ino,
        `${inode.size - size} of ${inode.size} entries are missing`,
        "keep the others",
      );
    this.#correct(inode, { size, nlink, parent: this.#links.get(ino)?.[0]?.directory ?? ROOT_INO });
  }

  #fixFile(inode: Inode): void {
    const { snapshot } = this;
    const { ino, isTrimming } = inode;
    let { size, hasLostExtents } = inode;
    let usedBytes = 0;
    let visibleBytes = 0;
    for (const [index, { length }] of snapshot.listItems(extentTable(ino))) {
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
    if (isTrimming && snapshot.get(TRIM_TABLE, ino) === undefined) {
      snapshot.set(TRIM_TABLE, ino, MARKER);
      this.mismatches.push({ ino, message: "a truncation is unfinished", repair: "finish it" });
    }
    const nlink = this.#links.get(ino)?.length ?? 1;
    this.#correct(hasLostExtents ? { ...inode, hasLostExtents } : inode, {
      size,
      usedBytes,
      nlink,
    });
  }

  #correct(
    inode: Inode,
    expected: Partial<Record<"size" | "usedBytes" | "nlink" | "parent", number>>,
  ): void {
    for (const [name, value] of Object.entries(expected))
      if (!this.#compare(inode.ino, name, inode[name as keyof typeof expected], value))
        this.snapshot.putInode({ ...inode, ...expected });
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
