import { expect, test, vi } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { epoch } from "../../../cluster/base/ids.ts";
import { messageSize } from "../../../cluster/net/transport.ts";
import { withOsds } from "../../../controller/edit/osd-edits.ts";
import { buildPgStat, describePg } from "../../../osd/daemon/pg-status.ts";
import { osdRegistry } from "../../../osd/pg/message/peer-messages.ts";
import { PgCluster, pgStatus, primaryPg, type ThreeOsds, type TwoOsds } from "../pg/pg-cluster.ts";

test("a PG goes from degraded through backfilling to clean when an OSD is replaced", async () => {
  const cluster = await PgCluster.start({ osds: 4, logEntries: 50 });
  for (let index = 0; index < 10; index++) await cluster.put(`o${index}`, "four");
  expect(pgStatus(cluster)).toMatchObject({
    states: "active+clean",
    objects: 10,
    bytes: 40,
    degraded: 0,
    misplaced: 0,
  });
  const [, , third] = cluster.acting as ThreeOsds;
  cluster.stop(third);
  await cluster.until("an active PG on two OSDs", () => {
    const { primary } = cluster;
    return primary?.interval.mapping.acting.osds.length === 2 && primary.phase === "active";
  });
  expect(pgStatus(cluster)).toMatchObject({ degraded: 10, misplaced: 0 });
  expect(pgStatus(cluster).states.split("+")).toEqual(
    expect.arrayContaining(["active", "undersized", "degraded"]),
  );
  cluster.shouldDrop = ({ type }) => type === "backfillProgress";
  cluster.setWeight(third, 0);
  await cluster.until("a backfill target", () => cluster.primary?.recoveryState === "backfill");
  expect(pgStatus(cluster)).toMatchObject({ degraded: 10 });
  expect(pgStatus(cluster).states).toContain("backfilling");
  cluster.shouldDrop = () => false;
  await cluster.untilClean();
  expect(pgStatus(cluster)).toMatchObject({ states: "active+clean", degraded: 0 });
});

test("objects that move with full redundancy are misplaced, not degraded", async () => {
  const cluster = await PgCluster.start({ osds: 4 });
  for (let index = 0; index < 10; index++) await cluster.put(`o${index}`, "four");
  cluster.shouldDrop = ({ type }) => type === "backfillProgress";
  cluster.setWeight((cluster.acting as OsdId[])[2] as OsdId, 0);
  await cluster.until("a backfill target", () => cluster.primary?.recoveryState === "backfill");
  expect(pgStatus(cluster)).toMatchObject({ degraded: 0, misplaced: 10 });
  expect(pgStatus(cluster).states.split("+")).toEqual(
    expect.arrayContaining(["remapped", "misplaced"]),
  );
});

test("the primary reports a transfer until the backfill target has every object", async () => {
  const cluster = await PgCluster.start({ osds: 4 });
  await cluster.put("a", "one");
  const before = cluster.acting as ThreeOsds;
  const target = [...cluster.map.osds.keys()].find((osd) => !before.includes(osd));
  cluster.shouldDrop = ({ type }) => type === "backfillProgress";
  cluster.setWeight(before[2], 0);
  await cluster.until("a backfill target", () => cluster.primary?.recoveryState === "backfill");
  expect(buildPgStat(primaryPg(cluster)).transfers).toEqual([{ from: before[0], to: target }]);
  cluster.shouldDrop = () => false;
  await cluster.untilClean();
  expect(buildPgStat(primaryPg(cluster)).transfers).toEqual([]);
});

test("a PG's size includes omaps, also on an OSD that received them by backfill", async () => {
  const cluster = await PgCluster.start({ osds: 2, size: 1, minSize: 1 });
  const setOmapValue = (key: string, value: string) =>
    cluster.execute("o", [
      { type: "setOmapValues", entries: [{ key: utf8(key), value: utf8(value) }] },
    ]);
  await cluster.put("o", "four");
  await setOmapValue("a", "12345");
  await setOmapValue("b", "12345");
  expect(pgStatus(cluster).bytes).toBe(16);
  cluster.setWeight(cluster.acting[0] as OsdId, 0);
  await cluster.untilClean();
  await setOmapValue("a", "1");
  expect(pgStatus(cluster).bytes).toBe(12);
  await cluster.execute("o", [{ type: "remove" }]);
  expect(pgStatus(cluster).bytes).toBe(0);
});

test("after backfill, only an unfound object counts as degraded", async () => {
  const cluster = await PgCluster.start({ osds: 4, size: 2, minSize: 1 });
  const [first, second] = cluster.acting as TwoOsds;
  for (let index = 0; index < 10; index++) await cluster.put(`o${index}`, "four");
  cluster.stop(second);
  await cluster.put("o0", "five");
  await cluster.restartWithoutRecovery([second]);
  cluster.stop(first);
  cluster.shouldDrop = () => false;
  await cluster.untilUnfound(1);
  expect(pgStatus(cluster).states).toBe("active+degraded+undersized+recovery_unfound");
  cluster.setWeight(first, 0);
  const isBackfilled = () => cluster.primary?.peers.some(({ isComplete }) => isComplete) === true;
  await cluster.until("backfill to finish", isBackfilled);
  await cluster.advance(10);
  expect(pgStatus(cluster)).toMatchObject({
    states: "active+degraded+undersized+remapped+backfill_unfound",
    // Missing on the primary and on the backfill target.
    degraded: 2,
    misplaced: 0,
    unfound: 1,
  });
});

test("a down PG reports the OSDs that block it", async () => {
  const cluster = await PgCluster.start({ osds: 2, size: 2, minSize: 1 });
  const [first, second] = cluster.acting as TwoOsds;
  cluster.stop(second);
  await cluster.put("a", "one");
  cluster.stop(first);
  await cluster.restart(second);
  await cluster.until("blocked peering", () => cluster.primary?.blocker !== undefined);
  expect(pgStatus(cluster).states.split("+").sort()).toEqual(["down", "peering"]);
  expect(describePg(primaryPg(cluster))).toMatchObject({ waitsFor: [`osd.${first}`], members: [] });
});

test("a PG is incomplete if its prior set is up but no OSD is complete", async () => {
  const cluster = await PgCluster.start({ osds: 3, size: 2, minSize: 1, logEntries: 50 });
  const [first, second] = cluster.acting as TwoOsds;
  await cluster.put("a", "one");
  cluster.stop(second);
  await cluster.overflowLog();
  cluster.admit = () => new Promise(() => {});
  await cluster.restart(second);
  await cluster.until("a backfill target", () => cluster.primary?.recoveryState === "backfill");
  cluster.stop(first);
  // The map does not record the disk loss. If it did, the PG would be down, not incomplete.
  cluster.disks.delete(first);
  cluster.publish((map) => withOsds(map, [[first, { upThru: epoch(0) }]]));
  await cluster.restart(first);
  await cluster.until("blocked peering", () => cluster.primary?.blocker !== undefined);
  await cluster.advance(5_000);
  expect(pgStatus(cluster).states).toBe("peering+incomplete");
});

test("a PG description fits in a message even with long object names", async () => {
  const cluster = await PgCluster.start({ osds: 2, size: 2 });
  const pg = primaryPg(cluster);
  const { primary } = pg;
  // As JSON, each of these characters takes six bytes.
  const objects = Array.from({ length: 1_000 }, (_, index) => `${index}`.padEnd(2_000, "\u0001"));
  const listed = objects.map((object) => ({ object, hash: 0, copies: [] }));
  pg.local.updateDamage({ scrubErrors: { listed, unlistedCount: 0 } });
  vi.spyOn(primary, "unfound", "get").mockReturnValue(objects);
  const json = JSON.stringify(describePg(pg));
  const message = { type: "pgDescription", json } as const;
  expect(messageSize(osdRegistry, { message })).toBeGreaterThan(2_000_000);
  const described = JSON.parse(json);
  expect(described.unfound).toEqual(objects.slice(0, described.unfound.length));
  expect(described.inconsistent[0].object).toBe(objects[0]);
});

test("a PG description reports the primary's view as JSON", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  await cluster.put("a", "one");
  const [primary, ...others] = cluster.acting as ThreeOsds;
  const described = describePg(primaryPg(cluster));
  expect(JSON.parse(JSON.stringify(described))).toMatchObject({
    pg: "1.0",
    state: "active+clean",
    acting: [primary, ...others],
    objects: 1,
    log: { from: "0'0", to: expect.stringMatching(/^\d+'1$/) },
    waitsFor: [],
    missing: 0,
    members: others.map((osd) => ({ osd, isFilled: true, missing: 0 })),
    unfound: [],
    inconsistent: [],
  });
});

test("a down PG reports the OSDs that may have its data", async () => {
  const cluster = await PgCluster.start({ osds: 4, size: 2, minSize: 1 });
  const [first, second] = cluster.acting as TwoOsds;
  cluster.stop(second);
  await cluster.put("a", "only on the first");
  cluster.stop(first);
  await cluster.restart(second);
  await cluster.until("a down PG", () => cluster.primary?.blocker?.type === "down");
  expect(new Set(buildPgStat(primaryPg(cluster)).holders)).toEqual(new Set([first, second]));
});

test("a PG whose deep scrubs are suspended becomes scrub_overdue", async () => {
  const cluster = await PgCluster.start({ settings: { deepScrubInterval: 1_000 } });
  cluster.publish((map) => ({ ...map, flags: new Set(["nodeep-scrub"]) }));
  await cluster.advance(5_000);
  for (let minute = 0; minute < 25 * 60; minute++) cluster.primary?.tick(minute * 60_000);
  expect(pgStatus(cluster).states).toBe("active+clean+scrub_overdue");
});
