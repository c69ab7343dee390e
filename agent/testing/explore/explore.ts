/** Reruns a command with one fault at a time, and confirms each failure before it is reported. */

import type { Exit } from "../child.ts";
import type { LoggedRequest } from "../fault-types.ts";
import { planTrials, type Trial } from "./trials.ts";

/** One run of the command on a reset cluster, followed by the check. */
export interface Run {
  readonly command: Exit;
  /** Undefined if the user gave no check. */
  readonly check: Exit | undefined;
  /** The command's requests, without those of the check. */
  readonly requests: readonly LoggedRequest[];
}

/** "wrong data" means that the check failed. Otherwise the verdict describes the command. */
export type Verdict = "passed" | "gave up" | "hung" | "wrong data";

export interface Finding {
  readonly verdict: Exclude<Verdict, "passed">;
  readonly trial: Trial;
  readonly run: Run;
  /** Further trials of the same fault and kind of request that ended alike. They are not repeated. */
  readonly similar: Trial[];
}

export interface Exploration {
  readonly findings: readonly Finding[];
  /** The trials whose failure did not repeat, or came without the fault. */
  readonly unconfirmed: readonly Trial[];
  /** The trials that passed although their fault had no effect, so that they tested nothing. */
  readonly missed: readonly Trial[];
  /** A run without a fault that failed, and so ended the exploration. */
  readonly failedCleanRun: Run | undefined;
  readonly triedCount: number;
  readonly plannedCount: number;
}

export interface Explorer {
  run(trial?: Trial): Promise<Run>;
  hasTime(): boolean;
  onTrial(trial: Trial, triedCount: number, plannedCount: number): void;
  onFinding(finding: Finding): void;
}

export function judge({ command, check }: Run): Verdict {
  if (check !== undefined && check.status !== 0) return "wrong data";
  if (command.isTimedOut) return "hung";
  return command.status === 0 ? "passed" : "gave up";
}

/** `recorded` is a run without a fault that passed. */
export async function explore(explorer: Explorer, recorded: Run): Promise<Exploration> {
  const trials = planTrials(recorded.requests);
  const findings: Finding[] = [];
  const unconfirmed: Trial[] = [];
  const missed: Trial[] = [];
  let failedCleanRun: Run | undefined;
  let triedCount = 0;
  for (const trial of trials) {
    if (!explorer.hasTime()) break;
    explorer.onTrial(trial, triedCount, trials.length);
    triedCount += 1;
    const run = await explorer.run(trial);
    const verdict = judge(run);
    const faulted = findFaulted(run, trial);
    if (verdict === "passed") {
      if (faulted === undefined) missed.push(trial);
      continue;
    }
    const known = faulted && findings.find((finding) => isSimilar(finding, faulted, verdict));
    if (known !== undefined) {
      known.similar.push(trial);
      continue;
    }
    const repeated = await explorer.run(trial);
    const clean = await explorer.run();
    if (judge(clean) !== "passed") {
      failedCleanRun = clean;
      break;
    }
    if (faulted && findFaulted(repeated, trial) && judge(repeated) === verdict) {
      const finding = { verdict, trial, run: repeated, similar: [] };
      findings.push(finding);
      explorer.onFinding(finding);
    } else {
      unconfirmed.push(trial);
    }
  }
  return { findings, unconfirmed, missed, failedCleanRun, triedCount, plannedCount: trials.length };
}

/** Ignores the faults that the command injected itself, and a late write that was lost. */
export function findFaulted({ requests }: Run, trial: Trial): LoggedRequest | undefined {
  return requests.find(({ fault, operation, ordinal, status }) => {
    if (fault !== trial.type || operation !== trial.operation || ordinal < trial.ordinal)
      return false;
    return fault !== "late-write" || status !== undefined;
  });
}

function isSimilar(finding: Finding, faulted: LoggedRequest, verdict: Verdict): boolean {
  const { trial, run } = finding;
  if (finding.verdict !== verdict || trial.type !== faulted.fault) return false;
  const { operation, isConditional } = faulted;
  return trial.operation === operation && findFaulted(run, trial)?.isConditional === isConditional;
}
