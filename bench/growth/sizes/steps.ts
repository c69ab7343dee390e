/** The work that is measured on a fabricated OSD. */
import { randomInt } from "node:crypto";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { checkData } from "../../../admin/check/operations.ts";
import type { OperationContext } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { openIndex } from "../../../admin/s3/gateway.ts";
import { expirySlackOf } from "../../../client/class/bucket-index/index-values.ts";
import type { Finding } from "../../../client/damage.ts";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { forEachConcurrently } from "../../../cluster/base/concurrency.ts";
import { Semaphore } from "../../../cluster/base/waiters.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { GATEWAY_POOL_NAMES } from "../../../cluster/map/pool-info.ts";
import { ANONYMOUS_STATEID } from "../../../fs/nfs4/protocol.ts";
import { expireHistory } from "../../../gateway/history/expiry.ts";
import { collectUnpinned } from "../../../gateway/store/collector.ts";
import { objectExists, operateOrThrow, removeObject } from "../../../gateway/store/operation.ts";
import { storeDirectory } from "../../../osd/daemon/data-directory.ts";
import { Nfs4Client } from "../../../test/fs/nfs4/nfs4-client.ts";
import { waitFor } from "../../../test/harness/cluster/wait.ts";
import { freePorts } from "../../../test/harness/free-ports.ts";
import { COUNT_ONLY, HARD_DISK } from "../../disk/disk-model.ts";
import { runLoad } from "../../load/closed-loop.ts";
import { writtenBytes } from "../../load/processes.ts";
import { expectStatus, type LoadEndpoint, S3Connection } from "../../s3-load/connection.ts";
import {
  BUCKET,
  HISTORY_PERIOD_MS,
  HISTORY_START_MS,
  keyOf,
  STRIPES_PER_KEY,
  stripeNameOf,
} from "./bucket.ts";
import { FILE_SYSTEM, pathOf } from "./file-system.ts";
import { type countItems, PG_NUMS } from "./fixture.ts";
import type { Meter } from "./meter.ts";
import { type Site, TIMEOUT_MS, USER } from "./site.ts";
import { EXTENTS_PER_PARTITION, OBJECT_BYTES, OBJECT_DATA } from "./store-builder.ts";

export interface Sampling extends ReturnType<typeof countItems> {
  readonly sampleMs: number;
  /** Memtable flushes over which the cost of compactions is averaged. */
  readonly flushes: number;
}

interface Run extends Sampling {
  readonly site: Site;
  readonly meter: Meter;
  readonly context: OperationContext;
  readonly endpoint: LoadEndpoint;
  readonly adminUrl: string;
}

const IN_FLIGHT = 8;
const BULK_IN_FLIGHT = 64;
const POLLING = { timeoutMs: TIMEOUT_MS, intervalMs: 100 };
/** Written objects are not sparse, so this limits a sample to about 1 GB. */
const MAX_WRITTEN_OBJECTS = 5_000;
/** Just too large to be stored in the index. It has the same metadata as a larger object. */
const SMALL_STRIPE = Buffer.alloc(17_000);
const WRITES_PER_PAUSE = 1_000;
const MAX_DELETES = 16_000;
const DASHBOARD_ROUTES = [
  "s3/usage",
  "reminders",
  "pools",
  "placement",
  "protection",
  "buckets",
  `buckets/${BUCKET.name}`,
  "file-systems",
];

/** The order matters: `reads` needs the stripes that later steps delete, and `rebuild` never ends. */
export const STEPS = {
  reads: measureReads,
  requests: measureRequests,
  files: measureFiles,
  dashboard: measureDashboard,
  check: measureCheck,
  scrub: measureScrub,
  "deep-scrub": measureDeepScrub,
  expiry: measureExpiry,
  deletes: measureDeletes,
  compaction: measureCompaction,
  rebuild: measureRebuild,
};

/** Waits until the OSD has finished its compactions. */
export async function waitUntilSettled({ cluster }: Site): Promise<void> {
  const { pid } = cluster.osd(0);
  const isSettled = async () => {
    const before = writtenBytes(pid);
    await delay(500);
    return writtenBytes(pid) - before < 100_000;
  };
  await waitFor("the OSD has stopped writing", isSettled, POLLING);
}

function sample(
  { meter, sampleMs }: Run,
  name: string,
  request: () => Promise<unknown>,
  maxCount = Infinity,
) {
  return meter.measure(name, async () => {
    let count = 0;
    await runLoad(
      () => request().then(() => count++),
      IN_FLIGHT,
      sampleMs,
      () => count >= maxCount,
    );
    return count;
  });
}

function repeat(count: number, request: (index: number) => Promise<unknown>): Promise<void> {
  return forEachConcurrently(new Array(count).keys(), new Semaphore(BULK_IN_FLIGHT), request);
}

/** Permutes the numbers below `count`, by multiplying them with a prime. */
const scatter = (index: number, count: number) => (index * 1_000_003) % count;

async function measureReads(run: Run): Promise<void> {
  const { client, pools } = await openIndex(run.context);
  const stripes = run.keys * STRIPES_PER_KEY;
  const steps = [{ type: "read", offset: 0, length: OBJECT_BYTES }] as const;
  const read = (stripe = randomInt(stripes)) =>
    operateOrThrow(client, { pool: pools.data, object: stripeNameOf(stripe) }, steps);
  await sample(run, "object read, cold", read);
  // The warm-up reads from each partition once.
  const partitions = Math.ceil(stripes / EXTENTS_PER_PARTITION);
  run.site.model.setTiming(COUNT_ONLY);
  await repeat(partitions, (at) => read(scatter(at, partitions) * EXTENTS_PER_PARTITION));
  run.site.model.setTiming(HARD_DISK);
  await waitUntilSettled(run.site);
  await sample(run, "object read", read);
}

type Send = (method: string, path: string, body?: Buffer, expected?: Buffer) => Promise<void>;

async function withBucket({ endpoint }: Run, body: (send: Send) => Promise<void>): Promise<void> {
  const idle: S3Connection[] = [];
  await body(async (method, path, ...bodies) => {
    const connection = idle.pop() ?? new S3Connection(endpoint);
    expectStatus(await connection.send(method, `/${BUCKET.name}${path}`, ...bodies), 200);
    idle.push(connection);
  });
  for (const connection of idle) connection.close();
}

const randomKey = ({ keys }: Run) => keyOf(randomInt(keys));
const newKey = (run: Run) => `${randomKey(run)}.${randomInt(2 ** 32)}`;

function measureRequests(run: Run): Promise<void> {
  return withBucket(run, async (send) => {
    await sample(run, "GET", () => send("GET", `/${randomKey(run)}`, undefined, OBJECT_DATA));
    await sample(run, "LIST", () =>
      send("GET", `?marker=${encodeURIComponent(randomKey(run))}&max-keys=100`),
    );
    await sample(
      run,
      "PUT",
      () => send("PUT", `/${newKey(run)}`, OBJECT_DATA),
      MAX_WRITTEN_OBJECTS,
    );
  });
}

async function measureFiles(run: Run): Promise<void> {
  const address = `127.0.0.1:${await freePorts(1)}`;
  const server = run.site.cluster.spawn(["nfs", "run", "--listen", address]);
  await server.waitForLine(/listening on/);
  run.meter.otherPids.push(server.pid);
  const mount = () => Nfs4Client.mount(address, FILE_SYSTEM).catch(() => undefined);
  const client = await server.until("the file system is exported", mount, { intervalMs: 200 });
  await sample(run, "file read", async () => {
    const handle = await client.resolve(`${FILE_SYSTEM}/${pathOf(randomInt(run.files))}`);
    const data = await client.read({ handle, stateid: ANONYMOUS_STATEID }, 0, OBJECT_BYTES);
    assert(OBJECT_DATA.equals(data), "a file has the wrong contents");
  });
  client.close();
  await server.kill("SIGTERM");
}

async function measureDashboard({ site, meter, adminUrl }: Run): Promise<void> {
  const key = await site.cluster.kelp("user", "key", "create", USER.accessKey, "--api", "--json");
  const { accessKey, secretKey } = JSON.parse(key);
  const headers = { authorization: `Basic ${btoa(`${accessKey}:${secretKey}`)}` };
  const get = (route: string) => fetch(`${adminUrl}/v1/${route}`, { headers });
  await waitFor("the API key works", async () => (await get("session")).ok);
  await meter.measure("dashboard request", async () => {
    for (const route of DASHBOARD_ROUTES) {
      const response = await get(route);
      assert(response.ok, `GET /${route} failed: ${await response.text()}`);
    }
    return DASHBOARD_ROUTES.length;
  });
}

/** Also proves that the fixture is consistent. The items of a bucket are versions and listed stripes. */
async function measureCheck({ meter, context, sampleMs, files }: Run): Promise<void> {
  const findings: Finding[] = [];
  const reporter = {
    report: (each: Finding) => void findings.push(each),
    onResume() {},
    onProgress() {},
  };
  await meter.measure("check of a bucket", async () => {
    const stop = new AbortController();
    let endMs = 0;
    let items = 0;
    const onProgress = (activity: string, count: number) => {
      const isBucket = activity === `Checking bucket ${BUCKET.name}`;
      if (items === 0) endMs = performance.now() + sampleMs;
      if (isBucket) items = count;
      if (items > 0 && (!isBucket || performance.now() > endMs)) stop.abort();
    };
    const { signal } = stop;
    await runOperation(context, checkData, {}, { ...reporter, onProgress, signal }).catch(
      (error) => {
        if (!signal.aborted) throw error;
      },
    );
    return items;
  });
  await meter.measure("check of a file", async () => {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    await runOperation(context, checkData, { fileSystem: FILE_SYSTEM }, { ...reporter, signal });
    return files;
  });
  assert(findings.length === 0, `the check found ${JSON.stringify(findings.slice(0, 3))}`);
}

async function measureScrub({ meter, context, sampleMs, keys }: Run): Promise<void> {
  const { client, pools } = await openIndex(context);
  const pgNum = PG_NUMS[GATEWAY_POOL_NAMES.data];
  await meter.measure("scrub", async () => {
    let scrubbed = 0;
    const scrubNext = async () => {
      const pg = { pool: pools.data, seed: scrubbed++ };
      await client.commandPg(pg, "scrub");
      const isDone = async () => !JSON.parse(await client.describePg(pg)).isScrubRequested;
      await waitFor("the PG is scrubbed", isDone, { ...POLLING, intervalMs: 250 });
    };
    await runLoad(scrubNext, 1, sampleMs, () => scrubbed === pgNum);
    return (keys * STRIPES_PER_KEY * scrubbed) / pgNum;
  });
}

/** Measures the periodic deep scrub, which scans the metadata before it reads data. */
async function measureDeepScrub({ site, meter, sampleMs }: Run): Promise<void> {
  const { cluster, model } = site;
  const countRead = () =>
    assertDefined(model.readCounters()[0], "the disk").readBytes / OBJECT_BYTES;
  await meter.measure("deep scrub, until it reads data", async () => {
    const before = countRead();
    await cluster.set("osd", "deep-scrub-interval", "10s");
    await waitFor("the deep scrub reads data", () => countRead() > before + 100, POLLING);
    return 1;
  });
  await meter.measure("deep scrub", () => sampleIncrease(countRead, sampleMs));
  await cluster.runCommand({ type: "flagSet", flags: ["nodeep-scrub"] });
  const hasStopped = async () => countRead() === (await delay(1_000).then(countRead));
  await waitFor("the deep scrub has stopped", hasStopped, POLLING);
}

async function sampleIncrease(count: () => number, sampleMs: number, max = Infinity) {
  const [before, endMs] = [count(), performance.now() + sampleMs];
  const probe = () => {
    const increase = count() - before;
    return increase > 0 && (increase >= max || performance.now() > endMs) && increase;
  };
  return await waitFor("the work makes progress", probe, { ...POLLING, intervalMs: 500 });
}

/** Runs one pass of the gateway's jobs, with a history clock at which the first changes are due. */
async function measureExpiry({ meter, context }: Run): Promise<void> {
  const { index, buckets, collector } = await openIndex(context);
  const wallMs = HISTORY_START_MS + expirySlackOf(HISTORY_PERIOD_MS);
  const historyClock = { runningMs: HISTORY_PERIOD_MS, steps: [{ runningMs: 0, wallMs }] };
  await meter.measure("history expiry", async () => {
    const alerts = new JobAlerts();
    await expireHistory(
      { ...index, buckets, historyClock, alerts },
      AbortSignal.timeout(TIMEOUT_MS),
    );
    assert(alerts.all.length === 0, `history expiry failed: ${JSON.stringify(alerts.all)}`);
    let versions = 0;
    await collectUnpinned({ ...collector, onDeleted: () => versions++ }, async () => new Set());
    return versions;
  });
}

/** Deletes stripes that the index does not refer to, and pauses for compactions. */
async function measureDeletes({ site, meter, context, keys }: Run): Promise<void> {
  const { client, pools } = await openIndex(context);
  const remove = (key: number) =>
    removeObject(client, { pool: pools.data, object: stripeNameOf(key * STRIPES_PER_KEY + 2) });
  const total = Math.min(keys, MAX_DELETES);
  await meter.measure("object deletion", async () => {
    for (let done = 0; done < total; done += WRITES_PER_PAUSE) {
      await repeat(Math.min(WRITES_PER_PAUSE, total - done), (at) =>
        remove(scatter(done + at, keys)),
      );
      await waitUntilSettled(site);
    }
    return total;
  });
}

/**
 * Alternates PUTs of random keys and lookups of old stripes, from one memtable flush to a later one.
 * It pauses for compactions, which an OSD with a real hard disk would have time to finish.
 */
async function measureCompaction(run: Run): Promise<void> {
  const { client, pools } = await openIndex(run.context);
  const { site, meter, flushes } = run;
  const directory = join(storeDirectory(site.cluster.osd(0).directory), "metadata", "meta");
  const findLog = () => readdirSync(directory).findLast((name) => name.endsWith(".log"));
  return withBucket(run, async (send) => {
    const runUntilFlushed = async (remaining: number): Promise<number> => {
      let puts = 0;
      do {
        const log = findLog();
        await repeat(WRITES_PER_PAUSE, async () => {
          await send("PUT", `/${newKey(run)}`, SMALL_STRIPE);
          await objectExists(client, {
            pool: pools.data,
            object: stripeNameOf(randomInt(run.keys) * STRIPES_PER_KEY),
          });
        });
        puts += WRITES_PER_PAUSE;
        await waitUntilSettled(site);
        if (findLog() !== log) remaining -= 1;
      } while (remaining > 0);
      return puts;
    };
    site.model.setTiming(COUNT_ONLY);
    await runUntilFlushed(Math.ceil(flushes / 3));
    await meter.measure("PUT and lookup, with compactions", () => runUntilFlushed(flushes));
    site.model.setTiming(HARD_DISK);
  });
}

/** Gives the data pool a second replica, on a new OSD. */
async function measureRebuild({ site, meter, sampleMs, objects }: Run): Promise<void> {
  const { cluster, model } = site;
  await cluster.runCommand({ type: "flagSet", flags: ["norebalance"] });
  await site.mountDisks();
  meter.otherPids.push((await site.startOsd()).pid);
  const countCopied = () =>
    assertDefined(model.readCounters()[1], "the disk").writtenBytes / OBJECT_BYTES;
  await cluster.kelp("pool", "set", GATEWAY_POOL_NAMES.data, "size", "2", "--yes", "--force");
  await waitFor("the rebuild has started", () => countCopied() > 100, POLLING);
  const max = Math.min(MAX_WRITTEN_OBJECTS, objects / 2);
  await meter.measure("rebuild", () => sampleIncrease(countCopied, sampleMs, max));
}
