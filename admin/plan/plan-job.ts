/**
 * The active controller's part of an applied plan. It starts the conversion of file systems, reports
 * the progress, retires the former pools and declares the plan done (docs/internals/plans.md).
 *
 * Each run derives its step from the cluster's state, so a new controller simply continues.
 */
import { isDeepStrictEqual } from "node:util";
import type { ListCursor } from "../../client/list-page.ts";
import { messageOf } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { announce } from "../../cluster/coordination/announcements.ts";
import { type PlanProgress, writePlanProgress } from "../../cluster/coordination/plan-progress.ts";
import type { Job } from "../../cluster/jobs/job-runner.ts";
import { formatTarget, isFormerPool, isPoolClosed } from "../../cluster/map/applied-plan.ts";
import type { LeaderJobContext } from "../../controller/daemon/start-controller.ts";
import { OperationContext, openOsds, type Session } from "../core/context.ts";
import { ProgressEstimate } from "../core/progress-estimate.ts";
import { readClasses } from "../s3/config.ts";
import {
  convertFileSystems,
  findUnfinishedObjects,
  measureObjects,
  type PlannedMap,
  type Unfinished,
} from "./remainder.ts";

const INTERVAL_MS = 5_000;
/** A run can search every index, so the pause after it grows with its duration. */
const PAUSE_FACTOR = 10;
/** By this time after its start, all servers follow a plan and their earlier writes have ended. */
const MIN_DURATION_MS = 15_000;
const MAX_NOTE_LENGTH = 300;

/** What the job remembers about one plan. */
interface Observation {
  readonly epoch: number;
  readonly startedAtMs: number;
  readonly estimate: ProgressEstimate;
  leftBytes: number;
}

export class PlanJob implements Job {
  readonly name = "plan";
  /** It removes only empty pools, and none while a loss is unchecked. */
  readonly deletesData = false;
  readonly isLongRunning = true;
  readonly #context: LeaderJobContext;
  #session: { readonly session: Session; readonly closers: (() => Promise<void>)[] } | undefined;
  #observation: Observation | undefined;
  #published: PlanProgress | undefined | "unknown" = "unknown";
  #durationMs = 0;

  constructor(context: LeaderJobContext) {
    this.#context = context;
  }

  readonly intervalMs = (): number => Math.max(INTERVAL_MS, PAUSE_FACTOR * this.#durationMs);

  async run(signal: AbortSignal): Promise<void> {
    const { client, name } = this.#context;
    const map = this.#context.map();
    const plan = map?.plan;
    if (map === undefined || plan === undefined) return;
    if (plan.state === "done") {
      this.stop();
      return await this.#publish(undefined);
    }
    const startMs = client.clock.nowMs();
    const caller = { role: "admin", author: `${name} plan`, signal } as const;
    const context = new OperationContext(this.#openSession(), caller);
    const progress = { layout: formatTarget(map), isPaused: plan.state === "paused" };
    const observation = this.#observe(plan.epoch);
    try {
      const unfinished = await this.#advance(context, { ...map, plan }, observation);
      const { fraction, label } = observation.estimate;
      const note = unfinished?.waitsFor ? `waiting for ${unfinished.waitsFor}` : label;
      await this.#publish(unfinished && { ...progress, fraction, note: truncate(note) });
      this.#durationMs = client.clock.nowMs() - startMs;
    } catch (error) {
      if (signal.aborted || (isOperationError(error) && error.reason === "MISMATCH")) return;
      const note = truncate(`stopped by an error: ${messageOf(error)}`);
      await this.#publish({ ...progress, fraction: observation.estimate.fraction, note });
      throw error;
    }
  }

  /** Closes the connections. A later run opens new ones. */
  stop(): void {
    for (const close of this.#session?.closers ?? []) close().catch(this.#context.fail);
    this.#session = undefined;
    this.#durationMs = 0;
  }

  /** Returns undefined if the plan is done. */
  async #advance(
    context: OperationContext,
    map: PlannedMap,
    observation: Observation,
  ): Promise<Unfinished | undefined> {
    const { plan } = map;
    const nowMs = context.clock.nowMs();
    if (map.lostPgs.size > 0) return { waitsFor: "kelp check to examine the lost PGs" };
    if (![plan.objectPool, plan.filePool].every((pool) => !pool || map.pools.has(pool)))
      return { waitsFor: "kelp plan --apply to replace a deleted pool" };
    const files = await convertFileSystems(context, map);
    const objects = await measureObjects(context, map);
    const convertedBytes = files.convertedBytes + objects.convertedBytes;
    const leftBytes = files.leftBytes + objects.leftBytes;
    observation.estimate.update(convertedBytes / (convertedBytes + leftBytes) || 0, nowMs);
    const isMoving = leftBytes < observation.leftBytes;
    observation.leftBytes = leftBytes;
    // The search is expensive, and only needed to finish or to explain a standstill.
    if (plan.state === "paused" || isMoving || nowMs < observation.startedAtMs + MIN_DURATION_MS)
      return {};
    const unfinished =
      (await findUnfinishedObjects(context, map)) ??
      files.unfinished ??
      (await retirePools(context, map));
    if (unfinished !== undefined) return unfinished;
    await context.execute({ type: "planStop", epoch: plan.epoch, isDone: true });
    const text = `Objects and files have been converted to ${formatTarget(map)}.`;
    await announce(context.session.client, "capacity", text);
    return undefined;
  }

  #observe(epoch: number): Observation {
    if (this.#observation?.epoch === epoch) return this.#observation;
    const startedAtMs = this.#context.client.clock.nowMs();
    const estimate = new ProgressEstimate(startedAtMs);
    this.#published = "unknown";
    this.#observation = { epoch, startedAtMs, estimate, leftBytes: Number.POSITIVE_INFINITY };
    return this.#observation;
  }

  async #publish(progress: PlanProgress | undefined): Promise<void> {
    if (isDeepStrictEqual(progress, this.#published)) return;
    await writePlanProgress(this.#context.client, progress);
    this.#published = progress;
  }

  #openSession(): Session {
    if (this.#session !== undefined) return this.#session.session;
    const { coordinator, client, keyring, machine, log, name: label } = this.#context;
    const closers: (() => Promise<void>)[] = [];
    const session: Session = {
      ...{ coordinator, client, keyring, machine, log, label },
      // A failed connection must not end the controller. The next run opens another.
      fail: () => this.stop(),
      onClose: (close) => void closers.push(close),
    };
    this.#session = { session, closers };
    return session;
  }
}

function truncate(note: string): string | undefined {
  return note.split("\n")[0]?.slice(0, MAX_NOTE_LENGTH).toWellFormed() || undefined;
}

/**
 * Takes one step for each former pool that a plan has created. Call it only after a search with `map`
 * has found no record that names one (invariant Y3).
 */
async function retirePools(context: OperationContext, map: PlannedMap) {
  const classPools = new Set((await readClasses(context.session.client)).values());
  let unfinished: Unfinished | undefined;
  for (const pool of map.plan.createdPools.keys()) {
    const { name = "", nodelete } = map.poolSettings.get(pool) ?? {};
    if (!isFormerPool(map, pool) || nodelete || classPools.has(name)) continue;
    // The first listing waits for the writes that began before the pool was closed, and the second
    // sees them.
    const isEmpty =
      (await isPoolEmpty(context, map, pool)) && (await isPoolEmpty(context, map, pool));
    if (!isEmpty) unfinished = { waitsFor: `the last objects of pool ${name} to be deleted` };
    else if (isPoolClosed(map, pool)) unfinished ??= await removePool(context, pool, name);
    else {
      await context.execute({ type: "planClosePool", pool });
      unfinished ??= { waitsFor: `pool ${name} to be removed` };
    }
  }
  return unfinished;
}

async function removePool(context: OperationContext, pool: PoolId, name: string) {
  try {
    await context.execute({ type: "planRemovePool", pool });
    return undefined;
  } catch (error) {
    if (!isOperationError(error) || error.reason !== "UNSAFE") throw error;
    return { waitsFor: `all PGs of pool ${name} to report that they are active and empty` };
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
