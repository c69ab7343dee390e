import { expect, test } from "vitest";
import { pgsWithoutRoom } from "../../../../cli/commands/osd/osd-room.ts";
import { osdId } from "../../../../cluster/base/ids.ts";
import { osdMapWorld } from "../../../cluster/map/osd-map-world.ts";
import { withOut } from "../../../monitor/controller/stats/stats-fixture.ts";

const worldOf = (hosts: number, osds: number) =>
  osdMapWorld({ racks: 1, hosts, osds }, { pools: [{ pgNum: 8, name: "rbd" }] });

test("copies need a host each, so one of four can go, one of three cannot", () => {
  expect(pgsWithoutRoom(worldOf(4, 1), osdId(0))).toBe(0);
  expect(pgsWithoutRoom(worldOf(3, 1), osdId(0))).toBe(8);
  expect(pgsWithoutRoom(worldOf(3, 2), osdId(0))).toBe(0);
});

test("one that is out, or not there, takes nobody's place", () => {
  expect(pgsWithoutRoom(withOut(worldOf(3, 1), 0), osdId(0))).toBe(0);
  expect(pgsWithoutRoom(worldOf(3, 1), osdId(9))).toBe(0);
});
