/**
 * Selects an OSD's heartbeat peers.
 *
 * An OSD pings the OSDs that it shares PGs with. In addition, hosts form a ring in which the i-th
 * OSD of a host is pinged by the i-th OSD (modulo host size) of each of the next few hosts. Every
 * OSD is therefore monitored from several hosts, even if it has no PGs.
 */
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";

/** Number of other hosts that ping each OSD, if the cluster has that many. */
export const PINGING_HOSTS = 5;
/** Number of OSDs on the same host that ping each OSD. */
export const SAME_HOST_PEERS = 2;
/** Maximum PG peers to ping. A large cluster gives each OSD hundreds of them. */
export const MAX_PG_PEERS = 64;

export function heartbeatPeers(map: OsdMap, self: OsdId, pgPeers: ReadonlySet<OsdId>): OsdId[] {
  const byHost = groupUpOsdsByHost(map, self);
  const hosts = [...byHost.keys()].sort();
  const ownHost = map.osds.get(self)?.host ?? "";
  const sameHost = byHost.get(ownHost) ?? [];
  const ownIndex = sameHost.indexOf(self);
  const peers = new Set<OsdId>();
  for (let distance = 1; distance <= Math.min(PINGING_HOSTS, hosts.length - 1); distance++) {
    const host = hosts[(hosts.indexOf(ownHost) - distance + hosts.length) % hosts.length] ?? "";
    for (const [index, id] of (byHost.get(host) ?? []).entries()) {
      if (index % sameHost.length === ownIndex) peers.add(id);
    }
  }
  for (let step = 1; step <= Math.min(SAME_HOST_PEERS, sameHost.length - 1); step++) {
    peers.add(sameHost[(ownIndex + step) % sameHost.length] as OsdId);
  }
  const shared = [...pgPeers].filter((id) => id !== self && map.osds.get(id)?.up === true);
  for (const id of shared.slice(0, MAX_PG_PEERS)) peers.add(id);
  return [...peers].sort((left, right) => left - right);
}

/** Groups the OSDs that are up by host. Always includes `self`. */
function groupUpOsdsByHost({ osds }: OsdMap, self: OsdId): Map<string, OsdId[]> {
  const byHost = new Map<string, OsdId[]>();
  for (const [id, { up, host }] of osds) {
    if (!up && id !== self) continue;
    byHost.set(host, [...(byHost.get(host) ?? []), id]);
  }
  for (const ids of byHost.values()) ids.sort((left, right) => left - right);
  return byHost;
}
