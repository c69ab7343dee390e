/** npm run chaos -- --minutes 5 --seed 7: a real cluster, load, faults, and a verdict. */
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { Command, CommanderError } from "commander";
import { parseCount, parseMinutes, randomSeed } from "../support/run-options.ts";
import { ChaosCluster } from "./chaos-cluster.ts";
import { chaosPage } from "./page.ts";
import { exitCodeOf, reportOf, summaryLines } from "./report.ts";
import { run } from "./run.ts";
import { Schedule } from "./schedule.ts";

const USAGE_EXIT_CODE = 2;
const CRASH_EXIT_CODE = 3;

interface Arguments {
  readonly minutes: number;
  readonly seed?: number;
  readonly out: string;
  readonly faults?: readonly string[];
  readonly keep?: true;
}

async function main(argv: readonly string[]): Promise<number> {
  const command = new Command("npm run chaos --")
    .description(
      "Starts a cluster, puts load on it, does it harm, and judges what clients were told.",
    )
    .option("--minutes <m>", "for how long there are faults", parseMinutes, 2)
    .option("--seed <n>", "of the schedule; a random one if not given", parseCount)
    .option("--out <path>", "where chaos.json and chaos.html go", ".")
    .option("--faults <kinds...>", 'only kinds of fault that contain one of these texts, or "gray"')
    .option("--keep", "leave the cluster's directory, with its logs")
    .exitOverride();
  try {
    command.parse(argv, { from: "user" });
  } catch (error) {
    if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : USAGE_EXIT_CODE;
    throw error;
  }
  return await chaos(command.opts<Arguments>());
}

async function chaos({
  minutes,
  out,
  keep,
  faults: selection = [],
  seed = randomSeed(),
}: Arguments): Promise<number> {
  const directory = await mkdtemp(join(tmpdir(), "kelp-chaos-"));
  print(`seed ${seed}; logs in ${join(directory, "log")}`);
  const cluster = await ChaosCluster.start({
    directory,
    tell: (text) => print(`          ${text}`),
  });
  const unmatched = selection.find((text) => !new Schedule(seed, [text]).next(cluster.ground));
  if (unmatched !== undefined) {
    print(`no fault that is possible here matches "${unmatched}"; see docs/chaos.md`);
    await cluster.close();
    await rm(directory, { recursive: true });
    return USAGE_EXIT_CODE;
  }
  const history = await run({
    cluster,
    seed,
    selection,
    durationMs: minutes * 60_000,
    tell: print,
  });
  await cluster.close();
  const report = reportOf(history);
  await mkdir(out, { recursive: true });
  const file = join(resolve(out), "chaos");
  await writeFile(`${file}.json`, `${JSON.stringify(report)}\n`);
  await writeFile(`${file}.html`, chaosPage(report));
  for (const line of summaryLines(report)) print(line);
  print(`\nseed ${seed}; the report is ${file}.html`);
  const exitCode = exitCodeOf(report);
  if (exitCode === 0 && keep !== true) await rm(directory, { recursive: true });
  return exitCode;
}

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

// What was started ends with the process, if that comes to an end in this way.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(130));
process.once("uncaughtException", (error) => {
  print(`${error.stack}`);
  process.exit(CRASH_EXIT_CODE);
});
// Whoever still waits for an answer that does not come keeps nobody.
process.exit(await main(process.argv.slice(2)));
