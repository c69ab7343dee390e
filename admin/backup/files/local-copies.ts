/**
 * Finds a backup's extents in the destination of a restore, to save their download (invariant P25).
 * An *extent* is the part of a file that one data object stores.
 */
import { inFork } from "../../../client/forks.ts";
import type { FileSystems } from "../../../fs/catalog/file-systems.ts";
import type { FileSystemRecord } from "../../../fs/catalog/record.ts";
import { hashName } from "../../../fs/core/directories.ts";
import { splitPath } from "../../../fs/snapshots/files.ts";
import { checkResult } from "../../../fs/store/objects.ts";
import * as schema from "../../../fs/store/schema.ts";
import type { Series } from "../../repository/series.ts";

/**
 * Returns a function that reads an extent from the live `destination`. The file is given by the
 * keys of its directory entries below `toPath`, which are name hashes. The function returns
 * undefined unless the extent exists and has the digest, and rejects if a read fails.
 */
export async function openLocalCopies(
  fileSystems: FileSystems,
  destination: FileSystemRecord,
  toPath: schema.ByteString,
  { repository, directory }: Series,
) {
  const reader = await fileSystems.openSnapshots(destination);
  // This makes the reader load the journal, unless the file system has never had a snapshot. An
  // extent that it misses is merely downloaded.
  await reader.listSnapshots();
  const get = async <Item extends object>(table: schema.Table<Item>, key: number) =>
    (await reader.readPage(table, key, key + 1)).items[0] as Item | undefined;
  // These reads race with clients and ignore hash collisions, so they can return the wrong data.
  // Only the comparison of the digest makes the result safe to use.
  return async (entryKeys: readonly number[], index: number, digest: string) => {
    let ino: number = schema.ROOT_INO;
    for (const key of [...splitPath(toPath).map(hashName), ...entryKeys]) {
      const entry: schema.DirectoryEntry | undefined = await get(schema.entryTable(ino), key);
      if (!entry?.ino) return undefined;
      ino = entry.ino;
    }
    const extent = await get(schema.extentTable(ino), index);
    if (!extent) return undefined;
    const address = schema.forkAddress(destination, extent);
    const steps = inFork(address, [{ type: "read", offset: 0, length: extent.length }]);
    const data = checkResult(await reader.client.operate(address, steps), "NOT_FOUND")?.data;
    return data && repository.digest(data, directory) === digest ? data : undefined;
  };
}
