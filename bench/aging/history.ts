/** Fills one system in steps, overwrites its objects at random, and records each step. */
import { execFile, spawnSync } from "node:child_process";
import { randomBytes, randomInt } from "node:crypto";
import { statfs } from "node:fs/promises";
import { tmpdir } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import type { Rate } from "../load/closed-loop.ts";
import { anonymousMiB, totalCpuSeconds, writtenBytes } from "../load/processes.ts";
import { expectStatus, S3Connection } from "../s3-load/connection.ts";
import { Latencies } from "../s3-load/latencies.ts";
import type { Progress } from "../support/bench.ts";
import type { Processes, System } from "./systems.ts";

const execute = promisify(execFile);
const BUCKET = "/aging";
const MIN_FREE_BYTES = 10 * 2 ** 30;
const SAMPLE_MS = 250;
const SPACE_SAMPLE_MS = 3_000;
const MAX_READS = 20_000;
/** After a restart, reading this many objects repeatedly warms up the code but not the caches. */
const WARM_UP_OBJECTS = 16;
const MAX_WARM_UP_BYTES = 2 ** 30;

export interface Plan {
  readonly objectBytes: number;
  readonly objectsPerStep: number;
  readonly fillSteps: number;
  readonly overwriteSteps: number;
  readonly concurrency: number;
}

export interface Load extends Rate {
  /** CPU time per request, summed over the OSDs and the gateway. */
  readonly cpuMs: number;
}

export interface Reads {
  /** Random reads, with whatever the writes left in the caches. */
  readonly get: Load;
  /** From starting the killed processes until a read succeeds. */
  readonly restartSeconds: number;
  /** Random reads after that restart. */
  readonly coldGet: Load;
}

export interface Step extends Partial<Reads> {
  readonly uploadedBytes: number;
  /** The second half of the step, which excludes JIT compilation. `maxMs` covers all of it. */
  readonly put: Load;
  readonly writeAmplification: number;
  /** At the end of a fill step, and the peak of an overwrite step. */
  readonly spaceAmplification: number;
  readonly storeMiB: number;
  readonly gatewayMiB: number;
}

export function canEvictPageCache(): boolean {
  return spawnSync("vmtouch").error === undefined;
}

export async function recordHistory(system: System, plan: Plan, progress: Progress) {
  const run = new AgingRun(system, plan, await system.start());
  const stepCount = plan.fillSteps + plan.overwriteSteps;
  const steps: Step[] = [];
  await run.createBucket();
  for (let step = 1; step <= stepCount; step++) {
    progress(`step ${step} of ${stepCount}`);
    steps.push(await run.measureStep(step, [1, plan.fillSteps, stepCount].includes(step)));
  }
  return steps;
}

class AgingRun {
  readonly #system: System;
  readonly #plan: Plan;
  readonly #body: Uint8Array;
  #processes: Processes;
  #objectCount = 0;

  constructor(system: System, plan: Plan, processes: Processes) {
    this.#system = system;
    this.#plan = plan;
    this.#body = randomBytes(plan.objectBytes);
    this.#processes = processes;
  }

  async createBucket(): Promise<void> {
    await this.#send(1, async (s3) => expectStatus(await s3.send("PUT", BUCKET), 200));
  }

  async measureStep(step: number, withReads: boolean): Promise<Step> {
    const { objectBytes, objectsPerStep, fillSteps } = this.#plan;
    await requireFreeSpace();
    const peaks = { storeMiB: 0, gatewayMiB: 0 };
    const sampleMemory = () => {
      const peakOf = (pids: readonly number[]) => Math.max(0, ...pids.map(anonymousMiB)) || 0;
      peaks.storeMiB = Math.max(peaks.storeMiB, peakOf(this.#processes.storePids));
      peaks.gatewayMiB = Math.max(peaks.gatewayMiB, peakOf(this.#processes.gatewayPids));
    };
    sampleMemory();
    const timer = setInterval(sampleMemory, SAMPLE_MS);
    try {
      const writes = await (step <= fillSteps ? this.#fill() : this.#overwrite());
      const reads = withReads ? await this.#measureReads() : {};
      return { uploadedBytes: step * objectsPerStep * objectBytes, ...writes, ...reads, ...peaks };
    } finally {
      clearInterval(timer);
    }
  }

  async #fill() {
    const writes = await this.#write(() => this.#objectCount++);
    return { spaceAmplification: await this.#measureSpace(), ...writes };
  }

  async #overwrite() {
    const writing = this.#write(() => randomInt(this.#objectCount));
    const finished = Promise.allSettled([writing]);
    let spaceAmplification = 0;
    do {
      spaceAmplification = Math.max(spaceAmplification, await this.#measureSpace());
    } while (!(await Promise.race([finished, delay(SPACE_SAMPLE_MS)])));
    return { spaceAmplification, ...(await writing) };
  }

  async #write(nextObject: () => number) {
    const { objectBytes, objectsPerStep } = this.#plan;
    const countWritten = () => sum(this.#processes.storePids.map(writtenBytes));
    const put = async (s3: S3Connection) =>
      expectStatus(await s3.send("PUT", pathOf(nextObject()), this.#body), 200, "PUT");
    const before = countWritten();
    const first = await this.#send(Math.floor(objectsPerStep / 2), put);
    const second = await this.#send(Math.ceil(objectsPerStep / 2), put);
    return {
      put: { ...second, maxMs: Math.max(first.maxMs, second.maxMs) },
      writeAmplification: (countWritten() - before) / (objectsPerStep * objectBytes),
    };
  }

  async #measureReads(): Promise<Reads> {
    // Few objects are read twice, even after the first step.
    const count = Math.min(MAX_READS, Math.ceil(this.#plan.objectsPerStep / 4));
    await this.#warmUp();
    const get = await this.#read(count);
    await this.#system.kill();
    if (canEvictPageCache()) await execute("vmtouch", ["-eq", ...this.#system.directories]);
    const startMs = performance.now();
    this.#processes = await this.#system.start();
    await this.#read(1);
    const restartSeconds = (performance.now() - startMs) / 1_000;
    await this.#warmUp();
    return { get, restartSeconds, coldGet: await this.#read(count) };
  }

  /** The JIT compiler needs about 12,000 small reads. */
  #warmUp(): Promise<Load> {
    const maxCount = Math.floor(MAX_WARM_UP_BYTES / this.#plan.objectBytes);
    return this.#read(Math.min(MAX_READS, maxCount, 4 * this.#objectCount), WARM_UP_OBJECTS);
  }

  #read(count: number, objectCount = this.#objectCount): Promise<Load> {
    return this.#send(count, async (s3) => {
      const path = pathOf(randomInt(Math.min(objectCount, this.#objectCount)));
      const { length } = expectStatus(await s3.send("GET", path), 200, `GET ${path}`);
      if (length !== this.#plan.objectBytes) throw new Error(`${path} has ${length} bytes`);
    });
  }

  async #send(count: number, request: (s3: S3Connection) => Promise<unknown>): Promise<Load> {
    const { endpoint, storePids, gatewayPids } = this.#processes;
    const pids = [...storePids, ...gatewayPids];
    const connections = await S3Connection.openMany(endpoint, this.#plan.concurrency);
    const latencies = new Latencies();
    const start = { ms: performance.now(), cpuSeconds: totalCpuSeconds(pids) };
    let remaining = count;
    const work = async (s3: S3Connection) => {
      while (remaining-- > 0) {
        const sentMs = performance.now();
        await request(s3);
        latencies.add(performance.now() - sentMs);
      }
    };
    await Promise.all(connections.map((s3) => work(s3).finally(() => s3.close())));
    return {
      perSecond: (1_000 * count) / (performance.now() - start.ms),
      cpuMs: (1_000 * (totalCpuSeconds(pids) - start.cpuSeconds)) / count,
      ...latencies.summary(),
    };
  }

  /** Excludes an OSD's journal and ballast file, whose sizes are fixed. */
  async #measureSpace(): Promise<number> {
    const args = ["-sB1", "--exclude=journal", "--exclude=ballast", ...this.#system.directories];
    // du fails if a file is removed while it runs, but still prints the totals.
    const { stdout } = await execute("du", args).catch((error: { stdout: string }) => error);
    const lines = stdout.trim().split("\n");
    const bytes = sum(lines.map((line) => Number.parseInt(line, 10)));
    return bytes / (this.#objectCount * this.#plan.objectBytes);
  }
}

/** Maps each index to a distinct key, in no particular order. */
function pathOf(index: number): string {
  let hash = Math.imul(index, 0x9e3779b1);
  hash = Math.imul(hash ^ (hash >>> 15), 0x9e3779b1) >>> 0;
  return `${BUCKET}/${hash.toString(16).padStart(8, "0")}`;
}

async function requireFreeSpace(): Promise<void> {
  const { bavail, bsize } = await statfs(tmpdir());
  if (bavail * bsize >= MIN_FREE_BYTES) return;
  throw new Error(`less than 10 GiB is free in ${tmpdir()}; set TMPDIR or lower BENCH_FRACTION`);
}

export function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
