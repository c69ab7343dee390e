/**
 * Decides whether a backfill fits on this OSD (invariants O16 and O27). The map's backfillfull flag
 * cannot do that: it arrives late, and says nothing about the size of a PG.
 */
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { mayChangeUpSets, membersOf, type PgMapping } from "../../cluster/map/pg-interval.ts";
import { backfillPriority, kindOfPriority, type PgHost } from "../pg/backend/pg-host.ts";
import { isComplete } from "../pg/peering/authoritative-log.ts";
import type { Pg } from "../pg/pg.ts";
import { measurePg, type PgSize } from "../pg/recovery/pg-size.ts";
import type { Failsafe } from "./failsafe.ts";
import type { PgRegistry } from "./pg-registry.ts";
import type { SpaceRequest } from "./reservations.ts";

/** A PG is listed again once its size has changed, or its objects have been discarded, by this share. */
const MAX_DRIFT = 1 / 64;
/** Other OSDs may share the disk, so it is measured after pushes of this share of the room. */
const MEASURE_SHARE = 1 / 32;

type SpaceHost = Pick<PgHost, "map" | "self" | "store">;
type Limit = "nearfull" | "backfillfull";

/** The objects of a PG that this OSD stores. */
interface Listing {
  /** The size of the whole PG at the time of the listing. */
  readonly pgBytes: number;
  readonly stored: Promise<PgSize>;
  /** Received since the listing began. */
  pushedBytes: number;
  discardedCount: number;
}

export class BackfillSpace {
  readonly #host: SpaceHost;
  readonly #failsafe: Failsafe;
  readonly #pgs: PgRegistry;
  /** Keyed by the PG's mapping, so that an entry expires with its interval. */
  readonly #listings = new WeakMap<PgMapping, Listing>();
  readonly #allocatedShares = new WeakMap<PgMapping, number>();
  #inFlightBytes = 0;
  /** Cached, because the list takes a CRUSH computation for each PG of the cluster. */
  #assigned: { readonly map: OsdMap; readonly pgs: readonly PgId[] } | undefined;

  constructor(host: SpaceHost, failsafe: Failsafe, pgs: PgRegistry) {
    this.#host = host;
    this.#failsafe = failsafe;
    this.#pgs = pgs;
  }

  /** Records the share of a PG that its primary has found not to be holes. Ignores an invalid one. */
  setAllocatedShare({ mapping }: Pg, share: number | undefined): void {
    if (mapping && share !== undefined && share >= 0 && share <= 1)
      this.#allocatedShares.set(mapping, share);
  }

  recordDiscard({ mapping }: Pg, objectCount: number): void {
    const listing = mapping && this.#listings.get(mapping);
    if (listing) listing.discardedCount += objectCount;
  }

  /** Returns the bytes to reserve for a PG, and the space from which they may be taken. */
  async requestFor(pg: Pg): Promise<SpaceRequest> {
    const pgBytes = this.#estimatePgBytes(pg);
    const { mapping } = pg;
    if (mapping === undefined || pgBytes <= this.#reservableBytes("nearfull"))
      return { bytes: pgBytes, maxBytes: () => this.#reservableBytes("nearfull") };
    const listing = this.#listings.get(mapping);
    if (listing && (await hasChanged(listing))) this.#listings.delete(mapping);
    const bytes = await this.#estimateRemainingBytes(pg, mapping);
    const mayPassNearfull = isUrgent(mapping) || (await this.#canFinishAll());
    const limit = mayPassNearfull ? "backfillfull" : "nearfull";
    return { bytes, maxBytes: () => this.#reservableBytes(limit) };
  }

  /** Runs `store`, or returns undefined if the disk has reached the backfillfull ratio. */
  async admitPush<T>(pg: Pg, bytes: number, store: () => Promise<T>): Promise<T | undefined> {
    const pendingBytes = () => this.#failsafe.unmeasuredBytes + this.#inFlightBytes;
    const roomBytes = () => this.#roomBytes("backfillfull");
    if (pendingBytes() + bytes > roomBytes() * MEASURE_SHARE) await this.#failsafe.measure();
    if (pendingBytes() >= roomBytes()) return undefined;
    this.#inFlightBytes += bytes;
    try {
      return await store();
    } finally {
      this.#inFlightBytes -= bytes;
      const listing = pg.mapping && this.#listings.get(pg.mapping);
      if (listing) listing.pushedBytes += bytes;
    }
  }

  /** Whether all PGs that are moving to this OSD fit, once those that are moving away have gone. */
  async #canFinishAll(): Promise<boolean> {
    let spareBytes = this.#reservableBytes("backfillfull");
    if (spareBytes < 0 || !this.#knowsAllIncoming()) return false;
    const pgs = [...this.#pgs];
    for (const pg of pgs) {
      if (pg.mapping === undefined || pg.isLeaving || isComplete(pg.local.info)) continue;
      spareBytes -= await this.#estimateRemainingBytes(pg, pg.mapping);
    }
    for (const pg of pgs) {
      if (spareBytes >= 0) break;
      if (pg.mapping === undefined || !pg.isLeaving) continue;
      // A PG whose up set has a vacancy may keep its copy here.
      if (membersOf(pg.mapping.up).length < pg.mapping.size) continue;
      spareBytes += (await this.#list(pg, pg.mapping).stored).allocatedBytes;
    }
    return spareBytes >= 0;
  }

  #knowsAllIncoming(): boolean {
    const { map, self } = this.#host;
    if (this.#assigned === undefined || mayChangeUpSets(this.#assigned.map, map))
      this.#assigned = { map, pgs: listAssignedPgs(map, self) };
    return this.#assigned.pgs.every((id) => isSizeKnown(this.#pgs.get(id)));
  }

  #estimatePgBytes({ local, mapping }: Pg): number {
    // The counts of an erasure-coded PG cover one member's fragments.
    const countedBytes = Math.max(0, local.info.counts.bytes);
    const share = mapping && this.#allocatedShares.get(mapping);
    return countedBytes * (share ?? 1);
  }

  /** Subtracts the objects that the OSD has from an interrupted backfill, or from before an outage. */
  async #estimateRemainingBytes(pg: Pg, mapping: PgMapping): Promise<number> {
    const listing = this.#list(pg, mapping);
    const stored = await listing.stored;
    // Holes must count in both terms or in neither.
    const storedBytes = this.#allocatedShares.has(mapping) ? stored.allocatedBytes : stored.bytes;
    return Math.max(0, this.#estimatePgBytes(pg) - storedBytes - listing.pushedBytes);
  }

  #list(pg: Pg, mapping: PgMapping): Listing {
    const pgBytes = this.#estimatePgBytes(pg);
    const known = this.#listings.get(mapping);
    if (known && Math.abs(pgBytes - known.pgBytes) <= pgBytes * MAX_DRIFT) return known;
    const stored = measurePg(this.#host.store, pg.local.pg, mapping.pgNum);
    const listing = { pgBytes, stored, pushedBytes: 0, discardedCount: 0 };
    this.#listings.set(mapping, listing);
    return listing;
  }

  /** Includes garbage, because a busy OSD reclaims that only once it is nearly full. */
  #reservableBytes(limit: Limit): number {
    const { space, unmeasuredBytes } = this.#failsafe;
    const room = this.#roomBytes(limit);
    return (room > 0 ? room + (space.garbageBytes ?? 0) : room) - unmeasuredBytes;
  }

  /** Bytes left below the ratio at the last measurement. Negative above it. */
  #roomBytes(limit: Limit): number {
    const ratio = this.#host.map.ratios[limit];
    const { totalBytes, usedBytes, metadata } = this.#failsafe.space;
    if (metadata && metadata.usedBytes >= metadata.totalBytes * ratio) return -Infinity;
    return totalBytes * ratio - usedBytes;
  }
}

/** Returns the PGs whose up set has the OSD. */
function listAssignedPgs(map: OsdMap, osd: OsdId): PgId[] {
  const placement = placementOf(map);
  const pgs: PgId[] = [];
  for (const [pool, { pgNum }] of map.pools) {
    for (let seed = 0; seed < pgNum; seed++) {
      if (placement.pgToUp({ pool, seed }).osds.includes(osd)) pgs.push({ pool, seed });
    }
  }
  return pgs;
}

/** A new or removed copy has an empty log, and learns the PG's size only when peering ends. */
export function isSizeKnown(pg: Pg | undefined): boolean {
  if (pg === undefined) return false;
  if (pg.local.info.lastUpdate.number > 0) return true;
  return pg.primary ? pg.primary.phase !== "peering" : pg.replica?.isActive === true;
}

async function hasChanged(listing: Listing): Promise<boolean> {
  if (listing.pushedBytes > 0) return true;
  return listing.discardedCount > (await listing.stored).objects * MAX_DRIFT;
}

/** Whether the PG would not survive another failure, or accepts no writes until it has another copy. */
function isUrgent(mapping: PgMapping): boolean {
  const count = membersOf(mapping.acting).length;
  return count < mapping.minSize || kindOfPriority(backfillPriority(mapping, count)) === "critical";
}
