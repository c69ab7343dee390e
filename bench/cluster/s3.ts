/** S3 throughput of Kelp. BENCH_SIDES adds other systems, and BENCH_WORKLOADS selects workloads. */

import { isHostsProfile } from "../load/site.ts";
import { formatTargets } from "../s3/report.ts";
import { measureSides, type S3Results } from "../s3/rounds.ts";
import { isInstalled, SIDES, type Side } from "../s3/sides.ts";
import { compareWithTargets } from "../s3/targets.ts";
import {
  LINK_WORKLOADS,
  type TargetWorkload,
  VARIANTS,
  WORKLOADS,
  workloadTitle,
} from "../s3/workloads.ts";
import {
  type Bench,
  type Measurement,
  type Progress,
  type Scale,
  selectCases,
  summarize,
} from "../support/bench.ts";

const selectDefaults = () => (isHostsProfile() ? "kelp,baseline,minio4" : "kelp,baseline");

export const s3Bench: Bench = {
  name: "s3",
  about: "S3 throughput with three OSDs",
  skippedParts: () => listMissingSides(selectDefaults()),
  run: async (scale, progress) =>
    toMeasurements(await measureS3(scale, progress, selectDefaults())),
};

/** Without BENCH_SIDES, measures `defaultSides`, or else every installed side except Kelp 2+2. */
export async function measureS3(
  scale: Scale,
  progress: Progress,
  defaultSides?: string,
  diskDirectory?: string,
) {
  const sides = selectSides(defaultSides).filter(isInstalled);
  const results = await measureSides(sides, selectWorkloads(), scale, progress, diskDirectory);
  if (scale === "full") console.error(`\n${formatTargets(results)}`);
  if (results.failures.length === 0) return results;
  // The remaining figures of a long run are still useful, but a smoke test must fail.
  if (scale === "tiny") throw new Error(results.failures.join("\n"));
  for (const failure of results.failures) console.error(`\nfailed: ${failure}`);
  process.exitCode = 1;
  return results;
}

export function selectWorkloads(): TargetWorkload[] {
  const defaults = { ...WORKLOADS, ...(isHostsProfile() && LINK_WORKLOADS) };
  const { BENCH_WORKLOADS = Object.keys(defaults).join() } = process.env;
  const cases = { ...defaults, ...VARIANTS };
  return selectCases<TargetWorkload>(cases, BENCH_WORKLOADS, "BENCH_WORKLOADS");
}

export function listMissingSides(defaultSides?: string): string[] {
  const missing = selectSides(defaultSides).filter((side) => !isInstalled(side));
  return missing.map(({ title, program }) => `${title}; ${program?.hint}`);
}

function selectSides(defaultSides: string | undefined): Side[] {
  const { local: _, kelp4, ...common } = SIDES;
  const { BENCH_SIDES = defaultSides } = process.env;
  if (!isHostsProfile()) return selectCases<Side>(common, BENCH_SIDES, "BENCH_SIDES");
  if (BENCH_SIDES === undefined) return Object.values(SIDES).filter((side) => side !== kelp4);
  return selectCases<Side>(SIDES, BENCH_SIDES, "BENCH_SIDES");
}

export function toMeasurements({ workloads }: S3Results): Measurement[] {
  return workloads.flatMap((measured) => [
    ...compareWithTargets(measured),
    ...[...measured.rounds].map(([side, rounds]) => ({
      what: `${workloadTitle(measured.workload)}, ${side.title}, p99`,
      ...summarize(rounds.map(({ p99Ms }) => p99Ms)),
      unit: "ms",
    })),
  ]);
}
