/** How the monitors follow the number of hosts. */

import { formatQuantity } from "../../cluster/base/format.ts";
import {
  type HostRecord,
  type Hosts,
  MONITOR_COUNT,
} from "../../cluster/coordination/host-store.ts";

export interface MonitorChange {
  readonly joining: readonly HostRecord[];
  /** Server IDs. */
  readonly leaving: readonly number[];
}

/**
 * Decides the next membership change. Two voters tolerate no failure and have twice the chance of
 * one, so a single monitor stays alone until two more can join together. `running` names the hosts
 * whose agent is up. Members added by hand are left alone. Racks without a monitor are preferred.
 */
export function planMonitors(
  hosts: Hosts,
  running: Pick<ReadonlySet<string>, "has">,
  members: readonly number[],
  rackOf: (host: string) => string | undefined = () => undefined,
): MonitorChange {
  const records = [...hosts.values()];
  const leaving = members.filter((id) =>
    records.some((host) => (host.id === id && host.isLeaving) || host.replacedIds?.includes(id)),
  );
  const stayingCount = members.length - leaving.length;
  const staying = [...hosts].filter(([, { id, isLeaving }]) => members.includes(id) && !isLeaving);
  const usedRacks = new Set([undefined, ...staying.map(([name]) => rackOf(name))]);
  const [preferred, others]: [HostRecord[], HostRecord[]] = [[], []];
  for (const [name, host] of [...hosts].sort(([, left], [, right]) => left.id - right.id)) {
    const isEligible = running.has(name) && host.roles.includes("monitor") && !host.isLeaving;
    if (!isEligible || members.includes(host.id)) continue;
    (usedRacks.has(rackOf(name)) ? others : preferred).push(host);
    usedRacks.add(rackOf(name));
  }
  const candidates = [...preferred, ...others];
  const target = stayingCount + candidates.length >= MONITOR_COUNT ? MONITOR_COUNT : 1;
  const joining = candidates.slice(0, Math.max(0, target - stayingCount));
  return { joining, leaving: stayingCount + joining.length > 0 ? leaving : [] };
}

/** The details of TOO_FEW_HOSTS. A single server is complete with one monitor. */
export function describeShortfall(hosts: Hosts, monitors: number): string[] {
  if (hosts.size <= 1 || monitors >= MONITOR_COUNT) return [];
  const missing =
    MONITOR_COUNT - [...hosts.values()].filter(({ roles }) => roles.includes("monitor")).length;
  const advice =
    missing > 0
      ? `join ${formatQuantity(missing, "more host")} with the monitor role`
      : "more are added once the other hosts are ready";
  return [`the cluster has ${formatQuantity(monitors, "monitor")}; ${advice}`];
}
