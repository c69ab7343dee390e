import { expect, test } from "vitest";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import { DEFAULT_REWEIGHT, MAX_OSD_COUNT, NEW_OSD } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import type { PoolInfo, PoolSettings } from "../../../cluster/map/pool-info.ts";
import { MAX_PG_COUNT, MAX_POOL_SIZE, validateMap } from "../../../cluster/map/validate.ts";
import { buildOsdMap, type PoolSpec } from "./osd-map-fixture.ts";

const TREE = { racks: 1, hosts: 4, osds: 2 };
const ONE = poolId(1);

function withPools(...pools: PoolSpec[]): OsdMap {
  return buildOsdMap(TREE, { pools });
}

const GOOD = withPools({ pgNum: 8 }, { pgNum: 8, type: "erasure", size: 4 });

function withOne(info: Partial<PoolInfo>, settings: Partial<PoolSettings>): OsdMap {
  return withPools({ pgNum: 8, ...info, ...settings }, { pgNum: 8 });
}

function without<K, V>(map: ReadonlyMap<K, V>, key: K): ReadonlyMap<K, V> {
  return new Map([...map].filter(([other]) => other !== key));
}

function upmapped(pool: number, seed: number, length = 3): OsdMap {
  const row = Array.from({ length }, (_, id) => osdId(id));
  return { ...GOOD, pgUpmap: pgTable([[{ pool: poolId(pool), seed }, row]]) };
}

test.each([
  ["an empty map", EMPTY_MAP],
  ["a map with pools of both types", GOOD],
  ["an upmap of an existing PG", upmapped(1, 7)],
  ["a minimal pool", withOne({ pgNum: 1, pgpNum: 1 }, { size: 1, minSize: 1 })],
])("accepts %s", (_, map) => {
  expect(validateMap(map)).toEqual([]);
});

const LOOP = {
  ...GOOD.crush,
  buckets: GOOD.crush.buckets.map((b) => b && { ...b, items: [b.id] }),
};
const OVERSIZED_OSD_ID = osdId(MAX_OSD_COUNT);

test.each<[string, OsdMap, string]>([
  ["a CRUSH map with a loop", { ...GOOD, crush: LOOP as never }, "invalid CRUSH map: "],
  [
    "an OSD without a reweight",
    { ...GOOD, reweights: without(GOOD.reweights, osdId(3)) },
    "osd.3 has no reweight",
  ],
  [
    "a reweight without an OSD",
    { ...GOOD, osds: without(GOOD.osds, osdId(3)) },
    "reweight for nonexistent osd.3",
  ],
  [
    "an oversized OSD ID",
    {
      ...GOOD,
      osds: new Map(GOOD.osds).set(OVERSIZED_OSD_ID, NEW_OSD),
      reweights: new Map(GOOD.reweights).set(OVERSIZED_OSD_ID, DEFAULT_REWEIGHT),
    },
    "osd.1048576 exceeds the maximum OSD ID 1048575",
  ],
  [
    "a pool without settings",
    { ...GOOD, poolSettings: without(GOOD.poolSettings, ONE) },
    "pool 1 has no settings",
  ],
  [
    "settings without a pool",
    { ...GOOD, pools: without(GOOD.pools, ONE) },
    "settings for nonexistent pool 1",
  ],
  [
    "an unallocated pool ID",
    { ...GOOD, poolIdMax: 1 },
    "pool 2 exceeds the last allocated pool ID",
  ],
  ["a pool without PGs", withOne({ pgNum: 0, pgpNum: 0 }, {}), "pool 1 has no PGs"],
  [
    "pgp_num above pg_num",
    withOne({ pgpNum: 9 }, {}),
    "pool 1 has pgp_num 9; must be between 1 and pg_num (8)",
  ],
  [
    "too many PGs",
    withOne({ pgNum: MAX_PG_COUNT }, {}),
    `total PG count ${MAX_PG_COUNT + 8} exceeds the maximum of ${MAX_PG_COUNT}`,
  ],
  ["a pool without a name", withOne({}, { name: "" }), "pool 1 has no name"],
  ["a duplicate pool name", withOne({}, { name: "pool2" }), 'duplicate pool name "pool2"'],
  ["size 0", withOne({}, { size: 0 }), 'pool "pool1" has size 0; must be between 1 and 64'],
  ["size 65", withOne({}, { size: MAX_POOL_SIZE + 1 }), 'pool "pool1" has size 65'],
  ["min_size 0", withOne({}, { minSize: 0 }), "min_size 0; must be between 1 and size (3)"],
  [
    "min_size above size",
    withOne({}, { minSize: 4 }),
    "min_size 4; must be between 1 and size (3)",
  ],
  ["an unknown rule", withOne({}, { rule: 5 }), 'no CRUSH rule in ruleset 5 matches pool "pool1"'],
  ["a rule for another type", withOne({}, { rule: 1 }), "no CRUSH rule in ruleset 1 matches"],
  ["an upmap of a nonexistent PG", upmapped(1, 8), "upmap for nonexistent PG 1.8"],
  ["an upmap in a nonexistent pool", upmapped(7, 0), "upmap for nonexistent PG 7.0"],
  ["a long upmap", upmapped(1, 0, 65), "upmap of PG 1.0 has 65 entries; the maximum is 64"],
])("reports %s", (_, map, message) => {
  expect(validateMap(map).join("\n")).toContain(message);
});
