/**
 * What somebody sees who started a cluster an hour ago: how soon it is there, what it costs while nobody uses it, and how it heals when
 * OSDs are killed and added, while S3 clients go on. All of it is the default cluster of `kelp up`, but for the first row, which is what a
 * test waits for that has a cluster of its own.
 *
 * BENCH_MIB=512 says how much is stored, BENCH_PICTURE=docs/healing.svg where to draw how an OSD's data moved elsewhere.
 */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { setTimeout as delay } from "node:timers/promises";
import { followCluster, type WatchedCluster } from "../../cli/commands/status/cluster-feed.ts";
import { pgKinds } from "../../cli/commands/status/pg-bar.ts";
import { statusLines } from "../../cli/commands/status/status-screen.ts";
import type { Ready } from "../../cli/local-cluster/ready-report.ts";
import { paintFor } from "../../cli/output/color.ts";
import { startCluster } from "../../cli/testing/index.ts";
import { createPrng, randomBytes } from "../../cluster/base/prng.ts";
import type { ClusterEvent } from "../../cluster/coordination/cluster-log.ts";
import { givenBytes } from "../load/given-bytes.ts";
import { Kelp, placeOf } from "../load/local-kelp.ts";
import { cpuSeconds, processesWith, proportionalMiB } from "../load/processes.ts";
import { expectStatus, S3Connection, type S3Place } from "../load/s3-connection.ts";
import { SteadyClients } from "../load/steady-clients.ts";
import { type TerminalScreen, terminalSvg } from "../load/terminal-svg.ts";
import type { Bench, Measurement, Scale } from "../support/bench.ts";

const BUCKET = "/bench";
const MIB = 1 << 20;
const LARGE = 4 * MIB;
const FILL_CONNECTIONS = 4;
const WAIT_MS_MAX = 300_000;
const PICTURE = { columns: 80, rows: 24, screenMs: 700 } as const;
const PICTURE_SCREENS_MAX = 32;
const PICTURE_AFTER_MS = 4_000;

const TESTING_SECONDS_MAX = 2;
const READY_SECONDS_MAX = 15;
const MEMORY_MIB_MAX = 700;
const IDLE_CORES_MAX = 0.05;
const DOWN_SECONDS_MAX = 6;
const UP_SECONDS_MAX = 10;
const HEALED_SECONDS_MAX = 90;
/** Of what the new map gives to other OSDs. */
const MOVED_RATIO_MAX = 1.2;

const { BENCH_MIB = "1024", BENCH_PICTURE: picture } = process.env;

interface Sizes {
  readonly largeCount: number;
  /** In which Node compiles what runs often, and the balancer ends its work. */
  readonly calmMs: number;
  readonly idleMs: number;
  /** Whether an OSD stays away until its data is elsewhere, and another one joins. */
  readonly movesData: boolean;
}
const SIZES: Readonly<Record<Scale, Sizes>> = {
  full: { largeCount: Number(BENCH_MIB) / 4, calmMs: 300_000, idleMs: 60_000, movesData: true },
  tiny: { largeCount: 1, calmMs: 1_000, idleMs: 1_000, movesData: false },
};

export const healingBench: Bench = {
  name: "healing",
  about: "kelp up: how soon it is ready, what it costs idle, how it heals under S3 clients",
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
  progress("a cluster starts");
  const testMs = performance.now();
  const library = await startCluster();
  seconds("startCluster() in a test, until ready", testMs, TESTING_SECONDS_MAX);
  await library.stop();
  const startMs = performance.now();
  const ready: Ready = JSON.parse(await kelp.run("up", "--detach", "--json", "--port", "0"));
  seconds("kelp up, until ready", startMs, READY_SECONDS_MAX);
  progress("nobody uses it");
  measured.push(...(await idleCost(kelp, sizes)));

  const place = placeOf(ready);
  progress("objects are stored");
  await fill(place, sizes.largeCount);
  const clients = await SteadyClients.start(place, BUCKET);
  const watch = new Watch(kelp.directory);
  const healed = async (what: string, sinceMs: number): Promise<void> => {
    progress(`${what}, until all is well`);
    await watch.until(isWell);
    seconds(`${what}, until HEALTH_OK`, sinceMs, HEALED_SECONDS_MAX);
  };
  const course: Course = { kelp, watch, seconds, healed };
  try {
    await watch.until(isWell);
    await loseOsd(course, sizes);
    if (sizes.movesData) {
      await loseProcess(course);
      measured.push(...(await gainOsd(course)));
    }
  } finally {
    await watch.end();
    const { count, errorCount, gapMsMax } = await clients.end();
    const answered = 100 * (1 - errorCount / count);
    measured.push(
      { what: "clients' requests without an error", value: answered, unit: "%", atLeast: 100 },
      { what: "longest wait of a client", value: gapMsMax / 1_000, unit: "s" },
    );
  }
  return measured;
}

interface Course {
  readonly kelp: Kelp;
  readonly watch: Watch;
  readonly seconds: (what: string, sinceMs: number, atMost: number) => void;
  /** Waits until all is well. */
  readonly healed: (what: string, sinceMs: number) => Promise<void>;
}

/** Until its data is elsewhere, if that is wanted; then it comes back. */
async function loseOsd({ kelp, watch, seconds, healed }: Course, sizes: Sizes): Promise<void> {
  let sinceMs = performance.now();
  await kelp.run("osd", "kill", "1");
  await watch.until(({ status }) => status.osds.up === 3);
  seconds("kelp osd kill, until it is shown down", sinceMs, DOWN_SECONDS_MAX);
  if (sizes.movesData) {
    await watch.until(({ status }) => status.osds.in === 3);
    await healed("kelp osd kill", sinceMs);
    if (picture !== undefined) {
      await delay(PICTURE_AFTER_MS);
      await writeFile(picture, watch.picture("An OSD is killed, and its data moves elsewhere"));
    }
  }
  sinceMs = performance.now();
  await kelp.run("osd", "start", "1");
  await watch.until(({ status }) => status.osds.up === 4);
  await healed("kelp osd start", sinceMs);
}

/** It is started again at once, maybe before anybody has seen it down. */
async function loseProcess({ kelp, watch, healed }: Course): Promise<void> {
  const [sinceMs, killedMs] = [performance.now(), Date.now()];
  process.kill(kelp.processOf("osd.2"), "SIGKILL");
  const isBack = ({ text, wallMs }: ClusterEvent): boolean =>
    wallMs >= killedMs && text.startsWith("boot osd.2 ");
  await watch.until(({ events }) => events.some(isBack));
  await healed("kill -9 of an OSD", sinceMs);
}

async function gainOsd({ kelp, watch, seconds, healed }: Course): Promise<Measurement[]> {
  // What was recovered before would count again.
  await watch.until(isIdle);
  const before = await kelp.pgs();
  const movedBefore = watch.recoveredBytes;
  const sinceMs = performance.now();
  await kelp.run("osd", "add");
  await watch.until(({ status }) => status.osds.up === 5 && status.osds.in === 5);
  seconds("kelp osd add, until it is up and in", sinceMs, UP_SECONDS_MAX);
  await healed("kelp osd add", sinceMs);
  await watch.until(isIdle);
  const given = givenBytes(before, await kelp.pgs());
  const ratio = (watch.recoveredBytes - movedBefore) / given;
  return [
    { what: "kelp osd add, given to others by the map", value: given / MIB, unit: "MiB" },
    {
      what: "kelp osd add, bytes moved, of that",
      value: ratio,
      unit: "x",
      atMost: MOVED_RATIO_MAX,
    },
  ];
}

async function idleCost(kelp: Kelp, { calmMs, idleMs }: Sizes): Promise<Measurement[]> {
  const pids = processesWith(kelp.directory);
  const cpu = (): number => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
  const coresFor = async (ms: number): Promise<number> => {
    const [startMs, before] = [performance.now(), cpu()];
    await delay(ms);
    return (cpu() - before) / secondsSince(startMs);
  };
  const calming = await coresFor(calmMs);
  const idle = await coresFor(idleMs);
  const memory = pids.reduce((sum, pid) => sum + proportionalMiB(pid), 0);
  return [
    {
      what: "processor, idle, in the first 5 min",
      value: calming,
      unit: "cores",
      atMost: IDLE_CORES_MAX,
    },
    { what: "processor, idle, after that", value: idle, unit: "cores", atMost: IDLE_CORES_MAX },
    { what: "memory, idle", value: memory, unit: "MiB", atMost: MEMORY_MIB_MAX },
  ];
}

const secondsSince = (startMs: number): number => (performance.now() - startMs) / 1_000;

async function fill(place: S3Place, count: number): Promise<void> {
  const body = randomBytes(createPrng(1), LARGE);
  let next = 0;
  const opened = Array.from({ length: FILL_CONNECTIONS }, () => S3Connection.open(place));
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

/** Health is judged once a second, so at first it may still be that of before. */
const isWell = ({ status }: WatchedCluster): boolean =>
  status.health.status === "HEALTH_OK" && pgKinds(status.pgStates).clean === status.pgCount;

/** Rates are of the last seconds, so they end some seconds after the work. */
const isIdle = (cluster: WatchedCluster): boolean =>
  isWell(cluster) && cluster.status.rates.recoveredBytes === 0;

/** `kelp watch`, for somebody who waits for something. */
class Watch {
  readonly #ending = new AbortController();
  readonly #following: Promise<void>;
  readonly #screens: TerminalScreen[] = [];
  #lookMs = performance.now();
  #recoveredBytes = 0;
  #waiting: ((cluster: WatchedCluster) => void) | undefined;

  constructor(dir: string) {
    this.#following = followCluster({ dir }, this.#ending.signal, (cluster) => this.#take(cluster));
  }

  /** By all OSDs, since somebody watches: the sum of what their rates say, so right to some percent. */
  get recoveredBytes(): number {
    return this.#recoveredBytes;
  }

  /** Looks only at what is reported from now on. */
  async until(isSo: (cluster: WatchedCluster) => boolean): Promise<void> {
    const timer = AbortSignal.timeout(WAIT_MS_MAX);
    await new Promise<void>((resolve, reject) => {
      timer.addEventListener("abort", () => reject(new Error(`waited in vain for ${isSo}`)));
      this.#waiting = (cluster) => {
        if (isSo(cluster)) resolve();
      };
    });
    this.#waiting = undefined;
  }

  /** Of all that was seen so far, at equal steps. */
  picture(title: string): string {
    const step = Math.ceil(this.#screens.length / PICTURE_SCREENS_MAX);
    const shown = this.#screens.filter((_, at) => at % step === 0);
    return terminalSvg(shown, { ...PICTURE, title });
  }

  async end(): Promise<void> {
    this.#ending.abort();
    await this.#following;
  }

  #take(cluster: WatchedCluster): void {
    this.#recoveredBytes += cluster.status.rates.recoveredBytes * secondsSince(this.#lookMs);
    this.#lookMs = performance.now();
    if (picture !== undefined) {
      const paint = paintFor({ isTTY: true }, {});
      this.#screens.push(statusLines(cluster, { ...PICTURE, paint }));
    }
    this.#waiting?.(cluster);
  }
}
