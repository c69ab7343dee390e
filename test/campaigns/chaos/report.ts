/** Builds the report of a chaos run: anomalies, client waits by fault, and time series. */

import { ANOMALY_KINDS, type Anomaly, type AnomalyKind, findAnomalies } from "./checker.ts";
import type { HealthChange } from "./cluster.ts";
import { describeFault, type Fault, isGrayKind, kindOfFault } from "./fault.ts";
import { hasWritten, type OperationRecord, PROTOCOLS, type Protocol } from "./history.ts";

/** Target for the longest write outage after the failure of one process, disk or host. */
export const WAIT_TARGET_MS = 10_000;
/** A gray failure takes longer to diagnose, and block and NFS servers wait for a lease to expire. */
export const LONG_WAIT_TARGET_MS = 15_000;
const SAMPLE_MS = 1_000;

type ByProtocol<T> = Readonly<Record<Protocol, T>>;

export function byProtocol<T>(compute: (protocol: Protocol) => T): ByProtocol<T> {
  return Object.fromEntries(PROTOCOLS.map((each) => [each, compute(each)])) as ByProtocol<T>;
}

export interface InjectedFault {
  readonly fault: Fault;
  /** Details known only after injection, such as the daemon that was hit. */
  readonly note?: string | undefined;
  /** The error, if the fault could not be injected or removed. */
  readonly failure?: string;
  /** True if the fault overlapped no other: the cluster was healthy when it started. */
  readonly isAlone: boolean;
  readonly startMs: number;
  /** When the fault was removed. */
  readonly endMs: number;
}

export interface RunResult {
  readonly seed: number;
  readonly durationMs: number;
  readonly endMs: number;
  readonly faults: readonly InjectedFault[];
  /** Time from the last fault to HEALTH_OK. Undefined if the cluster did not recover. */
  readonly healMs: number | undefined;
  /** Whether the final read of all keys completed. */
  readonly isAudited: boolean;
  readonly records: readonly OperationRecord[];
  /** Violations outside the history, such as the findings of `kelp check fs:NAME`. */
  readonly problems: readonly string[];
  readonly failures: Readonly<Record<string, number>>;
  readonly health: readonly HealthChange[];
}

export interface ReportedFault extends Omit<InjectedFault, "fault"> {
  readonly kind: string;
  readonly text: string;
  /** The longest client wait between this fault and the next. */
  readonly waitsMs: ByProtocol<number>;
}

export interface FaultKindSummary {
  readonly kind: string;
  readonly count: number;
  /**
   * The longest wait over the non-overlapping faults of this kind. Undefined if there were none.
   */
  readonly waitsMs: ByProtocol<number> | undefined;
}

/** The contents of chaos.json. */
export interface ChaosReport extends Omit<RunResult, "faults" | "records"> {
  readonly operations: ByProtocol<number> & {
    /** Number of operations that failed or timed out. */
    readonly unanswered: number;
  };
  readonly findings: readonly Anomaly[];
  readonly counts: Readonly<Record<AnomalyKind, number>>;
  readonly kinds: readonly FaultKindSummary[];
  readonly faults: readonly ReportedFault[];
  /** Throughput and latency over time. */
  readonly curves: ByProtocol<readonly Sample[]>;
}

export function buildReport(result: RunResult): ChaosReport {
  const { records, ...run } = result;
  const findings = findAnomalies(records);
  const faults = reportedFaults(result);
  const curves = byProtocol((protocol) => computeSamples(records, protocol, SAMPLE_MS));
  const sum = (samples: readonly Sample[], of: (sample: Sample) => number): number =>
    samples.reduce((total, sample) => total + of(sample), 0);
  return {
    ...run,
    findings,
    faults,
    curves,
    operations: {
      ...byProtocol((protocol) => sum(curves[protocol], ({ answered }) => answered)),
      unanswered: sum(Object.values(curves).flat(), ({ failed }) => failed),
    },
    counts: Object.fromEntries(
      ANOMALY_KINDS.map((kind) => [kind, findings.filter((each) => each.kind === kind).length]),
    ) as Record<AnomalyKind, number>,
    kinds: summarizeKinds(faults),
  };
}

function reportedFaults({ records, faults }: RunResult): ReportedFault[] {
  const startsMs = faults.map(({ startMs }) => startMs);
  const waitsMs = byProtocol((each) => longestWaits(computeWaits(records, each), startsMs));
  return faults.map(({ fault, ...rest }, index) => ({
    kind: kindOfFault(fault),
    text: describeFault(fault),
    ...rest,
    waitsMs: byProtocol((protocol) => waitsMs[protocol][index] ?? 0),
  }));
}

function summarizeKinds(faults: readonly ReportedFault[]): FaultKindSummary[] {
  const kinds = [...new Set(faults.map(({ kind }) => kind))].toSorted();
  return kinds.map((kind) => {
    const all = faults.filter((fault) => fault.kind === kind);
    const nonOverlapping = all.filter(({ isAlone }) => isAlone);
    const longest = byProtocol((protocol) =>
      Math.max(...nonOverlapping.map(({ waitsMs }) => waitsMs[protocol])),
    );
    return { kind, count: all.length, waitsMs: nonOverlapping.length === 0 ? undefined : longest };
  });
}

export function missesTarget(summary: FaultKindSummary): boolean {
  return lateProtocols(summary).length > 0;
}

function lateProtocols({ kind, waitsMs }: FaultKindSummary): Protocol[] {
  return PROTOCOLS.filter((protocol) => (waitsMs?.[protocol] ?? 0) > targetOf(kind, protocol));
}

function targetOf(kind: string, protocol: Protocol): number {
  if (kind === kindOfFault({ type: "killAll" })) return Number.POSITIVE_INFINITY;
  // A full OSD stays up and refuses writes.
  if (kind === kindOfFault({ type: "fillDisk", osd: 0, forMs: 0 })) return Number.POSITIVE_INFINITY;
  const isLong = isGrayKind(kind) || ["NBD", "iSCSI", "NFS", "NFSv4"].includes(protocol);
  return isLong ? LONG_WAIT_TARGET_MS : WAIT_TARGET_MS;
}

export function longestWait({ waitsMs }: FaultKindSummary): number {
  return Math.max(0, ...Object.values(waitsMs ?? []));
}

/**
 * Returns 1 for an anomaly and 4 for a failure to recover, as `npm run sim` does. Returns 3 if a
 * fault could not be injected, which makes the run inconclusive.
 */
export function exitCodeOf(report: ChaosReport): 0 | 1 | 3 | 4 {
  const { findings, problems, healMs, isAudited, faults } = report;
  if (findings.length > 0 || problems.length > 0) return 1;
  if (healMs === undefined || !isAudited) return 4;
  return faults.some(({ failure }) => failure !== undefined) ? 3 : 0;
}

/**
 * Lists failed injections and missed wait targets. Waits depend on the machine, so they do not fail
 * a run.
 */
export function listWarnings({ faults, kinds }: ChaosReport): string[] {
  const failed = faults.flatMap(({ text, failure }) =>
    failure === undefined ? [] : [`Fault injection failed: ${text} (${failure}).`],
  );
  const missedTargets = kinds.flatMap((each) =>
    lateProtocols(each).map(
      (protocol) =>
        `A client waited ${formatSeconds(each.waitsMs?.[protocol])} for a write to ${protocol} after "${each.kind}"; the target is ${formatSeconds(targetOf(each.kind, protocol))}.`,
    ),
  );
  return [...failed, ...missedTargets];
}

/** Formats 2871 as "2.9 s". */
export function formatSeconds(ms: number | undefined): string {
  return ms === undefined ? "–" : `${(ms / 1_000).toFixed(1)} s`;
}

/** Formats the report for a terminal. */
export function summaryLines(report: ChaosReport): string[] {
  const { operations, findings, problems, counts, healMs, kinds, isAudited } = report;
  const completed = PROTOCOLS.map((protocol) => `${protocol} ${operations[protocol]}`);
  return [
    `Completed operations: ${completed.join(", ")}; ${operations.unanswered} failed or timed out.`,
    ...ANOMALY_KINDS.map((kind) => `  ${kind.padEnd(20)}${counts[kind]}`),
    ...findings.map(
      ({ kind, protocol, key, atMs, explanation }) =>
        `\n${kind}: ${protocol} ${key} at ${formatSeconds(atMs)}\n${explanation}`,
    ),
    ...problems,
    "",
    "Longest wait for a write after a single fault:",
    formatRow("", PROTOCOLS),
    ...kinds.map(waitsLine),
    "",
    healMs === undefined
      ? "The cluster did not recover after the last fault."
      : `HEALTH_OK ${formatSeconds(healMs)} after the last fault.`,
    ...(isAudited ? [] : ["The final read of all keys did not complete."]),
    ...listWarnings(report),
  ];
}

function waitsLine(summary: FaultKindSummary): string {
  const waits = PROTOCOLS.map((protocol) => formatSeconds(summary.waitsMs?.[protocol]));
  const remark = missesTarget(summary) ? "  over the target" : "";
  return formatRow(summary.kind, waits) + remark;
}

function formatRow(heading: string, cells: readonly string[]): string {
  return `  ${heading.padEnd(27)}${cells.map((cell) => cell.padStart(8)).join("")}`;
}

interface Span {
  readonly startMs: number;
  readonly endMs: number;
}

/**
 * Returns the periods for which clients waited. A wait normally spans one request. After a failed
 * request, it lasts until the client's next successful write, or until the end of the run. Reads
 * count too, because a client that is blocked on a read cannot write.
 */
export function computeWaits(records: readonly OperationRecord[], protocol: Protocol): Span[] {
  const waitStartedAtMs = new Map<string, number>();
  const spans: Span[] = [];
  let endMs = 0;
  for (const record of records) {
    // Clients have stopped writing once the audit begins.
    if (record.method === "audit") break;
    endMs = Math.max(endMs, record.returnedMs);
    if (record.protocol !== protocol) continue;
    const startMs = waitStartedAtMs.get(record.client) ?? record.calledMs;
    if (record.outcome === undefined) {
      waitStartedAtMs.set(record.client, startMs);
    } else if (hasWritten(record) || !waitStartedAtMs.has(record.client)) {
      waitStartedAtMs.delete(record.client);
      spans.push({ startMs, endMs: record.returnedMs });
    }
  }
  for (const startMs of waitStartedAtMs.values()) spans.push({ startMs, endMs });
  return spans;
}

/** Returns the longest wait between each start time and the next. */
export function longestWaits(spans: readonly Span[], startsMs: readonly number[]): number[] {
  return startsMs.map((fromMs, index) => {
    const toMs = startsMs[index + 1] ?? Number.POSITIVE_INFINITY;
    const waitsMs = spans.map(
      ({ startMs, endMs }) => Math.min(endMs, toMs) - Math.max(startMs, fromMs),
    );
    return waitsMs.reduce((longest, each) => Math.max(longest, each), 0);
  });
}

/** Throughput and latency over one interval of a chart. */
export interface Sample {
  readonly atMs: number;
  /** Number of operations that completed. */
  readonly answered: number;
  readonly failed: number;
  readonly medianMs: number;
  readonly slowestMs: number;
}

/** Each operation counts in the interval in which it completed. */
export function computeSamples(
  records: readonly OperationRecord[],
  protocol: Protocol,
  widthMs: number,
): Sample[] {
  const slots: OperationRecord[][] = [];
  let lastCalledAt = -1;
  for (const record of records) {
    // A listing has one record per key, but counts as one operation.
    if (record.calledAt === lastCalledAt) continue;
    lastCalledAt = record.calledAt;
    const slot = Math.floor(record.returnedMs / widthMs);
    while (slots.length <= slot) slots.push([]);
    if (record.protocol === protocol) slots[slot]?.push(record);
  }
  return slots.map((slot, index) => {
    const completed = slot.filter(({ outcome }) => outcome !== undefined);
    const latenciesMs = completed
      .map(({ calledMs, returnedMs }) => returnedMs - calledMs)
      .toSorted((one, other) => one - other);
    return {
      atMs: index * widthMs,
      answered: completed.length,
      failed: slot.length - completed.length,
      medianMs: latenciesMs[latenciesMs.length >> 1] ?? 0,
      slowestMs: latenciesMs.at(-1) ?? 0,
    };
  });
}
