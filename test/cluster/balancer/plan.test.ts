import { expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementMapOf, placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { Placement } from "../../../cluster/map/placement.ts";
import { allowsUpmap } from "../../../cluster/map/rule-constraints.ts";
import { withOsds } from "../../../controller/edit/osd-edits.ts";
import { moveItem } from "../../../crush/map/builder.ts";
import { NONE } from "../../../crush/map/types.ts";
import { buildOsdMap } from "../map/osd-map-fixture.ts";
import { NARROW_RULES, RULES } from "../map/placement-fixture.ts";
import {
  addOsd,
  balanced,
  ChangeSeries,
  copiesOf,
  countMoved,
  markOut,
  POOL,
  planned,
} from "./change-series.ts";
import { minimumMoves } from "./minimum-moves.ts";

const TREE = { racks: 3, hosts: 3, osds: 2, classOf: (osd: number) => (osd % 2 ? "ssd" : "hdd") };

/** Turns off the check in placement, which would hide an invalid plan. */
function expectValid(map: OsdMap): void {
  const placement = new Placement({ ...placementMapOf(map), checksUpmaps: false });
  const constraints = assertDefined(placement.constraintsOf(POOL), "the constraints");
  const { osds, size, primaries } = placement.mapPool(POOL, "upmap");
  const mappings = Array.from(primaries, (_, seed) => [
    ...osds.subarray(seed * size, (seed + 1) * size),
  ]);
  expect(mappings.filter((list) => list.includes(NONE) || !allowsUpmap(constraints, list))).toEqual(
    [],
  );
}

test.each([
  { hosts: 4, osdsPerHost: 1 },
  { hosts: 3, osdsPerHost: 4 },
  { hosts: 4, osdsPerHost: 3 },
  { hosts: 8, osdsPerHost: 2, erasure: { k: 4, m: 2 } },
])("each change of %j ends balanced within 1.15 times the minimum", (shape) => {
  const series = new ChangeSeries({ ...shape, isPlanned: true });
  for (let count = 0; count < 15; count++) {
    const { moved, minimum } = series.next();
    expect(minimumMoves(copiesOf(series.map), placementOf(series.map), POOL)).toBe(0);
    expect(moved).toBeGreaterThanOrEqual(minimum);
    expect(moved).toBeLessThanOrEqual(1.15 * minimum);
    expectValid(series.map);
  }
});

test("the minimum is the share of a new OSD under the rule, or the copies of a drained one", () => {
  const map = balanced(buildOsdMap({ racks: 1, hosts: 3, osds: 2 }, { pools: [{ pgNum: 84 }] }));
  const minimum = (after: OsdMap) => minimumMoves(copiesOf(map), placementOf(after), POOL);
  expect(minimum(addOsd(map, "host0"))).toBe(84 / 3);
  expect(minimum(addOsd(map, "new"))).toBe((3 * 84) / 7);
  expect(minimum(markOut(map, [osdId(0)]))).toBe(84 / 2);
  expect(minimum(markOut(map, [osdId(0), osdId(1)]))).toBe(0);
});

test.each(Object.entries({ ...RULES, ...NARROW_RULES }))(
  "plans satisfy the rule %s",
  (_, steps) => {
    let map = buildOsdMap(TREE, { steps, pools: [{ pgNum: 64 }] });
    for (const change of [
      () => addOsd(map, "host1", "ssd"),
      () => markOut(map, [osdId(3)]),
      () => ({ ...map, crush: moveItem(map.crush, { item: "osd.1", parent: "host4" }) }),
    ]) {
      map = planned(map, change());
      expectValid(map);
    }
  },
);

test("a disk of another class moves nothing, even in an unbalanced pool", () => {
  const map = buildOsdMap(TREE, { steps: NARROW_RULES.ssd, pools: [{ pgNum: 128 }] });
  expect(copiesOf(planned(map, addOsd(map, "host0", "hdd")))).toEqual(copiesOf(map));
});

test("a down OSD keeps its PGs and gets no others", () => {
  const map = withOsds(buildOsdMap(TREE, { pools: [{ pgNum: 256 }] }), [[osdId(0), { up: false }]]);
  const seedsOf = (each: OsdMap) =>
    [...copiesOf(each)].flatMap((osd, slot) => (osd === 0 ? Math.floor(slot / 3) : []));
  expect(seedsOf(planned(map, markOut(map, [1, 2, 3].map(osdId))))).toEqual(seedsOf(map));
});

test("the disks of a host that are planned one by one need no more copies than together", () => {
  const start = new ChangeSeries({ hosts: 3, osdsPerHost: 4, isPlanned: true }).map;
  let map = start;
  for (let disk = 0; disk < 4; disk++) map = planned(map, addOsd(map, "new"));
  expect(countMoved(copiesOf(start), copiesOf(map))).toBe(1_200 / 4);
});
