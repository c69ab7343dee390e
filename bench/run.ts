/**
 * npm run bench -- [name ...] [--json FILE] [--repeat N] [--list]
 *
 * Prints tables to stdout and progress to stderr. A missed target does not fail the command,
 * because results depend on the machine.
 */
import { writeFile } from "node:fs/promises";
import { parseArgs } from "node:util";
import { tuneGarbageCollector } from "../cluster/runtime/gc-tuning.ts";
import { BENCHES } from "./benches.ts";
import type { Bench, Measurement } from "./support/bench.ts";
import { combine, formatBenchList, machineLine, table, thisMachine } from "./support/report.ts";

const USAGE = "usage: npm run bench -- [name ...] [--json FILE] [--repeat N] [--list]";
const MAX_REPEAT_COUNT = 100;
const EXIT_USAGE = 2;
const PROGRESS_LOG_INTERVAL_MS = 60_000;

interface Request {
  readonly benches: readonly Bench[];
  readonly repeatCount: number;
  readonly jsonFile: string | undefined;
  readonly listOnly: boolean;
}

class UsageError extends Error {}

function parseRequest(args: string[]): Request {
  const { values, positionals } = parseOptions(args);
  const repeatCount = Number(values.repeat);
  if (!Number.isInteger(repeatCount) || repeatCount < 1 || repeatCount > MAX_REPEAT_COUNT) {
    throw new UsageError(`--repeat takes a number from 1 to ${MAX_REPEAT_COUNT}`);
  }
  const unknown = positionals.filter((name) => !BENCHES.some((bench) => bench.name === name));
  if (unknown.length > 0) {
    throw new UsageError(
      `no such bench: ${unknown.join(", ")}. Available benchmarks:\n${formatBenchList(BENCHES)}`,
    );
  }
  const benches = BENCHES.filter(
    ({ name }) => positionals.length === 0 || positionals.includes(name),
  );
  return { benches, repeatCount, jsonFile: values.json, listOnly: values.list };
}

function parseOptions(args: string[]) {
  try {
    return parseArgs({
      args,
      allowPositionals: true,
      options: {
        json: { type: "string" },
        repeat: { type: "string", default: "1" },
        list: { type: "boolean", default: false },
      },
    });
  } catch (error) {
    throw new UsageError(error instanceof Error ? error.message : String(error), { cause: error });
  }
}

let progressLoggedAtMs = performance.now();

/** Overwrites a single status line on a terminal. Elsewhere, logs a line at intervals. */
function showProgress(text: string): void {
  const { stderr } = process;
  if (stderr.isTTY) {
    stderr.write(`\r\x1b[2K${text.slice(0, (stderr.columns ?? 80) - 1)}`);
  } else if (text !== "" && performance.now() - progressLoggedAtMs >= PROGRESS_LOG_INTERVAL_MS) {
    progressLoggedAtMs = performance.now();
    stderr.write(`${text}\n`);
  }
}

async function measure(bench: Bench, repeatCount: number): Promise<Measurement[]> {
  const runs: Measurement[][] = [];
  for (let run = 1; run <= repeatCount; run++) {
    const prefix = repeatCount === 1 ? bench.name : `${bench.name} ${run} of ${repeatCount}`;
    showProgress(prefix);
    runs.push(await bench.run("full", (step) => showProgress(`${prefix}: ${step}`)));
  }
  showProgress("");
  return combine(runs);
}

async function run({ benches, repeatCount, jsonFile, listOnly }: Request): Promise<void> {
  console.log(formatBenchList(benches));
  if (listOnly) return;
  const machine = thisMachine();
  console.log(`\n${machineLine(machine)}`);
  const results: { name: string; measurements: Measurement[] }[] = [];
  for (const bench of benches) {
    const reason = bench.unavailable?.();
    if (reason !== undefined) {
      console.log(`\n${bench.name}\nnot measured: ${reason}`);
      continue;
    }
    const skipped = bench.skippedParts?.() ?? [];
    const measurements = await measure(bench, repeatCount);
    results.push({ name: bench.name, measurements });
    console.log(`\n${bench.name}\n${(bench.format ?? table)(measurements)}`);
    for (const part of skipped) console.log(`not measured: ${part}`);
  }
  if (jsonFile === undefined) return;
  await writeFile(jsonFile, `${JSON.stringify({ machine, benches: results }, undefined, 2)}\n`);
}

// Use the gateway's GC settings, because the cluster client runs in this process.
tuneGarbageCollector();
try {
  await run(parseRequest(process.argv.slice(2)));
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  console.error(`${error.message}\n${USAGE}`);
  process.exitCode = EXIT_USAGE;
}
