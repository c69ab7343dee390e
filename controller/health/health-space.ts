/** Finds the OSDs whose lack of space affects the cluster, and describes them. */
import { findKeys } from "../../cluster/base/find-keys.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { Fullness } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { PgState } from "../../cluster/map/pg-state.ts";
import { pgEntries } from "../../cluster/map/pg-table.ts";
import { peakUtilization } from "../../cluster/message/osd-report.ts";
import { isOsdIn, type OsdStatsTable } from "../stats/osd-stats.ts";
import type { HealthInput } from "./health-input.ts";

/**
 * Returns the OSDs at one level of fullness, without those that cannot block a write because they
 * are drained or down. A down OSD stays nearfull, so that a restart does not end a mute.
 */
export function findFullOsds(map: OsdMap, level: Fullness): OsdId[] {
  const osds = findKeys(map.osds, ({ fullness, destroyed, up }) => {
    return fullness === level && !destroyed && (up || level === "nearfull");
  });
  if (osds.every((osd) => isOsdIn(map, osd))) return osds;
  // An OSD that is out can be in an acting set only through pg_temp.
  const acting = new Set([...pgEntries(map.pgTemp)].flatMap(([, members]) => members));
  return osds.filter((osd) => isOsdIn(map, osd) || acting.has(osd));
}

/**
 * Counts the PGs that wait for space on each OSD, among those whose state `matches`. A PG does not
 * report which of its targets refused it, so it counts for the fullest one.
 */
export function countPgsByFullTarget(
  { pgStats, osdStats }: HealthInput,
  matches: (state: PgState) => boolean,
): Map<OsdId, number> {
  const counts = new Map<OsdId, number>();
  const byUsage = (left: OsdId, right: OsdId) =>
    (readUtilization(osdStats, right) ?? 1) - (readUtilization(osdStats, left) ?? 1);
  for (const { transfers, states } of pgStats.pools.values()) {
    for (const [seed, pending] of transfers) {
      if (!matches(states[seed] as PgState)) continue;
      const [fullest] = pending.map(({ to }) => to).sort(byUsage);
      if (fullest !== undefined) counts.set(fullest, (counts.get(fullest) ?? 0) + 1);
    }
  }
  return new Map([...counts].sort(([left], [right]) => left - right));
}

export function readUtilization({ entries }: OsdStatsTable, osd: OsdId): number | undefined {
  const entry = entries.get(osd);
  return entry && peakUtilization(entry.stat);
}

/** For example, "osd.3 on host1". */
export function formatOsdWithHost(map: OsdMap, osd: OsdId): string {
  const host = map.osds.get(osd)?.host;
  return host ? `osd.${osd} on ${host}` : `osd.${osd}`;
}
