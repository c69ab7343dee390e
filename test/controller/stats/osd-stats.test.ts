import { beforeEach, describe, expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdStat } from "../../../cluster/message/osd-report.ts";
import {
  clusterCapacity,
  clusterLatencies,
  clusterRates,
  createOsdStats,
  IDLE_AFTER_MS,
  isClusterIdle,
  isOsdIn,
  type OsdStatsTable,
  RATE_WINDOW_MS,
  ratesOf,
  recordOsdStat,
  syncOsdStats,
} from "../../../controller/stats/osd-stats.ts";
import {
  next,
  osdMap,
  osdStat,
  report,
  withDown,
  withOsd,
  withOut,
  withReweight,
} from "./stats-fixture.ts";

const MAP = osdMap();

let stats: OsdStatsTable;

beforeEach(() => {
  stats = createOsdStats();
  syncOsdStats(stats, MAP, 0);
});

function sendReport(osd: number, stat: Partial<OsdStat>, nowMs: number): boolean {
  return recordOsdStat(stats, MAP, report(MAP, osd, { stat: osdStat(stat) }), nowMs);
}

function readOps(nowMs: number): number {
  const entry = stats.entries.get(osdId(0));
  return entry === undefined ? Number.NaN : ratesOf(entry, nowMs).readOps;
}

test("latency is the mean over the recent operations of all OSDs", () => {
  for (const osd of [0, 1]) sendReport(osd, {}, 0);
  sendReport(0, { readOps: 9, readMs: 9 }, 1_000);
  sendReport(1, { readOps: 1, readMs: 21 }, 2_000);
  expect(clusterLatencies(stats, 2_000)).toEqual({ readLatencyMs: 3, writeLatencyMs: undefined });
  expect(clusterLatencies(stats, 1_000 + RATE_WINDOW_MS).readLatencyMs).toBe(21);
});

test("a disk that has filled its reserve is 100% full", () => {
  const space = { totalBytes: 100, usedBytes: 104 };
  sendReport(0, { ...space, metadata: space }, 0);
  const full = { totalBytes: 100, usedBytes: 100 };
  expect(stats.entries.get(osdId(0))?.stat).toMatchObject({ ...full, metadata: full });
});

test.each([
  ["a write", () => sendReport(0, { writeOps: 1 }, IDLE_AFTER_MS)],
  ["a recovered object", () => sendReport(0, { recoveredObjects: 1 }, IDLE_AFTER_MS)],
  ["a new map", () => syncOsdStats(stats, next(MAP), IDLE_AFTER_MS)],
])("the cluster is idle despite reads, but not after %s", (_, act) => {
  expect(isClusterIdle(createOsdStats(), IDLE_AFTER_MS)).toBe(false);
  sendReport(0, { readOps: 1 }, 1_000);
  expect(isClusterIdle(stats, IDLE_AFTER_MS)).toBe(true);
  act();
  expect(isClusterIdle(stats, 2 * IDLE_AFTER_MS - 1)).toBe(false);
  expect(isClusterIdle(stats, 2 * IDLE_AFTER_MS)).toBe(true);
});

describe("rates", () => {
  test("ignore the first report", () => {
    sendReport(0, { readOps: 1_000_000 }, 100);
    expect(readOps(100)).toBe(0);
  });

  test("are the reported deltas divided by the elapsed time", () => {
    sendReport(0, {}, 0);
    sendReport(0, { readOps: 100, writtenBytes: 7_000 }, 2_000);
    sendReport(0, { readOps: 300 }, 4_000);
    expect(readOps(4_000)).toBe(100);
    expect(clusterRates(stats, 4_000)).toMatchObject({ readOps: 100, writtenBytes: 1_750 });
  });

  test("cover only the window, and fall to 0 without reports", () => {
    sendReport(0, {}, 0);
    sendReport(0, { readOps: 900 }, 1_000);
    for (let at = 2_000; at <= 11_000; at += 1_000) sendReport(0, { readOps: 10 }, at);
    expect(readOps(11_000)).toBe(10);
    expect(readOps(11_000 + RATE_WINDOW_MS)).toBe(0);
    expect(clusterRates(stats, 11_000 + RATE_WINDOW_MS).readOps).toBe(0);
  });

  test("merge frequent reports without losing counts", () => {
    for (let at = 0; at <= 20_000; at += 10) sendReport(0, { readOps: 1 }, at);
    expect(stats.entries.get(osdId(0))?.samples.length).toBeLessThanOrEqual(17);
    expect(readOps(20_000)).toBeCloseTo(100, -1);
  });

  test("are summed over all OSDs", () => {
    for (const osd of [0, 1, 2]) {
      sendReport(osd, {}, 0);
      sendReport(osd, { recoveredBytes: 10 * osd }, 1_000);
    }
    expect(clusterRates(stats, 1_000).recoveredBytes).toBe(30);
  });
});

describe("OSD statistics", () => {
  test("are accepted only from the incarnation that is up", () => {
    expect(recordOsdStat(stats, MAP, report(MAP, 0, { nonce: 5 }), 0)).toBe(false);
    expect(recordOsdStat(stats, MAP, report(MAP, 9), 0)).toBe(false);
    expect(sendReport(0, { usedBytes: 4 }, 0)).toBe(true);
    expect(clusterCapacity(stats)).toEqual({ totalBytes: 1000, usedBytes: 4 });
  });

  test("are kept for a down OSD and dropped after a restart or purge", () => {
    for (const osd of [0, 1, 2]) sendReport(osd, {}, 0);
    const purged = { ...MAP, osds: new Map([...MAP.osds].filter(([osd]) => osd !== 2)) };
    syncOsdStats(stats, next(withOsd(withDown(purged, 0), 1, { nonce: 7 })), 1);
    expect([...stats.entries.keys()]).toEqual([0]);
  });
});

describe("the up and in counts", () => {
  test("follow the map and record when they last changed", () => {
    const show = () => [stats.up, stats.in, stats.upChangedAtMs, stats.inChangedAtMs];
    expect(show()).toEqual([4, 4, undefined, undefined]);
    const down = next(withDown(MAP, 1));
    syncOsdStats(stats, down, 10);
    expect(show()).toEqual([3, 4, 10, undefined]);
    const out = next(withOut(down, 1));
    syncOsdStats(stats, out, 20);
    expect(show()).toEqual([3, 3, 10, 20]);
    syncOsdStats(stats, next(withReweight(out, 2, { weight: 5 })), 30);
    expect(show()).toEqual([3, 3, 10, 20]);
  });

  test("detect a purge, and one OSD replacing another", () => {
    const purged = next({ ...MAP, osds: new Map([...MAP.osds].slice(1)) });
    syncOsdStats(stats, purged, 10);
    expect([stats.up, stats.in, stats.upChangedAtMs, stats.inChangedAtMs]).toEqual([3, 3, 10, 10]);
    const swapped = next(withOsd(withDown(purged, 1), 9, { up: true }));
    syncOsdStats(stats, swapped, 20);
    expect([stats.up, stats.upChangedAtMs]).toEqual([3, 20]);
  });

  test("exclude OSDs with reweight 0 and nonexistent OSDs", () => {
    expect(isOsdIn(withOut(MAP, 1), osdId(1))).toBe(false);
    expect(isOsdIn(MAP, osdId(99))).toBe(false);
    expect(isOsdIn(MAP, osdId(1))).toBe(true);
  });
});
