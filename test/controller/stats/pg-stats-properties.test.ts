/**
 * Compares PG statistics with a reference model that recomputes everything from the last reports.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { epoch, osdId, type PoolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { formatPgId } from "../../../cluster/map/pg-id.ts";
import { isInState, type PgState, pgState } from "../../../cluster/map/pg-state.ts";
import { pgEntry } from "../../../cluster/map/pg-table.ts";
import type { PgStat } from "../../../cluster/message/osd-report.ts";
import {
  createPgStats,
  findMinRequiredEpoch,
  findSilentOsds,
  REPORT_TIMEOUT_MS,
  recordPgStats,
  type StatsReport,
  summarizePgs,
  syncPgStats,
  tickPgStats,
} from "../../../controller/stats/pg-stats.ts";
import { applyChange, FIRST_MAP, mapChange, OSD_COUNT, pgOf } from "./stats-changes.ts";
import { pgStat, report } from "./stats-fixture.ts";

const { KELP_LONG } = process.env;
const RUNS = KELP_LONG === "1" ? 4_000 : 150;

interface LastReport {
  readonly stat: PgStat;
  readonly epoch: number;
  readonly reporter: number;
  hasLostReporter: boolean;
}

class ReferenceModel {
  map: OsdMap;
  readonly lastReports = new Map<string, LastReport>();
  readonly reporters = new Map<
    number,
    { nonce: number; reportedAtMs: number; isSilent: boolean }
  >();

  constructor(map: OsdMap) {
    this.map = map;
    this.applyMap(map, 0);
  }

  applyMap(map: OsdMap, nowMs: number): void {
    for (const id of this.map.pools.keys()) {
      if (map.pools.has(id)) continue;
      for (const key of this.lastReports.keys())
        if (key.startsWith(`${id}.`)) this.lastReports.delete(key);
    }
    this.map = map;
    for (const [osd, { nonce }] of this.reporters) {
      const info = map.osds.get(osdId(osd));
      if (info?.up && info.nonce === nonce) continue;
      this.reporters.delete(osd);
      for (const last of this.lastReports.values())
        if (last.reporter === osd) last.hasLostReporter = true;
    }
    for (const [osd, { up, nonce }] of map.osds) {
      if (up && !this.reporters.has(osd)) {
        this.reporters.set(osd, { nonce, reportedAtMs: nowMs, isSilent: false });
      }
    }
  }

  applyReport(given: StatsReport, nowMs: number): void {
    const info = this.map.osds.get(given.osd);
    if (!info?.up || info.nonce !== given.nonce || given.epoch > this.map.epoch) return;
    this.reporters.set(given.osd, { nonce: given.nonce, reportedAtMs: nowMs, isSilent: false });
    for (const stat of given.pgs) {
      if (stat.pg.seed >= (this.map.pools.get(stat.pg.pool)?.pgNum ?? 0)) continue;
      if (placementOf(this.map).pgToActing(stat.pg).primary !== given.osd) continue;
      const key = formatPgId(stat.pg);
      const old = this.lastReports.get(key);
      const order = [given.epoch - (old?.epoch ?? -1), stat.sequence - (old?.stat.sequence ?? -1)];
      if ((order.find((difference) => difference !== 0) ?? 0) <= 0) continue;
      const kept = isInState(stat.state, "active") ? 0 : (old?.stat.objects ?? 0);
      this.lastReports.set(key, {
        stat: { ...stat, objects: Math.max(kept, stat.objects) },
        epoch: given.epoch,
        reporter: given.osd,
        hasLostReporter: false,
      });
    }
  }

  tick(nowMs: number): void {
    for (const reporter of this.reporters.values()) {
      reporter.isSilent = nowMs - reporter.reportedAtMs >= REPORT_TIMEOUT_MS;
    }
    for (const { pool, seed } of this.pgs()) {
      const last = this.lastReports.get(formatPgId({ pool, seed }));
      const acting = placementOf(this.map).pgToActing({ pool, seed }).primary;
      if (last === undefined || acting === undefined || acting === last.reporter) continue;
      if (this.reporters.get(acting)?.isSilent) last.hasLostReporter = true;
    }
  }

  *pgs(): Generator<{ pool: PoolId; seed: number }> {
    for (const [pool, { pgNum }] of this.map.pools) {
      for (let seed = 0; seed < pgNum; seed++) yield { pool, seed };
    }
  }

  states(): Map<PgState, number> {
    const counts = new Map<PgState, number>();
    for (const pg of this.pgs()) {
      const last = this.lastReports.get(formatPgId(pg));
      let state = pgEntry(this.map.creating, pg) === undefined ? 0 : pgState("creating");
      if (last !== undefined) {
        const isStale = last.hasLostReporter || this.reporters.get(last.reporter)?.isSilent;
        state = last.stat.state | (isStale ? pgState("stale") : 0);
      }
      counts.set(state, (counts.get(state) ?? 0) + 1);
    }
    return counts;
  }

  sum(name: "objects" | "degraded" | "unfound"): number {
    return [...this.lastReports.values()].reduce((sum, { stat }) => sum + stat[name], 0);
  }

  minRequiredEpoch(): number | undefined {
    const neededEpochs = [...this.pgs()].map((pg) => [
      this.lastReports.get(formatPgId(pg))?.stat.lastClean,
      pgEntry(this.map.creating, pg),
    ]);
    if (neededEpochs.some((known) => known.every((one) => one === undefined))) return undefined;
    return Math.min(this.map.epoch, ...neededEpochs.flat().filter((one) => one !== undefined));
  }
}

const stat = fc.record({
  pg: pgOf,
  states: fc.subarray(["active", "clean", "degraded", "peering"] as const),
  sequence: fc.nat(3),
  objects: fc.nat(9),
  degraded: fc.nat(9),
  unfound: fc.nat(2),
  lastClean: fc.nat(20).map(epoch),
});

const step = fc.oneof(
  { weight: 2, arbitrary: fc.record({ type: fc.constant("map"), change: mapChange }) },
  {
    weight: 3,
    arbitrary: fc.record({
      type: fc.constant("report"),
      osd: fc.nat(OSD_COUNT),
      /** Send the report from the first PG's primary instead of from `osd`. */
      isFromPrimary: fc.integer({ min: 0, max: 4 }).map((one) => one > 0),
      /** How many epochs the report is behind. Negative means ahead. */
      epochsBehind: fc.constantFrom(0, 0, 0, 1, 2, -1),
      isOldNonce: fc.integer({ min: 0, max: 4 }).map((one) => one === 0),
      pgs: fc.array(stat, { minLength: 1, maxLength: 12 }),
      times: fc.integer({ min: 1, max: 2 }),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({ type: fc.constant("tick"), ms: fc.constantFrom(1_000, 40_000) }),
  },
);

test("counts, sums, silent OSDs and the oldest needed epoch match the reference model", async () => {
  let recordedCount = 0;
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40, size: "max" }), (steps) => {
      let nowMs = 0;
      let map = FIRST_MAP;
      const stats = createPgStats();
      const model = new ReferenceModel(map);
      syncPgStats(stats, map, nowMs);
      for (const one of steps) {
        if (one.type === "map") {
          map = applyChange(map, one.change);
          model.applyMap(map, nowMs);
          syncPgStats(stats, map, nowMs);
        } else if (one.type === "tick") {
          nowMs += one.ms;
          model.tick(nowMs);
          tickPgStats(stats, { lateMs: 0 }, nowMs);
        } else {
          const first = one.pgs[0]?.pg;
          const acting = first && placementOf(map).pgToActing(first).primary;
          const osd = one.isFromPrimary ? (acting ?? one.osd) : one.osd;
          const { nonce } = report(map, osd);
          const given = report(map, osd, {
            nonce: nonce - Number(one.isOldNonce),
            epoch: epoch(map.epoch - one.epochsBehind),
            pgs: one.pgs.map(({ pg, states, ...rest }) => pgStat(pg, { states, ...rest })),
          });
          for (let time = 0; time < one.times; time++) {
            model.applyReport(given, nowMs);
            const result = recordPgStats(stats, map, given, nowMs);
            recordedCount += result.type === "recorded" ? result.acceptedCount : 0;
          }
        }
        const summary = summarizePgs(stats, map);
        expect(summary.states).toEqual(model.states());
        expect(summary.sums).toMatchObject({
          objects: model.sum("objects"),
          degraded: model.sum("degraded"),
          unfound: model.sum("unfound"),
        });
        expect(summary.unreportedCount).toBe([...model.pgs()].length - model.lastReports.size);
        expect(findMinRequiredEpoch(stats, map)).toBe(model.minRequiredEpoch());
        const silent = [...model.reporters].flatMap(([osd, { isSilent }]) =>
          isSilent ? [osd] : [],
        );
        expect(findSilentOsds(stats).sort()).toEqual(silent.sort());
      }
    }),
    { numRuns: RUNS },
  );
  // About 900 is normal. Far fewer would mean that the generators are broken.
  expect(recordedCount).toBeGreaterThan(100);
});
