/**
 * Admission policy for background work, as a pure state machine. It has the role of Ceph's mClock
 * scheduler.
 *
 * Client operations are never delayed. A background work item is admitted if any of these holds:
 *
 * - Clients are idle.
 * - There is credit. Client operations earn credit in proportion to the background share, which is
 *   the capacity that clients leave idle but at least `minShare`.
 * - Background throughput is below `minBytesPerSecond`, which guarantees progress.
 *
 * The OSD's capacity is unknown, so client load is estimated from latency. By Little's law, total
 * operation time divided by elapsed time is the mean number of operations in flight; below 1, it
 * approximates utilization. If background work slows clients down, the load rises and the
 * background share falls.
 *
 * The kinds of background work share by weighted fair queueing. An idle kind accumulates no credit.
 */
import { assert } from "../../cluster/base/assert.ts";

/** Work that restores redundancy has the highest weight. No kind is starved. */
const WEIGHTS = { recovery: 8, backfill: 4, scrub: 1, trim: 1 } as const;
export type BackgroundKind = keyof typeof WEIGHTS;
export const BACKGROUND_KINDS = Object.keys(WEIGHTS) as readonly BackgroundKind[];

/** Fixed cost of an operation (sync, metadata, messages), in bytes. */
export const OPERATION_COST_BYTES = 64 << 10;
/** Time constant of the moving average of client load. */
const LOAD_DECAY_MS = 500;
/** Clients count as idle up to this mean number of operations in flight. */
const IDLE_LOAD = 0.1;
/** Bounds both credit and debt, in bytes. */
const MAX_CREDIT = 4 << 20;
/** An item may be admitted this late without delaying the schedule of later items. */
const MAX_LATENESS_MS = 250;

export interface BackgroundLimits {
  readonly minShare: number;
  readonly minBytesPerSecond: number;
  /** Scrub rate limit, which applies even when clients are idle; 0 for no limit. */
  readonly maxScrubBytesPerSecond: number;
}

interface QueuedItem<Item> {
  readonly item: Item;
  readonly cost: number;
}

interface KindQueue<Item> {
  readonly kind: BackgroundKind;
  readonly waiting: QueuedItem<Item>[];
  /** Admitted cost divided by weight. The queue with the lowest value goes next. */
  virtualTime: number;
  /** The rate limit admits nothing from this queue before this time. */
  notBeforeMs: number;
}

export interface BackgroundState<Item> {
  limits: BackgroundLimits;
  readonly queues: readonly KindQueue<Item>[];
  /** Virtual time of the queue served last. A queue that was empty resumes from here. */
  virtualTime: number;
  /** Client load at `loadUpdatedAtMs`. Capped at 1, so that it decays quickly. */
  load: number;
  loadUpdatedAtMs: number;
  credit: number;
  /** When the minimum bandwidth admits the next item, regardless of client load. */
  nextDueAtMs: number;
}

export type Admission<Item> =
  | { readonly type: "admit"; readonly item: Item }
  /** Nothing can be admitted before `untilMs`, unless client operations earn credit. */
  | { readonly type: "wait"; readonly untilMs: number };

export function createBackground<Item>(
  limits: BackgroundLimits,
  nowMs: number,
): BackgroundState<Item> {
  const queues = BACKGROUND_KINDS.map((kind) => ({
    kind,
    waiting: [],
    virtualTime: 0,
    notBeforeMs: nowMs,
  }));
  return {
    limits,
    queues,
    virtualTime: 0,
    load: 0,
    loadUpdatedAtMs: nowMs,
    credit: 0,
    nextDueAtMs: nowMs,
  };
}

/** Replaces the limits and clears the delays computed from the old ones. */
export function setLimits(
  state: BackgroundState<unknown>,
  limits: BackgroundLimits,
  nowMs: number,
): void {
  state.limits = limits;
  state.nextDueAtMs = Math.min(state.nextDueAtMs, nowMs);
  for (const queue of state.queues) queue.notBeforeMs = Math.min(queue.notBeforeMs, nowMs);
}

/** Updates the load estimate and the credit when a client operation finishes. */
export function recordClientOperation(
  state: BackgroundState<unknown>,
  { bytes, latencyMs }: { readonly bytes: number; readonly latencyMs: number },
  nowMs: number,
): void {
  state.load = Math.min(1, loadAt(state, nowMs) + latencyMs / LOAD_DECAY_MS);
  state.loadUpdatedAtMs = nowMs;
  const share = Math.max(state.limits.minShare, 1 - state.load);
  const earned = share < 1 ? (costOf(bytes) * share) / (1 - share) : MAX_CREDIT;
  state.credit = Math.min(state.credit + earned, MAX_CREDIT);
}

export function enqueueItem<Item>(
  state: BackgroundState<Item>,
  { kind, bytes, item }: { kind: BackgroundKind; bytes: number; item: Item },
): void {
  const queue = queueOf(state, kind);
  if (queue.waiting.length === 0)
    queue.virtualTime = Math.max(queue.virtualTime, state.virtualTime);
  queue.waiting.push({ item, cost: costOf(bytes) });
}

export function cancelItem<Item>(
  state: BackgroundState<Item>,
  { kind, item }: { readonly kind: BackgroundKind; readonly item: Item },
): void {
  const { waiting } = queueOf(state, kind);
  const index = waiting.findIndex((each) => each.item === item);
  if (index >= 0) waiting.splice(index, 1);
}

/** Dequeues the next item or says how long to wait. Returns undefined if all queues are empty. */
export function admitNext<Item>(
  state: BackgroundState<Item>,
  nowMs: number,
): Admission<Item> | undefined {
  const queues = state.queues.filter(({ waiting }) => waiting.length > 0);
  if (queues.length === 0) return undefined;
  const eligible = queues.filter(({ notBeforeMs }) => notBeforeMs <= nowMs);
  const notBeforeMs = Math.min(...queues.map((queue) => queue.notBeforeMs));
  if (eligible.length === 0) return { type: "wait", untilMs: notBeforeMs };
  const isIdle = loadAt(state, nowMs) <= IDLE_LOAD;
  if (!isIdle && state.credit <= 0 && state.nextDueAtMs > nowMs) {
    return { type: "wait", untilMs: Math.min(state.nextDueAtMs, idleAtMs(state)) };
  }
  const queue = eligible.reduce((least, each) =>
    each.virtualTime < least.virtualTime ? each : least,
  );
  const first = queue.waiting.shift();
  assert(first !== undefined, "the selected queue must not be empty");
  account(state, queue, { cost: first.cost, isIdle, nowMs });
  return { type: "admit", item: first.item };
}

/** Charges work that ran without admission, which delays the queued items. */
export function chargeCost(
  state: BackgroundState<unknown>,
  { kind, bytes }: { readonly kind: BackgroundKind; readonly bytes: number },
  nowMs: number,
): void {
  const cost = costOf(bytes);
  const nextDueAtMs = Math.max(state.nextDueAtMs, nowMs) + durationAtMinBandwidth(state, cost);
  const isIdle = loadAt(state, nowMs) <= IDLE_LOAD;
  account(state, queueOf(state, kind), { cost, isIdle, nowMs });
  state.nextDueAtMs = Math.min(nextDueAtMs, nowMs + durationAtMinBandwidth(state, MAX_CREDIT));
}

function account(
  state: BackgroundState<unknown>,
  queue: KindQueue<unknown>,
  { cost, isIdle, nowMs }: { readonly cost: number; readonly isIdle: boolean; nowMs: number },
): void {
  const { maxScrubBytesPerSecond } = state.limits;
  state.virtualTime = queue.virtualTime;
  queue.virtualTime += cost / WEIGHTS[queue.kind];
  if (!isIdle) state.credit = Math.max(state.credit - cost, -MAX_CREDIT);
  // Work admitted ahead of schedule does not accumulate delay for later items.
  const plannedAtMs = Math.min(nowMs, Math.max(state.nextDueAtMs, nowMs - MAX_LATENESS_MS));
  state.nextDueAtMs = plannedAtMs + durationAtMinBandwidth(state, cost);
  if (queue.kind === "scrub" && maxScrubBytesPerSecond > 0) {
    const notBeforeMs = Math.max(queue.notBeforeMs, nowMs - MAX_LATENESS_MS);
    queue.notBeforeMs = notBeforeMs + (1000 * cost) / maxScrubBytesPerSecond;
  }
}

/** Time needed for `cost` at the minimum bandwidth. */
function durationAtMinBandwidth({ limits }: BackgroundState<unknown>, cost: number): number {
  return (1000 * cost) / limits.minBytesPerSecond;
}

function costOf(bytes: number): number {
  return bytes + OPERATION_COST_BYTES;
}

function queueOf<Item>(state: BackgroundState<Item>, kind: BackgroundKind): KindQueue<Item> {
  const queue = state.queues.find((each) => each.kind === kind);
  assert(queue !== undefined, `a queue must exist for ${kind}`);
  return queue;
}

function loadAt({ load, loadUpdatedAtMs }: BackgroundState<unknown>, nowMs: number): number {
  return load * Math.exp((loadUpdatedAtMs - nowMs) / LOAD_DECAY_MS);
}

/** When clients count as idle if they do nothing more. */
function idleAtMs({ load, loadUpdatedAtMs }: BackgroundState<unknown>): number {
  return loadUpdatedAtMs + LOAD_DECAY_MS * Math.log(load / IDLE_LOAD);
}
