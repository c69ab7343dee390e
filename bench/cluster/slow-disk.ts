/** The read latency of a replicated pool after one disk of six has become slow. */
import { spawnSync } from "node:child_process";
import { randomInt } from "node:crypto";
import { join } from "node:path";
import { TestCluster } from "../../test/harness/cluster/test-cluster.ts";
import { COUNT_ONLY, DiskModel } from "../disk/disk-model.ts";
import { runLoad } from "../load/closed-loop.ts";
import { ObjectSet } from "../load/recovery-objects.ts";
import type { Bench, Measurement, Progress, Scale } from "../support/bench.ts";

/** Too large for an OSD's own cache, so that every read reaches the file system. */
const OBJECT_BYTES = 256 << 10;
const IN_FLIGHT = 16;
const SIZES = {
  full: { osds: 6, pgNum: 64, objects: 400, turnMs: 10_000, maxWaitMs: 110_000 },
  tiny: { osds: 3, pgNum: 4, objects: 8, turnMs: 50, maxWaitMs: 50 },
};

export const slowDiskBench: Bench = {
  name: "slow-disk",
  about: "read latency with 200 ms added to every read and sync of one OSD of six",
  unavailable: () => (spawnSync("cc", ["--version"]).error ? "needs a C compiler" : undefined),
  async run(scale, progress) {
    const osds = SIZES[scale].osds - 1;
    const cluster = await TestCluster.start({ osds });
    return await measure(cluster, scale, progress).finally(() => cluster.close());
  },
};

/** Returns a function that slows down the new OSD's disk. */
async function addFaultyOsd(cluster: TestCluster): Promise<() => void> {
  const disk = join(cluster.directory, `osd.${cluster.osds.size}`);
  const model = await DiskModel.create(cluster.directory, [disk]);
  model.setTiming(COUNT_ONLY);
  await cluster.addOsd({ env: model.env });
  model.requireActivity();
  return () => model.setTiming({ ...COUNT_ONLY, delayUs: 200_000 });
}

async function measure(
  cluster: TestCluster,
  scale: Scale,
  progress: Progress,
): Promise<Measurement[]> {
  const { pgNum, objects: count, turnMs, maxWaitMs } = SIZES[scale];
  await cluster.kelp("config", "set", "controller", "balancer", "off");
  await cluster.kelp("config", "set", "controller", "autoscaler", "off");
  const slowDown = await addFaultyOsd(cluster);
  const pool = await cluster.createPool({ name: "data", size: 3, pgNum });
  const objects = new ObjectSet(await cluster.client(), pool, "object", OBJECT_BYTES);
  await objects.fill(count, IN_FLIGHT, (done) => progress(`writing object ${done}`));
  const read = (durationMs: number, shouldStop?: () => boolean) =>
    runLoad(() => objects.read(1 + randomInt(count)), IN_FLIGHT, durationMs, shouldStop);

  progress("reading from healthy disks");
  await read(turnMs);
  const normal = await read(turnMs);
  progress("reading until the slow OSD has lost its primaries");
  slowDown();
  const startMs = performance.now();
  const slow = await read(maxWaitMs, () => cluster.map.slowOsds.size > 0);
  await cluster.activeAndClean();
  const seconds = (performance.now() - startMs) / 1_000;
  const after = await read(turnMs);
  return [
    { what: "p99, healthy disks", value: normal.p99Ms, unit: "ms" },
    { what: "p99, slow OSD is a primary", value: slow.p99Ms, unit: "ms" },
    { what: "OSDs marked slow", value: cluster.map.slowOsds.size, unit: "events", atLeast: 1 },
    { what: "until other primaries serve", value: seconds, unit: "s", atMost: 120 },
    { what: "p99 afterwards", value: after.p99Ms, unit: "ms" },
    { what: "p99 afterwards / healthy", value: after.p99Ms / normal.p99Ms, unit: "x", atMost: 2 },
  ];
}
