/** Runs workloads against several S3 servers, which take turns in short rounds. */

import { waitFor } from "../../test/harness/cluster/wait.ts";
import { IDLE_CORES, totalCpuSeconds } from "../load/processes.ts";
import type { S3Server } from "../load/s3-cluster.ts";
import { isHostsProfile } from "../load/site.ts";
import { orderTurns, settle, type Turn } from "../load/turns.ts";
import { S3RequestError } from "../s3-load/connection.ts";
import { LoadGenerator, type Workload, workloadName } from "../s3-load/load-generator.ts";
import type { Progress, Scale } from "../support/bench.ts";
import { measureDiskRate } from "./disk-rate.ts";
import { SIDES, type Side } from "./sides.ts";
import { type TargetWorkload, WORKLOADS, workloadTitle } from "./workloads.ts";

const {
  BENCH_ROUNDS = 5,
  BENCH_SECONDS = 2,
  BENCH_WARM_UP = 1,
  BENCH_PEER_WARM_UP = BENCH_WARM_UP,
} = process.env;

export const SIZES = {
  full: {
    roundCount: Number(BENCH_ROUNDS),
    roundMs: 1_000 * Number(BENCH_SECONDS),
    warmUpFactor: Number(BENCH_WARM_UP),
    peerWarmUpFactor: Number(BENCH_PEER_WARM_UP),
    maxSettleMs: 15_000,
    pgNum: 32,
    objectCount: undefined,
    linkRequestFactor: 1,
  },
  tiny: {
    roundCount: 1,
    roundMs: 200,
    warmUpFactor: 0.002,
    peerWarmUpFactor: 0.002,
    maxSettleMs: 0,
    pgNum: 2,
    objectCount: 8,
    linkRequestFactor: 1 / 12,
  },
};

/** Bounds disk use by ending a turn early. Deleting the objects would cause background work. */
export const MAX_TURN_MIB = 160;

/** A turn of the disk writes as much as that of a side with three copies. */
const MAX_DISK_TURN_BYTES = (3 * MAX_TURN_MIB) << 20;

/** With fewer large objects, the share whose primary is on the gateway's host varies too much. */
export const HOSTS_WORKING_SET_MIB = 256;

export interface Round extends Turn {
  readonly p99Ms: number;
  /** Bytes that the hosts sent per byte of the bodies. */
  readonly sentPerByte?: number;
}

export interface WorkloadRounds {
  readonly workload: TargetWorkload;
  /** Has no entry for a side that failed or does not support the workload. */
  readonly rounds: ReadonlyMap<Side, readonly Round[]>;
  /** The disk's own writes per second in each round, if it was measured. */
  readonly diskRates?: readonly number[];
}

export interface S3Results {
  /** The sides that started. */
  readonly sides: readonly Side[];
  readonly workloads: readonly WorkloadRounds[];
  /** One message for each side that did not start and each workload that failed. */
  readonly failures: readonly string[];
}

/**
 * The failure of one side is recorded, and the others are still measured. With `diskDirectory`, the
 * disk takes a turn in each round of the 4 MiB PUTs, and leaves its files there.
 */
export async function measureSides(
  sides: readonly Side[],
  workloads: readonly TargetWorkload[],
  scale: Scale,
  progress: Progress,
  diskDirectory?: string,
): Promise<S3Results> {
  const running: RunningSide[] = [];
  const failures: string[] = [];
  try {
    for (const side of sides) {
      progress(`starting ${side.title}`);
      await RunningSide.start(side, scale).then(
        (started) => running.push(started),
        (error: Error) => failures.push(`${side.title} did not start: ${error.message}`),
      );
    }
    const measured: WorkloadRounds[] = [];
    for (const workload of workloads) {
      const directory = workload === WORKLOADS["put-4m"] ? diskDirectory : undefined;
      measured.push(await measureWorkload(running, workload, scale, progress, failures, directory));
    }
    return { sides: running.map(({ side }) => side), workloads: measured, failures };
  } finally {
    await Promise.all(running.map(({ server }) => server.close()));
  }
}

async function measureWorkload(
  running: readonly RunningSide[],
  workload: TargetWorkload,
  scale: Scale,
  progress: Progress,
  failures: string[],
  diskDirectory: string | undefined,
): Promise<WorkloadRounds> {
  const { roundCount, roundMs } = SIZES[scale];
  const name = workloadTitle(workload);
  const supported = running.filter((each) => supports(each, workload));
  const rounds = new Map(supported.map(({ side }): [Side, Round[]] => [side, []]));
  const diskRates: number[] = [];
  for (let round = 0; round <= roundCount; round++) {
    for (const turn of orderTurns(supported, round)) {
      const { side } = turn;
      if (!rounds.has(side)) continue;
      progress(`${name}, ${round === 0 ? "warm-up" : `round ${round}`}: ${side.title}`);
      try {
        if (round === 0) await turn.warmUp(workload);
        else rounds.get(side)?.push(await measureUndisturbed(turn, running, workload));
      } catch (error) {
        if (!(error instanceof S3RequestError)) throw error;
        failures.push(`${side.title}, ${name}: ${error.message}`);
        rounds.delete(side);
      }
    }
    if (diskDirectory === undefined || round === 0) continue;
    progress(`${name}, round ${round}: the disk`);
    const maxCount = MAX_DISK_TURN_BYTES / workload.size;
    diskRates.push(await measureDiskRate(diskDirectory, workload, roundMs, maxCount));
  }
  return { workload, rounds, ...(diskRates.length > 0 && { diskRates }) };
}

function supports({ side: { kind }, server }: RunningSide, workload: TargetWorkload): boolean {
  const { variant, links } = workload;
  if (links !== undefined) return server.site !== undefined;
  return variant === undefined || kind === "kelp";
}

/** Repeats a turn once if a timer started background work on another side during it. */
async function measureUndisturbed(
  turn: RunningSide,
  running: readonly RunningSide[],
  workload: TargetWorkload,
): Promise<Round> {
  // Sides may share a cluster.
  const others = running.filter(
    (other) => other !== turn && other.server.pids !== turn.server.pids,
  );
  const before = others.map((other) => other.cpuSeconds());
  const startMs = performance.now();
  const round = await turn.measure(workload);
  const idleSeconds = (IDLE_CORES * (performance.now() - startMs)) / 1_000;
  const busy = others.filter((other, at) => other.cpuSeconds() - Number(before[at]) > idleSeconds);
  for (const other of busy) {
    console.error(
      `${workloadTitle(workload)}: ${other.side.title} was busy; repeating the turn of ${turn.side.title}`,
    );
    await other.settle();
  }
  return busy.length === 0 ? round : await turn.measure(workload);
}

class RunningSide {
  readonly side: Side;
  readonly server: S3Server;
  readonly #sizes: (typeof SIZES)[Scale];
  readonly #load: LoadGenerator;
  #randomLoad: LoadGenerator | undefined;
  readonly #warmWorkloads = new Set<string>();
  /** CPU time used while the load generator's clock was running. */
  #timedCpuSeconds = 0;

  private constructor(side: Side, server: S3Server, scale: Scale) {
    this.side = side;
    this.server = server;
    this.#sizes = SIZES[scale];
    this.#load = this.#createLoad("sequential");
  }

  static async start(side: Side, scale: Scale): Promise<RunningSide> {
    const running = new RunningSide(side, await side.start(), scale);
    try {
      // Some servers reject requests for several seconds after startup, or in a new bucket.
      await retry("a bucket is created", () => running.#load.createBucket());
      await retry("writes succeed", () => running.#load.run(WORKLOADS["put-4k"], 100));
      return running;
    } catch (error) {
      await running.server.close();
      throw error;
    }
  }

  async warmUp(workload: TargetWorkload): Promise<void> {
    const load = await this.#loadFor(workload);
    // One client sends the same requests as many, but random keys must fill their own bucket.
    const key = `${load.bucket} ${workloadName(workload)} ${workload.usesAllHosts}`;
    if (this.#warmWorkloads.has(key)) return;
    this.#warmWorkloads.add(key);
    const { warmUpFactor, peerWarmUpFactor } = this.#sizes;
    const runsOnNode = this.side.kind === "kelp";
    const count = workload.warmUpCount * (runsOnNode ? warmUpFactor : peerWarmUpFactor);
    await load.run(this.#assignHosts(workload), Infinity, Math.ceil(count));
    await this.settle();
  }

  async measure(workload: TargetWorkload): Promise<Round> {
    const load = await this.#loadFor(workload);
    const { site } = this.server;
    const { links } = workload;
    if (links) site?.limitLinks(links.mbit);
    const sentBefore = site?.sentBytes() ?? 0;
    this.#timedCpuSeconds = 0;
    try {
      const result = await load.run(this.#assignHosts(workload), ...this.#limitsOf(workload));
      const { perSecond, p99Ms, count } = result;
      const before = this.cpuSeconds();
      await site?.drainLinks();
      await this.settle();
      const seconds = this.#timedCpuSeconds + this.cpuSeconds() - before;
      const round = { perSecond, p99Ms, cpuMs: (1_000 * seconds) / count };
      const bytes = result.bytesPerSecond * result.seconds;
      if (site === undefined || bytes === 0) return round;
      return { ...round, sentPerByte: (site.sentBytes() - sentBefore) / bytes };
    } finally {
      if (links) site?.limitLinks();
    }
  }

  #limitsOf({ links, operation, size }: TargetWorkload): [durationMs: number, maxCount: number] {
    const { roundMs, linkRequestFactor } = this.#sizes;
    if (links) return [Infinity, links.requestCount * linkRequestFactor];
    return [roundMs, operation === "put" ? (MAX_TURN_MIB << 20) / size : Infinity];
  }

  #assignHosts(workload: TargetWorkload): Workload {
    const { site } = this.server;
    const isSpread = site && workload.usesAllHosts && this.side !== SIDES.baseline;
    return isSpread ? { ...workload, hosts: site.addresses } : workload;
  }

  settle(): Promise<void> {
    return settle(this.server.pids, this.#sizes.maxSettleMs);
  }

  cpuSeconds(): number {
    return totalCpuSeconds(this.server.pids);
  }

  async #loadFor({ variant }: TargetWorkload): Promise<LoadGenerator> {
    if (variant !== "random keys") return this.#load;
    if (this.#randomLoad === undefined) {
      this.#randomLoad = this.#createLoad("random");
      await this.#randomLoad.createBucket();
    }
    return this.#randomLoad;
  }

  #createLoad(keyOrder: "sequential" | "random"): LoadGenerator {
    return new LoadGenerator(this.server.endpoint, {
      keyOrder,
      objectCount: this.#sizes.objectCount,
      ...(isHostsProfile() && { verifiesData: true, workingSetBytes: HOSTS_WORKING_SET_MIB << 20 }),
      onClock: (isRunning) => {
        this.#timedCpuSeconds += isRunning ? -this.cpuSeconds() : this.cpuSeconds();
      },
    });
  }
}

async function retry(description: string, attempt: () => Promise<unknown>): Promise<void> {
  let lastError = "";
  const onError = (error: Error): false => {
    lastError = error.message;
    return false;
  };
  const probe = () => attempt().then(() => true, onError);
  await waitFor(description, probe, { intervalMs: 250, details: () => lastError });
}
