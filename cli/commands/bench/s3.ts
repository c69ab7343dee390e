/** `kelp bench s3`: measures the throughput and latency of an S3 server. */
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { figure } from "../../../bench/placement/figure.ts";
import { S3RequestError } from "../../../bench/s3-load/connection.ts";
import {
  KEY_ORDERS,
  LoadGenerator,
  OPERATIONS,
  type Workload,
  type WorkloadResult,
  workloadName,
} from "../../../bench/s3-load/load-generator.ts";
import { formatBytes, formatCount } from "../../../cluster/base/format.ts";
import {
  errorWithHint,
  OperationError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import { EXIT_CODE } from "../../args/errors.ts";
import { integerParser, parseDuration, parseSize } from "../../args/parsers.ts";
import type { FlagsOf } from "../../args/subcommand.ts";
import { addEndpointOptions, resolveEndpoint } from "../../connect/s3-endpoint.ts";
import { printJson } from "../../output/output.ts";
import { Progress } from "../../output/progress.ts";
import { type Column, formatTable, RIGHT } from "../../output/table.ts";

const MAX_CONCURRENCY = 1_024;
const MAX_OBJECTS = 100_000_000;
/** Bounds the memory for latency samples. */
const MAX_DURATION_MS = 600_000;
/** Bounds the memory for request bodies: each connection has its own. */
const MAX_BYTES_IN_FLIGHT = 2 ** 30;
/** Objects of this size or more get fewer connections by default. */
const LARGE_OBJECT_BYTES = 1 << 20;
/** A listing needs at least 1,000 objects, so they must be small. */
const MAX_LISTED_OBJECT_BYTES = 4 << 10;
const PROGRESS_INTERVAL_MS = 500;
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

const COLUMNS: readonly Column[] = [
  { title: "workload", minWidth: "DELETE 1000 KiB".length },
  ...["clients", "ops/s", "MB/s", "p50 ms", "p95 ms", "p99 ms"].map((title) => ({
    title,
    minWidth: 8,
    ...RIGHT,
  })),
];

const option = <Usage extends string, T>(
  flags: Usage,
  help: string,
  parse: (text: string) => T,
  fallback: string,
) => new Option(flags, help).argParser(parse).default(parse(fallback), fallback);

export function registerS3Bench(bench: Command): void {
  declareS3(bench).action(benchS3);
}

type Flags = FlagsOf<typeof declareS3>;

function declareS3(bench: Command) {
  return addEndpointOptions(bench.command("s3"), "the local cluster")
    .summary("measure the throughput and latency of an S3 server")
    .description(
      "Run PUT, GET, LIST and DELETE workloads against the local cluster or any S3 server. " +
        "The benchmark creates its own bucket and deletes it afterwards, also on Ctrl-C.",
    )
    .addOption(option("--workloads <list>", "operations", parseOperations, OPERATIONS.join()))
    .addOption(option("--sizes <list>", "object sizes", parseSizes, "4KiB,64KiB,4MiB"))
    .option(
      "--concurrency <n>",
      "requests in flight (default: 16; 4 for objects of 1 MiB or more; 1 for list)",
      integerParser(MAX_CONCURRENCY),
    )
    .addOption(option("--duration <time>", "measured time per workload", parseDuration, "5s"))
    .addOption(option("--warm-up <time>", "unmeasured time per workload", parseDuration, "1s"))
    .option(
      "--objects <n>",
      "objects that get and list read (default: 2000, or as many as fit in 64 MiB)",
      integerParser(MAX_OBJECTS),
    )
    .addOption(new Option("--keys <order>", "key order").choices(KEY_ORDERS).default("sequential"))
    .option("--json", "print the results as JSON");
}

function parseOperations(text: string): Workload["operation"][] {
  const names = text.toLowerCase().split(",");
  const operations = OPERATIONS.filter((operation) => names.includes(operation));
  if (operations.length === new Set(names).size) return operations;
  throw new InvalidArgumentError(`Expected a comma-separated list of ${OPERATIONS.join(", ")}.`);
}

function parseSizes(text: string): number[] {
  return [...new Set(text.split(",").map(parseSize))].sort((left, right) => left - right);
}

/** LIST and DELETE run for the smallest size only, because they transfer no object data. */
function planWorkloads({ workloads, sizes, concurrency, duration, warmUp }: Flags): Workload[] {
  if (duration === 0 || Math.max(duration, warmUp) > MAX_DURATION_MS) {
    throw usageError("--duration must be between 1ms and 10m, and --warm-up at most 10m");
  }
  return sizes.flatMap((size, index) => {
    const count = concurrency ?? (size < LARGE_OBJECT_BYTES ? 16 : 4);
    if (size * count > MAX_BYTES_IN_FLIGHT) {
      const limit = formatBytes(MAX_BYTES_IN_FLIGHT);
      const problem = `${count} concurrent requests of ${formatBytes(size)} exceed ${limit}`;
      throw errorWithHint("INVALID", problem, "Reduce --sizes or --concurrency.");
    }
    return workloads
      .filter((operation) => index === 0 || operation === "put" || operation === "get")
      .map((operation) =>
        operation === "list"
          ? {
              operation,
              size: Math.min(size, MAX_LISTED_OBJECT_BYTES),
              concurrency: concurrency ?? 1,
            }
          : { operation, size, concurrency: count },
      );
  });
}

async function benchS3(flags: Flags): Promise<void> {
  const workloads = planWorkloads(flags);
  const [url, endpoint] = await resolveEndpoint(flags);
  const interrupt = new AbortController();
  const { signal } = interrupt;
  const load = new LoadGenerator(endpoint, {
    objectCount: flags.objects,
    keyOrder: flags.keys,
    signal,
  });
  const display = new LiveDisplay(load, workloads.length * (flags.warmUp + flags.duration));
  const onSignal = (): void => {
    interrupt.abort();
    display.print(process.stderr, `Deleting ${load.bucket}; press Ctrl-C again to leave it.\n`);
  };
  for (const name of SIGNALS) process.once(name, onSignal);
  try {
    await load.createBucket();
    try {
      const results = await runWorkloads(load, workloads, flags, display, signal);
      if (flags.json && !signal.aborted) await printJson({ endpoint: url.origin, results });
    } finally {
      display.begin("deleting the bucket");
      await load.deleteBucket().catch((error: Error) => {
        display.print(process.stderr, `kelp: ${error.message}\n`);
        display.print(process.stderr, `kelp: delete the bucket ${load.bucket} manually\n`);
        process.exitCode = EXIT_CODE.failure;
      });
    }
  } catch (error) {
    throw error instanceof S3RequestError ? toOperationError(error) : error;
  } finally {
    display.close();
    for (const name of SIGNALS) process.off(name, onSignal);
  }
  if (signal.aborted) throw new OperationError("INTERRUPTED", "interrupted");
}

async function runWorkloads(
  load: LoadGenerator,
  workloads: readonly Workload[],
  { warmUp, duration, json }: Flags,
  display: LiveDisplay,
  signal: AbortSignal,
): Promise<(Workload & WorkloadResult)[]> {
  const results = [];
  for (const workload of workloads) {
    const name = workloadName(workload);
    const runStep = async (label: string, durationMs: number): Promise<WorkloadResult> => {
      display.begin(`${name}, preparing`);
      await load.prepare(workload, durationMs);
      display.begin(label, durationMs);
      return await load.run(workload, durationMs);
    };
    await runStep(`${name}, warming up`, warmUp);
    const result = await runStep(name, duration);
    if (signal.aborted) break;
    if (!json) display.print(process.stdout, formatResult(workload, result, results.length > 0));
    results.push({ ...workload, ...result });
  }
  return results;
}

function formatResult(workload: Workload, result: WorkloadResult, omitHeader: boolean): string {
  const { perSecond, bytesPerSecond, p50Ms, p95Ms, p99Ms } = result;
  const figures = [perSecond, bytesPerSecond / 1e6, p50Ms, p95Ms, p99Ms].map(figure);
  const row = [workloadName(workload), String(workload.concurrency), ...figures];
  return formatTable(COLUMNS, [row], { omitHeader }).join("");
}

function toOperationError(error: S3RequestError): OperationError {
  if (error.status !== 403) return new OperationError("FAILED", error.message);
  const hint = "Check the keys and the region. The user must be allowed to create buckets.";
  return errorWithHint("FAILED", error.message, hint);
}

/** Shows the current step and its request rate on stderr. */
class LiveDisplay {
  readonly #progress = new Progress("s3", process.stderr);
  readonly #timer = setInterval(() => this.#draw(), PROGRESS_INTERVAL_MS);
  readonly #load: LoadGenerator;
  readonly #totalMs: number;
  #doneMs = 0;
  #step = { label: "creating a bucket", durationMs: 0, startMs: performance.now(), firstCount: 0 };

  constructor(load: LoadGenerator, totalMs: number) {
    this.#load = load;
    this.#totalMs = totalMs;
  }

  /** A step without a duration does not advance the progress bar. */
  begin(label: string, durationMs = 0): void {
    this.#doneMs += this.#step.durationMs;
    const firstCount = this.#load.requestCount;
    this.#step = { label, durationMs, startMs: performance.now(), firstCount };
  }

  print(output: NodeJS.WriteStream, text: string): void {
    this.#progress.clear();
    output.write(text);
  }

  close(): void {
    clearInterval(this.#timer);
    this.#progress.clear();
  }

  #draw(): void {
    const { label, durationMs, startMs, firstCount } = this.#step;
    const elapsedMs = performance.now() - startMs;
    const rate = Math.round((1_000 * (this.#load.requestCount - firstCount)) / elapsedMs);
    const done = this.#doneMs + Math.min(elapsedMs, durationMs);
    this.#progress.show({ done, total: this.#totalMs, label: `${label}: ${formatCount(rate)}/s` });
  }
}
