/**
 * Groups suites into steps. Steps run one at a time, so Chromium and the guests that time a failover
 * never share the machine with another stage. Chromium aborts requests when a test adds a network
 * interface.
 */
import type { Stage, Suite } from "./suites.ts";

/** One call of a stage's function. */
export interface Step {
  readonly stage: Stage;
  readonly suites: readonly Suite[];
  readonly seconds: number;
}

/** Every plan starts with the build. The estimate includes `npm ci`. */
const BUILD: Step = { stage: { name: "build", run: "ci" }, suites: [], seconds: 45 };

export function sumSeconds(items: readonly { readonly seconds: number }[]): number {
  return items.reduce((sum, { seconds }) => sum + seconds, 0);
}

function createStep(stage: Stage, suites: readonly Suite[]): Step {
  const { workers = 1, setupSeconds = 0 } = stage;
  const busySeconds = Math.max(
    sumSeconds(suites) / workers,
    ...suites.map(({ seconds }) => seconds),
  );
  return { stage, suites, seconds: setupSeconds + busySeconds };
}

export function planSteps(suites: readonly Suite[]): Step[] {
  const steps = [...new Set(suites.map(({ stage }) => stage))].flatMap((stage) => {
    const own = suites.filter((suite) => suite.stage === stage);
    const groups = stage.workers === undefined ? own.map((suite) => [suite]) : [own];
    return groups.map((group) => createStep(stage, group));
  });
  return [BUILD, ...steps];
}
