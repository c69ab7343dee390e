/** Reports the data that stays on OSDs that are out, because it has no other place (invariant C37). */
import { formatQuantity } from "../../cluster/base/format.ts";
import type { OsdId, PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { isCleanButRemapped } from "../../cluster/map/pg-state.ts";
import { isOsd } from "../../cluster/map/placement.ts";
import type { HealthCheck } from "../../cluster/message/query.ts";
import { formatList, osdNames } from "../commands/format.ts";
import { mappedOsdsIn } from "../stats/mapping-cache.ts";
import { isOsdIn } from "../stats/osd-stats.ts";
import { healthCheck } from "./health-codes.ts";
import type { HealthInput } from "./health-input.ts";

export function* drainChecks(input: HealthInput): Generator<HealthCheck> {
  const { map } = input;
  const blocked = [...map.poolSettings].flatMap(([pool, { name }]) => {
    const pgs = listBlockedPgs(input, pool);
    const osds = [...new Set(pgs.flat())].sort((left, right) => left - right);
    return pgs.length === 0 ? [] : { name, osds, pgCount: pgs.length };
  });
  const [first] = blocked;
  if (first === undefined) return;
  const names = formatList(blocked.map(({ name }) => `'${name}'`));
  yield healthCheck("OSD_DRAIN_BLOCKED", {
    summary: `too few hosts or disks are in for pool ${names}`,
    count: blocked.reduce((sum, { pgCount }) => sum + pgCount, 0),
    details: blocked.map(
      ({ name, osds, pgCount }) =>
        `${formatQuantity(pgCount, "PG")} of pool '${name}' cannot leave ${osdNames(osds)}`,
    ),
    command: suggestCommand(map, first.osds),
  });
}

/** Returns, for each PG that CRUSH maps to fewer OSDs than it has, those of them that are out. */
function listBlockedPgs({ map, pgStats }: HealthInput, pool: PoolId): OsdId[][] {
  const states = pgStats.pools.get(pool)?.states;
  return [...(map.pgTemp.get(pool) ?? [])].flatMap(([seed, acting]) => {
    if (!isCleanButRemapped(states?.[seed] ?? 0)) return [];
    const holders = acting.filter(isOsd);
    const out = holders.filter((osd) => !isOsdIn(map, osd));
    const isBlocked =
      out.length > 0 && mappedOsdsIn(pgStats.cache, map, { pool, seed }).length < holders.length;
    return isBlocked ? [out] : [];
  });
}

/** Repeats the drain of a host that is entirely out. A drain would take more from any other host. */
function suggestCommand(map: OsdMap, osds: readonly OsdId[]): string {
  const hostsIn = new Set(
    [...map.osds].flatMap(([osd, { host }]) => (isOsdIn(map, osd) ? host : [])),
  );
  const host = osds
    .map((osd) => map.osds.get(osd)?.host)
    .find((each) => each && !hostsIn.has(each));
  return host === undefined ? `kelp osd in ${osds.join(" ")}` : `kelp host drain ${host}`;
}
