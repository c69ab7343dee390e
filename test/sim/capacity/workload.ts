/** The clients of the capacity scenario, which fill the cluster and free its space. */
import { randomChance, randomPick, randomShuffle } from "../../../cluster/base/prng.ts";
import { TRIM_STEP } from "../../../osd/pg/state/local-pg.ts";
import { pgsOf } from "../controller/daemons.ts";
import type { SimEnv } from "../engine/process.ts";
import type { ModelClient } from "./client.ts";
import {
  type Change,
  ChangeGenerator,
  type Kind,
  type ModelObject,
  removeObject,
  removeOldestPart,
} from "./model.ts";

/** A client moves on after this time, and leaves its change in flight. */
const PATIENCE_MS = 150;
const REFUSAL_PAUSE_MS = 400;
const MAX_FORKS = 4;
/** The chance that an existing object gets a fork, instead of a new one being created. */
const GROW_CHANCE = 0.8;

export interface WorkloadOptions {
  readonly env: SimEnv<never>;
  readonly client: ModelClient;
  /** The kind of each write is drawn from this list. */
  readonly mix: readonly Kind[];
  readonly workerCount: number;
}

export class Workload {
  readonly changes: ChangeGenerator;
  readonly #options: WorkloadOptions;

  constructor(options: WorkloadOptions) {
    this.#options = options;
    this.changes = new ChangeGenerator(options.env.prng);
  }

  /** Adds data until `isDone` returns true. */
  fill(isDone: () => boolean, mix = this.#options.mix): Promise<void> {
    return this.#runWorkers(async () => {
      while (!isDone()) {
        const object = this.#chooseObjectToGrow(mix);
        await this.#apply(object, this.changes.grow(object));
      }
    });
  }

  /** Deletes about this share of the objects. */
  delete(share: number): Promise<void> {
    return this.#forEach(this.#sample(share), (object) =>
      this.#apply(object, removeObject(object)),
    );
  }

  /** Removes all but the newest fork of each object, as purging a volume's history does. */
  async purge(): Promise<void> {
    for (const object of this.#sample(1).filter(({ kind }) => kind === "forked")) {
      while (object.content.size > 1 && object.pending === undefined) {
        await this.#apply(object, removeOldestPart(object));
      }
    }
  }

  /** Makes enough tiny writes to trim each short PG log, so that a stopped OSD needs backfill. */
  async trimLogs(): Promise<void> {
    const { client } = this.#options;
    await Promise.all([...pgsOf(client.map)].map((pg) => client.padLog(pg, TRIM_STEP + 4)));
  }

  /** Changes about this share of the replicated objects without adding much data. */
  overwrite(share: number): Promise<void> {
    const { prng } = this.#options.env;
    const objects = this.#sample(share).filter(({ kind }) => kind !== "erasure");
    return this.#forEach(objects, (object) => {
      const removesKey =
        object.kind === "omap" && object.content.size > 1 && randomChance(prng, 0.5);
      const change = removesKey ? removeOldestPart(object) : this.changes.overwrite(object);
      return this.#apply(object, change);
    });
  }

  #chooseObjectToGrow(mix: readonly Kind[]): ModelObject {
    const { env, client } = this.#options;
    const kind = randomPick(env.prng, mix);
    const growable = client.settled.filter(
      (each) => each.kind === "forked" && each.content.size < MAX_FORKS,
    );
    if (kind === "forked" && growable.length > 0 && randomChance(env.prng, GROW_CHANCE))
      return randomPick(env.prng, growable);
    const object = client.nameObject(kind);
    return client.isUnavailable(object) ? client.nameObject("plain") : object;
  }

  #sample(share: number): ModelObject[] {
    const { env, client } = this.#options;
    const objects = randomShuffle(env.prng, client.settled);
    return objects.slice(0, Math.ceil(objects.length * share));
  }

  #forEach(objects: ModelObject[], change: (object: ModelObject) => Promise<unknown>) {
    return this.#runWorkers(async () => {
      for (let object = objects.pop(); object !== undefined; object = objects.pop())
        if (!this.#options.client.isUnavailable(object)) await change(object);
    });
  }

  async #runWorkers(work: () => Promise<void>): Promise<void> {
    await Promise.all(Array.from({ length: this.#options.workerCount }, work));
  }

  #apply(object: ModelObject, change: Change): Promise<void> {
    const { env, client } = this.#options;
    return new Promise((resolve, reject) => {
      const timer = env.clock.after(PATIENCE_MS, resolve);
      client.apply(object, change).then((outcome) => {
        timer.cancel();
        env.clock.after(outcome === "refused" ? REFUSAL_PAUSE_MS : 0, resolve);
      }, reject);
    });
  }
}
