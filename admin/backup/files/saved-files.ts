/** Lists the files of a backup, so that a restore can be measured first (invariant H16). */
import { Heap } from "../../../cluster/base/heap.ts";
import { escapePath } from "../../../fs/snapshots/files.ts";
import { type ByteString, ROOT_INO } from "../../../fs/store/schema.ts";
import { type FileTreeReader, formatKey } from "./format.ts";

interface Visit {
  readonly ino: number;
  /** The number of entries between the root and this inode. */
  readonly depth: number;
  /** The names and the keys of the entries below the selected path. */
  readonly path: ByteString;
  readonly keys: number[];
}

/**
 * Yields each file at or below the path whose components are `selectedPath`, once even if it has
 * several links. The `path` and the entry `keys` of a file are relative to the selected path.
 */
export async function* listSavedFiles(reader: FileTreeReader, selectedPath: readonly ByteString[]) {
  // Visit low inode numbers first, because the backup stores the inodes in that order.
  const pending = new Heap<Visit>((left, right) => left.ino < right.ino);
  const visited = new Set<number>();
  pending.push({ ino: ROOT_INO, depth: 0, path: "", keys: [] });
  for (let visit = pending.pop(); visit !== undefined; visit = pending.pop()) {
    const { ino, depth, path, keys } = visit;
    if (visited.has(ino)) continue;
    const item = await reader.items.get(formatKey(ino));
    const saved = item && (await reader.readInode(item));
    if (saved === undefined) continue;
    const { type, nlink } = saved.inode;
    if (type === "directory" || nlink > 1) visited.add(ino);
    if (type === "file") yield { saved, keys, path: escapePath(path.slice(1)) };
    if (type !== "directory") continue;
    const isAboveSelection = depth < selectedPath.length;
    for await (const page of reader.listEntries(saved))
      for (const { key, entry } of page) {
        const child = { ino: entry.ino, depth: depth + 1, path, keys };
        if (isAboveSelection) {
          if (entry.name === selectedPath[depth]) pending.push(child);
        } else {
          pending.push({ ...child, path: `${path}/${entry.name}`, keys: [...keys, key] });
        }
      }
  }
}
