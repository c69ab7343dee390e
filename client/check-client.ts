/**
 * The object client for `kelp check`. It distinguishes damage from unavailability.
 *
 * Each PG is queried before its first use. A PG that is not active, or that stops responding, is
 * unavailable for the lifetime of the client, so that a check waits for it only once.
 *
 * Checkers have a fixed number of requests in flight, so the client paces them by delaying responses
 * that were slow. The request rate falls to about a third when latency is far above the target.
 */
import { type Clock, sleep } from "../cluster/base/clock.ts";
import { ClusterError, isClusterError } from "../cluster/base/error.ts";
import type { PoolId } from "../cluster/base/ids.ts";
import { isInLostPg } from "../cluster/map/lost-pgs.ts";
import { formatPgId, type PgId } from "../cluster/map/pg-id.ts";
import { objectHashOf, pgOfHash } from "../cluster/map/pool.ts";
import { erasureProfileOf, FS_APPLICATION, type PoolInfo } from "../cluster/map/pool-info.ts";
import type { ClusterClient } from "./cluster-client.ts";
import { type CheckContext, isUnavailable } from "./damage.ts";
import { listPage } from "./list-page.ts";

/** How long a PG may take to become active. It covers the failover of a primary. */
const ACTIVE_TIMEOUT_MS = 10_000;
/** Applies once a PG has been found unavailable, because an outage usually affects many. */
const OUTAGE_TIMEOUT_MS = 2_000;
const REQUEST_TIMEOUT_MS = 30_000;
const POLL_INTERVAL_MS = 200;
/** A slower response indicates that requests are queueing. */
const TARGET_LATENCY_MS = 20;
const MAX_PACING_DELAY_MS = 1_000;

/** The fields of `kelp pg info` that a check uses. */
export interface PgStatus {
  readonly state: string;
  readonly intervalSince: number;
  readonly isScrubRequested: boolean;
  readonly unfound: readonly string[];
  readonly mightHaveUnfound: readonly string[];
  readonly inconsistent: readonly {
    readonly object: string;
    readonly copies: readonly { readonly state: string }[];
  }[];
}

export interface CheckClientOptions {
  readonly client: Pick<
    ClusterClient,
    "map" | "operate" | "listPg" | "describePg" | "waitForEpoch" | "locateFragments"
  >;
  readonly clock: Clock;
  /** Makes all calls reject with the signal's reason. */
  readonly signal: AbortSignal;
}

/** The objects of a PG that scrub or recovery could not repair. */
type Defects = ReadonlyMap<string, "corrupt" | "inconsistent" | "unfound">;

type Methods = CheckContext["client"];

export class CheckClient implements Methods {
  isPaced = true;
  readonly #options: CheckClientOptions;
  readonly #defects = new Map<string, Promise<Defects>>();
  readonly #unavailable = new Map<string, ClusterError>();
  readonly #pending = new Set<(reason: unknown) => void>();

  constructor(options: CheckClientOptions) {
    this.#options = options;
  }

  readonly operate: Methods["operate"] = async (address, steps, options) => {
    const { pool, object } = address;
    const pg = this.locate(pool, object);
    const defect = (await this.requireActive(pg)).get(object);
    if (defect === "corrupt") {
      const detail = `object ${object} is corrupt on every replica`;
      return { type: "failed", failure: { code: "UNFOUND", step: 0, detail } };
    }
    const { client } = this.#options;
    const send = () =>
      client.operate(address, steps, { timeoutMs: REQUEST_TIMEOUT_MS, ...options });
    // A file system check starts over if it falls behind the journal, so only its listings are paced.
    const isUrgent = client.map?.poolSettings.get(pool)?.application === FS_APPLICATION;
    const result = await this.#send(pg, isUrgent ? send : () => this.#pace(send()));
    const code = result.type === "failed" && result.failure.code;
    if (code === "UNFOUND" || (code === "NOT_FOUND" && defect === "inconsistent")) {
      const problem = code === "UNFOUND" ? "unfound" : "inconsistent";
      const hint = `see kelp pg info ${formatPgId(pg)}`;
      throw new ClusterError("UNAVAILABLE", `object ${object} is ${problem}; ${hint}`);
    }
    return result;
  };

  readonly list: Methods["list"] = (pool, options) =>
    listPage({
      ...options,
      pool,
      pgNum: () => this.#requirePool(pool).pgNum,
      listPg: async (pg, page) => {
        try {
          const defects = await this.requireActive(pg);
          const { objects, cursor } = await this.#send(pg, () =>
            this.#pace(this.#options.client.listPg(pg, page, REQUEST_TIMEOUT_MS)),
          );
          return {
            objects: objects.map((each) => (defects.has(each.name) ? { ...each, size: 0 } : each)),
            cursor,
          };
        } catch (error) {
          if (!options?.skipsUnavailable || !isUnavailable(error)) throw error;
          return { objects: [], cursor: undefined };
        }
      },
    });

  readonly countFragments: Methods["countFragments"] = async (address) => {
    const { client } = this.#options;
    const profile = client.map && erasureProfileOf(client.map, address.pool);
    if (profile === undefined) return undefined;
    const locations = await this.#untilAborted(() => this.#pace(client.locateFragments(address)));
    const stored = locations.filter(({ state }) => state === "stored");
    return { found: new Set(stored.map(({ position }) => position)).size, ...profile };
  };

  readonly waitForEpoch: Methods["waitForEpoch"] = (epoch) =>
    this.#untilAborted(() => this.#options.client.waitForEpoch(epoch));

  locate(pool: PoolId, object: string): PgId {
    const info = this.#requirePool(pool);
    return { pool, seed: pgOfHash(info, objectHashOf(info, object)) };
  }

  get hasUnavailablePg(): boolean {
    return this.#unavailable.size > 0;
  }

  forgetScrubResults(): void {
    this.#defects.clear();
  }

  /** Rejects with UNAVAILABLE. */
  requireActive(pg: PgId): Promise<Defects> {
    const name = formatPgId(pg);
    const objects = this.#defects.get(name) ?? this.#waitUntilActive(pg);
    this.#defects.set(name, objects);
    return objects;
  }

  /** Rejects with UNAVAILABLE. */
  async queryPg(pg: PgId, timeoutMs = REQUEST_TIMEOUT_MS): Promise<PgStatus> {
    return JSON.parse(await this.#send(pg, () => this.#options.client.describePg(pg, timeoutMs)));
  }

  async #waitUntilActive(pg: PgId): Promise<Defects> {
    const { clock } = this.#options;
    const timeoutMs = this.#unavailable.size === 0 ? ACTIVE_TIMEOUT_MS : OUTAGE_TIMEOUT_MS;
    for (const deadlineMs = clock.nowMs() + timeoutMs; clock.nowMs() < deadlineMs;) {
      const status = await this.queryPg(pg, timeoutMs);
      if (status.state.split("+").includes("active")) return this.#listDefects(pg, status);
      await sleep(clock, POLL_INTERVAL_MS);
    }
    throw this.#markUnavailable(pg);
  }

  #listDefects({ pool }: PgId, { unfound, mightHaveUnfound, inconsistent }: PgStatus): Defects {
    const { map } = this.#options.client;
    // In a lost PG, `kelp pg give-up-unfound` may still revert the object to an older version.
    const isGone = (object: string) =>
      mightHaveUnfound.length === 0 && map !== undefined && !isInLostPg(map, pool, object);
    return new Map([
      ...inconsistent.map(({ object, copies }) => {
        const hasReadableCopy = copies.some(({ state }) => state === "there");
        return [object, hasReadableCopy ? "inconsistent" : "corrupt"] as const;
      }),
      ...unfound.map((object) => [object, isGone(object) ? "corrupt" : "unfound"] as const),
    ]);
  }

  async #send<T>(pg: PgId, request: () => Promise<T>): Promise<T> {
    const known = this.#unavailable.get(formatPgId(pg));
    if (known !== undefined) throw known;
    try {
      return await this.#untilAborted(request);
    } catch (error) {
      throw isClusterError(error, "TIMEOUT") ? this.#markUnavailable(pg) : error;
    }
  }

  async #pace<T>(response: Promise<T>): Promise<T> {
    const { clock } = this.#options;
    const dueMs = clock.nowMs() + TARGET_LATENCY_MS;
    const result = await response;
    const delayMs = Math.min(2 * (clock.nowMs() - dueMs), MAX_PACING_DELAY_MS);
    if (this.isPaced && delayMs > 0) await sleep(clock, delayMs);
    return result;
  }

  #markUnavailable(pg: PgId): ClusterError {
    const error = new ClusterError("UNAVAILABLE", `PG ${formatPgId(pg)} is unavailable`);
    this.#unavailable.set(formatPgId(pg), error);
    return error;
  }

  /** All requests share one listener, because Node warns about more than ten on a signal. */
  #untilAborted<T>(request: () => Promise<T>): Promise<T> {
    const { signal } = this.#options;
    return new Promise<T>((resolve, reject) => {
      signal.throwIfAborted();
      signal.addEventListener("abort", this.#rejectPending);
      this.#pending.add(reject);
      void request()
        .then(resolve, reject)
        .then(() => {
          this.#pending.delete(reject);
          if (this.#pending.size === 0) signal.removeEventListener("abort", this.#rejectPending);
        });
    });
  }

  readonly #rejectPending = (): void => {
    for (const reject of this.#pending) reject(this.#options.signal.reason);
  };

  #requirePool(pool: PoolId): PoolInfo {
    const info = this.#options.client.map?.pools.get(pool);
    if (info === undefined) throw new ClusterError("POOL_MISSING", `pool ${pool} does not exist`);
    return info;
  }
}
