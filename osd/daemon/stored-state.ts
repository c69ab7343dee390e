/** Loads an OSD's map, PGs and repair history at startup, and marks damaged PGs for repair. */
import type { Clock } from "../../cluster/base/clock.ts";
import { epoch } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { LocalPg } from "../pg/state/local-pg.ts";
import { loadLocalPgs } from "../pg/state/pg-loader.ts";
import type { ObjectStore } from "../store/object-store.ts";
import { loadMap, type MapStore } from "./map-store.ts";
import { RepairHistory } from "./repair-history.ts";

export interface StoredState {
  readonly map: OsdMap | undefined;
  readonly mapStore: MapStore;
  readonly localPgs: readonly LocalPg[];
  readonly repairs: RepairHistory;
}

export async function loadStoredState(
  store: ObjectStore,
  clock: Clock,
  log: Log,
): Promise<StoredState> {
  const { map, mapStore } = await loadMap(store);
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
  return { map, mapStore, localPgs, repairs };
}
