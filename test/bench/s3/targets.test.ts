import { afterEach, expect, test, vi } from "vitest";
import type { Round } from "../../../bench/s3/rounds.ts";
import { SIDES, type Side } from "../../../bench/s3/sides.ts";
import { evaluateTarget } from "../../../bench/s3/targets.ts";
import { WORKLOADS } from "../../../bench/s3/workloads.ts";

afterEach(() => vi.unstubAllEnvs());

test.each([
  ["put-4k", "replicated", { kelp: 130, baseline: 100, minio: 100 }, "met"],
  ["put-4k", "replicated", { kelp: 190, baseline: 190, minio: 100 }, "met"],
  ["put-4k", "replicated", { kelp: 129, baseline: 100, minio: 100, rgw: 1 }, "missed"],
  ["put-4k", "replicated", { kelp: 129, baseline: 100 }, "unknown"],
  ["put-4k", "replicated", { baseline: 200, minio: 100 }, "unknown"],
  ["put-4k", "single", { kelp: 100, baseline: 100 }, "met"],
  ["put-4k", "single", { kelp: 99, baseline: 100, minio: 1 }, "missed"],
  ["put-4m", "erasure", { kelp: 180, baseline: 100 }, "met"],
  ["put-4m", "hard-disk", { kelp: 180, baseline: 100 }, "missed"],
] as const)("%s on a %s cluster at %j is %s", (name, cluster, rates, verdict) => {
  vi.stubEnv("BENCH_CLUSTER", cluster);
  const rounds = new Map(
    Object.entries(rates).map(([side, perSecond]) => [
      SIDES[side as keyof typeof SIDES],
      [{ perSecond, p99Ms: 1, cpuMs: 1 }],
    ]),
  );
  expect(evaluateTarget({ workload: WORKLOADS[name], rounds })).toBe(verdict);
});

test.each([
  ["put-4m", { cpuMs: 85 }, "met"],
  ["put-4m", { cpuMs: 86, perSecond: 200 }, "missed"],
  ["get-4m", { perSecond: 130, sentPerByte: 1.1 }, "met"],
  ["get-4m", { perSecond: 130, sentPerByte: 1.2 }, "missed"],
  ["get-4m", { perSecond: 129, sentPerByte: 1 }, "missed"],
] as const)("%s on joined hosts with %j is %s", (name, change, verdict) => {
  vi.stubEnv("BENCH_PROFILE", "hosts");
  const baseline = { perSecond: 100, p99Ms: 1, cpuMs: 100, sentPerByte: 1.7 };
  const rounds = new Map<Side, Round[]>([
    [SIDES.kelp, [{ ...baseline, ...change }]],
    [SIDES.baseline, [baseline]],
  ]);
  expect(evaluateTarget({ workload: WORKLOADS[name], rounds })).toBe(verdict);
});
