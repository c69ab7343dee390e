/**
 * Recovery throughput, its effect on clients, and OSD restart time. Data goes to TMPDIR.
 *
 * A full run takes many minutes. BENCH_PARTS=peering,busy,idle,objects selects the cases; BENCH_MIB
 * and BENCH_OBJECTS set the amount of data.
 */

import { osdId } from "../../cluster/base/ids.ts";
import { TestCluster } from "../../test/harness/cluster/test-cluster.ts";
import type { Rate } from "../load/closed-loop.ts";
import { anonymousMiB, sampleDuring } from "../load/processes.ts";
import {
  MixedLoad,
  ObjectSet,
  PgProbes,
  type RestartTimes,
  restartOsd,
} from "../load/recovery-objects.ts";
import {
  type Bench,
  type Measurement,
  type Progress,
  type Scale,
  selectCases,
  summarize,
} from "../support/bench.ts";

const LARGE = 4 << 20;
const LARGE_IN_FLIGHT = 8;
const TINY = 100;
const TINY_IN_FLIGHT = 256;
const CLEAN_TIMEOUT_MS = 600_000;
/** The OSD that is marked out and in. */
const TARGET_OSD = osdId(3);

const MIN_RECOVERY_MB_PER_SECOND = 60;
const MIN_THROUGHPUT_RATIO = 0.8;
const MAX_P99_RATIO = 2;
const MAX_LARGE_STORE_SECONDS = 10;
const MAX_MEMORY_MIB = 400;
const MAX_PEERING_SECONDS = 3;

const { BENCH_MIB = "2048", BENCH_OBJECTS = "1000000" } = process.env;

const SIZES = {
  full: {
    largeCount: Number(BENCH_MIB) / 4,
    tinyCount: Number(BENCH_OBJECTS),
    pgNum: 64,
    peeringPgNum: 256,
    loadMs: 15_000,
    roundCount: 3,
    // Enough that clients rarely contend for an object.
    // Number of objects of each size in the client load.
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
type Sizes = typeof SIZES.full;

interface Run {
  readonly cluster: TestCluster;
  readonly sizes: Sizes;
  readonly progress: Progress;
}

interface BenchCase {
  readonly osds: number;
  measure(run: Run): Promise<Measurement[]>;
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
    const { BENCH_PARTS } = process.env;
    const measured: Measurement[] = [];
    for (const cases of groupByCluster(scale, selectCases(CASES, BENCH_PARTS))) {
      const cluster = await TestCluster.start({ osds: cases[0]?.osds ?? 0 });
      try {
        const run = { cluster, sizes: SIZES[scale], progress };
        for (const { measure } of cases) measured.push(...(await measure(run)));
      } finally {
        await cluster.close();
      }
    }
    return measured;
  },
};

/**
 * Groups the cases by cluster. A full run uses a fresh cluster for each; the smoke test shares
 * them.
 */
function groupByCluster(scale: Scale, cases: readonly BenchCase[]): (readonly BenchCase[])[] {
  if (scale === "full") return cases.map((benchCase) => [benchCase]);
  const sizes = new Set(cases.map(({ osds }) => osds));
  return [...sizes].map((size) => cases.filter(({ osds }) => osds === size));
}

async function measureIdleRecovery(run: Run): Promise<Measurement[]> {
  const { cluster, progress } = run;
  const { objects } = await createFilledPool(run, "idle");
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

async function measureRecoveryUnderLoad(run: Run): Promise<Measurement[]> {
  const { cluster, sizes, progress } = run;
  const { pool } = await createFilledPool(run, "busy");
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

async function measureLargeStore(run: Run): Promise<Measurement[]> {
  const { cluster, sizes, progress } = run;
  const pool = await cluster.createPool({ name: "many", size: 1, minSize: 1, pgNum: 64 });
  const client = await cluster.client();
  const { tinyCount } = sizes;
  const objects = new ObjectSet(client, pool, "", TINY);
  const fillPeakMiB = await measurePeakMemory(cluster, () =>
    objects.fill(tinyCount, TINY_IN_FLIGHT, (count) =>
      progress(`${count} of ${tinyCount} small objects`),
    ),
  );
  const probes = new PgProbes(client, pool);
  await probes.write();
  const memory: number[] = [];
  const restarts = await measureRestarts(run, probes, () => {
    memory.push(anonymousMiB(cluster.osd(0).pid));
  });
  progress("memory under load");
  const load = await MixedLoad.prepare(client, pool, sizes.mixedCount);
  const loadPeakMiB = await measurePeakMemory(cluster, () => load.run(sizes.loadMs));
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
    { what: `${what}, memory under load`, value: loadPeakMiB, unit: "MiB", atMost },
    { what: `${what}, memory while filling`, value: fillPeakMiB, unit: "MiB", atMost },
  ];
}

/** Returns osd.0's peak anonymous memory while `work` runs. */
async function measurePeakMemory(
  cluster: TestCluster,
  work: () => Promise<unknown>,
): Promise<number> {
  const { pid } = cluster.osd(0);
  return Math.max(...(await sampleDuring(() => anonymousMiB(pid), work)));
}

async function measurePeering(run: Run): Promise<Measurement[]> {
  const { cluster, sizes } = run;
  const { peeringPgNum: pgNum } = sizes;
  const pool = await cluster.createPool({ name: "pgs", size: 3, pgNum });
  const probes = new PgProbes(await cluster.client(), pool);
  await probes.write();
  const restarts = await measureRestarts(run, probes);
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

async function measureRestarts(run: Run, probes: PgProbes, afterRestart?: () => void) {
  const { cluster, sizes, progress } = run;
  const restarts: RestartTimes[] = [];
  for (let round = 1; round <= sizes.roundCount; round++) {
    progress(`restart ${round} of ${sizes.roundCount}`);
    restarts.push(await restartOsd(cluster, 0, probes));
    afterRestart?.();
  }
  return restarts;
}

async function createFilledPool({ cluster, sizes, progress }: Run, name: string) {
  const { largeCount, pgNum } = sizes;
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
