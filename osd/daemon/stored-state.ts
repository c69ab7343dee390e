/** Loads an OSD's map, PGs and repair history at startup, and marks damaged PGs for repair. */
import type { Clock } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { epoch } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { Recovery } from "../../cluster/coordination/recoveries.ts";
import { requireBaselineFeatures } from "../../cluster/map/features.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { LocalPg } from "../pg/state/local-pg.ts";
import { loadLocalPgs } from "../pg/state/pg-loader.ts";
import type { ObjectStore } from "../store/object-store.ts";
import type { DataIdentity } from "./data-directory.ts";
import { loadVerification, type Verification } from "./disk-verifier.ts";
import { ImageCheck } from "./image-check.ts";
import { loadMap, type MapStore } from "./map-store.ts";
import { RepairHistory } from "./repair-history.ts";

export interface StoredState {
  readonly map: OsdMap | undefined;
  readonly mapStore: MapStore;
  readonly localPgs: readonly LocalPg[];
  readonly repairs: RepairHistory;
  readonly imageCheck: ImageCheck;
  readonly verification: Verification;
}

export async function loadStoredState(
  store: ObjectStore,
  clock: Clock,
  log: Log,
): Promise<StoredState> {
  const { map, mapStore } = await loadMap(store);
  // Catching up would replay epochs that lack features which this build uses without a check.
  if (map !== undefined) requireBaselineFeatures("this OSD", map);
  const repairs = await RepairHistory.load(store, clock);
  const { localPgs, damagedPgs } = await loadLocalPgs(store, map?.epoch ?? epoch(0), clock.nowMs());
  if (repairs.hasNewFileRepair) {
    log.warn(
      "the store may have lost records to damaged files; every PG on this OSD will be deep-scrubbed",
    );
    await repairs.add(
      1,
      localPgs.map((local) => local.addFault()),
    );
  }
  for (const { name } of damagedPgs) {
    log.warn(`PG ${name}: its log or info on this OSD is corrupt; backfilling it from its peers`);
  }
  if (damagedPgs.length > 0) await repairs.add(damagedPgs.length);
  const imageCheck = await ImageCheck.load(store, map?.epoch ?? epoch(0));
  const verification = await loadVerification(store);
  return { map, mapStore, localPgs, repairs, imageCheck, verification };
}

// Keeps an OSD from returning to the monitors that a recovery has replaced (invariant L10).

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
