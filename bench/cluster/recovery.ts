/**
 * Recovery throughput, its effect on clients, and OSD restart time. Data goes to TMPDIR.
 *
 * A full run takes many minutes. BENCH_PARTS=peering,busy,idle,objects selects the cases; BENCH_MIB
 * and BENCH_OBJECTS set the amount of data.
 */

import { performance } from "node:perf_hooks";
import { median, spread } from "../../cli/placement-bench/statistics.ts";
import { osdId, type PoolId } from "../../cluster/base/ids.ts";
import { TestCluster } from "../../test/support/cluster/test-cluster.ts";
import { anonymousMiB, MixedLoad, ObjectSet, type Rate } from "../load/recovery-objects.ts";
import { PgProbes, type RestartTimes, restartOsd } from "../load/recovery-restart.ts";
import type { Bench, Measurement, Scale } from "../support/bench.ts";

const LARGE = 4 << 20;
const LARGE_IN_FLIGHT = 8;
const TINY = 100;
const TINY_IN_FLIGHT = 256;
const CLEAN_TIMEOUT_MS = 600_000;
const SAMPLE_MS = 100;
/** The OSD that is marked out and in. */
const TARGET_OSD = osdId(3);

const MIN_RECOVERY_MB_PER_SECOND = 60;
const MIN_THROUGHPUT_RATIO = 0.8;
const MAX_P99_RATIO = 2;
const MAX_LARGE_STORE_SECONDS = 10;
const MAX_MEMORY_MIB = 400;
const MAX_PEERING_SECONDS = 3;

const { BENCH_MIB = "2048", BENCH_OBJECTS = "1000000" } = process.env;

interface Sizes {
  readonly largeCount: number;
  readonly tinyCount: number;
  readonly pgNum: number;
  readonly peeringPgNum: number;
  readonly loadMs: number;
  readonly roundCount: number;
  /** Number of objects of each size in the client load. */
  readonly mixedCount: number;
}
const SIZES: Readonly<Record<Scale, Sizes>> = {
  full: {
    largeCount: Number(BENCH_MIB) / 4,
    tinyCount: Number(BENCH_OBJECTS),
    pgNum: 64,
    peeringPgNum: 256,
    loadMs: 15_000,
    roundCount: 3,
    // Enough that clients rarely contend for an object.
    mixedCount: 500,
  },
  tiny: {
    // Enough for every PG to hold an object, so that any remapping moves data.
    largeCount: 7,
    tinyCount: 100,
    pgNum: 4,
    peeringPgNum: 4,
    loadMs: 50,
    roundCount: 1,
    mixedCount: 10,
  },
};

type Progress = (step: string) => void;
interface BenchCase {
  readonly osds: number;
  measure(cluster: TestCluster, sizes: Sizes, progress: Progress): Promise<Measurement[]>;
}
const CASES: Readonly<Record<string, BenchCase>> = {
  peering: { osds: 4, measure: measurePeering },
  busy: { osds: 4, measure: measureRecoveryUnderLoad },
  // Must be the last four-OSD case, because it leaves an OSD stopped.
  idle: { osds: 4, measure: measureIdleRecovery },
  objects: { osds: 1, measure: measureLargeStore },
};

export const recoveryBench: Bench = {
  name: "recovery",
  about: "recovery throughput, client impact and OSD restart time",
  async run(scale, progress) {
    const { BENCH_PARTS: names = Object.keys(CASES).join() } = process.env;
    const measured: Measurement[] = [];
    for (const parts of groupByCluster(scale, names.split(",").map(findCase))) {
      await withCluster(parts[0]?.osds ?? 0, async (cluster) => {
        for (const part of parts) {
          measured.push(...(await part.measure(cluster, SIZES[scale], progress)));
        }
      });
    }
    return measured;
  },
};

function findCase(name: string): BenchCase {
  const part = CASES[name];
  if (part === undefined) throw new Error(`unknown case "${name}" in BENCH_PARTS`);
  return part;
}

/**
 * Groups the cases by cluster. A full run uses a fresh cluster for each; the smoke test shares
 * them.
 */
function groupByCluster(scale: Scale, parts: readonly BenchCase[]): (readonly BenchCase[])[] {
  if (scale === "full") return parts.map((part) => [part]);
  const sizes = new Set(parts.map(({ osds }) => osds));
  return [...sizes].map((size) => parts.filter(({ osds }) => osds === size));
}

async function measureIdleRecovery(
  cluster: TestCluster,
  sizes: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const { objects } = await createFilledPool(cluster, "idle", sizes, progress);
  const measured: Measurement[] = [];
  const measure = async (what: string, change: () => Promise<unknown>): Promise<void> => {
    progress(`${what}, waiting for active+clean`);
    const before = cluster.map;
    const startMs = performance.now();
    await change();
    await cluster.activeAndClean(CLEAN_TIMEOUT_MS);
    const seconds = (performance.now() - startMs) / 1_000;
    const value = objects.bytesMoved(before, cluster.map) / 1e6 / seconds;
    measured.push({ what, value, unit: "MB/s", atLeast: MIN_RECOVERY_MB_PER_SECOND });
  };
  await measure("recovery, an OSD marked out", () => markOsd(cluster, "osdOut"));
  await measure("recovery, marked in again", () => markOsd(cluster, "osdIn"));
  await measure("recovery, stopped and marked out", async () => {
    await cluster.osd(TARGET_OSD).kill("SIGTERM");
    await markOsd(cluster, "osdOut");
  });
  return measured;
}

async function measureRecoveryUnderLoad(
  cluster: TestCluster,
  sizes: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const { pool } = await createFilledPool(cluster, "busy", sizes, progress);
  const load = await MixedLoad.prepare(await cluster.client(), pool, sizes.mixedCount);
  const rounds: { readonly healthy: Rate; readonly during: Rate }[] = [];
  for (let round = 1; round <= sizes.roundCount; round++) {
    progress(`client load during recovery, round ${round} of ${sizes.roundCount}`);
    const healthy = await load.run(sizes.loadMs);
    await markOsd(cluster, round % 2 === 1 ? "osdOut" : "osdIn");
    let isClean = false;
    const clean = cluster.activeAndClean(CLEAN_TIMEOUT_MS).then(() => {
      isClean = true;
    });
    const [during] = await Promise.all([load.run(sizes.loadMs, () => isClean), clean]);
    rounds.push({ healthy, during });
  }
  // Restore the map for the next case.
  if (sizes.roundCount % 2 === 1) await markOsd(cluster, "osdIn");
  const what = "4 and 64 KiB reads and writes, 16 in flight";
  const throughput = rounds.map(({ healthy, during }) => during.perSecond / healthy.perSecond);
  const p99 = rounds.map(({ healthy, during }) => during.p99Ms / healthy.p99Ms);
  return [
    { what, ...summarize(rounds.map(({ healthy }) => healthy.perSecond)), unit: "/s" },
    { what: `${what}, p99`, ...summarize(rounds.map(({ healthy }) => healthy.p99Ms)), unit: "ms" },
    {
      what: "throughput during recovery / healthy",
      ...summarize(throughput),
      unit: "x",
      atLeast: MIN_THROUGHPUT_RATIO,
    },
    { what: "p99 during recovery / healthy", ...summarize(p99), unit: "x", atMost: MAX_P99_RATIO },
  ];
}

async function measureLargeStore(
  cluster: TestCluster,
  sizes: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const pool = await cluster.createPool({ name: "many", size: 1, minSize: 1, pgNum: 64 });
  const client = await cluster.client();
  const { tinyCount } = sizes;
  const objects = new ObjectSet(client, pool, "", TINY);
  const filling = await measurePeakMemory(cluster, () =>
    objects.fill(tinyCount, TINY_IN_FLIGHT, (count) =>
      progress(`${count} of ${tinyCount} small objects`),
    ),
  );
  const probes = new PgProbes(client, pool);
  await probes.write();
  const memory: number[] = [];
  const restarts = await measureRestarts(cluster, { id: 0, probes, sizes, progress }, () => {
    memory.push(anonymousMiB(cluster.osd(0).pid));
  });
  progress("memory under load");
  const load = await MixedLoad.prepare(client, pool, sizes.mixedCount);
  const loaded = await measurePeakMemory(cluster, () => load.run(sizes.loadMs));
  const what = `an OSD with ${tinyCount} objects`;
  const atMost = MAX_MEMORY_MIB;
  return [
    {
      what: `${what}, start to all PGs active`,
      ...summarize(restarts.map(({ activeMs }) => activeMs / 1_000)),
      unit: "s",
      atMost: MAX_LARGE_STORE_SECONDS,
    },
    { what: `${what}, memory after start`, ...summarize(memory), unit: "MiB", atMost },
    { what: `${what}, memory under load`, value: loaded, unit: "MiB", atMost },
    { what: `${what}, memory while filling`, value: filling, unit: "MiB", atMost },
  ];
}

/** Returns osd.0's peak anonymous memory while `work` runs. */
async function measurePeakMemory(
  cluster: TestCluster,
  work: () => Promise<unknown>,
): Promise<number> {
  const { pid } = cluster.osd(0);
  let peak = anonymousMiB(pid);
  const sampling = setInterval(() => {
    peak = Math.max(peak, anonymousMiB(pid));
  }, SAMPLE_MS);
  try {
    await work();
  } finally {
    clearInterval(sampling);
  }
  return peak;
}

async function measurePeering(
  cluster: TestCluster,
  sizes: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const { peeringPgNum: pgNum } = sizes;
  const pool = await cluster.createPool({ name: "pgs", size: 3, pgNum });
  const probes = new PgProbes(await cluster.client(), pool);
  await probes.write();
  const restarts = await measureRestarts(cluster, { id: 0, probes, sizes, progress });
  const what = `${pgNum} PGs, from an OSD's start`;
  return [
    { what: `${what} until it serves`, ...seconds(restarts, "servingMs") },
    {
      what: `${what} until all are active`,
      ...seconds(restarts, "activeMs"),
      atMost: MAX_PEERING_SECONDS,
    },
    { what: `${what} until all are reported clean`, ...seconds(restarts, "cleanMs") },
  ];
}

interface RestartOptions {
  readonly id: number;
  readonly probes: PgProbes;
  readonly sizes: Sizes;
  readonly progress: Progress;
}

async function measureRestarts(
  cluster: TestCluster,
  { id, probes, sizes: { roundCount }, progress }: RestartOptions,
  after: () => void = () => {},
): Promise<RestartTimes[]> {
  const restarts: RestartTimes[] = [];
  for (let round = 1; round <= roundCount; round++) {
    progress(`restart ${round} of ${roundCount}`);
    restarts.push(await restartOsd(cluster, id, probes));
    after();
  }
  return restarts;
}

async function withCluster(
  osds: number,
  measure: (cluster: TestCluster) => Promise<void>,
): Promise<void> {
  const cluster = await TestCluster.start({ osds });
  try {
    await measure(cluster);
  } finally {
    await cluster.close();
  }
}

async function createFilledPool(
  cluster: TestCluster,
  name: string,
  { largeCount, pgNum }: Sizes,
  progress: Progress,
): Promise<{ readonly pool: PoolId; readonly objects: ObjectSet }> {
  const pool = await cluster.createPool({ name, size: 3, pgNum });
  const objects = new ObjectSet(await cluster.client(), pool, "large-", LARGE);
  await objects.fill(largeCount, LARGE_IN_FLIGHT, (count) =>
    progress(`${count} of ${largeCount} objects of 4 MiB`),
  );
  return { pool, objects };
}

/** Also waits for this process to receive the new map, which `activeAndClean` relies on. */
async function markOsd(cluster: TestCluster, type: "osdOut" | "osdIn"): Promise<void> {
  await cluster.runCommand({ type, osds: [TARGET_OSD] });
  const isOut = type === "osdOut";
  await cluster.until(`osd.${TARGET_OSD} is ${isOut ? "out" : "in"}`, ({ reweights }) => {
    return (reweights.get(TARGET_OSD)?.weight === 0) === isOut;
  });
}

function seconds(restarts: readonly RestartTimes[], name: keyof RestartTimes) {
  return { ...summarize(restarts.map((each) => each[name] / 1_000)), unit: "s" };
}

function summarize(values: readonly number[]): Pick<Measurement, "value" | "spread"> {
  return { value: median(values), spread: spread(values) };
}
