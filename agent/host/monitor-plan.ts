/**
 * Decides what a host's agent does about the monitors. These functions perform no I/O:
 * monitor-reconciler.ts reads the facts and performs the actions of `planReconciliation`. For the
 * action "adoptEnsemble" it calls host-agent.ts, which performs the steps of `planAdoption`.
 *
 * Every agent saves the monitors' addresses for its next boot. An agent with the cluster key also
 * proposes changes to the ensemble. All such agents may propose the same change, and the version of
 * the configuration lets only one succeed.
 */
import { utf8 } from "../../cluster/base/bytes.ts";
import type { HostRecord, Hosts } from "../../cluster/coordination/host-store.ts";
import { readEnsembleConfig } from "../../cluster/zookeeper/client/ensemble-config.ts";
import { serverLineOf } from "../layout/daemons.ts";
import type { HostMembership, JoinedLayout } from "../layout/layout.ts";
import { type MonitorChange, planMonitors } from "./growth.ts";
import { relocateServers } from "./server-lines.ts";

/** The facts that the agent reads in every round. */
export interface ClusterView {
  /** The contents of /zookeeper/config. */
  readonly config: Uint8Array;
  readonly layout: Pick<JoinedLayout, "address" | "member">;
  /** Undefined on a host without the cluster key, which cannot read the host records. */
  readonly hosts: Hosts | undefined;
  /** The names of the hosts whose agent is up. */
  readonly running: ReadonlySet<string>;
}

export interface MonitorFacts extends ClusterView {
  /** The rack of each host. It is read only if `needsRacks`. */
  readonly rackOf: (host: string) => string | undefined;
  /** The monitor addresses that accept connections. They are probed only if `needsProbe`. */
  readonly listening: readonly string[];
}

/** The part of a host's layout that describes the monitors. */
export type Ensemble = Pick<HostMembership, "coordinator" | "serverLines">;

/** `version` is the version of the configuration on which the change is based. */
export type MonitorAction =
  | { readonly type: "adoptEnsemble"; readonly ensemble: Ensemble }
  | { readonly type: "reportAddressConflict"; readonly recordedAddress: string }
  | { readonly type: "moveServers"; readonly lines: readonly string[]; readonly version: number }
  | {
      readonly type: "changeMembership";
      readonly joiningLines: readonly string[];
      readonly leavingIds: readonly number[];
      readonly version: number;
    };

export type AdoptionStep =
  "removeController" | "deleteMonitorStore" | "stopMonitor" | "saveEnsemble";

/** Racks only rank the candidates, so the cluster map is needed only if a monitor must join. */
export function needsRacks(view: ClusterView): boolean {
  return planMembership(view).joining.length > 0;
}

/**
 * Without the host records, the server lines may still have the addresses from before a move. The
 * agent then adopts a new connect string only if one of its monitors listens.
 */
export function needsProbe(view: ClusterView): boolean {
  if (view.hosts !== undefined) return false;
  return listMonitorAddresses(view).join(",") !== view.layout.member.coordinator;
}

/** Returns the client addresses of the ensemble's current members. */
export function listMonitorAddresses(view: ClusterView): string[] {
  const { lines } = readServerLines(view);
  const { servers } = readEnsembleConfig(utf8(lines.join("\n")));
  return servers.flatMap(({ address }) => address ?? []);
}

/** Returns the actions of one round, in the order in which they must be performed. */
export function planReconciliation(facts: MonitorFacts): MonitorAction[] {
  if (needsProbe(facts) && facts.listening.length === 0) return [];

  const { joining, leaving } = planMembership(facts, facts.rackOf);
  const ensemble = describeEnsemble(facts, joining);
  const actions: MonitorAction[] = [{ type: "adoptEnsemble", ensemble }];

  const { address, member } = facts.layout;
  const record = facts.hosts?.get(member.name);
  if (record?.id === member.id && record.address !== address) {
    actions.push({ type: "reportAddressConflict", recordedAddress: record.address });
    return actions;
  }

  const { version } = readEnsembleConfig(facts.config);
  const { moved } = readServerLines(facts);
  if (moved.length > 0) actions.push({ type: "moveServers", lines: moved, version });
  if (joining.length > 0 || leaving.length > 0) {
    const joiningLines = joining.map(serverLineOfHost);
    actions.push({ type: "changeMembership", joiningLines, leavingIds: leaving, version });
  }
  return actions;
}

/** Returns the steps that take this host from the ensemble in its layout to the wanted one. */
export function planAdoption(saved: Ensemble, wanted: Ensemble): AdoptionStep[] {
  // A configuration without client addresses must not replace a connect string that works.
  if (wanted.coordinator === "") return [];
  const hasSameLines = wanted.serverLines?.join() === saved.serverLines?.join();
  if (hasSameLines && wanted.coordinator === saved.coordinator) return [];

  const hasMonitor = saved.serverLines !== undefined;
  const wantsMonitor = wanted.serverLines !== undefined;
  if (hasMonitor && wantsMonitor) return ["saveEnsemble"];
  if (hasMonitor) return ["stopMonitor", "saveEnsemble"];
  // A new monitor needs the ports of the standby controller, and starts with an empty store.
  if (wantsMonitor) return ["removeController", "deleteMonitorStore", "saveEnsemble"];
  // The store of a monitor that this host ran earlier may still exist.
  return ["deleteMonitorStore", "saveEnsemble"];
}

function planMembership(view: ClusterView, rackOf?: MonitorFacts["rackOf"]): MonitorChange {
  return planMonitors(view.hosts ?? new Map(), view.running, listMemberIds(view), rackOf);
}

/** A host runs a monitor if it is a member of the ensemble, or is about to join it. */
function describeEnsemble(view: ClusterView, joining: readonly HostRecord[]): Ensemble {
  const ownId = view.layout.member.id;
  const coordinator = listMonitorAddresses(view).join(",");
  const { lines } = readServerLines(view);
  const candidate = joining.find(({ id }) => id === ownId);
  if (candidate) return { coordinator, serverLines: [...lines, serverLineOfHost(candidate)] };
  if (listMemberIds(view).includes(ownId)) return { coordinator, serverLines: lines };
  return { coordinator, serverLines: undefined };
}

/** This host's own address comes first, so that it takes precedence over the one in its record. */
function readServerLines({ config, layout, hosts }: ClusterView) {
  if (hosts === undefined) return relocateServers(config, []);
  const own = { id: layout.member.id, address: layout.address };
  return relocateServers(config, [own, ...hosts.values()]);
}

function listMemberIds({ config }: ClusterView): number[] {
  return readEnsembleConfig(config).servers.map(({ id }) => id);
}

function serverLineOfHost({ id, address }: HostRecord): string {
  return serverLineOf(`mon.${id}`, address);
}
