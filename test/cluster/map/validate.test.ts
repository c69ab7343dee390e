import { expect, test } from "vitest";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import { DEFAULT_REWEIGHT, MAX_OSD_COUNT, NEW_OSD } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import { MAX_PG_COUNT, MAX_POOL_SIZE, validateMap } from "../../../cluster/map/validate.ts";
import { buildOsdMap, type PoolSpec } from "./osd-map-fixture.ts";

const TREE = { racks: 1, hosts: 4, osds: 2 };
const POOL_1 = poolId(1);

function withPools(...pools: PoolSpec[]): OsdMap {
  return buildOsdMap(TREE, { pools });
}

const VALID = withPools({ pgNum: 8 }, { pgNum: 8, type: "erasure", size: 4 });

function withPool1(overrides: Partial<PoolSpec>): OsdMap {
  return withPools({ pgNum: 8, ...overrides }, { pgNum: 8 });
}

function without<K, V>(map: ReadonlyMap<K, V>, key: K): ReadonlyMap<K, V> {
  return new Map([...map].filter(([other]) => other !== key));
}

function upmapped(pool: number, seed: number, length = 3): OsdMap {
  const osds = Array.from({ length }, (_, id) => osdId(id));
  return { ...VALID, pgUpmap: pgTable([[{ pool: poolId(pool), seed }, osds]]) };
}

test.each([
  ["an empty map", EMPTY_MAP],
  ["a map with pools of both types", VALID],
  ["an upmap of an existing PG", upmapped(1, 7)],
  ["a minimal pool", withPool1({ pgNum: 1, pgpNum: 1, size: 1, minSize: 1 })],
])("accepts %s", (_, map) => {
  expect(validateMap(map)).toEqual([]);
});

const LOOP = {
  ...VALID.crush,
  buckets: VALID.crush.buckets.map((b) => b && { ...b, items: [b.id] }),
};
const OVERSIZED_OSD_ID = osdId(MAX_OSD_COUNT);

const WITH_OVERSIZED_OSD = {
  ...VALID,
  osds: new Map(VALID.osds).set(OVERSIZED_OSD_ID, NEW_OSD),
  reweights: new Map(VALID.reweights).set(OVERSIZED_OSD_ID, DEFAULT_REWEIGHT),
};

test.each<[string, OsdMap]>([
  ["invalid CRUSH map: ", { ...VALID, crush: LOOP as never }],
  ["osd.3 has no reweight", { ...VALID, reweights: without(VALID.reweights, osdId(3)) }],
  ["reweight for nonexistent osd.3", { ...VALID, osds: without(VALID.osds, osdId(3)) }],
  ["osd.1048576 exceeds the maximum OSD ID 1048575", WITH_OVERSIZED_OSD],
  ["pool 1 has no settings", { ...VALID, poolSettings: without(VALID.poolSettings, POOL_1) }],
  ["settings for nonexistent pool 1", { ...VALID, pools: without(VALID.pools, POOL_1) }],
  ["pool 2 exceeds the last allocated pool ID", { ...VALID, poolIdMax: 1 }],
  ["pool 1 has no PGs", withPool1({ pgNum: 0, pgpNum: 0 })],
  ["pool 1 has pgp_num 9; must be between 1 and pg_num (8)", withPool1({ pgpNum: 9 })],
  ["total PG count 262152 exceeds the maximum of 262144", withPool1({ pgNum: MAX_PG_COUNT })],
  ["pool 1 has no name", withPool1({ name: "" })],
  ['duplicate pool name "pool2"', withPool1({ name: "pool2" })],
  ['pool "pool1" has size 0; must be between 1 and 64', withPool1({ size: 0 })],
  ['pool "pool1" has size 65', withPool1({ size: MAX_POOL_SIZE + 1 })],
  ["min_size 0; must be between 1 and size (3)", withPool1({ minSize: 0 })],
  ["min_size 4; must be between 1 and size (3)", withPool1({ minSize: 4 })],
  ['no CRUSH rule in ruleset 5 matches pool "pool1"', withPool1({ rule: 5 })],
  ["no CRUSH rule in ruleset 1 matches", withPool1({ rule: 1 })],
  ["upmap for nonexistent PG 1.8", upmapped(1, 8)],
  ["upmap for nonexistent PG 7.0", upmapped(7, 0)],
  ["upmap of PG 1.0 has 65 entries; the maximum is 64", upmapped(1, 0, 65)],
])("reports %s", (message, map) => {
  expect(validateMap(map).join("\n")).toContain(message);
});
