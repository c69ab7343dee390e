/**
 * Throughput of three OSDs with three replicas, measured through the cluster client. Rounds
 * alternate with the performance baseline of three bare LevelDB stores (load/baseline.ts). Data
 * goes to KELP_BENCH_DIR.
 */

import { createPrng, randomBytes } from "../../cluster/base/prng.ts";
import { TestCluster } from "../../test/harness/cluster/test-cluster.ts";
import { PerformanceBaseline } from "../load/baseline.ts";
import { type Rate, runLoad } from "../load/closed-loop.ts";
import { PoolClient } from "../load/recovery-objects.ts";
import { type Bench, type Measurement, type Progress, summarize } from "../support/bench.ts";

const SMALL = 4 << 10;
const MEDIUM = 64 << 10;
const LARGE = 4 << 20;

const SIZES = {
  full: {
    roundCount: 3,
    measuredMs: 4_000,
    warmUpMs: 1_000,
    // Initial load that lets V8 optimise the OSDs' code.
    jitWarmUpMs: 10_000,
    pgNum: 32,
    smallReadCount: 1_000,
  },
  tiny: {
    roundCount: 1,
    measuredMs: 50,
    warmUpMs: 0,
    jitWarmUpMs: 0,
    pgNum: 2,
    smallReadCount: 32,
  },
};
type Sizes = typeof SIZES.full;

interface Workload {
  readonly what: string;
  readonly size: number;
  readonly inFlight: number;
}

interface WriteCase extends Workload {
  readonly minRatio: number;
}
interface Run {
  readonly objects: PoolClient;
  readonly sizes: Sizes;
  readonly progress: Progress;
}

const WRITES: readonly WriteCase[] = [
  { what: "4 KiB writes, 16 in flight", size: SMALL, inFlight: 16, minRatio: 0.5 },
  { what: "4 KiB writes, 32 in flight", size: SMALL, inFlight: 32, minRatio: 0.5 },
  { what: "64 KiB writes, 16 in flight", size: MEDIUM, inFlight: 16, minRatio: 0.7 },
  { what: "4 MiB writes, 4 in flight", size: LARGE, inFlight: 4, minRatio: 0.7 },
];
const MAX_SMALL_P99_MS = 40;

interface ReadCase extends Workload {
  readonly unit: "/s" | "MB/s";
  readonly atLeast: number;
}
const READS: readonly ReadCase[] = [
  { what: "4 KiB reads", size: SMALL, inFlight: 32, unit: "/s", atLeast: 15_000 },
  { what: "4 MiB reads", size: LARGE, inFlight: 4, unit: "MB/s", atLeast: 800 },
];
const LARGE_READ_COUNT = 16;
const WARM_UP_IN_FLIGHT = 32;

export const clusterBench: Bench = {
  name: "cluster",
  about: "three OSDs through the cluster client, compared with three bare LevelDB stores",
  async run(scale, progress) {
    const sizes = SIZES[scale];
    const cluster = await TestCluster.start({ osds: 3 });
    try {
      const pool = await cluster.createPool({ name: "bench", size: 3, pgNum: sizes.pgNum });
      await cluster.activeAndClean();
      const objects = new PoolClient(await cluster.client(), pool);
      progress("warming up");
      const data = randomBytes(createPrng(0), SMALL);
      await runLoad(() => writeNewObject(objects, data), WARM_UP_IN_FLIGHT, sizes.jitWarmUpMs);
      const measured: Measurement[] = [];
      const run = { objects, sizes, progress };
      for (const each of WRITES) measured.push(...(await measureWrites(run, each)));
      for (const each of READS) measured.push(...(await measureReads(run, each)));
      return measured;
    } finally {
      await cluster.close();
    }
  },
};

async function measureWrites(run: Run, workload: WriteCase): Promise<Measurement[]> {
  const { what, size, minRatio } = workload;
  const data = randomBytes(createPrng(size), size);
  const { bare, kelp, ratios } = await alternateWithBaseline(run, workload, {
    bare: (baseline) => baseline.write(data),
    kelp: () => writeNewObject(run.objects, data),
  });
  const rates = (rounds: readonly Rate[]) => summarize(rounds.map(({ perSecond }) => perSecond));
  const p99 = (rounds: readonly Rate[]) => summarize(rounds.map(({ p99Ms }) => p99Ms));
  const p99Target = size === SMALL && { atMost: MAX_SMALL_P99_MS };
  return [
    { what, ...rates(kelp), unit: "/s" },
    { what: `${what}, bare stores`, ...rates(bare), unit: "/s" },
    { what: `${what}, Kelp / bare stores`, ...summarize(ratios), unit: "x", atLeast: minRatio },
    { what: `${what}, bare stores, p99`, ...p99(bare), unit: "ms" },
    { what: `${what}, p99`, ...p99(kelp), unit: "ms", ...p99Target },
  ];
}

async function measureReads(run: Run, workload: ReadCase): Promise<Measurement[]> {
  const { objects, sizes } = run;
  const { what, size, inFlight, unit, atLeast } = workload;
  const count = size === SMALL ? sizes.smallReadCount : LARGE_READ_COUNT;
  const data = randomBytes(createPrng(size), size);
  const names = Array.from({ length: count }, (_, index) => `read-${size}-${index}`);
  for (let from = 0; from < count; from += inFlight) {
    await Promise.all(names.slice(from, from + inFlight).map((name) => objects.write(name, data)));
  }
  let next = 0;
  const read = (): Promise<void> => {
    next = (next + 7) % count;
    return objects.read(names[next] as string, size);
  };
  const { bare, kelp, ratios } = await alternateWithBaseline(run, workload, {
    bare: (baseline) => baseline.read(),
    kelp: read,
  });
  const amount = ({ perSecond }: Rate): number =>
    unit === "/s" ? perSecond : (perSecond * size) / 1e6;
  return [
    { what, ...summarize(kelp.map(amount)), unit, atLeast },
    { what: `${what}, bare stores`, ...summarize(bare.map(amount)), unit },
    { what: `${what}, Kelp / bare stores`, ...summarize(ratios), unit: "x" },
  ];
}

let writeCount = 0;

function writeNewObject(objects: PoolClient, data: Uint8Array): Promise<void> {
  writeCount += 1;
  return objects.write(`written-${writeCount}`, data);
}

/** Measures an operation on the bare stores and on Kelp, in alternating rounds. */
async function alternateWithBaseline(
  { sizes, progress }: Run,
  { what, size, inFlight }: Workload,
  operations: { bare: (baseline: PerformanceBaseline) => Promise<void>; kelp: () => Promise<void> },
) {
  const measure = async (operation: () => Promise<void>): Promise<Rate> => {
    await runLoad(operation, inFlight, sizes.warmUpMs);
    return await runLoad(operation, inFlight, sizes.measuredMs);
  };
  const results = { bare: [] as Rate[], kelp: [] as Rate[], ratios: [] as number[] };
  const baseline = await PerformanceBaseline.start(size);
  try {
    for (let round = 1; round <= sizes.roundCount; round++) {
      progress(`${what}, round ${round} of ${sizes.roundCount}`);
      const bare = await measure(() => operations.bare(baseline));
      const kelp = await measure(operations.kelp);
      results.bare.push(bare);
      results.kelp.push(kelp);
      results.ratios.push(kelp.perSecond / bare.perSecond);
    }
  } finally {
    await baseline.stop();
  }
  return results;
}
