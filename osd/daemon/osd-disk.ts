/** What an OSD keeps its data on, and how it learns whose data that is: a directory here, memory in memory-disk.ts. */
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import { openLevelObjectStore } from "../store/level-object-store.ts";
import type { ObjectStore } from "../store/object-store.ts";
import { claimDirectory, type DataIdentity, recordOsd, storeDirectory } from "./data-directory.ts";
import { type MemoryShares, memoryShares } from "./osd-memory.ts";

export interface OsdDisk {
  /** As people know it. */
  readonly name: string;
  /** What is there already, or a new identity on an empty one. Throws CONFIG_INVALID if it belongs to another cluster. */
  claim(cluster: string): Promise<DataIdentity>;
  open(identity: DataIdentity): Promise<ObjectStore>;
  /** It is that OSD's from now on. */
  record(identity: DataIdentity, osd: OsdId): Promise<DataIdentity>;
}

export function directoryDisk(directory: string, memory = memoryShares()): OsdDisk {
  return {
    name: directory,
    claim: (cluster) => claimDirectory(directory, cluster),
    open: (identity) => openStore(directory, identity, memory),
    record: (identity, osd) => recordOsd(directory, identity, osd),
  };
}

async function openStore(
  directory: string,
  { osd }: DataIdentity,
  memory: MemoryShares,
): Promise<ObjectStore> {
  try {
    return await openLevelObjectStore({ directory: storeDirectory(directory), memory });
  } catch (error) {
    throw withRemedy(error, osd);
  }
}

/** Where an OSD cannot start because of what its disk has, that is a lost disk to the cluster, which has other copies. */
export function withRemedy(cause: unknown, osd: OsdId | undefined): unknown {
  if (osd === undefined || !isClusterError(cause, "STORE_CORRUPT")) return cause;
  const remedy = `kelp osd destroy ${osd}, then kelp osd mkfs --osd ${osd} with an empty directory`;
  const what = `${cause.message}; replace it as a lost disk: ${remedy}`;
  return new ClusterError("STORE_CORRUPT", what, { cause });
}
