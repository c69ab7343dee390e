/**
 * Startup time, idle cost and recovery time of a default `kelp up` cluster under S3 load. The first
 * measurement is the startup time of `startCluster()`.
 *
 * BENCH_MIB sets the amount of stored data. BENCH_PICTURE=docs/healing.svg records the recovery as
 * an animation.
 */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { setTimeout as delay } from "node:timers/promises";
import { followCluster, type WatchedCluster } from "../../cli/commands/status/cluster-feed.ts";
import { countPgKinds } from "../../cli/commands/status/pg-bar.ts";
import { formatStatus } from "../../cli/commands/status/status-screen.ts";
import type { ConnectionInfo } from "../../cli/local-cluster/banner.ts";
import { paintFor } from "../../cli/output/text.ts";
import { startCluster } from "../../cli/testing/index.ts";
import { createPrng, randomBytes } from "../../cluster/base/prng.ts";
import type { ClusterEvent } from "../../cluster/coordination/cluster-log.ts";
import { countRemappedBytes } from "../load/given-bytes.ts";
import { Kelp, toS3Endpoint } from "../load/local-kelp.ts";
import { cpuSeconds, processesWith, proportionalMiB } from "../load/processes.ts";
import { expectStatus, S3Connection, type S3Endpoint } from "../load/s3-connection.ts";
import { SteadyClients } from "../load/steady-clients.ts";
import { type TerminalScreen, terminalSvg } from "../load/terminal-svg.ts";
import type { Bench, Measurement, Scale } from "../support/bench.ts";

const BUCKET = "/bench";
const MIB = 1 << 20;
const LARGE = 4 * MIB;
const FILL_CONNECTIONS = 4;
const WAIT_TIMEOUT_MS = 300_000;
const PICTURE = { columns: 80, rows: 24, screenMs: 700 } as const;
const MAX_PICTURE_SCREENS = 32;
const PICTURE_AFTER_MS = 4_000;

const MAX_TEST_CLUSTER_SECONDS = 2;
const MAX_READY_SECONDS = 15;
const MAX_MEMORY_MIB = 700;
const MAX_IDLE_CORES = 0.05;
const MAX_DOWN_SECONDS = 6;
const MAX_UP_SECONDS = 10;
const MAX_RECOVERY_SECONDS = 90;
/** Maximum bytes moved relative to the minimum that the new map requires. */
const MAX_MOVED_RATIO = 1.2;

const { BENCH_MIB = "1024", BENCH_PICTURE: picture } = process.env;

interface Sizes {
  readonly largeCount: number;
  /** Warm-up time, in which JIT compilation and the balancer finish. */
  readonly settleMs: number;
  readonly idleMs: number;
  /** Whether to wait for backfill after the kill, and to add an OSD. */
  readonly movesData: boolean;
}
const SIZES: Readonly<Record<Scale, Sizes>> = {
  full: { largeCount: Number(BENCH_MIB) / 4, settleMs: 300_000, idleMs: 60_000, movesData: true },
  tiny: { largeCount: 1, settleMs: 1_000, idleMs: 1_000, movesData: false },
};

export const healingBench: Bench = {
  name: "healing",
  about: "kelp up: startup time, idle cost and recovery under S3 load",
  async run(scale, progress) {
    const directory = await mkdtemp(join(tmpdir(), "kelp-healing-"));
    const kelp = new Kelp(directory);
    try {
      return await measure(kelp, SIZES[scale], progress);
    } finally {
      await kelp.run("down");
      await rm(directory, { recursive: true });
    }
  },
};

async function measure(
  kelp: Kelp,
  sizes: Sizes,
  progress: (step: string) => void,
): Promise<Measurement[]> {
  const measured: Measurement[] = [];
  const seconds = (what: string, sinceMs: number, atMost: number): void => {
    measured.push({ what, value: secondsSince(sinceMs), unit: "s", atMost });
  };
  progress("starting a cluster");
  const testMs = performance.now();
  const testCluster = await startCluster();
  seconds("startCluster() in a test, until ready", testMs, MAX_TEST_CLUSTER_SECONDS);
  await testCluster.stop();
  const startMs = performance.now();
  const ready: ConnectionInfo = JSON.parse(
    await kelp.run("up", "--detach", "--json", "--port", "0"),
  );
  seconds("kelp up, until ready", startMs, MAX_READY_SECONDS);
  progress("measuring idle cost");
  measured.push(...(await measureIdleCost(kelp, sizes)));

  const endpoint = toS3Endpoint(ready);
  progress("storing objects");
  await fillBucket(endpoint, sizes.largeCount);
  const clients = await SteadyClients.start(endpoint, BUCKET);
  const watch = new StatusWatcher(kelp.directory);
  const healed = async (what: string, sinceMs: number): Promise<void> => {
    progress(`${what}, waiting for HEALTH_OK`);
    await watch.until(isHealthy);
    seconds(`${what}, until HEALTH_OK`, sinceMs, MAX_RECOVERY_SECONDS);
  };
  const run: HealingRun = { kelp, watch, seconds, healed };
  try {
    await watch.until(isHealthy);
    await killOsd(run, sizes);
    if (sizes.movesData) {
      await crashOsd(run);
      measured.push(...(await addOsd(run)));
    }
  } finally {
    await watch.end();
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
  readonly kelp: Kelp;
  readonly watch: StatusWatcher;
  readonly seconds: (what: string, sinceMs: number, atMost: number) => void;
  /** Waits for HEALTH_OK and records the elapsed time. */
  readonly healed: (what: string, sinceMs: number) => Promise<void>;
}

/** Kills an OSD, optionally waits for backfill, and restarts it. */
async function killOsd({ kelp, watch, seconds, healed }: HealingRun, sizes: Sizes): Promise<void> {
  let sinceMs = performance.now();
  await kelp.run("osd", "kill", "1");
  await watch.until(({ status }) => status.osds.up === 3);
  seconds("kelp osd kill, until marked down", sinceMs, MAX_DOWN_SECONDS);
  if (sizes.movesData) {
    await watch.until(({ status }) => status.osds.in === 3);
    await healed("kelp osd kill", sinceMs);
    if (picture !== undefined) {
      await delay(PICTURE_AFTER_MS);
      await writeFile(picture, watch.picture("An OSD is killed and the cluster recovers"));
    }
  }
  sinceMs = performance.now();
  await kelp.run("osd", "start", "1");
  await watch.until(({ status }) => status.osds.up === 4);
  await healed("kelp osd start", sinceMs);
}

/** The supervisor restarts the process immediately, possibly before it is marked down. */
async function crashOsd({ kelp, watch, healed }: HealingRun): Promise<void> {
  const [sinceMs, killedMs] = [performance.now(), Date.now()];
  process.kill(kelp.processOf("osd.2"), "SIGKILL");
  const isRebootEvent = ({ text, wallMs }: ClusterEvent): boolean =>
    wallMs >= killedMs && text.startsWith("osd.2 booted ");
  await watch.until(({ events }) => events.some(isRebootEvent));
  await healed("kill -9 of an OSD", sinceMs);
}

async function addOsd({ kelp, watch, seconds, healed }: HealingRun): Promise<Measurement[]> {
  // Wait for the recovery rate to reach zero, so that earlier recovery is not counted.
  await watch.until(isIdle);
  const before = await kelp.pgs();
  const movedBefore = watch.recoveredBytes;
  const sinceMs = performance.now();
  await kelp.run("osd", "add");
  await watch.until(({ status }) => status.osds.up === 5 && status.osds.in === 5);
  seconds("kelp osd add, until it is up and in", sinceMs, MAX_UP_SECONDS);
  await healed("kelp osd add", sinceMs);
  await watch.until(isIdle);
  const minimumBytes = countRemappedBytes(before, await kelp.pgs());
  const ratio = (watch.recoveredBytes - movedBefore) / minimumBytes;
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

async function measureIdleCost(kelp: Kelp, { settleMs, idleMs }: Sizes): Promise<Measurement[]> {
  const pids = processesWith(kelp.directory);
  const cpu = (): number => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
  const measureCores = async (ms: number): Promise<number> => {
    const [startMs, before] = [performance.now(), cpu()];
    await delay(ms);
    return (cpu() - before) / secondsSince(startMs);
  };
  const warmUpCores = await measureCores(settleMs);
  const idle = await measureCores(idleMs);
  const memory = pids.reduce((sum, pid) => sum + proportionalMiB(pid), 0);
  return [
    {
      what: "idle CPU, first 5 min",
      value: warmUpCores,
      unit: "cores",
      atMost: MAX_IDLE_CORES,
    },
    { what: "idle CPU, after 5 min", value: idle, unit: "cores", atMost: MAX_IDLE_CORES },
    { what: "idle memory", value: memory, unit: "MiB", atMost: MAX_MEMORY_MIB },
  ];
}

const secondsSince = (startMs: number): number => (performance.now() - startMs) / 1_000;

async function fillBucket(endpoint: S3Endpoint, count: number): Promise<void> {
  const body = randomBytes(createPrng(1), LARGE);
  let next = 0;
  const opened = Array.from({ length: FILL_CONNECTIONS }, () => S3Connection.open(endpoint));
  const connections = await Promise.all(opened);
  expectStatus(
    (await connections[0]?.send("PUT", BUCKET)) ?? { status: 0, text: "", length: 0 },
    200,
  );
  const work = async (connection: S3Connection): Promise<void> => {
    while (next < count)
      expectStatus(await connection.send("PUT", `${BUCKET}/${next++}`, body), 200);
    connection.close();
  };
  await Promise.all(connections.map(work));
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
  readonly #screens: TerminalScreen[] = [];
  #lastReportMs = performance.now();
  #recoveredBytes = 0;
  #onNextStatus: ((cluster: WatchedCluster) => void) | undefined;

  constructor(dir: string) {
    this.#following = followCluster({ dir }, this.#abort.signal, (cluster) =>
      this.#onStatus(cluster),
    );
  }

  /** Bytes recovered since the watch began. Integrated from rates, so accurate to a few percent. */
  get recoveredBytes(): number {
    return this.#recoveredBytes;
  }

  /** Waits for a future status report that satisfies the condition. */
  async until(condition: (cluster: WatchedCluster) => boolean): Promise<void> {
    const timer = AbortSignal.timeout(WAIT_TIMEOUT_MS);
    await new Promise<void>((resolve, reject) => {
      timer.addEventListener("abort", () =>
        reject(new Error(`timed out waiting for ${condition}`)),
      );
      this.#onNextStatus = (cluster) => {
        if (condition(cluster)) resolve();
      };
    });
    this.#onNextStatus = undefined;
  }

  /** Renders evenly spaced screens as an animated SVG. */
  picture(title: string): string {
    const step = Math.ceil(this.#screens.length / MAX_PICTURE_SCREENS);
    const shown = this.#screens.filter((_, at) => at % step === 0);
    return terminalSvg(shown, { ...PICTURE, title });
  }

  async end(): Promise<void> {
    this.#abort.abort();
    await this.#following;
  }

  #onStatus(cluster: WatchedCluster): void {
    this.#recoveredBytes += cluster.status.rates.recoveredBytes * secondsSince(this.#lastReportMs);
    this.#lastReportMs = performance.now();
    if (picture !== undefined) {
      const paint = paintFor({ isTTY: true }, {});
      this.#screens.push(formatStatus(cluster, { ...PICTURE, paint }));
    }
    this.#onNextStatus?.(cluster);
  }
}
