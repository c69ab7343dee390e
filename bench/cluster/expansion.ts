/**
 * Grows a default `kelp up` cluster from 4 to 12 OSDs under S3 load. The autoscaler, the splits and
 * the balancer run with their default settings. BENCH_MIB sets the amount of stored data.
 */
import { setTimeout as delay } from "node:timers/promises";
import { storeUsage } from "../../admin/cluster/osds.ts";
import type { PoolEntry } from "../../admin/view/pools.ts";
import { GATEWAY_POOL_NAMES } from "../../cluster/map/pool-info.ts";
import type { OsdDf } from "../../cluster/message/query.ts";
import { type LocalKelp, withLocalKelp } from "../load/local-kelp.ts";
import { createBucket, SteadyClients } from "../load/steady-clients.ts";
import { LoadGenerator } from "../s3-load/load-generator.ts";
import type { Bench, Measurement, Progress } from "../support/bench.ts";
import { measureImbalance } from "./growth.ts";

const { BENCH_MIB = "2048" } = process.env;
const OBJECT_BYTES = 256 << 10;
const BUCKET = "/steady";
const POLL_MS = 5_000;
const TIMEOUT_MS = 1_800_000;

const SIZES = {
  // The map must stay unchanged for longer than the balancer's interval.
  full: { objectCount: Number(BENCH_MIB) * 4, addedOsds: 8, quietMs: 70_000 },
  tiny: { objectCount: 4, addedOsds: 0, quietMs: 0 },
};
type Sizes = typeof SIZES.full;

export const expansionBench: Bench = {
  name: "expansion",
  about: "kelp up: PG splits, balance and S3 latency while growing from 4 to 12 OSDs",
  run: (scale, progress) => withLocalKelp((kelp) => measure(kelp, SIZES[scale], progress)),
};

async function measure(kelp: LocalKelp, sizes: Sizes, progress: Progress): Promise<Measurement[]> {
  progress("storing objects");
  const endpoint = await kelp.up();
  const load = new LoadGenerator(endpoint, { objectCount: sizes.objectCount });
  await load.createBucket();
  await load.prepare({ operation: "get", size: OBJECT_BYTES, concurrency: 16 }, 0);
  const before = await readDataPool(kelp);
  await createBucket(endpoint, BUCKET);
  const clients = await SteadyClients.start(endpoint, BUCKET);
  const startMs = performance.now();
  const settledAtMs = await grow(kelp, sizes, progress).finally(() => clients.end());
  const { count, errorCount, maxLatencyMs } = await clients.end();
  const seconds = (settledAtMs - startMs) / 1_000;
  progress("waiting for the OSDs to reclaim the space of moved PGs");
  const df = await readSettledUsage(kelp, sizes);
  const { pgNum } = await readDataPool(kelp);
  return [
    { what: "PGs of the data pool, before", value: before.pgNum, unit: "PGs" },
    { what: "PGs of the data pool, after", value: pgNum, unit: "PGs", atLeast: before.pgNum + 1 },
    { what: "until split and balanced", value: seconds, unit: "s" },
    ...measureImbalance(df, 0.1),
    {
      what: "successful client requests",
      value: 100 * (1 - errorCount / count),
      unit: "%",
      atLeast: 100,
    },
    { what: "slowest client request", value: maxLatencyMs / 1_000, unit: "s", atMost: 3 },
  ];
}

/** Adds the OSDs, waits until data has stopped moving, and returns the time at which it stopped. */
async function grow(kelp: LocalKelp, { addedOsds, quietMs }: Sizes, progress: Progress) {
  for (let count = 1; count <= addedOsds; count++) {
    progress(`adding OSD ${count} of ${addedOsds}`);
    await kelp.run("disk", "add");
  }
  const startMs = performance.now();
  let [changedAtMs, lastEpoch] = [startMs, ""];
  while (performance.now() - changedAtMs < quietMs) {
    if (performance.now() - startMs > TIMEOUT_MS) throw new Error("the cluster did not settle");
    await delay(POLL_MS);
    const epoch = `${JSON.parse(await kelp.run("cluster", "info", "--json")).epoch}`;
    const unclean = (await kelp.pgs()).filter(({ state }) => !state.includes("clean")).length;
    const { pgpNum, pgNumTarget } = await readDataPool(kelp);
    progress(`${pgpNum} of ${pgNumTarget} PGs placed, ${unclean} PGs not clean`);
    if (epoch !== lastEpoch || unclean > 0) [changedAtMs, lastEpoch] = [performance.now(), epoch];
  }
  return changedAtMs;
}

/** Waits until compaction has stopped changing the size of any store. */
async function readSettledUsage(kelp: LocalKelp, { quietMs }: Sizes): Promise<OsdDf> {
  for (let previous: number[] = []; ; await delay(quietMs / 3)) {
    const df: OsdDf = JSON.parse(await kelp.run("df", "--osds", "--json"));
    const usages = df.rows.map(storeUsage);
    if (usages.every((usage, at) => Math.abs(usage - (previous[at] ?? 0)) < usage / 100)) return df;
    previous = usages;
  }
}

async function readDataPool(kelp: LocalKelp): Promise<PoolEntry> {
  return JSON.parse(await kelp.run("pool", "get", GATEWAY_POOL_NAMES.data, "--json"));
}
