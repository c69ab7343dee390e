/** What came of a run, as it is written down: the verdict, how long clients waited for what, and curves. */

import type { Act } from "./act-log.ts";
import { longestWaits, type Moment, momentsOf, waits } from "./availability.ts";
import { describeFault, type Fault, isGrayKind, kindOfFault } from "./fault.ts";
import type { HealthMoment } from "./health-watch.ts";
import { FINDING_KINDS, type Finding, type FindingKind, judge } from "./judge.ts";

/** Of a write, while a single process, disk or host is in trouble. */
export const WAIT_TARGET_MS = 10_000;
/** A gray failure takes longer to diagnose. */
export const GRAY_WAIT_TARGET_MS = 15_000;
const MOMENT_MS = 1_000;

export interface HappenedFault {
  readonly fault: Fault;
  /** What it came to. */
  readonly note?: string | undefined;
  /** Why it could not be done, or undone. */
  readonly failure?: string;
  /** Everything was well when it began. */
  readonly isAlone: boolean;
  readonly startMs: number;
  /** When it was undone. */
  readonly endMs: number;
}

export interface History {
  readonly seed: number;
  readonly durationMs: number;
  readonly endMs: number;
  readonly faults: readonly HappenedFault[];
  /** From the last fault to HEALTH_OK; undefined if it never came. */
  readonly healMs: number | undefined;
  /** Whether everything could be read at the end. */
  readonly isAudited: boolean;
  readonly acts: readonly Act[];
  readonly failures: Readonly<Record<string, number>>;
  readonly health: readonly HealthMoment[];
}

export interface ReportedFault {
  readonly kind: string;
  readonly text: string;
  readonly note?: string | undefined;
  readonly failure?: string;
  /** Everything was well when it began: what followed until the next one is its own doing. */
  readonly isAlone: boolean;
  readonly startMs: number;
  readonly endMs: number;
  /** The longest that somebody waited for a write, from this fault to the next. */
  readonly s3WaitMs: number;
  readonly znodeWaitMs: number;
}

export interface KindOfFault {
  readonly kind: string;
  readonly count: number;
  /** Of those that struck alone; undefined if none did. */
  readonly s3WaitMs: number | undefined;
  readonly znodeWaitMs: number | undefined;
}

export interface ChaosReport {
  readonly seed: number;
  readonly durationMs: number;
  readonly endMs: number;
  readonly operations: {
    readonly s3: number;
    readonly znodes: number;
    readonly unanswered: number;
  };
  readonly findings: readonly Finding[];
  readonly counts: Readonly<Record<FindingKind, number>>;
  readonly healMs: number | undefined;
  readonly isAudited: boolean;
  readonly kinds: readonly KindOfFault[];
  readonly faults: readonly ReportedFault[];
  readonly failures: Readonly<Record<string, number>>;
  readonly health: readonly HealthMoment[];
  readonly curves: { readonly s3: readonly Moment[]; readonly znodes: readonly Moment[] };
}

export function reportOf(history: History): ChaosReport {
  const { seed, durationMs, endMs, healMs, isAudited, acts, failures, health } = history;
  const findings = judge(acts);
  const faults = reportedFaults(history);
  const curves = {
    s3: momentsOf(acts, "s3", MOMENT_MS),
    znodes: momentsOf(acts, "znodes", MOMENT_MS),
  };
  const sum = (moments: readonly Moment[], of: (moment: Moment) => number): number =>
    moments.reduce((total, moment) => total + of(moment), 0);
  return {
    ...{ seed, durationMs, endMs, healMs, isAudited, findings, faults, failures, health, curves },
    operations: {
      s3: sum(curves.s3, ({ answered }) => answered),
      znodes: sum(curves.znodes, ({ answered }) => answered),
      unanswered: sum([...curves.s3, ...curves.znodes], ({ failed }) => failed),
    },
    counts: Object.fromEntries(
      FINDING_KINDS.map((kind) => [kind, findings.filter((each) => each.kind === kind).length]),
    ) as Record<FindingKind, number>,
    kinds: kindsOf(faults),
  };
}

function reportedFaults({ acts, faults }: History): ReportedFault[] {
  const startsMs = faults.map(({ startMs }) => startMs);
  const s3 = longestWaits(waits(acts, "s3"), startsMs);
  const znodes = longestWaits(waits(acts, "znodes"), startsMs);
  return faults.map(({ fault, ...rest }, index) => ({
    kind: kindOfFault(fault),
    text: describeFault(fault),
    ...rest,
    s3WaitMs: s3[index] ?? 0,
    znodeWaitMs: znodes[index] ?? 0,
  }));
}

function kindsOf(faults: readonly ReportedFault[]): KindOfFault[] {
  const kinds = [...new Set(faults.map(({ kind }) => kind))].toSorted();
  return kinds.map((kind) => {
    const all = faults.filter((fault) => fault.kind === kind);
    const alone = all.filter(({ isAlone }) => isAlone);
    const longest = (waitsMs: readonly number[]): number | undefined =>
      waitsMs.length === 0 ? undefined : Math.max(...waitsMs);
    return {
      kind,
      count: all.length,
      s3WaitMs: longest(alone.map(({ s3WaitMs }) => s3WaitMs)),
      znodeWaitMs: longest(alone.map(({ znodeWaitMs }) => znodeWaitMs)),
    };
  });
}

export function isTooLong(waited: KindOfFault): boolean {
  return longerWait(waited) > targetOf(waited);
}

function targetOf({ kind }: KindOfFault): number {
  if (kind === kindOfFault({ type: "killAll" })) return Number.POSITIVE_INFINITY;
  return isGrayKind(kind) ? GRAY_WAIT_TARGET_MS : WAIT_TARGET_MS;
}

function longerWait({ s3WaitMs = 0, znodeWaitMs = 0 }: KindOfFault): number {
  return Math.max(s3WaitMs, znodeWaitMs);
}

/**
 * As `npm run sim` has them: 1 if anything was lost or wrong, 4 if the cluster did not get well by itself. 3 if the run was not what it
 * should be: who did no harm has shown nothing.
 */
export function exitCodeOf({ findings, healMs, isAudited, faults }: ChaosReport): 0 | 1 | 3 | 4 {
  if (findings.length > 0) return 1;
  if (healMs === undefined || !isAudited) return 4;
  return faults.some(({ failure }) => failure !== undefined) ? 3 : 0;
}

/** What else is not as it should be, in sentences. A wait depends on the machine, too, so it is told and no failure. */
export function remarksOn({ faults, kinds }: ChaosReport): string[] {
  const failed = faults.flatMap(({ text, failure }) =>
    failure === undefined ? [] : [`This fault could not be done: ${text} (${failure}).`],
  );
  const late = kinds
    .filter(isTooLong)
    .map(
      (each) =>
        `A client waited ${secondsOf(longerWait(each))} for a write after "${each.kind}"; the target is ${secondsOf(targetOf(each))}.`,
    );
  return [...failed, ...late];
}

/** 2871 -> "2.9 s". */
export function secondsOf(ms: number | undefined): string {
  return ms === undefined ? "–" : `${(ms / 1_000).toFixed(1)} s`;
}

/** For a terminal. */
export function summaryLines(report: ChaosReport): string[] {
  const { operations, findings, counts, healMs, kinds, isAudited } = report;
  const { s3, znodes, unanswered } = operations;
  return [
    `${s3} operations on S3 and ${znodes} on znodes were answered, ${unanswered} were not.`,
    ...FINDING_KINDS.map((kind) => `  ${kind.padEnd(20)}${counts[kind]}`),
    ...findings.map(
      ({ kind, store, key, atMs, explanation }) =>
        `\n${kind}: ${store} ${key} at ${secondsOf(atMs)}\n${explanation}`,
    ),
    "",
    "The longest that a client waited for a write after a single fault:",
    `  ${"".padEnd(28)}${"S3".padStart(8)}${"znodes".padStart(9)}`,
    ...kinds.map(waitsLine),
    "",
    healMs === undefined
      ? "It did not get well by itself after the last fault."
      : `HEALTH_OK ${secondsOf(healMs)} after the last fault, without help.`,
    ...(isAudited ? [] : ["Not everything could be read at the end."]),
    ...remarksOn(report),
  ];
}

function waitsLine(waited: KindOfFault): string {
  const { kind, s3WaitMs, znodeWaitMs } = waited;
  const remark = isTooLong(waited) ? "  over the target" : "";
  return `  ${kind.padEnd(28)}${secondsOf(s3WaitMs).padStart(8)}${secondsOf(znodeWaitMs).padStart(9)}${remark}`;
}
