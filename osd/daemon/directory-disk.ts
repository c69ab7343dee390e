/** The disk of an OSD in production: a data directory. */
import { isSystemError } from "../../cluster/base/operation-error.ts";
import { fileError } from "../blob/file-reader.ts";
import { memoryBudget } from "../config/osd-memory.ts";
import { openLevelObjectStore } from "../store/level-object-store.ts";
import { requireBaseline } from "./baseline.ts";
import {
  attachMetadataDevice,
  BULK_LOAD_FORMAT,
  claimDirectory,
  MOVED_INDEX_FORMAT,
  recordOsd,
  requireMetadataMount,
  storeDirectory,
  upgradeFormat,
} from "./data-directory.ts";
import { addReplacementHint, type OsdDisk } from "./osd-disk.ts";

export function directoryDisk(
  directory: string,
  memory = memoryBudget(),
  metadataMount?: string,
): OsdDisk {
  return {
    name: directory,
    async claim(cluster) {
      await requireBaseline(directory);
      if (metadataMount !== undefined) await requireMetadataMount(metadataMount);
      const identity = await claimDirectory(directory, cluster);
      if (metadataMount !== undefined)
        await attachMetadataDevice(directory, identity, metadataMount);
      return await upgradeFormat(directory, BULK_LOAD_FORMAT);
    },
    open: ({ osd }, log) =>
      openLevelObjectStore({
        directory: storeDirectory(directory),
        memory,
        create: osd === undefined,
        beforeIndexMove: async () => void (await upgradeFormat(directory, MOVED_INDEX_FORMAT)),
        log,
        onRepair: (problem) => log?.warn(`repairing the store in ${directory}: ${problem}`),
      }).catch((error: unknown) => {
        if (isSystemError(error)) throw fileError(error, "open the store in", directory);
        throw addReplacementHint(error, osd);
      }),
    record: (identity, osd) => recordOsd(directory, identity, osd),
  };
}
