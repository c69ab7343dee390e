/**
 * Lists the files of a file system's backup.
 *
 * The backup stores inodes by number, so the walk visits the lowest pending number first. A walk by
 * directory would download a pack for each file. The pending paths can number millions, and are
 * therefore in a temporary database.
 */
import { DatabaseSync } from "node:sqlite";
import { readAhead } from "../../../block/transfer/changes.ts";
import { escapePath, splitPath, unescapePath } from "../../../fs/snapshots/files.ts";
import { type ByteString, OBJECT_SIZE, ROOT_INO } from "../../../fs/store/schema.ts";
import { damagedBackup, type TreeItem } from "../../repository/tree.ts";
import {
  type FileTreeReader,
  formatKey,
  isDirectoryItem,
  parseKey,
  type SavedInode,
} from "../files/format.ts";
import { describeDamage, type Entry, type Loss, lostRange, type Piece } from "./entry.ts";
import { mapName } from "./names.ts";

const MAX_PATH_BYTES = 4_096;
/** A read takes several MiB while it is decoded, and the cache of packs already takes 48 MiB. */
const MAX_READS_PER_FILE = 4;

/** `path` is empty for the root, and otherwise starts with a slash. */
type Visit = { readonly ino: number; readonly path: ByteString };

class VisitQueue {
  /** An empty name makes SQLite use a private file, which it deletes. */
  readonly #database = new DatabaseSync("");
  readonly #sql = this.#database.createTagStore();

  constructor() {
    this.#database.exec(`
      PRAGMA journal_mode = OFF;
      CREATE TABLE pending (ino INTEGER, path TEXT, PRIMARY KEY (ino, path)) WITHOUT ROWID;
      CREATE TABLE visited (ino INTEGER PRIMARY KEY);
      CREATE TABLE children (ino INTEGER PRIMARY KEY);
      BEGIN`);
  }

  [Symbol.dispose](): void {
    this.#database.close();
  }

  push({ ino, path }: Visit): void {
    this.#sql.run`INSERT OR IGNORE INTO pending VALUES (${ino}, ${path})`;
  }

  pop(): Visit | undefined {
    const visit = this.#sql.get`SELECT * FROM pending ORDER BY ino LIMIT 1` as Visit | undefined;
    if (visit) this.#sql.run`DELETE FROM pending WHERE ino = ${visit.ino} AND path = ${visit.path}`;
    return visit;
  }

  /** Returns whether the inode had been visited before. */
  markVisited(ino: number): boolean {
    return this.#sql.run`INSERT OR IGNORE INTO visited VALUES (${ino})`.changes === 0;
  }

  isVisited(ino: number): boolean {
    return this.#sql.get`SELECT 1 FROM visited WHERE ino = ${ino}` !== undefined;
  }

  /** Records that an orphaned directory has an entry for the inode. */
  markChild(ino: number): void {
    this.#sql.run`INSERT OR IGNORE INTO children VALUES (${ino})`;
  }

  isChild(ino: number): boolean {
    return this.#sql.get`SELECT 1 FROM children WHERE ino = ${ino}` !== undefined;
  }
}

/** Yields the entries at or below `path`, each directory before its contents. */
export async function* listFiles(reader: FileTreeReader, directory: ByteString, path: string) {
  using queue = new VisitQueue();
  const selected = splitPath(unescapePath(path));
  let hasLoss = false;
  queue.push({ ino: ROOT_INO, path: "" });
  for await (const entry of walk(reader, queue, ["fs", directory], selected)) {
    hasLoss ||= "loss" in entry;
    yield entry;
  }
  if (hasLoss && selected.length === 0) yield* walkOrphans(reader, queue, directory);
}

/** Yields the contents of lost directories, which have lost only their names. */
async function* walkOrphans(reader: FileTreeReader, queue: VisitQueue, directory: ByteString) {
  for await (const { item } of listUnvisited(reader, queue))
    if (isDirectoryItem(item)) await markChildren(reader, queue, item).catch(describeDamage);
  // A child is reached through its parent. The second pass finds directories that form a cycle.
  for (const skipsChildren of [true, false])
    for await (const { ino } of listUnvisited(reader, queue)) {
      if (skipsChildren && queue.isChild(ino)) continue;
      queue.push({ ino, path: `/inode-${ino}` });
      yield* walk(reader, queue, ["lost+found", directory], []);
    }
}

async function* listUnvisited(reader: FileTreeReader, queue: VisitQueue) {
  for await (const items of reader.items.scan())
    for (const item of items) {
      const { ino } = parseKey(item.key);
      const isInode = !item.flaw && Number.isSafeInteger(ino) && item.key === formatKey(ino);
      if (isInode && !queue.isVisited(ino)) yield { ino, item };
    }
}

/** The walk reports any damage later, when it visits the directory. */
async function markChildren(reader: FileTreeReader, queue: VisitQueue, item: TreeItem) {
  const saved = await reader.readInode(item);
  if (saved === undefined) return;
  for await (const page of reader.listEntries(saved))
    for (const { entry } of page) queue.markChild(entry.ino);
}

async function* walk(
  reader: FileTreeReader,
  queue: VisitQueue,
  root: readonly ByteString[],
  selected: readonly ByteString[],
): AsyncGenerator<Entry | Loss> {
  for (let visit = queue.pop(); visit !== undefined; visit = queue.pop()) {
    const names = splitPath(visit.path);
    const path = escapePath(names.join("/"));
    const wasVisited = queue.markVisited(visit.ino);
    try {
      const item = await reader.items.get(formatKey(visit.ino));
      const saved = item && (await reader.readInode(item));
      if (saved === undefined) throw damagedBackup(`inode ${visit.ino}`);
      const isDirectory = saved.inode.type === "directory";
      if (isDirectory && wasVisited) yield { path, loss: "the directory has a second name" };
      else if (visit.path.length > MAX_PATH_BYTES) yield { path, loss: "the path is too long" };
      else {
        if (names.length >= selected.length) yield toEntry(reader, saved, root, names);
        if (isDirectory) await queueChildren(reader, queue, saved, visit, selected[names.length]);
      }
    } catch (error) {
      yield { path, loss: describeDamage(error) };
    }
  }
}

/** Queues the readable entries, or only the one named `only`. Throws if some may be lost. */
async function queueChildren(
  reader: FileTreeReader,
  queue: VisitQueue,
  saved: SavedInode,
  { path }: Visit,
  only: ByteString | undefined,
): Promise<void> {
  let count = 0;
  for await (const page of reader.listEntries(saved))
    for (const { entry } of page) {
      count += 1;
      if (only !== undefined && entry.name !== only) continue;
      queue.push({ ino: entry.ino, path: `${path}/${entry.name}` });
      if (only !== undefined) return;
    }
  if (count < saved.inode.size || saved.inode.hasLostEntries)
    throw damagedBackup("a part of the directory");
}

function toEntry(
  reader: FileTreeReader,
  saved: SavedInode,
  root: readonly ByteString[],
  names: readonly ByteString[],
): Entry {
  const { ino, type, size, nlink, mode, uid, gid, target, device, mtimeNs } = saved.inode;
  const mapped = names.map(mapName);
  const xattrs = saved.xattrs.map(({ name, value }) => [escapePath(name), btoa(value)]);
  return {
    type,
    mode,
    uid,
    gid,
    target,
    device,
    path: escapePath(names.join("/")),
    names: [...root, ...mapped],
    isRenamed: root[0] !== "fs" || mapped.some((name, at) => name !== names[at]),
    size: type === "file" ? size : 0,
    modifiedMs: Number(mtimeNs / 1_000n) / 1_000,
    linkId: type === "file" && nlink > 1 ? `${root[1]}/${ino}` : undefined,
    metadata: Object.fromEntries(xattrs),
    read: (from) => readExtents(reader, saved, from),
  };
}

async function* readExtents(reader: FileTreeReader, saved: SavedInode, from: number) {
  const pieces = readAhead(
    reader.listExtents(saved),
    async (part): Promise<Piece[]> => {
      if (part === undefined) return [{ loss: "some of its extents are missing or damaged" }];
      const offset = part.index * OBJECT_SIZE;
      if (offset < from) return [];
      const data = await part.read();
      return [data === undefined ? lostRange(offset, part.length) : { offset, data }];
    },
    MAX_READS_PER_FILE,
  );
  for await (const each of pieces) yield* each;
  if (saved.inode.hasLostExtents) yield { loss: "the cluster had lost some of its extents" };
}
