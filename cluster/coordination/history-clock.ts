/**
 * Decides which history has expired, without trusting a wall clock (invariant H1).
 *
 * The active controller counts the cluster's running time with its monotonic clock, and records each
 * step of the wall clock. The horizon of a period is the earliest wall time that the clock has shown
 * during that much running time, so any earlier timestamp is older than the period. Downtime cannot
 * be told from a step, and does not count.
 */
import { usageError } from "../base/operation-error.ts";
import { DAY_MS } from "../base/units.ts";
import type { Job } from "../jobs/job-runner.ts";
import { encode, list, record, type TypeOf, tryDecode, u53 } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { withRetries } from "../zookeeper/recipe/retry.ts";
import { readNode, updateNode } from "../zookeeper/recipe/update-node.ts";
import { HISTORY_CLOCK_PATH } from "./paths.ts";

const MIN_PERIOD_MS = 30_000;
const MAX_PERIOD_MS = 3_650 * DAY_MS;
const TICK_MS = 5_000;
const SAVE_INTERVAL_MS = 30_000;
const MAX_DRIFT_MS = 1_000;
const MAX_STEPS = 256;

const reading = record({ runningMs: u53, wallMs: u53 });
const clockRecord = versioned(
  1,
  record({ runningMs: u53, steps: list(reading, { max: MAX_STEPS }) }),
);
export type HistoryClock = TypeOf<typeof clockRecord>;

export const NEW_CLOCK: HistoryClock = { runningMs: 0, steps: [] };

/** A period of 0 turns history off. */
export function isValidPeriod(periodMs: number): boolean {
  const isInRange = periodMs >= MIN_PERIOD_MS && periodMs <= MAX_PERIOD_MS;
  return periodMs === 0 || (isInRange && Number.isInteger(periodMs));
}

export function checkHistoryPeriod(periodMs: number): void {
  if (isValidPeriod(periodMs)) return;
  throw usageError("invalid history period: use a duration from 30s to 3650d, or off");
}

/** A missing or damaged record starts the count again, which only delays expiry. */
export async function readHistoryClock(client: ZooKeeperClient): Promise<HistoryClock> {
  const node = await withRetries(client, () => readNode(client, HISTORY_CLOCK_PATH));
  return (node && tryDecode(clockRecord, node.data)) ?? NEW_CLOCK;
}

/** Timestamps before the returned time are older than `periodMs`. */
export function findHorizon({ runningMs, steps }: HistoryClock, periodMs: number): number {
  const startMs = runningMs - periodMs;
  const first = steps.findLast((step) => step.runningMs <= startMs);
  if (first === undefined) return 0;
  const later = steps.filter((step) => step.runningMs > startMs);
  return Math.min(wallTimeAt(first, startMs), ...later.map(({ wallMs }) => wallMs));
}

export function advanceClock(clock: HistoryClock, elapsedMs: number, wallMs: number): HistoryClock {
  const runningMs = clock.runningMs + elapsedMs;
  const last = clock.steps.at(-1);
  if (last !== undefined && Math.abs(wallTimeAt(last, runningMs) - wallMs) <= MAX_DRIFT_MS)
    return { runningMs, steps: clock.steps };
  // The step can have happened at any time since the last reading.
  const earliest = { runningMs, wallMs: Math.max(0, wallMs - elapsedMs) };
  const steps = [...clock.steps, earliest, { runningMs, wallMs }];
  // Beyond MAX_STEPS, the oldest steps merge into one that never shows a later time than they did.
  const [oldest = earliest, ...merged] = steps.splice(0, Math.max(0, steps.length - MAX_STEPS) + 1);
  const lowestMs = Math.min(
    oldest.wallMs,
    ...merged.map((step) => wallTimeAt(step, oldest.runningMs)),
  );
  // A wall time cannot be negative, so the merged step then starts later.
  const delayMs = Math.max(0, -lowestMs);
  const first = { runningMs: oldest.runningMs + delayMs, wallMs: lowestMs + delayMs };
  return { runningMs, steps: [first, ...steps] };
}

function wallTimeAt(step: TypeOf<typeof reading>, runningMs: number): number {
  return step.wallMs + runningMs - step.runningMs;
}

/** Creates the job for one term of a controller. */
export function createHistoryClockJob(client: ZooKeeperClient): Job {
  let state: HistoryClock | undefined;
  let saved: HistoryClock | undefined;
  let lastMs: number | undefined;
  const run = async (): Promise<void> => {
    state ??= await readHistoryClock(client);
    const nowMs = Math.floor(client.clock.nowMs());
    const next = advanceClock(state, nowMs - (lastMs ?? nowMs), Math.floor(client.clock.wallMs()));
    [state, lastMs] = [next, nowMs];
    if (saved?.steps === next.steps && next.runningMs - saved.runningMs < SAVE_INTERVAL_MS) return;
    await updateNode(client, HISTORY_CLOCK_PATH, () => encode(clockRecord, next));
    saved = next;
  };
  return { name: "history clock", deletesData: false, intervalMs: TICK_MS, run };
}
