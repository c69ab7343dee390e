/** Maps the orchestrator's names to Kelp's. The ID of a volume or snapshot is its name in Kelp. */
import { hash } from "node:crypto";
import { isIPv4 } from "node:net";
import { SNAPSHOT_PREFIX } from "../../block/volume/record.ts";

const INITIATOR_PREFIX = "iqn.2026-12.internal.kelp.csi:";

/** With this many addresses and the longest name, a node ID stays within CSI's 256 bytes. */
export const MAX_NODE_ADDRESSES = 12;

const PLAIN_NAME = /^[a-z0-9][a-z0-9.-]{0,62}$/;

function digest(name: string): string {
  return hash("sha256", name).slice(0, 32);
}

export function isVolumeId(id: string): boolean {
  return PLAIN_NAME.test(id) && !id.startsWith(SNAPSHOT_PREFIX);
}

export function isSnapshotId(id: string): boolean {
  return PLAIN_NAME.test(id) && id.startsWith(SNAPSHOT_PREFIX);
}

/** The names that Kubernetes generates, pvc-UUID and snapshot-UUID, are kept. */
export function volumeIdOf(name: string): string {
  return isVolumeId(name) ? name : `volume-${digest(name)}`;
}

export function snapshotIdOf(name: string): string {
  return isSnapshotId(name) ? name : SNAPSHOT_PREFIX + digest(name);
}

function hostOf(nodeName: string): string {
  return PLAIN_NAME.test(nodeName) ? nodeName : `node-${digest(nodeName)}`;
}

/**
 * The block driver's node ID is the IQN with which the node logs in. The host's own IQN cannot
 * identify it for fencing: cloned machines share one, and a reinstallation changes it.
 */
export function formatBlockNodeId(nodeName: string): string {
  return INITIATOR_PREFIX + hostOf(nodeName);
}

export function isBlockNodeId(id: string): boolean {
  return id.startsWith(INITIATOR_PREFIX) && PLAIN_NAME.test(id.slice(INITIATOR_PREFIX.length));
}

/** The shared driver's node ID is HOST@ADDRESS,ADDRESS. Only HOST is needed to revoke access. */
export function formatSharedNodeId(nodeName: string, addresses: readonly string[]): string {
  return `${hostOf(nodeName)}@${addresses.join()}`;
}

export function parseSharedNodeId(id: string): { host: string; addresses: string[] } | undefined {
  const [host = "", list = ""] = id.split("@");
  const addresses = list.split(",");
  return PLAIN_NAME.test(host) && addresses.every(isIPv4) ? { host, addresses } : undefined;
}
