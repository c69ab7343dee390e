/**
 * Progress events for recovery and rebalancing (Ceph's mgr progress module). Work is measured in
 * degraded and misplaced replicas.
 *
 * An epoch that can move data opens an event. When a PG first reports work, it is assigned to the
 * newest event opened at or before the epoch of that report, and stays there until its work is
 * done. Concurrent events are thus tracked separately. Completed work never decreases; growth of
 * the total is reported separately.
 */
import { assert } from "../../cluster/base/assert.ts";
import type { Epoch, OsdId, PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { MAX_PROGRESS_EVENTS, type ProgressEvent } from "../../cluster/message/query.ts";
import { countPgsInState, type PgSummary, type RemainingWork } from "./pg-stats.ts";

const SAMPLE_MS = 1_000;
/** Time constant of the rate's moving average. PGs finish in bursts. */
const SMOOTHING_MS = 15_000;
/** After a stall of this length, the rate estimate starts over. */
const STALL_MS = 30_000;
/** No estimate is given until there has been progress for this long. */
export const ETA_AFTER_MS = 3_000;
const MAX_ETA_MS = 365 * 24 * 3_600_000;

/** The total, remaining work and rate of one progress event, from which its end is estimated. */
export interface Tracker {
  readonly startedAtMs: number;
  total: number;
  remaining: number;
  /** How much `total` has grown because more work was discovered after the initial estimate. */
  grown: number;
  perSecond: number;
  /**
   * The times of the first and the latest progress. Undefined during the initial wait for peering,
   * and after a stall.
   */
  activePeriod: { readonly startedAtMs: number; lastProgressAtMs: number } | undefined;
  sampledAtMs: number;
  doneAtLastSample: number;
  /**
   * When the remaining work reached 0. Undefined while work remains, or if there has been none yet.
   */
  finishedAtMs: number | undefined;
}

export function createTracker(nowMs: number): Tracker {
  return {
    startedAtMs: nowMs,
    total: 0,
    remaining: 0,
    grown: 0,
    perSecond: 0,
    activePeriod: undefined,
    sampledAtMs: nowMs,
    doneAtLastSample: 0,
    finishedAtMs: undefined,
  };
}

/**
 * Adds `change` to the remaining work. Work found before any progress is part of the initial total,
 * unless `isGrowth` is set.
 */
export function changeRemaining(
  tracker: Tracker,
  change: number,
  { isGrowth }: { readonly isGrowth: boolean },
  nowMs: number,
): void {
  if (change > 0) {
    if (isGrowth || tracker.total > tracker.remaining) tracker.grown += change;
    tracker.total += change;
  }
  // Absurdly large reports can make the sums inexact, so clamp instead of asserting.
  tracker.remaining = Math.max(0, tracker.remaining + change);
  if (tracker.remaining > 0) tracker.finishedAtMs = undefined;
  else if (tracker.total > 0) tracker.finishedAtMs ??= nowMs;
}

/** Call this on every tick. */
export function sampleTracker(tracker: Tracker, nowMs: number): void {
  const elapsedMs = nowMs - tracker.sampledAtMs;
  if (elapsedMs < SAMPLE_MS) return;
  const done = tracker.total - tracker.remaining;
  if (done > tracker.doneAtLastSample) {
    tracker.activePeriod ??= { startedAtMs: tracker.sampledAtMs, lastProgressAtMs: nowMs };
    tracker.activePeriod.lastProgressAtMs = nowMs;
  } else if (
    tracker.activePeriod !== undefined &&
    nowMs - tracker.activePeriod.lastProgressAtMs >= STALL_MS
  ) {
    tracker.activePeriod = undefined;
    tracker.perSecond = 0;
  }
  if (tracker.activePeriod !== undefined) {
    const latest = ((done - tracker.doneAtLastSample) * 1000) / elapsedMs;
    tracker.perSecond += smoothingWeight(elapsedMs) * (latest - tracker.perSecond);
  }
  tracker.sampledAtMs = nowMs;
  tracker.doneAtLastSample = done;
}

export function trackerStatus(
  tracker: Tracker,
): Pick<ProgressEvent, "done" | "total" | "grown" | "fraction" | "perSecond" | "etaMs"> {
  const { activePeriod, sampledAtMs, total, remaining, grown } = tracker;
  const done = total - remaining;
  // Correct the bias of a moving average that starts at 0.
  const progressDurationMs =
    activePeriod === undefined ? 0 : sampledAtMs - activePeriod.startedAtMs;
  const weight = smoothingWeight(progressDurationMs);
  const perSecond = weight > 0 ? tracker.perSecond / weight : 0;
  const hasEstimate = remaining > 0 && progressDurationMs >= ETA_AFTER_MS && perSecond > 0;
  const etaMs = hasEstimate ? Math.round((1000 * remaining) / perSecond) : undefined;
  return {
    done,
    total,
    grown,
    fraction: total === 0 ? 0 : done / total,
    perSecond,
    etaMs: etaMs === undefined || etaMs > MAX_ETA_MS ? undefined : etaMs,
  };
}

function smoothingWeight(elapsedMs: number): number {
  return 1 - Math.exp(-elapsedMs / SMOOTHING_MS);
}

const MAX_NAMED_OSDS = 3;

export interface Cause {
  /** Undefined if the resulting work is blocked, so there is no progress to show. */
  readonly title: string | undefined;
}

/**
 * Describes the data movement that an epoch causes, or returns undefined if there is none. If the
 * epoch only marks an OSD down, the title is undefined: no data moves until the OSD returns or is
 * marked out.
 */
export function findCause(before: OsdMap, after: OsdMap): Cause | undefined {
  if (before === after) return undefined;
  const changes = [...reweightChanges(before, after), ...poolChanges(before, after)];
  // Creating the first CRUSH map moves no data.
  if (before.crush !== after.crush && before.crush.buckets.length > 0) {
    changes.push("CRUSH map changed");
  }
  if (changes.length > 0) return { title: `Rebalancing: ${changes.join(", ")}` };
  // A split copies upmaps to the children, which moves no data.
  if (before.pools !== after.pools && !marksAnyOsdDown(before, after)) return undefined;
  if (before.pgUpmap !== after.pgUpmap || before.pgUpmapItems !== after.pgUpmapItems) {
    return { title: "Balancing with upmaps" };
  }
  return marksAnyOsdDown(before, after) ? { title: undefined } : undefined;
}

function marksAnyOsdDown(before: OsdMap, after: OsdMap): boolean {
  if (before.osds === after.osds) return false;
  for (const [osd, { up }] of before.osds) if (up && after.osds.get(osd)?.up !== true) return true;
  return false;
}

function* reweightChanges(before: OsdMap, after: OsdMap): Generator<string> {
  if (before.reweights === after.reweights) return;
  const out: OsdId[] = [];
  const markedIn: OsdId[] = [];
  const reweighted: OsdId[] = [];
  for (const [osd, { weight }] of after.reweights) {
    const previous = before.reweights.get(osd)?.weight ?? 0;
    if (previous === weight) continue;
    if (weight === 0) out.push(osd);
    else if (previous === 0) markedIn.push(osd);
    else reweighted.push(osd);
  }
  for (const [osd, { weight }] of before.reweights) {
    if (weight > 0 && !after.reweights.has(osd)) out.push(osd);
  }
  if (out.length > 0) yield `${formatOsds(out)} marked out`;
  if (markedIn.length > 0) yield `${formatOsds(markedIn)} marked in`;
  if (reweighted.length > 0) yield `${formatOsds(reweighted)} reweighted`;
}

function* poolChanges(before: OsdMap, after: OsdMap): Generator<string> {
  if (before.poolSettings === after.poolSettings && before.pools === after.pools) return;
  for (const [id, settings] of after.poolSettings) {
    const previous = before.poolSettings.get(id);
    const { name, size, rule } = settings;
    if (previous === undefined) continue;
    if (previous.size !== size) yield `pool '${name}' resized to ${size}`;
    else if (previous.rule !== rule) yield `pool '${name}' changed its CRUSH rule`;
    else if (before.pools.get(id)?.pgpNum !== after.pools.get(id)?.pgpNum) {
      yield `pool '${name}' changed its PG count`;
    }
  }
}

function formatOsds(osds: readonly OsdId[]): string {
  const names = osds.slice(0, MAX_NAMED_OSDS).map((osd) => `osd.${osd}`);
  const more = osds.length - names.length;
  return more > 0 ? `${names.join(", ")} and ${more} more` : names.join(", ");
}

/** An event is dropped if no PG reports work for it within this time. */
export const OPEN_TIMEOUT_MS = 600_000;
/**
 * An event finishes only after it has had no remaining work for this long, because more work may
 * still be reported.
 */
export const FINISH_DELAY_MS = 5_000;
export const FINISHED_KEPT_MS = 3_600_000;
export const MAX_FINISHED_EVENTS = 32;
export const MAX_ACTIVE_EVENTS = 64;

export const GLOBAL_TITLE = "Global Recovery Event";

/** The internal state of an active progress event. */
interface Task {
  readonly id: number;
  /** The epoch that opened the task. */
  readonly epoch: Epoch;
  /**
   * Undefined for a hidden task. A hidden task collects the PGs that are degraded by a down OSD, so
   * that they do not count toward another event.
   */
  readonly title: string | undefined;
  readonly tracker: Tracker;
}

interface PgWork {
  readonly task: Task;
  readonly replicaCount: number;
}

interface FinishedEvent {
  readonly event: ProgressEvent;
  readonly startedAtMs: number;
  readonly finishedAtMs: number;
}

export interface Progress {
  readonly tasks: Task[];
  /** The outstanding work of each PG that belongs to a task. */
  readonly work: Map<PoolId, Map<number, PgWork>>;
  /** The global event, which counts all unclean PGs. */
  global: { readonly id: number; readonly tracker: Tracker } | undefined;
  finished: FinishedEvent[];
  nextId: number;
}

export function createProgress(): Progress {
  return { tasks: [], work: new Map(), global: undefined, finished: [], nextId: 1 };
}

export interface MapTransition {
  readonly before: OsdMap;
  readonly after: OsdMap;
}

/** Must be called with every published map and its predecessor. */
export function syncProgress(
  progress: Progress,
  { before, after }: MapTransition,
  nowMs: number,
): void {
  if (before.pools !== after.pools) dropDeletedPgs(progress, after, nowMs);
  const cause = findCause(before, after);
  if (cause === undefined) return;
  const { title } = cause;
  const tracker = createTracker(nowMs);
  const last = progress.tasks.at(-1);
  if (title === undefined && last !== undefined && last.title === undefined) {
    // Consecutive hidden tasks are merged, keeping the first epoch.
    progress.tasks.splice(-1, 1, { ...last, tracker });
    return;
  }
  // The steps that move a split pool form one event.
  if (before.pools !== after.pools && title === last?.title) return;
  if (progress.tasks.length >= MAX_ACTIVE_EVENTS) evictTask(progress);
  progress.tasks.push({ id: progress.nextId++, epoch: after.epoch, title, tracker });
}

/** Updates the remaining work of each event from the result of `recordPgStats`. */
export function updateRemainingWork(
  progress: Progress,
  reports: readonly RemainingWork[],
  nowMs: number,
): void {
  for (const { pg, epoch, replicaCount } of reports) {
    const previous = progress.work.get(pg.pool)?.get(pg.seed);
    const task =
      previous?.task ?? (replicaCount > 0 ? findOpenTask(progress, epoch, nowMs) : undefined);
    if (task === undefined) continue;
    const change = replicaCount - (previous?.replicaCount ?? 0);
    changeRemaining(task.tracker, change, { isGrowth: previous !== undefined }, nowMs);
    const work = progress.work.get(pg.pool) ?? new Map<number, PgWork>();
    progress.work.set(pg.pool, work);
    if (replicaCount > 0) work.set(pg.seed, { task, replicaCount });
    else work.delete(pg.seed);
    if (work.size === 0) progress.work.delete(pg.pool);
  }
}

export function tickProgress(progress: Progress, summary: PgSummary, nowMs: number): void {
  updateGlobal(progress, summary, nowMs);
  for (const task of [...progress.tasks]) {
    const { tracker, id, title = "" } = task;
    sampleTracker(tracker, nowMs);
    // Keep a hidden task while an older event is open. Otherwise its PGs would be attributed to the
    // older event.
    const mustKeepHidden = task.title === undefined && task !== progress.tasks[0];
    const shouldRemove =
      tracker.total === 0
        ? !mustKeepHidden && nowMs - tracker.startedAtMs >= OPEN_TIMEOUT_MS
        : finishIfIdle(
            progress,
            eventOf({ id, title, unit: "copies" }, tracker, nowMs),
            tracker,
            nowMs,
          );
    if (shouldRemove) progress.tasks.splice(progress.tasks.indexOf(task), 1);
  }
  const isRecent = ({ finishedAtMs }: FinishedEvent): boolean =>
    nowMs - finishedAtMs < FINISHED_KEPT_MS;
  if (!progress.finished.every(isRecent)) progress.finished = progress.finished.filter(isRecent);
}

/** Active events, oldest first, followed by finished events, newest first. */
export function listProgressEvents(progress: Progress, nowMs: number): ProgressEvent[] {
  const events = progress.tasks.flatMap(({ id, title, tracker }) =>
    title === undefined || tracker.total === 0
      ? []
      : [eventOf({ id, title, unit: "copies" }, tracker, nowMs)],
  );
  const { global } = progress;
  if (global !== undefined) events.push(globalEvent(global, nowMs));
  for (const { event, startedAtMs, finishedAtMs } of progress.finished.toReversed()) {
    const finishedAgoMs = ago(finishedAtMs, nowMs);
    events.push({ ...event, startedAgoMs: ago(startedAtMs, nowMs), finishedAgoMs });
  }
  assert(
    events.length <= MAX_PROGRESS_EVENTS,
    "progress events must not exceed MAX_PROGRESS_EVENTS",
  );
  return events;
}

function findOpenTask(progress: Progress, epoch: number, nowMs: number): Task | undefined {
  const task = progress.tasks.findLast((candidate) => candidate.epoch <= epoch);
  if (task?.title === undefined) return undefined;
  const { tracker } = task;
  // Work that starts this late has some other cause.
  const isOpen = tracker.remaining > 0 || nowMs - tracker.startedAtMs < OPEN_TIMEOUT_MS;
  return isOpen ? task : undefined;
}

function updateGlobal(progress: Progress, summary: PgSummary, nowMs: number): void {
  // Right after an election most PGs are unknown, which is not a recovery.
  if (summary.unreportedCount > 0) return;
  const unclean = summary.pgCount - countPgsInState(summary, "clean");
  if (progress.global === undefined) {
    if (unclean === 0) return;
    progress.global = { id: progress.nextId++, tracker: createTracker(nowMs) };
  }
  const { global } = progress;
  const { tracker } = global;
  const isGrowth = tracker.total > 0;
  changeRemaining(tracker, unclean - tracker.remaining, { isGrowth }, nowMs);
  sampleTracker(tracker, nowMs);
  if (finishIfIdle(progress, globalEvent(global, nowMs), tracker, nowMs))
    progress.global = undefined;
}

function globalEvent(
  { id, tracker }: { readonly id: number; readonly tracker: Tracker },
  nowMs: number,
): ProgressEvent {
  return eventOf({ id, title: GLOBAL_TITLE, unit: "pgs" }, tracker, nowMs);
}

interface EventHeader {
  readonly id: number;
  readonly title: string;
  readonly unit: ProgressEvent["unit"];
}

function eventOf({ id, title, unit }: EventHeader, tracker: Tracker, nowMs: number): ProgressEvent {
  return {
    id: `${id}`,
    title,
    startedAgoMs: ago(tracker.startedAtMs, nowMs),
    finishedAgoMs: undefined,
    unit,
    ...trackerStatus(tracker),
  };
}

function ago(thenMs: number, nowMs: number): number {
  return Math.max(0, Math.round(nowMs - thenMs));
}

/**
 * Moves the event to the finished list, and returns true, once it has been idle for
 * FINISH_DELAY_MS.
 */
function finishIfIdle(
  progress: Progress,
  event: ProgressEvent,
  tracker: Tracker,
  nowMs: number,
): boolean {
  const { finishedAtMs, startedAtMs } = tracker;
  if (finishedAtMs === undefined || nowMs - finishedAtMs < FINISH_DELAY_MS) return false;
  progress.finished.push({ event, startedAtMs, finishedAtMs });
  if (progress.finished.length > MAX_FINISHED_EVENTS) progress.finished.shift();
  return true;
}

function dropDeletedPgs(progress: Progress, { pools }: OsdMap, nowMs: number): void {
  for (const [pool, work] of progress.work) {
    const pgNum = pools.get(pool)?.pgNum ?? 0;
    for (const [seed, { task, replicaCount }] of work) {
      if (seed < pgNum) continue;
      changeRemaining(task.tracker, -replicaCount, { isGrowth: false }, nowMs);
      work.delete(seed);
    }
    if (work.size === 0) progress.work.delete(pool);
  }
}

/** Evicts a task without work if there is one, or else the oldest. */
function evictTask(progress: Progress): void {
  const found = progress.tasks.findIndex(({ tracker }) => tracker.total === 0);
  const [task] = progress.tasks.splice(Math.max(0, found), 1);
  for (const [pool, work] of progress.work) {
    for (const [seed, previous] of work) if (previous.task === task) work.delete(seed);
    if (work.size === 0) progress.work.delete(pool);
  }
}
