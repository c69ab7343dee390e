/** Deep scrubs on three modelled hard disks, each with its metadata on a fast disk. */
import { spawnSync } from "node:child_process";
import { randomBytes, randomInt, randomUUID } from "node:crypto";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { retryTimingOf, S3Client } from "../../client/s3/s3-client.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { TestCluster } from "../../test/harness/cluster/test-cluster.ts";
import { waitFor } from "../../test/harness/cluster/wait.ts";
import { COUNT_ONLY, DiskModel, HARD_DISK } from "../disk/disk-model.ts";
import { runLoad } from "../load/closed-loop.ts";
import { findBaselineScript } from "../load/local-kelp.ts";
import { ObjectSet } from "../load/recovery-objects.ts";
import { addGateway } from "../load/s3-cluster.ts";
import { type Bench, elapsedMs, type Measurement, selectCases } from "../support/bench.ts";

const SIZES = {
  full: { smallObjects: 24_000, bytes: 900e6, sampleMs: 40_000 },
  tiny: { smallObjects: 20, bytes: 1e6, sampleMs: 1_000 },
};
const SEEDS = [0, 1, 2, 3];
const PG_NUM = SEEDS.length;
const FULL_DISK_BYTES = 5.6e12;
const DAY_MS = 86_400_000;
/** Enough to keep three disks busy. */
const IN_FLIGHT = 4;

interface Site extends Readonly<typeof SIZES.full> {
  readonly cluster: TestCluster;
  readonly model: DiskModel;
}

const PARTS = {
  puts: measureScrubPuts,
  backfill: measureBackfillPuts,
  idle: measureIdle,
  busy: measureBusy,
};

export const scrubBench: Bench = {
  name: "scrub",
  about: "the speed of deep scrubs on modelled hard disks, and their effect on clients",
  unavailable: () => (spawnSync("cc", ["--version"]).error ? "needs a C compiler" : undefined),
  async run(scale, progress) {
    const { BENCH_PARTS } = process.env;
    const results: Measurement[] = [];
    for (const measure of selectCases(PARTS, BENCH_PARTS)) {
      for (const script of new Set([findBaselineScript(), undefined])) {
        progress(`${measure.name} of ${script ?? "this build"}`);
        const cluster = await TestCluster.start({ script, sessionTimeoutMs: 20_000 });
        try {
          const rows = await measure({ cluster, model: await addOsds(cluster), ...SIZES[scale] });
          results.push(...(script === undefined ? rows : rows.map(asBaseline)));
        } finally {
          await cluster.close();
        }
      }
    }
    return results;
  },
};

function asBaseline({ what, value, unit }: Measurement): Measurement {
  return { what: `baseline: ${what}`, value, unit };
}

async function addOsds(cluster: TestCluster): Promise<DiskModel> {
  const disks = [0, 1, 2].map((osd) => join(cluster.directory, `osd.${osd}`));
  const model = await DiskModel.create(cluster.directory, disks);
  model.setTiming(COUNT_ONLY);
  for (const name of ["balancer", "autoscaler"]) await cluster.set("controller", name, "off");
  const metadata = join(cluster.directory, "metadata");
  await mkdir(metadata);
  for (const _ of disks)
    await cluster.addOsd({ env: model.env, flags: ["--metadata-dir", metadata] });
  model.requireActivity();
  return model;
}

/** An operator's scrub is the worst case, because it seeks to every object. */
function measureScrubPuts(site: Site): Promise<Measurement[]> {
  return measurePuts(site, "scrub", async (pool) => {
    const client = await site.cluster.client();
    for (const seed of SEEDS) await client.commandPg({ pool, seed }, "deep-scrub");
  });
}

async function measureBackfillPuts(site: Site): Promise<Measurement[]> {
  // A young PG would otherwise recover from its log.
  await site.cluster.set("osd", "pg-log-entries", "50");
  return await measurePuts(site, "backfill", async () => {
    const osd = site.cluster.osd(2);
    await osd.wipe();
    await osd.start();
  });
}

async function measurePuts(site: Site, work: string, start: (pool: PoolId) => Promise<void>) {
  const { endpoint, indexPool: pool } = await addGateway(site.cluster, PG_NUM);
  const url = new URL(`http://${endpoint.host}:${endpoint.port}`);
  const defaults = { region: "us-east-1", isTls: false, ca: undefined, sessionToken: undefined };
  const access = { ...defaults, ...endpoint };
  const connect = (maxAttempts: number) =>
    new S3Client(url, access, new Map(), { ...retryTimingOf(REAL_MACHINE), maxAttempts });
  const [retrying, strict] = [connect(8), connect(1)];
  const request = { method: "PUT", bucket: "small", isPayloadUnsigned: true } as const;
  const put = (s3: S3Client) =>
    s3.send({ ...request, key: randomUUID(), body: [randomBytes(3e3)] });
  await retrying.send(request);
  let count = 0;
  const isFilled = () => ++count >= site.smallObjects;
  await runLoad(() => put(retrying), 32, Number.POSITIVE_INFINITY, isFilled);

  site.model.setTiming(HARD_DISK);
  await start(pool);
  let failed = 0;
  const puts: Promise<number>[] = [];
  for (const endMs = performance.now() + site.sampleMs; performance.now() < endMs; await delay(100))
    puts.push(elapsedMs(() => put(strict).catch(() => failed++)));
  const slowestMs = Math.max(...(await Promise.all(puts)));
  return [
    { what: `${work}, failed PUTs`, value: (100 * failed) / puts.length, unit: "%", atMost: 0 },
    { what: `${work}, slowest PUT`, value: slowestMs, unit: "ms", atMost: 1_000 },
  ];
}

/** Fills a pool. `scrub` makes the periodic deep scrubs due, and waits for them. */
async function fill({ cluster, model, bytes }: Site, objectBytes: number) {
  const pool = await cluster.createPool({ name: "data", size: 3, pgNum: PG_NUM });
  const createdAtMs = Date.now();
  const client = await cluster.client();
  const objects = new ObjectSet(client, pool, "object", objectBytes);
  const count = Math.ceil(bytes / objectBytes);
  await objects.fill(count, 16, () => {});
  model.setTiming(HARD_DISK);
  async function scrub(): Promise<void> {
    const startMs = Date.now();
    const interval = `${Math.floor(0.75 * (startMs - createdAtMs))}ms`;
    await cluster.set("osd", "deep-scrub-interval", interval);
    for (const seed of SEEDS) {
      const isScrubbed = async () =>
        JSON.parse(await client.describePg({ pool, seed })).lastScrub.deepMs > startMs;
      await waitFor("a deep scrub", isScrubbed, { timeoutMs: 600_000, intervalMs: 100 });
    }
  }
  return { objects, count, scrub };
}

async function measureIdle(site: Site): Promise<Measurement[]> {
  await site.cluster.set("osd", "scrub-bandwidth-max", "0");
  // The setting and the PGs' reservations take seconds to arrive, whatever the amount of data.
  const bytes = 3 * site.bytes;
  const { count, scrub } = await fill({ ...site, bytes }, 100_000);
  // The interval must outlast the scrub, or a second pass would compete with it.
  await delay(site.sampleMs / 2);
  const countSeeks = () => site.model.readCounters()[0]?.seeks ?? 0;
  const seeksBefore = countSeeks();
  const share = bytes / (1_000 * (await elapsedMs(scrub))) / HARD_DISK.bytesPerUs;
  return [
    { what: "idle, share of the sequential rate", value: 100 * share, unit: "%", atLeast: 60 },
    { what: "idle, seeks per object", value: (countSeeks() - seeksBefore) / count, unit: "x" },
  ];
}

async function measureBusy(site: Site): Promise<Measurement[]> {
  const bytes = site.bytes / 2;
  const { objects, count, scrub } = await fill({ ...site, bytes }, 220_000);
  // Writes go to a few other objects, because a full disk has little new data during a pass.
  const operate = () =>
    randomInt(10) === 0 ? objects.write(-randomInt(8)) : objects.read(1 + randomInt(count));
  const normal = await runLoad(operate, IN_FLIGHT, site.sampleMs);
  let isDone = false;
  const [scrubMs, during] = await Promise.all([
    elapsedMs(scrub).finally(() => (isDone = true)),
    runLoad(operate, IN_FLIGHT, Number.POSITIVE_INFINITY, () => isDone),
  ]);
  const days = ((FULL_DISK_BYTES / bytes) * scrubMs) / DAY_MS;
  return [
    { what: "busy, 5.6 TB (extrapolated)", value: days, unit: "days", atMost: 6 },
    { what: "busy, p99 without a scrub", value: normal.p99Ms, unit: "ms" },
    { what: "busy, p99 during the scrub", value: during.p99Ms, unit: "ms" },
    { what: "busy, requests during the scrub", value: during.perSecond, unit: "ops/s" },
  ];
}
