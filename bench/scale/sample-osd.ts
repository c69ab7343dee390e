/**
 * The work that one OSD does for every epoch, whether or not its own PGs change: it applies the
 * incremental, updates its routes, remaps its PGs, encodes the map for its store and selects its
 * heartbeat peers. Peering and disk writes are not included.
 */
import type { Clock } from "../../cluster/base/clock.ts";
import type { OsdId, PeerName } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import type { EpochRecord } from "../../cluster/map/epoch-record.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { mayMovePgs, membersOf, pgMappingOf } from "../../cluster/map/pg-interval.ts";
import { MapStore } from "../../osd/daemon/map-store.ts";
import { MapTracker, PeerClient } from "../../osd/daemon/peer-client.ts";
import { heartbeatPeers } from "../../osd/heartbeat/heartbeats.ts";

export class SampleOsd {
  readonly #self: OsdId;
  readonly #pgs: readonly PgId[];
  readonly #peers: PeerClient;
  readonly #store: MapStore;
  #pgPeers = new Set<OsdId>();
  #map: OsdMap;

  constructor(self: OsdId, pgs: readonly PgId[], map: OsdMap, clock: Clock) {
    this.#self = self;
    this.#pgs = pgs;
    this.#map = map;
    this.#store = new MapStore([], map.epoch);
    const routes = new Map<PeerName, string | undefined>();
    this.#peers = new PeerClient({
      self,
      nonce: 1,
      clock,
      log: SILENT_LOG,
      maps: new MapTracker(map, clock),
      transport: {
        self: `osd.${self}` as PeerName,
        route: (peer, address) => void routes.set(peer, address),
        send: () => false,
        request: () => new Promise(() => {}),
        close: async () => {},
      },
    });
  }

  advanceMap(map: OsdMap, record: EpochRecord | undefined): void {
    this.#peers.updateRoutes(map);
    if (mayMovePgs(this.#map, map)) {
      const mappings = this.#pgs.flatMap((pg) => pgMappingOf(map, pg) ?? []);
      this.#pgPeers = new Set(mappings.flatMap(({ acting }) => membersOf(acting)));
    }
    this.#store.writesFor(map, record);
    heartbeatPeers(map, this.#self, this.#pgPeers);
    this.#map = map;
  }
}
