/**
 * Clients append to objects while OSDs are killed, come back, are taken out and lose messages. What was acknowledged is there
 * once, for ever, and when all is well again every copy is the same.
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
import { PgWorld } from "./pg-world.ts";

const { KELP_LONG } = process.env;
const SEEDS = KELP_LONG ? 2_000 : 4;
const OBJECTS = ["a", "b", "c"];

class Client {
  readonly acknowledged = new Map(OBJECTS.map((object) => [object, [] as string[]]));
  readonly tried = new Set<string>();
  isStopped = false;
  readonly #world: PgWorld;
  readonly #prng: Prng;
  readonly #name: string;

  constructor(world: PgWorld, prng: Prng, name: string) {
    this.#world = world;
    this.#prng = prng;
    this.#name = name;
  }

  async run(): Promise<void> {
    for (let number = 1; !this.isStopped; number++) {
      const object = randomPick(this.#prng, OBJECTS);
      const asked = { client: `client.${this.#name}`, number };
      const known = this.acknowledged.get(object) as string[];
      if (randomChance(this.#prng, 0.3)) await this.#read(object, [...known], asked);
      else {
        const data = `${this.#name}${number},`;
        this.tried.add(data);
        const append = [{ type: "append", length: data.length }] as const;
        const { type } = await this.#world.operate(object, append, { ...asked, data });
        if (type === "operated") known.push(data);
      }
    }
  }

  async #read(
    object: string,
    known: readonly string[],
    asked: { client: string; number: number },
  ): Promise<void> {
    const read = [{ type: "read", offset: 0, length: 1 << 20 }] as const;
    const answer = await this.#world.operate(object, read, asked);
    // An object that its last holders alone have is not shown at all.
    if (answer.type === "failed" && answer.code === "UNFOUND") return;
    expect(missingIn(partsOf(answer.text), known)).toEqual([]);
  }
}

function partsOf(text: string): string[] {
  return text.match(/[^,]+,/g) ?? [];
}

/** There can be thousands, so not each is compared with all. */
function missingIn(parts: readonly string[], expected: Iterable<string>): string[] {
  const there = new Set(parts);
  return [...expected].filter((part) => !there.has(part));
}

/** One thing that goes wrong, or right again. */
async function disturb(world: PgWorld, prng: Prng, gone: Set<OsdId>): Promise<void> {
  const id = randomPick(prng, [...world.map.osds.keys()]);
  const what = randomInt(prng, 8);
  if (what < 3 && !gone.has(id)) {
    gone.add(id);
    world.kill(id);
    await world.pass(randomPick(prng, [0, 1, 3_000]));
    world.markDown(id);
  } else if (what < 6 && gone.size > 0) {
    const back = randomPick(prng, [...gone]);
    gone.delete(back);
    await world.restart(back);
  } else if (what === 6) world.setWeight(id, randomChance(prng, 0.4) ? 0 : WEIGHT_ONE);
  else {
    const share = randomChance(prng, 0.5) ? 0 : 0.05;
    world.loses = () => randomChance(prng, share);
  }
  await world.pass(randomPick(prng, [1, 5, 20, 50, 300, 2_500]));
}

test.each(Array.from({ length: SEEDS }, (_, seed) => seed + 1))("with seed %i", async (seed) => {
  const prng = createPrng(seed);
  const size = randomBetween(prng, 2, 3);
  const world = await PgWorld.start({
    osds: randomBetween(prng, size, 5),
    size,
    minSize: randomBetween(prng, 1, size),
    pgNum: randomBetween(prng, 1, 2),
    logEntries: randomPick(prng, [5, 70, 1_000]),
  });
  const clients = ["x", "y"].map((name) => new Client(world, prng, name));
  const running = Promise.all(clients.map((client) => client.run()));
  running.catch((error: unknown) => world.fail(error));
  const gone = new Set<OsdId>();
  for (let left = randomBetween(prng, 5, 15); left > 0; left--) await disturb(world, prng, gone);
  world.loses = () => false;
  for (const id of gone) await world.restart(id);
  for (const id of world.map.osds.keys()) world.setWeight(id, WEIGHT_ONE);
  for (const client of clients) client.isStopped = true;
  await world.result(running);
  await world.untilClean();
  for (const object of OBJECTS) {
    const parts = partsOf(await world.get(object));
    expect(parts.filter((part) => !clients.some((client) => client.tried.has(part)))).toEqual([]);
    expect(new Set(parts).size).toBe(parts.length);
    for (const { acknowledged } of clients) {
      expect(missingIn(parts, acknowledged.get(object) ?? [])).toEqual([]);
    }
    const { osds } = placementOf(world.map).pgToActing(world.pgOf(object));
    const copies = await Promise.all(osds.map((osd) => world.dataOn(osd as OsdId, object)));
    expect(new Set(copies).size).toBe(1);
  }
});
