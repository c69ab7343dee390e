import { expect, test } from "vitest";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import { placementMapOf } from "../../../cluster/map/osd-map-placement.ts";
import { withOsds, withSlowMark } from "../../../controller/edit/osd-edits.ts";
import { buildOsdMap } from "./osd-map-fixture.ts";

test("maps share their per-OSD placement input until an OSD goes up or down", () => {
  const map = buildOsdMap({ racks: 1, hosts: 2, osds: 2 });
  const { osds } = placementMapOf(map);
  const withUpThru = withOsds(map, [[osdId(1), { upThru: epoch(7) }]]);
  expect(placementMapOf(withUpThru).osds).toBe(osds);
  const withDown = withOsds(withUpThru, [[osdId(1), { up: false }]]);
  expect(placementMapOf(withDown).osds.map(({ up }) => up)).toEqual([true, false, true, true]);
  expect(placementMapOf(map).osds.map(({ up }) => up)).toEqual([true, true, true, true]);
});

test("maps share their per-OSD placement input until a slow mark changes", () => {
  const map = buildOsdMap({ racks: 1, hosts: 2, osds: 2 });
  const marked = withSlowMark(map, osdId(0), true);
  const { osds } = placementMapOf(marked);
  expect(osds[0]?.primaryAffinity).toBe(0);
  expect(placementMapOf(withOsds(marked, [[osdId(1), { upThru: epoch(7) }]])).osds).toBe(osds);
  expect(placementMapOf(map).osds[0]?.primaryAffinity).toBeGreaterThan(0);
});
