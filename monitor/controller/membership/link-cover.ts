/**
 * Chooses the OSDs to mark down so that no broken link remains: a vertex cover of the links.
 *
 * A minimum cover is NP-hard, so this one is greedy. It is exact for one broken OSD and for one
 * broken link. A cover within one host is preferred even if it is larger: replicas are on different
 * hosts, so such a cover costs each PG at most one replica.
 */
import type { OsdId } from "../../../cluster/base/ids.ts";

/** `from` cannot reach `to`. */
export interface Link {
  readonly from: OsdId;
  readonly to: OsdId;
}

export interface CoverOptions {
  readonly hostOf: (osd: OsdId) => string;
  /** Hosts that already have an OSD down for being unreachable. */
  readonly affectedHosts: ReadonlySet<string>;
  /** Breaks ties: an OSD that cannot reach the controller either is marked down first. */
  readonly isResponsive: (osd: OsdId) => boolean;
  /** Breaks remaining ties: a gateway shares its host's broken link, so the far end must go. */
  readonly isOnGatewayHost: (osd: OsdId) => boolean;
}

export function coverLinks(links: readonly Link[], options: CoverOptions): OsdId[] {
  const { hostOf, affectedHosts, isResponsive, isOnGatewayHost } = options;
  const [first] = links;
  if (first === undefined) return [];
  // A host that is on every link is on the first one. The sort is stable, so `to` loses a tie.
  const [best] = [hostOf(first.to), hostOf(first.from)]
    .filter((host) => links.every(({ from, to }) => hostOf(from) === host || hostOf(to) === host))
    .map((host) => ({ host, osds: greedyCover(links, (osd) => hostOf(osd) === host) }))
    .sort(
      (left, right) =>
        Number(affectedHosts.has(right.host)) - Number(affectedHosts.has(left.host)) ||
        left.osds.length - right.osds.length ||
        Number(left.osds.some(isResponsive)) - Number(right.osds.some(isResponsive)) ||
        Number(left.osds.some(isOnGatewayHost)) - Number(right.osds.some(isOnGatewayHost)),
    );
  return best?.osds ?? greedyCover(links, () => true);
}

function greedyCover(links: readonly Link[], isCandidate: (osd: OsdId) => boolean): OsdId[] {
  const neighbors = new Map<OsdId, Set<OsdId>>();
  const connect = (osd: OsdId, peer: OsdId): void => {
    if (isCandidate(osd)) neighbors.set(osd, (neighbors.get(osd) ?? new Set<OsdId>()).add(peer));
  };
  for (const { from, to } of links) {
    connect(to, from);
    connect(from, to);
  }
  const cover: OsdId[] = [];
  while (neighbors.size > 0) {
    const [osd, peers] = [...neighbors].reduce((most, next) =>
      next[1].size > most[1].size ? next : most,
    );
    if (peers.size === 0) break;
    cover.push(osd);
    neighbors.delete(osd);
    for (const peer of peers) neighbors.get(peer)?.delete(osd);
  }
  return cover;
}
