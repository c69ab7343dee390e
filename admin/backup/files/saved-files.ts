/** Lists the files of a backup, so that a restore can be measured first (invariant H16). */
import { Heap } from "../../../cluster/base/heap.ts";
import { escapePath } from "../../../fs/snapshots/files.ts";
import { type ByteString, ROOT_INO } from "../../../fs/store/schema.ts";
import { type FileTreeReader, formatKey } from "./format.ts";

type Visit = Readonly<{ ino: number; depth: number; path: ByteString; keys: number[] }>;

/** Yields each file once, with its path and the keys of its entries below `names`. */
export async function* listSavedFiles(reader: FileTreeReader, names: readonly ByteString[]) {
  // The packs are in the order of the inode numbers.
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
    for await (const page of reader.listEntries(saved))
      for (const { key, entry } of page) {
        const child = { ino: entry.ino, depth: depth + 1, path, keys };
        if (entry.name === names[depth]) pending.push(child);
        else if (depth >= names.length)
          pending.push({ ...child, path: `${path}/${entry.name}`, keys: [...keys, key] });
      }
  }
}
