import { expect, test } from "vitest";
import { findOtherFiles } from "../../../admin/incidents/other-files.ts";
import { groupIncidents } from "../../../admin/view/incidents.ts";
import type { OsdStat } from "../../../cluster/message/osd-report.ts";
import { healthChecks } from "../../../controller/health/health.ts";
import { fullnessAt } from "../../../controller/membership/osd-requests.ts";
import { healthInput, MAP } from "../../controller/health/health-fixture.ts";
import { withOsd } from "../../controller/stats/stats-fixture.ts";

const GIB = 2 ** 30;

/** A disk of 100 GiB, so that its sizes are also percentages. */
const disk = (usedGib: number, storeGib?: number, given: Partial<OsdStat> = {}) => ({
  totalBytes: 100 * GIB,
  usedBytes: usedGib * GIB,
  storeBytes: storeGib && storeGib * GIB,
  diskName: "pod-1:/data",
  ...given,
});
const SHARED = { diskId: "one" };

/** Host hN has the OSDs 2N and 2N + 1. */
function listIncidents(disks: ReturnType<typeof disk>[], silent: number[] = [], isLocal = false) {
  let map = MAP;
  for (const osd of MAP.osds.keys()) {
    const fullness = fullnessAt((disks[osd]?.usedBytes ?? 0) / (100 * GIB), MAP.ratios, "ok");
    map = withOsd(map, osd, { host: `h${osd >> 1}`, fullness });
  }
  const input = healthInput({ map, osdReports: disks, silent });
  const { cause, notes } = findOtherFiles({ map, stats: input.osdStats, isLocal });
  const findings = { term: "", causes: cause ? [cause] : [], disklessCount: 0, usage: notes };
  const checks = healthChecks(input).filter(({ code }) => code.endsWith("FULL"));
  return groupIncidents({ health: { status: "HEALTH_ERR", checks } }, findings);
}
const listIds = (...input: Parameters<typeof listIncidents>) =>
  listIncidents(...input).map(({ id }) => id);

test("names the host, the path and the amount", () => {
  expect(listIncidents([disk(96, 10)])).toMatchObject([
    {
      id: "other-files",
      severity: "HEALTH_ERR",
      codes: ["OSD_FULL", "POOL_FULL"],
      details: [expect.stringMatching(/h0.* 86(?:\.0)? GiB.*pod-1:\/data/)],
      nextStep: expect.stringContaining("kelp osd out 0"),
    },
  ]);
});

test("counts a shared file system once, and offers kelp up no other disk", () => {
  const incidents = listIncidents(Array(4).fill(disk(87, 2, SHARED)), [], true);
  expect(incidents).toMatchObject([{ id: "other-files", details: [expect.any(String)] }]);
  expect(incidents[0]?.nextStep).not.toContain("kelp osd out");
});

test.each<[string, Parameters<typeof listIncidents>]>([
  ["the store fills the disk", [[disk(96, 80)]]],
  ["several stores fill it together", [Array(3).fill(disk(96, 30, SHARED))]],
  ["the OSD does not report the size of its store", [[disk(96)]]],
  ["one of the disk's OSDs does not", [[disk(96, 10, SHARED), disk(96, undefined, SHARED)]]],
  ["an OSD of the host has not reported", [[disk(96, 10)], [1]]],
  ["an OSD of kelp up has not reported", [[disk(96, 10)], [7], true]],
  ["the metadata device is full too", [[disk(96, 10, { metadata: disk(96) })]]],
])("does not blame other files if %s", (_, input) => {
  expect(listIds(...input)).toEqual(["capacity"]);
});

test("blames them although an OSD of another host has not reported", () => {
  expect(listIds([disk(96, 10)], [7])).toEqual(["other-files"]);
});

test("hides no disk that Kelp itself has filled", () => {
  expect(listIds([disk(96, 10), disk(86, 85)])).toEqual(["other-files", "capacity"]);
  const [incident, ...others] = listIncidents([disk(96, 10), disk(96, 95)]);
  expect([incident?.id, others]).toEqual(["capacity", []]);
  expect(incident?.details.join()).toContain("pod-1:/data");
});
