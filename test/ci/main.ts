/** The command line of .ci/run. See CONTRIBUTING.md. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { rankChangedSuites } from "./changes.ts";
import { readInventory, readRevision } from "./checkout.ts";
import { MEASUREMENTS, refreshDurations } from "./durations.ts";
import { formatFinishedStep, formatLeftOut, formatStep, formatTotals } from "./output.ts";
import { planDefaultRun, planShards, predictSteps, type Step, sumSeconds } from "./plan.ts";
import { selectResults } from "./results.ts";
import { type FinishedStep, OUT, runPlan } from "./runner.ts";
import { FULL_SHARDS, listSuites, type Suite, selectSuites } from "./suites.ts";
import { computeKillerShares } from "./tiers.ts";

const USAGE = `usage: .ci/run [plan] [--since COMMIT]
       .ci/run [plan] [full] [--shard K/N] [gate | STAGE | SUITE]...
       .ci/run record | killers`;
/** Ends a default run in which several steps hang. */
const MAX_DEFAULT_RUN_SECONDS = 87 * 60;
const LEFT_OUT = `${OUT}/left-out`;
/** The time that .ci/run spent before it started this process. */
const { BOOTSTRAP_SECONDS = 0 } = process.env;

const elapsedSeconds = (): number => Number(BOOTSTRAP_SECONDS) + process.uptime();
const print = (...lines: string[]): void => void process.stdout.write(`${lines.join("\n")}\n`);

function planShard(suites: readonly Suite[], text = "1/1"): Step[] {
  const [, index = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(text)?.map(Number) ?? [];
  const shard = count > 0 ? planShards(suites, count)[index - 1] : undefined;
  if (shard === undefined)
    throw new Error(`invalid shard "${text}"; use K/N, as in 1/${FULL_SHARDS}`);
  return shard;
}

/** Prints and returns the suites of the steps that did not start. */
function printLeftOut(plan: readonly Step[], started: readonly Step[]): Suite[] {
  const all = plan.flatMap(({ suites }) => suites);
  const leftOut = plan.filter((step) => !started.includes(step)).flatMap(({ suites }) => suites);
  if (leftOut.length > 0) print("=== left out", ...formatLeftOut(all, leftOut));
  return leftOut;
}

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
  const { values, positionals } = parseArgs({
    options: { shard: { type: "string" }, since: { type: "string" } },
    allowPositionals: true,
  });
  const inventory = readInventory();
  if (positionals.join() === "record") {
    const all = [...listSuites(inventory, false), ...listSuites(inventory, true)];
    refreshDurations(all.map(({ name }) => name));
    return 0;
  }
  if (positionals.join() === "killers") {
    const { npmTest, gate } = computeKillerShares(inventory);
    print(`Share of the ${inventory.mutants.length} mutants whose killer runs in`);
    print(`  npm test  ${npmTest.toFixed(1)} %`, `  the gate  ${gate.toFixed(1)} %`);
    return 0;
  }
  const isFull = positionals.includes("full");
  const names = positionals.filter((word) => word !== "plan" && word !== "full");
  const isDefault = !isFull && names.length === 0 && values.shard === undefined;
  if (!isDefault && values.since !== undefined)
    throw new Error("--since applies only to the default run");
  const suites = selectSuites(listSuites(inventory, isFull), names, isFull);
  const { id, description, history } = readRevision(inventory, values.since);
  const plan = isDefault
    ? planDefaultRun(suites, rankChangedSuites(suites, history), id)
    : planShard(suites, values.shard);

  const title =
    values.shard === undefined ? description : `shard ${values.shard} of ${description}`;
  const expected = predictSteps(plan);
  print(`=== ${title}: about ${Math.ceil(sumSeconds(expected) / 60)} min`);
  if (positionals.includes("plan")) {
    print(...expected.map(formatStep));
    printLeftOut(plan, expected);
    return 0;
  }

  const finished = await execute(plan, isFull, isDefault ? MAX_DEFAULT_RUN_SECONDS : Infinity);
  const leftOut = printLeftOut(
    plan,
    finished.map(({ step }) => step),
  );
  if (leftOut.length > 0) {
    writeFileSync(LEFT_OUT, leftOut.map(({ name }) => `${name}\n`).join(""));
    print(`Run any of these by name, or all: .ci/run ${isFull ? "full " : ""}$(cat ${LEFT_OUT})`);
  }
  const results = finished.flatMap((step) => step.results);
  print(`=== ${title}: finished after ${elapsedSeconds().toFixed(0)} s`);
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
