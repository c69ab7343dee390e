/**
 * Counts the OSD operations of a new gateway on a bucket with many index shards, a quota and
 * notifications. The OSD is a real process. The gateways run in this process, so that the operations
 * of a request can be told apart from those of the background jobs.
 */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { positionOfKey } from "../../client/class/bucket-index/index-keys.ts";
import { call } from "../../client/class/class-method.ts";
import type { ClusterClient } from "../../client/cluster-client.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { updateCatalog } from "../../gateway/jobs/catalog-update.ts";
import { continueAudit } from "../../gateway/jobs/index-audit.ts";
import { runExpiry, runLifecycle } from "../../gateway/jobs/lifecycle-run.ts";
import { sweepNotifications } from "../../gateway/jobs/notification-sweep.ts";
import { UsageReporter } from "../../gateway/jobs/usage-reporter.ts";
import { NEW_SHARD } from "../../gateway/store/bucket-index.ts";
import { storedQuota } from "../../gateway/store/bucket-quota.ts";
import { collectGarbage } from "../../gateway/store/collector.ts";
import type { DataClient } from "../../gateway/store/operation.ts";
import { operateOrThrow, removeObject } from "../../gateway/store/operation.ts";
import type { GatewayPools } from "../../gateway/store/pools.ts";
import { ShardDirectory, shardNamePrefix } from "../../gateway/store/shard-directory.ts";
import { isAuditComplete } from "../../gateway/store/usage-ledger.ts";
import {
  assembleGateway,
  callerTo,
  createUserIndex,
} from "../../test/gateway/http/assembled-gateway.ts";
import { createMemoryMarker } from "../../test/gateway/store/fake-cluster.ts";
import { TestCluster } from "../../test/harness/cluster/test-cluster.ts";
import { NOTIFICATION_RULES, WEBHOOK } from "../../test/sim/gateway/notifications.ts";
import { type Bench, elapsedMs, type Measurement, type Progress } from "../support/bench.ts";

const { BENCH_SHARDS = "100000" } = process.env;
const BASELINE_SHARDS = 10;
const MAX_FIRST_REQUEST_READS = 6;
const BUILD_CONCURRENCY = 128;
const NAME = { tenant: "", name: "bucket" };
const USER = "alice";

export const agingShardsBench: Bench = {
  name: "aging-shards",
  about: "OSD operations of a new gateway and of idle jobs, on a bucket with many index shards",
  async run(scale, progress) {
    const cluster = await TestCluster.start({ osds: 1 });
    try {
      const measurements: Measurement[] = [];
      for (const count of [BASELINE_SHARDS, scale === "full" ? Number(BENCH_SHARDS) : 20]) {
        const createPool = (name: string) =>
          cluster.createPool({ name: `${name}-${count}`, size: 1, minSize: 1 });
        const pools = { index: await createPool("index"), data: await createPool("data") };
        const site = new Site(await cluster.client(), pools);
        measurements.push(...(await measure(site, count, progress)));
      }
      return measurements;
    } finally {
      await cluster.close();
    }
  },
};

async function measure(site: Site, count: number, progress: Progress): Promise<Measurement[]> {
  progress(`creating ${count} shards`);
  await createBucket(site);
  await createShards(site, count);
  progress("reporting their usage");
  await site.runJobs();
  const unit = "operations";
  const key = keyOf(count >> 1);
  const atMost = MAX_FIRST_REQUEST_READS;
  const list = `?max-keys=1&prefix=${key}%2F`;
  const figures: Measurement[] = [
    { what: "one idle run of each job", value: await site.runJobs(), unit },
    { what: "first GET", value: await site.send("GET", `/${key}%2Fa`), unit, atMost },
    { what: "first LIST", value: await site.send("GET", list), unit, atMost },
    { what: "first ListMultipartUploads", value: await site.send("GET", "?uploads"), unit },
    // The limit excludes the write itself.
    { what: "first PUT", value: await site.send("PUT", `/${key}`), unit, atMost: atMost + 1 },
  ];
  progress("changing a setting");
  const ms = await elapsedMs(() =>
    site.send("PUT", "?notification", "<NotificationConfiguration/>"),
  );
  figures.push({ what: "change of a setting", value: ms / 1_000, unit: "s" });
  return figures.map((figure) => ({ ...figure, what: `${count} shards: ${figure.what}` }));
}

function keyOf(shard: number): string {
  return String(shard).padStart(8, "0");
}

async function createBucket(site: Site): Promise<void> {
  await site.send("PUT", "");
  await site.send("PUT", "/template", "data");
  const { buckets, webhooks, client } = site.startGateway();
  await webhooks.add(WEBHOOK);
  await site.send("PUT", "?notification", NOTIFICATION_RULES);
  await buckets.set(await buckets.get(NAME), "quota", encode(storedQuota, { bytesMax: 2 ** 40 }));
  while (!(await isAuditComplete({ client, pool: site.pools.index }))) await site.runJobs();
}

/** Replaces the bucket's index with shards that hold one object each. Splitting would be slower. */
async function createShards(site: Site, count: number): Promise<void> {
  const { buckets, client, clock } = site.startGateway();
  const pool = site.pools.index;
  const { id: bucket, index, generation, versioning } = await buckets.get(NAME);
  const selector = { type: "current" } as const;
  const { version, stored } = await index.callByKey(indexClass.get, "template", { selector });
  const content = { summary: version.summary, ...assertDefined(stored, "the template object") };
  const settings = { bucket, generation, versioning };
  const ranges = Array.from({ length: count }, (_, at) => ({
    object: shardNamePrefix(bucket) + at,
    from: at === 0 ? NEW_SHARD.from : positionOfKey(keyOf(at)),
  }));
  await removeObject(client, { pool, object: index.shardOf("template") });
  const slots = new Semaphore(BUILD_CONCURRENCY);
  await forEachConcurrently(ranges.entries(), slots, ([at, { object, from }]) => {
    const next = ranges[at + 1];
    const header = { ...NEW_SHARD, ...settings, from, to: next?.from, next: next?.object };
    return operateOrThrow(client, { pool, object }, [
      call(indexClass.create, { header }),
      call(indexClass.put, { ...settings, ...content, key: `${keyOf(at)}/a`, gatewayTimeMs: 0 }),
    ]);
  });
  await new ShardDirectory({ client, clock, pool, bucket }).rebuild(ranges);
}

/** A pair of pools. Each request and each run of the jobs gets a new gateway. */
class Site {
  readonly pools: GatewayPools;
  readonly #client: ClusterClient;
  readonly #marker = createMemoryMarker();
  #gatewayCount = 0;

  constructor(client: ClusterClient, pools: GatewayPools) {
    this.#client = client;
    this.pools = pools;
  }

  /** A page of a pool listing counts as one operation, although it may ask every PG. */
  startGateway(onOperation = () => {}) {
    const counted = <T>(operation: T): T => {
      onOperation();
      return operation;
    };
    const client: Pick<ClusterClient, "list" | "mayHaveReverted"> & DataClient = {
      isErasureCoded: (pool) => this.#client.isErasureCoded(pool),
      readImmutable: (...args) => counted(this.#client.readImmutable(...args)),
      operate: (...args) => counted(this.#client.operate(...args)),
      list: (...args) => counted(this.#client.list(...args)),
      mayHaveReverted: (pool) => this.#client.mayHaveReverted(pool),
    };
    return assembleGateway({
      client,
      clock: realClock,
      log: SILENT_LOG,
      pools: this.pools,
      name: `gateway${this.#gatewayCount++}`,
      users: createUserIndex({ [USER]: "" }),
      marker: this.#marker,
    });
  }

  /** Returns the number of operations that began before the response. */
  async send(method: "GET" | "PUT", path: string, body = ""): Promise<number> {
    let operations = 0;
    const gateway = this.startGateway(() => operations++);
    const [caller, url] = [callerTo(gateway, USER), `/${NAME.name}${path}`];
    const { outcome } = await (method === "GET" ? caller.get(url) : caller.put(url, body));
    gateway.notifier.stop();
    assert(outcome === "200", `${method} ${url} returned ${outcome}`);
    return operations;
  }

  /** Runs each periodic job that reads index shards, and returns the number of operations. */
  async runJobs(): Promise<number> {
    let operations = 0;
    const gateway = this.startGateway(() => operations++);
    const { signal } = new AbortController();
    const alerts = new JobAlerts();
    const index = { ...gateway, pool: this.pools.index, marker: this.#marker, alerts };
    const reporter = new UsageReporter(index);
    const options = { ...index, gateway, reporter, hasClockSkew: async () => false };
    for (const job of [updateCatalog, collectGarbage, runLifecycle, runExpiry, sweepNotifications])
      await job(options, signal);
    for (const mark of ["usage", "drift"] as const)
      await reporter.reportMarked(mark, alerts, async () => true);
    await continueAudit(options);
    assert(alerts.all.length === 0, `a job failed: ${JSON.stringify(alerts.all)}`);
    return operations;
  }
}
