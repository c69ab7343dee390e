/** `npm run chaos`: a Jepsen-style test of a real cluster. See docs/internals/chaos.md. */
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { Command, CommanderError } from "commander";
import { parseCount, parseMinutes, randomSeed } from "../support/run-options.ts";
import { ChaosCluster } from "./cluster.ts";
import { chaosPage } from "./page.ts";
import { buildReport, exitCodeOf, summaryLines } from "./report.ts";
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
    .description("Start a cluster, inject faults under load, and check the client history.")
    .option("--minutes <m>", "duration of the fault phase", parseMinutes, 2)
    .option("--seed <n>", "seed for the fault schedule (default: random)", parseCount)
    .option("--out <path>", "directory for chaos.json and chaos.html", ".")
    .option(
      "--faults <kinds...>",
      'inject only faults whose name contains one of these strings; "gray" selects gray failures',
    )
    .option("--keep", "keep the cluster's directory and logs")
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
    print: (text) => print(`          ${text}`),
  });
  const unmatched = selection.find((text) => !new Schedule(seed, [text]).next(cluster.topology));
  if (unmatched !== undefined) {
    print(`no fault available on this machine matches "${unmatched}"; see docs/internals/chaos.md`);
    await cluster.close();
    await rm(directory, { recursive: true });
    return USAGE_EXIT_CODE;
  }
  const history = await run({
    cluster,
    seed,
    selection,
    durationMs: minutes * 60_000,
    print,
  });
  await cluster.close();
  const report = buildReport(history);
  await mkdir(out, { recursive: true });
  const file = join(resolve(out), "chaos");
  await writeFile(`${file}.json`, `${JSON.stringify(report)}\n`);
  await writeFile(`${file}.html`, chaosPage(report));
  for (const line of summaryLines(report)) print(line);
  print(`\nseed ${seed}; report: ${file}.html`);
  const exitCode = exitCodeOf(report);
  if (exitCode === 0 && keep !== true) await rm(directory, { recursive: true });
  return exitCode;
}

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

// Exit explicitly, so that the exit handlers kill the daemons and unmount the disks.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(130));
process.once("uncaughtException", (error) => {
  print(`${error.stack}`);
  process.exit(CRASH_EXIT_CODE);
});
// Exit even if client requests are still pending.
process.exit(await main(process.argv.slice(2)));
