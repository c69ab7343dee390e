/**
 * Decides whether a backfill fits on this OSD (invariant O16). The map's backfillfull flag cannot
 * do that: it arrives late, and says nothing about the size of a PG.
 */
import type { PgHost } from "../pg/backend/pg-host.ts";
import type { Pg } from "../pg/pg.ts";
import { measurePg, type PgSize } from "../pg/recovery/pg-size.ts";
import type { Replica } from "../pg/replica.ts";
import type { Failsafe } from "./failsafe.ts";

/** A PG is listed again once clients have changed its size by this share. */
const MAX_DRIFT = 1 / 64;
/** Other OSDs may share the disk, so it is measured after pushes of this share of the room. */
const MEASURE_SHARE = 1 / 32;

export class BackfillSpace {
  readonly #host: Pick<PgHost, "map" | "store">;
  readonly #failsafe: Failsafe;
  /** Keyed by the replica, so that a listing expires with its interval. */
  readonly #listings = new WeakMap<Replica, { pgBytes: number; stored: Promise<PgSize> }>();
  readonly #allocatedShares = new WeakMap<Replica, number>();
  #inFlightBytes = 0;

  constructor(host: Pick<PgHost, "map" | "store">, failsafe: Failsafe) {
    this.#host = host;
    this.#failsafe = failsafe;
  }

  /** Includes garbage, because a busy OSD reclaims that only once it is nearly full. */
  get reservableBytes(): number {
    const room = this.#roomBytes;
    return room > 0 ? room + (this.#failsafe.space.garbageBytes ?? 0) : room;
  }

  /** Records the share of a PG that its primary has found not to be holes. Ignores an invalid one. */
  setAllocatedShare({ replica }: Pg, share: number | undefined): void {
    if (replica && share !== undefined && share >= 0 && share <= 1)
      this.#allocatedShares.set(replica, share);
  }

  /**
   * The bytes to reserve for a PG. If all of it does not fit, this subtracts the objects that the
   * OSD has from an interrupted backfill, or from before an outage.
   */
  async estimateBytes({ local, replica, mapping }: Pg): Promise<number> {
    // The counts of an erasure-coded PG cover one member's fragments.
    const countedBytes = Math.max(0, local.info.counts.bytes);
    const share = replica && this.#allocatedShares.get(replica);
    const pgBytes = countedBytes * (share ?? 1);
    if (pgBytes <= this.reservableBytes || !replica || !mapping) return pgBytes;
    let listing = this.#listings.get(replica);
    if (listing === undefined || Math.abs(pgBytes - listing.pgBytes) > pgBytes * MAX_DRIFT) {
      listing = { pgBytes, stored: measurePg(this.#host.store, local.pg, mapping.pgNum) };
      this.#listings.set(replica, listing);
    }
    const stored = await listing.stored;
    // Holes must count in both terms or in neither.
    return Math.max(0, pgBytes - (share === undefined ? stored.bytes : stored.allocatedBytes));
  }

  /** Runs `store`, or returns undefined if the disk has reached the limit. */
  async admitPush<T>(pg: Pg, bytes: number, store: () => Promise<T>): Promise<T | undefined> {
    const pendingBytes = () => this.#failsafe.unmeasuredBytes + this.#inFlightBytes;
    if (pendingBytes() + bytes > this.#roomBytes * MEASURE_SHARE) await this.#failsafe.measure();
    if (pendingBytes() >= this.#roomBytes) return undefined;
    this.#inFlightBytes += bytes;
    try {
      return await store();
    } finally {
      this.#inFlightBytes -= bytes;
      if (pg.replica) this.#listings.delete(pg.replica);
    }
  }

  /** Bytes left below the backfillfull ratio at the last measurement. Negative above it. */
  get #roomBytes(): number {
    const { backfillfull } = this.#host.map.ratios;
    const { totalBytes, usedBytes, metadata } = this.#failsafe.space;
    if (metadata && metadata.usedBytes >= metadata.totalBytes * backfillfull) return -Infinity;
    return totalBytes * backfillfull - usedBytes;
  }
}
