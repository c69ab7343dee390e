/** Runs restores, and describes trees without the numbers that a copy does not keep. */
import { hash } from "node:crypto";
import { ZEROS } from "../../../fs/core/data-objects.ts";
import type { FileReader } from "../../../fs/core/file-reader.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { SUPERUSER } from "../../../fs/core/types.ts";
import { listDirectory } from "../../../fs/snapshots/files.ts";
import { type RestoreOptions, restorePath } from "../../../fs/snapshots/restore.ts";
import { OBJECT_SIZE, ROOT_INO } from "../../../fs/store/schema.ts";

/** Returns the outcome or error code of each visited path. */
export async function runRestore(
  files: FileSystem,
  options: Partial<RestoreOptions> & Pick<RestoreOptions, "origin">,
) {
  const outcomes: Record<string, string> = {};
  await restorePath(files, {
    path: "",
    toPath: options.path ?? "",
    fileSystem: options.origin.id,
    controller: new AbortController(),
    onItem(path, outcome, _, error) {
      outcomes[path] = error?.code ?? outcome;
    },
    ...options,
  });
  return outcomes;
}

export async function emptyDirectory(files: FileSystem, directory = ROOT_INO): Promise<void> {
  for await (const { name, inode } of listDirectory(files, directory, true)) {
    if (inode?.type === "directory") await emptyDirectory(files, inode.ino);
    await files.removeAny(SUPERUSER, { directory, name });
  }
}

/** Identifies each inode by its first path, which shows the hard links. */
export async function describeTree(files: FileReader, top = ROOT_INO) {
  const tree: Record<string, object> = {};
  const firstPaths = new Map<number, string>();
  const paths = new Map([["", top]]);
  for (const [path, ino] of paths) {
    const { type, mode, uid, gid, size, mtimeNs, target, device } = await files.getAttributes(ino);
    const first = firstPaths.get(ino) ?? path;
    firstPaths.set(ino, first);
    const items = await files.readXattrs(SUPERUSER, ino);
    const xattrs = items.map(({ item }) => `${item.name}=${item.value}`).sort();
    const data = type === "file" && (await hashData(files, ino));
    tree[path] = { first, type, mode, uid, gid, size, mtimeNs, target, device, xattrs, data };
    if (type !== "directory") continue;
    for await (const each of listDirectory(files, ino)) paths.set(`${path}/${each.name}`, each.ino);
  }
  return tree;
}

async function hashData(files: FileReader, ino: number): Promise<string[]> {
  const hashes: string[] = [];
  for (let offset = 0; ; offset += OBJECT_SIZE) {
    const found = await files.seek(SUPERUSER, ino, offset, "data");
    if (found === undefined) return hashes;
    offset = found.offset;
    const { parts } = await files.read(SUPERUSER, ino, { offset, length: OBJECT_SIZE });
    const data = Buffer.concat(parts);
    if (!data.equals(ZEROS.subarray(0, data.length))) hashes.push(`${offset} ${hash("md5", data)}`);
  }
}
