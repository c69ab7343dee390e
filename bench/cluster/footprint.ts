/**
 * Start-up time and idle cost of the default cluster of `npm start`. BENCH_BASELINE names another
 * built checkout, which is measured in the same run.
 */

import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { S3Endpoint } from "../../client/s3/s3-client.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { freePorts } from "../../test/harness/free-ports.ts";
import { KELP_SCRIPT } from "../../test/harness/kelp-script.ts";
import { findNode, LocalKelp } from "../load/local-kelp.ts";
import {
  childCpuSeconds,
  processesWith,
  proportionalMiB,
  totalCpuSeconds,
} from "../load/processes.ts";
import { expectStatus, S3Connection } from "../s3-load/connection.ts";
import {
  type Bench,
  type Measurement,
  type Progress,
  selectCases,
  summarize,
} from "../support/bench.ts";
import { hasMinio, measureTestServers } from "./test-servers.ts";

const SCRIPT = "dist/cli/main.js";
const KEY = { accessKey: "FOOTPRINTACCESSKEY00", secretKey: "footprint-secret-key-0123456789" };
const CONNECT_RETRY_MS = 25;

const SIZES = {
  // The balancer moves PGs one and two minutes after the start.
  full: { startCount: 2, statusCount: 3, earlyMs: 135_000, laterMs: 45_000 },
  tiny: { startCount: 1, statusCount: 1, earlyMs: 1_000, laterMs: 1_000 },
};

const FIGURES = {
  start: { what: "npm start, until the first PUT", unit: "s" },
  status: { what: "kelp status, CPU time", unit: "s" },
  early: { what: "idle CPU, first minutes", unit: "cores" },
  later: { what: "idle CPU, later", unit: "cores" },
  memory: { what: "idle memory (PSS)", unit: "MiB" },
};
type Figure = keyof typeof FIGURES;

export const footprintBench: Bench = {
  name: "footprint",
  about: "kelp up: start-up time, idle CPU and memory; optionally beside another checkout",
  skippedParts: () => (hasMinio() ? [] : ["MinIO's start: put minio on PATH"]),
  async run(scale, progress) {
    const { BENCH_BASELINE, BENCH_PARTS, BENCH_STARTS = scale === "full" ? 10 : 1 } = process.env;
    const own = resolve(KELP_SCRIPT, "../../..");
    const baseline = BENCH_BASELINE ? resolve(BENCH_BASELINE) : undefined;
    const parts = {
      cluster: () => measureCluster(own, baseline, SIZES[scale], progress),
      starts: () => measureTestServers(own, baseline, Number(BENCH_STARTS), progress),
    };
    const measurements: Measurement[] = [];
    for (const part of selectCases(parts, BENCH_PARTS)) measurements.push(...(await part()));
    return measurements;
  },
};

async function measureCluster(
  ownRoot: string,
  baselineRoot: string | undefined,
  sizes: typeof SIZES.full,
  progress: Progress,
): Promise<Measurement[]> {
  const own = new Checkout(ownRoot);
  const baseline = baselineRoot ? new Checkout(baselineRoot) : undefined;
  try {
    await measure(own, baseline, sizes, progress);
  } finally {
    await Promise.all([own.stop(), baseline?.stop()]);
  }
  return (Object.keys(FIGURES) as Figure[]).flatMap((name) => report(name, own, baseline));
}

async function measure(
  own: Checkout,
  baseline: Checkout | undefined,
  { startCount, statusCount, earlyMs, laterMs }: typeof SIZES.full,
  progress: Progress,
): Promise<void> {
  const sides = baseline ? [baseline, own] : [own];
  progress("starting clusters");
  for (let round = 0; round < startCount; round++) {
    for (const side of sides) {
      side.samples.start.push(await side.start());
      for (let count = 0; count < statusCount; count++) await side.measureStatus();
      await side.stop();
    }
  }
  progress("measuring idle cost");
  // The clusters idle at the same time, so that other load affects both.
  for (const side of sides) await side.start();
  await Promise.all(sides.map((side) => side.measureCores("early", earlyMs)));
  await Promise.all(sides.map((side) => side.measureCores("later", laterMs)));
  // Both clusters map Node's executable. Each is charged for all of it, as if it ran alone.
  const differenceMiB = (baseline?.memoryMiB ?? 0) - own.memoryMiB;
  await baseline?.stop();
  own.samples.memory.push(own.memoryMiB);
  baseline?.samples.memory.push(own.memoryMiB + differenceMiB);
}

function report(name: Figure, own: Checkout, baseline: Checkout | undefined): Measurement[] {
  const { what, unit } = FIGURES[name];
  const measured = { what, unit, ...summarize(own.samples[name]) };
  if (baseline === undefined) return [measured];
  const other = { what: `${what}: baseline`, unit, ...summarize(baseline.samples[name]) };
  return [
    measured,
    other,
    { what: `${what}: ratio`, unit: "x", value: measured.value / other.value },
  ];
}

const secondsSince = (startMs: number): number => (performance.now() - startMs) / 1_000;

/** A built checkout, which runs at most one cluster at a time. */
class Checkout {
  readonly samples: Record<Figure, number[]> = {
    start: [],
    status: [],
    early: [],
    later: [],
    memory: [],
  };
  readonly #root: string;
  #kelp: LocalKelp | undefined;
  #exited: Promise<unknown> | undefined;
  #pids: readonly number[] = [];

  constructor(root: string) {
    this.#root = root;
  }

  get memoryMiB(): number {
    return this.#pids.reduce((sum, pid) => sum + proportionalMiB(pid), 0);
  }

  /** Resolves when a new cluster is ready, with the seconds that passed until it stored an object. */
  async start(): Promise<number> {
    const directory = await mkdtemp(join(tmpdir(), "kelp-bench-"));
    const script = join(this.#root, SCRIPT);
    this.#kelp = new LocalKelp(directory, script);
    const [port = 0] = await freePorts(1);
    const args = ["start", "--silent", "--", "--json", "--dir", directory, "--port", `${port}`];
    const { PATH } = process.env;
    const env = {
      ...process.env,
      PATH: `${dirname(findNode(script))}:${PATH}`,
      KELP_ACCESS_KEY: KEY.accessKey,
      KELP_SECRET_KEY: KEY.secretKey,
    };
    const exit = new AbortController();
    const { signal } = exit;
    const startMs = performance.now();
    const npm = execFile("npm", args, { cwd: this.#root, env }, (error) => exit.abort(error));
    this.#exited = once(signal, "abort");
    const [seconds] = await Promise.all([
      putFirstObject({ host: "127.0.0.1", port, ...KEY }, signal).then(() => secondsSince(startMs)),
      once(assertDefined(npm.stdout ?? undefined, "the output of npm"), "data", { signal }),
    ]);
    const kelpPids = processesWith(SCRIPT);
    this.#pids = processesWith(directory).filter((pid) => kelpPids.includes(pid));
    return seconds;
  }

  async measureStatus(): Promise<void> {
    const before = childCpuSeconds();
    await this.#kelp?.run("status");
    this.samples.status.push(childCpuSeconds() - before);
  }

  async measureCores(name: Figure, durationMs: number): Promise<void> {
    const [startMs, before] = [performance.now(), totalCpuSeconds(this.#pids)];
    await delay(durationMs);
    this.samples[name].push((totalCpuSeconds(this.#pids) - before) / secondsSince(startMs));
  }

  async stop(): Promise<void> {
    await this.#kelp?.remove();
    this.#kelp = undefined;
    await this.#exited;
  }
}

async function putFirstObject(endpoint: S3Endpoint, signal: AbortSignal): Promise<void> {
  for (; ; await delay(CONNECT_RETRY_MS, undefined, { signal })) {
    const connection = await S3Connection.open(endpoint).catch(() => undefined);
    if (connection === undefined) continue;
    try {
      const created = await connection.send("PUT", "/bench").catch(() => undefined);
      // `kelp up` briefly listens on the port to check it, and the gateway can precede its PGs.
      if (created === undefined || created.status === 503) continue;
      const stored = await connection.send("PUT", "/bench/first", new Uint8Array(4_096));
      if (stored.status !== 503) return void expectStatus(stored, 200);
    } finally {
      connection.close();
    }
  }
}
