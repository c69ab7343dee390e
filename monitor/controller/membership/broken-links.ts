/**
 * Gray failures: OSDs that are running but cannot reach each other (invariant C4).
 *
 * A report about a running OSD shows that a link is broken, not which end is at fault: an OSD with
 * a broken network reports all its peers. The controller therefore collects reports for CONFIRM_MS
 * and marks down the fewest OSDs that cover all links. Stalled and dead OSDs are handled in
 * down-verdict.ts.
 */
import { present } from "../../../cluster/base/assert.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { FailedCheck, FailureKind } from "../../../cluster/message/osd-report.ts";
import { hostOf } from "../edit/crush-ancestry.ts";
import { REPORT_FRESH_MS } from "./failure-reports.ts";
import { coverLinks, type Link } from "./link-cover.ts";
import { isResponsive, type Membership } from "./membership-state.ts";
import { findingOf } from "./probes.ts";

/** How long a link must be reported beyond the grace period. All peers notice within this time. */
export const CONFIRM_MS = 2_500;
/** Pings are more frequent than keepalives, so heartbeat reports arrive closer together. */
const CONFIRM_HEARTBEAT_MS = 2_000;
/** Maximum number of peers named per symptom. */
const NAMED_PEERS_MAX = 4;

export interface BrokenLink extends Link {
  /** Undefined if the report was relayed by `to`. */
  readonly port: FailedCheck["port"] | undefined;
}

interface ReportedLink extends BrokenLink {
  readonly isConfirmed: boolean;
}

/** The OSDs to mark down in `map`, each with the reason. */
export function findUnreachable(state: Membership, map: OsdMap, ownMs: number): Map<OsdId, string> {
  noteStalls(state, map, ownMs);
  const links = [...reportedLinks(state, map, ownMs)];
  const reasons = new Map<OsdId, string>();
  if (!links.some(({ isConfirmed }) => isConfirmed)) return reasons;
  const hosts = new Map([...map.osds.keys()].map((osd) => [osd, hostOf(map, osd)]));
  const cover = coverLinks(links, {
    hostOf: (osd) => hosts.get(osd) ?? "",
    affectedHosts: new Set([...state.unreachable.keys()].map((osd) => hostOf(map, osd))),
    isResponsive: (osd) => isResponsive(state, osd, ownMs),
    isOnGatewayHost: (osd) => isOnGatewayHost(state, map, osd),
  });
  for (const osd of cover) {
    const own = links.filter(({ from, to }) => from === osd || to === osd);
    if (own.some(({ isConfirmed }) => isConfirmed)) reasons.set(osd, describeLinks(osd, own));
  }
  return reasons;
}

/** For example "data port unreachable from osd.0, osd.2". */
export function describeLinks(osd: OsdId, links: readonly BrokenLink[]): string {
  const direct = links.filter(({ port }) => port !== undefined);
  const symptoms = new Map<string, OsdId[]>();
  for (const { from, to, port } of direct.length > 0 ? direct : links) {
    const inbound = port === undefined ? "unreachable from" : `${port} port unreachable from`;
    const outbound = port === undefined ? "cannot reach" : `cannot reach the ${port} port of`;
    const [symptom, peer] = to === osd ? [inbound, from] : [outbound, to];
    symptoms.set(symptom, [...(symptoms.get(symptom) ?? []), peer]);
  }
  return [...symptoms].map(([symptom, peers]) => `${symptom} ${listOsds(peers)}`).join(" and ");
}

export function listOsds(osds: readonly OsdId[]): string {
  const named = osds.toSorted((left, right) => left - right).slice(0, NAMED_PEERS_MAX);
  const rest = osds.length > named.length ? ` (+${osds.length - named.length} more)` : "";
  return `${named.map((osd) => `osd.${osd}`).join(", ")}${rest}`;
}

/** Matches by host name or by IP address: an OSD's host name can be set freely. */
function isOnGatewayHost({ gateways }: Membership, map: OsdMap, osd: OsdId): boolean {
  const info = present(map.osds.get(osd), `osd.${osd}`);
  const ipOf = (address: string): string => address.slice(0, address.lastIndexOf(":"));
  return gateways.some(
    ({ host, address }) => host === info.host || ipOf(address) === ipOf(info.address),
  );
}

/** An OSD that is silent to the controller and to peers on several hosts may merely be busy. */
function noteStalls(state: Membership, map: OsdMap, ownMs: number): void {
  for (const [osd, reports] of state.reports) {
    if (isResponsive(state, osd, ownMs)) continue;
    const silent = [...reports].filter(([, { kind }]) => kind === "silent");
    const hosts = new Set(silent.map(([reporter]) => hostOf(map, reporter)));
    if (hosts.size >= 2) state.stalledMs.set(osd, ownMs);
  }
}

function* reportedLinks(state: Membership, map: OsdMap, ownMs: number): Generator<ReportedLink> {
  const { reports, probes, stalledMs, options } = state;
  // After a stall, an OSD gets a full grace period to reconnect.
  const isEligible = (osd: OsdId): boolean =>
    map.osds.get(osd)?.up === true &&
    ownMs - (stalledMs.get(osd) ?? Number.NEGATIVE_INFINITY) >= options.heartbeatGrace;
  for (const [osd, byReporter] of reports) {
    if (!isEligible(osd)) continue;
    // Missed heartbeats count once the controller has evidence of its own, for or against the OSD.
    const isObserved =
      isResponsive(state, osd, ownMs) || findingOf(probes, osd, ownMs) !== undefined;
    for (const [reporter, { kind, sinceMs, firstReportedMs, saidMs }] of byReporter) {
      const link = linkOf({ reporter, osd, kind });
      if (!isEligible(reporter) || ownMs - saidMs > REPORT_FRESH_MS) continue;
      if (link.port === "heartbeat" && !isObserved) continue;
      const reportedForMs = saidMs - Math.max(firstReportedMs, sinceMs + options.heartbeatGrace);
      const confirmMs = link.port === "heartbeat" ? CONFIRM_HEARTBEAT_MS : CONFIRM_MS;
      yield { isConfirmed: reportedForMs >= confirmMs, ...link };
    }
  }
}

function linkOf(report: { reporter: OsdId; osd: OsdId; kind: FailureKind }): BrokenLink {
  const { reporter, osd, kind } = report;
  if (kind === "reverse") return { from: osd, to: reporter, port: undefined };
  return { from: reporter, to: osd, port: kind === "data" ? "data" : "heartbeat" };
}
