/**
 * The controller's own probes of OSDs that are reported failed or have no session.
 *
 * A refused connection means that the host is up and the process is gone, so it counts immediately.
 * Timeouts count after the heartbeat grace period.
 */
import type { OsdId } from "../../cluster/base/ids.ts";

export const MAX_PROBES_IN_FLIGHT = 256;
/** Minimum time between two probes of one OSD. */
const PROBE_INTERVAL_MS = 1_000;
/** A probe without a result after this time is considered lost. */
const PROBE_LOST_MS = 15_000;

export type ProbeResult = "ok" | "refused" | "timeout";

interface Probe {
  /** Undefined if no probe is in flight. */
  inFlightSinceMs: number | undefined;
  /** When the last probe was sent. */
  sentAtMs: number;
  isRefused: boolean;
  /** When the first of the consecutive probes that timed out was sent. */
  failingSinceMs: number | undefined;
}

export type Probes = Map<OsdId, Probe>;

/**
 * Returns the suspect OSDs to probe now, least recently probed first. Drops the probe state of OSDs
 * that are no longer suspect.
 */
export function startDueProbes(
  probes: Probes,
  suspects: ReadonlySet<OsdId>,
  nowMs: number,
): OsdId[] {
  let inFlightCount = 0;
  for (const [osd, probe] of probes) {
    if (!suspects.has(osd)) probes.delete(osd);
    else if (isInFlight(probe, nowMs)) inFlightCount += 1;
  }
  const due: { readonly osd: OsdId; readonly sentAtMs: number }[] = [];
  for (const osd of suspects) {
    const probe = probes.get(osd);
    const sentAtMs = probe?.sentAtMs ?? Number.NEGATIVE_INFINITY;
    if (probe !== undefined && isInFlight(probe, nowMs)) continue;
    if (nowMs - sentAtMs >= PROBE_INTERVAL_MS) due.push({ osd, sentAtMs });
  }
  due.sort((left, right) => left.sentAtMs - right.sentAtMs || left.osd - right.osd);
  const started = due
    .slice(0, Math.max(0, MAX_PROBES_IN_FLIGHT - inFlightCount))
    .map(({ osd }) => osd);
  for (const osd of started) startProbe(probes, osd, nowMs);
  return started;
}

/** Returns false if no probe was in flight, for example because the incarnation has ended. */
export function recordProbeResult(probes: Probes, osd: OsdId, result: ProbeResult): boolean {
  const probe = probes.get(osd);
  if (probe?.inFlightSinceMs === undefined) return false;
  if (result === "timeout") probe.failingSinceMs ??= probe.inFlightSinceMs;
  if (result === "ok") probe.failingSinceMs = undefined;
  probe.isRefused = result === "refused";
  probe.inFlightSinceMs = undefined;
  return true;
}

export type ProbeStatus =
  { readonly type: "refused" } | { readonly type: "timeout"; readonly forMs: number } | undefined;

export function probeStatusOf(probes: Probes, osd: OsdId, nowMs: number): ProbeStatus {
  const probe = probes.get(osd);
  if (probe?.isRefused === true) return { type: "refused" };
  if (probe?.failingSinceMs === undefined) return undefined;
  return { type: "timeout", forMs: nowMs - probe.failingSinceMs };
}

function isInFlight({ inFlightSinceMs }: Probe, nowMs: number): boolean {
  return inFlightSinceMs !== undefined && nowMs - inFlightSinceMs < PROBE_LOST_MS;
}

function startProbe(probes: Probes, osd: OsdId, nowMs: number): void {
  const previous = probes.get(osd) ?? { isRefused: false, failingSinceMs: undefined };
  probes.set(osd, { ...previous, inFlightSinceMs: nowMs, sentAtMs: nowMs });
}
