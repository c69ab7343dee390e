/**
 * Failure reports from OSDs about their peers (Ceph's failure_info_t).
 *
 * A report is dropped when the reporter cancels it, or when the reporter or the target goes down.
 * It also expires unless it is repeated, because a reporter that has switched to other heartbeat
 * peers would never cancel it.
 */
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { OSD_REPORTS } from "../../cluster/message/osd-report.ts";
import type { TypeOf } from "../../cluster/wire/codec.ts";
import { type Rejection, rejected } from "../edit/edit.ts";

/** Maximum reports stored about one OSD. Two are enough to mark it down. */
export const MAX_REPORTERS = 64;
/** Upper limit on the time without heartbeats that a report can claim. */
export const MAX_SILENT_MS = 3_600_000;

/** A report is dropped unless it is repeated within this time. OSDs repeat it every second. */
export const REPORT_EXPIRY_MS = 15_000;
/** A report that was not repeated within this time is no evidence of a broken link. */
export const REPORT_FRESH_MS = 2_000;

export type FailureMessage = TypeOf<typeof OSD_REPORTS.failure.body>;
export type AliveMessage = TypeOf<typeof OSD_REPORTS.alive.body>;

export interface FailureReport {
  readonly kind: FailureMessage["kind"];
  /** When the reporter last received a heartbeat response from the target. */
  readonly lastContactAtMs: number;
  /** When the current series of repeated reports began. */
  readonly firstReportedAtMs: number;
  /** When the report was last received. */
  readonly lastReportedAtMs: number;
}

/** Failure reports, keyed by the reported OSD and then by the reporter. */
export type FailureReports = Map<OsdId, Map<OsdId, FailureReport>>;

export function addReport(
  reports: FailureReports,
  map: OsdMap,
  message: FailureMessage,
  nowMs: number,
): Rejection | undefined {
  const { reporter, osd, kind, silentMs } = message;
  const problem = checkReport(map, message);
  if (problem !== undefined) return problem;
  const byReporter = reports.get(osd) ?? new Map<OsdId, FailureReport>();
  if (byReporter.size >= MAX_REPORTERS && !byReporter.has(reporter)) return undefined;
  const previous = byReporter.get(reporter);
  const isRepeated = previous !== undefined && nowMs - previous.lastReportedAtMs <= REPORT_FRESH_MS;
  byReporter.set(reporter, {
    kind,
    lastContactAtMs: nowMs - Math.min(silentMs, MAX_SILENT_MS),
    firstReportedAtMs: isRepeated ? previous.firstReportedAtMs : nowMs,
    lastReportedAtMs: nowMs,
  });
  reports.set(osd, byReporter);
  return undefined;
}

export function cancelReport(
  reports: FailureReports,
  map: OsdMap,
  message: AliveMessage,
): Rejection | undefined {
  const problem = checkReport(map, message);
  if (problem === undefined) dropReport(reports, message.osd, message.reporter);
  return problem;
}

export function expireReports(reports: FailureReports, nowMs: number): void {
  for (const [target, byReporter] of reports) {
    for (const [reporter, { lastReportedAtMs }] of byReporter) {
      if (nowMs - lastReportedAtMs > REPORT_EXPIRY_MS) dropReport(reports, target, reporter);
    }
  }
}

/** Drops the reports about an OSD, and those that it sent, when its incarnation has ended. */
export function dropReportsOf(reports: FailureReports, osd: OsdId): void {
  reports.delete(osd);
  for (const target of reports.keys()) dropReport(reports, target, osd);
}

function dropReport(reports: FailureReports, target: OsdId, reporter: OsdId): void {
  const byReporter = reports.get(target);
  byReporter?.delete(reporter);
  if (byReporter?.size === 0) reports.delete(target);
}

function checkReport(map: OsdMap, { reporter, osd, upFrom }: AliveMessage): Rejection | undefined {
  if (reporter === osd) return rejected("INVALID", `osd.${osd} cannot report its own failure`);
  if (map.osds.get(reporter)?.up !== true) {
    return rejected("MISMATCH", `osd.${reporter} is down and cannot report failures`);
  }
  const target = map.osds.get(osd);
  if (target?.up === true && target.upFrom === upFrom) return undefined;
  return rejected(
    "MISMATCH",
    `osd.${osd} is no longer the incarnation that came up in epoch ${upFrom}`,
  );
}
