/**
 * What a cluster does about OSDs that leave and come back: how fast it makes new copies, what clients notice of it, and how long
 * one that starts again needs until its PGs can be used. All are processes of their own on this machine and sync to the disk that
 * temporary files are on (TMPDIR).
 *
 * A full run takes many minutes. Less of it, from the environment: BENCH_PARTS=peering,busy,idle,objects names parts,
 * BENCH_MIB=512 and BENCH_OBJECTS=100000 say how much is written for them.
 */
import { performance } from "node:perf_hooks";
import { median, spread } from "../../cli/placement-bench/statistics.ts";
import { osdId, type PoolId } from "../../cluster/base/ids.ts";
import { OsdCluster } from "../../test/osd/process/osd-cluster.ts";
import { anonymousMiB, MixedLoad, Objects, type Rate } from "../load/recovery-objects.ts";
import { Probes, type Restart, restart } from "../load/recovery-restart.ts";
import type { Bench, Measurement, Scale } from "../support/bench.ts";

const LARGE = 4 << 20;
const LARGE_IN_FLIGHT = 8;
const TINY = 100;
const TINY_IN_FLIGHT = 256;
const CLEAN_MS_MAX = 600_000;
const SAMPLE_MS = 100;
/** The one that leaves and comes back. */
const LEAVING = osdId(3);

const MEGABYTES_MIN = 60;
const THROUGHPUT_MIN = 0.8;
const P99_MAX = 2;
const LARGE_STORE_SECONDS_MAX = 10;
const MEMORY_MIB_MAX = 400;
const PEERING_SECONDS_MAX = 3;

const { BENCH_MIB = "2048", BENCH_OBJECTS = "1000000" } = process.env;

interface Sizes {
  readonly largeCount: number;
  readonly tinyCount: number;
  readonly pgNum: number;
  readonly peeringPgNum: number;
  readonly loadMs: number;
  readonly turnCount: number;
  /** Of each size that clients read and write. */
  readonly mixedCount: number;
}
const SIZES: Readonly<Record<Scale, Sizes>> = {
  full: {
    largeCount: Number(BENCH_MIB) / 4,
    tinyCount: Number(BENCH_OBJECTS),
    pgNum: 64,
    peeringPgNum: 256,
    loadMs: 15_000,
    turnCount: 3,
    // Many enough that they seldom wait for each other.
    mixedCount: 500,
  },
  tiny: {
    // Enough for each PG to have one, so that there is something to copy whichever OSDs they are on.
    largeCount: 7,
    tinyCount: 100,
    pgNum: 4,
    peeringPgNum: 4,
    loadMs: 50,
    turnCount: 1,
    mixedCount: 10,
  },
};

type Progress = (step: string) => void;
interface Part {
  readonly osds: number;
  measure(cluster: OsdCluster, sizes: Sizes, progress: Progress): Promise<Measurement[]>;
}
const PARTS: Readonly<Record<string, Part>> = {
  peering: { osds: 4, measure: manyPgs },
  busy: { osds: 4, measure: recoveryBesideClients },
  // After the others of its size, as it leaves an OSD stopped.
  idle: { osds: 4, measure: recoveryAlone },
  objects: { osds: 1, measure: manyObjects },
};

export const recoveryBench: Bench = {
  name: "recovery",
  about: "OSDs that leave and come back: new copies, what clients notice, restarts",
  async run(scale, progress) {
    const { BENCH_PARTS: names = Object.keys(PARTS).join() } = process.env;
    const measured: Measurement[] = [];
    for (const parts of clusters(scale, names.split(",").map(partOf))) {
      await withCluster(parts[0]?.osds ?? 0, async (cluster) => {
        for (const part of parts) {
          measured.push(...(await part.measure(cluster, SIZES[scale], progress)));
        }
      });
    }
    return measured;
  },
};

function partOf(name: string): Part {
  const part = PARTS[name];
  if (part === undefined) throw new Error(`BENCH_PARTS: there is no ${name}`);
  return part;
}

/** What is measured on each: figures need a fresh one, and to see that every part runs a few are enough. */
function clusters(scale: Scale, parts: readonly Part[]): (readonly Part[])[] {
  if (scale === "full") return parts.map((part) => [part]);
  const sizes = new Set(parts.map(({ osds }) => osds));
  return [...sizes].map((size) => parts.filter(({ osds }) => osds === size));
}

async function recoveryAlone(
  cluster: OsdCluster,
  sizes: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const { objects } = await filled(cluster, "idle", sizes, progress);
  const measured: Measurement[] = [];
  const measure = async (what: string, change: () => Promise<unknown>): Promise<void> => {
    progress(`${what}, until all is clean`);
    const before = cluster.map;
    const startMs = performance.now();
    await change();
    await cluster.activeAndClean(CLEAN_MS_MAX);
    const seconds = (performance.now() - startMs) / 1_000;
    const value = objects.bytesMoved(before, cluster.map) / 1e6 / seconds;
    measured.push({ what, value, unit: "MB/s", atLeast: MEGABYTES_MIN });
  };
  await measure("recovery, an OSD marked out", () => mark(cluster, "osdOut"));
  await measure("recovery, marked in again", () => mark(cluster, "osdIn"));
  await measure("recovery, stopped and marked out", async () => {
    await cluster.osd(LEAVING).kill("SIGTERM");
    await mark(cluster, "osdOut");
  });
  return measured;
}

async function recoveryBesideClients(
  cluster: OsdCluster,
  sizes: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const { pool } = await filled(cluster, "busy", sizes, progress);
  const load = await MixedLoad.prepare(await cluster.client(), pool, sizes.mixedCount);
  const turns: { readonly healthy: Rate; readonly during: Rate }[] = [];
  for (let turn = 1; turn <= sizes.turnCount; turn++) {
    progress(`clients beside recovery, turn ${turn} of ${sizes.turnCount}`);
    const healthy = await load.run(sizes.loadMs);
    await mark(cluster, turn % 2 === 1 ? "osdOut" : "osdIn");
    let isClean = false;
    const clean = cluster.activeAndClean(CLEAN_MS_MAX).then(() => {
      isClean = true;
    });
    const [during] = await Promise.all([load.run(sizes.loadMs, () => isClean), clean]);
    turns.push({ healthy, during });
  }
  // As it was, for what is measured next.
  if (sizes.turnCount % 2 === 1) await mark(cluster, "osdIn");
  const what = "4 and 64 KiB reads and writes, 16 in flight";
  const throughput = turns.map(({ healthy, during }) => during.perSecond / healthy.perSecond);
  const p99 = turns.map(({ healthy, during }) => during.p99Ms / healthy.p99Ms);
  return [
    { what, ...figure(turns.map(({ healthy }) => healthy.perSecond)), unit: "/s" },
    { what: `${what}, p99`, ...figure(turns.map(({ healthy }) => healthy.p99Ms)), unit: "ms" },
    {
      what: "the same during recovery, of that",
      ...figure(throughput),
      unit: "x",
      atLeast: THROUGHPUT_MIN,
    },
    { what: "p99 during recovery, of that", ...figure(p99), unit: "x", atMost: P99_MAX },
  ];
}

async function manyObjects(
  cluster: OsdCluster,
  sizes: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const pool = await cluster.createPool({ name: "many", size: 1, minSize: 1, pgNum: 64 });
  const client = await cluster.client();
  const { tinyCount } = sizes;
  const objects = new Objects(client, pool, "", TINY);
  const filling = await memoryDuring(cluster, () =>
    objects.fill(tinyCount, TINY_IN_FLIGHT, (count) =>
      progress(`${count} of ${tinyCount} small objects`),
    ),
  );
  const probes = new Probes(client, pool);
  await probes.write();
  const memory: number[] = [];
  const restarts = await restarted(cluster, { id: 0, probes, sizes, progress }, () => {
    memory.push(anonymousMiB(cluster.osd(0).pid));
  });
  progress("memory under load");
  const load = await MixedLoad.prepare(client, pool, sizes.mixedCount);
  const loaded = await memoryDuring(cluster, () => load.run(sizes.loadMs));
  const what = `an OSD with ${tinyCount} objects`;
  const atMost = MEMORY_MIB_MAX;
  return [
    {
      what: `${what}, from its start until its PGs are active`,
      ...figure(restarts.map(({ activeMs }) => activeMs / 1_000)),
      unit: "s",
      atMost: LARGE_STORE_SECONDS_MAX,
    },
    { what: `${what}, memory then`, ...figure(memory), unit: "MiB", atMost },
    { what: `${what}, memory under load`, value: loaded, unit: "MiB", atMost },
    { what: `${what}, memory while they are written`, value: filling, unit: "MiB", atMost },
  ];
}

/** The most that the first OSD takes meanwhile. */
async function memoryDuring(cluster: OsdCluster, work: () => Promise<unknown>): Promise<number> {
  const { pid } = cluster.osd(0);
  let most = anonymousMiB(pid);
  const sampling = setInterval(() => {
    most = Math.max(most, anonymousMiB(pid));
  }, SAMPLE_MS);
  try {
    await work();
  } finally {
    clearInterval(sampling);
  }
  return most;
}

async function manyPgs(
  cluster: OsdCluster,
  sizes: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const { peeringPgNum: pgNum } = sizes;
  const pool = await cluster.createPool({ name: "pgs", size: 3, pgNum });
  const probes = new Probes(await cluster.client(), pool);
  await probes.write();
  const restarts = await restarted(cluster, { id: 0, probes, sizes, progress });
  const what = `${pgNum} PGs, from an OSD's start`;
  return [
    { what: `${what} until it serves`, ...seconds(restarts, "servingMs") },
    {
      what: `${what} until all are active`,
      ...seconds(restarts, "activeMs"),
      atMost: PEERING_SECONDS_MAX,
    },
    { what: `${what} until all are reported clean`, ...seconds(restarts, "cleanMs") },
  ];
}

interface Restarting {
  readonly id: number;
  readonly probes: Probes;
  readonly sizes: Sizes;
  readonly progress: Progress;
}

async function restarted(
  cluster: OsdCluster,
  { id, probes, sizes: { turnCount }, progress }: Restarting,
  after: () => void = () => {},
): Promise<Restart[]> {
  const restarts: Restart[] = [];
  for (let turn = 1; turn <= turnCount; turn++) {
    progress(`restart ${turn} of ${turnCount}`);
    restarts.push(await restart(cluster, id, probes));
    after();
  }
  return restarts;
}

async function withCluster(
  osds: number,
  measure: (cluster: OsdCluster) => Promise<void>,
): Promise<void> {
  const cluster = await OsdCluster.start({ osds });
  try {
    await measure(cluster);
  } finally {
    await cluster.close();
  }
}

async function filled(
  cluster: OsdCluster,
  name: string,
  { largeCount, pgNum }: Sizes,
  progress: Progress,
): Promise<{ readonly pool: PoolId; readonly objects: Objects }> {
  const pool = await cluster.createPool({ name, size: 3, pgNum });
  const objects = new Objects(await cluster.client(), pool, "large-", LARGE);
  await objects.fill(largeCount, LARGE_IN_FLIGHT, (count) =>
    progress(`${count} of ${largeCount} objects of 4 MiB`),
  );
  return { pool, objects };
}

/** Resolves when the map says so here, too: what is clean is judged by it. */
async function mark(cluster: OsdCluster, type: "osdOut" | "osdIn"): Promise<void> {
  await cluster.order({ type, osds: [LEAVING] });
  const isOut = type === "osdOut";
  await cluster.until(`osd.${LEAVING} is ${isOut ? "out" : "in"}`, ({ shares }) => {
    return (shares.get(LEAVING)?.weight === 0) === isOut;
  });
}

function seconds(restarts: readonly Restart[], name: keyof Restart) {
  return { ...figure(restarts.map((each) => each[name] / 1_000)), unit: "s" };
}

function figure(values: readonly number[]): Pick<Measurement, "value" | "spread"> {
  return { value: median(values), spread: spread(values) };
}
