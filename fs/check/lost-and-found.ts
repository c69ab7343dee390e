/** Links orphans into `lost+found`, within a copy of the metadata. */
import { hashName, KEYS_PER_HASH } from "../core/directories.ts";
import { buildInode } from "../core/inodes.ts";
import { MAX_DIRECTORY_ENTRIES } from "../core/types.ts";
import { countBaseBytes } from "../store/bases.ts";
import type { StoredPart } from "../store/layers.ts";
import {
  entryTable,
  extentTable,
  type Inode,
  OBJECT_SIZE,
  RESERVED_TABLE,
  ROOT_INO,
} from "../store/schema.ts";
import type { Metadata } from "./metadata.ts";

/** An orphan has lost the directories that protected it, so only root may reach it. */
const DIRECTORY_MODE = 0o700;

/** Takes new inode numbers from `metadata.counters`, which must be beyond all issued ones. */
export class LostAndFound {
  readonly #metadata: Metadata;
  readonly #nowNs: bigint;
  readonly #generation: number;

  constructor(metadata: Metadata, nowNs: bigint, generation: number) {
    this.#metadata = metadata;
    this.#nowNs = nowNs;
    this.#generation = generation;
  }

  addInode(ino: number): void {
    this.#add(`inode-${ino}`, ino);
  }

  addObject({ object, home, pool, length: size }: StoredPart): void {
    const { copy, counters } = this.#metadata;
    // An unfound object is listed with size 0, which is not a valid length.
    const length = Math.min(size || OBJECT_SIZE, OBJECT_SIZE);
    const ino = this.#createInode("file", 0o600, length);
    const base = pool === undefined ? undefined : { pool, object, size: length, owner: ino };
    copy.set(extentTable(ino), 0, { object, length, home, layers: base && { base, patch: "" } });
    if (base !== undefined) countBaseBytes(counters, base.pool, length);
    // The next server would delete a reserved object.
    if (copy.get(RESERVED_TABLE, object)) copy.set(RESERVED_TABLE, object, undefined);
    counters.usedBytes += length;
    this.#add(`object-${object}`, ino);
  }

  /** Moves on to `lost+found.1` and so on if a directory is full or is not private to root. */
  #add(name: string, ino: number): void {
    for (let suffix = 0; ; suffix++) {
      const directory = this.#openDirectory(suffix === 0 ? "lost+found" : `lost+found.${suffix}`);
      if (directory?.type !== "directory" || directory.size >= MAX_DIRECTORY_ENTRIES) continue;
      if (directory.uid !== 0 || directory.mode !== DIRECTORY_MODE) continue;
      const { freeKey } = this.#lookUp(directory.ino, name);
      if (freeKey === undefined) continue;
      this.#link(directory.ino, freeKey, name, ino);
      return;
    }
  }

  #openDirectory(name: string): Inode | undefined {
    const { inode, freeKey } = this.#lookUp(ROOT_INO, name);
    if (freeKey === undefined) return inode;
    const ino = this.#createInode("directory", DIRECTORY_MODE, 0);
    this.#link(ROOT_INO, freeKey, name, ino);
    return this.#metadata.copy.findInode(ino);
  }

  #lookUp(directory: number, name: string) {
    const { copy } = this.#metadata;
    const from = hashName(name);
    let freeKey: number | undefined;
    for (let key = from; key < from + KEYS_PER_HASH; key++) {
      const entry = copy.get(entryTable(directory), key);
      if (entry?.name === name) return { inode: copy.findInode(entry.ino) };
      if (entry === undefined) freeKey ??= key;
    }
    return { freeKey };
  }

  #link(directory: number, key: number, name: string, ino: number): void {
    const { copy } = this.#metadata;
    const parent = copy.findInode(directory) as Inode;
    const child = copy.findInode(ino) as Inode;
    const isDirectory = child.type === "directory";
    copy.edit(entryTable(directory), key, { name, ino });
    if (isDirectory) copy.putInode({ ...child, parent: directory });
    copy.putInode({
      ...parent,
      size: parent.size + 1,
      nlink: parent.nlink + Number(isDirectory),
    });
  }

  #createInode(type: Inode["type"], mode: number, size: number): number {
    const { copy, counters } = this.#metadata;
    const ino = counters.nextIno++;
    counters.inodeCount += 1;
    copy.putInode({
      ...buildInode(ino, { type, mode, uid: 0, gid: 0, generation: this.#generation }, this.#nowNs),
      size,
      usedBytes: size,
    });
    return ino;
  }
}
