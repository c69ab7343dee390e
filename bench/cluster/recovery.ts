/**
 * OSD restart time and memory. Data goes to TMPDIR.
 *
 * A full run takes many minutes. BENCH_PARTS=peering,objects selects the cases, and BENCH_OBJECTS
 * sets the amount of data.
 */

import { TestCluster } from "../../test/harness/cluster/test-cluster.ts";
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
  selectCases,
  summarize,
} from "../support/bench.ts";

const TINY = 100;
const TINY_IN_FLIGHT = 256;

const MAX_LARGE_STORE_SECONDS = 10;
const MAX_MEMORY_MIB = 400;
const MAX_PEERING_SECONDS = 3;

const { BENCH_OBJECTS = "1000000" } = process.env;

const SIZES = {
  full: {
    tinyCount: Number(BENCH_OBJECTS),
    peeringPgNum: 256,
    loadMs: 15_000,
    roundCount: 3,
    // Enough that clients rarely contend for an object.
    // Number of objects of each size in the client load.
    mixedCount: 500,
  },
  tiny: {
    tinyCount: 100,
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
  objects: { osds: 1, measure: measureLargeStore },
};

export const recoveryBench: Bench = {
  name: "recovery",
  about: "OSD restart time and memory",
  async run(scale, progress) {
    const { BENCH_PARTS } = process.env;
    const measured: Measurement[] = [];
    for (const { osds, measure } of selectCases(CASES, BENCH_PARTS)) {
      const cluster = await TestCluster.start({ osds });
      try {
        const run = { cluster, sizes: SIZES[scale], progress };
        measured.push(...(await measure(run)));
      } finally {
        await cluster.close();
      }
    }
    return measured;
  },
};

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

function seconds(restarts: readonly RestartTimes[], name: keyof RestartTimes) {
  return { ...summarize(restarts.map((each) => each[name] / 1_000)), unit: "s" };
}
