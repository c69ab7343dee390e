/** Feeds a snapshot to the tree copier, to fill a clone or to restore a path. */
import { formatBytes } from "../../cluster/base/format.ts";
import { errorWithHint, OperationError } from "../../cluster/base/operation-error.ts";
import type { Origin } from "../catalog/record.ts";
import { findSlot } from "../core/directories.ts";
import type { FileSystem } from "../core/file-system.ts";
import { listChangedShards } from "../core/snapshot-changes.ts";
import { scanTable } from "../core/snapshot-source.ts";
import type { SnapshotView } from "../core/snapshot-view.ts";
import { type Caller, type Location, SUPERUSER } from "../core/types.ts";
import { listXattrs } from "../core/xattrs.ts";
import { DamageError } from "../store/errors.ts";
import * as schema from "../store/schema.ts";
import { listChildren, readInode, requireInode } from "./diff.ts";
import { splitPath, walkPath } from "./files.ts";
import { type CopyOptions, TreeCopier, type TreeSource } from "./tree-copier.ts";

/** With more changed inodes, a restore compares the whole tree. */
const MAX_TRACKED_INODES = 500_000;

export interface RestoreOptions extends CopyOptions {
  readonly origin: Origin;
  /** The ID of the destination. */
  readonly fileSystem?: string;
  readonly path: schema.ByteString;
  /** Undefined in a dry run for a file system that does not exist yet. */
  readonly toPath?: schema.ByteString | undefined;
}

/** Fails unless it has copied every file (invariant F22). */
export function fillClone(files: FileSystem, origin: Origin): Promise<void> {
  const controller = new AbortController();
  const onItem: CopyOptions["onItem"] = (...[, , , error]) => error && controller.abort(error);
  return restorePath(files, {
    origin,
    path: "",
    toPath: "",
    isExclusive: true,
    controller,
    onItem,
  });
}

export async function restorePath(files: FileSystem, options: RestoreOptions): Promise<void> {
  const { origin, fileSystem, path, toPath, deletesNewer, controller } = options;
  // The comparison with the snapshot reads only stored extents and changes.
  await files.flush();
  const view = await files.snapshots.openOrigin(origin);
  try {
    const isInPlace = origin.id === fileSystem && path === toPath;
    const ancestors = await walkPath(view, path);
    const inode = ancestors.pop();
    if (!inode && !(isInPlace && deletesNewer && (await walkPath(files, path)).at(-1)))
      throw new OperationError("NOT_FOUND", "the path did not exist at that time");
    if (toPath === "" && inode?.type !== "directory")
      throw new OperationError("REJECTED", "the destination of a file needs a file name");
    const ancestry =
      origin.id === fileSystem ? { isInPlace, hasChanged: await trackChanges(view) } : undefined;
    const copier = new TreeCopier(createSource(view), files, { ancestry, ...options });
    const destination = await createParents(files, copier.creator, ancestors, options);
    await copier.copy(inode?.ino, destination, toPath ?? path);
    await view.confirm();
    controller.signal.throwIfAborted();
    if (options.isDryRun && toPath !== undefined) checkQuota(files, copier);
  } finally {
    view.close();
  }
}

function checkQuota({ quota, usage }: FileSystem, { growth }: TreeCopier): void {
  const [bytes, files] = [usage.usedBytes + growth.bytes, usage.inodeCount + growth.files];
  const refuse = (needed: string) =>
    errorWithHint("FULL", `the restore needs a quota of ${needed}`, "Raise it with kelp fs set.");
  if (growth.bytes > 0 && bytes > (quota.maxBytes || Infinity)) throw refuse(formatBytes(bytes));
  if (growth.files > 0 && files > (quota.maxFiles || Infinity)) throw refuse(`${files} files`);
}

/** A missing parent gets the owner and mode of the source's ancestor at the same distance. */
async function createParents(
  files: FileSystem,
  creator: Caller,
  ancestors: readonly (schema.Inode | undefined)[],
  { toPath, isDryRun }: RestoreOptions,
): Promise<Location | undefined> {
  if (toPath === undefined) return undefined;
  let at = { directory: schema.ROOT_INO, name: "." };
  const names = splitPath(toPath);
  for (const [index, name] of names.entries()) {
    const found = (await files.lookup(SUPERUSER, at)).inode?.ino;
    if (found === undefined && isDryRun) return undefined;
    const attributes = ancestors.at(index - names.length) ?? { mode: 0o755 };
    const parent = { type: "directory", attributes } as const;
    at = { directory: found ?? (await files.create(creator, at, parent)).value, name };
  }
  return at;
}

/** Returns whether an inode of the snapshot, or one below it, may have changed since. */
async function trackChanges(view: SnapshotView): Promise<(ino: number) => boolean> {
  const { source, snapshot } = view;
  const changed = new Set<number>();
  for await (const shard of listChangedShards(source, snapshot))
    for await (const [, change] of scanTable(source, schema.changeTable(shard), snapshot.id))
      if (changed.add(schema.inoOf(change.table, change.key)).size > MAX_TRACKED_INODES)
        return () => true;
  for (const ino of changed) {
    const inode = await readInode(view, ino);
    if (!inode?.nlink) continue;
    const { directory = 0, key = 0 } = inode.lastEntry ?? {};
    const entry = await view.tables.transact((each) => each.get(schema.entryTable(directory), key));
    // Only a walk finds all the names of a file that has hard links or an outdated hint.
    if (inode.type !== "directory" && (inode.nlink > 1 || entry?.ino !== ino)) return () => true;
    changed.add(inode.parent ?? directory);
  }
  return (ino) => changed.has(ino) || snapshot.isIncomplete === true;
}

function createSource(view: SnapshotView): TreeSource {
  const { transact } = view.tables;
  return {
    list: (directory) => listChildren(view, directory),
    readInode: (ino) => requireInode(view, ino),
    readXattrs: (inode) => transact((each) => listXattrs(each, inode).map(({ item }) => item)),
    async has({ ino: directory }, name) {
      const { inode } = await transact((each) => findSlot(each, SUPERUSER, { directory, name }));
      if (inode === undefined) await view.confirm();
      return inode !== undefined;
    },
    async checkData(inode) {
      for await (const { stored } of inode.type === "file" ? this.listChunks(inode) : [])
        if (stored) await view.probeExtent(stored, stored.extent);
    },
    async *listChunks({ ino, size, usedBytes, hasLostExtents }) {
      let [end, missingBytes] = [0, usedBytes];
      for await (const [index, extent] of scanTable(view.tables, schema.extentTable(ino))) {
        const range = { offset: index * schema.OBJECT_SIZE, length: extent.length };
        missingBytes -= range.length;
        if (range.offset >= size || hasLostExtents) continue;
        if (range.offset > end) yield { offset: end, length: range.offset - end };
        const read = async () => Buffer.concat((await view.read(SUPERUSER, ino, range)).parts);
        yield { read, stored: { snapshotId: view.snapshot.id, ino, index, extent }, ...range };
        end = range.offset + range.length;
      }
      if (missingBytes > 0 || hasLostExtents)
        throw new DamageError(`inode ${ino} has lost extents`);
      if (size > end) yield { offset: end, length: size - end };
    },
  };
}
