/** The command line of .ci/run. See docs/internals/testing.md. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { MEASUREMENTS, refreshDurations } from "./durations.ts";
import { readInventory } from "./inventory.ts";
import { formatFinishedStep, formatStep, formatTotals } from "./output.ts";
import { planSteps, type Step, sumSeconds } from "./plan.ts";
import { selectResults } from "./results.ts";
import { type FinishedStep, OUT, runPlan } from "./runner.ts";
import { listSuites, selectSuites } from "./suites.ts";

const USAGE = `usage: .ci/run [plan] [full] [release | STAGE | SUITE]...
       .ci/run record`;
/** Ends a CI run in which several steps hang. */
const MAX_CI_RUN_SECONDS = 87 * 60;
/** The time that .ci/run spent before it started this process. */
const { BOOTSTRAP_SECONDS = 0 } = process.env;

const elapsedSeconds = (): number => Number(BOOTSTRAP_SECONDS) + process.uptime();
const print = (...lines: string[]): void => void process.stdout.write(`${lines.join("\n")}\n`);

async function execute(
  plan: readonly Step[],
  isFull: boolean,
  maxRunSeconds: number,
): Promise<FinishedStep[]> {
  mkdirSync(OUT, { recursive: true });
  for (const path of readdirSync(OUT).map((name) => join(OUT, name))) {
    if (path !== MEASUREMENTS) rmSync(path, { recursive: true });
  }
  const interruption = new AbortController();
  for (const name of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(name, () => interruption.abort());
  const { signal } = interruption;
  const onStart = (step: Step) => print(`=== ${formatStep(step)}`);
  const scratch = mkdtempSync(join(tmpdir(), "kelp-ci-"));
  try {
    return await runPlan(plan, { isFull, scratch, maxRunSeconds, signal, elapsedSeconds, onStart });
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

/** Returns the exit status. */
async function main(): Promise<number> {
  const { positionals } = parseArgs({ allowPositionals: true });
  const inventory = readInventory();
  if (positionals.join() === "record") {
    const all = [...listSuites(inventory, false), ...listSuites(inventory, true)];
    refreshDurations(all.map(({ name }) => name));
    return 0;
  }
  const isFull = positionals.includes("full");
  const names = positionals.filter((word) => word !== "plan" && word !== "full");
  const plan = planSteps(selectSuites(listSuites(inventory, isFull), names));
  print(`=== about ${Math.ceil(sumSeconds(plan) / 60)} min`);
  if (positionals.includes("plan")) {
    print(...plan.map((step) => formatStep(step)));
    return 0;
  }

  const isCiRun = !isFull && names.length === 0;
  const finished = await execute(plan, isFull, isCiRun ? MAX_CI_RUN_SECONDS : Infinity);
  const results = finished.flatMap((step) => step.results);
  print(`=== finished after ${elapsedSeconds().toFixed(0)} s`);
  print(...finished.flatMap(formatFinishedStep), formatTotals(results));
  return selectResults(results, "failed").length === 0 ? 0 : 1;
}

// A reader such as head(1) may close the pipe.
process.stdout.on("error", () => {});
process.exitCode = await main().catch(({ message }: Error) => {
  process.stderr.write(`${message}\n${USAGE}\n`);
  print(formatTotals([{ outcome: "failed", name: message }]));
  return 2;
});
