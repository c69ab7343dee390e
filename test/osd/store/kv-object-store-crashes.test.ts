/**
 * Crashes the store at random moments, during random transactions on several sequencers and during
 * recovery. Each sequencer must keep a prefix of its transactions that includes all acknowledged
 * ones, and fsck must find no leaks.
 */

import { expect, test } from "vitest";
import {
  createPrng,
  forkPrng,
  type Prng,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { BLOCK_BYTES } from "../../../osd/store/journal-block.ts";
import type { KvObjectStore } from "../../../osd/store/kv-object-store.ts";
import {
  countCommitted,
  findDifference,
  RandomWorkload,
} from "../../harness/conformance/object-store-model.ts";
import { RANDOM_SEED } from "../../sim/engine/seeds.ts";
import { SimStoreHost } from "./sim-object-store.ts";

const { KELP_LONG } = process.env;
const SEEDS = KELP_LONG ? 1000 : 30;
const TIMEOUT_MS = KELP_LONG ? 1_200_000 : 60_000;
const RESTARTS = 4;
const MAX_STEPS = 60;
/** With the smaller sizes, some batches bypass the journal. */
const JOURNAL_BLOCKS = [4, 16, 64];
/** Either no idle object is cached, or all are. */
const CACHE_BYTES = [0, 1 << 20];

class CrashRound {
  readonly #host: SimStoreHost;
  readonly #prng: Prng;
  readonly #workloads: readonly RandomWorkload[];
  /** Number of acknowledged transactions per sequencer. */
  readonly #acknowledged = new Map<RandomWorkload, number>();

  constructor(host: SimStoreHost, prng: Prng, workloads: readonly RandomWorkload[]) {
    this.#host = host;
    this.#prng = prng;
    this.#workloads = workloads;
  }

  async runAndCrash(store: KvObjectStore): Promise<void> {
    for (let step = randomInt(this.#prng, MAX_STEPS); step > 0; step--) {
      const workload = randomPick(this.#prng, this.#workloads);
      const count = workload.models.length;
      const { durable } = await this.#host.waitFor(workload.step(store));
      const acknowledged = durable.then(() => {
        this.#acknowledged.set(workload, Math.max(count, this.#acknowledged.get(workload) ?? 0));
      });
      if (randomInt(this.#prng, 10) === 0) await this.#host.waitFor(acknowledged);
      if (randomInt(this.#prng, 20) === 0) {
        void store.sweep();
      }
    }
    const { scheduler } = this.#host;
    await scheduler.run(() => false, scheduler.nowMs + randomInt(this.#prng, 3));
    this.#host.disk.crash();
  }

  /** Checks the store after a restart. Returns a description of the first problem. */
  async verify(store: KvObjectStore): Promise<string | undefined> {
    for (const workload of this.#workloads) {
      const count = await this.#host.waitFor(countCommitted(store, workload));
      const acknowledged = this.#acknowledged.get(workload) ?? 0;
      if (count < acknowledged)
        return `${workload.name}: ${count} transactions survived but ${acknowledged} were acknowledged`;
      workload.rewind(count);
      const found = await this.#host.waitFor(findDifference(store, workload, workload.model));
      if (found !== undefined) return found;
    }
    return undefined;
  }
}

async function crashDuringRecovery(host: SimStoreHost, prng: Prng): Promise<void> {
  const { scheduler, disk } = host;
  void host.startOpen();
  await scheduler.run(() => false, scheduler.nowMs + randomInt(prng, 10));
  disk.crash();
}

async function runSeed(seed: number): Promise<string | undefined> {
  const prng = createPrng(seed);
  const journalBytes = randomPick(prng, JOURNAL_BLOCKS) * BLOCK_BYTES;
  const cacheBytes = randomPick(prng, CACHE_BYTES);
  const host = new SimStoreHost(seed, {}, { journalBytes, cacheBytes });
  const workloads = ["1", "2", "3"].map((name) => new RandomWorkload(name, forkPrng(prng)));
  let store = await host.open();
  for (let count = 0; count < RESTARTS; count++) {
    const round = new CrashRound(host, prng, workloads);
    await round.runAndCrash(store);
    while (randomInt(prng, 2) === 0) await crashDuringRecovery(host, prng);
    const [finding] = randomInt(prng, 4) === 0 ? await host.runFsck() : [];
    if (finding !== undefined) return `restart ${count}: ${finding}`;
    store = await host.open();
    const problem = await round.verify(store).catch((error: unknown) => String(error));
    if (problem !== undefined) return `restart ${count}: ${problem}`;
  }
  await host.waitFor(store.sweep());
  await host.waitFor(store.close());
  return (await host.runFsck())[0];
}

async function runSeeds(from: number, count: number): Promise<string[]> {
  const found: string[] = [];
  for (let seed = from; seed < from + count; seed++) {
    const problem = await runSeed(seed);
    if (problem !== undefined) found.push(`seed ${seed}: ${problem}`);
  }
  return found;
}

test(`a crash leaves a prefix of each sequencer and no leaks: seeds 1 to ${SEEDS}`, {
  timeout: TIMEOUT_MS,
}, async () => {
  expect(await runSeeds(1, SEEDS)).toEqual([]);
});

test(`a crash leaves a prefix of each sequencer and no leaks: random seed ${RANDOM_SEED}`, async () => {
  expect(await runSeeds(RANDOM_SEED, 5)).toEqual([]);
});
