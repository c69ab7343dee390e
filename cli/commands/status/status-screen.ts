/** Renders the screens of `kelp status` and `kelp watch`. */
import type { NfsServerEntry } from "../../../admin/view/file-system-schemas.ts";
import { countDegraded } from "../../../admin/view/fragments.ts";
import type { Incident } from "../../../admin/view/incidents.ts";
import { MIN_GROUPS } from "../../../admin/view/osd-groups.ts";
import { describePlanProgress } from "../../../admin/view/plan-progress.ts";
import { describeRebuildLimit } from "../../../admin/view/rebuild-limit.ts";
import { type ClusterState, describeLoad } from "../../../admin/view/recovery.ts";
import {
  formatBytes,
  formatCount,
  formatDuration,
  formatPercent,
  formatQuantity,
  formatTime,
  sanitize,
  truncate,
} from "../../../cluster/base/format.ts";
import type {
  ClusterEvent,
  EventLevel,
  NumberedEvent,
} from "../../../cluster/coordination/cluster-log.ts";
import type { PlanProgress } from "../../../cluster/coordination/plan-progress.ts";
import { formatProfile } from "../../../cluster/erasure/profile.ts";
import { countPgKinds, type PgKind, type PgKinds } from "../../../cluster/map/pg-state.ts";
import { describeTolerance } from "../../../cluster/map/tolerance.ts";
import type { ClusterStatus } from "../../../cluster/message/query.ts";
import { HEALTH_CHECK_PREFIX } from "../../../controller/health/health-codes.ts";
import { type Cell, type TableOptions, tabulate, textColumn } from "../../output/table.ts";
import { type Paint, plain, type Style, wrapText } from "../../output/text.ts";
import { HEALTH_STYLE, summarizeIncidents } from "./health.ts";
import { formatOsdTable, formatRecovery } from "./recovery-screen.ts";

const LEVEL_STYLE: Readonly<Record<EventLevel, Style>> = {
  info: "faint",
  warn: "warning",
  error: "bad",
};

/** Formats cluster log events without a header row, so that --follow can append more. */
export function formatLog(events: readonly NumberedEvent[], options: TableOptions = {}): string[] {
  return tabulate(events, { ...options, omitHeader: true }, [
    textColumn("TIME (UTC)", (event) => formatTime(event.wallMs)),
    textColumn("LEVEL", ({ level }) => ({ text: level, style: LEVEL_STYLE[level] })),
    textColumn("MESSAGE", (event) => event.text),
  ]);
}

export interface Snapshot extends ClusterState {
  readonly incidents: readonly Incident[];
  /** Oldest first. */
  readonly events: readonly ClusterEvent[];
  /** The URLs of the running block servers. */
  readonly nbdServers?: readonly string[];
  readonly iscsiPortals?: readonly string[];
  readonly nfsServers?: readonly NfsServerEntry[];
  readonly conversion?: PlanProgress | undefined;
  readonly rackTolerance?: readonly string[];
  readonly rebuildLimitBytes?: number | undefined;
  readonly spaceLimit?: string | undefined;
}

export interface ScreenOptions {
  readonly paint?: Paint;
  readonly columns?: number | undefined;
  /** Right-aligned on the first line. */
  readonly topRight?: Cell;
}

type Field = readonly [name: string, lines: readonly string[]];

const NAME_WIDTH = 10;
const MAX_BAR_WIDTH = 70;
const MAX_KINDS_PER_LINE = 4;
const MAX_INCIDENT_LINES = 8;
const MAX_PLAN_LINES = 3;
const MAX_STATUS_OSDS = 24;
/** The lines of `kelp watch` that a long OSD table must leave for everything else. */
const WATCH_OTHER_LINES = 18;
/** The usual height of the recovery section. Padding it keeps the lines below in place. */
const RECOVERY_LINES = 3;

export function formatStatus(snapshot: Snapshot, options: ScreenOptions = {}): string[] {
  const { status, nbdServers = [], iscsiPortals = [], nfsServers = [] } = snapshot;
  const { paint = plain, columns = 80 } = options;
  const width = columns - NAME_WIDTH;
  const incidents = summarizeIncidents(snapshot.incidents, MAX_INCIDENT_LINES, columns - 2, paint);
  const { usable } = status;
  const hint = snapshot.spaceLimit ? " (see kelp plan)" : "";
  const free = usable ? [`${formatBytes(usable.bytes)} usable${hint}`] : [];
  if (snapshot.spaceLimit) free.push(...wrapText(sanitize(snapshot.spaceLimit), width));
  if (snapshot.rebuildLimitBytes !== undefined)
    free.push(describeRebuildLimit(snapshot.rebuildLimitBytes, status.storedBytes));
  return [
    formatTitle(status, "", options),
    ...incidents.map((line) => `  ${line}\n`),
    ...formatSections([
      ["monitors", [formatMonitors(status)]],
      ["osds", [formatOsds(status, paint)]],
      ["nbd", formatServers(nbdServers, width)],
      ["iscsi", formatServers(iscsiPortals, width)],
      ["nfs", formatServers(nfsServers.map(describeNfsServer), width)],
      ["free", free],
      ...listDataFields(snapshot, columns, paint),
      ["recovery", status.pgCount > 0 ? formatRecovery(snapshot, width, paint) : []],
    ]),
    "\n",
    ...formatOsdTable(snapshot, MAX_STATUS_OSDS, columns, paint),
    "\n",
    ...formatEvents(snapshot, columns, paint),
  ];
}

/**
 * Returns exactly `rows` lines. The parts that change their height come last, and incidents and
 * events get the lines that remain.
 */
export function formatWatch(
  snapshot: Snapshot,
  footer: string,
  options: ScreenOptions & { readonly rows: number },
): string[] {
  const { status } = snapshot;
  const { paint = plain, columns = 80, rows } = options;
  const { count, up, in: inCount } = status.osds;
  const recovery = formatRecovery(snapshot, columns, paint);
  const lines = [
    formatTitle(status, `  ${formatQuantity(count, "OSD")}: ${up} up, ${inCount} in`, options),
    ...formatSections(listDataFields(snapshot, columns, paint)),
    "",
    ...formatOsdTable(snapshot, Math.max(MIN_GROUPS, rows - WATCH_OTHER_LINES), columns, paint),
    "",
    ...fitLines(recovery, Math.max(RECOVERY_LINES, recovery.length)),
  ];
  const countSpare = () => Math.max(0, rows - 1 - lines.length);
  if (countSpare() === 0) return [...fitLines(lines.filter(Boolean), rows - 1), footer];
  if (countSpare() > 2) lines.push("");
  lines.push(...summarizeIncidents(snapshot.incidents, countSpare(), columns, paint));
  if (countSpare() > 0) lines.push(...formatEvents(snapshot, columns, paint).slice(-countSpare()));
  return [...fitLines(lines, rows - 1), footer];
}

function fitLines(lines: readonly string[], length: number): string[] {
  return Array.from({ length }, (_, at) => lines[at] ?? "");
}

function formatTitle(
  { health }: ClusterStatus,
  note: string,
  { paint = plain, columns = 80, topRight = "" }: ScreenOptions,
): string {
  const { text, style } =
    typeof topRight === "string" ? { text: topRight, style: undefined } : topRight;
  const gap = " ".repeat(Math.max(2, columns - health.status.length - note.length - text.length));
  const end = style === undefined ? text : paint(style, text);
  return `${paint(HEALTH_STYLE[health.status], health.status)}${note}${text && gap + end}\n`;
}

function listDataFields(snapshot: Snapshot, columns: number, paint: Paint): Field[] {
  const { status, activity, conversion, rackTolerance = [] } = snapshot;
  const plan = conversion ? sanitize(describePlanProgress(conversion)) : "";
  const load = activity.load && describeLoad(activity.load);
  return [
    ["data", [formatData(status, paint)]],
    ["erasure", formatErasurePools(status, columns - NAME_WIDTH, paint)],
    ["plan", plan ? wrapText(plan, columns - NAME_WIDTH).slice(0, MAX_PLAN_LINES) : []],
    ["tolerance", status.pgCount > 0 ? [describeTolerance(status.tolerance)] : []],
    ["", rackTolerance.map((line) => sanitize(line))],
    ["client", [formatClientIo(status)]],
    ["demo load", load ? [paint(load.tone, sanitize(load.text))] : []],
    ["pgs", formatPgBar(countPgKinds(status.pgStates), barWidth(columns), paint)],
  ];
}

/** Formats each field with its name beside the first line. */
function formatSections(fields: readonly Field[]): string[] {
  return fields.flatMap(([name, lines]) =>
    lines.map((line, at) => `${(at === 0 ? name : "").padEnd(NAME_WIDTH)}${line}\n`),
  );
}

function barWidth(columns: number): number {
  return Math.max(20, Math.min(columns - NAME_WIDTH, MAX_BAR_WIDTH));
}

function formatMonitors({ monitors, controller }: ClusterStatus): string {
  const since = `${controller.name} active for ${formatDuration(controller.electedAgoMs)}`;
  if (monitors.length === 0) return sanitize(`external ZooKeeper; ${since}`);
  const out = monitors.filter(({ isInQuorum }) => !isInQuorum).map(({ name }) => name);
  const leader = monitors.find(({ isLeader }) => isLeader)?.name;
  const parts = [
    `${monitors.length - out.length} of ${monitors.length} in quorum`,
    ...(leader === undefined ? ["no leader"] : []),
    ...(out.length === 0 ? [] : [`missing ${out.join(", ")}`]),
  ];
  return sanitize(`${parts.join(", ")}; ${since}`);
}

function formatOsds({ osds, usedBytes, totalBytes }: ClusterStatus, paint: Paint): string {
  const { count, up, in: inCount, upChangedAgoMs, inChangedAgoMs } = osds;
  const since = (agoMs: number | undefined): string =>
    agoMs === undefined ? "" : ` (for ${formatDuration(agoMs)})`;
  const upText = paint(up < count ? "warning" : "good", `${up} up`);
  const text = `${count}: ${upText}${since(upChangedAgoMs)}, ${inCount} in${since(inChangedAgoMs)}`;
  if (totalBytes === 0) return text;
  return `${text}; ${formatPercent(usedBytes / totalBytes)} of ${formatBytes(totalBytes)} used`;
}

function formatServers(addresses: readonly string[], width: number): string[] {
  if (addresses.length === 0) return [];
  const text = `${formatQuantity(addresses.length, "server")}: ${addresses.join(", ")}`;
  return wrapText(truncate(sanitize(text), 2 * width), width);
}

function describeNfsServer({ address, host, isActive }: NfsServerEntry): string {
  return isActive ? address : `standby on ${host}`;
}

function formatData(status: ClusterStatus, paint: Paint): string {
  const { poolCount, objects, storedBytes, misplaced, unfound } = status;
  const pools = formatQuantity(poolCount, "pool");
  const part = (count: number, style: Style, what: string): string[] =>
    count <= 0 ? [] : [paint(style, `${formatCount(count)} ${what}`)];
  return [
    `${formatQuantity(objects, "object")}, ${formatBytes(storedBytes)} in ${pools}`,
    ...part(unfound, "bad", "unfound"),
    ...part(countDegraded(status).replicas, "warning", "replicas missing"),
    ...part(misplaced, "moving", "misplaced"),
  ].join("; ");
}

function formatErasurePools(status: ClusterStatus, width: number, paint: Paint): string[] {
  const pools = status.erasurePools.map(
    ({ name, profile }) => `${formatProfile(profile)} in ${name}`,
  );
  if (pools.length === 0) return [];
  const { fragments } = countDegraded(status);
  const missing =
    fragments === 0 ? "" : `; ${formatQuantity(fragments, "fragment")} to reconstruct`;
  const names = truncate(sanitize(pools.join(", ")), width - missing.length);
  return [names + paint("warning", missing)];
}

function formatClientIo({ rates, pgStates }: ClusterStatus): string {
  const { readOps, writeOps, readBytes, writtenBytes } = rates;
  if (readOps + writeOps + readBytes + writtenBytes === 0) {
    const { down, read_only: readOnly } = countPgKinds(pgStates);
    if (down > 0) return `no I/O; requests to ${formatQuantity(down, "PG")} are blocked`;
    return readOnly > 0
      ? `no I/O; writes to ${formatQuantity(readOnly, "PG")} are refused`
      : "idle";
  }
  const reads = `${formatBytes(readBytes)}/s read (${formatCount(readOps)} op/s)`;
  return `${reads}, ${formatBytes(writtenBytes)}/s written (${formatCount(writeOps)} op/s)`;
}

function formatEvents({ events }: Snapshot, columns: number, paint: Paint): string[] {
  const visible = events.filter(({ text }) => !text.startsWith(HEALTH_CHECK_PREFIX));
  return visible.map((event) => formatEvent(event, columns, paint));
}

function formatEvent({ wallMs, level, text }: ClusterEvent, columns: number, paint: Paint): string {
  const time = formatTime(wallMs).slice(-"00:00:00".length);
  const shown = truncate(sanitize(text), columns - time.length - 2);
  return `${paint("faint", time)}  ${level === "info" ? shown : paint(LEVEL_STYLE[level], shown)}\n`;
}

/** The symbols distinguish the categories when color is off. */
const PG_BAR_KINDS = [
  { name: "clean", symbol: "#", style: "good" },
  { name: "misplaced", symbol: "~", style: "moving" },
  { name: "undersized", symbol: "u", style: "warning" },
  { name: "degraded", symbol: "d", style: "warning" },
  { name: "read_only", symbol: "r", style: "bad" },
  { name: "peering", symbol: "p", style: "bad" },
  { name: "down", symbol: "X", style: "bad" },
  { name: "unknown", symbol: "?", style: "faint" },
] as const satisfies readonly { name: PgKind; symbol: string; style: Style }[];

/** Returns the PG state bar and its legend. Every non-empty category gets at least one cell. */
export function formatPgBar(kinds: PgKinds, width: number, paint: Paint = plain): string[] {
  const shown = PG_BAR_KINDS.filter(({ name }) => kinds[name] > 0);
  if (shown.length === 0) return ["none"];
  const total = shown.reduce((sum, { name }) => sum + kinds[name], 0);
  const innerWidth = width - "[]".length;
  const widths = shown.map(({ name }) =>
    Math.max(1, Math.floor((kinds[name] * innerWidth) / total)),
  );
  // Give the rounding error to the largest segment, where it is least visible.
  const largest = widths.indexOf(Math.max(...widths));
  widths[largest] =
    (widths[largest] ?? 0) + innerWidth - widths.reduce((sum, each) => sum + each, 0);
  const bar = shown.map(({ symbol, style }, at) => paint(style, symbol.repeat(widths[at] ?? 0)));
  const legend = shown.map(
    ({ name, symbol, style }) => `${paint(style, symbol)} ${formatCount(kinds[name])} ${name}`,
  );
  const lines = [legend.slice(0, MAX_KINDS_PER_LINE), legend.slice(MAX_KINDS_PER_LINE)];
  return [`[${bar.join("")}]`, ...lines.map((line) => line.join("  ")).filter(Boolean)];
}
