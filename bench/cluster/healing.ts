/**
 * Recovery time of a default `kelp up` cluster under S3 load.
 *
 * BENCH_MIB sets the amount of stored data. BENCH_PICTURE=docs/healing.svg records the recovery as
 * an animation.
 */

import { writeFile } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import type { S3Endpoint } from "../../client/s3/s3-client.ts";
import { createPrng, randomBytes } from "../../cluster/base/prng.ts";
import { type ClusterEvent, readClusterLog } from "../../cluster/coordination/cluster-log.ts";
import { countPgKinds } from "../../cluster/map/pg-state.ts";
import type { ClusterStatus } from "../../cluster/message/query.ts";
import { withLocalContext } from "../load/local-context.ts";
import { countRemappedBytes, type LocalKelp, withLocalKelp } from "../load/local-kelp.ts";
import { createBucket, SteadyClients } from "../load/steady-clients.ts";
import { recordWatch } from "../load/watch-recording.ts";
import { expectStatus, S3Connection } from "../s3-load/connection.ts";
import type { Bench, Measurement, Progress } from "../support/bench.ts";

const BUCKET = "/bench";
const MIB = 1 << 20;
const LARGE = 4 * MIB;
const FILL_CONNECTIONS = 4;
const WAIT_TIMEOUT_MS = 300_000;
const POLL_INTERVAL_MS = 1_000;
const RECENT_EVENTS = 100;
const PICTURE_AFTER_MS = 4_000;

const MAX_DOWN_SECONDS = 6;
const MAX_UP_SECONDS = 10;
const MAX_RECOVERY_SECONDS = 90;
/** Maximum bytes moved relative to the minimum that the new map requires. */
const MAX_MOVED_RATIO = 1.2;

const { BENCH_MIB = "1024", BENCH_PICTURE: picture } = process.env;

const SIZES = {
  full: {
    largeCount: Number(BENCH_MIB) / 4,
    // The balancer must finish first, or its moves would count as recovery.
    settleMs: 150_000,
    // Whether to wait for backfill after the kill, and to add an OSD.
    movesData: true,
  },
  tiny: { largeCount: 1, settleMs: 0, movesData: false },
};
type Sizes = typeof SIZES.full;

export const healingBench: Bench = {
  name: "healing",
  about: "kelp up: recovery under S3 load",
  run: (scale, progress) => withLocalKelp((kelp) => measure(kelp, SIZES[scale], progress)),
};

async function measure(kelp: LocalKelp, sizes: Sizes, progress: Progress): Promise<Measurement[]> {
  const measured: Measurement[] = [];
  const recordElapsed = (what: string, startMs: number, atMost: number): void => {
    measured.push({ what, value: secondsSince(startMs), unit: "s", atMost });
  };
  progress("starting a cluster");
  const endpoint = await kelp.up();
  await delay(sizes.settleMs);

  progress("storing objects");
  await fillBucket(endpoint, sizes.largeCount);
  const clients = await SteadyClients.start(endpoint, BUCKET);
  const watcher = new StatusWatcher(kelp.directory);
  const waitForHealthOk = async (what: string, startMs: number): Promise<void> => {
    progress(`${what}, waiting for HEALTH_OK`);
    await watcher.until(isHealthy);
    recordElapsed(`${what}, until HEALTH_OK`, startMs, MAX_RECOVERY_SECONDS);
  };
  const run: HealingRun = { kelp, watcher, recordElapsed, waitForHealthOk };
  try {
    await watcher.until(isHealthy);
    await killOsd(run, sizes);
    if (sizes.movesData) {
      await crashOsd(run);
      measured.push(...(await addOsd(run)));
    }
  } finally {
    await watcher.end();
    const { count, errorCount, maxLatencyMs } = await clients.end();
    const successPercent = 100 * (1 - errorCount / count);
    measured.push(
      { what: "successful client requests", value: successPercent, unit: "%", atLeast: 100 },
      { what: "slowest client request", value: maxLatencyMs / 1_000, unit: "s" },
    );
  }
  return measured;
}

interface HealingRun {
  readonly kelp: LocalKelp;
  readonly watcher: StatusWatcher;
  readonly recordElapsed: (what: string, startMs: number, atMost: number) => void;
  /** Waits for HEALTH_OK and records the elapsed time. */
  readonly waitForHealthOk: (what: string, startMs: number) => Promise<void>;
}

/** Kills an OSD, optionally waits for backfill, and restarts it. */
async function killOsd(
  { kelp, watcher, recordElapsed, waitForHealthOk }: HealingRun,
  sizes: Sizes,
): Promise<void> {
  const finishRecording = picture && (await recordWatch(kelp.directory));
  let startMs = performance.now();
  await kelp.run("osd", "kill", "1");
  await watcher.until(({ status }) => status.osds.up === 3);
  recordElapsed("kelp osd kill, until marked down", startMs, MAX_DOWN_SECONDS);
  if (sizes.movesData) {
    await watcher.until(({ status }) => status.osds.in === 3);
    await waitForHealthOk("kelp osd kill", startMs);
  }
  if (picture && finishRecording) {
    await delay(PICTURE_AFTER_MS);
    await writeFile(picture, await finishRecording("An OSD is killed and the cluster recovers"));
  }
  startMs = performance.now();
  await kelp.run("osd", "start", "1");
  await watcher.until(({ status }) => status.osds.up === 4);
  await waitForHealthOk("kelp osd start", startMs);
}

/** The supervisor restarts the process immediately, possibly before it is marked down. */
async function crashOsd({ kelp, watcher, waitForHealthOk }: HealingRun): Promise<void> {
  const [startMs, killedAtMs] = [performance.now(), Date.now()];
  process.kill(kelp.pidOf("osd.2"), "SIGKILL");
  const isRebootEvent = ({ text, wallMs }: ClusterEvent): boolean =>
    wallMs >= killedAtMs && text.startsWith("osd.2 booted ");
  await watcher.until(({ events }) => events.some(isRebootEvent));
  await waitForHealthOk("kill -9 of an OSD", startMs);
}

async function addOsd({
  kelp,
  watcher,
  recordElapsed,
  waitForHealthOk,
}: HealingRun): Promise<Measurement[]> {
  // Wait for the recovery rate to reach zero, so that earlier recovery is not counted.
  await watcher.until(isIdle);
  const before = await kelp.pgs();
  const movedBefore = watcher.recoveredBytes;
  const startMs = performance.now();
  await kelp.run("osd", "add");
  await watcher.until(({ status }) => status.osds.up === 5 && status.osds.in === 5);
  recordElapsed("kelp osd add, until it is up and in", startMs, MAX_UP_SECONDS);
  await waitForHealthOk("kelp osd add", startMs);
  await watcher.until(isIdle);
  const minimumBytes = countRemappedBytes(before, await kelp.pgs());
  const ratio = (watcher.recoveredBytes - movedBefore) / minimumBytes;
  return [
    { what: "kelp osd add, minimum data to move", value: minimumBytes / MIB, unit: "MiB" },
    {
      what: "kelp osd add, data moved / minimum",
      value: ratio,
      unit: "x",
      atMost: MAX_MOVED_RATIO,
    },
  ];
}

const secondsSince = (startMs: number): number => (performance.now() - startMs) / 1_000;

async function fillBucket(endpoint: S3Endpoint, count: number): Promise<void> {
  const body = randomBytes(createPrng(1), LARGE);
  let next = 0;
  await createBucket(endpoint, BUCKET);
  const connections = await S3Connection.openMany(endpoint, FILL_CONNECTIONS);
  const work = async (connection: S3Connection): Promise<void> => {
    while (next < count)
      expectStatus(await connection.send("PUT", `${BUCKET}/${next++}`, body), 200);
    connection.close();
  };
  await Promise.all(connections.map(work));
}

interface WatchedCluster {
  readonly status: ClusterStatus;
  readonly events: readonly ClusterEvent[];
}

/** Also checks the PGs, because health is computed once a second and may be stale. */
const isHealthy = ({ status }: WatchedCluster): boolean =>
  status.health.status === "HEALTH_OK" && countPgKinds(status.pgStates).clean === status.pgCount;

/** Rates are averaged over a few seconds, so they reach zero shortly after recovery ends. */
const isIdle = (cluster: WatchedCluster): boolean =>
  isHealthy(cluster) && cluster.status.rates.recoveredBytes === 0;

/** Follows the cluster's status, as `kelp watch` does. */
class StatusWatcher {
  readonly #abort = new AbortController();
  readonly #following: Promise<void>;
  #lastReportAtMs = performance.now();
  #recoveredBytes = 0;
  #onNextStatus: ((cluster: WatchedCluster) => void) | undefined;

  constructor(directory: string) {
    this.#following = withLocalContext(directory, async (context) => {
      while (!this.#abort.signal.aborted) {
        const events = await readClusterLog(context.session.client, RECENT_EVENTS);
        const { status } = await context.request({ type: "queryStatus" }, "status");
        this.#onStatus({ status, events });
        await delay(POLL_INTERVAL_MS);
      }
    });
    // `until` and `end` report a failure.
    this.#following.catch(() => {});
  }

  /** Bytes recovered since the watch began. Integrated from rates, so accurate to a few percent. */
  get recoveredBytes(): number {
    return this.#recoveredBytes;
  }

  /** Waits for a future status report that satisfies the condition. */
  async until(condition: (cluster: WatchedCluster) => boolean): Promise<void> {
    const timer = AbortSignal.timeout(WAIT_TIMEOUT_MS);
    await new Promise<void>((resolve, reject) => {
      this.#following.catch(reject);
      timer.addEventListener("abort", () =>
        reject(new Error(`timed out waiting for ${condition}`)),
      );
      this.#onNextStatus = (cluster) => {
        if (condition(cluster)) resolve();
      };
    });
    this.#onNextStatus = undefined;
  }

  async end(): Promise<void> {
    this.#abort.abort();
    await this.#following;
  }

  #onStatus(cluster: WatchedCluster): void {
    this.#recoveredBytes +=
      cluster.status.rates.recoveredBytes * secondsSince(this.#lastReportAtMs);
    this.#lastReportAtMs = performance.now();
    this.#onNextStatus?.(cluster);
  }
}
