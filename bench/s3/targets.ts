/** Evaluates Kelp's targets. */

import { selectCluster } from "../load/cluster-kinds.ts";
import { isHostsProfile } from "../load/site.ts";
import { compareSides, ratioOf } from "../load/turns.ts";
import { type Measurement, summarize } from "../support/bench.ts";
import { verdict } from "../support/report.ts";
import type { WorkloadRounds } from "./rounds.ts";
import { SIDES } from "./sides.ts";
import {
  NO_SLOWER,
  type Target,
  type TargetWorkload,
  WORKLOADS,
  workloadTitle,
} from "./workloads.ts";

/** Targets of `kelp up` for other kinds of cluster than the default. */
const LARGE_PUT_TARGETS: Record<string, Target> = {
  erasure: { baseline: 1.8, minio: 0.65 },
  "hard-disk": { baseline: 2.2 },
};

function selectTarget(workload: TargetWorkload): Target {
  const { name, isDefault } = selectCluster();
  if (isDefault) return workload.target;
  if (isHostsProfile()) return { ...NO_SLOWER, ...(name === "replicated" && workload.hostsTarget) };
  return workload === WORKLOADS["put-4m"] ? (LARGE_PUT_TARGETS[name] ?? NO_SLOWER) : NO_SLOWER;
}

export function compareWithTargets(measured: WorkloadRounds): Measurement[] {
  return [...compareRates(measured), ...compareCosts(measured)];
}

function compareRates({ workload, rounds }: WorkloadRounds): Measurement[] {
  const { baseline, minio } = selectTarget(workload);
  const targets = { [SIDES.baseline.title]: baseline, [SIDES.minio.title]: minio };
  return compareSides({ title: workloadTitle(workload), targets }, rounds);
}

function compareCosts({ workload, rounds }: WorkloadRounds): Measurement[] {
  const { maxCpuRatio, maxSentPerByte } = selectTarget(workload);
  const title = workloadTitle(workload);
  const costs: Measurement[] = [];
  const [kelp, baseline] = [SIDES.kelp, SIDES.baseline].map((side) =>
    rounds.get(side)?.map(({ cpuMs }) => cpuMs),
  );
  if (maxCpuRatio && kelp && baseline)
    costs.push({ ...ratioOf(`${title}, CPU vs Baseline`, kelp, baseline), atMost: maxCpuRatio });
  for (const [side, turns] of rounds) {
    const sent = turns.flatMap(({ sentPerByte }) => sentPerByte ?? []);
    if (sent.length === 0) continue;
    const target = side === SIDES.kelp && maxSentPerByte ? { atMost: maxSentPerByte } : {};
    costs.push({
      what: `${title}, ${side.title}, sent`,
      ...summarize(sent),
      unit: "B/B",
      ...target,
    });
  }
  return costs;
}

export function evaluateTarget(measured: WorkloadRounds): "met" | "missed" | "unknown" {
  if (compareCosts(measured).map(verdict).includes("short")) return "missed";
  const verdicts = compareRates(measured).map(verdict).filter(Boolean);
  if (verdicts.includes("ok")) return "met";
  // The ratio to a side that was not measured might have met the target.
  const { baseline, minio } = selectTarget(measured.workload);
  return verdicts.length === [baseline, minio].filter(Boolean).length ? "missed" : "unknown";
}
