/**
 * Previews, starts and follows a drain, which moves all data off some OSDs. The controller decides
 * whether the data has another place, atomically with the change (invariant C37).
 */
import { sleep } from "../../cluster/base/clock.ts";
import { formatDuration, formatPercent, formatQuantity } from "../../cluster/base/format.ts";
import type { OsdId, PoolId } from "../../cluster/base/ids.ts";
import {
  errorWithHint,
  isOperationError,
  OperationError,
} from "../../cluster/base/operation-error.ts";
import { DEFAULT_REWEIGHT } from "../../cluster/map/osd-info.ts";
import type { MapFlag, OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import { countPgKinds } from "../../cluster/map/pg-state.ts";
import { isOsd } from "../../cluster/map/placement.ts";
import type { Command, CommandOf, Impact } from "../../cluster/message/command.ts";
import type { ClusterStatus } from "../../cluster/message/query.ts";
import { ACCEPT_REDUCTION, ADD_HARDWARE } from "../../controller/commands/drain.ts";
import type { OperationContext } from "../core/context.ts";
import { requireCli } from "../core/safeguards.ts";
import { applyMapChange, withReplaceLock } from "./map-change.ts";

const POLL_INTERVAL_MS = 1_000;
/** A drain explains why it waits once no PG has finished for this long. */
const STALL_MS = 10_000;
/** The health checks that can hold up a drain, most specific first. */
const OBSTACLE_CODES = [
  "OSD_DRAIN_BLOCKED",
  "PG_BACKFILL_FULL",
  "RECOVERY_BLOCKED",
  "PG_AVAILABILITY",
  "OSDMAP_FLAGS",
  "OSD_DOWN",
];
const OBSTACLE_FLAGS: readonly MapFlag[] = ["nobackfill", "norebalance", "norecover"];

export interface Drain {
  /** "host h3" or "osd.3". */
  readonly subject: string;
  /** Set if a whole host is drained. */
  readonly host?: string;
  readonly osds: readonly OsdId[];
  readonly reduceRedundancy?: boolean | undefined;
}

export interface DrainPreview {
  readonly command: Command;
  /** Its `confirmation` lists the changes to pools that the operator must accept, if any. */
  readonly impact: Impact & { readonly confirmation?: string };
}

/** Changes nothing. Throws if the other OSDs cannot hold all replicas and fragments, or the data. */
export async function previewDrain(context: OperationContext, drain: Drain): Promise<DrainPreview> {
  const map = await context.map();
  const preview = controllerChecksDrains(map)
    ? await previewChecked(context, map, drain)
    : await previewUnchecked(context, map, drain);
  const { fullest, bytes } = preview.impact;
  // The controller estimates the space from weights, whereas a preview maps every PG.
  if (bytes > 0 && fullest !== undefined && fullest.utilization >= map.ratios.backfillfull) {
    const problem = `cannot drain ${drain.subject}: osd.${fullest.osd} would be ${formatPercent(fullest.utilization)} full`;
    const hint = `Add a disk to ${map.osds.get(fullest.osd)?.host} first.`;
    throw errorWithHint("REJECTED", problem, hint);
  }
  return preview;
}

const controllerChecksDrains = ({ features }: OsdMap) => features.has("release-0-4");

async function previewChecked(
  context: OperationContext,
  map: OsdMap,
  drain: Drain,
): Promise<DrainPreview> {
  const { osds, reduceRedundancy } = drain;
  const command = { type: "osdDrain", osds, reduceRedundancy } as const;
  try {
    return { command, impact: await context.preview({ commands: [command] }) };
  } catch (error) {
    if (!isOperationError(error, "UNCONFIRMED")) throw explainRefusal(error, map, drain);
    requireCli(context, `drain ${drain.subject}, because that lowers the redundancy of a pool`);
    const confirmed = { ...command, confirm: true };
    const impact = await context.preview({ commands: [confirmed] });
    return { command: confirmed, impact: { ...impact, confirmation: error.message } };
  }
}

/** A controller of release 0.3.0 checks nothing, and refits only replicated pools. */
async function previewUnchecked(
  context: OperationContext,
  map: OsdMap,
  drain: Drain,
): Promise<DrainPreview> {
  const { osds, reduceRedundancy } = drain;
  const refuse = (pool: PoolId, remedy: string) => {
    const problem = `pool "${map.poolSettings.get(pool)?.name}" would have too few hosts or disks`;
    const refusal = new OperationError("REJECTED", `${problem}\n  ${remedy}`, { reason: "UNSAFE" });
    return explainRefusal(refusal, map, drain);
  };
  const pools = listUndrainablePools(map, osds);
  const fixedPool = pools.find((pool) => !map.automaticPools.get(pool));
  if (fixedPool !== undefined) throw refuse(fixedPool, ADD_HARDWARE);
  if (pools[0] !== undefined && !reduceRedundancy) throw refuse(pools[0], ACCEPT_REDUCTION);
  const command = { type: "osdOut", osds, reduceRedundancy } as const;
  return { command, impact: await context.preview({ commands: [command] }) };
}

/** Names what was to be drained. Replacing a dead host keeps the redundancy, so that is advised first. */
function explainRefusal(error: unknown, map: OsdMap, { subject, host, osds }: Drain): unknown {
  if (!isOperationError(error) || error.reason !== "UNSAFE") return error;
  const [problem, ...remedies] = error.message.split("\n");
  if (host !== undefined && osds.every((osd) => !map.osds.get(osd)?.up))
    remedies.unshift(
      `  If another machine takes its place, run kelp host replace ${host} instead.`,
    );
  const message = [`cannot drain ${subject}: ${problem}`, ...remedies].join("\n");
  return new OperationError(error.code, message, { reason: error.reason });
}

/** Throws UNCONFIRMED if pools must change, unless the caller accepts that. */
export function confirmDrain({ caller }: OperationContext, drain: Drain, { impact }: DrainPreview) {
  if (impact.confirmation !== undefined)
    caller.confirm?.(`without ${drain.subject}, ${impact.confirmation}`, impact.confirmation);
}

/** Marks the OSDs out, and returns without waiting. Can be repeated. */
export async function startDrain(context: OperationContext, drain: Drain): Promise<void> {
  const map = await context.map();
  const start = async () => {
    const preview = await previewDrain(context, drain);
    confirmDrain(context, drain, preview);
    return await applyMapChange(context, preview.command).catch((error: unknown) => {
      throw explainRefusal(error, map, drain);
    });
  };
  // Until the controller checks, the lock keeps another drain from passing the same check.
  // `applyMapChange` takes it for an API admin, and checks the placement again.
  const needsLock = !controllerChecksDrains(map) && context.caller.role !== "apiAdmin";
  await (needsLock ? withReplaceLock(context.session, start) : start());
}

/** Runs a safety check. Returns the reason that it failed, or undefined if it passed. */
export async function whyRejected(
  context: OperationContext,
  check: CommandOf<"osdSafeToDestroy" | "osdOkToStop">,
): Promise<string | undefined> {
  try {
    await context.execute(check);
    return undefined;
  } catch (error) {
    if (isOperationError(error, "REJECTED")) return error.message;
    throw error;
  }
}

/** Returns what keeps the OSDs from being safe to destroy, or undefined if they are. */
export async function whyNotDrained(context: OperationContext, osds: readonly OsdId[]) {
  const risk = await whyRejected(context, { type: "osdSafeToDestroy", osds });
  if (risk === undefined) return undefined;
  const { status } = await context.request({ type: "queryStatus" }, "status");
  return findObstacle(status, await context.map()) ?? risk;
}

function findObstacle({ health }: ClusterStatus, { flags }: OsdMap): string | undefined {
  const isPaused = OBSTACLE_FLAGS.some((flag) => flags.has(flag));
  const codes = OBSTACLE_CODES.filter((code) => code !== "OSDMAP_FLAGS" || isPaused);
  const [check] = codes.flatMap((code) => health.checks.filter((each) => each.code === code));
  return check && `${check.summary}; see kelp health`;
}

/**
 * Waits, without a timeout, until the OSDs are safe to destroy. Shows the progress, or the reason
 * for its absence. The OSDs must already be out. Throws if one of them is marked in meanwhile.
 */
export async function waitUntilDrained(
  context: OperationContext,
  osds: readonly OsdId[],
  title: string,
): Promise<void> {
  const { clock } = context;
  const { progress, signal } = context.caller;
  let total = 0;
  let last = { uncleanCount: -1, changedAtMs: 0 };
  let shownReason: string | undefined;
  for (;;) {
    const risk = await whyRejected(context, { type: "osdSafeToDestroy", osds });
    if (risk === undefined) return;
    signal?.throwIfAborted();
    const map = await context.map();
    requireOut(map, osds);
    const { status } = await context.request({ type: "queryStatus" }, "status");
    const uncleanCount = status.pgCount - countPgKinds(status.pgStates).clean;
    total = Math.max(total, uncleanCount);
    if (uncleanCount !== last.uncleanCount) last = { uncleanCount, changedAtMs: clock.nowMs() };
    // Without an obstacle, the remaining PGs are being copied, which can take hours for each.
    const reason = findObstacle(status, map) ?? (uncleanCount === 0 ? risk : undefined);
    if (reason !== shownReason && clock.nowMs() - last.changedAtMs >= STALL_MS) {
      if (reason !== undefined) progress?.printLine(`waiting: ${reason}`);
      shownReason = reason;
    }
    const etaMs = status.progress.find(({ unit }) => unit === "copies")?.etaMs;
    const eta = etaMs === undefined || shownReason ? "" : `, ${formatDuration(etaMs)} left`;
    const label = `${formatQuantity(uncleanCount, "PG")} to go${eta}`;
    if (uncleanCount > 0) progress?.showFraction(title, 1 - uncleanCount / total, label);
    await sleep(clock, POLL_INTERVAL_MS);
  }
}

function requireOut({ reweights }: OsdMap, osds: readonly OsdId[]): void {
  const osd = osds.find((id) => reweights.get(id)?.weight !== 0);
  if (osd === undefined) return;
  const problem = `osd.${osd} was marked in or removed by another command; drain cancelled`;
  throw new OperationError("REJECTED", problem);
}

/**
 * Lists the pools that would become undersized if the `drained` OSDs were marked out. Down OSDs
 * count as up unless they are destroyed, so a temporary failure does not affect the result.
 */
export function listUndrainablePools(map: OsdMap, drained: readonly OsdId[]): PoolId[] {
  const osds = new Map([...map.osds].map(([osd, info]) => [osd, { ...info, up: !info.destroyed }]));
  return listUndersizedWithout({ ...map, osds }, drained);
}

/**
 * Lists the pools with a PG that has fewer replicas with these OSDs out than in, because CRUSH finds
 * no replacement. This happens, for example, when there are only as many hosts as replicas.
 */
export function listUndersizedWithout(map: OsdMap, osds: readonly OsdId[]): PoolId[] {
  const countReplicasAt = (weight: number) => {
    const changes = osds.map((osd) => [osd, { ...DEFAULT_REWEIGHT, weight }] as const);
    const placement = placementOf({ ...map, reweights: new Map([...map.reweights, ...changes]) });
    return (pool: PoolId, seed: number) =>
      placement.pgToUp({ pool, seed }).osds.filter(isOsd).length;
  };
  const countWhileIn = countReplicasAt(DEFAULT_REWEIGHT.weight);
  const countWhileOut = countReplicasAt(0);
  return [...map.pools].flatMap(([pool, { pgNum }]) => {
    const seeds = Array.from({ length: pgNum }, (_, seed) => seed);
    return seeds.some((seed) => countWhileOut(pool, seed) < countWhileIn(pool, seed)) ? pool : [];
  });
}
