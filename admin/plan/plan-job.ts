/**
 * The active controller's part of an applied plan. It starts the conversion of file systems, reports
 * the progress, retires the former pools and declares the plan done (docs/internals/controller.md).
 *
 * Each run derives its step from the cluster's state, so a new controller simply continues.
 */
import type { ListCursor } from "../../client/list-page.ts";
import { messageOf } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { isOperationError, OperationError } from "../../cluster/base/operation-error.ts";
import { MINUTE_MS } from "../../cluster/base/units.ts";
import { announce } from "../../cluster/coordination/announcements.ts";
import { type PlanProgress, writePlanProgress } from "../../cluster/coordination/plan-progress.ts";
import type { Job } from "../../cluster/jobs/job-runner.ts";
import { formatTarget, isFormerPool, isPoolClosed } from "../../cluster/map/applied-plan.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { parseCoding } from "../../cluster/plan/layout.ts";
import type { LeaderJobContext } from "../../controller/daemon/start-controller.ts";
import { OperationContext, openOsds, type Session } from "../core/context.ts";
import { ProgressEstimate } from "../core/progress-estimate.ts";
import { readClasses } from "../s3/config.ts";
import {
  convertFileSystems,
  findUnfinishedObjects,
  listBlockedPools,
  measureObjects,
  type PlannedMap,
} from "./remainder.ts";

const INTERVAL_MS = 5_000;
/** The pause after a search of the indexes is this many times its duration. */
const PAUSE_FACTOR = 3;
/** The pause after the rest of a run grows in the same way, up to this limit. */
const MAX_INTERVAL_MS = MINUTE_MS;
/** By this time after its start, all reachable servers follow a plan. */
const MIN_DURATION_MS = 15_000;
/** Without progress for this long, the job searches for the reason. */
const STANDSTILL_MS = 30_000;
const MAX_NOTE_LENGTH = 300;

/** What the job remembers about one plan. */
interface Observation {
  readonly epoch: number;
  readonly estimate: ProgressEstimate;
  leftBytes: number;
  progressAtMs: number;
  nextSearchAtMs: number;
  /** The result of the last search, until the conversion makes progress again. */
  waitsFor: string | undefined;
  /** Whether the last search found no misplaced data. */
  wasClean: boolean;
}

export class PlanJob implements Job {
  readonly name = "plan";
  /** It removes only empty pools, and none while a loss is unchecked. */
  readonly deletesData = false;
  readonly isLongRunning = true;
  readonly #context: LeaderJobContext;
  #session: { readonly session: Session; readonly closers: (() => Promise<void>)[] } | undefined;
  #observation: Observation | undefined;
  #durationMs = 0;

  constructor(context: LeaderJobContext) {
    this.#context = context;
  }

  readonly intervalMs = (): number =>
    Math.min(Math.max(INTERVAL_MS, PAUSE_FACTOR * this.#durationMs), MAX_INTERVAL_MS);

  async run(signal: AbortSignal): Promise<void> {
    const map = this.#context.map();
    const plan = map?.plan;
    if (map === undefined || plan === undefined) return;
    if (plan.state === "done") {
      this.stop();
      return await this.#publish(undefined);
    }
    const caller = { role: "admin", author: `${this.#context.name} plan`, signal } as const;
    const context = new OperationContext(this.#openSession(), caller);
    const observation = this.#observe(plan.epoch);
    const isCurrent = () => {
      const { epoch, state } = this.#context.map()?.plan ?? {};
      return !signal.aborted && epoch === plan.epoch && state === plan.state;
    };
    const report = (note: string) =>
      this.#publish({
        layout: formatTarget(map),
        isPaused: plan.state === "paused",
        fraction: observation.estimate.fraction,
        note: note.split("\n")[0]?.slice(0, MAX_NOTE_LENGTH).toWellFormed() || undefined,
      });
    try {
      const isDone = await this.#advance(context, { ...map, plan }, observation, isCurrent);
      if (isDone) await this.#publish(undefined);
      else if (isCurrent()) await report(describeState(map, observation));
    } catch (error) {
      if (!isCurrent()) return;
      await report(`stopped by an error: ${messageOf(error)}`);
      throw error;
    }
  }

  /** Closes the connections. A later run opens new ones. */
  stop(): void {
    for (const close of this.#session?.closers ?? []) close().catch(this.#context.fail);
    this.#session = undefined;
    this.#durationMs = 0;
  }

  /** Returns whether the plan is done. */
  async #advance(
    context: OperationContext,
    map: PlannedMap,
    observation: Observation,
    isCurrent: () => boolean,
  ): Promise<boolean> {
    const { clock } = context;
    const obstacle = findObstacle(map);
    if (obstacle !== undefined) {
      observation.waitsFor = obstacle;
      return false;
    }
    const startMs = clock.nowMs();
    const files = await convertFileSystems(context, map);
    const objects = await measureObjects(context, map);
    const nowMs = clock.nowMs();
    this.#durationMs = nowMs - startMs;
    const convertedBytes = files.convertedBytes + objects.convertedBytes;
    const leftBytes = files.leftBytes + objects.leftBytes;
    observation.estimate.update(convertedBytes / (convertedBytes + leftBytes) || 0, nowMs);
    if (leftBytes < observation.leftBytes)
      Object.assign(observation, { progressAtMs: nowMs, waitsFor: undefined });
    observation.leftBytes = leftBytes;

    // The search is expensive, and only needed to finish or to explain a standstill.
    const isMoving = leftBytes > 0 && nowMs < observation.progressAtMs + STANDSTILL_MS;
    if (map.plan.state === "paused" || isMoving || nowMs < observation.nextSearchAtMs) return false;
    const checkCurrent = (): void => {
      if (!isCurrent()) throw new OperationError("INTERRUPTED", "the plan has changed");
    };
    const misplaced = files.waitsFor ?? (await findUnfinishedObjects(context, map, checkCurrent));
    if (misplaced === undefined) {
      observation.waitsFor = await retirePools(context, map, observation.wasClean);
    } else {
      const blockedPool = await explainBlockedPool(context, map);
      observation.waitsFor = blockedPool ?? misplaced;
    }
    observation.wasClean = misplaced === undefined;
    observation.nextSearchAtMs = clock.nowMs() + PAUSE_FACTOR * (clock.nowMs() - nowMs);
    if (observation.waitsFor !== undefined) return false;
    await context.execute({ type: "planStop", epoch: map.plan.epoch, state: "done" });
    const text = `Objects and files have been converted to ${formatTarget(map)}`;
    await announce(context.session.client, "capacity", text);
    return true;
  }

  #observe(epoch: number): Observation {
    if (this.#observation?.epoch === epoch) return this.#observation;
    const nowMs = this.#context.client.clock.nowMs();
    this.#observation = {
      epoch,
      estimate: new ProgressEstimate(nowMs),
      leftBytes: Number.POSITIVE_INFINITY,
      progressAtMs: nowMs,
      nextSearchAtMs: nowMs + MIN_DURATION_MS,
      waitsFor: undefined,
      wasClean: false,
    };
    return this.#observation;
  }

  /** Also corrects what `kelp plan` has written meanwhile, which may be out of date by now. */
  #publish(progress: PlanProgress | undefined): Promise<void> {
    return writePlanProgress(this.#context.client, progress);
  }

  #openSession(): Session {
    if (this.#session !== undefined) return this.#session.session;
    const { coordinator, client, keyring, machine, log, name: label } = this.#context;
    const closers: (() => Promise<void>)[] = [];
    const session: Session = {
      coordinator,
      client,
      keyring,
      machine,
      log,
      label,
      // A failed connection must not end the controller. The next run opens another.
      fail: () => this.stop(),
      onClose: (close) => void closers.push(close),
    };
    this.#session = { session, closers };
    return session;
  }
}

/** Returns what the plan waits for if a former pool refuses the deletion of the old copies. */
async function explainBlockedPool(context: OperationContext, map: PlannedMap) {
  const layout = formatTarget(map);
  const [blocked] = await listBlockedPools(context, map, parseCoding(layout));
  if (blocked === undefined) return undefined;
  const remedy = blocked.nodelete
    ? "clear its nodelete flag"
    : `run kelp plan --apply --layout ${layout} --remove HOST`;
  return `the OSDs of pool ${blocked.name}; if they are lost, ${remedy}`;
}

function describeState({ osds }: OsdMap, { waitsFor, estimate }: Observation): string {
  const isShort = osds.values().some(({ fullness }) => ["backfillfull", "full"].includes(fullness));
  const state = waitsFor ? `waiting for ${waitsFor}` : estimate.label;
  return [isShort ? "slowed down by full disks" : "", state].filter(Boolean).join(", ");
}

function findObstacle({ plan, pools, lostPgs }: PlannedMap): string | undefined {
  if (lostPgs.size > 0) return "kelp check to examine the lost PGs";
  const targets = [plan.objectPool, plan.filePool ?? plan.objectPool];
  if (targets.every((pool) => pools.has(pool))) return undefined;
  return "kelp plan --apply, which replaces a deleted pool";
}

/**
 * Takes one step for each former pool, and returns what the plan still waits for. Call it only after a
 * search with `map` has found no misplaced data (invariant Y3).
 */
async function retirePools(context: OperationContext, map: PlannedMap, isSecondSearch: boolean) {
  const classPools = new Set((await readClasses(context.session.client)).values());
  const reasons: (string | undefined)[] = [];
  for (const [pool, { name, nodelete }] of map.poolSettings) {
    if (!isFormerPool(map, pool) || classPools.has(name)) continue;
    if (map.plan.removablePools.has(pool) && !nodelete) {
      reasons.push(await retirePool(context, map, pool));
      continue;
    }
    // A search can miss a version that changes meanwhile. What two searches miss is an orphan.
    if (isSecondSearch) continue;
    const isEmpty = await isPoolEmpty(context, map, pool);
    if (!isEmpty) reasons.push(`another search for the last objects of pool ${name}`);
  }
  return reasons.find(Boolean);
}

async function retirePool(context: OperationContext, map: PlannedMap, pool: PoolId) {
  const name = map.poolSettings.get(pool)?.name;
  const notEmpty = `garbage collection to empty pool ${name}; if this lasts for a day, run kelp check`;
  if (!(await isPoolEmpty(context, map, pool))) return notEmpty;
  if (!isPoolClosed(map, pool)) {
    await context.execute({ type: "planClosePool", pool });
    return `pool ${name} to be removed`;
  }
  // The first listing has waited for the writes that began before the pool was closed.
  if (!(await isPoolEmpty(context, map, pool))) return notEmpty;
  try {
    await context.execute({ type: "planRemovePool", pool });
    return undefined;
  } catch (error) {
    if (!isOperationError(error) || error.reason !== "UNSAFE") throw error;
    return `all PGs of pool ${name} to report that they are active and empty`;
  }
}

/** Asks the primary of every PG, each of which has `map` or a newer one by then. */
async function isPoolEmpty(context: OperationContext, map: PlannedMap, pool: PoolId) {
  const osds = await openOsds(context);
  await osds.waitForEpoch(map.epoch);
  let cursor: ListCursor | undefined;
  do {
    const page = await osds.list(pool, { limit: 1, ...(cursor && { cursor }) });
    if (page.objects.length > 0) return false;
    cursor = page.cursor;
  } while (cursor !== undefined);
  return true;
}
