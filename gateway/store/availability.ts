/**
 * Checks whether pools can serve reads and writes, for health probes (invariant G47). The map alone
 * is no proof: it may be stale, and a PG whose OSDs are up may still be peering or unreachable.
 */
import type { ClusterClient } from "../../client/cluster-client.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { membersOf, pgMappingOf } from "../../cluster/map/pg-interval.ts";
import { isServiceError } from "../service-error.ts";

export type Availability = "writable" | "readable" | "unavailable";

const PG_TIMEOUT_MS = 3_000;
const MAX_CONCURRENT_PGS = 16;
/** A check of more PGs is cached for longer. A new map invalidates the result. */
const TTL_PER_PG_MS = 10;
const MIN_TTL_MS = 1_000;

interface AvailabilityOptions {
  readonly client: Pick<ClusterClient, "map" | "checkPgActive">;
  readonly clock: Clock;
  /** May throw UNKNOWN_STORAGE_CLASS. */
  readonly listPools: () => readonly PoolId[];
}

export class AvailabilityCheck {
  readonly #options: AvailabilityOptions;
  #running: Promise<Availability> | undefined;
  #last: { map: OsdMap; untilMs: number; result: Availability } | undefined;

  constructor(options: AvailabilityOptions) {
    this.#options = options;
  }

  async get(): Promise<Availability> {
    const { client, clock } = this.#options;
    if (client.map === undefined) return "unavailable";
    const last = this.#last;
    if (last?.map === client.map && clock.nowMs() < last.untilMs) return last.result;
    this.#running ??= this.#run(client.map).finally(() => {
      this.#running = undefined;
    });
    return await this.#running;
  }

  async #run(map: OsdMap): Promise<Availability> {
    const { client, clock, listPools } = this.#options;
    let result: Availability = "writable";
    let ttlMs = 0;
    try {
      const pgs = listPools().flatMap((pool) =>
        // The first PG of a deleted pool has no primary, and so fails the check.
        Array.from({ length: map.pools.get(pool)?.pgNum ?? 1 }, (_, seed) => ({ pool, seed })),
      );
      await forEachConcurrently(pgs, new Semaphore(MAX_CONCURRENT_PGS), async (pg) => {
        ttlMs += TTL_PER_PG_MS;
        await client.checkPgActive(pg, PG_TIMEOUT_MS);
        if (!acceptsWrites(map, pg)) result = "readable";
      });
    } catch (error) {
      if (!isClusterError(error) && !isServiceError(error, "UNKNOWN_STORAGE_CLASS")) throw error;
      result = "unavailable";
    }
    this.#last = { map, untilMs: clock.nowMs() + Math.max(ttlMs, MIN_TTL_MS), result };
    return result;
  }
}

function acceptsWrites(map: OsdMap, pg: PgId): boolean {
  const mapping = pgMappingOf(map, pg);
  if (mapping === undefined || map.pools.get(pg.pool)?.isQuotaFull) return false;
  const osds = membersOf(mapping.acting);
  const writers = [...osds, ...membersOf(mapping.up)];
  const isFull = writers.some((osd) => map.osds.get(osd)?.fullness === "full");
  return osds.length >= mapping.minSize && !isFull;
}
