/**
 * Marks OSDs out only if all their data has another place (invariant C37).
 *
 * The controller spreads pools as the cluster grows, so they may need more hosts than a drain
 * leaves. The drain *refits* such a pool: it gives it the layout of a cluster that never had those
 * hosts. The pool stays automatic, so it follows the hardware if the OSDs return.
 */
import { formatPercent, formatQuantity } from "../../cluster/base/format.ts";
import type { OsdId, PoolId } from "../../cluster/base/ids.ts";
import { type ErasureProfile, formatProfile } from "../../cluster/erasure/profile.ts";
import { isFormerPool, isPlanPool } from "../../cluster/map/applied-plan.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { PoolSettings } from "../../cluster/map/pool-info.ts";
import {
  countPlaces,
  DEFAULT_SIZE,
  findMinPerDomain,
  layoutOf,
} from "../../cluster/map/pool-layout.ts";
import type { Command, CommandOf } from "../../cluster/message/command.ts";
import { WEIGHT_ONE } from "../../crush/map/weight.ts";
import { type Edit, edit, type Rejection, rejected } from "../edit/edit.ts";
import { withReweights } from "../edit/osd-edits.ts";
import { isOsdIn } from "../stats/osd-stats.ts";
import type { CommandContext, CommandResult } from "./command-context.ts";
import { isRejection } from "./format.ts";
import { surveyDomains, withLayout } from "./layout-rules.ts";
import { osdOut } from "./osd-marks.ts";
import { isAboutToReport } from "./osd-safety.ts";
import { countOsds, samplePgs } from "./pool-hazards.ts";
import { hasPlaces, readReplication, shrinkPool, surveyHardware } from "./replication.ts";

export const ADD_HARDWARE = "Add a host or a disk first.";
const DELETE_POOL = "It holds no data. If you do not need it, delete it with kelp pool rm.";
export const ACCEPT_REDUCTION = "To continue with less redundancy, add --reduce-redundancy.";

/** A pool that the drain would leave with too few OSDs. */
interface Candidate {
  /** The map with the OSDs out, and the earlier pools refitted. */
  readonly map: OsdMap;
  readonly pool: PoolId;
  readonly settings: PoolSettings;
  readonly reduceRedundancy: boolean;
}

export function osdDrain(
  pending: OsdMap,
  { osds, reduceRedundancy = false, confirm }: CommandOf<"osdDrain">,
  context: CommandContext,
): CommandResult {
  const out = osdOut(pending, osds);
  if (isRejection(out)) return out;
  // The OSDs may already be out. Comparing with this map lets a repeated drain free their data.
  const whileIn = withReweights(
    pending,
    osds.map((osd) => [osd, WEIGHT_ONE]),
  );
  let { map } = out;
  const refits: string[] = [];
  let needsConfirmation = false;
  for (const [pool, settings] of listCodedFirst(pending)) {
    if (!losesOsds(whileIn, map, pool)) continue;
    const candidate = { map, pool, settings, reduceRedundancy };
    const profile = map.erasureProfiles.get(pool);
    const refit = profile
      ? refitFragments(candidate, profile, {
          conversion: suggestConversion(pending, pool, osds),
          isEmptied: isEmptied(pending, pool, context),
        })
      : refitReplicas(candidate, context);
    if (isRejection(refit)) return refit;
    if (losesOsds(whileIn, refit.map, pool)) return refuseCustomRule(settings);
    map = refit.map;
    refits.push(refit.description);
    // --reduce-redundancy already accepts any change of a replicated pool.
    needsConfirmation ||= profile !== undefined || !reduceRedundancy;
  }
  const lack = checkSpace(pending, map, context);
  if (lack !== undefined) return lack;
  if (needsConfirmation && !confirm)
    return rejected("UNCONFIRMED", ["some pools must change their layout", ...refits].join("\n  "));
  return edit(map, [out.description, ...refits].join("; "));
}

/** A CLI of release 0.3.0 drains with `osdOut`, and sets `reduceRedundancy` to refit the pools. */
export function osdOutOrDrain(
  pending: OsdMap,
  { osds, reduceRedundancy }: CommandOf<"osdOut">,
  context: CommandContext,
): CommandResult {
  if (!reduceRedundancy) return osdOut(pending, osds);
  return osdDrain(pending, { type: "osdDrain", osds, reduceRedundancy, confirm: true }, context);
}

/** A new controller does not know how much data there is until the OSDs have reported. */
export function deferDrain(map: OsdMap, { type }: Command, { stats }: CommandContext) {
  if (type !== "osdDrain") return undefined;
  const isKnown = [...stats.reports()].every((report) => !isAboutToReport(map, report));
  if (isKnown) return undefined;
  return rejected("LATER", "some PGs have not reported their size yet; try again");
}

/**
 * A conversion is the only remedy that takes time, so its refusal comes before the others. Waiting
 * for a running conversion is advised only if its target can stay.
 */
function listCodedFirst(map: OsdMap) {
  const rank = (pool: PoolId) =>
    map.erasureProfiles.has(pool) ? Number(isFormerPool(map, pool)) : 2;
  return [...map.poolSettings].sort(([left], [right]) => rank(left) - rank(right));
}

/** Whether a PG is mapped to fewer OSDs than before, and to fewer than it needs. */
function losesOsds(before: OsdMap, after: OsdMap, pool: PoolId): boolean {
  const size = after.poolSettings.get(pool)?.size ?? 0;
  return samplePgs(after, pool).some((pg) => {
    const count = countOsds(after, pg);
    return count < size && count < countOsds(before, pg);
  });
}

function refitReplicas(candidate: Candidate, context: CommandContext): Edit | Rejection {
  const { map, pool, settings, reduceRedundancy } = candidate;
  const { name, size } = settings;
  const hardware = surveyHardware(map, context.settings);
  if (hardware?.osdCounts.length === 0)
    return refuse(`pool "${name}" would have no OSDs`, ADD_HARDWARE);
  const current = hardware && readReplication(map, pool, hardware);
  if (hardware === undefined || current === undefined) return refuseCustomRule(settings);
  if (map.automaticPools.get(pool) !== true) {
    const problem = `pool "${name}" has a fixed size of ${size}, for which too few hosts or disks would remain`;
    return refuse(problem, `Let it follow the hardware: kelp pool set ${name} size auto`);
  }
  const refit = shrinkPool(map, pool, settings, hardware, current);
  if (isRejection(refit) || reduceRedundancy) return refit;
  // Three replicas on three hosts, or on three disks of a single server, are the default.
  const { osdCounts } = hardware;
  const remaining = current.domainType === 0 ? countPlaces(osdCounts) : osdCounts.length;
  if (hasPlaces(hardware, current) || remaining >= DEFAULT_SIZE) return refit;
  const problem = `pool "${name}" has ${size} replicas, for which too few hosts or disks would remain`;
  return refuse(problem, ACCEPT_REDUCTION);
}

function refitFragments(
  { map, pool, settings, reduceRedundancy }: Candidate,
  profile: ErasureProfile,
  {
    conversion,
    isEmptied,
  }: { readonly conversion: string | undefined; readonly isEmptied: boolean },
): Edit | Rejection {
  const { name, size } = settings;
  const layout = layoutOf(map, pool);
  if (layout === undefined) return refuseCustomRule(settings);
  const subject = `pool "${name}" (${formatProfile(profile)})`;
  const osdCounts = surveyDomains(map, layout, "in");
  if (countPlaces(osdCounts) < size) {
    const problem = `${subject} needs ${size} disks, and ${countPlaces(osdCounts)} would remain`;
    const isKept = isEmptied && map.plan?.state === "done";
    return refuse(problem, isKept ? DELETE_POOL : (conversion ?? ADD_HARDWARE));
  }
  const perDomain = findMinPerDomain(osdCounts, size);
  const domain = map.crush.typeNames.get(layout.domainType);
  const losesDomain = perDomain > profile.m && layout.perDomain <= profile.m;
  if (losesDomain && !isEmptied && !reduceRedundancy) {
    const problem = `${subject} would no longer survive the loss of a ${domain}`;
    return refuse(problem, conversion && osdCounts.length > 1 ? conversion : ACCEPT_REDUCTION);
  }
  if (map.pinnedPools.has(pool)) {
    const problem = `${subject} has a fixed limit of ${formatQuantity(layout.perDomain, "fragment")} per ${domain}, and would need ${perDomain}`;
    return refuse(problem, `Let it follow the hardware: kelp pool set ${name} crush_rule auto`);
  }
  const moved = withLayout(map, pool, settings, { ...layout, perDomain });
  if (isRejection(moved)) return moved;
  const change = `moving pool "${name}" to at most ${perDomain} fragments per ${domain}`;
  if (isEmptied) return edit(moved, `${change} (it holds no data)`);
  if (perDomain < profile.m) return edit(moved, change);
  const effect = perDomain === profile.m ? "stops its writes" : "can lose its data";
  return edit(moved, `${change}, so a failed ${domain} ${effect}`);
}

/** Whether a plan has taken all data out of the pool. A PG that has not reported may have objects. */
function isEmptied(map: OsdMap, pool: PoolId, { stats }: CommandContext): boolean {
  const reports = [...stats.reports()].filter(({ pg }) => pg.pool === pool);
  const emptyCount = reports.filter(({ objects }) => objects === 0).length;
  return emptyCount === map.pools.get(pool)?.pgNum && isFormerPool(map, pool);
}

/** Returns undefined if no plan would take the data out of the pool, or one already has. */
function suggestConversion(
  map: OsdMap,
  pool: PoolId,
  drained: readonly OsdId[],
): string | undefined {
  if (!isPlanPool(map, pool)) return undefined;
  if (isFormerPool(map, pool)) {
    if (map.plan?.state === "done") return undefined;
    if (map.plan?.state === "running") return "Wait for its conversion to finish: kelp watch";
  }
  const isStaying = (osd: OsdId) => isOsdIn(map, osd) && !drained.includes(osd);
  const staying = new Set([...map.osds].flatMap(([osd, { host }]) => (isStaying(osd) ? host : [])));
  const names = drained.map((osd) => {
    const { host = "" } = map.osds.get(osd) ?? {};
    return staying.has(host) || !/^\w[\w.-]*$/.test(host) ? `osd.${osd}` : host;
  });
  return `Convert its data first: kelp plan --remove ${[...new Set(names)].join(" ")} --apply`;
}

/** Refuses a drain that would stall, because a disk that receives data would refuse more backfill. */
function checkSpace(before: OsdMap, after: OsdMap, context: CommandContext): Rejection | undefined {
  const [old, forecast] = [before, after].map((map) => context.forecastUtilization?.(map));
  const receivers = [...(forecast ?? [])].filter(([osd, used]) => used > (old?.get(osd) ?? 0));
  const [fullest] = receivers.sort(([, left], [, right]) => right - left);
  if (fullest === undefined || fullest[1] < after.ratios.backfillfull) return undefined;
  const [osd, utilization] = fullest;
  const problem = `osd.${osd} would be ${formatPercent(utilization)} full`;
  return refuse(problem, `Add a disk to ${after.osds.get(osd)?.host} first.`);
}

function refuseCustomRule({ name }: PoolSettings): Rejection {
  return refuse(`the CRUSH rule of pool "${name}" would find too few OSDs`, ADD_HARDWARE);
}

function refuse(problem: string, remedy: string): Rejection {
  return rejected("UNSAFE", `${problem}\n  ${remedy}`);
}
