/**
 * An in-memory cluster for gateway tests. It runs the real OSD operation planner and serializes the
 * operations on each object, so it has the same races as a real cluster.
 */

import { ALLOW_WHEN_FULL } from "../../../client/class/space.ts";
import {
  type ClusterClient,
  type ObjectAddress,
  toReadResult,
} from "../../../client/cluster-client.ts";
import { assert } from "../../../cluster/base/assert.ts";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { Clock, Timer } from "../../../cluster/base/clock.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { type PoolId, poolId } from "../../../cluster/base/ids.ts";
import { ALL_FEATURES } from "../../../cluster/map/features.ts";
import { decodeForks, FORK_ATTRIBUTE } from "../../../cluster/message/fork-index.ts";
import { decodeMark, MARK_XATTRS, type Mark } from "../../../cluster/message/object-mark.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import type { RootMarker } from "../../../gateway/store/roots.ts";
import {
  applyChange,
  exactTime,
  type FakeObject,
  planFake,
  VERSION,
} from "../../osd/op/fake-object.ts";

export const INDEX_POOL: PoolId = poolId(1);
export const DATA_POOL: PoolId = poolId(2);

type Client = Pick<ClusterClient, "operate" | "list">;
type Result = Awaited<ReturnType<Client["operate"]>>;

const ERASURE_STEPS = new Set([
  "read",
  "stat",
  "getAttributes",
  "assertExists",
  "assertVersion",
  "remove",
]);
const ERASURE_CREATE_STEPS = new Set(["writeFull", "create", "assertAbsent", "setAttributes"]);

/** An erasure-coded object can only be created whole, read and removed. */
function findErasureFailure(steps: readonly ObjectStep[], exists: boolean) {
  const isCreate = steps.some(({ type }) => type === "writeFull");
  const allowed = isCreate ? ERASURE_CREATE_STEPS : ERASURE_STEPS;
  if (!steps.every((step) => step === ALLOW_WHEN_FULL || allowed.has(step.type))) return "INVALID";
  return isCreate && exists ? "EXISTS" : undefined;
}

/** A clock that advances only when the test says so. */
export class FakeClock implements Clock {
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

  advance(durationMs: number): void {
    this.#nowMs += durationMs;
    for (const [timer, { atMs, callback }] of [...this.#timers]) {
      if (atMs <= this.#nowMs && this.#timers.delete(timer)) callback();
    }
  }
}

export function createMemoryMarker(): RootMarker {
  let isSet = false;
  return {
    isSet: async () => isSet,
    async set() {
      isSet = true;
    },
  };
}

export class FakeCluster {
  /** Stands in for the znode that records the root objects of the index pool. */
  marker = createMemoryMarker();
  /** How far the OSD clocks are ahead of the gateway's. */
  skewMs = 0;
  features = ALL_FEATURES;
  /** Returns the time that an OSD derives from its own clock and those of other hosts. */
  readTime = exactTime;
  /** Rejects the omap writes that a full OSD would. */
  isFull = false;
  /** The names that belong to lost PGs which have not been checked. */
  readonly lost = new Set<string>();
  readonly erasurePools = new Set<PoolId>();
  /** Selects the objects of erasure-coded pools that are in read-only PGs. */
  isReadOnly = (_object: string) => false;
  readonly #clock: Pick<Clock, "wallMs">;
  readonly #objects = new Map<string, FakeObject>();
  readonly #running = new Map<string, Promise<unknown>>();

  constructor(clock: Pick<Clock, "wallMs">) {
    this.#clock = clock;
  }

  /** Returns the sorted object names of a pool. */
  namesIn(pool: PoolId): readonly string[] {
    const names = [...this.#objects.keys()].filter((name) => name.startsWith(`${pool}/`));
    return names.map((name) => name.slice(name.indexOf("/") + 1)).sort();
  }

  /** Returns a function that reverts an existing object to its present state. */
  saveObject(pool: PoolId, name: string): () => void {
    const saved = this.#objects.get(`${pool}/${name}`) as FakeObject;
    return () => this.#objects.set(`${pool}/${name}`, saved);
  }

  /** Returns a function that reverts the whole cluster to its present state. */
  saveImage(): () => void {
    const saved = new Map(this.#objects);
    return () => {
      this.#objects.clear();
      for (const [name, object] of saved) this.#objects.set(name, object);
    };
  }

  markOf(pool: PoolId, name: string, mark: Mark): number | undefined {
    const value = this.#objects.get(`${pool}/${name}`)?.attributes.get(MARK_XATTRS[mark]);
    return value && decodeMark(value);
  }

  /** Returns the IDs of an object's forks, newest first. */
  forksOf(pool: PoolId, name: string): number[] {
    const object = this.#objects.get(`${pool}/${name}`);
    const forks = object ? decodeForks(object.attributes.get(FORK_ATTRIBUTE), 0) : [];
    return Array.from(forks, ({ id }) => id);
  }

  /** Returns the bytes of one copy of a pool's data, attributes and omap entries. */
  measure(pool: PoolId): number {
    let bytes = 0;
    for (const [name, { data, attributes, omapEntries }] of this.#objects) {
      if (!name.startsWith(`${pool}/`)) continue;
      bytes += data.length;
      for (const [key, value] of [...attributes, ...omapEntries])
        bytes += key.length + value.length;
    }
    return bytes;
  }

  sizeOf(pool: PoolId, name: string): number {
    return this.#objects.get(`${pool}/${name}`)?.data.byteLength ?? 0;
  }

  operate(
    { pool, object }: ObjectAddress,
    steps: readonly ObjectStep[],
    payload: Uint8Array,
  ): Promise<Result> {
    const name = `${pool}/${object}`;
    const isErasureCoded = this.erasurePools.has(pool);
    const isMutation = steps.some(({ type }) => type === "writeFull" || type === "remove");
    if (isErasureCoded && isMutation && this.isReadOnly(object))
      return Promise.reject(new ClusterError("PG_READ_ONLY", "the PG is read-only"));
    const result = (this.#running.get(name) ?? Promise.resolve()).then<Result>(() => {
      const code = isErasureCoded && findErasureFailure(steps, this.#objects.has(name));
      if (code) return { type: "failed", failure: { code, step: 0, detail: "" } };
      return this.#execute(name, steps, payload);
    });
    const running = result.finally(() => {
      if (this.#running.get(name) === running) this.#running.delete(name);
    });
    this.#running.set(name, running);
    return result;
  }

  async #execute(name: string, steps: readonly ObjectStep[], payload: Uint8Array): Promise<Result> {
    const object = this.#objects.get(name);
    const wallMs = Math.floor(this.#clock.wallMs()) + this.skewMs;
    const planned = await planFake(object, steps, {
      payload,
      time: this.readTime(wallMs),
    });
    if (planned.type === "corrupt") throw new Error("unexpected corrupt object");
    if (planned.type === "failed") return planned;
    if (planned.type === "change") {
      const setsEntries = planned.change.omapEntries.some(({ value }) => value !== undefined);
      if (this.isFull && setsEntries && !planned.allowedWhenFull) {
        return { type: "failed", failure: { code: "FULL", step: 0, detail: "osd.0 is full" } };
      }
      const changed = applyChange(object, planned.change, planned.payload);
      if (changed === undefined) this.#objects.delete(name);
      else this.#objects.set(name, changed);
    }
    const { results, data } = planned;
    const version = this.#objects.has(name) ? VERSION : undefined;
    return { type: "done", version, results, data: concatBytes(...data) };
  }
}

/** One gateway's client, with fault injection: dropped responses, pauses and crashes. */
export class FakeClient implements Client {
  readonly #cluster: FakeCluster;
  #remaining = Number.POSITIVE_INFINITY;
  #shouldDrop: ((steps: readonly ObjectStep[]) => boolean) | undefined;
  #onBlocked: (() => void) | undefined;
  readonly #waiting: (() => void)[] = [];
  #before: { readonly method: string; readonly action: () => Promise<unknown> } | undefined;

  constructor(cluster: FakeCluster) {
    this.#cluster = cluster;
  }

  readonly mayHaveReverted = (_: PoolId, object?: string): boolean =>
    object === undefined ? this.#cluster.lost.size > 0 : this.#cluster.lost.has(object);

  get features() {
    return this.#cluster.features;
  }

  readonly isErasureCoded = (pool: PoolId): boolean => this.#cluster.erasurePools.has(pool);

  /** In an erasure-coded pool, checks the caller's size and returns the data in unaligned pieces. */
  readonly readImmutable: ClusterClient["readImmutable"] = async (at, { offset, length, size }) => {
    const result = await this.operate(at, [{ type: "read", offset, length }]);
    if (result.type === "failed" || !this.isErasureCoded(at.pool)) return toReadResult(result);
    assert([0, size].includes(this.#cluster.sizeOf(at.pool, at.object)), `wrong size ${size}`);
    const cut = Math.ceil(length / 3);
    return { type: "done", chunks: [result.data.subarray(0, cut), result.data.subarray(cut)] };
  };

  /**
   * Executes `count` more operations and blocks all later ones. Resolves when the first operation
   * blocks. This simulates a gateway crash, or a pause if `resume` is called later.
   */
  pauseAfter(count: number): Promise<void> {
    this.#remaining = count;
    for (const wake of this.#waiting.splice(0)) wake();
    return new Promise((resolve) => {
      this.#onBlocked = resolve;
    });
  }

  resume(): void {
    void this.pauseAfter(Number.POSITIVE_INFINITY);
  }

  /** Like `pauseAfter`, but starts counting at the next call of this class method. */
  pauseFrom(method: string, count: number): Promise<void> {
    return new Promise((resolve) => {
      this.before(method, () => {
        void this.pauseAfter(count).then(resolve);
        return this.#waitUntilRunning();
      });
    });
  }

  /** Executes the next matching operation, but reports a timeout to the caller. */
  dropResponseTo(matches: (steps: readonly ObjectStep[]) => boolean): void {
    this.#shouldDrop = matches;
  }

  /** Makes listings behave as if these objects were in a PG that times out. */
  timeOutListingOf(isInPg: (name: string) => boolean): void {
    const list = this.list.bind(this);
    const request = () => Promise.reject(new ClusterError("TIMEOUT", "the PG is not active"));
    this.list = async (pool, options) => {
      await (options?.withPg?.({ pool, seed: 0 }, request) ?? request());
      const { objects, cursor } = await list(pool, options);
      return { objects: objects.filter(({ name }) => !isInPg(name)), cursor };
    };
  }

  /** Runs `action` just before the next call of this class method. */
  before(method: string, action: () => Promise<unknown>): void {
    this.#before = { method, action };
  }

  async operate(
    at: ObjectAddress,
    steps: readonly ObjectStep[],
    { data = [] }: Parameters<Client["operate"]>[2] = {},
  ): Promise<Result> {
    await this.#waitUntilRunning();
    const { method, action } = this.#before ?? {};
    if (steps.some((step) => "method" in step && step.method === method)) {
      this.#before = undefined;
      await action?.();
    }
    const payload = data instanceof Uint8Array ? data : concatBytes(...data);
    const result = await this.#cluster.operate(at, steps, payload);
    if (!this.#shouldDrop?.(steps)) return result;
    this.#shouldDrop = undefined;
    throw new ClusterError("TIMEOUT", "the response was lost");
  }

  /** Lists in reverse name order, so that callers cannot depend on sorted results. */
  async list(pool: PoolId, { cursor, limit = 1_000, mark }: Parameters<Client["list"]>[1] = {}) {
    await this.#waitUntilRunning();
    const names = this.#cluster.namesIn(pool).toReversed();
    const start = cursor?.start ?? 0;
    const end = start + limit;
    const objects = names
      .slice(start, end)
      .map((name) => ({
        name,
        size: this.#cluster.sizeOf(pool, name),
        markMs: mark && this.#cluster.markOf(pool, name, mark),
      }))
      .filter(({ markMs }) => mark === undefined || markMs !== undefined);
    const next = end < names.length ? { start: end, pgCursor: undefined } : undefined;
    return { objects, cursor: next };
  }

  async #waitUntilRunning(): Promise<void> {
    while (this.#remaining === 0) {
      this.#onBlocked?.();
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
    this.#remaining -= 1;
  }
}
