/**
 * Gateway scalability: a bucket with a million keys, many concurrent large uploads, and one large
 * multipart upload.
 *
 * BENCH_PARTS=bucket,uploads,parts selects the cases. BENCH_KEYS sets the number of keys.
 */
import { createHash } from "node:crypto";
import { createPrng, randomBytes, randomInt } from "../../cluster/base/prng.ts";
import { residentMiB, sampleDuring } from "../load/processes.ts";
import { type S3Cluster, startS3Cluster } from "../load/s3-cluster.ts";
import { expectStatus, S3Connection } from "../s3-load/connection.ts";
import { Latencies } from "../s3-load/latencies.ts";
import { type Bench, type Measurement, type Progress, selectCases } from "../support/bench.ts";

const BUCKET = "/bench";
const VALUE_SIZE = 4 << 10;
const PUTS_IN_FLIGHT = 32;
const PARTS_IN_FLIGHT = 4;
/** Gives 100,000 common prefixes in a bucket of a million keys. */
const KEYS_PER_PREFIX = 10;

const MAX_PAGE_P99_MS = 50;
const MAX_PUT_MS = 500;
const MIN_FINAL_RATE_RATIO = 0.8;
const MAX_MEMORY_MIB = 300;
const MAX_MEMORY_GROWTH = 1.1;

const { BENCH_KEYS = "1000000" } = process.env;

const SIZES = {
  full: {
    keyCount: Number(BENCH_KEYS),
    pageCount: 300,
    uploadCount: 64,
    uploadSize: 64 << 20,
    partCount: 96,
  },
  tiny: { keyCount: 100, pageCount: 3, uploadCount: 2, uploadSize: 5 << 20, partCount: 2 },
};
type Sizes = typeof SIZES.full;

interface Run extends Sizes {
  readonly cluster: S3Cluster;
  readonly progress: Progress;
}
const CASES: Readonly<Record<string, (run: Run) => Promise<Measurement[]>>> = {
  bucket: measureLargeBucket,
  uploads: measureConcurrentUploads,
  parts: measureMultipartUpload,
};

export const bucketsBench: Bench = {
  name: "buckets",
  about: "a large bucket, and gateway memory during large uploads, with one OSD",
  async run(scale, progress) {
    const { BENCH_PARTS } = process.env;
    const cluster = await startS3Cluster(1, 32);
    try {
      const connection = await S3Connection.open(cluster.endpoint);
      expectStatus(await connection.send("PUT", BUCKET), 200);
      const measured: Measurement[] = [];
      for (const measure of selectCases(CASES, BENCH_PARTS)) {
        measured.push(...(await measure({ ...SIZES[scale], cluster, progress })));
      }
      return measured;
    } finally {
      await cluster.close();
    }
  },
};

async function measureLargeBucket(run: Run): Promise<Measurement[]> {
  const { cluster, keyCount, progress } = run;
  const body = randomBytes(createPrng(1), VALUE_SIZE);
  const latencies = new Latencies();
  /** Start time of each 10% of the keys. */
  const decileStartTimes: number[] = [];
  let next = 0;
  const putKeys = async (connection: S3Connection): Promise<void> => {
    while (next < keyCount) {
      const index = next;
      next += 1;
      if (index % (keyCount / 10) === 0) {
        decileStartTimes.push(performance.now());
        progress(`${index} of ${keyCount} keys`);
      }
      const startMs = performance.now();
      expectStatus(await connection.send("PUT", `${BUCKET}/${keyOf(index)}`, body), 200);
      latencies.add(performance.now() - startMs);
    }
  };
  await Promise.all((await S3Connection.openMany(cluster.endpoint, PUTS_IN_FLIGHT)).map(putKeys));
  decileStartTimes.push(performance.now());
  const durationsMs = decileStartTimes
    .slice(1)
    .map((endMs, decile) => endMs - (decileStartTimes[decile] ?? 0));
  const [first = 0, last = 0] = [durationsMs[0], durationsMs.at(-1)];
  const perSecond = keyCount / (durationsMs.reduce((sum, ms) => sum + ms) / 1_000);
  const what = `a bucket of ${keyCount} keys`;
  return [
    { what: `${what}: PUT of 4 KiB`, value: perSecond, unit: "/s" },
    {
      what: `${what}: rate of last 10% / first 10%`,
      value: first / last,
      unit: "x",
      atLeast: MIN_FINAL_RATE_RATIO,
    },
    {
      what: `${what}: slowest PUT`,
      value: latencies.summary().maxMs,
      unit: "ms",
      atMost: MAX_PUT_MS,
    },
    await measureListing(run, ""),
    await measureListing(run, "%2F"),
  ];
}

/** Measures listing pages that start at random keys. */
async function measureListing(run: Run, delimiter: string): Promise<Measurement> {
  const { cluster, keyCount, pageCount, progress } = run;
  const what = delimiter === "" ? "a page of 1,000 keys, p99" : "a page of 1,000 prefixes, p99";
  progress(what);
  const prng = createPrng(2);
  const latencies = new Latencies();
  const connection = await S3Connection.open(cluster.endpoint);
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

async function measureConcurrentUploads(run: Run): Promise<Measurement[]> {
  const { cluster, uploadCount, uploadSize, progress } = run;
  const what = `gateway memory during ${uploadCount} uploads of ${uploadSize >> 20} MiB`;
  progress(what);
  const body = randomBytes(createPrng(3), uploadSize);
  const connections = await S3Connection.openMany(cluster.endpoint, uploadCount);
  const samples = await sampleMemory(cluster, connections, async (connection, index) => {
    expectStatus(await connection.send("PUT", `${BUCKET}/upload-${index}`, body), 200);
  });
  return [{ what, value: Math.max(...samples), unit: "MiB", atMost: MAX_MEMORY_MIB }];
}

async function measureMultipartUpload(run: Run): Promise<Measurement[]> {
  const { cluster, partCount, uploadSize, progress } = run;
  const what = `one upload of ${partCount} parts of ${uploadSize >> 20} MiB`;
  progress(what);
  const body = randomBytes(createPrng(4), uploadSize);
  const etag = createHash("md5").update(body).digest("hex");
  const target = `${BUCKET}/parts`;
  const connection = await S3Connection.open(cluster.endpoint);
  const initiated = expectStatus(await connection.send("POST", `${target}?uploads=`), 200);
  const id = encodeURIComponent(/<UploadId>([^<]+)/.exec(initiated.text ?? "")?.[1] ?? "");
  let next = 1;
  const connections = await S3Connection.openMany(cluster.endpoint, PARTS_IN_FLIGHT);
  const samples = await sampleMemory(cluster, connections, async (connection) => {
    while (next <= partCount) {
      const query = `partNumber=${next}&uploadId=${id}`;
      next += 1;
      expectStatus(await connection.send("PUT", `${target}?${query}`, body), 200);
    }
  });
  const parts = Array.from({ length: partCount }, (_, index) => {
    return `<Part><PartNumber>${index + 1}</PartNumber><ETag>${etag}</ETag></Part>`;
  });
  const document = `<CompleteMultipartUpload>${parts.join("")}</CompleteMultipartUpload>`;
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

/** Runs `work` on each connection and samples the gateway's resident memory meanwhile. */
function sampleMemory(
  { gatewayPid }: S3Cluster,
  connections: readonly S3Connection[],
  work: (connection: S3Connection, index: number) => Promise<unknown>,
): Promise<number[]> {
  return sampleDuring(
    () => residentMiB(gatewayPid),
    () => Promise.all(connections.map(work)),
  );
}

function keyOf(index: number): string {
  const prefix = String(Math.floor(index / KEYS_PER_PREFIX)).padStart(7, "0");
  return `${prefix}/${index % KEYS_PER_PREFIX}`;
}
