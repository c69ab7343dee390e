/** Builds health input for a cluster that is healthy except for the given overrides. */
import { epoch } from "../../../cluster/base/ids.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import type { OsdStat } from "../../../cluster/message/osd-report.ts";
import type { HealthCheck } from "../../../cluster/message/query.ts";
import { healthChecks } from "../../../controller/health/health.ts";
import type { HealthCode } from "../../../controller/health/health-codes.ts";
import type { HealthInput } from "../../../controller/health/health-input.ts";
import {
  createOsdStats,
  recordOsdStat,
  syncOsdStats,
} from "../../../controller/stats/osd-stats.ts";
import {
  createPgStats,
  recordPgStats,
  summarizePgs,
  syncPgStats,
  tickPgStats,
} from "../../../controller/stats/pg-stats.ts";
import { fullReports, type GivenStat, osdMap, osdStat, report } from "../stats/stats-fixture.ts";

/** Two racks of two hosts of two OSDs. */
const TREE = { racks: 2, hosts: 2, osds: 2 };
export const MAP = osdMap({ tree: TREE, pools: { 1: { pgNum: 4 } } });

export interface GivenHealth extends Partial<Omit<HealthInput, "pgs" | "pgStats" | "osdStats">> {
  /** Overrides a PG's report. Return undefined to leave the PG unreported. */
  readonly pgStat?: (of: PgId) => GivenStat | undefined;
  /** Overrides the OSDs' statistics. */
  readonly osdReports?: Readonly<Record<number, Partial<OsdStat>>>;
  /** OSDs that send no reports. */
  readonly silent?: readonly number[];
}

/** All reports arrive at time 0, which is also the default for `nowMs`. */
export function healthInput(given: GivenHealth = {}): HealthInput {
  const {
    map = MAP,
    pgStat = () => ({}),
    osdReports = {},
    silent = [],
    nowMs = 0,
    ...rest
  } = given;
  const [pgStats, osdStats] = [createPgStats(), createOsdStats()];
  syncPgStats(pgStats, map, 0);
  syncOsdStats(osdStats, map, 0);
  const pgs = new Map(fullReports(map, pgStat).map((one) => [one.osd, one.pgs]));
  const reporters = [...map.osds].flatMap(([osd, { up }]) =>
    up && !silent.includes(osd) ? [osd] : [],
  );
  for (const osd of reporters) {
    const stat = osdStat(osdReports[osd]);
    const one = report(map, osd, { pgs: pgs.get(osd) ?? [], stat });
    recordPgStats(pgStats, map, one, 0);
    recordOsdStat(osdStats, map, one, 0);
  }
  for (const osd of reporters) recordPgStats(pgStats, map, report(map, osd), nowMs);
  tickPgStats(pgStats, { lateMs: 0 }, nowMs);
  return {
    map,
    nowMs,
    electedAtMs: -60_000,
    wallOffsetMs: 0,
    pgStats,
    pgs: summarizePgs(pgStats, map),
    osdStats,
    membership: { isCoordinatorSuspect: false, flapping: [], unreachable: [], blockedMarkOuts: [] },
    monitors: [],
    pgNumRecommendations: new Map(),
    servers: [],
    jobAlerts: [],
    damage: [],
    losses: [],
    epochsKept: 1,
    minRequiredEpoch: epoch(1),
    poolSizeDefault: 3,
    pgsPerOsdMax: 250,
    ...rest,
  };
}

export function checkOf(given: GivenHealth, code: HealthCode): HealthCheck | undefined {
  return healthChecks(healthInput(given)).find((check) => check.code === code);
}

export function codesOf(given: GivenHealth = {}): string[] {
  return healthChecks(healthInput(given)).map(({ code }) => code);
}
