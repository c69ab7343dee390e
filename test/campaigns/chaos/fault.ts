/** The faults of a chaos run. Daemons are named as in `kelp up`: mon.1, osd.0, gateway.2. */

import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { parseAddress } from "../../../cluster/net/address.ts";

/** Stands for the monitor that runs the active controller when the fault is injected. */
export const CONTROLLER = "the controller";
/** Stands for the NFS server that is active when the fault is injected. */
export const NFS_SERVER = "the NFS server";

/** Gray failures of one OSD, made with firewall rules on its host. */
export const FIREWALL_FAULTS = [
  "drop inbound data",
  "drop inbound heartbeats",
  "drop both inbound ports",
  "drop outbound data",
  "drop data to one peer",
  "reject inbound data",
  "reject both inbound ports",
] as const;

export interface FirewallFault {
  readonly type: "firewall";
  readonly kind: (typeof FIREWALL_FAULTS)[number];
  readonly osd: number;
  readonly forMs: number;
}

export type Fault =
  | FirewallFault
  /** SIGKILL. The supervisor restarts the daemon. */
  | { readonly type: "kill"; readonly daemon: string }
  /** Kills all daemons at once. */
  | { readonly type: "killAll" }
  /** SIGSTOP, followed by SIGCONT after `forMs`. */
  | { readonly type: "stop"; readonly daemon: string; readonly forMs: number }
  | { readonly type: "fillDisk"; readonly osd: number; readonly forMs: number }
  /** Stops the OSD, corrupts one byte of its largest LevelDB table, and restarts it. */
  | { readonly type: "corruptStore"; readonly osd: number }
  /**
   * A rolling restart with SIGTERM. It waits for each daemon to return, and for ok-to-stop before
   * each OSD.
   */
  | { readonly type: "restartAll" }
  /** Raises the pg_num of every pool. The PGs split and move during the following faults. */
  | { readonly type: "splitPgs" }
  | { readonly type: "addOsd" }
  | { readonly type: "removeOsd"; readonly osd: number }
  /** Disconnects a host from the network. Its daemons keep running. */
  | { readonly type: "cutOff"; readonly host: number; readonly forMs: number }
  /** Drops the packets from one host to another, in that direction only. */
  | {
      readonly type: "loseOneWay";
      readonly from: number;
      readonly to: number;
      readonly forMs: number;
    };

const FIXED_KINDS = {
  killAll: "kill -9 everything",
  fillDisk: "full disk",
  corruptStore: "corrupted copies",
  restartAll: "rolling restart",
  splitPgs: "split PGs",
  addOsd: "add an OSD",
  removeOsd: "remove an OSD",
  cutOff: "cut off a host",
  loseOneWay: "one-way loss",
};

/** The name by which faults are grouped in the report and selected with `--faults`. */
export function kindOfFault(fault: Fault): string {
  if (fault.type === "kill") return `kill -9 ${nounOf(fault.daemon)}`;
  if (fault.type === "stop") return `stop ${nounOf(fault.daemon)}`;
  return fault.type === "firewall" ? fault.kind : FIXED_KINDS[fault.type];
}

export function isGrayKind(kind: string): boolean {
  return kind === "one-way loss" || FIREWALL_FAULTS.some((each) => each === kind);
}

export function describeFault(fault: Fault): string {
  const time = "forMs" in fault ? ` for ${(fault.forMs / 1_000).toFixed(1)} s` : "";
  switch (fault.type) {
    case "kill":
      return `kill -9 ${fault.daemon}`;
    case "killAll":
    case "restartAll":
    case "splitPgs":
    case "addOsd":
      return kindOfFault(fault);
    case "stop":
      return `stop ${fault.daemon}${time}`;
    case "fillDisk":
      return `fill the disk of osd.${fault.osd}${time}`;
    case "corruptStore":
      return `corrupt a table on osd.${fault.osd}`;
    case "removeOsd":
      return `remove osd.${fault.osd}`;
    case "cutOff":
      return `cut off host h${fault.host}${time}`;
    case "firewall":
      return `osd.${fault.osd}: ${fault.kind}${time}`;
    case "loseOneWay":
      return `drop packets from h${fault.from} to h${fault.to}${time}`;
  }
}

function nounOf(daemon: string): string {
  if (daemon === CONTROLLER || daemon === NFS_SERVER) return daemon;
  if (daemon.startsWith("osd")) return "an OSD";
  if (daemon.startsWith("nbd")) return "a block server";
  return daemon.startsWith("mon") ? "a monitor" : "a gateway";
}

const FIRST_GROUP_ID = 60_000;
const REJECT = "REJECT --reject-with tcp-reset";

/** Each OSD runs under its own group ID, so that a rule can match its outbound packets alone. */
export function groupIdOf(osd: number): number {
  return FIRST_GROUP_ID + osd;
}

export function firewallRules({ kind, osd }: FirewallFault, { osds }: OsdMap): string[] {
  const { address, heartbeatAddress } = assertDefined(osds.get(osdId(osd)), `osd.${osd}`);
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
