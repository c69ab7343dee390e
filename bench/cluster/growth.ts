/** How memory use, balance and recovery hold up as a bucket grows, and what terabytes cost. */

import { storeUsage } from "../../admin/cluster/osds.ts";
import { osdId } from "../../cluster/base/ids.ts";
import type { OsdDf } from "../../cluster/message/query.ts";
import { TestCluster } from "../../test/harness/cluster/test-cluster.ts";
import { formatCosts } from "../growth/sizes/meter.ts";
import { canModelLargeDisks, measureSizes } from "../growth/sizes/sizes.ts";
import { anonymousMiB, sampleDuring } from "../load/processes.ts";
import { addGateway, type S3Cluster } from "../load/s3-cluster.ts";
import { LoadGenerator, workloadName } from "../s3-load/load-generator.ts";
import { type Bench, type Measurement, type Progress, selectCases } from "../support/bench.ts";

const { BENCH_OBJECTS = "100000", BENCH_PARTS } = process.env;

const SIZES = {
  full: { objectCount: Number(BENCH_OBJECTS), normalMs: 15_000, pgNum: 32 },
  tiny: { objectCount: 10, normalMs: 50, pgNum: 4 },
};
type Sizes = (typeof SIZES)["full"];

/** With more OSDs than replicas, usage can be uneven and an OSD's data has somewhere to go. */
const RECOVERY_OSDS = 5;
const RECOVERY_OBJECT_BYTES = 32 << 10;
const RECOVERY_TIMEOUT_MS = 1_800_000;
const PROGRESS_INTERVAL_MS = 1_000;
const FILL_CONCURRENCY = 128;

export const growthBench: Bench = {
  name: "growth",
  about: "recovery with many objects in one bucket, and costs on fabricated OSDs of up to 5.5 TB",
  skippedParts: () =>
    canModelLargeDisks() ? [] : ["sizes: needs root, loop devices, cgroups and a C compiler"],
  format: formatCosts,
  async run(scale, progress) {
    if (!/^[1-9]\d+$/.test(BENCH_OBJECTS)) {
      throw new Error(`BENCH_OBJECTS must be an integer of at least 10, got "${BENCH_OBJECTS}"`);
    }
    const parts = {
      recovery: () => measureRecovery(SIZES[scale], progress),
      sizes: () => (canModelLargeDisks() ? measureSizes(scale, progress) : []),
    };
    const measurements: Measurement[] = [];
    for (const part of selectCases(parts, BENCH_PARTS)) measurements.push(...(await part()));
    return measurements;
  },
};

async function measureRecovery(sizes: Sizes, progress: Progress): Promise<Measurement[]> {
  const cluster = await TestCluster.start({ osds: RECOVERY_OSDS });
  return await withCluster(addGateway(cluster, sizes.pgNum), (s3) =>
    withPeakMemory(s3, async () => {
      const recovered = new AbortController();
      const { objectCount } = sizes;
      const load = new LoadGenerator(s3.endpoint, { objectCount, signal: recovered.signal });
      await load.createBucket();
      await fill(load, RECOVERY_OBJECT_BYTES, progress);
      const workloads = (["put", "get"] as const).map((operation) => ({
        operation,
        size: RECOVERY_OBJECT_BYTES,
        concurrency: 4,
      }));
      const runBoth = (ms: number) => Promise.all(workloads.map((each) => load.run(each, ms)));
      progress("measuring normal latency");
      const normal = await runBoth(sizes.normalMs);
      const imbalance = measureImbalance(JSON.parse(await s3.kelp("df", "--osds", "--json")));

      progress("measuring latency during recovery");
      await s3.kelp("osd", "out", "0");
      await cluster.until("osd.0 is out", ({ reweights }) => reweights.get(osdId(0))?.weight === 0);
      const [degraded] = await Promise.all([
        runBoth(RECOVERY_TIMEOUT_MS),
        cluster.activeAndClean(RECOVERY_TIMEOUT_MS).finally(() => recovered.abort()),
      ]);
      const latencies = workloads.map((workload, index) => ({
        what: `${workloadName(workload)}, p99 during recovery`,
        value: Number(degraded[index]?.p99Ms) / Number(normal[index]?.p99Ms),
        unit: "x normal",
        atMost: 2,
      }));
      return [...imbalance, ...latencies];
    }),
  );
}

function measureImbalance({ rows }: OsdDf): Measurement[] {
  const tolerance = 0.15;
  const usages = rows.map(storeUsage);
  const mean = usages.reduce((sum, usage) => sum + usage) / usages.length;
  const unit = "x the mean";
  return [
    {
      what: "usage of the fullest OSD",
      value: Math.max(...usages) / mean,
      unit,
      atMost: 1 + tolerance,
    },
    {
      what: "usage of the emptiest OSD",
      value: Math.min(...usages) / mean,
      unit,
      atLeast: 1 - tolerance,
    },
  ];
}

/** Writes the generator's working set. */
async function fill(load: LoadGenerator, size: number, progress: Progress): Promise<void> {
  const report = () => progress(`${load.requestCount} objects written`);
  const timer = setInterval(report, PROGRESS_INTERVAL_MS);
  const filling = load.prepare({ operation: "get", size, concurrency: FILL_CONCURRENCY }, 0);
  await filling.finally(() => clearInterval(timer));
}

/** Adds the peak anonymous memory of the gateway and the OSDs to the results of `work`. */
async function withPeakMemory(
  { gatewayPid, osdPids }: S3Cluster,
  work: () => Promise<Measurement[]>,
): Promise<Measurement[]> {
  const working = work();
  const peakOf = async (daemon: string, pids: readonly number[], atMost: number) => {
    const samples = await sampleDuring(
      () => Math.max(...pids.map(anonymousMiB)),
      () => working,
    );
    const value = samples.reduce((peak, sample) => Math.max(peak, sample));
    return { what: `peak ${daemon} memory`, value, unit: "MiB", atMost };
  };
  const peaks = await Promise.all([
    peakOf("gateway", [gatewayPid], 300),
    peakOf("OSD", osdPids, 400),
  ]);
  return [...(await working), ...peaks];
}

async function withCluster<T>(
  starting: Promise<S3Cluster>,
  body: (cluster: S3Cluster) => Promise<T>,
) {
  const cluster = await starting;
  return await body(cluster).finally(() => cluster.close());
}
