/**
 * Chooses the address at which each other member is dialed. Votes count by server ID and
 * incarnation, so a wrong address can cost a quorum but never safety.
 */
import { peerAddressOf } from "../config/ensemble-config.ts";
import type { ServerLine } from "../config/zoo-cfg-server.ts";
import type { NodeId } from "../paxos/state.ts";

interface PeerLinks {
  route(id: NodeId, address: string | undefined): void;
  /** Whether a connection to the routed address is open. */
  isConnected(id: NodeId): boolean;
}

export class PeerRoutes {
  readonly #links: PeerLinks;
  #preferred: readonly ServerLine[];
  #stored = new Map<NodeId, string>();

  /** `preferred` overrides the first membership's addresses, each until a later one changes it. */
  constructor(links: PeerLinks, preferred: readonly ServerLine[]) {
    this.#links = links;
    this.#preferred = preferred;
  }

  /** A guest has no route, so that it is reached over its own connection, wherever it runs. */
  setMembers(others: readonly ServerLine[]): void {
    const stored = new Map(others.map((server) => [server.id, peerAddressOf(server)]));
    for (const id of this.#stored.keys()) if (!stored.has(id)) this.#links.route(id, undefined);
    for (const server of others) {
      if (this.#stored.get(server.id) === peerAddressOf(server)) continue;
      const preferred = this.#preferred.find(({ id }) => id === server.id);
      this.#links.route(server.id, peerAddressOf(preferred ?? server));
    }
    this.#stored = stored;
    this.#preferred = [];
  }

  /**
   * Follows a member to the address in its hello, unless it still responds at the old one. A monitor
   * that has missed the leader's move could not learn of it otherwise.
   */
  followClaim(id: NodeId, address: string): void {
    if (address !== "" && this.#stored.has(id) && !this.#links.isConnected(id))
      this.#links.route(id, address);
  }
}
