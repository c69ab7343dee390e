/** `npm run chaos`: a Jepsen-style test of a real cluster. See docs/internals/testing.md. */
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { Command, CommanderError } from "commander";
import { parseCount, parseMinutes, randomSeed } from "../../harness/run-options.ts";
import { ChaosCluster, HealthMonitor } from "./cluster.ts";
import { describeFault } from "./fault.ts";
import { checkFileSystem } from "./file-clients.ts";
import { hasWritten, OperationLog, PROTOCOLS } from "./history.ts";
import { inject } from "./nemesis.ts";
import { chaosPage } from "./page.ts";
import {
  buildReport,
  exitCodeOf,
  type InjectedFault,
  type RunResult,
  summaryLines,
} from "./report.ts";
import { Schedule } from "./schedule.ts";
import { withTimeout } from "./timeout.ts";
import { prepareStorage, Workload } from "./workload.ts";

const USAGE_EXIT_CODE = 2;
const CRASH_EXIT_CODE = 3;
/** A cluster that is not healthy after this long is considered stuck. */
const RECOVERY_TIMEOUT_MS = 240_000;
/** On a busy machine, a rolling restart takes about 15 s for each of up to 14 daemons. */
const INJECT_TIMEOUT_MS = 450_000;
/** Fault-free time at the start, which gives the charts a baseline. */
const WARM_UP_MS = 3_000;

interface RunOptions {
  readonly cluster: ChaosCluster;
  readonly seed: number;
  readonly durationMs: number;
  /** See `Schedule`. Empty for all faults. */
  readonly selection: readonly string[];
}

/**
 * Runs one chaos test: starts the workload, injects faults, waits for recovery and reads all keys.
 */
async function run(options: RunOptions): Promise<RunResult> {
  const { cluster, seed, durationMs } = options;
  const storage = await prepareStorage(cluster);
  const startMs = performance.now();
  const nowMs = (): number => performance.now() - startMs;
  const log = new OperationLog(nowMs);
  const health = new HealthMonitor(cluster, nowMs);
  const workload = new Workload(cluster, { log, seed, nowMs, ...storage });
  workload.start();
  const { faults, isStuck } = await runNemesis(options, { health, nowMs });
  const lastFaultEndMs = faults.at(-1)?.endMs ?? 0;
  if (!isStuck) print("faults finished; waiting for HEALTH_OK");
  const healedAtMs = isStuck ? undefined : await health.waitUntilHealthy(RECOVERY_TIMEOUT_MS);
  if (healedAtMs === undefined) print(`cluster did not recover: ${health.why}`);
  await workload.end();
  const isAudited = healedAtMs !== undefined && (await workload.audit());
  const endMs = nowMs();
  await health.stop();
  await workload.close();
  const inconsistency = healedAtMs === undefined ? undefined : await checkFileSystem(cluster);
  if (inconsistency !== undefined) log.problems.add(inconsistency);
  for (const protocol of PROTOCOLS) {
    if (!log.records.some((record) => record.protocol === protocol && hasWritten(record)))
      log.problems.add(`${protocol}: no write succeeded`);
  }
  return {
    seed,
    durationMs,
    endMs,
    faults,
    isAudited,
    healMs: healedAtMs === undefined ? undefined : Math.max(0, healedAtMs - lastFaultEndMs),
    records: log.records,
    problems: [...log.problems],
    failures: Object.fromEntries(log.failures),
    health: health.changes,
  };
}

/**
 * Stops early if the cluster does not recover, because the next fault could restart a stuck daemon
 * and hide the bug.
 */
async function runNemesis(
  { cluster, seed, durationMs, selection }: RunOptions,
  { health, nowMs }: { readonly health: HealthMonitor; readonly nowMs: () => number },
): Promise<{ readonly faults: readonly InjectedFault[]; readonly isStuck: boolean }> {
  const schedule = new Schedule(seed, selection);
  const faults: InjectedFault[] = [];
  await delay(WARM_UP_MS);
  while (nowMs() < durationMs) {
    const step = schedule.next(cluster.topology);
    if (step === undefined) break;
    const { fault, pauseMs, isAlone } = step;
    await delay(pauseMs);
    if (isAlone && (await health.waitUntilHealthy(RECOVERY_TIMEOUT_MS)) === undefined)
      return { faults, isStuck: true };
    if (nowMs() >= durationMs) break;
    const startMs = nowMs();
    const text = describeFault(fault);
    print(
      `${(startMs / 1_000).toFixed(1).padStart(6)} s  ${text}${isAlone ? "" : " (overlapping)"}`,
    );
    const outcome = await withTimeout(INJECT_TIMEOUT_MS, inject(cluster, fault)).then(
      (note) => ({ note }),
      (error: unknown) => ({ failure: String(error) }),
    );
    for (const message of Object.values(outcome))
      if (message !== undefined) print(`          ${message}`);
    faults.push({ fault, ...outcome, isAlone, startMs, endMs: nowMs() });
  }
  return { faults, isStuck: false };
}

interface Arguments {
  readonly minutes: number;
  readonly seed?: number;
  readonly out: string;
  readonly faults?: readonly string[];
  readonly erasure?: true;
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
    .option("--erasure", "store S3 and Swift data in a 2+2 erasure-coded pool")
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
  erasure,
  faults: selection = [],
  seed = randomSeed(),
}: Arguments): Promise<number> {
  const directory = await mkdtemp(join(tmpdir(), "kelp-chaos-"));
  print(`seed ${seed}; logs in ${join(directory, "log")}`);
  const cluster = await ChaosCluster.start({
    directory,
    erasure: erasure && { k: 2, m: 2 },
    print: (text) => print(`          ${text}`),
  });
  const unmatched = selection.find((text) => !new Schedule(seed, [text]).next(cluster.topology));
  if (unmatched !== undefined) {
    print(
      `no fault available on this machine matches "${unmatched}"; see docs/internals/testing.md`,
    );
    await cluster.close();
    await rm(directory, { recursive: true });
    return USAGE_EXIT_CODE;
  }
  const history = await run({ cluster, seed, selection, durationMs: minutes * 60_000 });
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
