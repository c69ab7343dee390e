/** Test objects and client load for the benchmarks that use the cluster client directly. */
import { setTimeout as delay } from "node:timers/promises";
import type { ClusterClient } from "../../client/cluster-client.ts";
import { locate } from "../../client/routing.ts";
import type { OsdId, PoolId } from "../../cluster/base/ids.ts";
import { createPrng, randomBytes } from "../../cluster/base/prng.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { membersOf } from "../../cluster/map/pg-interval.ts";

/** Reads and writes whole objects of one pool. Throws if an operation fails. */
export class PoolClient {
  readonly #client: ClusterClient;
  readonly #pool: PoolId;

  constructor(client: ClusterClient, pool: PoolId) {
    this.#client = client;
    this.#pool = pool;
  }

  async write(object: string, data: Uint8Array): Promise<void> {
    const steps = [{ type: "writeFull", length: data.byteLength }] as const;
    const result = await this.#client.operate({ pool: this.#pool, object }, steps, { data });
    if (result.type === "failed") throw new Error(result.failure.detail);
  }

  async remove(object: string): Promise<void> {
    const result = await this.#client.operate({ pool: this.#pool, object }, [{ type: "remove" }]);
    if (result.type === "failed") throw new Error(result.failure.detail);
  }

  async read(object: string, length: number): Promise<void> {
    const steps = [{ type: "read", offset: 0, length }] as const;
    const result = await this.#client.operate({ pool: this.#pool, object }, steps);
    if (result.type === "failed") throw new Error(result.failure.detail);
    if (result.data.byteLength !== length) throw new Error(`${object} is shorter than written`);
  }
}

/** A numbered set of incompressible objects of one size. */
export class ObjectSet {
  readonly #client: PoolClient;
  readonly #pool: PoolId;
  readonly #prefix: string;
  readonly #data: Uint8Array;
  #count = 0;

  constructor(client: ClusterClient, pool: PoolId, prefix: string, size: number) {
    this.#client = new PoolClient(client, pool);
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

  write(index: number): Promise<void> {
    return this.#client.write(this.#prefix + index, this.#data);
  }

  read(index: number): Promise<void> {
    return this.#client.read(this.#prefix + index, this.#data.byteLength);
  }

  /** Returns the bytes that must be copied to get from one map's placement to the other's. */
  bytesMoved(before: OsdMap, after: OsdMap): number {
    let copies = 0;
    for (let index = 1; index <= this.#count; index++) {
      const previousOsds = this.#upSetOf(before, index);
      copies += this.#upSetOf(after, index).filter((osd) => !previousOsds.includes(osd)).length;
    }
    return copies * this.#data.byteLength;
  }

  #upSetOf(map: OsdMap, index: number): OsdId[] {
    const location = locate(map, this.#pool, this.#prefix + index);
    return location === undefined ? [] : membersOf(location.up);
  }
}

const POLL_MS = 5;

/** One object per PG. A successful read of it shows that the PG is active. */
export class PgProbes {
  readonly #client: ClusterClient;
  readonly #pool: PoolClient;
  readonly #objects: readonly string[];

  constructor(client: ClusterClient, pool: PoolId) {
    const { map } = client;
    const pgNum = map?.pools.get(pool)?.pgNum;
    if (map === undefined || pgNum === undefined) throw new Error(`pool ${pool} does not exist`);
    const bySeed = new Map<number, string>();
    for (let index = 0; bySeed.size < pgNum; index++) {
      const object = `probe-${index}`;
      const seed = locate(map, pool, object)?.pg.seed ?? 0;
      if (!bySeed.has(seed)) bySeed.set(seed, object);
    }
    this.#client = client;
    this.#pool = new PoolClient(client, pool);
    this.#objects = [...bySeed.values()];
  }

  async write(): Promise<void> {
    await Promise.all(this.#objects.map((object) => this.#pool.write(object, Uint8Array.of(1))));
  }

  /** Resolves when all PGs are active in the given epoch or a later one. */
  async waitUntilActive(epoch: number): Promise<void> {
    while ((this.#client.map?.epoch ?? 0) < epoch) await delay(POLL_MS);
    await Promise.all(this.#objects.map((object) => this.#pool.read(object, 1)));
  }
}
