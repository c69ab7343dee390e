/**
 * A cluster in memory for tests of the gateway. What steps do to an object the planner of the OSDs says, and those of one object
 * are carried out one after the other, so whatever races here races there.
 */
import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { Clock, Timer } from "../../../cluster/base/clock.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { type PoolId, poolId } from "../../../cluster/base/ids.ts";
import type { ClusterClient, ObjectAddress } from "../../../cluster/client/cluster-client.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { applyChange, planToy, type ToyObject, VERSION } from "../../osd/op/fake-object.ts";

export const INDEX_POOL: PoolId = poolId(1);
export const DATA_POOL: PoolId = poolId(2);

type Client = Pick<ClusterClient, "operate" | "list">;
type Result = Awaited<ReturnType<Client["operate"]>>;

/** Time passes when a test says so. */
export class ToyClock implements Clock {
  #nowMs = 0;
  readonly #timers = new Map<object, { readonly atMs: number; readonly callback: () => void }>();

  nowMs(): number {
    return this.#nowMs;
  }

  wallMs(): number {
    return Date.UTC(2026, 0, 1) + this.#nowMs;
  }

  after(delayMs: number, callback: () => void): Timer {
    const timer = { cancel: () => this.#timers.delete(timer) };
    this.#timers.set(timer, { atMs: this.#nowMs + delayMs, callback });
    return timer;
  }

  soon(callback: () => void): void {
    setImmediate(callback);
  }

  pass(durationMs: number): void {
    this.#nowMs += durationMs;
    for (const [timer, { atMs, callback }] of [...this.#timers]) {
      if (atMs <= this.#nowMs && this.#timers.delete(timer)) callback();
    }
  }
}

export class ToyCluster {
  /** How far the clocks of the OSDs are ahead. */
  skewMs = 0;
  readonly #clock: Pick<Clock, "wallMs">;
  readonly #objects = new Map<string, ToyObject>();
  readonly #running = new Map<string, Promise<unknown>>();

  constructor(clock: Pick<Clock, "wallMs">) {
    this.#clock = clock;
  }

  /** Their names, in order. */
  namesIn(pool: PoolId): readonly string[] {
    const names = [...this.#objects.keys()].filter((name) => name.startsWith(`${pool}/`));
    return names.map((name) => name.slice(name.indexOf("/") + 1)).sort();
  }

  operate(
    { pool, object }: ObjectAddress,
    steps: readonly ObjectStep[],
    payload: Uint8Array,
  ): Promise<Result> {
    const name = `${pool}/${object}`;
    const result = (this.#running.get(name) ?? Promise.resolve()).then(() =>
      this.#carryOut(name, steps, payload),
    );
    const running = result.finally(() => {
      if (this.#running.get(name) === running) this.#running.delete(name);
    });
    this.#running.set(name, running);
    return result;
  }

  async #carryOut(
    name: string,
    steps: readonly ObjectStep[],
    payload: Uint8Array,
  ): Promise<Result> {
    const object = this.#objects.get(name);
    const wallMs = Math.floor(this.#clock.wallMs()) + this.skewMs;
    const planned = await planToy(object, steps, { payload, wallMs });
    if (planned.type === "damaged") throw new Error("nothing is damaged here");
    if (planned.type === "failed") return planned;
    if (planned.type === "change") {
      const changed = applyChange(object, planned.change, planned.payload);
      if (changed === undefined) this.#objects.delete(name);
      else this.#objects.set(name, changed);
    }
    const { results, data } = planned;
    return { type: "done", version: VERSION, results, data: concatBytes(...data) };
  }
}

/** What one gateway has of it. Both can be lost: an answer, and the gateway. */
export class ToyClient implements Client {
  readonly #cluster: ToyCluster;
  #left = Number.POSITIVE_INFINITY;
  #loses: ((steps: readonly ObjectStep[]) => boolean) | undefined;
  #die: (() => void) | undefined;
  readonly #waiting: (() => void)[] = [];
  #before: { readonly method: string; readonly happens: () => Promise<unknown> } | undefined;

  constructor(cluster: ToyCluster) {
    this.#cluster = cluster;
  }

  /**
   * Of all that is asked, so much is still done. Resolves when something more was asked, which nobody will ever answer, unless this is
   * called once more: then the gateway only stood still.
   */
  dieAfter(count: number): Promise<void> {
    this.#left = count;
    for (const wake of this.#waiting.splice(0)) wake();
    return new Promise((resolve) => {
      this.#die = resolve;
    });
  }

  /** The same, counted from the next call of that method of a class on. */
  dieFrom(method: string, count: number): Promise<void> {
    return new Promise((resolve) => {
      this.before(method, () => {
        void this.dieAfter(count).then(resolve);
        return this.#live();
      });
    });
  }

  /** The next such operation is carried out, but who asked for it hears nothing. */
  loseAnswerTo(isMeant: (steps: readonly ObjectStep[]) => boolean): void {
    this.#loses = isMeant;
  }

  /** What happens just before the next call of that method of a class. */
  before(method: string, happens: () => Promise<unknown>): void {
    this.#before = { method, happens };
  }

  async operate(
    at: ObjectAddress,
    steps: readonly ObjectStep[],
    { data = [] }: Parameters<Client["operate"]>[2] = {},
  ): Promise<Result> {
    await this.#live();
    const { method, happens } = this.#before ?? {};
    if (steps.some((step) => step.type === "call" && step.method === method)) {
      this.#before = undefined;
      await happens?.();
    }
    const payload = data instanceof Uint8Array ? data : concatBytes(...data);
    const result = await this.#cluster.operate(at, steps, payload);
    if (!this.#loses?.(steps)) return result;
    this.#loses = undefined;
    throw new ClusterError("TIMEOUT", "the answer was lost");
  }

  /** The last come first: the order of a cluster's objects means nothing, and that of their names would. */
  async list(pool: PoolId, { cursor, limit = 1_000 }: Parameters<Client["list"]>[1] = {}) {
    await this.#live();
    const names = this.#cluster.namesIn(pool).toReversed();
    const seed = cursor?.seed ?? 0;
    const objects = names.slice(seed, seed + limit).map((name) => ({ name, size: 0 }));
    const next =
      seed + limit < names.length ? { seed: seed + limit, behind: undefined } : undefined;
    return { objects, cursor: next };
  }

  async #live(): Promise<void> {
    while (this.#left === 0) {
      this.#die?.();
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
    this.#left -= 1;
  }
}
