/** The cost of a bucket's history: request rates, listings, memory, and the rate of a restore. */
import { setTimeout as delay } from "node:timers/promises";
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { positionOfKey } from "../../client/class/bucket-index/index-keys.ts";
import { call, decodeOutput } from "../../client/class/class-method.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { DAY_MS } from "../../cluster/base/units.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { BucketRestore } from "../../gateway/history/restore.ts";
import { changeHistory, type HistoryStore } from "../../gateway/history/retention.ts";
import type { ObjectServiceOptions } from "../../gateway/service/object-service.ts";
import { readHistory } from "../../gateway/store/bucket-history.ts";
import type { Bucket } from "../../gateway/store/buckets.ts";
import { operateOrThrow } from "../../gateway/store/operation.ts";
import { readRecordedPools } from "../../gateway/store/pools.ts";
import { compareEnds } from "../../osd/store/position.ts";
import { assembleGateway, createUserIndex } from "../../test/gateway/http/assembled-gateway.ts";
import { TestCluster } from "../../test/harness/cluster/test-cluster.ts";
import { anonymousMiB, residentMiB } from "../load/processes.ts";
import { addGateway, type S3Cluster } from "../load/s3-cluster.ts";
import { orderTurns, ratioOf, settle } from "../load/turns.ts";
import { LoadGenerator, type Workload, workloadName } from "../s3-load/load-generator.ts";
import {
  type Bench,
  elapsedMs,
  type Measurement,
  type Progress,
  selectCases,
  summarize,
} from "../support/bench.ts";

const { BENCH_PARTS, BENCH_OBJECTS = "500000" } = process.env;
const SIZES = {
  full: {
    rounds: 7,
    requests: 3_000,
    listings: 100,
    retained: Number(BENCH_OBJECTS),
    settleMs: 5_000,
  },
  tiny: { rounds: 1, requests: 16, listings: 1, retained: 200, settleMs: 0 },
};
const MIN_RATE_RATIO = 0.9;
const MAX_LISTING_RATIO = 1.2;
const CONCURRENCY = 16;
/** A turn ends after a number of requests, long before this time. */
const MAX_TURN_MS = 600_000;
const LISTED_KEYS = 1_000;
const LISTING: Workload = { operation: "list", size: 64, concurrency: 1 };
const OBJECTS_PER_BATCH = 100;
const CURRENT = { type: "current" } as const;

interface Site {
  readonly server: S3Cluster;
  /** A gateway in this process, for what S3 cannot do. */
  readonly store: ObjectServiceOptions & HistoryStore;
  readonly sizes: (typeof SIZES)[keyof typeof SIZES];
  readonly progress: Progress;
}

/** Each layout returns the key of the nth retained object. */
const LAYOUTS = {
  prefix: (at: number) => `deleted/${toDigits(at)}`,
  interleaved: (at: number) => `${listedKeyOf(at)}.${toDigits(at)}`,
  overwritten: listedKeyOf,
};

const PARTS: Record<string, (site: Site) => Promise<Measurement[]>> = {
  rates: async (site) => [
    ...(await compareRates(site, 4 << 10, site.sizes.requests)),
    ...(await compareRates(site, 64 << 10, Math.max(CONCURRENCY, site.sizes.requests / 6))),
  ],
  restore: measureRestores,
  prefix: (site) => compareListings(site, "prefix"),
  interleaved: (site) => compareListings(site, "interleaved"),
  overwritten: (site) => compareListings(site, "overwritten"),
};

export const historyBench: Bench = {
  name: "history",
  about: "S3 rates, listings and memory with and without history, and the rate of a restore",
  async run(scale, progress) {
    const parts = selectCases(PARTS, BENCH_PARTS);
    progress("starting the cluster");
    const cluster = await TestCluster.start({ osds: scale === "full" ? 3 : 1 });
    const server = await addGateway(cluster, 16);
    try {
      const session = cluster.openSession();
      await session.connected();
      const pools = assertDefined(await readRecordedPools(session), "the gateway's pools");
      const gateway = assembleGateway({
        client: await cluster.client(),
        clock: realClock,
        log: SILENT_LOG,
        pools,
        name: "bench",
        users: createUserIndex({}),
      });
      const site = {
        server,
        store: { ...gateway, pool: pools.index },
        sizes: SIZES[scale],
        progress,
      };
      const measurements: Measurement[] = [];
      for (const part of parts) measurements.push(...(await part(site)));
      return measurements;
    } finally {
      await server.close();
    }
  },
};

function toDigits(value: number): string {
  return value.toString(16).padStart(8, "0");
}

/** Each batch belongs to one of the keys that the load generator lists. */
function listedKeyOf(at: number): string {
  return `${LISTING.size}/${toDigits(Math.floor(at / OBJECTS_PER_BATCH) % LISTED_KEYS)}`;
}

async function createSide({ server, store }: Site, periodMs: number, objectCount: number) {
  const load = new LoadGenerator(server.endpoint, { objectCount });
  await load.createBucket();
  const created = await store.buckets.get({ tenant: "", name: load.bucket });
  if (readHistory(created).periodMs !== periodMs)
    await changeHistory(store, created, () => ({ periodMs }));
  // A second generator numbers its objects like the first, and so overwrites them.
  const rewriter = Object.assign(new LoadGenerator(server.endpoint), { bucket: load.bucket });
  return { load, rewriter, bucket: await store.buckets.reload(created) };
}

/** Returns the rates of both generators in each round, after one round of warm-up. */
async function takeTurns(
  site: Site,
  workload: Workload,
  count: number,
  loads: Record<"off" | "on", LoadGenerator>,
) {
  const rates = { off: [] as number[], on: [] as number[] };
  for (let round = 0; round <= site.sizes.rounds; round++) {
    for (const side of orderTurns(["off", "on"] as const, round)) {
      site.progress(`${workloadName(workload)}, round ${round}: history ${side}`);
      await settle(site.server.pids, site.sizes.settleMs);
      const { perSecond } = await loads[side].run(workload, MAX_TURN_MS, count);
      if (round > 0) rates[side].push(perSecond);
    }
  }
  return rates;
}

function describeRates(title: string, rates: Record<string, readonly number[]>): Measurement[] {
  return Object.entries(rates).map(([side, values]) => ({
    what: `${title}, history ${side}`,
    ...summarize(values),
    unit: "/s",
  }));
}

async function compareRates(site: Site, size: number, count: number): Promise<Measurement[]> {
  const [off, on] = [await createSide(site, 0, count), await createSide(site, DAY_MS, count)];
  const measurements: Measurement[] = [];
  for (const [operation, generator] of [
    ["put", "load"],
    ["put", "rewriter"],
    ["get", "load"],
    ["delete", "load"],
  ] as const) {
    const workload = { operation, size, concurrency: CONCURRENCY };
    const title = workloadName(workload) + (generator === "rewriter" ? ", overwrites" : "");
    const rates = await takeTurns(site, workload, count, {
      off: off[generator],
      on: on[generator],
    });
    measurements.push(...describeRates(title, rates), {
      ...ratioOf(`${title}, on vs off`, rates.on, rates.off),
      atLeast: MIN_RATE_RATIO,
    });
  }
  return measurements;
}

async function compareListings(site: Site, layout: keyof typeof LAYOUTS): Promise<Measurement[]> {
  const { server, sizes, progress } = site;
  const [off, on] = [
    await createSide(site, 0, LISTED_KEYS),
    await createSide(site, DAY_MS, LISTED_KEYS),
  ];
  for (const { load } of [off, on]) await load.prepare(LISTING, 0);
  const retain = await createFiller(site, on.bucket, layout !== "overwritten");
  const memory: Measurement[] = [];
  let count = 0;
  for (const goal of [sizes.retained / 2, sizes.retained]) {
    progress(`${layout}: retaining ${goal} objects`);
    while (count < goal) {
      const length = OBJECTS_PER_BATCH - (count % OBJECTS_PER_BATCH);
      count += await retain(Array.from({ length }, (_, at) => LAYOUTS[layout](count + at)));
    }
    await settle(server.pids, sizes.settleMs);
    memory.push(...measureMemory(server, `${layout}, ${goal} retained`));
  }
  const rates = await takeTurns(site, LISTING, sizes.listings, { off: off.load, on: on.load });
  let [shards, retained] = [0, 0];
  for await (const { header } of on.bucket.index.shards()) {
    shards += 1;
    retained += header.retained?.objects ?? 0;
  }
  assert(retained === count, `the bucket retains ${retained} objects instead of ${count}`);
  const title = `${workloadName(LISTING)}, ${layout}`;
  return [
    ...memory,
    { what: `${layout}, index`, value: shards, unit: "shards" },
    ...describeRates(title, rates),
    { ...ratioOf(`${title}, time on vs off`, rates.off, rates.on), atMost: MAX_LISTING_RATIO },
  ];
}

/** The returned function writes the leading keys that share a shard in one operation, and counts them. */
async function createFiller({ store }: Site, bucket: Bucket, deletes: boolean) {
  const { id, index, generation, versioning, owner } = bucket;
  const { version, stored } = await index.callByKey(indexClass.get, listedKeyOf(0), {
    selector: CURRENT,
  });
  const { summary, extras } = version;
  const input = {
    bucket: id,
    generation,
    versioning,
    gatewayTimeMs: 0,
    summary,
    extras,
    owner,
    selector: CURRENT,
    ...assertDefined(stored, "the first object"),
  };
  return async (keys: readonly string[]): Promise<number> => {
    const [first = ""] = keys;
    const { object, header } = await index.locate(positionOfKey(first));
    const owned = keys.filter((key) => compareEnds(positionOfKey(key), header.to) < 0);
    const steps = owned.flatMap((key) => [
      call(indexClass.put, { key, ...input }),
      ...(deletes ? [call(indexClass.remove, { key, ...input })] : []),
    ]);
    const { results } = await operateOrThrow(store.client, { pool: store.pool, object }, steps);
    if (decodeOutput(indexClass.put, results[0]).splitNeed !== "none") await index.split(first);
    return owned.length;
  };
}

function measureMemory({ osdPids, gatewayPid }: S3Cluster, title: string): Measurement[] {
  return [
    { what: `${title}, OSD RSS`, ...summarize(osdPids.map(residentMiB)), unit: "MiB" },
    { what: `${title}, OSD anonymous`, ...summarize(osdPids.map(anonymousMiB)), unit: "MiB" },
    { what: `${title}, gateway RSS`, value: residentMiB(gatewayPid), unit: "MiB" },
  ];
}

async function measureRestores(site: Site): Promise<Measurement[]> {
  const { requests } = site.sizes;
  const { load, bucket } = await createSide(site, DAY_MS, requests);
  const objects = { size: 64 << 10, concurrency: CONCURRENCY };
  await load.run({ operation: "put", ...objects }, MAX_TURN_MS, requests);
  const atMs = Date.now();
  await delay(2);
  await load.run({ operation: "delete", ...objects }, MAX_TURN_MS, requests);
  const measurements: Measurement[] = [];
  for (const [place, targetPath] of Object.entries({ "in place": "", elsewhere: "copy/" })) {
    site.progress(`restoring ${place}`);
    let restored = 0;
    const restore = new BucketRestore(site.store, {
      source: bucket,
      path: "",
      atMs,
      target: bucket,
      targetPath,
      deletesNewer: false,
      isDryRun: false,
      onKey({ outcome }) {
        restored += Number(outcome === "restored");
      },
    });
    const ms = await elapsedMs(() => restore.survey().then(() => restore.run()));
    assert(restored === requests, `restored ${restored} of ${requests} objects`);
    measurements.push({
      what: `restore 64 KiB, ${place}`,
      value: (1_000 * restored) / ms,
      unit: "/s",
    });
  }
  return measurements;
}
