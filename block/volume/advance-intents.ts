/**
 * Records intents in advance for the objects that a sequential writer is about to create, many in
 * one operation. A first write then waits for two replicated operations instead of three.
 *
 * An advance intent is an ordinary intent, so garbage collection settles those of a crashed holder.
 * It is recorded, used and withdrawn only under its object's lock (invariant B36).
 */

import { assert } from "../../cluster/base/assert.ts";
import type { Timer } from "../../cluster/base/clock.ts";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import { SerialQueue } from "../../cluster/base/waiters.ts";
import type { BlockEnvironment } from "./environment.ts";
import type { Version } from "./layers.ts";
import { type MapPage, type ObjectId, PAGE_OBJECTS, pageOf } from "./object-map.ts";
import type { VolumeReader } from "./reader.ts";
import type { VolumeRecord } from "./record.ts";
import type { WritableMap } from "./writable-map.ts";

/** A run is sequential once this many of its writes have each reached a new object. */
const MIN_RUN_WRITES = 3;
/** Concurrent runs that are tracked per volume. */
const MAX_RUNS = 8;
/** Maximum distance, in objects, between the end of a run and its last intent. */
export const MAX_LEAD = 64;
export const MAX_UNUSED_INTENTS = MAX_RUNS * MAX_LEAD;
/** Runs are forgotten, and unused intents withdrawn, at this interval. */
export const INTENT_EXPIRY_MS = 5_000;

/** The objects that one write touches. */
export interface WrittenObjects {
  readonly first: number;
  readonly last: number;
  /** Whether the write covers them entirely, so that it replaces older versions without a fork. */
  readonly isWhole: boolean;
}

interface Run {
  readonly first: number;
  writeCount: number;
  /** The objects below this index have already been considered for an intent. */
  plannedUntil: number;
}

export class AdvanceIntents {
  readonly #map: WritableMap;
  readonly #reader: VolumeReader;
  readonly #layer: number;
  readonly #objectCount: number;
  /** By the index of their last object. The run that was written least recently comes first. */
  readonly #runs = new Map<number, Run>();
  /** The existing versions at each index that has an unused intent. */
  readonly #unused = new Map<number, readonly Version[]>();
  readonly #tasks = new SerialQueue();
  #taskCount = 0;
  /** Set between `start` and `stop`. */
  #environment: Pick<BlockEnvironment, "clock" | "log"> | undefined;
  #expiry: Timer | undefined;

  constructor(map: WritableMap, reader: VolumeReader, { layer, size, objectSize }: VolumeRecord) {
    this.#map = map;
    this.#reader = reader;
    this.#layer = layer;
    this.#objectCount = Math.ceil(size / objectSize);
  }

  /** Maintenance must have ended, because it removes versions without their objects' locks. */
  start(environment: Pick<BlockEnvironment, "clock" | "log">): void {
    this.#environment = environment;
  }

  /** Withdraws the unused intents. All writes must have finished. Never throws. */
  async stop(): Promise<void> {
    this.#expire();
    this.#environment = undefined;
    await this.#tasks.drained;
  }

  /** If the write continues a sequential run, records the run's next intents in the background. */
  onWrite(write: WrittenObjects): void {
    const run = this.#extendRun(write);
    if (this.#environment === undefined) return;
    this.#expiry ??= this.#environment.clock.after(INTENT_EXPIRY_MS, () => this.#expire());
    if (this.#taskCount > 0) return;
    const indexes = planIntents(run, write.last, this.#objectCount);
    if (indexes.length === 0 || this.#unused.size + indexes.length > MAX_UNUSED_INTENTS) return;
    run.plannedUntil = (indexes.at(-1) as number) + 1;
    this.#runInBackground(() => this.#record(pageOf(write.last), indexes, write.isWhole));
  }

  /**
   * Hands an object's intent to the caller, who must hold the object's lock. Returns the existing
   * versions at its index, or undefined if the caller has to record the intent itself.
   */
  take({ index, layer }: ObjectId): readonly Version[] | undefined {
    const versions = this.#unused.get(index);
    if (versions === undefined) return undefined;
    this.#unused.delete(index);
    assert(layer === this.#layer, "an advance intent must be used in its own layer");
    return this.#isSuspect(pageOf(index)) ? undefined : versions;
  }

  /** Removes the unused intents of these objects of one page. The caller must hold their locks. */
  async withdraw(page: number, indexes: readonly number[]): Promise<void> {
    const objects = indexes.filter((index) => this.#unused.has(index)).map(this.#toObjectId);
    if (objects.length === 0) return;
    for (const { index } of objects) this.#unused.delete(index);
    await this.#map.removeIntents(page, objects);
  }

  #extendRun({ first, last }: WrittenObjects): Run {
    const previous = this.#runs.has(first) ? first : first - 1;
    const run = this.#runs.get(previous) ?? { first, writeCount: 0, plannedUntil: 0 };
    if (last > previous) run.writeCount += 1;
    this.#runs.delete(previous);
    this.#runs.set(last, run);
    if (this.#runs.size > MAX_RUNS) this.#runs.delete(this.#runs.keys().next().value as number);
    return run;
  }

  /** The cached page only saves work. The stored page, read under the objects' locks, decides. */
  async #record(page: number, planned: readonly number[], isWhole: boolean): Promise<void> {
    const { resolver, locks } = this.#reader;
    const cached = await resolver.page(page);
    const needsIntent = (index: number) =>
      isWhole ? cached.findOwn(index)?.layer !== this.#layer : !cached.hasData(index);
    const isAvailable = (index: number) =>
      !this.#unused.has(index) && locks.untilReleased(index) === undefined;
    const candidates = planned.filter(needsIntent).filter(isAvailable);
    const [first, last] = [candidates[0], candidates.at(-1)];
    if (first === undefined || last === undefined) return;
    await locks.runAll(candidates, async () => {
      const stored = await this.#map.readRange(first, last + 1);
      if (stored === undefined || this.#isSuspect(page)) return;
      const indexes = candidates.filter((index) => isVacant(stored, this.#toObjectId(index)));
      if (indexes.length === 0) return;
      await this.#map.addIntents(page, indexes.map(this.#toObjectId));
      for (const index of indexes) this.#unused.set(index, stored.versions.get(index) ?? []);
    });
  }

  #expire(): void {
    this.#expiry?.cancel();
    this.#expiry = undefined;
    this.#runs.clear();
    this.#runInBackground(async () => {
      const withdrawals = Array.from(Map.groupBy(this.#unused.keys(), pageOf), ([page, indexes]) =>
        this.#reader.locks.runAll(indexes, () => this.withdraw(page, indexes)),
      );
      await waitForAll(withdrawals);
    });
  }

  /** If a failure leaves intents behind, the volume's lock schedules a garbage collection. */
  #runInBackground(task: () => Promise<void>): void {
    const log = this.#environment?.log;
    this.#taskCount += 1;
    void this.#tasks
      .run(task)
      .catch((error: unknown) => log?.debug("cannot record or withdraw advance intents", { error }))
      .finally(() => {
        this.#taskCount -= 1;
      });
  }

  /** A page that may have reverted may have lost intents and versions (invariant L15). */
  #isSuspect(page: number): boolean {
    return this.#map.findSuspectMetadata(page) !== undefined;
  }

  readonly #toObjectId = (index: number): ObjectId => ({ index, layer: this.#layer });
}

/**
 * Returns the next objects after `last` that should get intents. As in readahead, the lead grows
 * with the run, and is renewed when half of it is left. It ends with the page, so that no page is
 * created for an unused intent.
 */
function planIntents(run: Run, last: number, objectCount: number): number[] {
  const next = last + 1;
  const lead = Math.min(MAX_LEAD, 2 * (next - run.first));
  if (run.writeCount < MIN_RUN_WRITES || run.plannedUntil > next + lead / 2) return [];
  const from = Math.max(next, run.plannedUntil);
  const until = Math.min(next + lead, (pageOf(last) + 1) * PAGE_OBJECTS, objectCount);
  return Array.from({ length: until - from }, (_, step) => from + step);
}

/**
 * Garbage collection would empty a version that has an intent beside it, as it does for a whiteout.
 * An existing intent may belong to a data object, which a withdrawal would leak.
 */
function isVacant({ versions, intents }: MapPage, { index, layer }: ObjectId): boolean {
  const hasVersion = versions.get(index)?.some((version) => version.layer === layer);
  const hasIntent = intents.some((intent) => intent.index === index);
  return !hasVersion && !hasIntent;
}
