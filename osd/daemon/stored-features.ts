/** Detects an unfinished upgrade from the maps in stopped OSDs, without changing a file. */
import { join } from "node:path";
import { isClusterError } from "../../cluster/base/error.ts";
import { isSystemError } from "../../cluster/base/operation-error.ts";
import { ChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import { openLevelStore } from "../../cluster/kv/level-store.ts";
import type { KvStore } from "../../cluster/kv/store.ts";
import { predatesBaseline, unfinishedUpgradeError } from "../../cluster/map/features.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { callerRange, stripCallerPrefix } from "../store/meta-keys.ts";
import { locateMetadata } from "../store/metadata-device.ts";
import { createScratchCopy } from "../store/offline-store.ts";
import { storeDirectory } from "./data-directory.ts";
import { loadMap } from "./map-store.ts";

/**
 * Throws UPGRADE_UNFINISHED if every readable map lacks a baseline feature. One map with the
 * features proves that the cluster has them: the other OSDs were down when they were enabled.
 */
export async function refuseUnfinishedUpgrade(directories: readonly string[]): Promise<void> {
  let refusal: Error | undefined;
  for (const directory of directories) {
    const map = await readStoredMap(directory).catch((error: unknown) => {
      // The OSD is running, has no store yet, or will report its unreadable disk itself.
      if (!isClusterError(error) && !isSystemError(error)) throw error;
    });
    if (map === undefined || map.epoch === 0) continue;
    if (!predatesBaseline(map)) return;
    refusal ??= unfinishedUpgradeError(directory, map);
  }
  if (refusal !== undefined) throw refusal;
}

/** Ignores the journal, so the map of an OSD that crashed may be a few epochs behind. */
async function readStoredMap(directory: string): Promise<OsdMap | undefined> {
  const metadata = await locateMetadata(storeDirectory(directory));
  const copy = await createScratchCopy(join(metadata, "meta"));
  try {
    const database = await openLevelStore({ directory: copy.directory });
    return await loadMapFrom(database).finally(() => database.close());
  } finally {
    await copy.remove();
  }
}

async function loadMapFrom(database: KvStore): Promise<OsdMap | undefined> {
  // Only the records' checksums are verified. The OSD checks for lost batches when it starts.
  const meta = new ChecksummedStore(database, { name: "the metadata", remedy: "" }, 0);
  const { map } = await loadMap({
    async *scanRecords(range) {
      for await (const [key, value] of meta.iterateLenient(callerRange(range)))
        yield [stripCallerPrefix(key), value];
    },
  });
  return map;
}
