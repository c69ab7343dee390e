/**
 * Gateway scalability: a bucket with a million keys, many concurrent large uploads, and one large
 * multipart upload.
 *
 * BENCH_PARTS=bucket,uploads,parts selects the cases. BENCH_KEYS sets the number of keys.
 */
import { createHash } from "node:crypto";
import { performance } from "node:perf_hooks";
import { createPrng, randomBytes, randomInt } from "../../cluster/base/prng.ts";
import { Latencies } from "../load/latencies.ts";
import { residentMiB } from "../load/processes.ts";
import { type S3Cluster, startS3Cluster } from "../load/s3-cluster.ts";
import { expectStatus, S3Connection } from "../load/s3-connection.ts";
import type { Bench, Measurement, Scale } from "../support/bench.ts";

const BUCKET = "/bench";
const VALUE_SIZE = 4 << 10;
const PUTS_IN_FLIGHT = 32;
const PARTS_IN_FLIGHT = 4;
/** Gives 100,000 common prefixes in a bucket of a million keys. */
const KEYS_PER_PREFIX = 10;
const SAMPLE_MS = 100;

const MAX_PAGE_P99_MS = 50;
const MAX_PUT_MS = 500;
const MIN_FINAL_RATE_RATIO = 0.8;
const MAX_MEMORY_MIB = 300;
const MAX_MEMORY_GROWTH = 1.1;

const { BENCH_KEYS = "1000000" } = process.env;

interface Sizes {
  readonly keyCount: number;
  readonly pageCount: number;
  readonly uploadCount: number;
  readonly uploadSize: number;
  readonly partCount: number;
}
const SIZES: Readonly<Record<Scale, Sizes>> = {
  full: {
    keyCount: Number(BENCH_KEYS),
    pageCount: 300,
    uploadCount: 64,
    uploadSize: 64 << 20,
    partCount: 96,
  },
  tiny: { keyCount: 100, pageCount: 3, uploadCount: 2, uploadSize: 5 << 20, partCount: 2 },
};

type Progress = (step: string) => void;
type BenchCase = (cluster: S3Cluster, sizes: Sizes, progress: Progress) => Promise<Measurement[]>;
const CASES: Readonly<Record<string, BenchCase>> = {
  bucket: measureLargeBucket,
  uploads: measureConcurrentUploads,
  parts: measureMultipartUpload,
};

export const bucketsBench: Bench = {
  name: "buckets",
  about: "a large bucket, and gateway memory during large uploads, with one OSD",
  async run(scale, progress) {
    const { BENCH_PARTS: names = Object.keys(CASES).join() } = process.env;
    const cluster = await startS3Cluster(1, 32);
    try {
      const [connection] = await openConnections(cluster, 1);
      expectStatus(await connection.send("PUT", BUCKET), 200);
      const measured: Measurement[] = [];
      for (const name of names.split(",")) {
        const part = CASES[name];
        if (part === undefined) throw new Error(`unknown case "${name}" in BENCH_PARTS`);
        measured.push(...(await part(cluster, SIZES[scale], progress)));
      }
      return measured;
    } finally {
      await cluster.close();
    }
  },
};

async function measureLargeBucket(
  cluster: S3Cluster,
  { keyCount, pageCount }: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const body = randomBytes(createPrng(1), VALUE_SIZE);
  const all = new Latencies();
  /** Start time of each tenth of the keys. */
  const tenthStartMs: number[] = [];
  let next = 0;
  await runOnEachConnection(await openConnections(cluster, PUTS_IN_FLIGHT), async (connection) => {
    while (next < keyCount) {
      const index = next;
      next += 1;
      if (index % (keyCount / 10) === 0) {
        tenthStartMs.push(performance.now());
        progress(`${index} of ${keyCount} keys`);
      }
      const startMs = performance.now();
      expectStatus(await connection.send("PUT", `${BUCKET}/${keyOf(index)}`, body), 200);
      all.add(performance.now() - startMs);
    }
  });
  tenthStartMs.push(performance.now());
  const tookMs = tenthStartMs.slice(1).map((endMs, tenth) => endMs - (tenthStartMs[tenth] ?? 0));
  const [first = 0, last = 0] = [tookMs[0], tookMs.at(-1)];
  const perSecond = keyCount / (tookMs.reduce((sum, ms) => sum + ms) / 1_000);
  const what = `a bucket of ${keyCount} keys`;
  return [
    { what: `${what}: PUT of 4 KiB`, value: perSecond, unit: "/s" },
    {
      what: `${what}: rate of last tenth / first tenth`,
      value: first / last,
      unit: "x",
      atLeast: MIN_FINAL_RATE_RATIO,
    },
    {
      what: `${what}: slowest PUT`,
      value: all.summary().maxMs,
      unit: "ms",
      atMost: MAX_PUT_MS,
    },
    await measureListing(cluster, { keyCount, pageCount, delimiter: "" }, progress),
    await measureListing(cluster, { keyCount, pageCount, delimiter: "%2F" }, progress),
  ];
}

interface Listing {
  readonly keyCount: number;
  readonly pageCount: number;
  readonly delimiter: string;
}

/** Measures listing pages that start at random keys. */
async function measureListing(
  cluster: S3Cluster,
  { keyCount, pageCount, delimiter }: Listing,
  progress: Progress,
): Promise<Measurement> {
  const what = delimiter === "" ? "a page of 1,000 keys, p99" : "a page of 1,000 prefixes, p99";
  progress(what);
  const prng = createPrng(2);
  const latencies = new Latencies();
  const [connection] = await openConnections(cluster, 1);
  const delimiterParam = delimiter === "" ? "" : `delimiter=${delimiter}&`;
  for (let page = 0; page < pageCount; page++) {
    const after = encodeURIComponent(keyOf(randomInt(prng, keyCount)));
    const startMs = performance.now();
    const query = `${delimiterParam}list-type=2&start-after=${after}`;
    expectStatus(await connection.send("GET", `${BUCKET}?${query}`), 200);
    latencies.add(performance.now() - startMs);
  }
  return { what, value: latencies.summary().p99Ms, unit: "ms", atMost: MAX_PAGE_P99_MS };
}

async function measureConcurrentUploads(
  cluster: S3Cluster,
  { uploadCount, uploadSize }: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const what = `gateway memory during ${uploadCount} uploads of ${uploadSize >> 20} MiB`;
  progress(what);
  const body = randomBytes(createPrng(3), uploadSize);
  const opened = await openConnections(cluster, uploadCount);
  const samples = await sampleMemory(cluster, () =>
    runOnEachConnection(opened, async (connection, index) => {
      expectStatus(await connection.send("PUT", `${BUCKET}/upload-${index}`, body), 200);
    }),
  );
  return [{ what, value: Math.max(...samples), unit: "MiB", atMost: MAX_MEMORY_MIB }];
}

async function measureMultipartUpload(
  cluster: S3Cluster,
  { partCount, uploadSize }: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const what = `one upload of ${partCount} parts of ${uploadSize >> 20} MiB`;
  progress(what);
  const body = randomBytes(createPrng(4), uploadSize);
  const etag = createHash("md5").update(body).digest("hex");
  const target = `${BUCKET}/parts`;
  const [connection] = await openConnections(cluster, 1);
  const initiated = expectStatus(await connection.send("POST", `${target}?uploads=`), 200);
  const id = encodeURIComponent(/<UploadId>([^<]+)/.exec(initiated.text ?? "")?.[1] ?? "");
  let next = 1;
  const opened = await openConnections(cluster, PARTS_IN_FLIGHT);
  const samples = await sampleMemory(cluster, () =>
    runOnEachConnection(opened, async (each) => {
      while (next <= partCount) {
        const query = `partNumber=${next}&uploadId=${id}`;
        next += 1;
        expectStatus(await each.send("PUT", `${target}?${query}`, body), 200);
      }
    }),
  );
  const listed = Array.from({ length: partCount }, (_, index) => {
    return `<Part><PartNumber>${index + 1}</PartNumber><ETag>${etag}</ETag></Part>`;
  });
  const document = `<CompleteMultipartUpload>${listed.join("")}</CompleteMultipartUpload>`;
  expectStatus(
    await connection.send("POST", `${target}?uploadId=${id}`, Buffer.from(document)),
    200,
  );
  const third = Math.ceil(samples.length / 3);
  const [early, late] = [samples.slice(third, 2 * third), samples.slice(-third)];
  return [
    { what: `${what}, memory`, value: Math.max(...samples), unit: "MiB", atMost: MAX_MEMORY_MIB },
    {
      what: `${what}, memory in last third / middle third`,
      value: Math.max(...late) / Math.max(...early),
      unit: "x",
      atMost: MAX_MEMORY_GROWTH,
    },
  ];
}

/** Samples the gateway's resident memory while `work` runs. */
async function sampleMemory(
  { gatewayPid }: S3Cluster,
  work: () => Promise<unknown>,
): Promise<readonly number[]> {
  const samples = [residentMiB(gatewayPid)];
  const sampling = setInterval(() => samples.push(residentMiB(gatewayPid)), SAMPLE_MS);
  try {
    await work();
  } finally {
    clearInterval(sampling);
  }
  return samples;
}

async function openConnections(
  { endpoint }: S3Cluster,
  count: number,
): Promise<[S3Connection, ...S3Connection[]]> {
  const first = await S3Connection.open(endpoint);
  const others = Array.from({ length: count - 1 }, () => S3Connection.open(endpoint));
  return [first, ...(await Promise.all(others))];
}

async function runOnEachConnection(
  connections: readonly S3Connection[],
  work: (connection: S3Connection, index: number) => Promise<void>,
): Promise<void> {
  await Promise.all(connections.map(work));
}

function keyOf(index: number): string {
  const prefix = String(Math.floor(index / KEYS_PER_PREFIX)).padStart(7, "0");
  return `${prefix}/${index % KEYS_PER_PREFIX}`;
}
