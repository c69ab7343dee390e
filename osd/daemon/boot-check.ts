/**
 * Connectivity check before an OSD boots: a handshake with both ports of each peer, and from each
 * peer back to both ports of this OSD. The controller keeps the OSD down while a check fails.
 */
import { isClusterError } from "../../cluster/base/error.ts";
import { findKeys } from "../../cluster/base/find-keys.ts";
import { type OsdId, type PeerName, peerName } from "../../cluster/base/ids.ts";
import { PROBE_TIMEOUT_MS } from "../../cluster/coordination/probe.ts";
import type { OsdInfo } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { ControllerMessage } from "../../cluster/message/controller.ts";
import { type FailedCheck, MAX_CHECKED_PEERS } from "../../cluster/message/osd-report.ts";
import type { Connectivity, Transport } from "../../cluster/net/transport.ts";

type Addresses = Pick<OsdInfo, "address" | "heartbeatAddress">;

export interface BootCheckOptions extends Addresses {
  readonly transport: Transport<ControllerMessage>;
  readonly connectivity: Connectivity;
}

/**
 * The other OSDs that are up. If there are too many, those in `preferred` come first, followed by an
 * evenly spaced sample. The sample depends on `self`, so that a mass boot spreads its checks.
 */
export function peersToCheck(
  { osds }: OsdMap,
  self: OsdId,
  preferred: readonly OsdId[],
): Map<OsdId, Addresses> {
  const peers = new Map<OsdId, Addresses>();
  const others = findKeys(osds, ({ up }, osd) => up && osd !== self);
  const stride = Math.max(1, Math.floor(others.length / MAX_CHECKED_PEERS));
  const sample = others.filter((_, index) => index % stride === self % stride);
  for (const osd of [...preferred, ...sample]) {
    const info = osds.get(osd);
    if (osd !== self && info?.up === true) peers.set(osd, info);
    if (peers.size === MAX_CHECKED_PEERS) break;
  }
  return peers;
}

/** Returns at most one failure per peer. */
export async function checkPeers(
  options: BootCheckOptions,
  peers: ReadonlyMap<OsdId, Addresses>,
): Promise<FailedCheck[]> {
  const checks = [...peers].map(([peer, addresses]) => checkPeer(options, peer, addresses));
  return (await Promise.all(checks)).filter((failed) => failed !== undefined);
}

export async function findUnreachablePort(
  connectivity: Connectivity,
  peer: PeerName,
  { address, heartbeatAddress }: Addresses,
): Promise<FailedCheck["port"] | undefined> {
  const [hasData, hasHeartbeat] = await Promise.all([
    connectivity.canConnect(peer, address, PROBE_TIMEOUT_MS),
    connectivity.canConnect(peer, heartbeatAddress, PROBE_TIMEOUT_MS),
  ]);
  if (!hasData) return "data";
  return hasHeartbeat ? undefined : "heartbeat";
}

async function checkPeer(
  { transport, connectivity, address, heartbeatAddress }: BootCheckOptions,
  peer: OsdId,
  addresses: Addresses,
): Promise<FailedCheck | undefined> {
  const name = peerName(`osd.${peer}`);
  const port = await findUnreachablePort(connectivity, name, addresses);
  if (port !== undefined) return { peer, direction: "outbound", port };
  transport.route(name, addresses.heartbeatAddress);
  try {
    const request = { message: { type: "connectBack", address, heartbeatAddress } } as const;
    const { message } = await transport.request(name, request, { timeoutMs: 2 * PROBE_TIMEOUT_MS });
    if (message.type === "connectedBack") {
      return message.failedPort && { peer, direction: "inbound", port: message.failedPort };
    }
  } catch (error) {
    if (!isClusterError(error)) throw error;
  }
  return { peer, direction: "outbound", port: "heartbeat" };
}
