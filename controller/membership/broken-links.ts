/**
 * Gray failures: OSDs that are running but cannot reach each other (invariant C4).
 *
 * A failure report about a running OSD shows that a link is broken, but not which end is at fault:
 * an OSD with a broken network reports all its peers as failed. The controller therefore collects
 * reports for CONFIRM_MS, then marks down the fewest OSDs such that every broken link has one end
 * down. Stalled and dead OSDs are handled in mark-down.ts.
 */
import { assertDefined } from "../../cluster/base/assert.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { FailedCheck, FailureKind } from "../../cluster/message/osd-report.ts";
import { hostOf } from "../edit/crush-ancestry.ts";
import { REPORT_FRESH_MS } from "./failure-reports.ts";
import { isResponsive, type Membership } from "./membership-state.ts";
import { probeStatusOf } from "./probes.ts";

/**
 * How long a link must keep being reported after the grace period before it counts as broken. This
 * gives all peers time to notice the failure and report it.
 */
export const CONFIRM_MS = 2_500;
/** Replaces CONFIRM_MS for the heartbeat port, where peers notice a failure sooner. */
const CONFIRM_HEARTBEAT_MS = 2_000;
/** Maximum number of peers named per symptom. */
const MAX_NAMED_PEERS = 4;

export interface BrokenLink extends Link {
  /** Undefined if the report came from `to`, which does not know the failing port. */
  readonly port: FailedCheck["port"] | undefined;
}

interface ReportedLink extends BrokenLink {
  readonly isConfirmed: boolean;
}

/** The OSDs to mark down in `map`, each with the reason. */
export function findUnreachable(
  state: Membership,
  map: OsdMap,
  stallAdjustedMs: number,
): Map<OsdId, string> {
  recordStalledOsds(state, map, stallAdjustedMs);
  const links = [...listReportedLinks(state, map, stallAdjustedMs)];
  const reasons = new Map<OsdId, string>();
  if (!links.some(({ isConfirmed }) => isConfirmed)) return reasons;
  const hosts = new Map([...map.osds.keys()].map((osd) => [osd, hostOf(map, osd)]));
  const cover = coverLinks(links, {
    hostOf: (osd) => hosts.get(osd) ?? "",
    affectedHosts: new Set([...state.unreachable.keys()].map((osd) => hostOf(map, osd))),
    isResponsive: (osd) => isResponsive(state, osd, stallAdjustedMs),
    isOnServerHost: (osd) => isOnServerHost(state, map, osd),
  });
  for (const osd of cover) {
    const osdLinks = links.filter(({ from, to }) => from === osd || to === osd);
    if (osdLinks.some(({ isConfirmed }) => isConfirmed))
      reasons.set(osd, describeLinks(osd, osdLinks));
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
  const named = osds.toSorted((left, right) => left - right).slice(0, MAX_NAMED_PEERS);
  const rest = osds.length > named.length ? ` (+${osds.length - named.length} more)` : "";
  return `${named.map((osd) => `osd.${osd}`).join(", ")}${rest}`;
}

/** Matches by host name or by IP address: an OSD's host name can be set freely. */
function isOnServerHost({ servers }: Membership, map: OsdMap, osd: OsdId): boolean {
  const info = assertDefined(map.osds.get(osd), `osd.${osd}`);
  const ipOf = (address: string): string => address.slice(0, address.lastIndexOf(":"));
  return servers.some(
    ({ host, address }) => host === info.host || ipOf(address) === ipOf(info.address),
  );
}

/**
 * Marks an OSD as stalled if it sends no statistics to the controller and misses heartbeats from
 * peers on at least two hosts. Such an OSD may be overloaded rather than partitioned.
 */
function recordStalledOsds(state: Membership, map: OsdMap, stallAdjustedMs: number): void {
  for (const [osd, reports] of state.reports) {
    if (isResponsive(state, osd, stallAdjustedMs)) continue;
    const silent = [...reports].filter(([, { kind }]) => kind === "silent");
    const hosts = new Set(silent.map(([reporter]) => hostOf(map, reporter)));
    if (hosts.size >= 2) state.lastStalledAtMs.set(osd, stallAdjustedMs);
  }
}

function* listReportedLinks(
  state: Membership,
  map: OsdMap,
  stallAdjustedMs: number,
): Generator<ReportedLink> {
  const { reports, probes, lastStalledAtMs, options } = state;
  // An OSD that was stalled gets a full grace period to reconnect before its links count.
  const isEligible = (osd: OsdId): boolean =>
    map.osds.get(osd)?.up === true &&
    stallAdjustedMs - (lastStalledAtMs.get(osd) ?? Number.NEGATIVE_INFINITY) >=
      options.heartbeatGrace;
  for (const [osd, byReporter] of reports) {
    if (!isEligible(osd)) continue;
    // Reports of missed heartbeats count only once the controller has observed the OSD itself:
    // either it receives the OSD's statistics, or its own probe has failed.
    const isObserved =
      isResponsive(state, osd, stallAdjustedMs) ||
      probeStatusOf(probes, osd, stallAdjustedMs) !== undefined;
    for (const [
      reporter,
      { kind, lastContactAtMs, firstReportedAtMs, lastReportedAtMs },
    ] of byReporter) {
      const link = linkOf({ reporter, osd, kind });
      if (!isEligible(reporter) || stallAdjustedMs - lastReportedAtMs > REPORT_FRESH_MS) continue;
      if (link.port === "heartbeat" && !isObserved) continue;
      const reportedForMs =
        lastReportedAtMs - Math.max(firstReportedAtMs, lastContactAtMs + options.heartbeatGrace);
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

/** `from` cannot reach `to`. */
export interface Link {
  readonly from: OsdId;
  readonly to: OsdId;
}

export interface CoverOptions {
  readonly hostOf: (osd: OsdId) => string;
  /** Hosts on which an OSD is already marked down as unreachable. */
  readonly affectedHosts: ReadonlySet<string>;
  /** OSDs that cannot reach the controller either are marked down first: they could not peer. */
  readonly isResponsive: (osd: OsdId) => boolean;
  /**
   * Breaks ties: an OSD on the host of a gateway, block server or active NFS server stays up.
   * The broken link affects that server too, so it could not use the OSD at the other end.
   */
  readonly isOnServerHost: (osd: OsdId) => boolean;
}

/**
 * Chooses the OSDs to mark down so that no broken link remains: a vertex cover of the links.
 *
 * A minimum cover is NP-hard, so this one is greedy. It is exact for one broken OSD and for one
 * broken link. A cover within one host is preferred even if it is larger: replicas are on different
 * hosts, so such a cover costs each PG at most one replica.
 */
export function coverLinks(links: readonly Link[], options: CoverOptions): OsdId[] {
  const { hostOf, affectedHosts, isResponsive, isOnServerHost } = options;
  const [first] = links;
  if (first === undefined) return [];
  // A host that is involved in every link must be at one end of the first link. The sort is stable,
  // so in a tie the `to` end is marked down.
  const [best] = [hostOf(first.to), hostOf(first.from)]
    .filter((host) => links.every(({ from, to }) => hostOf(from) === host || hostOf(to) === host))
    .map((host) => ({ host, osds: greedyCover(links, (osd) => hostOf(osd) === host) }))
    .sort(
      (left, right) =>
        Number(affectedHosts.has(right.host)) - Number(affectedHosts.has(left.host)) ||
        Number(left.osds.some(isResponsive)) - Number(right.osds.some(isResponsive)) ||
        left.osds.length - right.osds.length ||
        Number(left.osds.some(isOnServerHost)) - Number(right.osds.some(isOnServerHost)),
    );
  return best?.osds ?? greedyCover(links, () => true);
}

function greedyCover(links: readonly Link[], isCandidate: (osd: OsdId) => boolean): OsdId[] {
  const neighbors = new Map<OsdId, Set<OsdId>>();
  const connect = (osd: OsdId, peer: OsdId): void => {
    if (isCandidate(osd)) neighbors.set(osd, (neighbors.get(osd) ?? new Set<OsdId>()).add(peer));
  };
  for (const { from, to } of links) {
    connect(to, from);
    connect(from, to);
  }
  const cover: OsdId[] = [];
  while (neighbors.size > 0) {
    const [osd, peers] = [...neighbors].reduce((most, next) =>
      next[1].size > most[1].size ? next : most,
    );
    if (peers.size === 0) break;
    cover.push(osd);
    neighbors.delete(osd);
    for (const peer of peers) neighbors.get(peer)?.delete(osd);
  }
  return cover;
}
