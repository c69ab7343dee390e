/**
 * A budget of memory for a whole cluster on one machine. Monitors, gateways and `kelp up` itself take what they need; what is left
 * is the OSDs', who can do with less or put more to use.
 */
import { OSD_MEMORY_MIN } from "../../osd/daemon/osd-memory.ts";

const MIB = 1 << 20;
/** Measured while clients write with all their might. */
const MONITOR_BYTES = 64 * MIB;
const GATEWAY_BYTES = 160 * MIB;
const AGENT_BYTES = 64 * MIB;

export interface DaemonCounts {
  readonly monitors: number;
  readonly gateways: number;
  readonly osds: readonly unknown[];
}

/** The least with which it works. */
export function leastMemory(counts: DaemonCounts): number {
  return othersOf(counts) + counts.osds.length * OSD_MEMORY_MIN;
}

/** For each OSD, and never less than it needs. */
export function osdMemory(budgetBytes: number, counts: DaemonCounts): number {
  const share = Math.floor((budgetBytes - othersOf(counts)) / Math.max(1, counts.osds.length));
  return Math.max(OSD_MEMORY_MIN, share);
}

function othersOf({ monitors, gateways }: DaemonCounts): number {
  return AGENT_BYTES + monitors * MONITOR_BYTES + gateways * GATEWAY_BYTES;
}
