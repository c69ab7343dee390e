/**
 * Runs the on-disk store on the simulated file system. Process crashes, power losses, full disks and
 * I/O errors interrupt its creation, transactions, cleaning, shutdown and recovery. Each sequencer
 * must keep a prefix of its transactions that includes all acknowledged ones, fsck must find
 * nothing, and no file may need a repair.
 *
 * KELP_CRASH_SEEDS=FIRST-LAST selects other seeds.
 */
import { expect, test } from "vitest";
import { isClusterError } from "../../../cluster/base/error.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { isSystemError } from "../../../cluster/base/operation-error.ts";
import {
  createPrng,
  forkPrng,
  type Prng,
  randomChance,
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
import { NO_DISK_FAULTS } from "../../sim/engine/disk.ts";
import { IS_LONG_RUN, RANDOM_SEED } from "../../sim/engine/seeds.ts";
import { FileStoreHost } from "./file-store-host.ts";
import { ACTIVITY_NAMES, countActivities } from "./sim-platform.ts";

const { KELP_CRASH_SEEDS = IS_LONG_RUN ? "1-1000" : "1-40" } = process.env;
const [FIRST_SEED = 1, LAST_SEED = FIRST_SEED] = KELP_CRASH_SEEDS.split("-").map(Number);
const SEED_COUNT = LAST_SEED - FIRST_SEED + 1;
const RESTARTS = 4;
const MAX_STEPS = 40;
/** A start or a shutdown takes about this many events. */
const MAX_EVENTS = 100;
/** Large writes are slow to simulate, so most seeds have none. */
const SIZE_LIMITS = [
  [10, 5_000],
  [10, 5_000, 20_000],
  [10, 5_000, 20_000],
  [10, 10_000, 20_000, 300_000],
];

class CrashRun {
  readonly host: FileStoreHost;
  readonly #prng: Prng;
  readonly #counts: Map<string, number>;
  readonly #workloads: readonly RandomWorkload[];
  /** Per sequencer, the number of transactions that were acknowledged or found after a restart. */
  readonly #committed = new Map<RandomWorkload, number>();
  readonly #diskFault: "none" | "full" | "writeErrorChance" | "syncErrorChance";
  readonly #unexpectedErrors: unknown[] = [];
  #isDiskFaulty = false;

  constructor(seed: number, counts = new Map<string, number>()) {
    const prng = createPrng(seed);
    const sizeLimits = randomPick(prng, SIZE_LIMITS);
    this.#prng = prng;
    this.#counts = counts;
    this.#workloads = ["1", "2", "3"].map(
      (name) => new RandomWorkload(name, forkPrng(prng), sizeLimits),
    );
    this.#diskFault = randomPick(prng, ["none", "full", "writeErrorChance", "syncErrorChance"]);
    this.host = new FileStoreHost(seed, {
      // With the smaller sizes, some batches bypass the journal.
      journalBytes: randomPick(prng, [4, 16, 64]) * BLOCK_BYTES,
      maxPartitionBytes: randomPick(prng, [16 << 10, 64 << 10, 256 << 10]),
      cacheBytes: randomPick(prng, [0, 1 << 20]),
    });
    countActivities(this.host.disk.files, counts);
  }

  async run(): Promise<void> {
    const { host } = this;
    let store = await this.#restart();
    for (let round = 0; round < RESTARTS; round++) {
      await host.waitFor(this.#submitTransactions(store).catch(this.#onError));
      const ending = randomChance(this.#prng, 0.2) ? store.close() : new Promise(() => {});
      await this.#crashDuring(ending);
      if (randomChance(this.#prng, 0.2)) expect(await host.runFsck()).toEqual([]);
      store = await this.#restart();
    }
    await host.waitFor(store.sweep().then(() => store.close()));
    host.disk.crash();
    expect([await host.runFsck(), this.#unexpectedErrors]).toEqual([[], []]);
    // Recovery can seal a block that a failed sync left only in the page cache. No object uses it.
    const isExcused = (repair: string) =>
      this.#diskFault === "syncErrorChance" && repair.includes("bad block");
    expect(host.repairs.filter((repair) => !isExcused(repair))).toEqual([]);
  }

  async #submitTransactions(store: KvObjectStore): Promise<void> {
    const prng = this.#prng;
    let isCleaning = false;
    for (let step = randomInt(prng, MAX_STEPS); step > 0; step--) {
      const workload = randomPick(prng, this.#workloads);
      const count = workload.models.length;
      const { durable } = await workload.step(store);
      const settled = durable.then(() => this.#committed.set(workload, count), this.#onError);
      if (randomChance(prng, 0.3)) await settled;
      if (randomChance(prng, 0.02)) this.#injectDiskFault();
      if (isCleaning || !randomChance(prng, 0.2)) continue;
      isCleaning = true;
      const options = { isUrgent: () => false, isIdle: () => true, throttle: async () => {} };
      store.reclaim({ log: SILENT_LOG, ...options }).then(() => {
        isCleaning = false;
      }, this.#onError);
    }
  }

  async #restart(): Promise<KvObjectStore> {
    while (randomChance(this.#prng, 0.5)) {
      if (randomChance(this.#prng, 0.2)) this.#injectDiskFault();
      if (!(await this.#crashDuring(this.host.startOpen()))) this.#count("interrupted starts");
    }
    const store = await this.host.waitFor(this.host.startOpen());
    await this.host.waitFor(this.#verify(store));
    return store;
  }

  async #verify(store: KvObjectStore): Promise<void> {
    for (const workload of this.#workloads) {
      const count = await countCommitted(store, workload);
      expect(count).toBeGreaterThanOrEqual(this.#committed.get(workload) ?? 0);
      this.#committed.set(workload, count);
      workload.rewind(count);
      expect(await findDifference(store, workload, workload.model)).toBeUndefined();
    }
  }

  /** Returns whether the work ended before the crash. */
  async #crashDuring(work: Promise<unknown>): Promise<boolean> {
    const { disk } = this.host;
    const events = randomInt(this.#prng, randomPick(this.#prng, [10, MAX_EVENTS, MAX_EVENTS]));
    const isDone = await this.host.runEvents(events, work.catch(this.#onError));
    if (randomChance(this.#prng, 0.5)) disk.crash();
    else disk.crashProcess();
    disk.setFull(false);
    disk.setFaults(NO_DISK_FAULTS);
    this.#isDiskFaulty = false;
    return isDone;
  }

  #injectDiskFault(): void {
    if (this.#diskFault === "none") return;
    this.#isDiskFaulty = true;
    if (this.#diskFault === "full") this.host.disk.setFull(true);
    else this.host.disk.setFaults({ ...NO_DISK_FAULTS, [this.#diskFault]: 0.1 });
  }

  readonly #onError = (error: unknown): void => {
    // A shutdown aborts the cleaner.
    if (isClusterError(error, "STORE_CLOSED")) return;
    const isDiskError =
      isClusterError(error, "STORE_FULL") ||
      isClusterError(error, "STORE_FAILED") ||
      isSystemError(error);
    if (this.#isDiskFaulty && isDiskError) this.#count(this.#diskFault);
    else this.#unexpectedErrors.push(error);
  };

  #count(name: string): void {
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
  }
}

async function runSeeds(first: number, last: number): Promise<Map<string, number>> {
  const counts = new Map<string, number>();
  for (let seed = first; seed <= last; seed++)
    await new CrashRun(seed, counts).run().catch((cause: unknown) => {
      throw new Error(`seed ${seed} failed`, { cause });
    });
  return counts;
}

test(`crashes and disk errors lose and leak nothing: seeds ${KELP_CRASH_SEEDS}`, {
  timeout: 60_000 + 2_000 * SEED_COUNT,
}, async () => {
  const counts = await runSeeds(FIRST_SEED, LAST_SEED);
  const faults = ["interrupted starts", "full", "writeErrorChance", "syncErrorChance"];
  for (const name of [...ACTIVITY_NAMES, ...faults])
    expect(counts.get(name) ?? 0, name).toBeGreaterThanOrEqual(Math.floor(SEED_COUNT / 8));
});

test(`random seed ${RANDOM_SEED} passes, with the same trace twice`, async () => {
  const [first, second] = [new CrashRun(RANDOM_SEED), new CrashRun(RANDOM_SEED)];
  await first.run();
  await second.run();
  expect(second.host.records).toEqual(first.host.records);
});
