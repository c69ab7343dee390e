/**
 * Independently checks that an OSD is marked down only with two pieces of evidence (invariant C4).
 * It records peers' failure reports, lost registrations and failed controller probes as they
 * happen. A registration is the OSD's ephemeral znode.
 */
import type { Epoch, OsdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";

/** Maximum age of evidence when the epoch is published, allowing for delays caused by faults. */
const MAX_EVIDENCE_AGE_MS = 30_000;
/** Tolerance for clock drift and read latency. */
const DRIFT_MS = 100;
/** Either end of a link may be marked down once one OSD has reported the link this often. */
const MIN_LINK_REPORTS = 3;

interface FailureReport {
  readonly reporter: OsdId;
  readonly reportedMs: number;
}

interface UnregisteredInterval {
  readonly fromMs: number;
  untilMs: number;
}

export interface Incarnation {
  readonly osd: OsdId;
  readonly upFrom: Epoch;
}

export class FailureEvidence {
  readonly #hostOf: (osd: OsdId) => string;
  readonly #registrationTimeoutMs: number;
  readonly #reports = new Map<string, FailureReport[]>();
  /** Failure reports for the links of each OSD. */
  readonly #links = new Map<OsdId, { readonly link: string; readonly reportedMs: number }[]>();
  readonly #failedProbes = new Map<string, number[]>();
  readonly #unregisteredIntervals = new Map<OsdId, UnregisteredInterval[]>();

  constructor(options: {
    readonly hostOf: (osd: OsdId) => string;
    /** Being unregistered for this long is sufficient evidence by itself. */
    readonly registrationTimeoutMs: number;
  }) {
    this.#hostOf = options.hostOf;
    this.#registrationTimeoutMs = options.registrationTimeoutMs;
  }

  recordFailureReport(target: Incarnation, report: FailureReport): void {
    append(this.#reports, keyOf(target), report);
  }

  recordLinkFailure(ends: readonly [reporter: OsdId, peer: OsdId], reportedMs: number): void {
    for (const osd of ends) append(this.#links, osd, { link: ends.join(), reportedMs });
  }

  recordProbeFailure(target: Incarnation, nowMs: number): void {
    append(this.#failedProbes, keyOf(target), nowMs);
  }

  recordLostRegistration(osd: OsdId, nowMs: number): void {
    append(this.#unregisteredIntervals, osd, { fromMs: nowMs, untilMs: Number.POSITIVE_INFINITY });
  }

  recordRegistration(osd: OsdId, nowMs: number): void {
    const last = this.#unregisteredIntervals.get(osd)?.at(-1);
    if (last !== undefined && last.untilMs > nowMs) last.untilMs = nowMs;
  }

  get lostRegistrationCount(): number {
    return [...this.#unregisteredIntervals.values()].reduce((sum, { length }) => sum + length, 0);
  }

  /** Returns undefined if the evidence was sufficient, and otherwise describes it. */
  checkMarkDown(
    { osd, upFrom }: Incarnation,
    { before, upMs, downMs }: { before: OsdMap; upMs: number; downMs: number },
  ): string | undefined {
    const sinceMs = downMs - MAX_EVIDENCE_AGE_MS;
    const key = keyOf({ osd, upFrom });
    const reporters = new Set(
      (this.#reports.get(key) ?? [])
        .filter((report) => report.reportedMs >= sinceMs)
        .map((report) => report.reporter),
    );
    const hosts = new Set([...reporters].map(this.#hostOf)).size;
    const peers = reporters.size >= 2 && hasAtMostOneUpHost(before, osd) ? 2 : Math.min(hosts, 2);
    const intervals = this.#unregisteredIntervals.get(osd) ?? [];
    const wasUnregistered = intervals.some(({ untilMs }) => untilMs >= Math.max(sinceMs, upMs));
    const hasFailedProbe = (this.#failedProbes.get(key) ?? []).some((atMs) => atMs >= sinceMs);
    const count = peers + Number(wasUnregistered) + Number(hasFailedProbe);
    if (count >= 2) return undefined;
    const reports = new Map<string, number[]>();
    for (const { link, reportedMs } of this.#links.get(osd) ?? []) {
      if (reportedMs >= Math.max(sinceMs, upMs) && reportedMs <= downMs)
        append(reports, link, reportedMs);
    }
    if ([...reports.values()].some(({ length }) => length >= MIN_LINK_REPORTS)) return undefined;
    // A registration by a later incarnation does not count for this incarnation.
    const first = intervals.find(({ untilMs }) => untilMs >= upMs);
    const unregisteredMs = first === undefined ? 0 : downMs - Math.max(first.fromMs, upMs);
    if (unregisteredMs >= this.#registrationTimeoutMs - DRIFT_MS) return undefined;
    return `with ${count} of 2 required pieces of evidence`;
  }
}

function keyOf({ osd, upFrom }: Incarnation): string {
  return `${osd}@${upFrom}`;
}

function append<K, V>(lists: Map<K, V[]>, key: K, value: V): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [value]);
  else list.push(value);
}

function hasAtMostOneUpHost({ osds }: OsdMap, without: OsdId): boolean {
  const hosts = new Set<string>();
  for (const [id, { up, host }] of osds) if (up && id !== without) hosts.add(host);
  return hosts.size <= 1;
}
