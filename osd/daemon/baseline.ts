/**
 * Recognizes the OSD directories that this build cannot read (invariant C12).
 *
 * Release 0.3.0 read and converted three layouts of extents that it never created in a new store.
 * It raised the format in osd.json before a conversion had finished, so that number does not prove
 * that a store is new. However, each of these layouts has directories with names of its own.
 */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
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
  if (layout === undefined) return;
  throw new ClusterError(
    "DATA_OUTDATED",
    `the OSD in ${directory} has ${layout}, which this release cannot read; its data is unchanged. ` +
      "Run Kelp 0.3.0 again, back up the cluster, and restore it into a new cluster. " +
      "If other OSDs hold copies of its data, you can instead replace this OSD with kelp disk replace in 0.3.0",
  );
}

/**
 * Checks the OSDs of a host before it starts. An unreadable disk must not keep the other daemons
 * down, so its error is left to its OSD, which repeats the check.
 */
export async function refuseOutdatedOsds(directories: readonly string[]): Promise<void> {
  for (const directory of directories) {
    await requireBaseline(directory).catch((error: unknown) => {
      if (isClusterError(error, "DATA_OUTDATED")) throw error;
    });
  }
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
  const { format = MIN_FORMAT } = (await readIdentity(directory)) ?? {};
  return format < MIN_FORMAT ? `format ${format}` : undefined;
}

async function listNames(directory: string): Promise<string[]> {
  const names = await ignoreMissing(readdir(directory)).catch((error: unknown) => {
    throw storeFailure(`cannot read ${directory}`, error);
  });
  return names ?? [];
}
