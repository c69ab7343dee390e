/** Bucket replication between two clusters of one OSD each. BENCH_PARTS selects the parts. */
import { execFile, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { positionOfKey } from "../../client/class/bucket-index/index-keys.ts";
import { call, decodeOutput } from "../../client/class/class-method.ts";
import { ignoreStatus } from "../../client/s3/client-error.ts";
import { encodeXml } from "../../client/s3/protocol/xml-writer.ts";
import { retryTimingOf, type S3Client, type S3Endpoint } from "../../client/s3/s3-client.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { formatBytes } from "../../cluster/base/format.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { Secret } from "../../cluster/config/config-value.ts";
import { MAX_OPERATION_STEPS } from "../../cluster/message/osd-op.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { connectRemote } from "../../gateway/remotes/remote.ts";
import { versioningXml } from "../../gateway/s3/protocol/bucket-xml.ts";
import { BucketIndex, shardSettingsOf } from "../../gateway/store/bucket-index.ts";
import { readBucket } from "../../gateway/store/bucket-record.ts";
import { operateOrThrow } from "../../gateway/store/operation.ts";
import { waitFor } from "../../test/harness/cluster/wait.ts";
import { residentMiB, sampleDuring, waitUntilIdle } from "../load/processes.ts";
import { type S3Cluster, startS3Cluster } from "../load/s3-cluster.ts";
import { SlowLink } from "../load/slow-link.ts";
import { expectStatus, S3Connection } from "../s3-load/connection.ts";
import { LoadGenerator } from "../s3-load/load-generator.ts";
import {
  type Bench,
  elapsedMs,
  type Measurement,
  type Progress,
  selectCases,
  summarize,
} from "../support/bench.ts";

const { BENCH_PARTS, BENCH_PENDING = "1000000" } = process.env;
const SIZES = {
  full: { small: 3_000, large: 72, pending: Number(BENCH_PENDING), roundCount: 15, roundMs: 1_000 },
  tiny: { small: 20, large: 1, pending: 100, roundCount: 1, roundMs: 200 },
};
const ROUND_TRIP_MS = 50;
const PUT = { operation: "put", size: 4 << 10, concurrency: 32 } as const;
/** The lag of one in this many writes is measured, because polling loads the target. */
const LAG_SAMPLING = 20;
/** With only one, a response time of 50 ms would make the polls themselves fall behind. */
const MAX_CONCURRENT_POLLS = 4;
const POLLING = { intervalMs: 100, timeoutMs: 3_600_000 };

interface Setup {
  readonly source: S3Cluster;
  readonly target: S3Cluster;
  readonly clients: { readonly source: S3Client; readonly target: S3Client };
  /** The target's port for each remote. "far" goes through `link`. */
  readonly ports: { readonly near: number; readonly far: number };
  readonly link: SlowLink;
  readonly sizes: (typeof SIZES)["full"];
  readonly progress: Progress;
}

const PARTS = {
  small: (setup: Setup) =>
    compareWithRclone(setup, { size: PUT.size, count: setup.sizes.small, transfers: 64 }),
  large: (setup: Setup) =>
    compareWithRclone(setup, { size: 16 << 20, count: setup.sizes.large, transfers: 6 }),
  lag: measureLag,
  outage: measureOutage,
  backlog: measureBacklog,
};

export const replicationBench: Bench = {
  name: "replication",
  about: "Bucket replication: first copy against rclone, lag, and the cost of an outage",
  unavailable: () =>
    spawnSync("rclone", ["version"]).error ? "rclone is not installed" : undefined,
  async run(scale, progress) {
    const parts = selectCases(PARTS, BENCH_PARTS);
    const link = new SlowLink();
    const opened: { close(): unknown }[] = [link];
    const keep = <T extends (typeof opened)[number]>(resource: T): T => {
      opened.unshift(resource);
      return resource;
    };
    try {
      progress("starting two clusters");
      const [source, target] = [
        keep(await startS3Cluster(1, 16)),
        keep(await startS3Cluster(1, 16)),
      ];
      const { port, accessKey, secretKey } = target.endpoint;
      const ports = { near: port, far: await link.listen(port, ROUND_TRIP_MS) };
      const keys = [`--access-key=${accessKey}`, `--secret-key=${secretKey}`];
      for (const [name, each] of Object.entries(ports))
        await source.kelp("remote", "create", name, urlOf(each), ...keys);
      const clients = {
        source: keep(connect(source.endpoint)),
        target: keep(connect(target.endpoint)),
      };
      const setup = { source, target, clients, ports, link, sizes: SIZES[scale], progress };
      const warmUpCount = setup.sizes.small / 2;
      const { bucket } = await createBucket(setup, warmUpCount);
      await waitForCopies(setup, await replicate(setup, bucket, "near"), warmUpCount);
      const results: Measurement[] = [];
      for (const part of parts) results.push(...(await part(setup)));
      return results;
    } finally {
      for (const resource of opened) await resource.close();
    }
  },
};

/** rclone gets as many transfers as the replicator has. Both times include a command's startup. */
async function compareWithRclone(
  setup: Setup,
  { size, count, transfers }: { size: number; count: number; transfers: number },
): Promise<Measurement[]> {
  const { source, target, clients, ports, progress } = setup;
  const results: Measurement[] = [];
  const { bucket } = await createBucket(setup, count, size);
  const measureRate = async (work: () => Promise<unknown>) => {
    await waitUntilIdle([...source.pids, ...target.pids], 3_000);
    return (1_000 * count) / (await elapsedMs(work));
  };
  for (const remote of ["near", "far"] as const) {
    const name = `copy ${formatBytes(size)}, ${remote === "far" ? ROUND_TRIP_MS : 0} ms`;
    progress(name);
    const copy = `${bucket}-${remote}-rclone`;
    await clients.target.send({ method: "PUT", bucket: copy });
    await enableVersioning(clients.target, copy);
    const paths = [
      rclonePath(source.endpoint, bucket),
      rclonePath({ ...target.endpoint, port: ports[remote] }, copy),
    ];
    const args = ["sync", "--config=", `--transfers=${transfers}`, `--checkers=${transfers}`];
    const env = { ...process.env, AWS_CA_BUNDLE: undefined };
    const rclone = await measureRate(() =>
      promisify(execFile)("rclone", [...args, ...paths], { env }),
    );
    // A bucket that was replicated before would ask the new target about each version first.
    const fresh = remote === "near" ? bucket : (await createBucket(setup, count, size)).bucket;
    const kelp = await measureRate(async () =>
      waitForCopies(setup, await replicate(setup, fresh, remote), count),
    );
    results.push(
      { what: `${name}, Kelp`, value: kelp, unit: "/s" },
      { what: `${name}, rclone`, value: rclone, unit: "/s" },
      { what: `${name}, Kelp vs rclone`, value: kelp / rclone, unit: "x", atLeast: 1 },
    );
  }
  return results;
}

/** Writes at a fixed rate, and measures from each acknowledgment until the target has the object. */
async function measureLag(setup: Setup): Promise<Measurement[]> {
  const { sizes, progress } = setup;
  progress("lag");
  const unreplicated = await createBucket(setup);
  await unreplicated.run(PUT, 3 * sizes.roundMs);
  const rate = (await unreplicated.run(PUT, 3 * sizes.roundMs)).perSecond / 4;
  const { bucket } = await createBucket(setup, 1);
  const copy = await replicate(setup, bucket, "near");
  await waitForCopies(setup, copy, 1);
  const body = randomBytes(PUT.size);
  const [sources, targets] = [
    new ConnectionPool(setup.source.endpoint),
    new ConnectionPool(setup.target.endpoint),
  ];
  // Polling all samples at once would add load in proportion to the lag. This overestimates it.
  const polls = new Semaphore(MAX_CONCURRENT_POLLS);
  const lags: number[] = [];
  const write = async (index: number): Promise<void> => {
    expectStatus(await sources.send("PUT", `/${bucket}/${index}`, body), 200);
    if (index % LAG_SAMPLING !== 0) return;
    const exists = async () => (await targets.send("GET", `/${copy}/${index}`)).status === 200;
    lags.push(await elapsedMs(() => polls.run(() => waitFor("the copy exists", exists, POLLING))));
  };
  const writes: Promise<void>[] = [];
  const startMs = performance.now();
  for (
    let nowMs = 0;
    nowMs < sizes.roundCount * sizes.roundMs;
    nowMs = performance.now() - startMs
  ) {
    while (writes.length <= (nowMs * rate) / 1_000) writes.push(write(writes.length));
    await sleep(10);
  }
  await Promise.all(writes);
  const p99 = lags.sort((left, right) => left - right)[Math.floor(0.99 * lags.length)] ?? 0;
  return [
    { what: "a quarter of the peak PUT rate", value: rate, unit: "/s" },
    { what: "p99 lag at that rate", value: p99, unit: "ms", atMost: 2_000 },
  ];
}

class ConnectionPool {
  readonly #endpoint: S3Endpoint;
  readonly #idle: S3Connection[] = [];
  readonly #slots = new Semaphore(64);

  constructor(endpoint: S3Endpoint) {
    this.#endpoint = endpoint;
  }

  async send(...request: Parameters<S3Connection["send"]>) {
    await this.#slots.acquire();
    const connection = this.#idle.pop() ?? new S3Connection(this.#endpoint);
    return await connection.send(...request).finally(() => {
      this.#idle.push(connection);
      this.#slots.release();
    });
  }
}

async function measureOutage(setup: Setup): Promise<Measurement[]> {
  const { source, link, sizes, progress } = setup;
  const [plain, queued] = [await createBucket(setup), await createBucket(setup)];
  await replicate(setup, queued.bucket, "far");
  link.setCut(true);
  const ratios: number[] = [];
  for (let round = 0; round <= sizes.roundCount; round++) {
    progress(`outage, round ${round}`);
    const rates = new Map<LoadGenerator, number>();
    for (const load of round % 2 === 0 ? [plain, queued] : [queued, plain])
      rates.set(load, (await load.run(PUT, sizes.roundMs)).perSecond);
    if (round > 0) ratios.push(Number(rates.get(queued)) / Number(rates.get(plain)));
  }
  await source.kelp("bucket", "replicate", queued.bucket, "--stop");
  link.setCut(false);
  return [
    {
      what: "PUT with the target down vs unreplicated",
      ...summarize(ratios),
      unit: "x",
      atLeast: 0.85,
    },
  ];
}

/** Samples the gateway's memory while the backlog grows, and while a twentieth of it drains. */
async function measureBacklog(setup: Setup): Promise<Measurement[]> {
  const { source, clients, link, sizes, progress } = setup;
  const { bucket } = await createBucket(setup);
  const copy = await replicate(setup, bucket, "far");
  const put = (key: string) =>
    clients.source.send({ method: "PUT", bucket, key, body: [randomBytes(16)] });
  const measureMemory = async (phase: string, work: () => Promise<unknown>) => {
    const samples = await sampleDuring(() => residentMiB(source.gatewayPid), work);
    const value = samples.reduce((max, each) => Math.max(max, each));
    return { what: `gateway memory, ${phase}`, value, unit: "MiB", atMost: 300 } as const;
  };
  link.setCut(true);
  const queuing = await measureMemory(`${sizes.pending} pending`, async () => {
    await put("first");
    await cloneObject(setup, bucket, "first", sizes.pending - 1);
    const status = await source.kelp("bucket", "replicate", bucket, "--json");
    if (JSON.parse(status).pendingVersions !== sizes.pending)
      throw new Error(`wrong backlog: ${status}`);
    await sleep(sizes.roundCount * sizes.roundMs);
  });
  progress("draining");
  link.setCut(false);
  const draining = await measureMemory("draining", () =>
    waitForCopies(setup, copy, sizes.pending / 20),
  );
  await put("last");
  const exists = async () =>
    Boolean(
      await ignoreStatus(clients.target.send({ method: "HEAD", bucket: copy, key: "last" }), 404),
    );
  const lagMs = await elapsedMs(() => waitFor("the copy exists", exists, POLLING));
  return [queuing, draining, { what: "lag of a new write, draining", value: lagMs, unit: "ms" }];
}

/** Stores an inline object under more keys, with the index call of a PUT but many per operation. */
async function cloneObject({ source, progress }: Setup, name: string, key: string, count: number) {
  const client = await source.client();
  const pool = source.indexPool;
  const newId = () => randomBytes(8).toString("hex");
  const bucket = assertDefined(await readBucket({ client, pool }, { tenant: "", name }), name);
  const index = new BucketIndex({ client, pool, bucket: bucket.id, clock: realClock, newId });
  const {
    version: { summary, extras },
    stored,
  } = await index.callByKey(indexClass.get, key, { selector: { type: "current" } });
  const fields = {
    bucket: bucket.id,
    summary,
    extras,
    ...assertDefined(stored, key),
    ...shardSettingsOf(bucket),
  };
  for (let done = 0, last = key; done < count;) {
    progress(`queuing ${done} of ${count} versions`);
    const { object } = await index.locate(positionOfKey(`${key}/~`));
    const steps = Array.from({ length: Math.min(MAX_OPERATION_STEPS, count - done) }, () => {
      last = `${key}/${String(done++).padStart(9, "0")}`;
      return call(indexClass.put, {
        key: last,
        idSuffix: newId(),
        gatewayTimeMs: Date.now(),
        ...fields,
      });
    });
    const { results } = await operateOrThrow(client, { pool, object }, steps);
    if (decodeOutput(indexClass.put, results.at(-1)).splitNeed !== "none") await index.split(last);
  }
}

async function createBucket({ source, clients }: Setup, objectCount = 0, size: number = PUT.size) {
  const load = new LoadGenerator(source.endpoint, { objectCount });
  await load.createBucket();
  await enableVersioning(clients.source, load.bucket);
  await load.prepare({ operation: "get", size, concurrency: size > PUT.size ? 4 : 32 }, 0);
  return load;
}

function enableVersioning(client: S3Client, bucket: string) {
  const body = [encodeXml(versioningXml("Enabled"))];
  return client.send({ method: "PUT", bucket, query: { versioning: "" }, body });
}

/** Returns the name of the target bucket. */
async function replicate({ source }: Setup, bucket: string, remote: keyof Setup["ports"]) {
  await source.kelp("bucket", "replicate", bucket, `${remote}/${bucket}`);
  return bucket;
}

async function waitForCopies({ clients }: Setup, bucket: string, count: number): Promise<void> {
  const request = { method: "HEAD", bucket, query: { "read-stats": "true" } } as const;
  const hasAll = async () =>
    Number((await clients.target.send(request)).headers["x-rgw-object-count"]) >= count;
  await waitFor(`${bucket} has ${count} objects`, hasAll, POLLING);
}

function connect({ port, accessKey, secretKey }: S3Endpoint): S3Client {
  const keys = { accessKey, secretKey: new Secret(secretKey) };
  return connectRemote(
    { name: "", url: urlOf(port), region: "us-east-1", grants: [], ...keys },
    retryTimingOf(REAL_MACHINE),
  );
}

function urlOf(port: number): string {
  return `http://127.0.0.1:${port}`;
}

function rclonePath({ port, accessKey, secretKey }: S3Endpoint, bucket: string): string {
  const keys = `access_key_id=${accessKey},secret_access_key="${secretKey}"`;
  return `:s3,provider=Other,endpoint="${urlOf(port)}",${keys}:${bucket}`;
}
