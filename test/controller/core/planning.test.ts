import { beforeEach, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { pgState } from "../../../cluster/map/pg-state.ts";
import { pgEntries, pgEntry, pgTable } from "../../../cluster/map/pg-table.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { MAX_PLAN_ENTRIES, PLAN_TIMEOUT_MS } from "../../../controller/core/planning.ts";
import { splitPgs } from "../../../controller/edit/pg-split.ts";
import {
  addOsd,
  balanced,
  copiesOf,
  countMoved,
  markOut,
  POOL,
  planned,
} from "../../cluster/balancer/change-series.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { fullReports, osdStat } from "../stats/stats-fixture.ts";
import { ControllerHarness, type HarnessOptions, OPERATOR } from "./controller-harness.ts";

const MAP = balanced(buildOsdMap({ racks: 1, hosts: 6, osds: 2 }, { pools: [{ pgNum: 112 }] }));
const PGS = Array.from({ length: 112 }, (_, seed) => ({ pool: POOL, seed }));
const PGS_PER_OSD = 28;
const PG_BYTES = 2 ** 30;

const out = (osd: number): Command => ({ type: "osdOut", osds: [osdId(osd)] });
const down = (osd: number): Command => ({ type: "osdDown", osds: [osdId(osd)] });
const PURGE: Command = { type: "osdPurge", osd: osdId(3), confirm: true };

let harness: ControllerHarness;

function start(map = MAP, settings: HarnessOptions["settings"] = {}, objects = 5): void {
  harness = new ControllerHarness({
    elected: { map },
    settings: { autoscaler: "off", ...settings },
  });
  for (const { osd, pgs } of fullReports(map, () => ({ objects, bytes: PG_BYTES })))
    harness.sendStats(osd, { pgs });
}

beforeEach(() => start());

const movedSince = (map: OsdMap) => countMoved(copiesOf(map), copiesOf(harness.map));
const countOn = (osd: number) => copiesOf(harness.map).filter((each) => each === osd).length;

function preview(...commands: Command[]) {
  const callId = harness.send(OPERATOR, { type: "preview", commands, isStaged: true });
  while (harness.term.previews.length > 0) harness.endBatch();
  const response = harness.responseTo(callId);
  if (response?.type !== "impact") throw new Error(JSON.stringify(response));
  return response;
}

/** Undoes the first epoch that the harness has published. */
function undoFirstEpoch(published = harness.effectsOf("publish")): void {
  const { map, undoEntries } = assertDefined(published[0], "an epoch");
  const command = { type: "undo", epoch: map.epoch } as const;
  const message = { type: "command", requestId: "undo", author: "ops", command } as const;
  harness.step({
    type: "request",
    from: OPERATOR,
    message,
    callId: -1,
    undo: { epoch: map.epoch, undoEntries },
  });
  harness.publishAll();
}

/** The map while osd.3 is being drained, before any backfill has finished. */
function draining(): OsdMap {
  const acting = PGS.map((pg) => [pg, placementOf(MAP).pgToUp(pg).osds] as const);
  const pgTemp = pgTable(acting.filter(([, osds]) => osds.includes(osdId(3))));
  return { ...planned(MAP, markOut(MAP, [osdId(3)])), pgTemp };
}

test("a drain is balanced in one epoch, its purge moves nothing, and the preview says so", () => {
  const { impact } = preview(out(3), down(3), PURGE);
  expect(impact).toMatchObject({ bytes: PGS_PER_OSD * PG_BYTES, mayRebalance: false });
  harness.force(out(3));
  const drained = harness.map;
  expect([drained.epoch, movedSince(MAP)]).toEqual([MAP.epoch + 1, PGS_PER_OSD]);
  harness.force(down(3));
  for (const { osd, pgs } of fullReports(harness.map, () => ({
    objects: 5,
    sequence: harness.nowMs,
  })))
    harness.sendStats(osd, { pgs });
  harness.force(PURGE);
  expect([movedSince(drained), movedSince(balanced(harness.map))]).toEqual([0, 0]);
});

test("disks that boot together are each planned, and only they receive data", () => {
  harness.holdsPlans = true;
  const ids = [12, 13];
  for (const id of ids) harness.force({ type: "osdNew", uuid: `u${id}`, osd: osdId(id) });
  for (const id of ids)
    harness.boot(id, { uuid: `u${id}`, host: "new", deviceClass: "", bytes: 2 ** 40 });
  expect(harness.publishAll()).toBe(0);
  for (const _ of ids) {
    harness.finishPlan();
    expect(harness.publishAll()).toBe(1);
  }
  expect([...ids.map(countOn), movedSince(MAP)]).toEqual([24, 24, 48]);
});

test("a canceled drain leaves the PGs that have not moved yet", () => {
  start(draining());
  harness.force({ type: "osdIn", osds: [osdId(3)] });
  expect(movedSince(MAP)).toBe(0);
});

test("a repair overtakes a waiting command, which is planned again", () => {
  harness.holdsPlans = true;
  const callId = harness.sendCommand(out(3));
  harness.force(down(7));
  harness.force(out(7));
  harness.finishPlan();
  expect([harness.publishAll(), harness.responseTo(callId)]).toEqual([0, undefined]);
  harness.finishPlan();
  harness.publishAll();
  expect(harness.responseTo(callId)?.type).toBe("commandDone");
  expect(movedSince(balanced(harness.map))).toBe(0);
});

test.each<Command>([{ type: "crushReweight", item: "osd.3", weight: 0 }, PURGE])(
  "$type of a down OSD is planned only if the OSD is already out",
  (command) => {
    for (const isOut of [false, true]) {
      start(isOut ? markOut(MAP, [osdId(3)]) : MAP);
      harness.force(down(3));
      harness.force(command);
      expect(harness.effectsOf("balance").length > 0).toBe(isOut);
    }
  },
);

test.each(["peered", "read_only"] as const)(
  "a first boot does not wait while PGs are %s",
  (name) => {
    harness.holdsPlans = true;
    const stat = { objects: 5, state: pgState(name), sequence: 1_000 };
    for (const { osd, pgs } of fullReports(MAP, () => stat)) harness.sendStats(osd, { pgs });
    harness.force({ type: "osdNew", uuid: "u12", osd: osdId(12) });
    harness.boot(12, { uuid: "u12", host: "new", deviceClass: "", bytes: 2 ** 40 });
    harness.publishAll();
    expect(harness.map.osds.get(osdId(12))?.up).toBe(true);
  },
);

test.each(["late", "failed", "too large"])("a plan that is %s is left out", (problem) => {
  harness.holdsPlans = true;
  const callId = harness.sendCommand(out(3));
  const { map: base } = assertDefined(harness.effectsOf("balance")[0], "a plan");
  const remove = Array.from({ length: MAX_PLAN_ENTRIES + 1 }, (_, seed) => ({ pool: POOL, seed }));
  const changes = problem === "failed" ? undefined : { set: [], remove, removeFull: [] };
  if (problem === "late") harness.advance(PLAN_TIMEOUT_MS);
  else harness.step({ type: "planned", base, changes });
  harness.finishPlan();
  harness.publishAll();
  expect([harness.responseTo(callId)?.type, countOn(3)]).toEqual(["commandDone", 0]);
  expect(harness.map.pgUpmapItems).toEqual(MAP.pgUpmapItems);
});

test("a waiting command fails over, and its retries execute once", () => {
  harness.holdsPlans = true;
  const first = harness.sendCommand(out(3), "id");
  harness.step({ type: "deposed" });
  expect(harness.responseTo(first)).toEqual({ type: "notController" });
  harness.elect({ map: MAP });
  const retries = [harness.sendCommand(out(3), "id"), harness.sendCommand(out(3), "id")];
  harness.finishPlan();
  expect(harness.publishAll()).toBe(0);
  harness.finishPlan();
  expect(harness.publishAll()).toBe(1);
  for (const callId of retries) expect(harness.responseTo(callId)).toMatchObject({ epoch: 2 });
});

test.each([
  ["the balancer", () => start(MAP, { balancer: "off" })],
  ["data", () => start(MAP, {}, 0)],
])("nothing is planned without %s", (_, setUp) => {
  setUp();
  harness.force(out(3));
  expect(harness.effectsOf("balance")).toEqual([]);
});

test("undo reverts a change with its plan", () => {
  harness.force(out(3));
  undoFirstEpoch();
  expect(harness.map.digest).toBe(MAP.digest);
  expect(copiesOf(harness.map)).toEqual(copiesOf(MAP));
});

test("later changes to the planned upmaps do not prevent an undo", () => {
  harness.force(out(3));
  for (const [pg] of pgEntries(harness.map.pgUpmapItems))
    harness.force({ type: "upmapItemsRemove", pg });
  undoFirstEpoch();
  expect(harness.map.reweights).toEqual(MAP.reweights);
});

test("undo keeps planned items that an operator has pinned since", () => {
  harness.force(out(3));
  const added = [...pgEntries(harness.map.pgUpmapItems)].find(
    ([pg]) => !pgEntry(MAP.pgUpmapItems, pg),
  );
  const [pg, items] = assertDefined(added, "planned items");
  harness.force({ type: "upmapItemsSet", pg, items });
  undoFirstEpoch();
  expect(harness.map.reweights).toEqual(MAP.reweights);
  expect(pgEntry(harness.map.pgUpmapItems, pg)).toEqual(items);
});

test("undo skips old items whose target has been purged since", () => {
  const [pg, osd] = [{ pool: POOL, seed: 0 }, osdId(7)];
  const base = { ...MAP, pgUpmapItems: pgTable([[pg, [{ from: osdId(6), to: osd }]]]) };
  start(base);
  harness.holdsPlans = true;
  harness.sendCommand(out(3));
  const { map } = assertDefined(harness.effectsOf("balance")[0], "a plan");
  harness.step({ type: "planned", base: map, changes: { set: [], remove: [pg], removeFull: [] } });
  harness.publishAll();
  const published = harness.effectsOf("publish");
  start(harness.map, { balancer: "off" });
  harness.force(down(osd));
  harness.force({ type: "osdPurge", osd, confirm: true });
  expect(countOn(3)).toBe(0);
  undoFirstEpoch(published);
  expect(countOn(3)).toBeGreaterThan(0);
  expect(pgEntry(harness.map.pgUpmapItems, pg)).toBeUndefined();
});

test("an operator's upmap items survive plans, the balancer and splits, until they are removed", () => {
  const entries = PGS.filter((pg) => placementOf(MAP).pgToRaw(pg).osds.includes(osdId(0)));
  const items = [{ from: osdId(0), to: osdId(1) }];
  for (const pg of entries) harness.force({ type: "upmapItemsSet", pg, items });
  const listItems = (map: OsdMap) => entries.map((pg) => pgEntry(map.pgUpmapItems, pg));
  const pinned = listItems(harness.map);
  expect(countOn(1)).toBeGreaterThanOrEqual(PGS_PER_OSD + entries.length / 2);
  harness.force({ type: "osdReweight", osd: osdId(1), weight: 0.1 });
  for (const map of [harness.map, balanced(harness.map)]) expect(listItems(map)).toEqual(pinned);
  const split = splitPgs(harness.map, POOL, 256);
  expect(split.pinnedUpmaps.get(POOL)?.size).toBeGreaterThanOrEqual(2 * entries.length);
  for (const pg of entries) harness.force({ type: "upmapItemsRemove", pg });
  expect(harness.map.pinnedUpmaps.size).toBe(0);
});

test("an operator moves one copy from where a plan put it, and the others stay", () => {
  start(
    ["host0", "host2", "new", "new"].reduce((map, host) => planned(map, addOsd(map, host)), MAP),
  );
  const entries = [...pgEntries(harness.map.pgUpmapItems)].filter(([, { length }]) => length > 1);
  expect(entries.length).toBeGreaterThan(3);
  for (const [pg] of entries) {
    const listOsds = () => placementOf(harness.map).pgToUpmap(pg).osds.map(osdId);
    for (const from of listOsds().filter((osd) => MAP.osds.has(osd))) {
      const sibling = osdId(from ^ 1);
      const expected = new Set(listOsds().map((osd) => (osd === from ? sibling : osd)));
      harness.force({ type: "upmapItemsSet", pg, items: [{ from, to: sibling }] });
      expect(new Set(listOsds())).toEqual(expected);
    }
  }
});

test("a mark-out among many upmaps keeps the copies on different hosts, and spares healthy ones", () => {
  const grown = ["host0", "host2", "new"].reduce(
    (map, host) => planned(map, addOsd(map, host)),
    MAP,
  );
  let savedCount = 0;
  for (const osd of MAP.osds.keys()) {
    start(grown);
    harness.force(down(osd));
    harness.force(out(osd));
    const { map } = harness;
    const hosts = PGS.map((pg) =>
      placementOf(map)
        .pgToUp(pg)
        .osds.map((each) => map.osds.get(osdId(each))?.host),
    );
    expect(hosts.filter((names) => new Set(names).size < 3)).toEqual([]);
    savedCount += countMoved(copiesOf(grown), copiesOf(markOut(grown, [osd]))) - movedSince(grown);
  }
  expect(savedCount).toBeGreaterThan(10);
});

test("the duration uses an assumed rate until a backfill has been measured", () => {
  const bytesPerSecond = 50 << 20;
  const seconds = Math.ceil((3 * PG_BYTES) / bytesPerSecond);
  expect(preview(out(3)).duration).toEqual({ seconds, bytesPerSecond, isMeasured: false });
  start(draining());
  for (let second = 0; second < 10; second++) {
    harness.sendStats(0, { pgs: [], stat: osdStat({ recoveredBytes: 11_000 }) });
    harness.advance(1_000);
  }
  expect(preview(out(4)).duration).toMatchObject({
    bytesPerSecond: expect.closeTo(1_000),
    isMeasured: true,
  });
});
