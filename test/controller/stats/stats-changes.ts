/** Generators of random single-epoch changes to a small OSD map. */
import * as fc from "fast-check";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { updatePgTable } from "../../../cluster/map/pg-table.ts";
import { withSlowMark } from "../../../controller/edit/osd-edits.ts";
import { next, osdMap, withOsd, withoutPool, withPool, withReweight } from "./stats-fixture.ts";

export const OSD_COUNT = 6;
const POOLS = 3;
const PG_NUM = 6;

export const FIRST_MAP = osdMap({
  tree: { racks: 1, hosts: 3, osds: 2 },
  pools: { 1: { pgNum: PG_NUM }, 2: { pgNum: PG_NUM, size: 2 } },
});

const osd = fc.nat(OSD_COUNT - 1);
const pool = fc.integer({ min: 1, max: POOLS });
const seed = fc.nat(PG_NUM - 1);
export const pgOf: fc.Arbitrary<PgId> = fc.record({ pool: pool.map(poolId), seed });

export const mapChange = fc.oneof(
  fc.record({ type: fc.constant("down"), osd }),
  fc.record({ type: fc.constant("up"), osd, isRestarted: fc.boolean() }),
  fc.record({ type: fc.constant("reweight"), osd, weight: fc.constantFrom(0, 0x8000, 0x10000) }),
  fc.record({ type: fc.constant("affinity"), osd, affinity: fc.constantFrom(0, 0x10000) }),
  fc.record({ type: fc.constant("slow"), osd, isSlow: fc.boolean() }),
  fc.record({ type: fc.constant("pool"), pool, pgNum: fc.constantFrom(0, 3, PG_NUM) }),
  fc.record({ type: fc.constant("creating"), pg: pgOf, isPresent: fc.boolean() }),
  fc.record({ type: fc.constant("pgTemp"), pg: pgOf, osds: fc.uniqueArray(osd, { maxLength: 3 }) }),
  fc.record({ type: fc.constant("primaryTemp"), pg: pgOf, osd: fc.option(osd) }),
  fc.record({ type: fc.constant("upmap"), pg: pgOf, from: osd, to: osd, isPresent: fc.boolean() }),
);
export type MapChange = typeof mapChange extends fc.Arbitrary<infer T> ? T : never;

export function applyChange(map: OsdMap, change: MapChange): OsdMap {
  switch (change.type) {
    case "down":
      return next(withOsd(map, change.osd, { up: false }));
    case "up": {
      const nonce = map.osds.get(osdId(change.osd))?.nonce ?? 0;
      return next(
        withOsd(map, change.osd, { up: true, nonce: nonce + Number(change.isRestarted) }),
      );
    }
    case "reweight":
      return next(withReweight(map, change.osd, { weight: change.weight }));
    case "affinity":
      return next(withReweight(map, change.osd, { primaryAffinity: change.affinity }));
    case "slow":
      return next(withSlowMark(map, osdId(change.osd), change.isSlow));
    case "pool": {
      const { pool: id } = change;
      if (change.pgNum === 0) return next(withoutPool(map, id));
      // PGs split, but never merge.
      const pgNum = Math.max(change.pgNum, map.pools.get(poolId(id))?.pgNum ?? 0);
      return next(withPool(map, id, { pgNum, pgpNum: pgNum, size: 1 + (id % 3) }));
    }
    case "creating": {
      const entry = [change.pg, change.isPresent ? map.epoch : undefined] as const;
      return next({ ...map, creating: updatePgTable(map.creating, [entry]) });
    }
    case "pgTemp": {
      const osds = change.osds.length === 0 ? undefined : change.osds.map(osdId);
      return next({ ...map, pgTemp: updatePgTable(map.pgTemp, [[change.pg, osds]]) });
    }
    case "primaryTemp": {
      const id = change.osd === null ? undefined : osdId(change.osd);
      return next({ ...map, primaryTemp: updatePgTable(map.primaryTemp, [[change.pg, id]]) });
    }
    case "upmap": {
      const pairs = [{ from: osdId(change.from), to: osdId(change.to) }];
      const entry = [change.pg, change.isPresent ? pairs : undefined] as const;
      return next({ ...map, pgUpmapItems: updatePgTable(map.pgUpmapItems, [entry]) });
    }
  }
}
