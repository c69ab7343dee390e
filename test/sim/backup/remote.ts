/** An in-memory remote whose requests take time, time out, lose their responses and arrive late. */
import { deflateRawSync, inflateRawSync, type ZlibOptions } from "node:zlib";
import { type ObjectStore, Repository } from "../../../admin/repository/repository.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { randomBetween, randomChance } from "../../../cluster/base/prng.ts";
import { MemoryStore } from "../../admin/backup/memory-store.ts";
import { type SimEnv, sleep, sleepRandom } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";

const KEY = new Uint8Array(32);
const LATENCY_MS = 10;
const TIMEOUT_MS = 200;
const MAX_LATENESS_MS = 10_000;

type Zlib = NonNullable<ConstructorParameters<typeof Repository>[2]>;
const INLINE_ZLIB: Zlib = {
  deflate: async (data, options?: ZlibOptions) => deflateRawSync(data, { level: options?.level }),
  inflate: async (data) => inflateRawSync(data),
};

export const openRepository = (store: ObjectStore) => new Repository(store, KEY, INLINE_ZLIB);

export class SimRemote {
  /** Responds at once. */
  readonly store = new MemoryStore();
  readonly counts = { lateRequests: 0, deletions: 0 };
  /** Called when a client sends an object. */
  onUpload = (_name: string, _data: Uint8Array): void => {};
  /** Called after an object has been stored or deleted. */
  onChange = (_name: string): void => {};
  readonly #simulation: Simulation;
  readonly #timeoutChance: number;
  #outageEndMs = 0;
  #uploadCount = 0;

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
    this.#timeoutChance = simulation.choose("timeouts per 100 requests", 0, 3) / 100;
    if (simulation.choose("outages", 0, 1) === 0) return;
    simulation.repeatFault(15_000, () => {
      this.#outageEndMs = simulation.scheduler.nowMs + randomBetween(simulation.prng, 100, 4_000);
    });
  }

  connect(env: SimEnv<never>): ObjectStore {
    const { objects } = this.store;
    const failedNames = new Set<string>();
    return {
      put: async (name, data) => {
        // Real ETags depend on a random nonce.
        const etag = `${++this.#uploadCount}`;
        this.onUpload(name, data);
        await this.#change(env, "put", [name], () => objects.set(name, { data, etag }));
        return etag;
      },
      remove: async (names) => {
        if (names.length === 0) return;
        await this.#change(env, "remove", names, (name) => {
          this.counts.deletions += Number(objects.delete(name));
        });
      },
      get: async (name) => {
        // An object that fails twice in a row counts as damaged, which is not among the faults.
        const fails = !failedNames.delete(name) && this.#fails(env);
        if (fails) failedNames.add(name);
        return await this.#read(env, fails, () => this.store.get(name));
      },
      list: (directory) => this.#read(env, this.#fails(env), () => this.store.list(directory)),
    };
  }

  #fails({ prng }: SimEnv<never>): boolean {
    const { scheduler, isHealed } = this.#simulation;
    if (isHealed()) return false;
    return scheduler.nowMs < this.#outageEndMs || randomChance(prng, this.#timeoutChance);
  }

  async #read<T>(env: SimEnv<never>, fails: boolean, read: () => Promise<T>): Promise<T> {
    if (fails) await timeOut(env);
    await sleepRandom(env, LATENCY_MS);
    const result = await read();
    await sleepRandom(env, LATENCY_MS);
    return result;
  }

  /** A change that times out is dropped, applied at once or applied late. It outlives its sender. */
  async #change(
    env: SimEnv<never>,
    kind: string,
    names: readonly string[],
    apply: (name: string) => void,
  ): Promise<void> {
    const { scheduler, trace } = this.#simulation;
    const fails = this.#fails(env);
    if (fails && randomChance(env.prng, 0.3)) await timeOut(env);
    const isLate = fails && randomChance(env.prng, 0.7);
    this.counts.lateRequests += Number(isLate);
    const delayMs = randomBetween(env.prng, 1, isLate ? MAX_LATENESS_MS : 2 * LATENCY_MS);
    await new Promise<void>((resolve) => {
      scheduler.after(delayMs, () => {
        trace.record(scheduler.nowMs, env.name, kind, names.map(abbreviate).join(" "));
        for (const name of names) apply(name);
        for (const name of names) this.onChange(name);
        resolve();
      });
      if (fails) resolve();
    });
    await (fails ? timeOut(env) : sleepRandom(env, LATENCY_MS));
  }
}

async function timeOut(env: SimEnv<never>): Promise<never> {
  await sleep(env, TIMEOUT_MS);
  throw new OperationError("TIMEOUT", "injected timeout");
}

/** Omits the hash, which depends on the random timeline and so would change the trace's digest. */
function abbreviate(name: string): string {
  const [, series = "", page, object] = name.split("/");
  if (object === undefined) return series;
  return `${series.slice(0, 4)}/${page}/${object.split("-", 2).join("-")}`;
}
