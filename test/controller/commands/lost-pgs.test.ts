import { expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import { isInLostPg } from "../../../cluster/map/lost-pgs.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { pgState } from "../../../cluster/map/pg-state.ts";
import { pgEntries } from "../../../cluster/map/pg-table.ts";
import { objectHashOf, pgOfHash } from "../../../cluster/map/pool.ts";
import { deferLoss } from "../../../controller/commands/osd-safety.ts";
import { published } from "../../cluster/map/osd-map-fixture.ts";
import { cleanReports, MAP, osds, pg, runCommand, runRejected } from "./fixture.ts";

const osd = osdId(3);
const PG = pg(1, 3);
const DOWN = published(MAP, runCommand(MAP, { type: "osdDown", osds: [osd] }).map);
const lostSeeds = ({ lostPgs }: OsdMap) => [...pgEntries(lostPgs)].map(([{ seed }]) => seed);

const TYPES = ["osdLost", "osdDestroy", "osdPurge"] as const;

test.each([
  ["is peering", { state: pgState("peering") }],
  ["is unknown", { state: 0 }],
  ["is stale", { state: pgState("active", "stale") }],
  ["was last reported before the OSD went down", { epoch: MAP.epoch }],
  [
    "waited for other OSDs before this one went down",
    { epoch: MAP.epoch, state: pgState("peering", "down"), holders: osds(0, 1) },
  ],
])("a loss is deferred while a PG %s", (_, change) => {
  const defer = (type: (typeof TYPES)[number], first: object) => {
    const reports = () => cleanReports(DOWN, ({ pg: { seed } }) => (seed === 0 ? first : {}));
    return deferLoss(DOWN, { type, osd, confirm: true }, { remappedAt: DOWN.epoch, reports });
  };
  for (const type of TYPES) {
    expect(defer(type, change)?.code).toBe("LATER");
    expect(defer(type, {})).toBeUndefined();
  }
});

test.each(TYPES)("%s names and records only the PGs that wait for a down OSD", (type) => {
  const seeds = [0, 1, 4, 5, 6, 7];
  const changes = [
    { state: pgState("peering", "down") },
    { state: pgState("active", "stale"), acting: osds(3) },
    { state: pgState("active", "stale"), acting: osds(3, 0) },
    { state: pgState("peered", "degraded") },
    { state: pgState("peering"), unsettledMs: 60_000 },
    { state: 0, acting: [] },
    // These PGs have been remapped to a running OSD that has no copy.
    { state: pgState("active", "stale"), acting: osds(0), unsettledMs: 60_000 },
    { state: 0, acting: osds(0), unsettledMs: 60_000 },
  ];
  const reports = () =>
    cleanReports(DOWN, ({ pg: { pool, seed } }) => (pool === 1 && changes[seed]) || {});
  const context = { stats: { remappedAt: DOWN.epoch, reports } };
  const { message } = runRejected(DOWN, { type, osd, confirm: false }, context);
  expect(message).toContain("1.0, 1.1");
  expect(message).toContain("kelp check --pg 1.0");
  expect(lostSeeds(runCommand(DOWN, { type, osd, confirm: true }, context).map)).toEqual(seeds);
});

test("purging an OSD does not record the PGs that wait only for other OSDs", () => {
  const state = pgState("peering", "down");
  const changes = [
    { state, holders: osds(0, 3) },
    { state: state | pgState("stale"), holders: osds(0, 1), epoch: MAP.epoch },
    { state, holders: osds(0, 1) },
    { state: pgState("active", "stale"), acting: [], lastClean: epoch(DOWN.epoch + 1) },
    { state: pgState("active", "degraded"), holders: osds(0, 3) },
  ];
  const reports = () =>
    cleanReports(DOWN, ({ pg: { pool, seed } }) => (pool === 1 && changes[seed]) || {});
  const context = { stats: { remappedAt: DOWN.epoch, reports } };
  const { map } = runCommand(DOWN, { type: "osdPurge", osd, confirm: true }, context);
  expect(lostSeeds(map)).toEqual([0, 1, 4]);
});

test("purging an OSD that is already marked lost records no further loss", () => {
  const contextOf = (change: object) => ({
    stats: { remappedAt: DOWN.epoch, reports: () => cleanReports(DOWN, () => change) },
  });
  const lost = runCommand(DOWN, { type: "osdLost", osd, confirm: true }, contextOf({})).map;
  const outage = contextOf({ state: pgState("active", "stale"), acting: [] });
  const { map } = runCommand(lost, { type: "osdPurge", osd, confirm: true }, outage);
  expect(lostSeeds(map)).toEqual([]);
});

test("a loss covers the same names after a split", () => {
  const info = assertDefined(MAP.pools.get(PG.pool), "the pool");
  const lost = runCommand(MAP, { type: "pgRecreate", pg: PG, confirm: true }).map;
  const split = { ...lost, pools: new Map(lost.pools).set(PG.pool, { ...info, pgNum: 29 }) };
  const again = runCommand(split, { type: "pgDeclareLost", pg: PG }).map;
  const names = Array.from({ length: 200 }, (_, index) => `${index}`);
  const expected = names.filter((name) => pgOfHash(info, objectHashOf(info, name)) === PG.seed);
  expect(expected).not.toEqual([]);
  for (const map of [lost, split, again]) {
    expect(names.filter((name) => isInLostPg(map, PG.pool, name))).toEqual(expected);
  }
});

test("a checked loss stays in the map while damage remains", () => {
  const lost = published(MAP, runCommand(MAP, { type: "pgDeclareLost", pg: PG }).map);
  const clear = { type: "lostPgsClear", epoch: lost.epoch } as const;
  const { map } = runCommand(lost, { ...clear, hasDamage: true });
  expect([lostSeeds(map), map.checkedLostPgs]).toEqual([[], lost.lostPgs]);
  expect(runCommand(map, { ...clear, hasDamage: false }).map.checkedLostPgs.size).toBe(0);
});

test("a check does not clear a loss that was declared after it started", () => {
  const first = published(MAP, runCommand(MAP, { type: "pgDeclareLost", pg: PG }).map);
  const second = runCommand(first, { type: "pgDeclareLost", pg: pg(1, 5) }).map;
  expect(
    lostSeeds(
      runCommand(second, { type: "lostPgsClear", epoch: first.epoch, hasDamage: false }).map,
    ),
  ).toEqual([5]);
});
