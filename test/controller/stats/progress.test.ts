import { beforeEach, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import { createOsdStats } from "../../../controller/stats/osd-stats.ts";
import {
  createPgStats,
  type PgStatsTable,
  recordPgStats,
  summarizePgs,
  syncPgStats,
} from "../../../controller/stats/pg-stats.ts";
import { assessCluster, MAX_PEERING_MS } from "../../../controller/stats/pg-tolerance.ts";
import {
  createProgress,
  FINISH_DELAY_MS,
  FINISHED_KEPT_MS,
  listEpisodes,
  MAX_FINISHED_EPISODES,
  OPEN_TIMEOUT_MS,
  type Progress,
  recordCopies,
  syncProgress,
  tickProgress,
} from "../../../controller/stats/progress.ts";
import { findCauses } from "../../../controller/stats/progress-causes.ts";
import {
  createTracker,
  estimateTimeLeftMs,
  STALL_MS,
  sampleTracker,
} from "../../../controller/stats/progress-tracker.ts";
import { MAX_OVERLAP_MS } from "../../../controller/stats/progress-work.ts";
import {
  fullReports,
  type GivenStat,
  next,
  osdMap,
  osdStat,
  pg,
  withDown,
  withOsd,
  withOut,
  withoutPool,
  withPool,
  withReweight,
} from "./stats-fixture.ts";

const MIB = 1 << 20;
const PG_COUNT = 16;
const PG_BYTES = 10 * MIB;
const FIRST_MAP = osdMap({ pools: { 1: { pgNum: PG_COUNT, pgpNum: PG_COUNT } } });
const PEERING: GivenStat = { states: ["peering"], objects: 0, bytes: 0 };

let progress: Progress;
let stats: PgStatsTable;
let map: OsdMap;
let nowMs: number;
beforeEach(() => {
  [progress, stats, map, nowMs] = [createProgress(), createPgStats(), FIRST_MAP, 0];
  advance();
});

function publish(after: OsdMap): void {
  map = next(after);
  syncProgress(progress, stats, map, nowMs);
  syncPgStats(stats, map, nowMs);
}

/** Every PG reports `stat`, by default that it is clean. Returns the episodes that ended. */
function advance(stat: GivenStat = {}, elapsedMs = 1_000) {
  nowMs += elapsedMs;
  const full = {
    sequence: nowMs,
    objects: 10,
    bytes: PG_BYTES,
    acting: [0, 1, 2].map(osdId),
    ...stat,
  };
  for (const report of fullReports(map, () => full)) recordPgStats(stats, map, report, nowMs);
  return tickProgress(progress, stats, map, nowMs);
}

const recovering = (degraded: number): GivenStat => ({
  states: ["active", "degraded"],
  degraded,
  transfers: [{ from: osdId(0), to: osdId(9) }],
});
const copy = (recoveredBytes: number) =>
  recordCopies(progress, osdStat({ recoveredObjects: 1, recoveredBytes }), nowMs);
const latest = () => listEpisodes(progress, nowMs)[0];
const osdsOf = (seed: number): readonly number[] =>
  placementOf(FIRST_MAP).pgToUp({ pool: poolId(1), seed }).osds;
const SEEDS = Array.from({ length: PG_COUNT }, (_, seed) => seed);
const BYTES_ON_OSD_1 = SEEDS.filter((seed) => osdsOf(seed).includes(1)).length * PG_BYTES;

describe("an episode", () => {
  test("lasts from the failure until all PGs are clean, and is summarized once", () => {
    publish(withDown(map, 1));
    advance({ ...recovering(10), transfers: [] }, 20_000);
    publish(withOut(map, 1));
    for (const left of [9, 8, 7, 6]) {
      copy(16 * MIB);
      advance(recovering(left));
    }
    expect(latest()).toMatchObject({
      event: { fraction: 64 / (64 + 96), etaMs: 6_000 },
      copiedBytes: 64 * MIB,
      remainingBytes: 96 * MIB,
    });
    expect(advance()).toEqual([]);
    expect(advance({}, FINISH_DELAY_MS)).toMatchObject([
      {
        event: { startedAgoMs: 30_000, finishedAgoMs: 5_000 },
        copiedBytes: 64 * MIB,
        minimumBytes: BYTES_ON_OSD_1,
        copyingMs: 4_000,
      },
    ]);
    expect(advance()).toEqual([]);
  });

  test("keeps its first cause in the title, however many follow", () => {
    publish(withOut(map, 1));
    advance(recovering(5));
    for (const osd of [0, 2, 3]) publish(withDown(map, osd));
    expect(latest()?.event.title.match(/\d/g)).toEqual(["1", "2", "3"]);
  });

  test("does not count an exchange of PGs toward the minimum", () => {
    const move = (from: number, to: number) => {
      const seed = SEEDS.findIndex((each) => !osdsOf(each).includes(to));
      return [{ pool: poolId(1), seed }, [{ from: osdId(from), to: osdId(to) }]] as const;
    };
    publish({ ...map, pgUpmapItems: pgTable([move(0, 1), move(1, 0), move(2, 3)]) });
    copy(3 * PG_BYTES);
    advance();
    expect(latest()?.minimumBytes).toBe(PG_BYTES);
  });

  test.each([
    ["a replaced disk", () => publish(withOsd(map, 1, { uuid: "new", up: false })), BYTES_ON_OSD_1],
    ["a split", () => publish(withPool(map, 1, { pgNum: 32, pgpNum: 32 })), undefined],
    ["an unobserved start", () => {}, undefined],
  ])("has the right minimum, or none, after %s", (_, cause, minimumBytes) => {
    cause();
    advance(recovering(1));
    copy(1);
    advance();
    expect(latest()).toMatchObject({ event: { fraction: 1 }, minimumBytes });
  });

  test("keeps its progress and the data size while PGs peer", () => {
    publish(withOut(map, 1));
    copy((PG_COUNT * PG_BYTES) / 2);
    for (const stat of [recovering(10), recovering(5), PEERING]) advance(stat);
    expect(latest()?.event.fraction).toBe(0.5);
    expect(summarizePgs(stats, map).sums.bytes).toBe(PG_COUNT * PG_BYTES);
  });

  test("is stalled only after a long time without a cause or progress", () => {
    publish(withDown(map, 1));
    advance(recovering(10), 600_000);
    publish(withOut(map, 1));
    advance(recovering(10), STALL_MS - 1);
    expect(latest()?.isStalled).toBe(false);
    advance(recovering(10));
    expect(latest()?.isStalled).toBe(true);
    copy(1);
    expect(latest()?.isStalled).toBe(false);
  });

  test("without work is never shown, and does not lengthen the next one", () => {
    publish(withOut(map, 1));
    expect([...advance(), ...advance({}, OPEN_TIMEOUT_MS / 2), latest()]).toEqual([undefined]);
    publish(withDown(map, 2));
    advance(recovering(1));
    expect(latest()?.event.startedAgoMs).toBe(1_000);
  });

  test("is kept for a limited time, among a limited number", () => {
    for (let round = 0; round < MAX_FINISHED_EPISODES + 3; round++) {
      publish(withReweight(map, round % 2, { weight: 60_000 + round }));
      copy(1);
      advance();
    }
    advance({}, FINISH_DELAY_MS);
    expect(listEpisodes(progress, nowMs)).toHaveLength(MAX_FINISHED_EPISODES);
    advance({}, FINISHED_KEPT_MS);
    expect(latest()).toBeUndefined();
  });
});

describe("the copied and the remaining work", () => {
  /** Each PG copies `count` of its objects, which have 1 MiB each. */
  const copyPerPg = (count: number) => {
    const recoveredObjects = count * PG_COUNT;
    const stat = osdStat({ recoveredObjects, recoveredBytes: recoveredObjects * MIB });
    recordCopies(progress, stat, nowMs);
  };
  const expectPerPg = (done: number, total: number) =>
    expect(latest()).toMatchObject({
      event: { done: done * PG_COUNT, total: total * PG_COUNT, fraction: done / total },
      copiedBytes: done * PG_COUNT * MIB,
      remainingBytes: (total - done) * PG_COUNT * MIB,
    });
  beforeEach(() => {
    publish(withOut(map, 1));
    advance(recovering(10));
  });

  test("add up to the same total while the PG statistics lag", () => {
    copyPerPg(4);
    expectPerPg(4, 10);
    for (const stat of [recovering(10), PEERING, recovering(8), recovering(6)]) {
      advance(stat);
      expectPerPg(4, 10);
    }
  });

  test("grow at once after a second failure", () => {
    copyPerPg(4);
    advance(recovering(6));
    copyPerPg(2);
    publish(withOut(map, 2));
    advance(recovering(11));
    expectPerPg(6, 15);
  });

  test("grow if clients add work as fast as it is done", () => {
    const seconds = 60;
    for (let second = 0; second < seconds; second++) {
      copyPerPg(1);
      advance(recovering(10));
    }
    expect(latest()?.remainingBytes).toBeGreaterThanOrEqual(5 * PG_COUNT * MIB);
    advance(recovering(10), MAX_OVERLAP_MS);
    expectPerPg(seconds, seconds + 10);
  });

  test("shrink if an OSD returns with its data", () => {
    advance(recovering(2));
    expectPerPg(0, 2);
    copyPerPg(1);
    expectPerPg(1, 2);
  });

  test("leave one object until all PGs are clean", () => {
    copyPerPg(10);
    for (const stat of [PEERING, recovering(0)]) {
      advance(stat);
      expectPerPg(10 - 1 / PG_COUNT, 10);
    }
    advance();
    expectPerPg(10, 10);
  });
});

test("a pool lowers the tolerance only while it has objects", () => {
  publish(withPool(map, 2, { pgNum: 1, pgpNum: 1, size: 1, minSize: 1 }));
  const spareDisks = (objects: number) => {
    advance();
    const pool = assertDefined(stats.pools.get(poolId(2)), "the second pool");
    for (const spare of [pool.dataHosts, pool.dataOsds]) spare.fill(0);
    pool.sums.objects = objects;
    return assessCluster(map, stats, createOsdStats(), { monitors: [], nowMs })?.data.disks;
  };
  expect([spareDisks(0), spareDisks(1)]).toEqual([2, 0]);
});

describe("the tolerance of peering PGs", () => {
  const spareDisks = () =>
    assessCluster(map, stats, createOsdStats(), { monitors: [], nowMs })?.data.disks;

  test("is briefly that of their last active report", () => {
    advance({ ...PEERING, acting: [0, 1, 2, 3].map(osdId) });
    expect(spareDisks()).toBe(2);
    advance(PEERING, MAX_PEERING_MS);
    expect(spareDisks()).toBeUndefined();
  });

  test("is unknown after an OSD has stopped", () => {
    publish(withDown(map, 1));
    advance(PEERING);
    expect(spareDisks()).toBeUndefined();
  });
});

describe("the time left", () => {
  /** `doneBy` returns how much of 100,000 units is complete after a number of seconds. */
  function estimate(seconds: number, doneBy: (second: number) => number) {
    const tracker = createTracker(0);
    for (let at = 0; at <= seconds; at++) sampleTracker(tracker, 100_000 - doneBy(at), 1_000 * at);
    return estimateTimeLeftMs(tracker);
  }

  test("ignores the initial wait", () => {
    expect(estimate(65, (at) => 1_000 * Math.max(0, at - 60))).toBe(95_000);
  });

  test("is within 5% during a long recovery that advances in bursts", () => {
    for (let second = 5_000; second < 5_020; second++)
      expect(Number(estimate(second, (at) => 10 * (at - (at % 20)))) / 5_000_000).toBeCloseTo(1, 1);
  });

  test("follows a change of rate", () => {
    const etaMs = estimate(120, (at) => 100 * at + 100 * Math.min(at, 60));
    expect(Number(etaMs) / 820_000).toBeCloseTo(1, 1);
  });

  test.each<[string, number, (second: number) => number]>([
    ["before the rate is known", 1, (at) => at],
    ["after a stall", 40, (at) => Math.min(at, 10)],
    ["beyond a year", 10, (at) => at / 1_000],
  ])("is not given %s", (_, seconds, doneBy) => {
    expect(estimate(seconds, doneBy)).toBeUndefined();
  });
});

describe("findCauses", () => {
  const MAP = osdMap({ tree: { racks: 1, hosts: 6, osds: 1 }, pools: { 1: { name: "a" } } });
  const OUT = withOut(MAP, 1, 2);

  const PURGED = { ...MAP, reweights: new Map([...MAP.reweights].filter(([osd]) => osd !== 3)) };
  const BACK_IN = withReweight(OUT, 1, { weight: 5 });

  test.each<[string, OsdMap, OsdMap]>([
    ["osd.3 marked out", MAP, withOut(MAP, 3)],
    ["osd.3 marked out", MAP, PURGED],
    ["osd.1, osd.2 marked out", MAP, OUT],
    ["osd.0, osd.1, osd.2 and 2 more marked out", MAP, withOut(MAP, 0, 1, 2, 3, 4)],
    ["osd.2 down", MAP, withDown(MAP, 2)],
    ["osd.2 up", withDown(MAP, 2), MAP],
    ["osd.1 marked in", OUT, BACK_IN],
    ["osd.4 reweighted", MAP, withReweight(MAP, 4, { weight: 5 })],
    ["osd.5 marked out, osd.1 marked in", OUT, withOut(BACK_IN, 5)],
    ["CRUSH map changed", MAP, { ...MAP, crush: { ...MAP.crush } }],
    ["pool 'a' resized to 2", MAP, withPool(MAP, 1, { name: "a", size: 2 })],
  ])("finds '%s'", (cause, before, after) => {
    expect(findCauses(before, next(after)).join(", ")).toBe(cause);
  });

  test("new upmaps are a cause", () => {
    const pgUpmapItems = pgTable([[pg("1.0"), [{ from: osdId(0), to: osdId(1) }]]]);
    expect(findCauses(MAP, next({ ...MAP, pgUpmapItems }))).toHaveLength(1);
  });

  test.each<[string, OsdMap, OsdMap]>([
    ["nothing", MAP, MAP],
    ["up_thru", MAP, withOsd(MAP, 1, { upThru: MAP.epoch })],
    ["a primary affinity change", MAP, withReweight(MAP, 1, { primaryAffinity: 5 })],
    ["flags", MAP, { ...MAP, flags: new Set(["noout"]) }],
    ["a pool rename", MAP, withPool(MAP, 1, { name: "b" })],
    ["a new pool", MAP, withPool(MAP, 2)],
    ["a pool deletion", MAP, withoutPool(MAP, 1)],
    ["pg_temp", MAP, { ...MAP, pgTemp: new Map([[poolId(1), new Map([[0, [osdId(1)]]])]]) }],
    ["the first CRUSH map", EMPTY_MAP, { ...EMPTY_MAP, crush: MAP.crush }],
  ])("%s is not a cause", (_, before, after) => {
    expect(findCauses(before, before === after ? after : next(after))).toEqual([]);
  });
});
