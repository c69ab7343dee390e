/** Explains why missing copies will not be restored without the operator, and what would help. */
import type { PoolId } from "../../cluster/base/ids.ts";
import { isWorking } from "../../cluster/map/osd-hosts.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import { type PgState, pgState } from "../../cluster/map/pg-state.ts";
import { countPlaces, readPoolLayout } from "../../cluster/map/pool-layout.ts";
import { groupByItem } from "../../cluster/map/rule-constraints.ts";
import type { HealthCheck } from "../../cluster/message/query.ts";
import { countOsds } from "../commands/pool-hazards.ts";
import { countPgsInState } from "../stats/pg-stats.ts";
import { healthCheck } from "./health-codes.ts";
import type { HealthInput } from "./health-input.ts";
import { suggestMarkOut } from "./health-osd.ts";
import { STUCK_MS } from "./health-pg.ts";
import { countPgsByFullTarget, formatOsdWithHost } from "./health-space.ts";

const UNDERSIZED = pgState("undersized");
const NO_SOURCE = pgState("down", "incomplete", "recovery_unfound", "backfill_unfound");
const NO_SPACE = pgState("recovery_toofull", "backfill_toofull");
const LACKS_COPIES = pgState("degraded") | UNDERSIZED | NO_SOURCE;
const MAX_NAMED_OSDS = 3;

/** Incidents split the text at its semicolon. */
type Obstacle = readonly [causeAndRemedy: string, command?: string | undefined];

export function* recoveryChecks(input: HealthInput): Generator<HealthCheck> {
  const obstacles = [...findObstacles(input)];
  if (obstacles[0] === undefined) return;
  const [[first, command], details] = [obstacles[0], obstacles.map(([text]) => text)];
  const summary = `Cannot heal: ${first}`;
  yield healthCheck("RECOVERY_BLOCKED", { summary, count: details.length, details, command });
}

/** The brake comes last, because marking OSDs out does not help while another obstacle remains. */
function* findObstacles(input: HealthInput): Generator<Obstacle> {
  const { map, pgs, membership } = input;
  const states = [...pgs.states.keys()].filter((state) => state & LACKS_COPIES);
  if (states.length === 0) return;
  if (states.some((state) => state & NO_SOURCE))
    yield ["some data is on no running OSD; start any that are down", "kelp health --detail"];
  for (const [pool, counts] of pgs.pools)
    if (countPgsInState(counts, "undersized") > 0) yield* findPlacementObstacle(input, pool);
  for (const flag of ["norecover", "nobackfill"] as const)
    if (map.flags.has(flag)) yield [`${flag} is set; unset it`, `kelp cluster flag unset ${flag}`];
  if (states.some((state) => state & NO_SPACE))
    yield [describeFullTargets(input), "kelp df --osds"];
  const osds = membership.blockedMarkOuts.map(({ osd }) => osd);
  for (const { osd, reason } of membership.blockedMarkOuts.slice(0, 1))
    yield [`osd.${osd} stays in, as ${reason}; start it or mark it out`, suggestMarkOut(map, osds)];
}

function describeFullTargets(input: HealthInput): string {
  const isBlocked = (state: PgState) => (state & NO_SPACE) !== 0 && (state & LACKS_COPIES) !== 0;
  const osds = [...countPgsByFullTarget(input, isBlocked).keys()];
  const names = osds.slice(0, MAX_NAMED_OSDS).map((osd) => formatOsdWithHost(input.map, osd));
  if (osds.length <= 1)
    return `${names[0] ?? "an OSD"} is too full; add a disk to its host or delete data`;
  const last = osds.length > names.length ? `${osds.length - names.length} more` : names.pop();
  return `${names.join(", ")} and ${last} are too full; add disks to their hosts or delete data`;
}

function* findPlacementObstacle(input: HealthInput, pool: PoolId): Generator<Obstacle> {
  const { map, pgStats, osdStats, nowMs } = input;
  const { name, size = 0 } = map.poolSettings.get(pool) ?? {};
  const { domainType = 0, perDomain } = readPoolLayout(map, pool) ?? {};
  const domain = map.crush.typeNames.get(domainType);
  const places = countWorkingPlaces(map, pool) ?? size;
  const unit = perDomain === 1 ? `${domain}s` : `OSDs (${perDomain} per ${domain})`;
  const fix = `start or add an OSD${domainType === 0 ? "" : ` on another ${domain}`}`;
  if (places < size) return yield [`pool '${name}' needs ${size} ${unit}, has ${places}; ${fix}`];
  // After a mark-out, the controller may yet give the pool a rule that finds every OSD.
  if (nowMs - (osdStats.inChangedAtMs ?? input.electedAtMs) < STUCK_MS) return;
  const seed = pgStats.pools.get(pool)?.states.findIndex((state) => (state & UNDERSIZED) > 0) ?? 0;
  if (countOsds(map, { pool, seed }) < size)
    yield [`CRUSH finds too few OSDs for pool '${name}'; remove dead OSDs or even out the weights`];
}

/** How many copies of a PG the working OSDs can hold. Undefined if the rule cannot be analyzed. */
function countWorkingPlaces(map: OsdMap, pool: PoolId): number | undefined {
  const blocks = placementOf(map).constraintsOf(pool)?.blocks;
  return blocks?.reduce((sum, { start, end, weights, levels: [level] }) => {
    const osds = [...map.osds.keys()].filter((osd) => weights[osd] && isWorking(map, osd));
    const domains = [...groupByItem(level?.itemOf ?? [], osds).values()];
    const counts = domains.map(({ length }) => length);
    return sum + Math.min(end - start, countPlaces(counts, level?.maxPositions));
  }, 0);
}
