/** Recognizes the data directories of builds that are no longer supported (invariant C12). */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { isClusterError } from "../../cluster/base/error.ts";
import { openChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import { openLevelStore, storeError } from "../../cluster/kv/level-store.ts";
import type { KvStore } from "../../cluster/kv/store.ts";
import { outdatedDataError, predatesBaseline } from "../../cluster/map/features.ts";
import { MIN_HEAD_VERSION } from "../store/head-record.ts";
import { callerRange, kindRange, stripCallerPrefix } from "../store/meta-keys.ts";
import { createScratchCopy } from "../store/offline-store.ts";
import { storeDirectory } from "./data-directory.ts";
import { loadMap } from "./map-store.ts";

/**
 * Throws DATA_OUTDATED if an OSD's directory is too old, and changes nothing. Opening a store adds
 * the guard database and locks out the build that wrote it, so call this first.
 */
export async function requireBaseline(directory: string): Promise<void> {
  const store = storeDirectory(directory);
  if (existsSync(join(store, "witness")) || !existsSync(join(store, "meta"))) return;
  const copy = await createScratchCopy(join(store, "meta")).catch((error: unknown) => {
    throw storeError(error, "make a temporary copy of", store);
  });
  try {
    const database = await openLevelStore({ directory: copy.directory });
    if (await isOutdated(database).finally(() => database.close()))
      throw outdatedDataError(directory);
  } catch (error) {
    // Opening the store itself reports these errors, with the right path and advice.
    if (!isClusterError(error, "STORE_CORRUPT") && !isClusterError(error, "STORE_LOCKED"))
      throw error;
  } finally {
    await copy.remove();
  }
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

async function isOutdated(database: KvStore): Promise<boolean> {
  const meta = await openChecksummedStore(database, { name: "the metadata", remedy: "" });
  const { map } = await loadMap({
    async *scanRecords(range) {
      for await (const [key, value] of meta.iterateLenient(callerRange(range)))
        yield [stripCallerPrefix(key), value];
    },
  });
  if (map !== undefined && predatesBaseline(map)) return true;
  // Upgrades enabled the features but did not rewrite objects.
  for await (const [, head] of meta.iterateLenient(kindRange("o"))) {
    if (head?.[0] !== undefined && head[0] < MIN_HEAD_VERSION) return true;
  }
  return false;
}
