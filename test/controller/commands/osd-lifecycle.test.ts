import { describe, expect, test } from "vitest";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import { DEFAULT_REWEIGHT, NEW_OSD, type OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { MAX_OSD_ID, withoutOsd } from "../../../controller/commands/osd-lifecycle.ts";
import { published } from "../../cluster/map/osd-map-fixture.ts";
import { cleanReports, MAP, osds, pg, runCommand, runNoOp, runRejected } from "./fixture.ts";

const osd = osdId(3);
const info = (map: OsdMap, id = osd) => map.osds.get(id) as OsdInfo;
const pair = (from: number, to: number) => ({ from: osdId(from), to: osdId(to) });
const UUID = "00000000-0000-4000-8000-aaaaaaaaaaaa";

/** A published map in which osd.3 is down. */
const DOWN = published(MAP, runCommand(MAP, { type: "osdDown", osds: [osd] }).map);
const IRREVERSIBLE = ["osdDestroy", "osdPurge", "osdLost"] as const;
const irreversible = (type: (typeof IRREVERSIBLE)[number], confirm = true): Command => ({
  type,
  osd,
  confirm,
});

describe("a new OSD", () => {
  test("gets the lowest free ID, is out, and has no CRUSH location", () => {
    const created = runCommand(MAP, { type: "osdNew", uuid: UUID });
    expect(created).toMatchObject({ description: "added osd.8", reply: { osd: 8 } });
    expect(info(created.map, osdId(8))).toEqual({ ...NEW_OSD, uuid: UUID });
    expect(created.map.reweights.get(osdId(8))).toEqual({ ...DEFAULT_REWEIGHT, weight: 0 });
    expect(created.map.crush).toBe(MAP.crush);
  });

  test("gets the same ID on a retry", () => {
    const created = runCommand(MAP, { type: "osdNew", uuid: UUID });
    for (const extra of [{}, { osd: osdId(8) }]) {
      expect(runNoOp(created.map, { type: "osdNew", uuid: UUID, ...extra })).toBe(
        `osd.8 already has UUID ${UUID}`,
      );
    }
    expect(runRejected(created.map, { type: "osdNew", uuid: UUID, osd: osdId(9) })).toEqual({
      code: "MISMATCH",
      message: `UUID ${UUID} belongs to osd.8, not osd.9`,
    });
  });

  test("gets the requested ID unless another store has it", () => {
    const created = runCommand(MAP, { type: "osdNew", uuid: UUID, osd: osdId(20) });
    expect(created.reply).toEqual({ osd: 20 });
    expect(runCommand(created.map, { type: "osdNew", uuid: "b" }).reply).toEqual({ osd: 8 });
    expect(runRejected(MAP, { type: "osdNew", uuid: UUID, osd })).toEqual({
      code: "EXISTS",
      message: expect.stringMatching(/osd\.3 .*destroy/),
    });
  });

  test("needs a valid UUID and ID", () => {
    for (const uuid of ["", " ", "x".repeat(65), "a/b"]) {
      expect(runRejected(MAP, { type: "osdNew", uuid }).code).toBe("INVALID");
    }
    expect(runRejected(MAP, { type: "osdNew", uuid: UUID, osd: osdId(MAX_OSD_ID + 1) })).toEqual({
      code: "INVALID",
      message: expect.stringContaining(`${MAX_OSD_ID}, got ${MAX_OSD_ID + 1}`),
    });
  });
});

describe("an irreversible OSD command", () => {
  test("requires the OSD to be down in the published map", () => {
    for (const type of IRREVERSIBLE) {
      expect(runRejected(MAP, irreversible(type))).toEqual({
        code: "IN_USE",
        message: expect.stringContaining("osd.3"),
      });
      const goesDown = runCommand(MAP, { type: "osdDown", osds: [osd] }).map;
      expect(runRejected(goesDown, irreversible(type))).toEqual({
        code: "LATER",
        message: expect.stringContaining("osd.3"),
      });
      expect(runRejected(MAP, { type, osd: osdId(50), confirm: true }).code).toBe("NOT_FOUND");
    }
  });

  test("requires confirmation and reports whether data is at risk", () => {
    for (const type of IRREVERSIBLE)
      expect(runRejected(DOWN, irreversible(type, false)).code).toBe("UNCONFIRMED");
    expect(runRejected(DOWN, irreversible("osdDestroy", false)).message).toMatch(
      /osd\.3 .*destroyed.*not safe: 12 of 12 PGs/,
    );
    const out = runCommand(DOWN, { type: "osdOut", osds: [osd] }).map;
    const stats = { reports: () => cleanReports(out), remappedAt: out.epoch };
    expect(runRejected(out, irreversible("osdPurge", false), { stats })).toEqual({
      code: "UNCONFIRMED",
      message: expect.stringMatching(/osd\.3 .*purged.*no data/),
    });
  });
});

describe("a destroyed OSD", () => {
  const { map: destroyed, description } = runCommand(DOWN, irreversible("osdDestroy"));

  test("keeps its ID, CRUSH location and reweight, but loses its UUID", () => {
    expect(description).toBe("destroyed osd.3");
    expect(info(destroyed)).toMatchObject({ destroyed: true, uuid: "", born: 0, address: "" });
    expect(info(destroyed).downAt).toBe(info(DOWN).downAt);
    // It is also marked lost, so no PG waits for it.
    expect(info(destroyed).lostAt).toBe(info(DOWN).downAt);
    expect(destroyed.reweights).toEqual(DOWN.reweights);
    expect(destroyed.crush).toBe(DOWN.crush);
    expect(runNoOp(destroyed, irreversible("osdDestroy"))).toBe("osd.3 is already destroyed");
  });

  test("passes its ID only to a new store that explicitly requests that ID", () => {
    const { map } = runCommand(destroyed, { type: "osdNew", uuid: UUID, osd });
    expect(info(map)).toMatchObject({ destroyed: false, uuid: UUID, born: 0, up: false });
    expect(runCommand(destroyed, { type: "osdNew", uuid: UUID }).reply).toEqual({ osd: 8 });
  });
});

describe("a purged OSD", () => {
  test("is removed from every part of the map", () => {
    const upmaps: OsdMap = {
      ...DOWN,
      pgUpmap: pgTable([[pg(1, 0), osds(3, 4, 6)]]),
      pgUpmapItems: pgTable([
        [pg(1, 1), [pair(0, 3)]],
        [pg(1, 2), [pair(3, 1), pair(4, 6)]],
      ]),
    };
    const { map } = runCommand(upmaps, irreversible("osdPurge"));
    expect(map.osds.has(osd)).toBe(false);
    expect(map.reweights.has(osd)).toBe(false);
    expect(map.crush.itemNames.has(osd)).toBe(false);
    expect(map.crush.buckets.some((bucket) => bucket?.items.includes(osd))).toBe(false);
    expect(map.pgUpmap).toEqual(pgTable());
    expect(map.pgUpmapItems).toEqual(pgTable([[pg(1, 2), [pair(4, 6)]]]));
    expect(runRejected(map, irreversible("osdPurge")).code).toBe("NOT_FOUND");
    expect(runCommand(map, { type: "osdNew", uuid: UUID }).reply).toEqual({ osd: 3 });
  });

  test("does not need a CRUSH location", () => {
    const created = published(MAP, runCommand(MAP, { type: "osdNew", uuid: UUID }).map);
    const { map } = runCommand(created, { type: "osdPurge", osd: osdId(8), confirm: true });
    expect(map.osds).toEqual(MAP.osds);
  });
});

describe("a lost OSD", () => {
  test("has lost_at set to the epoch it went down", () => {
    const { map, description } = runCommand(DOWN, irreversible("osdLost"));
    expect(description).toBe("osd.3 marked lost");
    expect(info(map)).toEqual({ ...info(DOWN), lostAt: info(DOWN).downAt });
    expect(info(DOWN).downAt).toBe(epoch(2));
    expect(runNoOp(map, irreversible("osdLost"))).toMatch(/osd\.3 .*already/);
  });

  test("must have been up once", () => {
    const created = published(MAP, runCommand(MAP, { type: "osdNew", uuid: UUID }).map);
    expect(runRejected(created, { type: "osdLost", osd: osdId(8), confirm: true })).toEqual({
      code: "INVALID",
      message: expect.stringContaining("osd.8"),
    });
  });
});

test("removing an OSD drops only the entries that refer to it", () => {
  const map: OsdMap = {
    ...MAP,
    pgUpmap: pgTable([
      [pg(1, 0), osds(1, 2, 3)],
      [pg(1, 1), osds(2, 4, 6)],
    ]),
    pgUpmapItems: pgTable([
      [pg(1, 2), [pair(3, 1)]],
      [pg(1, 3), [pair(1, 3), pair(0, 2)]],
      [pg(1, 4), [pair(0, 2)]],
    ]),
    pgTemp: pgTable([
      [pg(1, 5), osds(3)],
      [pg(1, 6), osds(4)],
    ]),
    primaryTemp: pgTable([
      [pg(1, 5), osdId(3)],
      [pg(1, 6), osdId(4)],
    ]),
  };
  const result = withoutOsd(map, osd);
  for (const table of [result.osds, result.reweights])
    expect([table.has(osd), table.size]).toEqual([false, 7]);
  expect(result.pgUpmap).toEqual(pgTable([[pg(1, 1), osds(2, 4, 6)]]));
  expect(result.pgUpmapItems).toEqual(
    pgTable([
      [pg(1, 3), [pair(0, 2)]],
      [pg(1, 4), [pair(0, 2)]],
    ]),
  );
  expect(result.pgTemp).toEqual(pgTable([[pg(1, 6), osds(4)]]));
  expect(result.primaryTemp).toEqual(pgTable([[pg(1, 6), osdId(4)]]));
});

test("removing an OSD shares the tables that do not refer to it", () => {
  const map = withoutOsd(MAP, osdId(3));
  expect(map.pgUpmap).toBe(MAP.pgUpmap);
  expect(map.pgUpmapItems).toBe(MAP.pgUpmapItems);
  expect(map.pgTemp).toBe(MAP.pgTemp);
  expect(map.primaryTemp).toBe(MAP.primaryTemp);
});
