import { expect, test } from "vitest";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { MAX_HOSTS_IN_MAINTENANCE } from "../../../controller/commands/maintenance.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { ControllerHarness } from "../core/controller-harness.ts";
import { cleanReports, runCommand, runNoOp, runRejected } from "./fixture.ts";

const MAP = buildOsdMap({ racks: 1, hosts: 3, osds: 2 }, { pools: [{ pgNum: 8, minSize: 2 }] });
const hostOf = (osd: number): string => MAP.osds.get(osdId(osd))?.host ?? "";
const [FIRST, SECOND] = [hostOf(0), hostOf(2)];
const stats = { reports: () => cleanReports(MAP), remappedAt: epoch(0) };
const enter = (host: string) => ({ type: "maintenanceEnter", host }) as const;
const exit = (host: string) => ({ type: "maintenanceExit", host }) as const;

test("entering and leaving maintenance are idempotent", () => {
  const { map } = runCommand(MAP, enter(FIRST), { stats });
  expect([...map.maintenance]).toEqual([FIRST]);
  expect(runNoOp(map, enter(FIRST))).toContain("already in maintenance");
  expect(runCommand(map, exit(FIRST)).map.maintenance.size).toBe(0);
  expect(runNoOp(MAP, exit(FIRST))).toContain("not in maintenance");
});

test("a host in maintenance counts as stopped while its OSDs are still up", () => {
  const { map } = runCommand(MAP, enter(FIRST), { stats });
  expect(runRejected(map, enter(SECOND), { stats }).message).toContain("below min_size");
  expect(runCommand(map, enter(SECOND), { stats, force: true }).map.maintenance.size).toBe(2);
});

test("maintenance is deferred only while reports are outdated", () => {
  const outdated = { ...stats, remappedAt: epoch(MAP.epoch + 1) };
  expect(runRejected(MAP, enter(FIRST), { stats: outdated }).code).toBe("LATER");
  const { map } = runCommand(MAP, enter(FIRST), { stats });
  expect(runRejected(map, enter(SECOND), { stats }).code).toBe("UNSAFE");
});

const crowded = new Set(Array.from({ length: MAX_HOSTS_IN_MAINTENANCE }, (_, at) => `x${at}`));

test.each<[string, Partial<OsdMap>, string, string]>([
  ["for an invalid name", {}, "a b", "INVALID"],
  ["for too many hosts", { maintenance: crowded }, FIRST, "IN_USE"],
])("maintenance is rejected %s, even with --force", (_, fields, host, code) => {
  expect(runRejected({ ...MAP, ...fields }, enter(host), { force: true }).code).toBe(code);
});

test("OSDs stay in during maintenance, and get a full interval to boot after it", () => {
  const downOutInterval = 10_000;
  const harness = new ControllerHarness({
    elected: { map: { ...MAP, maintenance: new Set([FIRST]) } },
    settings: { downOutInterval, minInRatio: 0 },
  });
  const isIn = () => harness.map.reweights.get(osdId(0))?.weight !== 0;
  const hostChecks = () =>
    harness.term.health.checks
      .map(({ code }) => code)
      .filter((code) => /^HOST|_DOWN$|BRAKE/.test(code));
  harness.sendOsdDown(0, 1);
  harness.runFor(2 * downOutInterval);
  expect([isIn(), hostChecks()]).toEqual([true, ["HOST_IN_MAINTENANCE"]]);
  harness.sendCommand(exit(FIRST));
  harness.runFor(downOutInterval / 2);
  expect([isIn(), hostChecks()]).toEqual([true, ["OSD_DOWN", "OSD_HOST_DOWN"]]);
  harness.runFor(downOutInterval);
  expect(isIn()).toBe(false);
});
