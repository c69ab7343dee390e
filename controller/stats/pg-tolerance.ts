/** The failures that the cluster survives now, given the copies that exist (invariant C23). */
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { isInState } from "../../cluster/map/pg-state.ts";
import type { ClusterStatus, MonitorStatus } from "../../cluster/message/query.ts";
import { groupByDisk, type OsdStatsTable } from "./osd-stats.ts";
import type { PoolPgStats, ToleranceField } from "./pool-pg-stats.ts";

/** Assumes that each monitor has its own host. Returns undefined unless all PGs are active. */
export function assessCluster(
  map: OsdMap,
  pools: readonly PoolPgStats[],
  osdStats: OsdStatsTable,
  monitors: readonly MonitorStatus[],
): ClusterStatus["tolerance"] {
  const states = pools.flatMap(({ counts }) => [...counts.keys()]);
  const isServed = (state: number) => isInState(state, "active") && !isInState(state, "stale");
  if (states.length === 0 || !states.every(isServed)) return undefined;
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
