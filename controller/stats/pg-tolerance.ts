/** The failures that the cluster survives now, given the copies that exist (invariant C23). */
import { isUnusedPool } from "../../cluster/map/applied-plan.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { classifyPgState, isInState } from "../../cluster/map/pg-state.ts";
import type { ClusterStatus, MonitorStatus } from "../../cluster/message/query.ts";
import { groupByDisk, type OsdStatsTable } from "./osd-stats.ts";
import type { PgStatsTable } from "./pg-stats.ts";
import type { PoolPgStats, ToleranceField } from "./pool-pg-stats.ts";

/** A PG that peers for longer has no known tolerance. */
export const MAX_PEERING_MS = 10_000;

/** Assumes that each monitor has its own host. Returns undefined if any PG's copies are unknown. */
export function assessCluster(
  map: OsdMap,
  pgStats: PgStatsTable,
  osdStats: OsdStatsTable,
  { monitors, nowMs }: { readonly monitors: readonly MonitorStatus[]; readonly nowMs: number },
): ClusterStatus["tolerance"] {
  const all = [...pgStats.pools.values()];
  const used = all.filter(
    ({ pool, pgNum, reportedCount, sums }) =>
      reportedCount < pgNum || !isUnusedPool(map, pool, sums.objects),
  );
  const pools = used.length > 0 ? used : all;
  if (pools.length === 0 || !pools.every((pool) => areCopiesKnown(pool, pgStats, nowMs)))
    return undefined;
  const minOf = (field: ToleranceField): number => {
    let min = Number.POSITIVE_INFINITY;
    for (const pool of pools) for (const value of pool[field]) min = Math.min(min, value);
    return min;
  };
  const osdsPerDisk = countMaxOsdsPerDisk(map, osdStats);
  // Losing a disk is never worse than losing its host.
  const toTolerance = (hosts: number, osds: number) => ({
    hosts,
    disks: Math.max(hosts, Math.floor(osds / osdsPerDisk)),
  });
  const service = toTolerance(minOf("serviceHosts"), minOf("serviceOsds"));
  const majority = Math.floor(monitors.length / 2) + 1;
  const spareMonitors = monitors.filter(({ isInQuorum }) => isInQuorum).length - majority;
  if (monitors.length > 0) service.hosts = Math.min(service.hosts, Math.max(0, spareMonitors));
  return { service, data: toTolerance(minOf("dataHosts"), minOf("dataOsds")) };
}

/** Each backfill ends with peering, which loses no copy unless an OSD has stopped. */
function areCopiesKnown(pool: PoolPgStats, { osdStoppedAt }: PgStatsTable, nowMs: number): boolean {
  const isServed = (state: number) => isInState(state, "active") && !isInState(state, "stale");
  const unserved = new Set([...pool.counts.keys()].filter((state) => !isServed(state)));
  if (unserved.size === 0) return true;
  if ([...unserved].some((state) => classifyPgState(state) !== "peering")) return false;
  const wasJustActive = (seed: number): boolean =>
    (pool.activeEpochs[seed] as number) >= Math.max(1, osdStoppedAt) &&
    nowMs - (pool.stuckSinceMs.inactive[seed] as number) < MAX_PEERING_MS;
  return pool.states.every((state, seed) => !unserved.has(state) || wasJustActive(seed));
}

/** Counts per host, because the simulated hosts of `kelp up` all share one file system. */
function countMaxOsdsPerDisk(map: OsdMap, osdStats: OsdStatsTable): number {
  let max = 1;
  for (const { osds } of groupByDisk(osdStats, map.osds.keys())) {
    const counts = new Map<string | undefined, number>();
    for (const host of osds.map((osd) => map.osds.get(osd)?.host))
      counts.set(host, (counts.get(host) ?? 0) + 1);
    max = Math.max(max, ...counts.values());
  }
  return max;
}
