/**
 * Crashes at any moment, amid random transactions in several lanes and while a start makes good what the crash before left: each
 * lane then has a whole prefix of its transactions, with all that were answered, and nothing is left over.
 */
import { expect, test } from "vitest";
import { textOf, utf8 } from "../../../cluster/base/bytes.ts";
import {
  createPrng,
  forkPrng,
  type Prng,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { BLOCK_BYTES } from "../../../osd/store/journal-file.ts";
import type { KvObjectStore } from "../../../osd/store/kv-object-store.ts";
import { difference, RandomLane } from "../../conformance/object-twin.ts";
import { StoreMachine } from "./sim-object-store.ts";

const { KELP_LONG } = process.env;
const SEEDS = KELP_LONG ? 1000 : 30;
const TIMEOUT_MS = KELP_LONG ? 1_200_000 : 60_000;
const RANDOM_SEED = Math.floor(Math.random() * 2 ** 32);
const LIVES = 4;
const STEPS_MAX = 60;
/** In some, a journal has no room for what others gather. */
const JOURNAL_BLOCKS = [4, 16, 64];
/** No object stays in memory that nobody uses, or all do. */
const CACHE_BYTES = [0, 1 << 20];

class Life {
  readonly #machine: StoreMachine;
  readonly #prng: Prng;
  readonly #lanes: readonly RandomLane[];
  /** Of each lane, how many of its transactions were answered. */
  readonly #answered = new Map<RandomLane, number>();

  constructor(machine: StoreMachine, prng: Prng, lanes: readonly RandomLane[]) {
    this.#machine = machine;
    this.#prng = prng;
    this.#lanes = lanes;
  }

  async spend(store: KvObjectStore): Promise<void> {
    for (let step = randomInt(this.#prng, STEPS_MAX); step > 0; step--) {
      const lane = randomPick(this.#prng, this.#lanes);
      const count = lane.twins.length;
      const { durable } = await this.#machine.settle(lane.step(store));
      const answered = durable.then(() => {
        this.#answered.set(lane, Math.max(count, this.#answered.get(lane) ?? 0));
      });
      if (randomInt(this.#prng, 10) === 0) await this.#machine.settle(answered);
      if (randomInt(this.#prng, 20) === 0) void store.sweep();
    }
    const { scheduler } = this.#machine;
    await scheduler.run(() => false, scheduler.nowMs + randomInt(this.#prng, 3));
    this.#machine.disk.crash();
  }

  /** What is wrong with what the next life finds; undefined if nothing is. */
  async flaw(store: KvObjectStore): Promise<string | undefined> {
    for (const lane of this.#lanes) {
      const count = await this.#machine.settle(countOf(store, lane));
      const answered = this.#answered.get(lane) ?? 0;
      if (count < answered) return `${lane.name}: ${count} are there, ${answered} were answered`;
      lane.rewind(count);
      const found = await this.#machine.settle(difference(store, lane, lane.twin));
      if (found !== undefined) return found;
    }
    return undefined;
  }
}

async function countOf(store: KvObjectStore, lane: RandomLane): Promise<number> {
  const key = utf8(lane.name);
  for await (const [, value] of store.scanRows({ gte: key, lte: key }))
    return Number(textOf(value));
  return 0;
}

async function interruptedStart(machine: StoreMachine, prng: Prng): Promise<void> {
  const { scheduler, disk } = machine;
  void machine.begin();
  await scheduler.run(() => false, scheduler.nowMs + randomInt(prng, 10));
  disk.crash();
}

async function firstFlaw(seed: number): Promise<string | undefined> {
  const prng = createPrng(seed);
  const journalBytes = randomPick(prng, JOURNAL_BLOCKS) * BLOCK_BYTES;
  const cacheBytes = randomPick(prng, CACHE_BYTES);
  const machine = new StoreMachine(seed, {}, { journalBytes, cacheBytes });
  const lanes = ["1", "2", "3"].map((name) => new RandomLane(name, forkPrng(prng)));
  let store = await machine.open();
  for (let count = 0; count < LIVES; count++) {
    const life = new Life(machine, prng, lanes);
    await life.spend(store);
    while (randomInt(prng, 2) === 0) await interruptedStart(machine, prng);
    const [finding] = randomInt(prng, 4) === 0 ? await machine.findings() : [];
    if (finding !== undefined) return `life ${count}: ${finding}`;
    store = await machine.open();
    const flaw = await life.flaw(store).catch((error: unknown) => String(error));
    if (flaw !== undefined) return `life ${count}: ${flaw}`;
  }
  await machine.settle(store.sweep());
  await machine.settle(store.close());
  return (await machine.findings())[0];
}

async function flaws(from: number, count: number): Promise<string[]> {
  const found: string[] = [];
  for (let seed = from; seed < from + count; seed++) {
    const flaw = await firstFlaw(seed);
    if (flaw !== undefined) found.push(`seed ${seed}: ${flaw}`);
  }
  return found;
}

test(`a crash leaves whole prefixes and nothing besides: seeds 1 to ${SEEDS}`, {
  timeout: TIMEOUT_MS,
}, async () => {
  expect(await flaws(1, SEEDS)).toEqual([]);
});

test(`and so from the random seed ${RANDOM_SEED}`, async () => {
  expect(await flaws(RANDOM_SEED, 5)).toEqual([]);
});
