/**
 * Renders the status screen shared by `kelp status` and `kelp watch`: health, services, PG states,
 * progress, OSDs and recent events. Lines that do not fit are dropped from the bottom.
 */

import type { NfsServerEntry } from "../../../admin/view/file-system-schemas.ts";
import { countDegraded } from "../../../admin/view/fragments.ts";
import {
  formatBar,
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
import { formatProfile } from "../../../cluster/erasure/profile.ts";
import {
  countPgKinds,
  isInState,
  type PgKind,
  type PgKinds,
  type PgStateName,
} from "../../../cluster/map/pg-state.ts";
import { describeTolerance } from "../../../cluster/map/tolerance.ts";
import type { ClusterStatus, OsdDfRow, ProgressEvent } from "../../../cluster/message/query.ts";
import { HEALTH_CHECK_PREFIX } from "../../../controller/health/health-codes.ts";
import {
  type Cell,
  type ItemColumn,
  numberColumn,
  type TableOptions,
  tabulate,
  textColumn,
} from "../../output/table.ts";
import { type Paint, plain, type Style, wrapText } from "../../output/text.ts";
import { formatHealthSummary, HEALTH_STYLE } from "./health.ts";

const PROGRESS_BAR_WIDTH = 24;

/** Formats two lines per event, a title and a bar. Running events come first. */
export function formatProgress(events: readonly ProgressEvent[], paint: Paint = plain): string[] {
  const isFinished = ({ finishedAgoMs }: ProgressEvent): boolean => finishedAgoMs !== undefined;
  const sorted = events.toSorted(
    (left, right) => Number(isFinished(left)) - Number(isFinished(right)),
  );
  return sorted.flatMap((event) => [
    `${sanitize(event.title)} (${formatAge(event)})\n`,
    `  ${formatProgressBar(event, paint)}\n`,
  ]);
}

function formatAge({ startedAgoMs, finishedAgoMs }: ProgressEvent): string {
  if (finishedAgoMs === undefined) return `for ${formatDuration(startedAgoMs)}`;
  const tookMs = Math.max(0, startedAgoMs - finishedAgoMs);
  return `took ${formatDuration(tookMs)}, done ${formatDuration(finishedAgoMs)} ago`;
}

function formatProgressBar(event: ProgressEvent, paint: Paint): string {
  const { fraction, done, total, unit, finishedAgoMs } = event;
  const bar = formatBar(Math.floor(fraction * PROGRESS_BAR_WIDTH), PROGRESS_BAR_WIDTH);
  const noun = unit === "pgs" ? "PGs" : "objects";
  const count = `${formatCount(Math.floor(done))}/${formatCount(Math.ceil(total))} ${noun}`;
  const end = finishedAgoMs === undefined ? formatEta(event) : "";
  const style = finishedAgoMs === undefined ? "warning" : "good";
  return `${paint(style, bar)} ${formatPercent(fraction).padStart(6)}  ${count}${end}`;
}

function formatEta({ etaMs, perSecond }: ProgressEvent): string {
  // Never show less than one second for an unfinished event.
  if (etaMs !== undefined) return `, ${formatDuration(Math.max(etaMs, 1_000))} left`;
  return perSecond > 0 ? "" : ", stalled";
}

const USAGE_BAR_WIDTH = 10;
const RATE_WIDTH = "1.2 MiB/s".length;

const OSD_COLUMNS: readonly ItemColumn<OsdDfRow>[] = [
  numberColumn("OSD", (row) => row.osd),
  textColumn("HOST", (row) => row.host),
  // Fixed width, so that the columns do not shift when an OSD goes down.
  textColumn("STATE", osdStateCell, "down, out".length),
  textColumn("DISK", (row) => (row.isHeard ? formatUsageBar(row.utilization) : "-")),
  numberColumn("DATA", (row) => (row.isUp ? formatBytes(row.dataBytes) : "-"), "1.2 MiB".length),
  numberColumn("PGS", (row) => row.pgCount),
  numberColumn(
    "CLIENT",
    (row) => formatRate(row, row.rates.readBytes + row.rates.writtenBytes),
    RATE_WIDTH,
  ),
  numberColumn("RECOVERY", (row) => formatRate(row, row.rates.recoveredBytes), RATE_WIDTH),
];

const TITLE_LINES = 1;

/**
 * Formats the OSD table in at most `maxRows` lines. If not all fit, down and out OSDs take
 * priority.
 */
export function formatOsdOverview(
  osds: readonly OsdDfRow[],
  maxRows: number,
  options: TableOptions = {},
): string[] {
  const capacity = Math.max(1, maxRows - TITLE_LINES);
  if (osds.length <= capacity) return tabulate(osds, options, OSD_COLUMNS);
  const sorted = osds.toSorted((left, right) => Number(isUpAndIn(left)) - Number(isUpAndIn(right)));
  const shown = sorted.slice(0, capacity - 1);
  const rest = sorted.slice(shown.length);
  const unhealthy = rest.filter((osd) => !isUpAndIn(osd)).length;
  const summary = unhealthy === 0 ? "all up and in" : `${unhealthy} of them down or out`;
  const more = `     and ${formatQuantity(rest.length, "more OSD")}, ${summary}; see kelp osd df\n`;
  const rows = shown.toSorted((left, right) => left.osd - right.osd);
  return [...tabulate(rows, options, OSD_COLUMNS), more];
}

function isUpAndIn({ isUp, reweight }: OsdDfRow): boolean {
  return isUp && reweight > 0;
}

function osdStateCell({ isUp, reweight }: OsdDfRow): Cell {
  const out = reweight > 0 ? "" : ", out";
  if (!isUp) return { text: `down${out}`, style: "bad" };
  return { text: `up${out}`, style: out === "" ? "good" : "warning" };
}

function formatUsageBar(ratio: number): string {
  const bar = formatBar(Math.round(ratio * USAGE_BAR_WIDTH), USAGE_BAR_WIDTH);
  return `${bar} ${String(Math.round(ratio * 100)).padStart(3)}%`;
}

function formatRate({ isUp }: OsdDfRow, bytes: number): string {
  return !isUp || bytes < 1 ? "-" : `${formatBytes(bytes)}/s`;
}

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

export interface Snapshot {
  readonly status: ClusterStatus;
  readonly osds: readonly OsdDfRow[];
  /** Oldest first. */
  readonly events: readonly ClusterEvent[];
  /** The URLs of the running block servers. */
  readonly nbdServers?: readonly string[];
  readonly iscsiPortals?: readonly string[];
  readonly nfsServers?: readonly NfsServerEntry[];
}

export interface ScreenOptions {
  readonly paint?: Paint;
  readonly columns?: number | undefined;
  readonly rows?: number | undefined;
  /** Right-aligned on the first line. */
  readonly topRight?: Cell;
}

type Field = readonly [name: string, lines: readonly string[]];

const NAME_WIDTH = 10;
const MAX_BAR_WIDTH = 70;
const MAX_KINDS_PER_LINE = 4;
const MAX_CHECKS = 4;
const MAX_PROGRESS_EVENTS = 2;
const RECOVERY_STATES = ["recovery_wait", "recovering", "backfill_wait", "backfilling"] as const;
const UNSETTLED_STATES = ["peering", "activating", "remapped"] as const;
/** PGs may not have reported their new states until this long after an OSD changed its state. */
const SETTLE_MS = 10_000;
/** Lines reserved for events, regardless of the number of OSDs. */
const MIN_EVENTS = 3;

export function formatStatus(
  { status, osds, events, nbdServers = [], iscsiPortals = [], nfsServers = [] }: Snapshot,
  { paint = plain, columns = 80, rows = 40, topRight = "" }: ScreenOptions = {},
): string[] {
  const { health } = status;
  const overall = paint(HEALTH_STYLE[health.status], health.status);
  const { text, style } =
    typeof topRight === "string" ? { text: topRight, style: undefined } : topRight;
  const gap = " ".repeat(Math.max(2, columns - health.status.length - text.length));
  const end = style === undefined ? text : paint(style, text);
  const checks = formatHealthSummary(health, { paint, width: columns - 2, maxLines: MAX_CHECKS });
  const lines = [
    `${overall}${text === "" ? "" : `${gap}${end}`}\n`,
    ...checks.map((line) => `  ${line}\n`),
    ...formatSections([
      ["monitors", [formatMonitors(status)]],
      ["osds", [formatOsds(status, paint)]],
      ["nbd", formatServers(nbdServers, columns - NAME_WIDTH)],
      ["iscsi", formatServers(iscsiPortals, columns - NAME_WIDTH)],
      ["nfs", formatServers(nfsServers.map(describeNfsServer), columns - NAME_WIDTH)],
      ["data", [formatData(status, paint)]],
      ["free", status.usable ? [`${formatBytes(status.usable.bytes)} usable`] : []],
      ["erasure", formatErasurePools(status, columns - NAME_WIDTH, paint)],
      ["tolerance", status.pgCount > 0 ? [describeTolerance(status.tolerance)] : []],
      ["client", [formatClientIo(status)]],
      ["pgs", formatPgBar(countPgKinds(status.pgStates), barWidth(columns), paint)],
      ["progress", formatRecovery(status, osds, columns - NAME_WIDTH, paint)],
    ]),
    "\n",
  ];
  const maxOsdRows = rows - lines.length - 1 - Math.min(MIN_EVENTS, events.length);
  lines.push(...formatOsdOverview(osds, maxOsdRows, { paint }), "\n");
  const remaining = Math.max(0, rows - lines.length);
  const visible = events.filter(({ text }) => !text.startsWith(HEALTH_CHECK_PREFIX));
  const last = remaining === 0 ? [] : visible.slice(-remaining);
  return [...lines, ...last.map((event) => formatEvent(event, columns, paint))].slice(0, rows);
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

/**
 * No data is rebuilt while an OSD is down but still in, or while no other OSD can take its place.
 * Show what the PGs are waiting for instead of a stalled bar.
 */
function formatRecovery(
  status: ClusterStatus,
  osds: readonly OsdDfRow[],
  width: number,
  paint: Paint,
): string[] {
  const downAndIn = osds.filter(({ isUp, reweight }) => !isUp && reweight > 0);
  const waitingPgCount = countInStates(status.pgStates, ["undersized"]);
  const recoveringPgCount = countInStates(status.pgStates, RECOVERY_STATES);
  if (waitingPgCount === 0 || recoveringPgCount > 0)
    return formatRunningEvents(status, width, paint);
  const pgs = `${formatQuantity(waitingPgCount, "PG")} ${waitingPgCount === 1 ? "waits" : "wait"}`;
  if (downAndIn.length === 0) {
    const isSettled =
      countInStates(status.pgStates, UNSETTLED_STATES) === 0 &&
      [status.osds.upChangedAgoMs, status.osds.inChangedAgoMs].every(
        (agoMs = SETTLE_MS) => agoMs >= SETTLE_MS,
      );
    if (!isSettled) return formatRunningEvents(status, width, paint);
    return [paint("warning", `${pgs} for another OSD; add or replace a disk or host`)];
  }
  const names =
    downAndIn.length > 3
      ? `${downAndIn.length} OSDs`
      : downAndIn.map(({ osd }) => `osd.${osd}`).join(", ");
  return [paint("warning", `${pgs} for ${names} to return or be marked out`)];
}

/**
 * Formats the unfinished progress events. Events that count replicas are preferred to the
 * cluster-wide event that counts PGs, because the two give different ETAs.
 */
function formatRunningEvents(
  { progress, rates }: ClusterStatus,
  width: number,
  paint: Paint,
): string[] {
  const running = progress.filter(
    ({ finishedAgoMs, done, total }) => finishedAgoMs === undefined && done < total,
  );
  const replicaEvents = running.filter(({ unit }) => unit === "copies");
  const shown = (replicaEvents.length > 0 ? replicaEvents : running).slice(0, MAX_PROGRESS_EVENTS);
  const [title = "", ...others] = formatProgress(shown, paint).map((line) => line.trimEnd());
  if (title === "") return [];
  const { recoveredBytes } = rates;
  const rate = recoveredBytes < 1 ? "" : `, ${formatBytes(recoveredBytes)}/s`;
  return [`${truncate(title, width - rate.length)}${rate}`, ...others];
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

/** Counts the PGs that are in any of the given states. */
export function countInStates(
  states: ClusterStatus["pgStates"],
  names: readonly PgStateName[],
): number {
  const matching = states.filter(({ state }) => names.some((name) => isInState(state, name)));
  return matching.reduce((sum, { count }) => sum + count, 0);
}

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
