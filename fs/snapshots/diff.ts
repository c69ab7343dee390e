/**
 * Lists the paths that differ between two snapshots. The change tables identify inodes, whose paths
 * follow from their `lastEntry` hints. Inodes without a valid hint share one walk of the tree.
 */
import { findInode } from "../core/inodes.ts";
import { listChangedItems } from "../core/snapshot-changes.ts";
import { scanTable } from "../core/snapshot-source.ts";
import type { SnapshotView } from "../core/snapshot-view.ts";
import { DamageError } from "../store/errors.ts";
import {
  type ByteString,
  type DirectoryEntry,
  entryTable,
  type Inode,
  kindOf,
  ownerOf,
  ROOT_INO,
} from "../store/schema.ts";
import { checkPathSize, escapePath } from "./files.ts";

/** The changes that wait for a walk of the tree take at most about this much memory. */
const MAX_DEFERRED_BYTES = 64 << 20;
const CHANGE_BYTES = 256;

export interface PathChange<Path = string> {
  readonly change: "added" | "removed" | "modified" | "renamed";
  readonly type: Inode["type"];
  /** Escaped by `escapePath`. The path of a removed file is that in the older snapshot. */
  readonly path: Path;
  readonly oldPath?: Path | undefined;
}

/** The path of an inode, followed by `suffix`. */
interface RelativePath {
  readonly view: SnapshotView;
  readonly ino: number;
  readonly suffix: ByteString;
}
type InodeChange = PathChange<RelativePath>;
type PathFinder = (view: SnapshotView, ino: number) => Promise<ByteString | undefined>;

/** The changes are in no particular order, and are valid only if the generator ends without an error. */
export async function* listChangedPaths(older: SnapshotView, newer: SnapshotView) {
  const deferred: InodeChange[] = [];
  let deferredBytes = 0;
  for await (const change of listInodeChanges(older, newer)) {
    const resolved = await resolveChange(change, followHints);
    if (resolved !== undefined) {
      yield resolved;
      continue;
    }
    deferred.push(change);
    deferredBytes += CHANGE_BYTES + change.path.suffix.length;
    if (deferredBytes < MAX_DEFERRED_BYTES) continue;
    yield* resolveByWalking(deferred.splice(0));
    deferredBytes = 0;
  }
  yield* resolveByWalking(deferred);
  await Promise.all([older.confirm(), newer.confirm()]);
}

async function* listInodeChanges(
  older: SnapshotView,
  newer: SnapshotView,
): AsyncGenerator<InodeChange> {
  for await (const { table, key, before, after } of listChangedItems(older, newer)) {
    if (kindOf(table) === "entries") {
      const entries = [before, after] as (DirectoryEntry | undefined)[];
      yield* compareEntries(older, newer, ownerOf(table), entries);
    } else if (kindOf(table) === "inodes" && (after as Inode | undefined)?.nlink) {
      const { type } = after as Inode;
      yield { change: "modified", type, path: { view: newer, ino: key, suffix: "" } };
    }
  }
}

async function* compareEntries(
  older: SnapshotView,
  newer: SnapshotView,
  directory: number,
  [before, after]: readonly (DirectoryEntry | undefined)[],
): AsyncGenerator<InodeChange> {
  if (before?.name === after?.name && before?.ino === after?.ino) return;
  const isRenamed = async (ino: number) =>
    hasOneName(await readInode(older, ino)) && hasOneName(await readInode(newer, ino));
  if (before !== undefined && !(await isRenamed(before.ino))) {
    const path = { view: older, ino: directory, suffix: `/${before.name}` };
    yield { change: "removed", type: (await requireInode(older, before.ino)).type, path };
  }
  if (after === undefined) return;
  const added = walkTree(newer, after.ino, `/${after.name}`, older.snapshot.nextIno);
  for await (const { ino, type, path: suffix } of added) {
    const oldPath = (await isRenamed(ino)) ? { view: older, ino, suffix: "" } : undefined;
    const path = { view: newer, ino: directory, suffix };
    yield { change: oldPath ? "renamed" : "added", type, path, oldPath };
  }
}

async function resolveChange({ path, oldPath, ...rest }: InodeChange, find: PathFinder) {
  const prefix = await find(path.view, path.ino);
  const old = oldPath && (await find(oldPath.view, oldPath.ino));
  if (prefix === undefined || (oldPath && old === undefined)) return undefined;
  return {
    ...rest,
    path: escapePath(prefix + path.suffix) || "/",
    oldPath: old && escapePath(old),
  };
}

async function followHints(view: SnapshotView, start: number): Promise<ByteString | undefined> {
  let path = "";
  for (let ino = start; ino !== ROOT_INO;) {
    const hint = (await readInode(view, ino))?.lastEntry;
    if (hint === undefined) return undefined;
    const table = entryTable(hint.directory);
    const entry = await view.tables.transact((transaction) => transaction.get(table, hint.key));
    if (entry?.ino !== ino) return undefined;
    path = checkPathSize(`/${entry.name}${path}`);
    ino = hint.directory;
  }
  return path;
}

async function* resolveByWalking(changes: readonly InodeChange[]): AsyncGenerator<PathChange> {
  const paths = new Map<SnapshotView, Map<number, ByteString | undefined>>();
  for (const { view, ino } of changes.flatMap(({ path, oldPath }) => [path, oldPath ?? path]))
    paths.set(view, (paths.get(view) ?? new Map()).set(ino, undefined));
  for (const [view, wanted] of paths)
    for await (const { ino, path } of walkTree(view, ROOT_INO, "", ROOT_INO))
      if (wanted.has(ino)) wanted.set(ino, path);
  for (const change of changes) {
    const resolved = await resolveChange(change, async (view, ino) => paths.get(view)?.get(ino));
    if (resolved === undefined) throw new DamageError(`inode ${change.path.ino} has no path`);
    yield resolved;
  }
}

/** Yields an inode and its descendants, but enters no directory with a number below `minIno`. */
async function* walkTree(view: SnapshotView, top: number, topPath: ByteString, minIno: number) {
  const stack: { path: ByteString; entries: ReturnType<typeof listChildren> }[] = [];
  const visit = async (ino: number, path: ByteString) => {
    const inode = await requireInode(view, ino);
    if (inode.type === "directory" && ino >= minIno)
      stack.push({ path, entries: listChildren(view, inode) });
    return { ino, type: inode.type, path };
  };
  yield await visit(top, topPath);
  for (let parent = stack.at(-1); parent !== undefined; parent = stack.at(-1)) {
    const { done, value } = await parent.entries.next();
    if (done) stack.pop();
    else yield await visit(value.ino, checkPathSize(`${parent.path}/${value.name}`));
  }
}

export async function* listChildren(view: SnapshotView, { ino, size, hasLostEntries }: Inode) {
  let count = 0;
  for await (const [, entry] of scanTable(view.tables, entryTable(ino))) {
    count += 1;
    yield entry;
  }
  if (count < size || hasLostEntries)
    throw new DamageError(`entries of directory ${ino} are missing`);
}

const hasOneName = (inode?: Inode) => inode?.type === "directory" || inode?.nlink === 1;

export const readInode = ({ tables }: SnapshotView, ino: number) =>
  tables.transact((transaction) => findInode(transaction, ino));

export async function requireInode(view: SnapshotView, ino: number): Promise<Inode> {
  const inode = await readInode(view, ino);
  if (inode === undefined) throw new DamageError(`inode ${ino} is missing`);
  return inode;
}
