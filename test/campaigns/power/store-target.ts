/**
 * Power cuts under one object store, which has no replica to hide a loss. The store runs in this
 * process and outlives each cut, but its later writes are undone and its later commits do not count.
 */
import assert from "node:assert/strict";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import {
  forkPrng,
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
  randomShuffle,
} from "../../../cluster/base/prng.ts";
import { STAGING_SUFFIX } from "../../../osd/blob/partition-files.ts";
import { DiskSpace } from "../../../osd/store/disk-space.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import {
  countCommitted,
  findDifference,
  RandomWorkload,
} from "../../harness/conformance/object-store-model.ts";
import { verifyStoreFiles } from "./store-files.ts";
import type { VolatileDisks } from "./volatile-disks.ts";

/** Limits on the size of a write, for each sequencer. The largest ones cause direct appends. */
const SIZE_LIMITS = [
  ...Array.from({ length: 4 }, () => [1_000, 10_000, 40_000]),
  ...Array.from({ length: 2 }, () => [10_000, 100_000, 300_000]),
  [10_000, 1 << 20],
];
/** The objects of the other sequencers stay unchanged, so that the cleaner has to copy them. */
const ACTIVE_SEQUENCERS = 4;
/** About as many flushes as each phase takes. Writes continue until the cut. */
const MAX_FLUSHES = { recovery: 60, writes: 150, shutdown: 20 };
export type Phase = keyof typeof MAX_FLUSHES;
const STEPS_BEFORE_CUT = 2;

// Most rounds then seal and clean a partition.
DiskSpace.prototype.choosePartitionBytes = async () => 1 << 20;

export class StoreTarget {
  readonly directory: string;
  readonly #disks: VolatileDisks;
  readonly #prng: Prng;
  readonly #workloads: RandomWorkload[];
  /** The number of transactions of each sequencer that must survive. */
  readonly #acknowledged = new Map<RandomWorkload, number>();

  constructor(disks: VolatileDisks, prng: Prng) {
    this.directory = join(disks.mountPointOf(0), "store");
    this.#disks = disks;
    this.#prng = prng;
    this.#workloads = SIZE_LIMITS.map(
      (limits, index) => new RandomWorkload(`${index}`, forkPrng(prng), limits),
    );
  }

  async create(): Promise<void> {
    const store = await openLevelObjectStore({ directory: this.directory, create: true });
    await store.close();
  }

  /** Verifies that the store has survived the previous cut, and cuts again. Returns a summary. */
  async cut(phase: Phase): Promise<string> {
    const schedule = () =>
      this.#disks.scheduleCut(randomBetween(this.#prng, 1, MAX_FLUSHES[phase]));
    await verifyStoreFiles(this.directory);
    if (phase === "recovery") await schedule();
    await this.#withVerifiedStore(async (store) => {
      if (phase === "recovery") return;
      await this.#write(store, STEPS_BEFORE_CUT);
      await schedule();
      if (phase === "shutdown") return;
      await Promise.all([this.#write(store, Infinity), this.#clean(store)]);
    });
    await this.#disks.reboot();
    const names = await readdir(join(this.directory, "partitions"));
    const cleaning = names.some((name) => name.endsWith(STAGING_SUFFIX)) ? " and cleaning" : "";
    const total = [...this.#acknowledged.values()].reduce((sum, count) => sum + count, 0);
    return `during ${phase}${cleaning}, after ${total} transactions`;
  }

  async finish(): Promise<void> {
    await this.#withVerifiedStore((store) => store.sweep());
    await verifyStoreFiles(this.directory);
  }

  /** Each sequencer must have a prefix of its transactions that includes the acknowledged ones. */
  async #withVerifiedStore(body: (store: ObjectStore) => Promise<void>): Promise<void> {
    const store = await openLevelObjectStore({ directory: this.directory });
    try {
      assert.equal(store.fileRepairCount, 0, "recovery repaired a file");
      for (const workload of this.#workloads) {
        const count = await countCommitted(store, workload);
        const lostCount = (this.#acknowledged.get(workload) ?? 0) - count;
        assert(lostCount <= 0, `${lostCount} acknowledged transactions are lost`);
        // A transaction that has survived one cut must also survive the next.
        this.#acknowledged.set(workload, count);
        workload.rewind(count);
        // Frees the contents of older versions.
        workload.models.fill(new Map(), 0, count);
        const difference = await findDifference(store, workload, workload.model).catch(String);
        assert.equal(difference, undefined, difference);
      }
      await body(store);
    } finally {
      await store.close();
    }
  }

  async #write(store: ObjectStore, maxSteps: number): Promise<void> {
    const run = async (workload: RandomWorkload) => {
      const commits: Promise<void>[] = [];
      for (let step = 0; step < maxSteps && !this.#disks.isCut; step++) {
        const count = workload.models.length;
        const { durable } = await workload.step(store);
        commits.push(durable.then(() => this.#acknowledge(workload, count)));
        if (randomChance(this.#prng, 0.7)) await durable;
      }
      await Promise.all(commits);
    };
    const active = randomShuffle(this.#prng, this.#workloads).slice(0, ACTIVE_SEQUENCERS);
    await Promise.all(active.map(run));
  }

  #acknowledge(workload: RandomWorkload, count: number): void {
    if (this.#disks.isCut) return;
    this.#acknowledged.set(workload, Math.max(count, this.#acknowledged.get(workload) ?? 0));
  }

  /** The pauses let unapplied entries accumulate in the journal. */
  async #clean(store: ObjectStore): Promise<void> {
    const isIdle = randomChance(this.#prng, 0.3);
    const abort = new Error("the power is cut");
    const throttle = () => (this.#disks.isCut ? Promise.reject(abort) : Promise.resolve());
    const options = { isUrgent: () => true, isIdle: () => isIdle, throttle, log: SILENT_LOG };
    while (!this.#disks.isCut) {
      await store.reclaim(options).catch((error) => error === abort || Promise.reject(error));
      if (!this.#disks.isCut) await delay(randomInt(this.#prng, 50));
    }
  }
}
