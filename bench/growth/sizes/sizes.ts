/** Runs the steps of steps.ts on fabricated OSDs of several sizes. */
import { execFile, spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import { openIndex } from "../../../admin/s3/gateway.ts";
import { FEATURES } from "../../../cluster/map/features.ts";
import { listMarked } from "../../../gateway/store/marks.ts";
import { storeDirectory } from "../../../osd/daemon/data-directory.ts";
import { waitFor } from "../../../test/harness/cluster/wait.ts";
import { HARD_DISK } from "../../disk/disk-model.ts";
import { MemoryLimit } from "../../disk/memory-limit.ts";
import { findBaselineScript } from "../../load/local-kelp.ts";
import { anonymousMiB } from "../../load/processes.ts";
import {
  type Measurement,
  type Progress,
  type Scale,
  selectCases,
  withDirectory,
} from "../../support/bench.ts";
import { buildFixture, countItems } from "./fixture.ts";
import { Meter } from "./meter.ts";
import { OSD_MEMORY_BYTES, Site, TIMEOUT_MS } from "./site.ts";
import { type Sampling, STEPS, waitUntilSettled } from "./steps.ts";

const { BENCH_FIXTURES, BENCH_SIDES, BENCH_STEPS } = process.env;
const {
  BENCH_SIZES = "250000,2500000,25000000",
  BENCH_SECONDS = "300",
  BENCH_ROUNDS = "6",
} = process.env;
const SCALES = {
  full: {
    sizes: BENCH_SIZES.split(",").map(Number),
    sampleMs: 1_000 * Number(BENCH_SECONDS),
    flushes: Number(BENCH_ROUNDS),
  },
  tiny: { sizes: [2_000], sampleMs: 200, flushes: 0 },
};
const POLLING = { timeoutMs: TIMEOUT_MS, intervalMs: 1_000 };
const MIN_OBJECTS = 1_000;

export function canModelLargeDisks(): boolean {
  try {
    new MemoryLimit(OSD_MEMORY_BYTES).remove();
  } catch {
    return false;
  }
  return spawnSync("sh", ["-c", 'cc --version && mkfs.ext4 -V <"$(losetup --find)"']).status === 0;
}

export async function measureSizes(scale: Scale, progress: Progress): Promise<Measurement[]> {
  const { sizes, ...sampling } = SCALES[scale];
  if (!sizes.every((size) => Number.isInteger(size) && size >= MIN_OBJECTS))
    throw new Error(
      `BENCH_SIZES must be integers of at least ${MIN_OBJECTS}, got "${BENCH_SIZES}"`,
    );
  const baseline = findBaselineScript();
  const builds = {
    kelp: { name: "", script: undefined },
    ...(baseline && { baseline: { name: "baseline, ", script: baseline } }),
  };
  const sides = selectCases<{ name: string; script: string | undefined }>(
    builds,
    BENCH_SIDES,
    "BENCH_SIDES",
  );
  const selected = selectCases(STEPS, BENCH_STEPS, "BENCH_STEPS");
  const steps = Object.values(STEPS).filter((step) => selected.includes(step));
  const measurements: Measurement[] = [];
  for (const objects of sizes) {
    await withDirectory("kelp-bench-", async (temporary) => {
      const fixture = resolve(
        BENCH_FIXTURES ?? temporary,
        `${objects}${baseline ? "-baseline" : ""}`,
      );
      if (!existsSync(fixture)) await buildFixture(fixture, objects, baseline, progress);
      for (const { name, script } of sides) {
        const label = `${name}${objects} objects`;
        const plan = { ...sampling, ...countItems(objects), steps, script };
        for (const each of await measureCopy(fixture, plan, (step) =>
          progress(`${label}, ${step}`),
        ))
          measurements.push({ ...each, what: `${label}, ${each.what}` });
      }
    });
  }
  return measurements;
}

interface Plan extends Sampling {
  readonly steps: readonly (typeof STEPS)[keyof typeof STEPS][];
  readonly script: string | undefined;
}

function measureCopy(fixture: string, plan: Plan, progress: Progress): Promise<Measurement[]> {
  return withDirectory("kelp-bench-", async (temporary) => {
    const directory = join(temporary, "cluster");
    progress("copying the fixture");
    await promisify(execFile)("cp", ["--archive", "--reflink=auto", fixture, directory]);
    progress("first start");
    await Site.run(directory, plan.script, (site) => finishFirstStart(site, plan));
    return await Site.run(directory, plan.script, (site) => runSteps(site, plan, progress));
  });
}

/** Lets the daemons upgrade the cluster and account for the fabricated shards. */
async function finishFirstStart(site: Site, { script }: Plan): Promise<void> {
  await site.mountDisks();
  const osd = await site.startOsd();
  await site.startGateway();
  if (script === undefined) {
    await site.cluster.until("all features are enabled", ({ features }) =>
      FEATURES.every((name) => features.has(name)),
    );
    const index = join(storeDirectory(osd.directory), "partitions", "index");
    await waitFor("the partition index has moved", () => !existsSync(index), POLLING);
  }
  await site.withContext(async (context) => {
    const { client, pools } = await openIndex(context);
    const isReported = async () =>
      (await listMarked({ client, pool: pools.index }, "usage").next()).done;
    await waitFor("the usage is reported", isReported, POLLING);
  });
  await waitUntilSettled(site);
}

async function runSteps(site: Site, plan: Plan, progress: Progress): Promise<Measurement[]> {
  const { cluster, model } = site;
  const meter = new Meter(site, await site.mountDisks(), progress);
  model.setTiming(HARD_DISK);
  await meter.measure("start", () => site.startOsd().then(() => 1));
  await meter.measure("peering", () => cluster.activeAndClean().then(() => 1));
  const gateway = await site.startGateway();
  meter.otherPids.push(gateway.daemon.pid);
  await site.withContext(async (context) => {
    for (const step of plan.steps) {
      await waitUntilSettled(site);
      await step({ ...plan, ...gateway, site, meter, context });
    }
  });
  const memory = { what: "OSD memory", value: anonymousMiB(cluster.osd(0).pid), unit: "MiB" };
  return [...meter.measurements, memory];
}
