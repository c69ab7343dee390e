import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { type OsdId, osdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import {
  cachedPrimaries,
  createMappingCache,
  isMappedTo,
  type MappingCache,
  pgCountOf,
  primaryOf,
  refreshMappings,
  syncMappings,
} from "../../../controller/stats/mapping-cache.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { RULES } from "../../cluster/map/placement-fixture.ts";
import { applyChange, FIRST_MAP, mapChange, OSD_COUNT } from "./stats-changes.ts";
import {
  next,
  osdMap,
  pg,
  withDown,
  withoutPool,
  withPool,
  withReweight,
} from "./stats-fixture.ts";

function cacheAfter(...maps: readonly OsdMap[]): MappingCache {
  const cache = createMappingCache();
  for (const map of maps) syncMappings(cache, map);
  return cache;
}

/** The PG count of each OSD, computed without the cache. */
function countsByMap(map: OsdMap): number[] {
  const counts = new Array<number>(OSD_COUNT).fill(0);
  for (const [pool, { pgNum }] of map.pools) {
    for (let seed = 0; seed < pgNum; seed++) {
      for (const osd of placementOf(map).pgToUp({ pool, seed }).osds) {
        if (counts[osd] !== undefined) counts[osd] += 1;
      }
    }
  }
  return counts;
}

const counts = (cache: MappingCache): number[] =>
  Array.from({ length: OSD_COUNT }, (_, osd) => pgCountOf(cache, osdId(osd)));

test("cached primaries and counts match the current map after any changes", async () => {
  const step = fc.record({ change: mapChange, refreshCount: fc.nat(8) });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 25 }), (steps) => {
      let map = FIRST_MAP;
      const cache = cacheAfter(map);
      for (const { change, refreshCount } of steps) {
        refreshMappings(cache, refreshCount);
        map = applyChange(map, change);
        syncMappings(cache, map);
      }
      refreshMappings(cache, 1000);
      expect(cache.dirtyCount).toBe(0);
      expect(counts(cache)).toEqual(countsByMap(map));
      for (const [pool, { pgNum }] of map.pools) {
        for (let seed = 0; seed < pgNum; seed++) {
          const { primary } = placementOf(map).pgToActing({ pool, seed });
          expect(primaryOf(cache, { pool, seed })).toBe(primary);
        }
      }
    }),
    { numRuns: 300 },
  );
});

test("primaries computed on demand match the current map", async () => {
  await fc.assert(
    fc.property(fc.array(mapChange, { maxLength: 15 }), (changes) => {
      let map = FIRST_MAP;
      const cache = cacheAfter(map);
      for (const change of changes) {
        map = applyChange(map, change);
        syncMappings(cache, map);
        const { primary } = placementOf(map).pgToActing(pg("2.1"));
        expect(primaryOf(cache, pg("2.1"))).toBe(primary);
      }
    }),
    { numRuns: 200 },
  );
});

describe("an epoch invalidates", () => {
  const tree = { racks: 1, hosts: 8, osds: 1 };
  const map = osdMap({ tree, pools: { 1: { pgNum: 64, size: 2 } } });

  function dirtyCountAfter(after: OsdMap): number {
    const cache = cacheAfter(map);
    refreshMappings(cache, 1000);
    syncMappings(cache, after);
    return cache.dirtyCount;
  }

  test("only the PGs of an OSD that goes down", () => {
    const cache = cacheAfter(map);
    refreshMappings(cache, 1000);
    expect(dirtyCountAfter(next(withDown(map, 3)))).toBe(pgCountOf(cache, osdId(3)));
  });

  test("only the PGs of an OSD that is marked out, and all PGs when it is marked in", () => {
    const cache = cacheAfter(map);
    refreshMappings(cache, 1000);
    const pgCount = pgCountOf(cache, osdId(3));
    const out = next(withReweight(map, 3, { weight: 0 }));
    syncMappings(cache, out);
    expect(cache.dirtyCount).toBe(pgCount);
    refreshMappings(cache, 1000);
    syncMappings(cache, next({ ...out, reweights: map.reweights }));
    expect(cache.dirtyCount).toBe(64);
  });

  test.each<[string, OsdMap, number]>([
    ["nothing if placement is unaffected", next(map), 0],
    ["the PGs of a new pool", next(withPool(map, 2, { pgNum: 4 })), 4],
    ["the PGs of a resized pool", next(withPool(map, 1, { pgNum: 64, size: 3 })), 64],
    ["nothing for a deleted pool", next(withoutPool(map, 1)), 0],
    [
      "only the PG whose pg_temp changed",
      next({ ...map, pgTemp: new Map([[poolId(1), new Map([[7, [osdId(1)]]])]]) }),
      1,
    ],
  ])("%s", (_, after, count) => {
    expect(dirtyCountAfter(after)).toBe(count);
  });
});

test.each([
  ["one emit step", RULES.host],
  [
    "indep steps",
    ["take default", "choose indep 2 type rack", "chooseleaf indep 2 type host", "emit"],
  ],
  [
    "a surplus OSD",
    [
      "take rack0",
      "chooseleaf indep 1 type host",
      "emit",
      "take rack1",
      "chooseleaf indep 3 type host",
      "emit",
    ],
  ],
])("cached mappings stay exact while reweights fall, for a rule with %s", (_, steps) => {
  const pools = [{ pgNum: 64 }, { pgNum: 64, type: "erasure" as const }];
  let map = buildOsdMap({ racks: 2, hosts: 4, osds: 2 }, { steps, pools });
  const upmaps = Array.from({ length: 16 }, (_, seed) => {
    const from = placementOf(map).pgToRaw({ pool: poolId(1), seed }).osds[0] as OsdId;
    return [{ pool: poolId(1), seed }, [{ from, to: osdId(seed) }]] as const;
  });
  map = { ...map, pgUpmapItems: pgTable(upmaps) };
  const cache = cacheAfter(map);
  refreshMappings(cache, 1000);
  for (const [index, osd] of [9, 1, 8, 12, 4, 13, 0, 15].entries()) {
    map = next(withReweight(map, osd, { weight: index % 2 === 0 ? 0 : 0x4000 }));
    syncMappings(cache, map);
    const fresh = cacheAfter(map);
    for (const each of [cache, fresh]) refreshMappings(each, 1000);
    expect(cache.pools).toEqual(fresh.pools);
  }
});

test("a PG gets a new primary when its temporary primary goes down", () => {
  const map = osdMap({ pools: { 1: { pgNum: 1, size: 2 } } });
  const { osds } = placementOf(map).pgToUp(pg("1.0"));
  const tempOsds = [0, 1, 2, 3].filter((osd) => !osds.includes(osdId(osd))).map(osdId);
  const temporary = next({ ...map, pgTemp: new Map([[poolId(1), new Map([[0, tempOsds]])]]) });
  const cache = cacheAfter(temporary);
  expect(primaryOf(cache, pg("1.0"))).toBe(tempOsds[0]);
  syncMappings(cache, next(withDown(temporary, tempOsds[0] ?? 0)));
  expect(primaryOf(cache, pg("1.0"))).toBe(tempOsds[1]);
});

test("dirty PGs are recomputed in batches across all pools", () => {
  const map = osdMap({ pools: { 1: { pgNum: 5 }, 2: { pgNum: 5 } } });
  const cache = cacheAfter(map);
  const dirtyCounts = [];
  for (let turn = 0; turn < 5; turn++) {
    refreshMappings(cache, 3);
    dirtyCounts.push(cache.dirtyCount);
  }
  expect(dirtyCounts).toEqual([7, 4, 1, 0, 0]);
});

test("an OSD's PG count is 0 while it is down and returns when it is up", () => {
  const map = osdMap({ pools: { 1: { pgNum: 16 } } });
  const cache = cacheAfter(map);
  refreshMappings(cache, 100);
  const before = pgCountOf(cache, osdId(2));
  expect(before).toBeGreaterThan(0);
  syncMappings(cache, next(withDown(map, 2)));
  expect(pgCountOf(cache, osdId(2))).toBe(0);
  syncMappings(cache, next(next(map)));
  refreshMappings(cache, 100);
  expect(pgCountOf(cache, osdId(2))).toBe(before);
});

test("cached mappings include down OSDs", () => {
  const map = osdMap({ pools: { 1: { pgNum: 4 } } });
  const cache = cacheAfter(next(withDown(map, 0, 1, 2, 3)));
  refreshMappings(cache, 100);
  const { osds } = placementOf(map).pgToUpmap(pg("1.0"));
  expect(osds.every((osd) => isMappedTo(cache, pg("1.0"), osdId(osd)))).toBe(true);
  expect(isMappedTo(cache, pg("1.4"), osdId(0))).toBe(false);
  expect(isMappedTo(cache, pg("9.0"), osdId(0))).toBe(false);
});

test("cachedPrimaries returns only mappings that are already computed", () => {
  const map = osdMap({ pools: { 1: { pgNum: 2 } } });
  const cache = cacheAfter(map);
  const acting = primaryOf(cache, pg("1.0"));
  const known = cachedPrimaries(cache, poolId(1));
  expect([known?.(0), known?.(1)]).toEqual([acting, undefined]);
  expect(cachedPrimaries(cache, poolId(2))).toBeUndefined();
  expect(primaryOf(cache, pg("2.0"))).toBeUndefined();
  expect(primaryOf(cache, pg("1.2"))).toBeUndefined();
});
