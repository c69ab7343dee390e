/** The iptables rules that make a gray failure of one OSD. */
import { present } from "../../cluster/base/assert.ts";
import { osdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { parseAddress } from "../../cluster/net/tcp.ts";
import type { FirewallFault } from "./fault.ts";

const FIRST_GROUP_ID = 60_000;
const REJECT = "REJECT --reject-with tcp-reset";

/** Each OSD runs under its own group ID, so that a rule can match its outbound packets alone. */
export function groupIdOf(osd: number): number {
  return FIRST_GROUP_ID + osd;
}

export function firewallRules({ kind, osd }: FirewallFault, { osds }: OsdMap): string[] {
  const { address, heartbeatAddress } = present(osds.get(osdId(osd)), `osd.${osd}`);
  const peers = [...osds].flatMap(([id, info]) =>
    id === osd || info.address === "" ? [] : [info.address],
  );
  const outbound = `OUTPUT -m owner --gid-owner ${groupIdOf(osd)}`;
  switch (kind) {
    case "drop inbound data":
      return rules("INPUT", [address], "DROP");
    case "drop inbound heartbeats":
      return rules("INPUT", [heartbeatAddress], "DROP");
    case "drop both inbound ports":
      return rules("INPUT", [address, heartbeatAddress], "DROP");
    case "drop outbound data":
      return rules(outbound, peers, "DROP");
    case "drop data to one peer":
      return rules(outbound, peers.slice(0, 1), "DROP");
    case "reject inbound data":
      return rules("INPUT", [address], REJECT);
    case "reject both inbound ports":
      return rules("INPUT", [address, heartbeatAddress], REJECT);
  }
}

function rules(chain: string, destinations: readonly string[], target: string): string[] {
  return destinations
    .map((address) => parseAddress(address))
    .map(({ host, port }) => `${chain} -p tcp -d ${host} --dport ${port} -j ${target}`);
}
