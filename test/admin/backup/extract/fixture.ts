/** Runs extractions, and describes their results. */
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { Destination } from "../../../../admin/backup/extract/destination.ts";
import {
  Extraction,
  findBackups,
  type Item,
  type Selection,
} from "../../../../admin/backup/extract/extract.ts";
import type { Repository } from "../../../../admin/repository/repository.ts";
import { findNonZero } from "../../../../block/volume/writer.ts";

/** `to` is "list", "verify" or a directory. */
export async function extract(
  repository: Repository,
  to: string,
  options: Selection & { isPrivileged?: boolean },
) {
  const items: Item[] = [];
  const isRead = to === "list" || to === "verify";
  using destination = isRead ? undefined : new Destination(to, options.isPrivileged ?? false);
  const action = destination ?? (to as "list" | "verify");
  const onItem = async (item: Item) => void items.push(item);
  const found = await findBackups(repository, options);
  const report = await new Extraction(found, { ...options, action, onItem }).run();
  const failed = items.filter(({ outcome }) => outcome === "failed").map(({ name }) => name);
  return { ...report, items, failed: [...new Set(failed)].sort() };
}

/**
 * Returns the size, link count and hash of each file, the target of each symbolic link, and the
 * empty directories. Paths have one character per byte.
 */
export function describeDirectory(root: string, directory = ""): Record<string, string> {
  const locate = (path: string) => Buffer.from(`${root}/${path}`, "latin1");
  const names = fs.readdirSync(locate(directory), "latin1");
  const result: Record<string, string> = names.length === 0 ? { [directory]: "empty" } : {};
  for (const path of names.map((name) => directory + name)) {
    const stats = fs.lstatSync(locate(path));
    if (path === ".kelp-extract") continue;
    if (stats.isDirectory()) Object.assign(result, describeDirectory(root, `${path}/`));
    else if (stats.isSymbolicLink()) result[path] = `-> ${fs.readlinkSync(locate(path))}`;
    else result[path] = `${stats.size} ${stats.nlink} ${stats.isFile() && hashFile(locate(path))}`;
  }
  return result;
}

/** Skips the zeros, which make up most of an image. */
function hashFile(path: Buffer): string {
  const [file, hash, block] = [fs.openSync(path, "r"), createHash("sha256"), Buffer.alloc(1 << 20)];
  for (let index = 0, count = fs.readSync(file, block); count > 0; index++) {
    for (const { offset, length } of findNonZero(block.subarray(0, count)))
      hash.update(`${index} ${offset} ${length}`).update(block.subarray(offset, offset + length));
    count = fs.readSync(file, block);
  }
  fs.closeSync(file);
  return hash.digest("hex");
}
