/** Evaluates Kelp's throughput targets. */
import { compareSides } from "../load/turns.ts";
import type { Measurement } from "../support/bench.ts";
import { verdict } from "../support/report.ts";
import { selectTarget } from "./clusters.ts";
import type { WorkloadRounds } from "./rounds.ts";
import { SIDES } from "./sides.ts";
import { workloadTitle } from "./workloads.ts";

export function compareWithTargets({ workload, rounds }: WorkloadRounds): Measurement[] {
  const { baseline, minio } = selectTarget(workload);
  const targets = { [SIDES.baseline.title]: baseline, [SIDES.minio.title]: minio };
  return compareSides({ title: workloadTitle(workload), targets }, rounds);
}

export function evaluateTarget(measured: WorkloadRounds): "met" | "missed" | "unknown" {
  const verdicts = compareWithTargets(measured).map(verdict).filter(Boolean);
  if (verdicts.includes("ok")) return "met";
  // The ratio to a side that was not measured might have met the target.
  const isComplete = verdicts.length === Object.keys(selectTarget(measured.workload)).length;
  return isComplete ? "missed" : "unknown";
}
