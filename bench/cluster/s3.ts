/** S3 throughput of Kelp. BENCH_SIDES adds other systems, and BENCH_WORKLOADS selects workloads. */

import { measureSides, type Round, type S3Results } from "../s3/rounds.ts";
import { isInstalled, SIDES, type Side } from "../s3/sides.ts";
import { evaluateTarget } from "../s3/targets.ts";
import { type TargetWorkload, WORKLOADS } from "../s3/workloads.ts";
import { workloadName } from "../s3-load/load-generator.ts";
import {
  type Bench,
  type Measurement,
  type Progress,
  type Scale,
  selectCases,
  summarize,
} from "../support/bench.ts";

const { BENCH_SIDES, BENCH_WORKLOADS } = process.env;

/** True unless the environment limits the run to some sides or workloads. */
export const IS_COMPLETE_RUN = BENCH_SIDES === undefined && BENCH_WORKLOADS === undefined;

export const s3Bench: Bench = {
  name: "s3",
  about: "S3 throughput with three OSDs",
  skippedParts: () => listMissingSides("kelp"),
  run: async (scale, progress) => toMeasurements(await measureS3(scale, progress, "kelp")),
};

/** Without BENCH_SIDES, measures `defaultSides`, or else every side that is installed. */
export async function measureS3(scale: Scale, progress: Progress, defaultSides?: string) {
  const sides = selectSides(defaultSides).filter(isInstalled);
  const workloads = selectCases<TargetWorkload>(WORKLOADS, BENCH_WORKLOADS, "BENCH_WORKLOADS");
  const results = await measureSides(sides, workloads, scale, progress);
  if (results.failures.length === 0) return results;
  // The remaining figures of a long run are still useful, but a smoke test must fail.
  if (scale === "tiny") throw new Error(results.failures.join("\n"));
  for (const failure of results.failures) console.error(`\nfailed: ${failure}`);
  process.exitCode = 1;
  return results;
}

export function listMissingSides(defaultSides?: string): string[] {
  const missing = selectSides(defaultSides).filter((side) => !isInstalled(side));
  return missing.map(({ title, program }) => `${title}; ${program?.hint}`);
}

function selectSides(defaultSides: string | undefined): Side[] {
  return selectCases<Side>(SIDES, BENCH_SIDES ?? defaultSides, "BENCH_SIDES");
}

export function toMeasurements({ workloads }: S3Results): Measurement[] {
  return workloads.flatMap((measured) =>
    [...measured.rounds].flatMap(([side, rounds]) => {
      const what = `${workloadName(measured.workload)}, ${side.title}`;
      const summarizeField = (field: keyof Round) => summarize(rounds.map((round) => round[field]));
      const figures = [
        { what, ...summarizeField("perSecond"), unit: "/s" },
        { what: `${what}, p99`, ...summarizeField("p99Ms"), unit: "ms" },
        { what: `${what}, CPU`, ...summarizeField("cpuMs"), unit: "ms" },
      ];
      if (side.kind !== "kelp") return figures;
      const { ratios, floorRatio } = evaluateTarget(measured, side);
      const targets = [...ratios, ...(floorRatio ? [floorRatio] : [])].map(
        ({ other, value, atLeast }) => ({
          what: `${what} vs ${other.title}`,
          value,
          unit: "x",
          atLeast,
        }),
      );
      return [...figures, ...targets];
    }),
  );
}
