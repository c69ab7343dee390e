import { describe, expect, test } from "vitest";
import { epoch, type OsdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { type PgStateName, pgState } from "../../../cluster/map/pg-state.ts";
import { applyCommand } from "../../../controller/commands/apply-command.ts";
import type { PgReport } from "../../../controller/commands/command-context.ts";
import { published } from "../../cluster/map/osd-map-fixture.ts";
import { cleanReports, MAP, makeContext, osds, runCommand, runRejected } from "./fixture.ts";

const OUT = published(MAP, runCommand(MAP, { type: "osdOut", osds: osds(3) }).map);
const DOWN = published(OUT, runCommand(OUT, { type: "osdDown", osds: osds(3) }).map);

function runCheck(
  type: "osdSafeToDestroy" | "osdOkToStop",
  map: OsdMap,
  ids: readonly OsdId[],
  reports: readonly PgReport[],
): string {
  const context = makeContext({ stats: { reports: () => reports, remappedAt: epoch(0) } });
  const result = applyCommand(map, { type, osds: ids }, context);
  if (result.type === "rejected") return `${result.code}: ${result.message}`;
  expect(result.map).toBe(map);
  return result.description;
}

const state = (...names: PgStateName[]) => ({ state: pgState(...names) });
const onlyFirst = (changes: Partial<PgReport>) => (report: PgReport) =>
  report.pg.pool === 1 && report.pg.seed === 0 ? changes : {};

describe("osd safe-to-destroy", () => {
  test("succeeds when every PG is clean without the OSD", () => {
    for (const map of [OUT, DOWN]) {
      expect(runCheck("osdSafeToDestroy", map, osds(3), cleanReports(map))).toBe(
        "osd.3 is safe to destroy",
      );
    }
    const stats = { reports: () => cleanReports(OUT), remappedAt: OUT.epoch };
    const { reply } = runCommand(OUT, { type: "osdSafeToDestroy", osds: osds(3) }, { stats });
    expect(reply).toEqual({ safeToDestroy: [3] });
  });

  test("fails while the OSD is in a PG's up or acting set", () => {
    const message = runCheck("osdSafeToDestroy", MAP, osds(0), cleanReports(MAP));
    expect(message).toMatch(/^UNSAFE: osd\.0 .*PG .* on osd\.0$/);
    for (const sets of [{ up: osds(3) }, { acting: osds(3) }]) {
      expect(
        runCheck("osdSafeToDestroy", OUT, osds(3), cleanReports(OUT, onlyFirst(sets))),
      ).toMatch(/^UNSAFE: osd\.3 .*PG 1\.0 .*osd\.3$/);
    }
  });

  test("fails while a PG is not active+clean", () => {
    for (const other of [state("active"), state("peering"), state("active", "recovering")]) {
      expect(
        runCheck("osdSafeToDestroy", OUT, osds(3), cleanReports(OUT, onlyFirst(other))),
      ).toMatch(/^UNSAFE: osd\.3 .*PG 1\.0 .*active\+clean$/);
    }
  });

  test("fails while a PG is unknown or stale", () => {
    const all = cleanReports(OUT);
    const unknown: (readonly PgReport[])[] = [
      all.slice(1),
      cleanReports(OUT, onlyFirst({ state: 0 })),
      cleanReports(OUT, onlyFirst(state("active", "clean", "stale"))),
    ];
    for (const reports of unknown) {
      expect(runCheck("osdSafeToDestroy", OUT, osds(3), reports)).toMatch(
        /^UNSAFE: osd\.3 .* 1 of 12 PGs/,
      );
    }
    expect(runCheck("osdSafeToDestroy", OUT, osds(3), [])).toContain("12 of 12 PGs");
  });

  test("ignores reports from before the OSD went down", () => {
    const early = cleanReports(DOWN, onlyFirst({ epoch: epoch(DOWN.epoch - 1) }));
    expect(runCheck("osdSafeToDestroy", DOWN, osds(3), early)).toContain("1 of 12 PGs");
  });

  test("ignores reports from before the OSD was marked out", () => {
    const early = cleanReports(OUT, () => ({ epoch: MAP.epoch }));
    const stats = { reports: () => early, remappedAt: OUT.epoch };
    const command = { type: "osdSafeToDestroy", osds: osds(3) } as const;
    expect(runRejected(OUT, command, { stats }).message).toContain("12 of 12 PGs");
  });

  test("ignores reports about nonexistent PGs", () => {
    const [first] = cleanReports(OUT) as [PgReport];
    const nonexistentPgReport = { ...first, pg: { ...first.pg, seed: 99 } };
    const reports = [...cleanReports(OUT).slice(1), nonexistentPgReport];
    expect(runCheck("osdSafeToDestroy", OUT, osds(3), reports)).toContain("1 of 12 PGs");
  });
});

describe("osd ok-to-stop", () => {
  test("succeeds if every PG keeps min_size replicas", () => {
    const stats = { reports: () => cleanReports(MAP), remappedAt: epoch(0) };
    expect(runCommand(MAP, { type: "osdOkToStop", osds: osds(0) }, { stats }).map).toBe(MAP);
  });

  test("fails for OSDs that together take a PG below min_size", () => {
    const [first] = cleanReports(MAP) as [PgReport];
    const message = runCheck("osdOkToStop", MAP, first.acting.slice(0, 2), cleanReports(MAP));
    expect(message).toMatch(/^UNSAFE: .*PG 1\.0.*min_size$/);
  });

  test("accounts for OSDs that went down after the last report", () => {
    const [first] = cleanReports(MAP) as [PgReport];
    const [one, other] = first.acting as [OsdId, OsdId, OsdId];
    const map = published(MAP, runCommand(MAP, { type: "osdDown", osds: [one] }).map);
    expect(
      runCheck(
        "osdOkToStop",
        map,
        [other],
        cleanReports(MAP, () => ({ epoch: map.epoch })),
      ),
    ).toContain("PG 1.0");
  });

  test("fails if one of the OSD's PGs is inactive or degraded", () => {
    const [{ acting }] = cleanReports(MAP) as [PgReport];
    for (const other of [state("peering"), state("active", "degraded")]) {
      const message = runCheck(
        "osdOkToStop",
        MAP,
        acting.slice(0, 1),
        cleanReports(MAP, onlyFirst(other)),
      );
      expect(message).toMatch(/^UNSAFE: .*PG 1\.0 .*degraded/);
    }
  });

  test("fails while a replica awaits a deep scrub", () => {
    const [{ acting }] = cleanReports(MAP) as [PgReport];
    const reports = cleanReports(MAP, onlyFirst(state("active", "clean", "unverified")));
    expect(runCheck("osdOkToStop", MAP, acting.slice(0, 1), reports)).toContain("PG 1.0");
  });

  test("allows only the damaged OSD of an unverified PG to stop", () => {
    const [first, ...rest] = cleanReports(MAP) as [PgReport, ...PgReport[]];
    const unverified = first.acting.slice(0, 1);
    const reports = [{ ...first, ...state("active", "unverified"), unverified }, ...rest];
    expect(runCheck("osdOkToStop", MAP, unverified, reports)).not.toContain("PG 1.0");
    expect(runCheck("osdOkToStop", MAP, first.acting.slice(1, 2), reports)).toContain("PG 1.0");
  });

  test("ignores the state of PGs on other OSDs", () => {
    const [{ acting }] = cleanReports(MAP) as [PgReport];
    const free = [...MAP.osds.keys()].find((id) => !acting.includes(id)) as OsdId;
    const reports = cleanReports(MAP, onlyFirst(state("active", "degraded")));
    const stats = { reports: () => reports, remappedAt: epoch(0) };
    expect(runCommand(MAP, { type: "osdOkToStop", osds: [free] }, { stats }).map).toBe(MAP);
  });

  test("fails while a PG is unknown", () => {
    expect(runCheck("osdOkToStop", MAP, osds(0), cleanReports(MAP).slice(1))).toContain(
      "1 of 12 PGs",
    );
    expect(runRejected(MAP, { type: "osdOkToStop", osds: osds(0) }).code).toBe("UNSAFE");
  });
});
