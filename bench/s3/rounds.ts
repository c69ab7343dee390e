/** Runs workloads against several S3 servers, which take turns in short rounds. */

import { waitFor } from "../../test/harness/cluster/wait.ts";
import { totalCpuSeconds, waitUntilIdle } from "../load/processes.ts";
import type { S3Server } from "../load/s3-cluster.ts";
import { S3RequestError } from "../s3-load/connection.ts";
import { LoadGenerator, type Workload, workloadName } from "../s3-load/load-generator.ts";
import type { Progress, Scale } from "../support/bench.ts";
import type { Side } from "./sides.ts";
import { type TargetWorkload, WORKLOADS } from "./workloads.ts";

export const SIZES = {
  // The defaults keep a run with all sides under 20 minutes.
  full: {
    roundCount: 3,
    readMs: 2_000,
    writeMs: 2_000,
    warmUpMs: 1_000,
    pgNum: 32,
    objectCount: undefined,
  },
  tiny: { roundCount: 1, readMs: 200, writeMs: 200, warmUpMs: 0, pgNum: 2, objectCount: 8 },
};

/**
 * Warm-up factors for the first and later workloads. V8 optimizes a function only after thousands
 * of calls, and each OSD needs that many as a primary. Until then, compilation and unoptimized code
 * take at least a third of Kelp's CPU time.
 */
const WARM_UP_FACTORS = {
  kelp: [60, 8],
  floor: [10, 2],
  peer: [3, 1],
  reference: [3, 1],
} as const;

/** After a round of writes, a server gets this long to finish its background work. */
const MAX_SETTLE_MS = 1_000;

export interface Round {
  readonly perSecond: number;
  readonly p99Ms: number;
  /** CPU time per request, summed over the side's daemons. */
  readonly cpuMs: number;
}

export interface WorkloadRounds {
  readonly workload: TargetWorkload;
  /** Has no entry for a side that failed or does not support the workload. */
  readonly rounds: ReadonlyMap<Side, readonly Round[]>;
}

export interface S3Results {
  /** The sides that started. */
  readonly sides: readonly Side[];
  readonly workloads: readonly WorkloadRounds[];
  /** One message for each side that did not start and each workload that failed. */
  readonly failures: readonly string[];
}

/** The failure of one side is recorded, and the others are still measured. */
export async function measureSides(
  sides: readonly Side[],
  workloads: readonly TargetWorkload[],
  scale: Scale,
  progress: Progress,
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
      const rounds = await measureWorkload(running, workload, scale, progress, failures);
      measured.push({ workload, rounds });
    }
    return { sides: running.map(({ side }) => side), workloads: measured, failures };
  } finally {
    await Promise.all(running.map(({ server }) => server.close()));
  }
}

async function measureWorkload(
  running: readonly RunningSide[],
  workload: Workload,
  scale: Scale,
  progress: Progress,
  failures: string[],
): Promise<Map<Side, Round[]>> {
  const { roundCount, readMs, writeMs, warmUpMs } = SIZES[scale];
  const roundMs = isWrite(workload) ? writeMs : readMs;
  const name = workloadName(workload);
  const isTransfer = workload.operation === "put" || workload.operation === "get";
  const supported = running.filter(({ side }) => isTransfer || side.kind !== "floor");
  const rounds = new Map(supported.map(({ side }): [Side, Round[]] => [side, []]));
  for (let round = 0; round <= roundCount; round++) {
    // Reverse every other round, so that no side always follows the same one.
    for (const turn of round % 2 === 0 ? supported : supported.toReversed()) {
      const { side } = turn;
      if (!rounds.has(side)) continue;
      progress(`${name}, ${round === 0 ? "warm-up" : `round ${round}`}: ${side.title}`);
      try {
        if (round === 0) await turn.warmUp(workload, warmUpMs);
        else rounds.get(side)?.push(await turn.measure(workload, roundMs));
      } catch (error) {
        if (!(error instanceof S3RequestError)) throw error;
        failures.push(`${side.title}, ${name}: ${error.message}`);
        rounds.delete(side);
      }
    }
  }
  return rounds;
}

class RunningSide {
  readonly side: Side;
  readonly server: S3Server;
  readonly #load: LoadGenerator;
  #isWarm = false;
  /** CPU time used while the load generator's clock was running. */
  #timedCpuSeconds = 0;

  private constructor(side: Side, server: S3Server, scale: Scale) {
    this.side = side;
    this.server = server;
    this.#load = new LoadGenerator(server.endpoint, {
      objectCount: SIZES[scale].objectCount,
      onClock: (isRunning) => {
        this.#timedCpuSeconds += isRunning ? -this.#cpuSeconds() : this.#cpuSeconds();
      },
    });
  }

  static async start(side: Side, scale: Scale): Promise<RunningSide> {
    const running = new RunningSide(side, await side.start(SIZES[scale].pgNum), scale);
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

  async warmUp(workload: Workload, warmUpMs: number): Promise<void> {
    const [first, later] = this.side.warmUpFactors ?? WARM_UP_FACTORS[this.side.kind];
    await this.#load.run(workload, warmUpMs * (this.#isWarm ? later : first));
    this.#isWarm = true;
  }

  async measure(workload: Workload, durationMs: number): Promise<Round> {
    this.#timedCpuSeconds = 0;
    const { perSecond, p99Ms, count } = await this.#load.run(workload, durationMs);
    const seconds = this.#timedCpuSeconds + (isWrite(workload) ? await this.#settle() : 0);
    return { perSecond, p99Ms, cpuMs: (1_000 * seconds) / count };
  }

  /** Waits for background work that would slow down the next side, and returns its CPU seconds. */
  async #settle(): Promise<number> {
    const start = this.#cpuSeconds();
    await waitUntilIdle(this.server.pids, MAX_SETTLE_MS);
    return this.#cpuSeconds() - start;
  }

  #cpuSeconds(): number {
    return totalCpuSeconds(this.server.pids);
  }
}

function isWrite({ operation }: Workload): boolean {
  return operation === "put" || operation === "delete";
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
