/**
 * Measures how much space a PG takes, for backfill reservations (invariant O16). A PG's counts
 * include the holes of sparse objects, so they can be many times that.
 */
import type { PgId } from "../../../cluster/map/pg-id.ts";
import type { ObjectStore, Position } from "../../store/object-store.ts";
import { positionsOfPg } from "../../store/position.ts";
import { positionAfter } from "../backend/chunk.ts";
import type { PgContext } from "../backend/pg-context.ts";

const PAGE_SIZE = 1_000;
/** A measurement lasts for this long plus a time per object, which limits the cost of listings. */
const MIN_REUSE_MS = 5_000;
const REUSE_MS_PER_OBJECT = 50;
/** A measurement also lasts until there have been this many writes per object. */
const REUSE_WRITES_PER_OBJECT = 1 / 64;

export interface PgSize {
  readonly objects: number;
  /** Data and omaps, including holes, as in the PG's counts. */
  readonly bytes: number;
  /** Data and omaps without holes. */
  readonly allocatedBytes: number;
}

/** Lists the objects of a PG that this store has. */
export async function measurePg(store: ObjectStore, pg: PgId, pgNum: number): Promise<PgSize> {
  const range = { pool: pg.pool, limit: PAGE_SIZE, ...positionsOfPg(pg, pgNum) };
  const total = { objects: 0, bytes: 0, allocatedBytes: 0 };
  let from: Position | undefined = range.from;
  while (from !== undefined) {
    const page = await store.list({ ...range, from });
    for (const { size, allocatedBytes, omapBytes } of page) {
      total.objects += 1;
      total.bytes += size + omapBytes;
      total.allocatedBytes += allocatedBytes + omapBytes;
    }
    from = positionAfter(page, PAGE_SIZE);
  }
  return total;
}

/** Tracks the share of a primary's PG that is not holes, during one interval. */
export class AllocationMeter {
  readonly #context: PgContext;
  #last: { share: number; reuseUpTo: number; reuseUntilMs: number } | undefined;

  constructor(context: PgContext) {
    this.#context = context;
  }

  get hasMeasured(): boolean {
    return this.#last !== undefined;
  }

  /** Writes can fill or punch holes without changing the PG's counts, so they outdate the share. */
  async measureShare(): Promise<number> {
    const { host, local, interval } = this.#context;
    const logPosition = local.log.head.number;
    const last = this.#last;
    if (last && (logPosition <= last.reuseUpTo || host.clock.nowMs() < last.reuseUntilMs))
      return last.share;
    const size = await measurePg(host.store, local.pg, interval.mapping.pgNum);
    interval.throwIfEnded();
    const share = size.bytes === 0 ? 1 : size.allocatedBytes / size.bytes;
    const reuseUntilMs = host.clock.nowMs() + MIN_REUSE_MS + size.objects * REUSE_MS_PER_OBJECT;
    const reuseUpTo = logPosition + size.objects * REUSE_WRITES_PER_OBJECT;
    this.#last = { share, reuseUpTo, reuseUntilMs };
    return share;
  }
}
