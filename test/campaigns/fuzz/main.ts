/** `npm run fuzz`: see docs/internals/testing.md. */
import { mkdir, mkdtemp, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Command, Option } from "commander";
import { parseCount, parseMinutes, randomSeed } from "../../harness/run-options.ts";
import { startApplyTarget } from "./apply-target.ts";
import { backupTarget } from "./backup-target.ts";
import { startFileTargets } from "./file-targets.ts";
import { startGatewaySystem, startRgwSystem } from "./gateway-system.ts";
import { indexTarget } from "./index-target.ts";
import { startIscsiTarget } from "./iscsi-target.ts";
import { startJoinTarget } from "./join-target.ts";
import { startMonitorSystem } from "./monitor-system.ts";
import { startNbdTarget } from "./nbd-target.ts";
import { startNfsTarget } from "./nfs-target.ts";
import { startNfs4Target } from "./nfs4-target.ts";
import { playgroundTarget } from "./playground-target.ts";
import { remoteTarget } from "./remote-target.ts";
import { type Failure, FuzzRun, SESSION_REQUESTS, type System } from "./runner.ts";
import { startStateTarget } from "./state-target.ts";
import { startTestingSystem } from "./testing-target.ts";

const PROGRESS_MS = 10_000;
const PREVIEW_BYTES = 120;

const {
  seed = randomSeed(),
  requests,
  minutes,
  session,
  out,
} = new Command("npm run fuzz --")
  .description("Fuzzes Kelp's servers, its clients of other servers, and its file readers.")
  .option("--seed <n>", "random if not given", parseCount)
  .option("--requests <n>", "stop after this many requests", parseCount)
  .option(
    "--minutes <m>",
    "stop after this time (default: 1, unless --requests is given)",
    parseMinutes,
  )
  .addOption(
    new Option("--session <n>", "replay one session of a seed")
      .argParser(parseCount)
      .conflicts("requests"),
  )
  .option("--out <path>", "directory for the requests of a failure", tmpdir())
  .parse()
  .opts<{ seed?: number; requests?: number; minutes?: number; session?: number; out: string }>();

const print = (text: string) => process.stdout.write(`${text}\n`);

async function printFailure({ reason, suspects }: Failure): Promise<void> {
  print(`\nFAILED: ${reason}`);
  if (suspects.length === 0) return;
  await mkdir(out, { recursive: true });
  const directory = await mkdtemp(join(out, "kelp-fuzz-failure-"));
  print(`\nThese requests are saved in ${directory}:`);
  for (const [index, { session, operation, bytes }] of suspects.entries()) {
    const name = `${index}-session-${session}-${operation}`;
    await writeFile(join(directory, name), bytes);
    const preview = JSON.stringify(Buffer.from(bytes).toString("utf8", 0, PREVIEW_BYTES));
    print(`  ${name} (${bytes.byteLength} bytes) ${preview}`);
  }
  print("\nTo reproduce:");
  for (const number of new Set(suspects.map((suspect) => suspect.session))) {
    print(`  npm run fuzz -- --seed ${seed} --session ${number}`);
  }
}

async function startSystems(onFailure: (reason: string) => void): Promise<System> {
  const systems: System[] = [];
  const stop = async (): Promise<void> => {
    for (const system of systems) await system.stop();
  };
  try {
    for (const start of [
      startFileTargets,
      startStateTarget,
      startApplyTarget,
      startJoinTarget,
      startNbdTarget,
      startIscsiTarget,
      startNfsTarget,
      startNfs4Target,
      startMonitorSystem,
      startTestingSystem,
      startRgwSystem,
      startGatewaySystem,
    ]) {
      systems.push(await start(onFailure));
    }
  } catch (error) {
    await stop();
    throw error;
  }
  const started = systems.flatMap(({ targets }) => targets);
  return { targets: [remoteTarget, indexTarget, backupTarget, playgroundTarget, ...started], stop };
}

const run = new FuzzRun({
  seed,
  firstSession: session ?? 0,
  requests: session === undefined ? (requests ?? Infinity) : SESSION_REQUESTS,
  durationMs: (minutes ?? (requests === undefined ? 1 : Infinity)) * 60_000,
  start: startSystems,
});

function printProgress(): void {
  const statuses = [...run.statuses].map(([status, count]) => `${status}: ${count}`).sort();
  print(`${Math.round(process.uptime())} s, ${run.sent} requests (${statuses.join(", ")})`);
}

print(`seed ${seed}`);
const timer = setInterval(printProgress, PROGRESS_MS);
const failure = await run.run().finally(() => clearInterval(timer));
print(`\n${"operation".padEnd(46)}    sent  succeeded`);
for (const [name, { sent, succeeded }] of [...run.operations].sort()) {
  print(`${name.padEnd(46)}${String(sent).padStart(8)}${String(succeeded).padStart(11)}`);
}
printProgress();
if (failure === undefined) print(`seed ${seed}: no failures`);
else await printFailure(failure);
process.exitCode = failure === undefined ? 0 : 1;
