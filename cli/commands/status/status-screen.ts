/**
 * The whole cluster on one screen: what is wrong, what there is, what goes on, each OSD, and what happened last. `kelp status` is
 * one such picture, `kelp watch` one after the other, so nothing here knows where they go. Whatever does not fit is left out from
 * below, and of many OSDs those that are well.
 */
import type { ClusterEvent } from "../../../cluster/coordination/cluster-log.ts";
import type { ClusterStatus, OsdDfRow } from "../../../cluster/message/query.ts";
import { CHECK_EVENT } from "../../../monitor/controller/core/health-rounds.ts";
import {
  formatBytes,
  formatCount,
  formatDuration,
  formatNumberOf,
  formatShare,
  formatTime,
} from "../../output/amount.ts";
import { type Paint, plain, type Style } from "../../output/color.ts";
import { type Cell, harmless } from "../../output/table.ts";
import { cut } from "../../output/wrap.ts";
import { HEALTH_STYLE, summaryLines } from "./health-lines.ts";
import { LEVEL_STYLE } from "./log-lines.ts";
import { osdOverviewLines } from "./osd-overview.ts";
import { countIn, pgBarLines, pgKinds } from "./pg-bar.ts";
import { progressLines } from "./progress-lines.ts";

/** All that a picture shows. */
export interface Snapshot {
  readonly status: ClusterStatus;
  readonly osds: readonly OsdDfRow[];
  /** From old to new. */
  readonly events: readonly ClusterEvent[];
}

export interface ScreenOptions {
  readonly paint?: Paint;
  readonly columns?: number | undefined;
  readonly rows?: number | undefined;
  /** At the end of the first line. */
  readonly corner?: Cell;
}

type Field = readonly [name: string, lines: readonly string[]];

const NAME_WIDTH = 10;
const BAR_WIDTH_MAX = 70;
const CHECKS_MAX = 4;
const PROGRESS_MAX = 2;
const MOVING = ["recovery_wait", "recovering", "backfill_wait", "backfilling"] as const;
/** However many OSDs there are. */
const EVENTS_MIN = 3;

/** Whole lines. */
export function statusLines(
  { status, osds, events }: Snapshot,
  { paint = plain, columns = 80, rows = 40, corner = "" }: ScreenOptions = {},
): string[] {
  const { health } = status;
  const verdict = paint(HEALTH_STYLE[health.status], health.status);
  const { text, style } = typeof corner === "string" ? { text: corner, style: undefined } : corner;
  const gap = " ".repeat(Math.max(2, columns - health.status.length - text.length));
  const end = style === undefined ? text : paint(style, text);
  const checks = summaryLines(health, { paint, width: columns - 2, countMax: CHECKS_MAX });
  const lines = [
    `${verdict}${text === "" ? "" : `${gap}${end}`}\n`,
    ...checks.map((line) => `  ${line}\n`),
    ...fieldsOf([
      ["monitors", [monitorsText(status)]],
      ["osds", [osdsText(status, paint)]],
      ["data", [dataText(status, paint)]],
      ["client", [clientText(status)]],
      ["pgs", pgBarLines(pgKinds(status.pgStates), barWidth(columns), paint)],
      ["progress", progressOf(status, osds, columns - NAME_WIDTH, paint)],
    ]),
    "\n",
  ];
  const osdRowsMax = rows - lines.length - 1 - Math.min(EVENTS_MIN, events.length);
  lines.push(...osdOverviewLines(osds, osdRowsMax, { paint }), "\n");
  const room = Math.max(0, rows - lines.length);
  const told = events.filter(({ text }) => !text.startsWith(CHECK_EVENT));
  const last = room === 0 ? [] : told.slice(-room);
  return [...lines, ...last.map((event) => eventLine(event, columns, paint))].slice(0, rows);
}

/** A name beside its first line, and further lines below that. */
function fieldsOf(fields: readonly Field[]): string[] {
  return fields.flatMap(([name, lines]) =>
    lines.map((line, at) => `${(at === 0 ? name : "").padEnd(NAME_WIDTH)}${line}\n`),
  );
}

function barWidth(columns: number): number {
  return Math.max(20, Math.min(columns - NAME_WIDTH, BAR_WIDTH_MAX));
}

function monitorsText({ monitors, controller }: ClusterStatus): string {
  const since = `${controller.name} for ${formatDuration(controller.electedAgoMs)}`;
  if (monitors.length === 0) return harmless(`none of Kelp's: another ZooKeeper; ${since}`);
  const out = monitors.filter(({ isInQuorum }) => !isInQuorum).map(({ name }) => name);
  const leader = monitors.find(({ isLeader }) => isLeader)?.name;
  const parts = [
    `${monitors.length - out.length} of ${monitors.length} in quorum`,
    ...(leader === undefined ? ["no leader"] : []),
    ...(out.length === 0 ? [] : [`without ${out.join(", ")}`]),
  ];
  return harmless(`${parts.join(", ")}; ${since}`);
}

function osdsText({ osds, usedBytes, totalBytes }: ClusterStatus, paint: Paint): string {
  const { count, up, in: inCount, upChangedAgoMs, inChangedAgoMs } = osds;
  const since = (agoMs: number | undefined): string =>
    agoMs === undefined ? "" : ` (for ${formatDuration(agoMs)})`;
  const upText = paint(up < count ? "warning" : "good", `${up} up`);
  const text = `${count}: ${upText}${since(upChangedAgoMs)}, ${inCount} in${since(inChangedAgoMs)}`;
  if (totalBytes === 0) return text;
  return `${text}; ${formatShare(usedBytes / totalBytes)} of ${formatBytes(totalBytes)} used`;
}

function dataText(status: ClusterStatus, paint: Paint): string {
  const { poolCount, objects, storedBytes, degraded, misplaced, unfound } = status;
  const pools = formatNumberOf(poolCount, "pool");
  const part = (count: number, style: Style, what: string): string[] =>
    count <= 0 ? [] : [paint(style, `${formatCount(count)} ${what}`)];
  return [
    `${formatNumberOf(objects, "object")}, ${formatBytes(storedBytes)} in ${pools}`,
    ...part(unfound, "bad", "unfound"),
    ...part(degraded, "warning", "copies missing"),
    ...part(misplaced, "moving", "misplaced"),
  ].join("; ");
}

function clientText({ rates, pgStates }: ClusterStatus): string {
  const { readOps, writeOps, readBytes, writtenBytes } = rates;
  if (readOps + writeOps + readBytes + writtenBytes === 0) {
    const { down } = pgKinds(pgStates);
    return down === 0 ? "idle" : `no I/O; requests to ${formatNumberOf(down, "PG")} are blocked`;
  }
  const reads = `${formatBytes(readBytes)}/s read (${formatCount(readOps)} op/s)`;
  return `${reads}, ${formatBytes(writtenBytes)}/s written (${formatCount(writeOps)} op/s)`;
}

/** Copies that an OSD will bring back are not made anew; nothing moves until it comes, or is marked out. */
function progressOf(
  status: ClusterStatus,
  osds: readonly OsdDfRow[],
  width: number,
  paint: Paint,
): string[] {
  const awaited = osds.filter(({ isUp, reweight }) => !isUp && reweight > 0);
  const waiting = countIn(status.pgStates, ["undersized"]);
  const moving = countIn(status.pgStates, MOVING);
  if (awaited.length === 0 || waiting === 0 || moving > 0)
    return runningLines(status, width, paint);
  const names =
    awaited.length > 3
      ? `${awaited.length} OSDs`
      : awaited.map(({ osd }) => `osd.${osd}`).join(", ");
  const pgs = `${formatNumberOf(waiting, "PG")} ${waiting === 1 ? "waits" : "wait"}`;
  return [paint("warning", `${pgs} for ${names} to come back, or to be marked out`)];
}

/** PGs that are not clean are told only where no event has them: two estimates of one thing would differ. */
function runningLines({ progress, rates }: ClusterStatus, width: number, paint: Paint): string[] {
  const running = progress.filter(
    ({ finishedAgoMs, done, total }) => finishedAgoMs === undefined && done < total,
  );
  const caused = running.filter(({ unit }) => unit === "copies");
  const shown = (caused.length > 0 ? caused : running).slice(0, PROGRESS_MAX);
  const [title = "", ...others] = progressLines(shown, paint).map((line) => line.trimEnd());
  if (title === "") return [];
  const { recoveredBytes } = rates;
  const rate = recoveredBytes < 1 ? "" : `, ${formatBytes(recoveredBytes)}/s`;
  return [`${cut(title, width - rate.length)}${rate}`, ...others];
}

function eventLine({ wallMs, level, text }: ClusterEvent, columns: number, paint: Paint): string {
  const time = formatTime(wallMs).slice(-"00:00:00".length);
  const shown = cut(harmless(text), columns - time.length - 2);
  return `${paint("faint", time)}  ${level === "info" ? shown : paint(LEVEL_STYLE[level], shown)}\n`;
}
