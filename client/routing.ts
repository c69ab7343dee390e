/** Maps objects to PGs, PGs to their primaries, and OSDs to their addresses. */

import { type OsdId, type PeerName, type PoolId, peerName } from "../cluster/base/ids.ts";
import type { OsdMap } from "../cluster/map/osd-map.ts";
import { placementOf } from "../cluster/map/osd-map-placement.ts";
import { formatPgId, type PgId } from "../cluster/map/pg-id.ts";
import type { PgMapping } from "../cluster/map/pg-interval.ts";
import type { OsdSet } from "../cluster/map/placement.ts";
import { HASH_COUNT, objectToPg } from "../cluster/map/pool.ts";
import type { Transport } from "../cluster/net/transport.ts";

/** Keeps the transport's routes current. A stale route to a dead OSD would be dialled forever. */
export class OsdRoutes {
  readonly #transport: Pick<Transport<never>, "route">;
  readonly #peers = new Map<OsdId, PeerName>();
  readonly #connected = new Set<PeerName>();
  #map: OsdMap | undefined;

  constructor(transport: Pick<Transport<never>, "route">) {
    this.#transport = transport;
  }

  /** Returns an OSD's peer name, and adds a route to it if it is up. */
  resolvePeer(osd: OsdId): PeerName {
    const known = this.#peers.get(osd);
    if (known !== undefined) return known;
    const peer = peerName(`osd.${osd}`);
    this.#peers.set(osd, peer);
    this.#route(osd, peer);
    return peer;
  }

  onConnectionChanged(peer: PeerName, isConnected: boolean): void {
    if (isConnected) this.#connected.add(peer);
    else this.#connected.delete(peer);
  }

  listDisconnected(): PeerName[] {
    return [...this.#peers.values()].filter((peer) => !this.#connected.has(peer));
  }

  onMap(map: OsdMap): void {
    const previous = this.#map;
    this.#map = map;
    for (const [osd, peer] of this.#peers) {
      // A new address is not dialled until its first use, so it must not count as disconnected.
      if (previous?.osds.get(osd)?.address === map.osds.get(osd)?.address) this.#route(osd, peer);
      else this.#removeRoute(osd, peer);
    }
  }

  #route(osd: OsdId, peer: PeerName): void {
    const info = this.#map?.osds.get(osd);
    if (info?.up === true) this.#transport.route(peer, info.address);
    else this.#removeRoute(osd, peer);
  }

  #removeRoute(osd: OsdId, peer: PeerName): void {
    this.#transport.route(peer, undefined);
    this.#peers.delete(osd);
  }
}

export interface PgTarget {
  /** Undefined if clients cannot send requests to the PG. */
  readonly osd: OsdId | undefined;
  /** The reason if `osd` is undefined, otherwise empty. */
  readonly reason: string;
}

/** Returns the OSD to which a PG's requests go. The mapping must come from the same map. */
export function findPrimary(map: OsdMap, pg: PgId, mapping: PgMapping | undefined): PgTarget {
  if (map.flags.has("pause")) {
    return { osd: undefined, reason: "client I/O is paused (the pause flag is set)" };
  }
  const osd = mapping?.acting.primary;
  // A primary chosen by primary_temp can be down.
  if (osd !== undefined && map.osds.get(osd)?.up === true) return { osd, reason: "" };
  return {
    osd: undefined,
    reason: `PG ${formatPgId(pg)} has no primary that is up in epoch ${map.epoch}`,
  };
}

/** The placement of an object, whether or not it exists. */
export interface ObjectLocation {
  readonly name: string;
  readonly hash: number;
  readonly pg: PgId;
  readonly up: OsdSet;
  readonly acting: OsdSet;
}

/** Returns undefined if the pool does not exist. */
export function locate(map: OsdMap, pool: PoolId, name: string): ObjectLocation | undefined {
  const placement = placementOf(map);
  const placementPool = placement.map.pools.get(pool);
  if (placementPool === undefined) return undefined;
  // With one PG per hash, the seed equals the hash.
  const { seed: hash } = objectToPg({ ...placementPool, pgNum: HASH_COUNT }, name);
  const pg = objectToPg(placementPool, name);
  return { name, hash, pg, up: placement.pgToUp(pg), acting: placement.pgToActing(pg) };
}
