/** Keeps an OSD from returning to the monitors that a recovery has replaced (invariant C10). */
import { ClusterError } from "../../cluster/base/error.ts";
import type { Recovery } from "../../cluster/coordination/recoveries.ts";
import type { ObjectStore } from "../store/object-store.ts";
import type { DataIdentity } from "./data-directory.ts";
import { loadMap } from "./map-store.ts";

/**
 * Throws MAP_ROLLED_BACK if the coordinator is older than a recovery that this OSD has joined.
 * Returns a new identity if the OSD joins a recovery. The caller must record that identity before
 * it follows the map.
 */
export async function checkRecoveries(
  identity: DataIdentity,
  store: ObjectStore,
  recoveries: readonly Recovery[],
): Promise<DataIdentity> {
  const { recoveryZxid: joinedZxid = 0 } = identity;
  const latest = recoveries.at(-1);
  const latestZxid = latest?.zxid ?? 0;
  if (latestZxid < joinedZxid) {
    throw new ClusterError(
      "MAP_ROLLED_BACK",
      "the coordinator was replaced by kelp cluster recover; stop the old monitors and " +
        "connect to the new ones",
    );
  }
  if (latestZxid === joinedZxid) return identity;
  const { map } = await loadMap(store);
  // An OSD that is past the recovered epoch either followed the recovery without a restart, or has
  // epochs that the recovery discarded. Its map subscription rejects the latter (invariant C11).
  if ((map?.epoch ?? 0) > (latest?.mapEpoch ?? 0)) return identity;
  return { ...identity, recoveryZxid: latestZxid };
}
