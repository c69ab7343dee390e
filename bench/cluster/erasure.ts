/** A 2+2 erasure-coded pool compared with three replicas. BENCH_PARTS selects cases. */

import { createHash, randomBytes } from "node:crypto";
import { type OsdId, osdId } from "../../cluster/base/ids.ts";
import type { ErasureProfile } from "../../cluster/erasure/profile.ts";
import { computeFragments } from "../../cluster/erasure/reed-solomon.ts";
import { GATEWAY_POOL_NAMES } from "../../cluster/map/pool-info.ts";
import { TestCluster } from "../../test/harness/cluster/test-cluster.ts";
import { countRemappedBytes, type PgReplicas } from "../load/local-kelp.ts";
import { addGateway } from "../load/s3-cluster.ts";
import { compareSides, ratioOf } from "../load/turns.ts";
import { measureSides, SIZES as ROUND_SIZES } from "../s3/rounds.ts";
import type { Side } from "../s3/sides.ts";
import { WORKLOADS } from "../s3/workloads.ts";
import { LoadGenerator, workloadName } from "../s3-load/load-generator.ts";
import {
  type Bench,
  elapsedMs,
  type Measurement,
  type Progress,
  type Scale,
  selectCases,
  summarize,
  timed,
} from "../support/bench.ts";

const PROFILE = { k: 2, m: 2 };
const MIB = 1 << 20;
const { "put-4m": PUT, "get-4m": GET } = WORKLOADS;
/** Just too large to be stored in the index, so these requests reach the data pool. */
const SMALL_WORKLOADS = (["put", "get"] as const).map((operation) => ({
  operation,
  size: 20 << 10,
  concurrency: 4,
}));
const REBUILD_TIMEOUT_MS = 600_000;

const SIZES = {
  full: { ...ROUND_SIZES.full, encodeCount: 50, jitMs: 20_000, storedCount: 192, latencyMs: 5_000 },
  tiny: {
    ...ROUND_SIZES.tiny,
    encodeCount: 1,
    jitMs: 50,
    storedCount: 16,
    latencyMs: 100,
    pgNum: 8,
  },
};

interface Run {
  readonly scale: Scale;
  readonly progress: Progress;
}

const CASES: Record<string, (run: Run) => Measurement[] | Promise<Measurement[]>> = {
  codec: measureCodec,
  replicas: compareWithReplicas,
  degraded: measureDegradedReads,
  rebuild: compareRebuilds,
};

export const erasureBench: Bench = {
  name: "erasure",
  about: "erasure coding: encoding, S3 throughput, degraded reads and rebuilding an OSD",
  async run(scale, progress) {
    const { BENCH_PARTS } = process.env;
    const selected = selectCases(CASES, BENCH_PARTS);
    const measured: Measurement[] = [];
    for (const [name, measure] of Object.entries(CASES)) {
      if (!selected.includes(measure)) continue;
      progress(name);
      const results = await measure({ scale, progress });
      measured.push(...results.map((each) => ({ ...each, what: `${name}: ${each.what}` })));
    }
    return measured;
  },
};

/** Includes the copies into and out of WebAssembly memory, and the allocation of the parity. */
function measureCodec({ scale }: Run): Measurement[] {
  const { encodeCount, roundCount } = SIZES[scale];
  const data = randomBytes(4 * MIB);
  const known = new Map([0, 1, 2, 3].map((at) => [at, data.subarray(at * MIB, (at + 1) * MIB)]));
  const measureRates = (work: () => unknown): number[] => {
    const repeat = () => {
      for (let count = 0; count < encodeCount; count++) work();
    };
    repeat();
    return Array.from({ length: roundCount }, () => (4 * encodeCount * 1_000) / timed(repeat).ms);
  };
  const encoding = measureRates(() => computeFragments({ k: 4, m: 2 }, known, [4, 5]));
  const md5 = measureRates(() => createHash("md5").update(data).digest());
  return [
    { what: "encoding 4+2", ...summarize(encoding), unit: "MiB/s" },
    { what: "MD5", ...summarize(md5), unit: "MiB/s" },
    toRatio("encoding vs MD5", encoding, md5, 4),
  ];
}

async function compareWithReplicas(run: Run): Promise<Measurement[]> {
  const sides = [kelpSide(run, "Kelp", PROFILE), kelpSide(run, "3 replicas")];
  const { workloads, failures } = await measureSides(sides, [PUT, GET], run.scale, run.progress);
  if (failures.length > 0) throw new Error(failures.join("\n"));
  return workloads.flatMap(({ workload, rounds }) => {
    const targets = workload === PUT ? { "3 replicas": 1.25 } : {};
    return compareSides({ title: workloadName(workload), targets }, rounds);
  });
}

async function measureDegradedReads(run: Run): Promise<Measurement[]> {
  const { roundCount, roundMs, objectCount = 64 } = SIZES[run.scale];
  const { cluster, s3 } = await startKelp(run, 4, PROFILE);
  try {
    const load = new LoadGenerator(s3.endpoint, { objectCount });
    await load.createBucket();
    const measureRates = async (): Promise<number[]> => {
      const rates: number[] = [];
      while (rates.length <= roundCount) rates.push((await load.run(GET, roundMs)).perSecond);
      return rates.slice(1);
    };
    // Some PGs of the index are about to lose two of their three replicas.
    await s3.kelp("pool", "set", GATEWAY_POOL_NAMES.index, "min_size", "1", "--yes");
    const normal = await measureRates();
    for (const osd of [0, 1]) await cluster.osd(osdId(osd)).kill("SIGTERM");
    const degraded = await measureRates();
    return [
      { what: "GET 4 MiB, all OSDs up", ...summarize(normal), unit: "/s" },
      { what: "GET 4 MiB, two OSDs down", ...summarize(degraded), unit: "/s" },
      toRatio("two OSDs down vs all up", degraded, normal, 0.6),
    ];
  } finally {
    await s3.close();
  }
}

async function compareRebuilds(run: Run): Promise<Measurement[]> {
  const replicated = await measureRebuild(run);
  const erasure = await measureRebuild(run, PROFILE);
  return [
    ...replicated.figures,
    ...erasure.figures,
    toRatio("2+2 vs 3 replicas", [erasure.rate], [replicated.rate], 0.5),
  ];
}

/**
 * Rebuilds one of six OSDs on an idle cluster, and then starts to rebuild another under client load.
 * The rate counts the bytes written to new members, not the k times as many that they encode.
 */
async function measureRebuild(run: Run, erasure?: ErasureProfile) {
  const { storedCount, latencyMs } = SIZES[run.scale];
  const { cluster, s3 } = await startKelp(run, 6, erasure);
  const listPgs = async (): Promise<PgReplicas[]> =>
    JSON.parse(await s3.kelp("pg", "ls", "--json"));
  try {
    const rebuilt = new AbortController();
    const load = new LoadGenerator(s3.endpoint, {
      objectCount: storedCount,
      signal: rebuilt.signal,
    });
    await load.createBucket();
    await load.prepare(GET, 0);
    const before = await listPgs();
    const idleMs = await elapsedMs(() =>
      removeOsd(cluster, osdId(0)).then(() => cluster.activeAndClean(REBUILD_TIMEOUT_MS)),
    );
    const bytes = countRemappedBytes(before, await listPgs()) / (erasure?.k ?? 1);
    const rate = bytes / MIB / (idleMs / 1_000);

    const normal = await runSmallWorkloads(load, latencyMs);
    await removeOsd(cluster, osdId(1));
    const [during] = await Promise.all([
      runSmallWorkloads(load, 2 * latencyMs),
      cluster.activeAndClean(REBUILD_TIMEOUT_MS).finally(() => rebuilt.abort()),
    ]);
    const latencies = SMALL_WORKLOADS.map((workload, index) => ({
      what: `${titleOf(erasure)}, p99 of ${workloadName(workload)}`,
      value: Number(during[index]?.p99Ms) / Number(normal[index]?.p99Ms),
      unit: "x normal",
      atMost: 2,
    }));
    return {
      rate,
      figures: [{ what: titleOf(erasure), value: rate, unit: "MiB/s" }, ...latencies],
    };
  } finally {
    await s3.close();
  }
}

async function removeOsd(cluster: TestCluster, osd: OsdId): Promise<void> {
  await cluster.osd(osd).kill("SIGTERM");
  await cluster.runCommand({ type: "osdOut", osds: [osd] });
  await cluster.until(`osd.${osd} is out`, ({ reweights }) => reweights.get(osd)?.weight === 0);
}

function kelpSide(run: Run, title: string, erasure?: ErasureProfile): Side {
  return {
    title,
    kind: "kelp",
    setUp: "A gateway, a monitor and 4 OSDs.",
    start: async () => (await startKelp(run, 4, erasure)).s3,
  };
}

/** Warms up with small objects, because enough large ones for V8 to optimize would fill the disk. */
async function startKelp(run: Run, osds: number, erasure?: ErasureProfile) {
  const { pgNum, jitMs } = SIZES[run.scale];
  const cluster = await TestCluster.start({ osds });
  const s3 = await addGateway(cluster, pgNum, erasure);
  try {
    const load = new LoadGenerator(s3.endpoint, { objectCount: 100 });
    await load.createBucket();
    await runSmallWorkloads(load, jitMs);
    return { cluster, s3 };
  } catch (error) {
    await s3.close();
    throw error;
  }
}

async function runSmallWorkloads(load: LoadGenerator, durationMs: number) {
  for (const workload of SMALL_WORKLOADS) await load.prepare(workload, 0);
  return await Promise.all(SMALL_WORKLOADS.map((workload) => load.run(workload, durationMs)));
}

function titleOf(erasure: ErasureProfile | undefined): string {
  return erasure === undefined ? "3 replicas" : `${erasure.k}+${erasure.m}`;
}

function toRatio(what: string, rates: number[], others: number[], atLeast: number): Measurement {
  return { ...ratioOf(what, rates, others), atLeast };
}
