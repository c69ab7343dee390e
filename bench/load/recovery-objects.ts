/** Test data and client load for the recovery benchmark. */
import { readFileSync } from "node:fs";
import { performance } from "node:perf_hooks";
import type { OsdId, PoolId } from "../../cluster/base/ids.ts";
import { createPrng, randomBytes } from "../../cluster/base/prng.ts";
import type { ClusterClient } from "../../cluster/client/cluster-client.ts";
import { locate } from "../../cluster/client/routing.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { membersOf } from "../../cluster/map/pg-interval.ts";
import { Latencies, type LatencySummary } from "./latencies.ts";

const SMALL = 4 << 10;
const MEDIUM = 64 << 10;
const MIXED_IN_FLIGHT = 16;

export interface Rate extends LatencySummary {
  readonly perSecond: number;
}

/** A numbered set of incompressible objects of one size. */
export class ObjectSet {
  readonly #client: ClusterClient;
  readonly #pool: PoolId;
  readonly #prefix: string;
  readonly #data: Uint8Array;
  #count = 0;

  constructor(client: ClusterClient, pool: PoolId, prefix: string, size: number) {
    this.#client = client;
    this.#pool = pool;
    this.#prefix = prefix;
    this.#data = randomBytes(createPrng(size), size);
  }

  /** Writes the first `count` objects, reporting progress after each percent. */
  async fill(count: number, inFlight: number, onProgress: (done: number) => void): Promise<void> {
    const step = Math.ceil(count / 100);
    const work = async (): Promise<void> => {
      while (this.#count < count) {
        this.#count += 1;
        if (this.#count % step === 0) onProgress(this.#count);
        await this.write(this.#count);
      }
    };
    await Promise.all(Array.from({ length: inFlight }, work));
  }

  async write(number: number): Promise<void> {
    const data = this.#data;
    const address = { pool: this.#pool, object: this.#prefix + number };
    const steps = [{ type: "writeFull", length: data.byteLength }] as const;
    const result = await this.#client.operate(address, steps, { data });
    if (result.type === "failed") throw new Error(result.failure.detail);
  }

  async read(number: number): Promise<void> {
    const length = this.#data.byteLength;
    const address = { pool: this.#pool, object: this.#prefix + number };
    const result = await this.#client.operate(address, [{ type: "read", offset: 0, length }]);
    if (result.type === "failed") throw new Error(result.failure.detail);
    if (result.data.byteLength !== length) throw new Error(`${address.object} is too short`);
  }

  /** Returns the bytes that must be copied to get from one map's placement to the other's. */
  bytesMoved(before: OsdMap, after: OsdMap): number {
    let copies = 0;
    for (let number = 1; number <= this.#count; number++) {
      const previousOsds = this.#upSetOf(before, number);
      copies += this.#upSetOf(after, number).filter((osd) => !previousOsds.includes(osd)).length;
    }
    return copies * this.#data.byteLength;
  }

  #upSetOf(map: OsdMap, number: number): OsdId[] {
    const location = locate(map, this.#pool, this.#prefix + number);
    return location === undefined ? [] : membersOf(location.up);
  }
}

/** An even mix of reads and writes of 4 KiB and 64 KiB objects. */
export class MixedLoad {
  readonly #small: ObjectSet;
  readonly #medium: ObjectSet;
  readonly #count: number;
  #round = 0;

  private constructor(small: ObjectSet, medium: ObjectSet, count: number) {
    this.#small = small;
    this.#medium = medium;
    this.#count = count;
  }

  /** Writes `count` objects of each size. */
  static async prepare(client: ClusterClient, pool: PoolId, count: number): Promise<MixedLoad> {
    const small = new ObjectSet(client, pool, "small-", SMALL);
    const medium = new ObjectSet(client, pool, "middle-", MEDIUM);
    for (const objects of [small, medium]) {
      await objects.fill(count, MIXED_IN_FLIGHT, () => {});
    }
    return new MixedLoad(small, medium, count);
  }

  /** Runs for `durationMs`, or until `shouldStop` returns true. */
  async run(durationMs: number, shouldStop: () => boolean = () => false): Promise<Rate> {
    const latencies = new Latencies();
    const startMs = performance.now();
    const endMs = startMs + durationMs;
    const work = async (): Promise<void> => {
      do {
        const operationStartMs = performance.now();
        await this.#operate();
        latencies.add(performance.now() - operationStartMs);
      } while (performance.now() < endMs && !shouldStop());
    };
    await Promise.all(Array.from({ length: MIXED_IN_FLIGHT }, work));
    const summary = latencies.summary();
    return { ...summary, perSecond: (summary.count * 1_000) / (performance.now() - startMs) };
  }

  #operate(): Promise<void> {
    this.#round += 1;
    const objects = this.#round % 2 === 0 ? this.#small : this.#medium;
    // A prime stride avoids sequential access.
    const number = 1 + ((this.#round * 7) % this.#count);
    return this.#round % 4 < 2 ? objects.write(number) : objects.read(number);
  }
}

/** Anonymous resident memory: heap, buffers and LevelDB's allocations. NaN except on Linux. */
export function anonymousMiB(pid: number): number {
  const status = readStatus(pid);
  return Number(/^RssAnon:\s+(\d+)/m.exec(status)?.[1] ?? Number.NaN) / 1024;
}

function readStatus(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/status`, "latin1");
  } catch {
    return "";
  }
}
