/** The rows of `kelp watch` and the tiles of the dashboard: OSDs, or hosts if there are many. */
import { formatCount } from "../../cluster/base/format.ts";
import type { OsdDfRow } from "../../cluster/message/query.ts";
import { type ClusterState, formatCountdown, type Statement } from "./recovery.ts";

/** The number of groups that fit on the smallest supported screens. */
export const MIN_GROUPS = 8;

export interface OsdGroup {
  readonly name: string;
  readonly osds: readonly OsdDfRow[];
  readonly state: Statement;
  readonly dataBytes: number;
  readonly pgCount: number;
  /** The usage of the fullest disk. Undefined if no running OSD has reported it. */
  readonly utilization: number | undefined;
  /** The PGs that the group has yet to receive, by the name of the sending group. */
  readonly incoming: Map<string, { pgs: number; isActive: boolean }>;
}

/**
 * Returns a group for each OSD, or for each host if there are more than `maxCount` OSDs. `shareOf`
 * gives the length of a group's bar, from 0 to 1.
 */
export function groupOsds(cluster: ClusterState, maxCount = MIN_GROUPS) {
  const isByHost = cluster.osds.length > maxCount;
  const groups = isByHost
    ? selectHosts(cluster, maxCount).map(([host, osds]) =>
        createGroup(host, osds, describeHost(osds)),
      )
    : cluster.osds.map((row) => createOsdGroup(row, cluster));
  const byOsd = new Map(groups.flatMap((group) => group.osds.map(({ osd }) => [osd, group])));
  for (const { from, to, pgs, activePgs } of cluster.flows) {
    const source = byOsd.get(from);
    const target = byOsd.get(to);
    if (source === undefined || target === undefined) continue;
    const sum = target.incoming.get(source.name) ?? { pgs: 0, isActive: false };
    target.incoming.set(source.name, {
      pgs: sum.pgs + pgs,
      isActive: sum.isActive || activePgs > 0,
    });
  }
  // Bars show stored bytes, because all OSDs that share a disk have the same utilization. The group
  // of merged hosts shows their average.
  const bytesPerHost = ({ dataBytes, osds }: OsdGroup) =>
    dataBytes / new Set(osds.map(({ host }) => host)).size;
  const most = Math.max(1, ...groups.map(bytesPerHost));
  return { isByHost, groups, shareOf: (group: OsdGroup) => bytesPerHost(group) / most };
}

export function createOsdGroup(row: OsdDfRow, cluster: ClusterState): OsdGroup {
  return createGroup(`osd.${row.osd}`, [row], describeOsd(row, cluster));
}

function createGroup(name: string, osds: readonly OsdDfRow[], state: Statement): OsdGroup {
  const usages = osds.flatMap((row) => (row.isUp && row.isHeard ? [row.utilization] : []));
  return {
    name,
    osds,
    state,
    dataBytes: osds.reduce((sum, { dataBytes }) => sum + dataBytes, 0),
    pgCount: osds.reduce((sum, { pgCount }) => sum + pgCount, 0),
    utilization: usages.length === 0 ? undefined : Math.max(...usages),
    incoming: new Map(),
  };
}

/** If not all hosts fit, those with failed or receiving OSDs are kept, and the rest are merged. */
function selectHosts({ osds, flows }: ClusterState, maxCount: number): [string, OsdDfRow[]][] {
  const byHost = new Map<string, OsdDfRow[]>(osds.map(({ host }) => [host, []]));
  for (const row of osds) byHost.get(row.host)?.push(row);
  const { compare } = new Intl.Collator("en", { numeric: true });
  const hosts = [...byHost].sort(([left], [right]) => compare(left, right));
  if (hosts.length <= maxCount) return hosts;
  const targets = new Set(flows.map(({ to }) => to));
  // In order: an OSD that is down but still in, one that is down or out, and one that receives
  // data.
  const priorities: ((row: OsdDfRow) => boolean)[] = [
    ({ isUp, reweight }) => !isUp && reweight > 0,
    ({ isUp, reweight }) => !isUp || reweight === 0,
    ({ osd }) => targets.has(osd),
  ];
  const notable = priorities.flatMap((matches) => hosts.filter(([, rows]) => rows.some(matches)));
  const ranked = [...new Set([...notable, ...hosts])];
  const kept = ranked.slice(0, maxCount - 1);
  const rest = ranked.slice(maxCount - 1);
  return [
    ...hosts.filter((host) => kept.includes(host)),
    [`${formatCount(rest.length)} others`, rest.flatMap(([, rows]) => rows)],
  ];
}

function describeOsd(row: OsdDfRow, { activity }: ClusterState): Statement {
  const { isUp, reweight, crushWeight, pgCount } = row;
  if (!isUp) {
    if (reweight === 0) return { text: "down, out", tone: "bad" };
    const due = activity.markOuts.find(({ osd, obstacle }) => osd === row.osd && !obstacle);
    return { text: due ? `out in ${formatCountdown(due.dueInMs)}` : "down", tone: "bad" };
  }
  if (reweight > 0 && crushWeight > 0) return { text: "up", tone: "good" };
  if (reweight === 0) return { text: "up, out", tone: "warning" };
  return pgCount > 0 ? { text: "draining", tone: "moving" } : { text: "drained", tone: "warning" };
}

function describeHost(osds: readonly OsdDfRow[]): Statement {
  const upCount = osds.filter(({ isUp }) => isUp).length;
  const outCount = osds.filter(({ reweight }) => reweight === 0).length;
  if (upCount < osds.length) return { text: `${upCount}/${osds.length} up`, tone: "bad" };
  if (outCount > 0) return { text: `${outCount}/${osds.length} out`, tone: "warning" };
  return { text: `${upCount} up`, tone: "good" };
}
