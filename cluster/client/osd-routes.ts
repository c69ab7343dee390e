/** Where OSDs are, as far as this process talks to them. A route to one that is gone would be dialled for ever. */
import { type OsdId, type PeerName, peerName } from "../base/ids.ts";
import type { OsdMap } from "../map/osd-map.ts";
import type { Transport } from "../net/transport.ts";

export class OsdRoutes {
  readonly #transport: Pick<Transport<never>, "route">;
  readonly #peers = new Map<OsdId, PeerName>();
  #map: OsdMap | undefined;

  constructor(transport: Pick<Transport<never>, "route">) {
    this.#transport = transport;
  }

  /** Its name, with a way to it if it is up. */
  peerOf(osd: OsdId): PeerName {
    const known = this.#peers.get(osd);
    if (known !== undefined) return known;
    const peer = peerName(`osd.${osd}`);
    this.#peers.set(osd, peer);
    this.#route(osd, peer);
    return peer;
  }

  follow(map: OsdMap): void {
    this.#map = map;
    for (const [osd, peer] of this.#peers) this.#route(osd, peer);
  }

  #route(osd: OsdId, peer: PeerName): void {
    const info = this.#map?.osds.get(osd);
    if (info?.up === true) {
      this.#transport.route(peer, info.address);
    } else {
      this.#transport.route(peer, undefined);
      this.#peers.delete(osd);
    }
  }
}
