/**
 * Clients append to objects while OSDs are killed, restarted and marked out, and messages are
 * dropped. Every acknowledged append must appear exactly once, and all replicas must be equal after
 * recovery.
 */
import { expect, test } from "vitest";
import type { OsdId } from "../../../cluster/base/ids.ts";
import {
  createPrng,
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { PgCluster } from "./pg-cluster.ts";

const { KELP_LONG } = process.env;
const SEEDS = KELP_LONG ? 2_000 : 4;
const OBJECTS = ["a", "b", "c"];

class Client {
  readonly acknowledged = new Map(OBJECTS.map((object) => [object, [] as string[]]));
  readonly tried = new Set<string>();
  isStopped = false;
  readonly #cluster: PgCluster;
  readonly #prng: Prng;
  readonly #name: string;

  constructor(cluster: PgCluster, prng: Prng, name: string) {
    this.#cluster = cluster;
    this.#prng = prng;
    this.#name = name;
  }

  async run(): Promise<void> {
    for (let number = 1; !this.isStopped; number++) {
      const object = randomPick(this.#prng, OBJECTS);
      const options = { client: `client.${this.#name}`, sequence: number };
      const known = this.acknowledged.get(object) as string[];
      if (randomChance(this.#prng, 0.3)) await this.#read(object, [...known], options);
      else {
        const data = `${this.#name}${number},`;
        this.tried.add(data);
        const append = [{ type: "append", length: data.length }] as const;
        const { type } = await this.#cluster.operate(object, append, { ...options, data });
        if (type === "operationResult") known.push(data);
      }
    }
  }

  async #read(
    object: string,
    known: readonly string[],
    options: { client: string; sequence: number },
  ): Promise<void> {
    const read = [{ type: "read", offset: 0, length: 1 << 20 }] as const;
    const response = await this.#cluster.operate(object, read, options);
    // The object is unfound while all OSDs with its latest version are down.
    if (response.type === "failed" && response.code === "UNFOUND") return;
    expect(missingIn(partsOf(response.text), known)).toEqual([]);
  }
}

function partsOf(text: string): string[] {
  return text.match(/[^,]+,/g) ?? [];
}

/** Uses a set, because there can be thousands of parts. */
function missingIn(parts: readonly string[], expected: Iterable<string>): string[] {
  const found = new Set(parts);
  return [...expected].filter((part) => !found.has(part));
}

/** Injects or heals one fault. */
async function injectFault(cluster: PgCluster, prng: Prng, stopped: Set<OsdId>): Promise<void> {
  const id = randomPick(prng, [...cluster.map.osds.keys()]);
  const fault = randomInt(prng, 8);
  if (fault < 3 && !stopped.has(id)) {
    stopped.add(id);
    cluster.kill(id);
    await cluster.advance(randomPick(prng, [0, 1, 3_000]));
    cluster.markDown(id);
  } else if (fault < 6 && stopped.size > 0) {
    const back = randomPick(prng, [...stopped]);
    stopped.delete(back);
    await cluster.restart(back);
  } else if (fault === 6) cluster.setWeight(id, randomChance(prng, 0.4) ? 0 : WEIGHT_ONE);
  else {
    const share = randomChance(prng, 0.5) ? 0 : 0.05;
    cluster.shouldDrop = () => randomChance(prng, share);
  }
  await cluster.advance(randomPick(prng, [1, 5, 20, 50, 300, 2_500]));
}

test.each(Array.from({ length: SEEDS }, (_, seed) => seed + 1))(
  "acknowledged appends survive random faults (seed %i)",
  async (seed) => {
    const prng = createPrng(seed);
    const size = randomBetween(prng, 2, 3);
    const cluster = await PgCluster.start({
      osds: randomBetween(prng, size, 5),
      size,
      minSize: randomBetween(prng, 1, size),
      pgNum: randomBetween(prng, 1, 2),
      logEntries: randomPick(prng, [5, 70, 1_000]),
      settings: { pgLogExtraEntries: seed % 3 === 0 ? 50 : 0 },
    });
    const clients = ["x", "y"].map((name) => new Client(cluster, prng, name));
    const running = Promise.all(clients.map((client) => client.run()));
    running.catch((error: unknown) => cluster.fail(error));
    const stopped = new Set<OsdId>();
    for (let left = randomBetween(prng, 5, 15); left > 0; left--)
      await injectFault(cluster, prng, stopped);
    cluster.shouldDrop = () => false;
    for (const id of stopped) await cluster.restart(id);
    for (const id of cluster.map.osds.keys()) cluster.setWeight(id, WEIGHT_ONE);
    for (const client of clients) client.isStopped = true;
    await cluster.waitFor(running);
    await cluster.untilClean();
    for (const object of OBJECTS) {
      const parts = partsOf(await cluster.get(object));
      expect(parts.filter((part) => !clients.some((client) => client.tried.has(part)))).toEqual([]);
      expect(new Set(parts).size).toBe(parts.length);
      for (const { acknowledged } of clients) {
        expect(missingIn(parts, acknowledged.get(object) ?? [])).toEqual([]);
      }
      const { osds } = placementOf(cluster.map).pgToActing(cluster.pgOf(object));
      const copies = await cluster.copiesOf(object, osds as OsdId[]);
      expect(new Set(copies).size).toBe(1);
    }
  },
);
