/**
 * Holds a deliberate change until the balancer's thread has planned its upmaps, so that both are
 * published in one epoch (invariant C26).
 *
 * A waiting request is not part of the pending map, so it delays no other change, and a failover
 * loses nothing. When the plan arrives, the request is evaluated again from the start. The plan
 * applies only if that yields the placement for which it was computed.
 */
import { type UpmapChanges, withUpmapChanges } from "../../cluster/balancer/upmap-changes.ts";
import { hasSameContent } from "../../cluster/map/incremental.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { pgState } from "../../cluster/map/pg-state.ts";
import { pgEntries } from "../../cluster/map/pg-table.ts";
import type { CommandName } from "../../cluster/message/command.ts";
import { deviceWeights } from "../stats/osd-df.ts";
import { isOsdIn } from "../stats/osd-stats.ts";
import { listPoolsBySize, summarizePgs } from "../stats/pg-stats.ts";
import type { ControllerState, LeaderState, PlanJob } from "./controller-state.ts";

/** Well below the time for which `kelp` waits for a response. */
export const PLAN_TIMEOUT_MS = 8_000;
/** A plan for more PGs would be late, and occupy the thread for nothing. */
const MAX_PLANNED_PGS = 65_536;
/** Maximum upmap entries that a plan changes. The main thread encodes and hashes each. */
export const MAX_PLAN_ENTRIES = 8_192;
const BELOW_MIN_SIZE = pgState("peered", "read_only");

const PLANNED_COMMANDS: ReadonlySet<CommandName> = new Set([
  ...(["osdIn", "osdOut", "osdReweight", "osdPurge", "osdReplace", "osdHandOver"] as const),
  ...(["crushAdd", "crushMove", "crushLink", "crushUnlink", "crushRemove", "crushSwap"] as const),
  ...(["crushReweight", "crushSetDeviceClass", "crushRemoveDeviceClass"] as const),
]);

export interface PlanRequest {
  readonly cause: CommandName | "firstBoot";
  readonly before: OsdMap;
  readonly after: OsdMap;
}

/** Returns the map to propose, or undefined if the request must wait and be evaluated again. */
export function planChange(
  state: ControllerState,
  leader: LeaderState,
  request: PlanRequest & { readonly deadlineMs: number },
  nowMs: number,
): OsdMap | undefined {
  const { after, deadlineMs } = request;
  if (!needsPlan(state, leader, request)) return after;
  const job = leader.plans.change;
  const result = job?.result && hasSamePlacement(job.map, after) ? job.result : undefined;
  if (typeof result === "object") return withUpmapChanges(after, result);
  if (result === undefined && nowMs < deadlineMs) {
    leader.plans.change ??= startPlan(state, leader, request, nowMs);
    return undefined;
  }
  const text = "the plan for a map change was late, too large or failed; using plain CRUSH";
  const wallMs = Math.max(0, Math.floor(nowMs + state.wallOffsetMs));
  state.out.push({ type: "event", level: "warn", text, wallMs });
  return after;
}

export function needsPlan(
  { settings }: ControllerState,
  { pgs, pipeline }: LeaderState,
  { cause, before, after }: PlanRequest,
): boolean {
  if (settings.balancer === "off" || !before.features.has("rebalancing")) return false;
  if (cause !== "firstBoot" && !PLANNED_COMMANDS.has(cause)) return false;
  const reweighted = [...after.osds].filter(
    ([osd]) => before.reweights.get(osd)?.weight !== after.reweights.get(osd)?.weight,
  );
  if (reweighted.length === 0 && before.crush === after.crush) return false;
  const [oldWeights, newWeights] = [deviceWeights(before.crush), deviceWeights(after.crush)];
  const lowered = [...before.osds].filter(
    ([osd]) => isOsdIn(before, osd) && (newWeights.get(osd) ?? 0) < (oldWeights.get(osd) ?? 0),
  );
  // Taking weight only from down OSDs starts a repair, which must not wait.
  for (const osds of [reweighted, lowered])
    if (osds.length > 0 && osds.every(([, { up }]) => !up)) return false;
  const { pgCount, unreportedCount, sums, states } = summarizePgs(pgs, pipeline.published);
  const isBlocked = [...states].some(([state, count]) => count > 0 && state & BELOW_MIN_SIZE);
  if (cause === "firstBoot" && isBlocked) return false;
  const creatingCount = [...pgEntries(pipeline.published.creating)].length;
  const mayHaveData = sums.objects > 0 || unreportedCount > creatingCount;
  return mayHaveData && pgCount <= MAX_PLANNED_PGS;
}

export function startPlan(
  { out }: ControllerState,
  { pgs, pipeline }: LeaderState,
  { before, after }: PlanRequest,
  nowMs: number,
): PlanJob {
  const pools = listPoolsBySize(summarizePgs(pgs, pipeline.published));
  out.push({ type: "balance", map: after, before, pools, maxMisplacedRatio: 1 });
  return { map: after, deadlineMs: nowMs + PLAN_TIMEOUT_MS };
}

/** Ignores the result of a job that has expired, or that an earlier term started. */
export function recordPlan({ plans }: LeaderState, map: OsdMap, changes?: UpmapChanges): void {
  const isUsable = changes && changes.set.length + changes.remove.length <= MAX_PLAN_ENTRIES;
  for (const job of [plans.change, plans.preview])
    if (job?.map === map) job.result ??= isUsable ? changes : "failed";
}

export function expirePlans({ plans }: LeaderState, nowMs: number): void {
  for (const job of [plans.change, plans.preview])
    if (job !== undefined && nowMs >= job.deadlineMs) job.result ??= "failed";
}

function hasSamePlacement(left: OsdMap, right: OsdMap): boolean {
  const { crush, pools, poolSettings, pgUpmap, pgUpmapItems, pinnedUpmaps } = right;
  const merged = { ...left, crush, pools, poolSettings, pgUpmap, pgUpmapItems, pinnedUpmaps };
  const describeInOsds = ({ osds, reweights }: OsdMap): string =>
    [...reweights]
      .flatMap(([osd, { weight }]) => (weight > 0 ? [osd, weight, osds.get(osd)?.up] : []))
      .join();
  return describeInOsds(left) === describeInOsds(right) && hasSameContent(left, merged);
}
