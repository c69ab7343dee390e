/** Chooses the hosts that run a monitor as the cluster grows and shrinks. */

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
 * Decides the next membership change. `members` has the IDs of the current monitors, which equal
 * their hosts' IDs, and `running` names the hosts whose agent is up.
 *
 * Two voters tolerate no failure, and are twice as likely to have one as a single voter. A single
 * monitor therefore stays alone until two more can join together. A monitor leaves only if its host
 * is being removed or was replaced, so members that were added by hand are left alone. Racks
 * without a monitor are preferred.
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
  const candidates = rankCandidates(hosts, running, members, rackOf);
  const target = stayingCount + candidates.length >= MONITOR_COUNT ? MONITOR_COUNT : 1;
  const joining = candidates.slice(0, Math.max(0, target - stayingCount));
  // The last monitor stays until another one can replace it.
  if (stayingCount + joining.length === 0) return { joining, leaving: [] };
  return { joining, leaving };
}

/** Returns the hosts that could get a monitor: one per rack without a monitor, and then the rest. */
function rankCandidates(
  hosts: Hosts,
  running: Pick<ReadonlySet<string>, "has">,
  members: readonly number[],
  rackOf: (host: string) => string | undefined,
): HostRecord[] {
  const staying = [...hosts].filter(([, { id, isLeaving }]) => members.includes(id) && !isLeaving);
  const usedRacks = new Set(staying.map(([name]) => rackOf(name)));
  const preferred: HostRecord[] = [];
  const others: HostRecord[] = [];
  const byId = [...hosts].sort(([, left], [, right]) => left.id - right.id);
  for (const [name, host] of byId) {
    const isEligible = running.has(name) && host.roles.includes("monitor") && !host.isLeaving;
    if (!isEligible || members.includes(host.id)) continue;
    const rack = rackOf(name);
    if (rack === undefined || usedRacks.has(rack)) others.push(host);
    else preferred.push(host);
    usedRacks.add(rack);
  }
  return [...preferred, ...others];
}

/**
 * Returns the details of the alert TOO_FEW_HOSTS, or none if there are enough monitors. A cluster
 * of one host needs only one monitor.
 */
export function describeShortfall(hosts: Hosts, monitors: number): string[] {
  if (hosts.size <= 1 || monitors >= MONITOR_COUNT) return [];
  const eligible = [...hosts.values()].filter(({ roles }) => roles.includes("monitor"));
  const missing = MONITOR_COUNT - eligible.length;
  const advice =
    missing > 0
      ? `join ${formatQuantity(missing, "more host")} with the monitor role`
      : "more are added once the other hosts are ready";
  return [`the cluster has ${formatQuantity(monitors, "monitor")}; ${advice}`];
}
