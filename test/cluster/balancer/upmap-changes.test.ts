import { describe, expect, test } from "vitest";
import type { UpmapChanges } from "../../../cluster/balancer/upmap-changes.ts";
import { cleanUpmaps } from "../../../cluster/balancer/upmap-changes.ts";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { type PgTable, pgTable } from "../../../cluster/map/pg-table.ts";
import type { PlacementMap, PlacementOsd } from "../../../cluster/map/placement.ts";
import { Placement } from "../../../cluster/map/placement.ts";
import { buildPlacementMap, hostOf, osdIds, pool, type Tree } from "../map/placement-fixture.ts";

const TREE: Tree = { racks: 1, hosts: 5, osds: 3 };
const PG = { pool: poolId(1), seed: 2 };
const NOTHING: UpmapChanges = { set: [], remove: [], removeFull: [] };

function buildMap(tree: Tree = TREE, osd: (id: number) => Partial<PlacementOsd> = () => ({})) {
  return buildPlacementMap(tree, { pools: [pool({ pgNum: 8 })], osd });
}

const [a = -1, b = -1, c = -1] = new Placement(buildMap()).pgToRaw(PG).osds;
const used = [a, b, c].map((osd) => hostOf(TREE, osd));
const [free = -1, free2 = -1] = [...Array(15).keys()].filter(
  (osd) => !used.includes(hostOf(TREE, osd)),
);
/** Another OSD on b's host. It is valid only as a substitute for b. */
const sameHostAsB = [0, 1, 2].map((i) => 3 * hostOf(TREE, b) + i).find((osd) => osd !== b) ?? -1;

function items(...pairs: [number, number][]) {
  return pairs.map(([from, to]) => ({ from: osdId(from), to: osdId(to) }));
}

function tableOf<T>(value: T, pg: PgId = PG): PgTable<T> {
  return pgTable([[pg, value]]);
}

const cleaned = (map: PlacementMap): UpmapChanges => cleanUpmaps(new Placement(map));

describe("upmap items", () => {
  test.each([
    ["that move a replica to a free host", items([a, free])],
    ["that move a replica within its host", items([b, sameHostAsB])],
    ["that move two replicas", items([a, free], [b, sameHostAsB])],
  ])("%s are kept", (_, pairs) => {
    expect(cleaned({ ...buildMap(), pgUpmapItems: tableOf(pairs) })).toEqual(NOTHING);
  });

  test.each([
    ["whose source is not in the mapping", items([free, free2])],
    ["whose source equals their target", items([a, a])],
    ["that put two replicas into one host", items([a, sameHostAsB])],
    ["to an OSD that is not in the CRUSH map", items([a, 15])],
  ])("%s are removed", (_, pairs) => {
    expect(cleaned({ ...buildMap(), pgUpmapItems: tableOf(pairs) })).toEqual({
      ...NOTHING,
      remove: [PG],
    });
  });

  test("that form a chain are kept, unlike an unused item beside them", () => {
    const chain = items([a, free], [free, free2]);
    const pgUpmapItems = tableOf([...chain, ...items([free, sameHostAsB])]);
    const map = { ...buildMap(), pgUpmapItems, checksUpmaps: true };
    expect(cleaned(map)).toEqual({ ...NOTHING, set: [[PG, chain]] });
  });

  test("to an out OSD are removed", () => {
    const map = buildMap(TREE, (id) => (id === free ? { weight: 0 } : {}));
    const pgUpmapItems = tableOf(items([a, free]));
    expect(cleaned({ ...map, pgUpmapItems })).toEqual({ ...NOTHING, remove: [PG] });
  });

  test("to a down OSD are kept", () => {
    const map = buildMap(TREE, (id) => (id === free ? { up: false } : {}));
    expect(cleaned({ ...map, pgUpmapItems: tableOf(items([a, free])) })).toEqual(NOTHING);
  });

  test("to an OSD with CRUSH weight 0 are removed", () => {
    const map = buildMap({ ...TREE, weightOf: (osd) => (osd === free ? 0 : 1) });
    const { osds } = new Placement(map).pgToRaw(PG);
    const pgUpmapItems = tableOf(items([Number(osds[0]), free]));
    expect(cleaned({ ...map, pgUpmapItems })).toEqual({ ...NOTHING, remove: [PG] });
  });

  test("of a nonexistent PG or pool are removed", () => {
    for (const pg of [
      { pool: poolId(1), seed: 8 },
      { pool: poolId(2), seed: 0 },
    ]) {
      const map = { ...buildMap(), pgUpmapItems: tableOf(items([a, free]), pg) };
      expect(cleaned(map)).toEqual({ ...NOTHING, remove: [pg] });
    }
  });

  test("keep the pairs that still have an effect", () => {
    const pgUpmapItems = tableOf(items([free2, free], [b, sameHostAsB]));
    const set = [[PG, items([b, sameHostAsB])]];
    expect(cleaned({ ...buildMap(), pgUpmapItems })).toEqual({ ...NOTHING, set });
  });
});

describe("a pg_upmap", () => {
  test("that satisfies the rule is kept", () => {
    const pgUpmap = tableOf(osdIds([free, b, c]));
    expect(cleaned({ ...buildMap(), pgUpmap })).toEqual(NOTHING);
  });

  test.each([
    ["that equals the CRUSH result", [a, b, c]],
    ["with two OSDs of one host", [sameHostAsB, b, c]],
    ["with an OSD that is not in the CRUSH map", [15, b, c]],
    ["with more OSDs than the pool has replicas", [a, b, c, free]],
  ])("%s is removed", (_, osds) => {
    const pgUpmap = tableOf(osdIds(osds));
    expect(cleaned({ ...buildMap(), pgUpmap })).toEqual({ ...NOTHING, removeFull: [PG] });
  });

  test("with an out OSD is removed", () => {
    const map = buildMap(TREE, (id) => (id === free ? { weight: 0 } : {}));
    const pgUpmap = tableOf(osdIds([free, b, c]));
    expect(cleaned({ ...map, pgUpmap })).toEqual({ ...NOTHING, removeFull: [PG] });
  });
});
