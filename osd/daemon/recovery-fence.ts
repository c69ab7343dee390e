/** Keeps an OSD from mixing the map histories before and after a recovery (invariant C10). */
import { ClusterError } from "../../cluster/base/error.ts";
import type { Recovery } from "../../cluster/coordination/recoveries.ts";
import type { ObjectStore } from "../store/object-store.ts";
import type { DataIdentity } from "./data-directory.ts";
import { loadMap } from "./map-store.ts";

/**
 * Throws MAP_ROLLED_BACK if the coordinator is older than a recovery that this OSD has joined, or
 * if the OSD has epochs that a recovery discarded. Returns a new identity if there has been a
 * recovery, which the caller must record before it follows the map.
 */
export async function checkRecoveries(
  identity: DataIdentity,
  store: ObjectStore,
  recoveries: readonly Recovery[],
): Promise<DataIdentity> {
  const { recoveryZxid: joinedZxid = 0 } = identity;
  const latestZxid = recoveries.at(-1)?.zxid ?? 0;
  if (latestZxid < joinedZxid) {
    throw new ClusterError(
      "MAP_ROLLED_BACK",
      "the coordinator was replaced by kelp cluster recover; stop the old monitors and " +
        "connect to the new ones",
    );
  }
  const missed = recoveries.find(({ zxid }) => zxid > joinedZxid);
  if (missed === undefined) return identity;
  const { map } = await loadMap(store);
  if (map !== undefined && map.epoch > missed.mapEpoch) {
    throw new ClusterError(
      "MAP_ROLLED_BACK",
      `this OSD has map epoch ${map.epoch}, but kelp cluster recover continued from epoch ` +
        `${missed.mapEpoch}; see "An OSD was left out" in docs/how-to/disaster-recovery.md`,
    );
  }
  return { ...identity, recoveryZxid: latestZxid };
}
