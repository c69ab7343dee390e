import { expect, test } from "vitest";
import { buildOsdReport } from "../../../cli/commands/osd/osd.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { pgState } from "../../../cluster/map/pg-state.ts";
import { published } from "../../cluster/map/osd-map-fixture.ts";
import { buildErasureMap } from "./erasure-fixture.ts";
import { cleanReports, MAP, runCommand, runRejected } from "./fixture.ts";

const [osd, successor] = [osdId(0), osdId(1)];
const bytes = 8 * 2 ** 40;
const REPLACE = {
  type: "osdReplace",
  osd,
  store: { uuid: "new", bytes, deviceClass: "ssd" },
} as const;
const markDown = (map: OsdMap) =>
  published(map, runCommand(map, { type: "osdDown", osds: [osd] }).map);
const [DOWN, CODED] = [markDown(MAP), markDown(buildErasureMap("2+1", [1, 1, 1]))];
const reporting = (map: OsdMap, change: object) => ({
  stats: { remappedAt: map.epoch, reports: () => cleanReports(map, () => change) },
});

test.each([
  ["the OSD is up", MAP, {}, "IN_USE"],
  ["a PG waits for it", DOWN, { state: pgState("peering", "down") }, "UNSAFE"],
  ["objects are unfound", DOWN, { state: pgState("active", "recovery_unfound") }, "UNSAFE"],
  ["a PG has fewer than k fragments", CODED, { state: pgState("peered") }, "UNSAFE"],
  ["the last replica is unverified", DOWN, { acting: [1], unverified: [1] }, "UNSAFE"],
  ["one of k fragments is damaged", CODED, { state: pgState("active", "inconsistent") }, "UNSAFE"],
  ["an inactive PG peers again", DOWN, { state: pgState("peering"), unsettledMs: 60_000 }, "LATER"],
  ["recovery may need it", DOWN, { state: pgState("active", "recovering"), holders: [0] }, "LATER"],
  ["a PG is stale", DOWN, { state: pgState("peering", "stale"), unsettledMs: 60_000 }, "UNSAFE"],
  ["the reports predate its failure", DOWN, { epoch: MAP.epoch }, "LATER"],
])("O14: a replacement is refused if %s", (_, map, change, code) => {
  for (const command of [REPLACE, { ...REPLACE, store: undefined }])
    expect(runRejected(map, command, { ...reporting(map, change), force: true }).code).toBe(code);
});

test.each([
  ["one replica", DOWN, pgState("peered", "degraded")],
  ["k fragments", CODED, pgState("active", "read_only", "degraded")],
])("with %s left, the new store gets the ID, and its own weight and class", (_, before, state) => {
  const { map } = runCommand(before, REPLACE, reporting(before, { state }));
  expect(buildOsdReport(map, osd)).toMatchObject({
    uuid: "new",
    born: 0,
    crushWeight: 8,
    deviceClass: "ssd",
  });
  expect(map.lostPgs.size).toBe(0);
});

test("an OSD that the operator has marked lost can be replaced", () => {
  const context = reporting(DOWN, { state: pgState("peering", "down") });
  const lost = runCommand(DOWN, { type: "osdLost", osd, confirm: true }, context).map;
  expect(runCommand(lost, REPLACE, context).map.lostPgs).toBe(lost.lostPgs);
});

test("a handover moves the weight to a running successor", () => {
  const { map } = runCommand(MAP, { type: "osdHandOver", osd, successor, bytes });
  expect(buildOsdReport(map, osd)).toMatchObject({ in: false, crushWeight: 0 });
  expect(buildOsdReport(map, successor)).toMatchObject({ in: true, crushWeight: 8 });
  expect(
    runRejected(DOWN, { type: "osdHandOver", osd: successor, successor: osd, bytes }).code,
  ).toBe("UNSAFE");
});
