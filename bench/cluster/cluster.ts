/**
 * Throughput of three OSDs with three replicas, measured through the cluster client. Rounds
 * alternate with the performance baseline of three bare LevelDB stores (load/floor.ts). Data goes
 * to KELP_BENCH_DIR.
 */

import { performance } from "node:perf_hooks";
import { median, spread } from "../../cli/placement-bench/statistics.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { createPrng, randomBytes } from "../../cluster/base/prng.ts";
import type { ClusterClient } from "../../cluster/client/cluster-client.ts";
import { TestCluster } from "../../test/support/cluster/test-cluster.ts";
import { PerformanceBaseline } from "../load/floor.ts";
import { Latencies, type LatencySummary } from "../load/latencies.ts";
import type { Bench, Measurement, Scale } from "../support/bench.ts";

const SMALL = 4 << 10;
const MEDIUM = 64 << 10;
const LARGE = 4 << 20;

interface Sizes {
  readonly roundCount: number;
  readonly measuredMs: number;
  readonly warmUpMs: number;
  /** Initial load that lets V8 optimise the OSDs' code. */
  readonly compileMs: number;
  readonly pgNum: number;
  readonly smallReadCount: number;
}
const SIZES: Readonly<Record<Scale, Sizes>> = {
  full: {
    roundCount: 3,
    measuredMs: 4_000,
    warmUpMs: 1_000,
    compileMs: 10_000,
    pgNum: 32,
    smallReadCount: 1_000,
  },
  tiny: {
    roundCount: 1,
    measuredMs: 50,
    warmUpMs: 0,
    compileMs: 0,
    pgNum: 2,
    smallReadCount: 32,
  },
};

interface WriteCase {
  readonly what: string;
  readonly size: number;
  readonly inFlight: number;
  readonly ratioMin: number;
}
const WRITES: readonly WriteCase[] = [
  { what: "4 KiB writes, 16 in flight", size: SMALL, inFlight: 16, ratioMin: 0.5 },
  { what: "4 KiB writes, 32 in flight", size: SMALL, inFlight: 32, ratioMin: 0.5 },
  { what: "64 KiB writes, 16 in flight", size: MEDIUM, inFlight: 16, ratioMin: 0.7 },
  { what: "4 MiB writes, 4 in flight", size: LARGE, inFlight: 4, ratioMin: 0.7 },
];
const MAX_SMALL_P99_MS = 40;

interface ReadCase {
  readonly what: string;
  readonly size: number;
  readonly inFlight: number;
  readonly unit: "/s" | "MB/s";
  readonly atLeast: number;
}
const READS: readonly ReadCase[] = [
  { what: "4 KiB reads", size: SMALL, inFlight: 32, unit: "/s", atLeast: 15_000 },
  { what: "4 MiB reads", size: LARGE, inFlight: 4, unit: "MB/s", atLeast: 800 },
];
const LARGE_READ_COUNT = 16;
const WARM_UP_IN_FLIGHT = 32;

interface Rate extends LatencySummary {
  readonly perSecond: number;
}

interface Round {
  /** The performance baseline. */
  readonly floor: Rate;
  readonly kelp: Rate;
}

export const clusterBench: Bench = {
  name: "cluster",
  about: "three OSDs through the cluster client, compared with three bare stores",
  async run(scale, progress) {
    const sizes = SIZES[scale];
    const cluster = await TestCluster.start({ osds: 3 });
    try {
      const pool = await cluster.createPool({ name: "bench", size: 3, pgNum: sizes.pgNum });
      await cluster.activeAndClean();
      const objects = new PoolClient(await cluster.client(), pool);
      progress("warming up");
      const data = randomBytes(createPrng(0), SMALL);
      await runLoad(() => objects.write(data), WARM_UP_IN_FLIGHT, sizes.compileMs);
      const measured: Measurement[] = [];
      for (const each of WRITES) {
        measured.push(...(await measureWrites(objects, each, sizes, progress)));
      }
      for (const each of READS) {
        measured.push(...(await measureReads(objects, each, sizes, progress)));
      }
      return measured;
    } finally {
      await cluster.close();
    }
  },
};

/** Reads and writes objects of a pool. */
class PoolClient {
  readonly #client: ClusterClient;
  readonly #pool: PoolId;
  #count = 0;

  constructor(client: ClusterClient, pool: PoolId) {
    this.#client = client;
    this.#pool = pool;
  }

  /** Writes a new object. */
  write(data: Uint8Array): Promise<void> {
    this.#count += 1;
    return this.put(`written-${this.#count}`, data);
  }

  async put(object: string, data: Uint8Array): Promise<void> {
    const steps = [{ type: "writeFull", length: data.byteLength }] as const;
    const result = await this.#client.operate({ pool: this.#pool, object }, steps, { data });
    if (result.type === "failed") throw new Error(result.failure.detail);
  }

  async get(object: string, length: number): Promise<void> {
    const steps = [{ type: "read", offset: 0, length }] as const;
    const result = await this.#client.operate({ pool: this.#pool, object }, steps);
    if (result.type === "failed") throw new Error(result.failure.detail);
    if (result.data.byteLength !== length) throw new Error(`${object} is shorter than written`);
  }
}

async function measureWrites(
  objects: PoolClient,
  { what, size, inFlight, ratioMin }: WriteCase,
  sizes: Sizes,
  progress: (step: string) => void,
): Promise<Measurement[]> {
  const data = randomBytes(createPrng(size), size);
  const rounds: Round[] = [];
  const baseline = await PerformanceBaseline.start(size);
  try {
    for (let round = 1; round <= sizes.roundCount; round++) {
      progress(`${what}, round ${round} of ${sizes.roundCount}`);
      const bare = await measureRate(() => baseline.write(data), inFlight, sizes);
      const kelp = await measureRate(() => objects.write(data), inFlight, sizes);
      rounds.push({ floor: bare, kelp });
    }
  } finally {
    await baseline.stop();
  }
  const ratios = rounds.map(({ floor: bare, kelp }) => kelp.perSecond / bare.perSecond);
  const p99 = rounds.map(({ kelp }) => kelp.p99Ms);
  return [
    { what, ...summarize(rounds.map(({ kelp }) => kelp.perSecond)), unit: "/s" },
    {
      what: `${what}, bare stores`,
      ...summarize(rounds.map((round) => round.floor.perSecond)),
      unit: "/s",
    },
    { what: `${what}, Kelp / bare stores`, ...summarize(ratios), unit: "x", atLeast: ratioMin },
    {
      what: `${what}, bare stores, p99`,
      ...summarize(rounds.map((round) => round.floor.p99Ms)),
      unit: "ms",
    },
    {
      what: `${what}, p99`,
      ...summarize(p99),
      unit: "ms",
      ...(size === SMALL && { atMost: MAX_SMALL_P99_MS }),
    },
  ];
}

async function measureReads(
  objects: PoolClient,
  { what, size, inFlight, unit, atLeast }: ReadCase,
  sizes: Sizes,
  progress: (step: string) => void,
): Promise<Measurement[]> {
  const count = size === SMALL ? sizes.smallReadCount : LARGE_READ_COUNT;
  const data = randomBytes(createPrng(size), size);
  const names = Array.from({ length: count }, (_, index) => `read-${size}-${index}`);
  for (let from = 0; from < count; from += inFlight) {
    await Promise.all(names.slice(from, from + inFlight).map((name) => objects.put(name, data)));
  }
  let next = 0;
  const read = (): Promise<void> => {
    next = (next + 7) % count;
    return objects.get(names[next] as string, size);
  };
  const rounds: Round[] = [];
  const baseline = await PerformanceBaseline.start(size);
  try {
    for (let round = 1; round <= sizes.roundCount; round++) {
      progress(`${what}, round ${round} of ${sizes.roundCount}`);
      const bare = await measureRate(() => baseline.read(), inFlight, sizes);
      rounds.push({ floor: bare, kelp: await measureRate(read, inFlight, sizes) });
    }
  } finally {
    await baseline.stop();
  }
  const amount = ({ perSecond }: Rate): number =>
    unit === "/s" ? perSecond : (perSecond * size) / 1e6;
  const ratios = rounds.map(({ floor: bare, kelp }) => kelp.perSecond / bare.perSecond);
  return [
    { what, ...summarize(rounds.map(({ kelp }) => amount(kelp))), unit, atLeast },
    {
      what: `${what}, bare stores`,
      ...summarize(rounds.map((round) => amount(round.floor))),
      unit,
    },
    { what: `${what}, Kelp / bare stores`, ...summarize(ratios), unit: "x" },
  ];
}

async function measureRate(
  operation: () => Promise<void>,
  inFlight: number,
  sizes: Sizes,
): Promise<Rate> {
  await runLoad(operation, inFlight, sizes.warmUpMs);
  const { latencies, seconds } = await runLoad(operation, inFlight, sizes.measuredMs);
  const summary = latencies.summary();
  return { ...summary, perSecond: summary.count / seconds };
}

async function runLoad(operation: () => Promise<void>, inFlight: number, durationMs: number) {
  const latencies = new Latencies();
  const startMs = performance.now();
  const endMs = startMs + durationMs;
  const work = async (): Promise<void> => {
    do {
      const operationStartMs = performance.now();
      await operation();
      latencies.add(performance.now() - operationStartMs);
    } while (performance.now() < endMs);
  };
  await Promise.all(Array.from({ length: inFlight }, work));
  return { latencies, seconds: (performance.now() - startMs) / 1_000 };
}

function summarize(values: readonly number[]): Pick<Measurement, "value" | "spread"> {
  return { value: median(values), spread: spread(values) };
}
