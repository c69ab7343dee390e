import { beforeEach, describe, expect, test } from "vitest";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import type { Command, Impact } from "../../../cluster/message/command.ts";
import type {
  ControllerMessage,
  ControllerMessageOf,
} from "../../../cluster/message/controller.ts";
import { MAX_QUEUED_PREVIEWS } from "../../../controller/core/previews.ts";
import { MAPPINGS_PER_SLICE } from "../../../controller/stats/impact.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { TREE } from "../membership/membership-harness.ts";
import { fullReports, osdStat, withOut } from "../stats/stats-fixture.ts";
import { ControllerHarness, type HarnessOptions, OPERATOR } from "./controller-harness.ts";

const PG_NUM = 32;
const MAP = buildOsdMap(TREE, { pools: [{ pgNum: PG_NUM, minSize: 2 }] });
const PGS = Array.from({ length: PG_NUM }, (_, seed) => ({ pool: poolId(1), seed }));
const TIB = 2 ** 40;
const PG_BYTES = 2 ** 30;

type Change = Partial<Omit<ControllerMessageOf<"preview">, "type">>;

const out = (...ids: number[]): Command => ({ type: "osdOut", osds: ids.map(osdId) });
const down = (...ids: number[]): Command => ({ type: "osdDown", osds: ids.map(osdId) });
const osdsOf = (map: OsdMap, seed: number) =>
  placementOf(map).pgToUp({ pool: poolId(1), seed }).osds as readonly number[];
const pgsOn = (map: OsdMap, osd: number) =>
  PGS.filter(({ seed }) => osdsOf(map, seed).includes(osd));

/** The number of replicas that are on another OSD in `after`. */
function countMoved(before: OsdMap, after: OsdMap): number {
  return PGS.flatMap(({ seed }) =>
    osdsOf(after, seed).filter((osd) => !osdsOf(before, seed).includes(osd)),
  ).length;
}

let harness: ControllerHarness;

/** Every PG holds 5 objects and PG_BYTES. Every OSD has a disk of 1 TiB with only its own data. */
function start(map = MAP, settings: HarnessOptions["settings"] = {}): void {
  harness = new ControllerHarness({ elected: { map }, settings });
  const reports = fullReports(map, () => ({ objects: 5, bytes: PG_BYTES }));
  for (const id of map.osds.keys()) {
    const pgs = reports.find(({ osd }) => osd === id)?.pgs ?? [];
    const stat = osdStat({ totalBytes: TIB, usedBytes: pgsOn(map, id).length * PG_BYTES });
    harness.sendStats(id, { pgs, stat });
  }
}

beforeEach(() => start());

function send(change: Change): number {
  return harness.send(OPERATOR, { type: "preview", commands: [], ...change });
}

function preview(change: Change): ControllerMessage | undefined {
  const callId = send(change);
  while (harness.term.previews.length > 0) harness.endBatch();
  return harness.responseTo(callId);
}

function impactOf(change: Change): Impact {
  const response = preview(change);
  if (response?.type !== "impact") throw new Error(JSON.stringify(response));
  return response.impact;
}

function apply(...commands: Command[]): OsdMap {
  for (const command of commands) {
    harness.sendCommand(command);
    harness.publishAll();
  }
  return harness.map;
}

test("a preview predicts the movement and the fullest OSD, and changes nothing", () => {
  start(MAP, { balancer: "off" });
  const events = harness.events;
  const impact = impactOf({ commands: [out(3), out(4)] });
  expect([harness.publishAll(), harness.events]).toEqual([0, events]);
  const after = apply(out(3), out(4));
  const moved = countMoved(MAP, after);
  const mostPgs = Math.max(...[...after.osds.keys()].map((osd) => pgsOn(after, osd).length));
  expect(moved).toBeGreaterThan(0);
  expect(impact).toMatchObject({
    text: "osd.3 marked out; osd.4 marked out",
    pgs: new Set([...pgsOn(MAP, 3), ...pgsOn(MAP, 4)]).size,
    objects: 5 * moved,
    bytes: PG_BYTES * moved,
    fullest: { dataBytes: mostPgs * PG_BYTES, utilization: (mostPgs * PG_BYTES) / TIB },
    undersizedCount: 0,
    belowMinSizeCount: 0,
    unreportedCount: 0,
  });
  expect(pgsOn(after, impact.fullest?.osd ?? -1)).toHaveLength(mostPgs);
});

test("a preview compares the fullest OSD with the map's nearfull ratio", () => {
  const isNearfull = () => impactOf({ commands: [out(3)] }).fullest?.isNearfull;
  expect(isNearfull()).toBe(false);
  apply({ type: "ratiosSet", nearfull: PG_BYTES / TIB });
  expect(isNearfull()).toBe(true);
});

test("down OSDs move nothing and count as unavailable, but only new problems are reported", () => {
  const [first = 0, second = 0] = osdsOf(MAP, 0);
  apply(down(first));
  const onBoth = pgsOn(MAP, first).filter((pg) => pgsOn(MAP, second).includes(pg));
  expect(impactOf({ commands: [down(second)] })).toMatchObject({
    pgs: 0,
    undersizedCount: pgsOn(MAP, second).length - onBoth.length,
    belowMinSizeCount: onBoth.length,
    belowMinSize: onBoth,
  });
  apply(down(second));
  expect(impactOf({ commands: [{ type: "flagSet", flags: ["noout"] }] })).toMatchObject({
    undersizedCount: 0,
    belowMinSizeCount: 0,
  });
});

test("new replicas do not count toward min_size until they are backfilled", () => {
  const grow = { type: "poolSet", name: "pool1", size: 5, minSize: 4, confirm: false } as const;
  expect(impactOf({ commands: [grow], force: true })).toMatchObject({
    bytes: 2 * PG_NUM * PG_BYTES,
    belowMinSizeCount: PG_NUM,
  });
});

test("reverting a change copies nothing for PGs that are still on their old OSDs", () => {
  const pgTemp = pgTable(pgsOn(MAP, 3).map((pg) => [pg, osdsOf(MAP, pg.seed).map(osdId)]));
  start({ ...withOut(MAP, 3), pgTemp }, { balancer: "off" });
  expect(impactOf({ commands: [{ type: "osdIn", osds: [osdId(3)] }] }).bytes).toBe(0);
});

test("a staged preview adds up the movement of each command", () => {
  start(MAP, { balancer: "off" });
  const purge = { type: "osdPurge", osd: osdId(3), confirm: true } as const;
  const { bytes } = impactOf({ commands: [out(3), down(3), purge], isStaged: true });
  const drained = apply(out(3));
  const purged = apply(down(3), purge);
  expect(countMoved(drained, purged)).toBeGreaterThan(0);
  expect(bytes).toBe(PG_BYTES * (countMoved(MAP, drained) + countMoved(drained, purged)));
});

test.each([
  ["the host with the fewest OSDs", undefined, "host0"],
  ["a new host", "new", "new"],
])("adding an OSD on %s predicts what its boot moves", (_, requested, host) => {
  const impact = impactOf({ addOsd: { host: requested } });
  apply({ type: "osdNew", uuid: "u12", osd: osdId(12) });
  harness.boot(12, { uuid: "u12", host, deviceClass: "", bytes: TIB });
  harness.publishAll();
  expect(impact.text).toBe(`osd.12 booted on ${host} and marked in`);
  expect(pgsOn(harness.map, 12).length).toBeGreaterThan(0);
  expect(impact.bytes).toBe(PG_BYTES * countMoved(MAP, harness.map));
});

test.each([
  ["on", out(3), false],
  ["on", { type: "poolSet", name: "pool1", size: 4, confirm: false }, true],
  ["off", out(3), false],
  ["on", down(3), false],
] as const)(
  "with the balancer %s, %o may be followed by balancing: %s",
  (balancer, command, may) => {
    start(MAP, { balancer });
    expect(impactOf({ commands: [command] }).mayRebalance).toBe(may);
  },
);

test("PGs that have not been reported are counted", () => {
  harness = new ControllerHarness({ elected: { map: MAP }, settings: { balancer: "off" } });
  const impact = impactOf({ commands: [out(3)] });
  expect(impact).toMatchObject({ bytes: 0, unreportedCount: pgsOn(MAP, 3).length });
  expect(impact.fullest).toBeUndefined();
});

describe("a preview is rejected", () => {
  const unsafe: Command = { type: "crushReweight", item: "default", weight: 0 };

  test.each<Command>([
    out(99),
    unsafe,
    { type: "poolDelete", name: "pool1", nameAgain: "pool1", confirm: false },
  ])("like the command %o", (command) => {
    const response = preview({ commands: [command] });
    expect(response?.type).toBe("rejected");
    expect(response).toEqual(harness.execute(command));
  });

  test("unless it is forced", () => {
    expect(impactOf({ commands: [unsafe], force: true }).belowMinSizeCount).toBe(PG_NUM);
  });

  test.each<Change>([{}, { addOsd: { host: "a b" } }])("if it is %o", (change) => {
    expect(preview(change)).toMatchObject({ type: "rejected", code: "INVALID" });
  });

  test("if too many are queued, and the others fail over with the controller", () => {
    const calls = Array.from({ length: MAX_QUEUED_PREVIEWS }, () => send({ commands: [out(3)] }));
    expect(harness.responseTo(send({ commands: [out(3)] }))).toMatchObject({ code: "LATER" });
    harness.step({ type: "deposed" });
    for (const call of calls) expect(harness.responseTo(call)).toEqual({ type: "notController" });
  });
});

test("a large preview runs in slices, and map changes in between do not affect it", () => {
  const map = buildOsdMap(TREE, { pools: [{ pgNum: 2 * MAPPINGS_PER_SLICE }] });
  harness = new ControllerHarness({ elected: { map } });
  harness.advance(200);
  const expected = impactOf({ commands: [out(3)] });
  const callId = send({ commands: [out(3)] });
  harness.endBatch();
  apply(out(4));
  harness.advance(200);
  expect(harness.responseTo(callId)).toBeUndefined();
  while (harness.term.previews.length > 0) harness.endBatch();
  expect(harness.responseTo(callId)).toEqual({ type: "impact", impact: expected });
});
