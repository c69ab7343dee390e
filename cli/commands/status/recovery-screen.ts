/** Renders the OSD table and the state of recovery. */
import { groupOsds, type OsdGroup } from "../../../admin/view/osd-groups.ts";
import {
  type ClusterState,
  describeRecovery,
  type Statement,
} from "../../../admin/view/recovery.ts";
import {
  formatBar,
  formatBytes,
  formatQuantity,
  sanitize,
  truncate,
} from "../../../cluster/base/format.ts";
import type { IoRates } from "../../../cluster/message/query.ts";
import {
  type Cell,
  type ItemColumn,
  numberColumn,
  tabulate,
  textColumn,
} from "../../output/table.ts";
import { type Paint, wrapText } from "../../output/text.ts";

const PROGRESS_BAR_WIDTH = 40;
const DATA_BAR_WIDTH = 10;
/** The width of the table without the host names and the data bars. */
const FIXED_WIDTH = 64;
const MAX_HOST_WIDTH = 12;
/** The terminal width from which the table includes each row's throughput. */
const WIDE_COLUMNS = 110;

export function formatRecovery(cluster: ClusterState, width: number, paint: Paint): string[] {
  const { notices, headline, bar, details } = describeRecovery(cluster);
  const wrap = ({ text, tone }: Statement) =>
    wrapText(sanitize(text), width).map((line) => paint(tone, line));
  const lines = [...notices, headline].flatMap(wrap);
  if (bar !== undefined) {
    const cells = formatBar(Math.floor(bar.fraction * PROGRESS_BAR_WIDTH), PROGRESS_BAR_WIDTH);
    lines.push(`${paint("moving", cells)} ${Math.floor(bar.fraction * 100)}%, ${bar.timeLeft}`);
  }
  return [...lines, ...details.flatMap((text) => wrapText(sanitize(text), width))];
}

/** Returns a header and at most `maxRows` rows. Minimum widths keep the columns from shifting. */
export function formatOsdTable(
  cluster: ClusterState,
  maxRows: number,
  width: number,
  paint: Paint,
): string[] {
  const { isByHost, groups, shareOf } = groupOsds(cluster, maxRows);
  const hostOf = ({ name, osds }: OsdGroup) => shortenHost(isByHost ? name : (osds[0]?.host ?? ""));
  const hostWidth = Math.max(...groups.map((group) => hostOf(group).length));
  const barWidth = Math.max(1, Math.min(DATA_BAR_WIDTH, width - FIXED_WIDTH - hostWidth));
  const formatData = (group: OsdGroup): string => {
    const bar = formatBar(Math.round(shareOf(group) * barWidth), barWidth);
    const size = group.osds.some(({ isUp }) => isUp) ? formatBytes(group.dataBytes) : "-";
    return `${bar} ${size.padStart("1.2 MiB".length)}`;
  };
  const columns: (ItemColumn<OsdGroup> | false)[] = [
    !isByHost && numberColumn("OSD", ({ osds }) => `${osds[0]?.osd}`),
    textColumn("HOST", hostOf),
    textColumn(
      "STATE",
      ({ state }) => ({ text: state.text, style: state.tone }),
      "out in 20s".length,
    ),
    textColumn("DATA", formatData),
    numberColumn("PGS", ({ pgCount }) => pgCount),
    numberColumn("DISK", ({ utilization }) =>
      utilization === undefined ? "-" : `${Math.round(utilization * 100)}%`,
    ),
    width >= WIDE_COLUMNS && rateColumn("CLIENT", (rates) => rates.readBytes + rates.writtenBytes),
    width >= WIDE_COLUMNS && rateColumn("RECOVERY", (rates) => rates.recoveredBytes),
    textColumn("RECEIVING", (group) => formatIncoming(group, isByHost)),
  ];
  return tabulate(
    groups,
    { paint },
    columns.filter((column) => column !== false),
  );
}

/** Keeps the end of the name without its domain, which is where hosts usually differ. */
function shortenHost(host: string): string {
  const [name = ""] = host.length > MAX_HOST_WIDTH ? host.split(/\.[a-z]/) : [host];
  return name.length > MAX_HOST_WIDTH ? `~${name.slice(1 - MAX_HOST_WIDTH)}` : name;
}

function rateColumn(title: string, bytesOf: (rates: IoRates) => number): ItemColumn<OsdGroup> {
  const format = ({ osds }: OsdGroup): string => {
    const bytes = osds.reduce((sum, { isUp, rates }) => sum + (isUp ? bytesOf(rates) : 0), 0);
    return bytes < 1 ? "-" : `${formatBytes(bytes)}/s`;
  };
  return numberColumn(title, format, "1.2 MiB/s".length);
}

function formatIncoming({ incoming }: OsdGroup, isByHost: boolean): Cell {
  if (incoming.size === 0) return "";
  const flows = [...incoming.values()];
  const pgCount = flows.reduce((sum, { pgs }) => sum + pgs, 0);
  const names = [...incoming.keys()].sort().join().replaceAll(",osd.", ",");
  const many = isByHost ? truncate(names, MAX_HOST_WIDTH) : `${incoming.size} OSDs`;
  return {
    text: `${formatQuantity(pgCount, "PG")} <- ${names.length > MAX_HOST_WIDTH ? many : names}`,
    style: flows.some(({ isActive }) => isActive) ? "moving" : "faint",
  };
}
