/**
 * Decides whether a dead or stalled OSD is marked down (invariant C4). Any of these suffices:
 *
 * - A lost session, plus a peer's failure report or a failed probe by the controller.
 * - Failure reports from two peers. They must be on different hosts, unless all other up OSDs share
 *   one host.
 * - A session lost for `absenceInterval`, unless a coordinator failure is suspected.
 *
 * A single peer's report never suffices. broken-links.ts handles OSDs that are still running.
 */
import type { OsdId } from "../../cluster/base/ids.ts";
import type { FailureReport } from "./failure-reports.ts";
import type { MembershipOptions } from "./membership-options.ts";
import type { ProbeStatus } from "./probes.ts";
import type { Absence } from "./sessions.ts";

/** Maximum reporters named in a log line, so that it fits 80 columns. */
const MAX_NAMED_REPORTERS = 2;

export interface PeerReport extends Pick<FailureReport, "kind" | "lastContactAtMs"> {
  readonly osd: OsdId;
  readonly host: string;
}

export interface Evidence {
  readonly absence: Absence | undefined;
  /** Many OSDs lost their sessions at once, so a lost session alone proves nothing. */
  readonly isCoordinatorSuspect: boolean;
  readonly reports: readonly PeerReport[];
  readonly probe: ProbeStatus;
  readonly graceMs: number;
  /** Whether the controller has recently received a message from any OSD. */
  readonly hasOsdContact: boolean;
  /** Whether all other up OSDs are on one host. */
  readonly isOneHostLeft: () => boolean;
}

/** Returns the reason to mark the OSD down, or undefined if it stays up. */
export function decideDown(
  evidence: Evidence,
  { absenceInterval }: Pick<MembershipOptions, "absenceInterval">,
  nowMs: number,
): string | undefined {
  const { absence, graceMs } = evidence;
  const reports = evidence.reports.filter(({ kind, lastContactAtMs }) => {
    return kind === "refused" || nowMs - lastContactAtMs >= graceMs;
  });
  const probe = effectiveProbe(evidence);
  const isAbsenceExpired =
    absence !== undefined &&
    !evidence.isCoordinatorSuspect &&
    nowMs - absence.startedAtMs >= absenceInterval;
  const isCorroborated = absence !== undefined && (reports.length > 0 || probe !== undefined);
  if (hasTwoReporters(reports, evidence)) return describeReports(reports, nowMs);
  if (isCorroborated) return `${describeFailure(reports, probe, nowMs)}, no session`;
  return isAbsenceExpired ? `no session for ${seconds(nowMs - absence.startedAtMs)}` : undefined;
}

/**
 * Discards a probe timeout if a coordinator failure is suspected and the controller receives no
 * messages from any OSD. The controller itself is then probably partitioned, so the timeout says
 * nothing about the OSD.
 */
function effectiveProbe({
  isCoordinatorSuspect,
  probe,
  graceMs,
  hasOsdContact,
}: Evidence): ProbeStatus {
  if (probe?.type !== "timeout") return probe;
  if (probe.forMs < graceMs) return undefined;
  return isCoordinatorSuspect && !hasOsdContact ? undefined : probe;
}

function hasTwoReporters(reports: readonly PeerReport[], { isOneHostLeft }: Evidence): boolean {
  if (reports.length < 2) return false;
  return new Set(reports.map(({ host }) => host)).size >= 2 || isOneHostLeft();
}

function describeFailure(
  reports: readonly PeerReport[],
  probe: ProbeStatus,
  nowMs: number,
): string {
  if (reports.length > 0) return describeReports(reports, nowMs);
  const symptom =
    probe?.type === "timeout" ? `no response for ${seconds(probe.forMs)}` : "connection refused";
  return `${symptom} (controller probe)`;
}

/** For example "connection refused (reported by osd.0, osd.2)". */
function describeReports(reports: readonly PeerReport[], nowMs: number): string {
  const refused = reports.filter(({ kind }) => kind === "refused");
  const silent = reports.filter(({ kind }) => kind === "silent");
  const parts: string[] = [];
  if (refused.length > 0) parts.push(`connection refused ${reportedBy(refused)}`);
  if (silent.length > 0) {
    const shortestMs = Math.min(...silent.map(({ lastContactAtMs }) => nowMs - lastContactAtMs));
    parts.push(`no heartbeat for ${seconds(shortestMs)} ${reportedBy(silent)}`);
  }
  return parts.join(", ");
}

function reportedBy(reports: readonly PeerReport[]): string {
  const osds = reports.map(({ osd }) => osd).sort((left, right) => left - right);
  const named = osds.slice(0, MAX_NAMED_REPORTERS).map((osd) => `osd.${osd}`);
  const rest = osds.length > named.length ? ` +${osds.length - named.length}` : "";
  return `(reported by ${named.join(", ")}${rest})`;
}

function seconds(ms: number): string {
  return `${Math.floor(ms / 1000)} s`;
}
