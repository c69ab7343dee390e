/** Runs the steps of a plan by calling the functions of .ci/stages.sh. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { assertDefined } from "../../cluster/base/assert.ts";
import { saveMeasurement } from "./durations.ts";
import type { Step } from "./plan.ts";
import { listResults, type Result, selectResults, TIMED_OUT } from "./results.ts";

export const OUT = ".ci/out";
/** A step hangs if it exceeds both this time and this multiple of its estimate. */
const HANG_SECONDS = 25 * 60;
const HANG_FACTOR = 5;
const CLEANUP_MS = 10_000;
const CLEANUP_POLL_MS = 100;

export interface RunOptions {
  readonly isFull: boolean;
  /** A directory for the stages' downloads. */
  readonly scratch: string;
  /** A step that is still running at this age of the run fails. */
  readonly maxRunSeconds: number;
  readonly signal: AbortSignal;
  elapsedSeconds(): number;
  onStart(step: Step): void;
}

export interface FinishedStep {
  readonly step: Step;
  readonly seconds: number;
  readonly results: readonly Result[];
}

/** Continues after a failed step, unless it is the build. */
export async function runPlan(plan: readonly Step[], options: RunOptions): Promise<FinishedStep[]> {
  const finished: FinishedStep[] = [];
  for (const step of plan) {
    const startSeconds = options.elapsedSeconds();
    options.onStart(step);
    const isLong = step.stage.isLong ?? options.isFull;
    const report = `${OUT}/${finished.length}-${step.stage.name}.vitest.json`;
    const variables = { REPORT: report, KELP_LONG: isLong ? "1" : undefined };
    const status = await callStage(step, variables, options);
    const seconds = options.elapsedSeconds() - startSeconds;
    if (options.signal.aborted) {
      finished.push({ step, seconds, results: [{ outcome: "failed", name: "interrupted" }] });
      break;
    }
    const reportText = existsSync(report) ? readFileSync(report, "utf8") : undefined;
    const results = listResults(step, status, reportText);
    finished.push({ step, seconds, results });
    const hasFailed = selectResults(results, "failed").length > 0;
    if (hasFailed && step.stage.name === "build") break;
    // DurationReporter measures the test files that share a step.
    if (status === 0 && !hasFailed && step.stage.workers === undefined)
      for (const { name } of step.suites) saveMeasurement(name, isLong, seconds);
  }
  return finished;
}

/** Returns the exit status. timeout(1) gives the stage its own process group. */
async function callStage(
  step: Step,
  variables: NodeJS.ProcessEnv,
  options: RunOptions,
): Promise<number> {
  const limit = Math.min(
    Math.max(HANG_SECONDS, HANG_FACTOR * step.seconds),
    options.maxRunSeconds - options.elapsedSeconds(),
  );
  if (limit <= 0) return TIMED_OUT;
  const shell = ["bash", "-euo", "pipefail", "-c", 'source .ci/stages.sh; "stage_$0" "$@"'];
  const args = [step.stage.name, ...step.suites.flatMap((suite) => suite.args)];
  const child = spawn("timeout", ["--kill-after=10", `${limit}`, ...shell, ...args], {
    stdio: ["ignore", "inherit", "inherit"],
    env: { ...process.env, ...variables, SCRATCH: options.scratch, IS_FULL: `${options.isFull}` },
  });
  const interrupt = () => child.kill();
  options.signal.addEventListener("abort", interrupt);
  const [status] = await once(child, "exit");
  options.signal.removeEventListener("abort", interrupt);
  await endProcessGroup(assertDefined(child.pid, "the stage's process"));
  return status ?? 1;
}

/** Processes that a stage leaves behind would slow down the next one. */
async function endProcessGroup(leader: number): Promise<void> {
  try {
    process.kill(-leader, "SIGTERM");
    for (let waitedMs = 0; waitedMs < CLEANUP_MS; waitedMs += CLEANUP_POLL_MS) {
      await delay(CLEANUP_POLL_MS);
      process.kill(-leader, 0);
    }
    process.kill(-leader, "SIGKILL");
  } catch {
    // The group has no more processes.
  }
}
