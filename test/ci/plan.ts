/**
 * Orders suites into batches. A plan depends only on the checkout. The clock decides which of its
 * batches start, but never changes their order.
 *
 * Batches run one at a time, so Chromium and the guests that time a failover never share the machine
 * with another stage. Chromium aborts requests when a test adds a network interface.
 */
import { hash } from "node:crypto";
import { assertDefined } from "../../cluster/base/assert.ts";
import type { Stage, Suite } from "./suites.ts";

/** Only the gate and the first batch of the rotation may start after this. */
export const DEADLINE_SECONDS = 30 * 60;
/** A run ends by this time if the estimates hold. */
export const TARGET_SECONDS = 40 * 60;
/** A run ends by this time, even if its last batch takes SLOWDOWN times its estimate. */
export const END_SECONDS = 70 * 60;
export const SLOWDOWN = 2;
/** The changed suites' share of the time between the gate and the deadline. */
const MAX_CHANGED_SECONDS = 12 * 60;
/** Larger batches waste less time on setup and idle workers, but overrun the deadline further. */
const BATCH_SECONDS = 5 * 60;

/** One call of a stage's function. */
export interface Batch {
  readonly stage: Stage;
  readonly suites: readonly Suite[];
  readonly seconds: number;
}

export interface Step extends Batch {
  readonly reason: "gate" | "changed" | "rotation" | "requested";
  /** The step is left out if the run is older than this when its turn comes. */
  readonly latestStartSeconds: number;
}

/** Every plan starts with the build. The estimate includes `npm ci`. */
const BUILD = toStep({ stage: { name: "build" }, suites: [], seconds: 45 }, "gate");

export function sumSeconds(items: readonly { readonly seconds: number }[]): number {
  return items.reduce((sum, { seconds }) => sum + seconds, 0);
}

const longestFirst = (a: Suite | Batch, b: Suite | Batch): number => b.seconds - a.seconds;

function createBatch(stage: Stage, suites: readonly Suite[]): Batch {
  const { workers = 1, setupSeconds = 0 } = stage;
  const busySeconds = Math.max(
    sumSeconds(suites) / workers,
    ...suites.map(({ seconds }) => seconds),
  );
  return { stage, suites, seconds: setupSeconds + busySeconds };
}

/** Puts suites of similar length together, so that a batch's workers finish at about the same time. */
function formBatches(suites: readonly Suite[]): Batch[] {
  return [...new Set(suites.map(({ stage }) => stage))].flatMap((stage) => {
    const { workers = 0 } = stage;
    const hasRoom = (group: readonly Suite[], suite: Suite) =>
      group.length < workers || sumSeconds(group) + suite.seconds <= workers * BATCH_SECONDS;
    const groups: Suite[][] = [];
    for (const suite of suites.filter((each) => each.stage === stage).sort(longestFirst)) {
      const last = groups.at(-1);
      if (last !== undefined && hasRoom(last, suite)) last.push(suite);
      else groups.push([suite]);
    }
    return groups.map((group) => createBatch(stage, group));
  });
}

/**
 * Arranges the batches in a fixed ring that mixes the stages, and starts at the revision's hash. A
 * commit count or a date would skip some batches forever if pushes had a regular size or interval.
 */
function rotate(batches: readonly Batch[], revision: string): Batch[] {
  const toNumber = (text = "") => Number.parseInt(hash("sha256", text).slice(0, 12), 16);
  const ring = batches
    .map((batch) => ({ batch, position: toNumber(batch.suites[0]?.name) }))
    .sort((a, b) => a.position - b.position)
    .map(({ batch }) => batch);
  const start = toNumber(revision) % ring.length;
  return [...ring.slice(start), ...ring.slice(0, start)];
}

/** A suite that would be too late to start must not take the budget of the others. */
function takeWithinBudget(
  ranked: readonly Suite[],
  planWith: (batches: Batch[]) => Step[],
): Suite[] {
  const taken: Suite[] = [];
  for (const suite of ranked) {
    const batches = formBatches([...taken, suite]);
    if (sumSeconds(batches) > MAX_CHANGED_SECONDS) continue;
    const plan = planWith(batches);
    if (predictSteps(plan).length === plan.length) taken.push(suite);
  }
  return taken;
}

function findLatestStart({ seconds }: Batch, endSeconds = END_SECONDS): number {
  return Math.min(DEADLINE_SECONDS, endSeconds - SLOWDOWN * seconds);
}

function findLatestStartOnTarget(batch: Batch): number {
  return Math.min(findLatestStart(batch), TARGET_SECONDS - batch.seconds);
}

function toStep(batch: Batch, reason: Step["reason"], latestStartSeconds = Infinity): Step {
  return { ...batch, reason, latestStartSeconds };
}

/**
 * Plans the default run. `changed` is ordered by relevance. The first batch of the rotation does not
 * depend on it, and changed suites must end in time for that batch, so no change can starve a suite.
 */
export function planDefaultRun(
  suites: readonly Suite[],
  changed: readonly Suite[],
  revision: string,
): Step[] {
  const gate = suites.filter(({ stage }) => stage.isGate);
  const ring = rotate(formBatches(suites.filter(({ stage }) => !stage.isGate)), revision);
  const canStart = (batch: Batch) => findLatestStart(batch) > 0;
  const turn = assertDefined(ring.find(canStart), "a suite outside the gate");
  const gateSteps = [BUILD, ...formBatches(gate).map((batch) => toStep(batch, "gate"))];
  const planWith = (batches: Batch[]) => [
    ...gateSteps,
    ...batches.map((batch) =>
      toStep(batch, "changed", findLatestStart(batch, findLatestStartOnTarget(turn))),
    ),
  ];
  const chosen = takeWithinBudget(
    changed.filter((suite) => !suite.stage.isGate && !turn.suites.includes(suite)),
    planWith,
  );
  const rotation = ring
    .map((batch) =>
      createBatch(
        batch.stage,
        batch.suites.filter((suite) => !chosen.includes(suite)),
      ),
    )
    .filter((batch) => batch.suites.length > 0);
  return [
    ...planWith(formBatches(chosen)),
    // On a slow machine, the first batch of the rotation matters more than the deadline.
    ...rotation.map((batch) =>
      toStep(
        batch,
        "rotation",
        batch.suites[0] === turn.suites[0]
          ? END_SECONDS - SLOWDOWN * batch.seconds
          : findLatestStartOnTarget(batch),
      ),
    ),
  ];
}

/** Divides the suites into `count` plans of similar length, which have no deadline. */
export function planShards(suites: readonly Suite[], count: number): Step[][] {
  const steps = formBatches(suites).map((batch) => toStep(batch, "requested"));
  const shards = Array.from({ length: count }, (): Step[] => []);
  for (const step of steps.toSorted(longestFirst))
    shards.reduce((a, b) => (sumSeconds(b) < sumSeconds(a) ? b : a)).push(step);
  return shards.map((shard) => [BUILD, ...steps.filter((step) => shard.includes(step))]);
}

/** Returns the steps that start if each takes `slowdown` times its estimate. */
export function predictSteps(plan: readonly Step[], slowdown = 1): Step[] {
  const started: Step[] = [];
  for (const step of plan) {
    if (slowdown * sumSeconds(started) <= step.latestStartSeconds) started.push(step);
  }
  return started;
}
