/**
 * Measures how soon a default `kelp up` cluster frees the disk space of deleted S3 data, from the
 * sizes of the files in the OSD directories, excluding journals. Each case gets a new cluster.
 *
 * BENCH_PARTS=now,overwrite,idle selects the cases. `idle` waits for the 10-minute grace period.
 */
import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { type LocalKelp, withLocalKelp } from "../load/local-kelp.ts";
import { expectStatus, S3Connection } from "../s3-load/connection.ts";
import { type Bench, type Measurement, type Progress, selectCases } from "../support/bench.ts";

const MIB = 1 << 20;
const REPLICAS = 3;
const POLL_MS = 250;
/** Disk usage counts as stable when it has not fallen for this long. */
const STABLE_MS = 5_000;
const GC_NOW_SECONDS = 120;
const IDLE_SECONDS = 900;
const MAX_PERCENT_OF_PEAK = 10;
const MAX_SPACE_AMPLIFICATION = 1.5;

const { BENCH_PARTS = "now,overwrite,idle" } = process.env;
const SIZES = {
  full: { parts: BENCH_PARTS, objects: 16, objectBytes: 64 * MIB, overwrites: 20, keyBytes: 200e6 },
  tiny: { parts: "now", objects: 2, objectBytes: 16 * MIB, overwrites: 0, keyBytes: 0 },
};

interface Run {
  readonly kelp: LocalKelp;
  readonly s3: S3Connection;
  readonly sizes: typeof SIZES.full;
  readonly progress: Progress;
}

const CASES: Readonly<Record<string, (run: Run) => Promise<Measurement[]>>> = {
  now: (run) => deleteAll(run, true),
  overwrite: overwriteKey,
  idle: (run) => deleteAll(run, false),
};

export const reclaimBench: Bench = {
  name: "reclaim",
  about: "kelp up: how soon deleted and overwritten data leaves the disks",
  async run(scale, progress) {
    const sizes = SIZES[scale];

    const measurements: Measurement[] = [];
    for (const measure of selectCases(CASES, sizes.parts)) {
      progress("starting a cluster");
      measurements.push(
        ...(await withCluster((kelp, s3) => measure({ kelp, s3, sizes, progress }))),
      );
    }
    return measurements;
  },
};

function withCluster<T>(body: (kelp: LocalKelp, s3: S3Connection) => Promise<T>): Promise<T> {
  return withLocalKelp(async (kelp) => {
    const s3 = await S3Connection.open(await kelp.up());
    try {
      expectStatus(await s3.send("PUT", "/bench"), 200);
      return await body(kelp, s3);
    } finally {
      s3.close();
    }
  });
}

async function deleteAll(run: Run, runsGc: boolean): Promise<Measurement[]> {
  const { kelp, s3, sizes } = run;
  const paths = Array.from({ length: sizes.objects }, (_, index) => `/bench/${index}`);
  await putAll(run, paths, sizes.objectBytes);
  const peakBytes = kelp.osdBytes();
  for (const path of paths) expectStatus(await s3.send("DELETE", path), 204);
  const atMost = runsGc ? GC_NOW_SECONDS : IDLE_SECONDS;
  const targetBytes = (peakBytes * MAX_PERCENT_OF_PEAK) / 100;
  const { seconds, bytes } = await waitForReclaim(run, { runsGc, targetBytes, maxSeconds: atMost });
  const what = runsGc ? "delete, gc --now" : "delete, idle";
  return [
    { what: `${what}: until under 10 % of peak`, value: seconds, unit: "s", atMost },
    {
      what: `${what}: final usage / peak`,
      value: (100 * bytes) / peakBytes,
      unit: "%",
      atMost: MAX_PERCENT_OF_PEAK,
    },
  ];
}

async function overwriteKey(run: Run): Promise<Measurement[]> {
  const { overwrites, keyBytes } = run.sizes;
  await putAll(run, Array(1 + overwrites).fill("/bench/key"), keyBytes);
  const liveBytes = REPLICAS * keyBytes;
  const targetBytes = MAX_SPACE_AMPLIFICATION * liveBytes;
  const { seconds, bytes } = await waitForReclaim(run, {
    runsGc: true,
    targetBytes,
    maxSeconds: IDLE_SECONDS,
  });
  const what = "overwrite, gc --now";
  return [
    { what: `${what}: until under 1.5x`, value: seconds, unit: "s" },
    {
      what: `${what}: disk usage / live data`,
      value: bytes / liveBytes,
      unit: "x",
      atMost: MAX_SPACE_AMPLIFICATION,
    },
  ];
}

async function putAll(
  { s3, progress }: Run,
  paths: readonly string[],
  size: number,
): Promise<void> {
  const body = randomBytes(size);
  for (const [index, path] of paths.entries()) {
    progress(`PUT ${index + 1} of ${paths.length}`);
    expectStatus(await s3.send("PUT", path, body), 200);
  }
}

/**
 * Returns the time until disk usage reaches the target (or the wait times out), and the final
 * usage.
 */
async function waitForReclaim(
  { kelp, progress }: Run,
  { runsGc, targetBytes, maxSeconds }: { runsGc: boolean; targetBytes: number; maxSeconds: number },
): Promise<{ seconds: number; bytes: number }> {
  const startMs = performance.now();
  if (runsGc) await kelp.run("gateway", "gc", "--now");
  let bytes: number;
  let seconds: number;
  do {
    await delay(POLL_MS);
    bytes = kelp.osdBytes();
    seconds = (performance.now() - startMs) / 1_000;
    progress(`${Math.round(bytes / MIB)} MiB on disk after ${Math.round(seconds)} s`);
  } while (bytes >= targetBytes && seconds <= maxSeconds);
  for (let before = Number.POSITIVE_INFINITY; bytes < before; bytes = kelp.osdBytes()) {
    before = bytes;
    await delay(STABLE_MS);
  }
  return { seconds, bytes };
}
