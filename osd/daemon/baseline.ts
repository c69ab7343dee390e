/**
 * Recognizes the OSD directories that this build cannot read (invariant C12).
 *
 * Release 0.3.0 read and converted three layouts of extents that it never created in a new store.
 * It raised the format in osd.json before a conversion had finished, so that number does not prove
 * that a store is new. However, each of these layouts has directories with names of its own.
 */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { ClusterError } from "../../cluster/base/error.ts";
import { ignoreMissing } from "../../cluster/kv/durable-directory.ts";
import { MIN_FORMAT, readIdentity, storeDirectory, storeFailure } from "./data-directory.ts";

/** Includes the staging directory of an interrupted cleaning, which may be the only copy. */
const MIXED_PARTITION_NAME = /-mixed(?:\.tmp)?$/;

/**
 * Throws DATA_OUTDATED if this build cannot read an OSD's directory, which may be missing or empty.
 * Only lists directories and reads osd.json, so the OSD may be running. Call this before opening the
 * store, because LevelDB rewrites its files when it opens a database.
 */
export async function requireBaseline(directory: string): Promise<void> {
  const layout = await findOutdatedLayout(directory);
  if (layout !== undefined) throw outdatedOsdError(directory, layout);
  const { format = MIN_FORMAT } = (await readIdentity(directory)) ?? {};
  if (format < MIN_FORMAT) throw outdatedOsdError(directory, `format ${format}`);
}

/**
 * Checks the OSDs of a host before it starts. An unreadable disk or a damaged osd.json must not keep
 * the other daemons down, so those are left to the OSD, which repeats the check.
 */
export async function refuseOutdatedOsds(directories: readonly string[]): Promise<void> {
  for (const directory of directories) {
    const layout = await findOutdatedLayout(directory).catch(() => undefined);
    if (layout !== undefined) throw outdatedOsdError(directory, layout);
  }
}

function outdatedOsdError(directory: string, layout: string): ClusterError {
  return new ClusterError(
    "DATA_OUTDATED",
    `the OSD in ${directory} has ${layout}; its data is unchanged. ` +
      "If other OSDs hold copies of its data, it is enough to run kelp disk replace with Kelp 0.3.0",
  );
}

async function findOutdatedLayout(directory: string): Promise<string | undefined> {
  const store = storeDirectory(directory);
  const names = await listNames(store);
  if (names.includes("extent")) return "a single extent database";
  // The conversion of segment files removed this directory last.
  if (names.includes("segments")) return "segment files";
  const partitions = await listNames(join(store, "partitions"));
  if (partitions.some((name) => MIXED_PARTITION_NAME.test(name)))
    return "partitions that were converted from segment files";
  return undefined;
}

async function listNames(directory: string): Promise<string[]> {
  const names = await ignoreMissing(readdir(directory)).catch((error: unknown) => {
    throw storeFailure(`cannot read ${directory}`, error);
  });
  return names ?? [];
}
