import { expect, test } from "vitest";
import { SIDES } from "../../../bench/s3/sides.ts";
import { evaluateTarget } from "../../../bench/s3/targets.ts";
import { WORKLOADS } from "../../../bench/s3/workloads.ts";

const PEERS = { rgw: 50, minio: 100, garage: 10, seaweedfs: 1_000 };

test.each([
  ["put-4k", "kelp", 350, PEERS, "met"],
  ["put-4k", "kelp", 340, PEERS, "missed"],
  ["put-4k", "kelp", 340, { ...PEERS, floor: 400 }, "met"],
  ["put-4k", "kelp-files", 340, { ...PEERS, floor: 400, "floor-files": 500 }, "missed"],
  ["put-4k", "kelp", 350, { rgw: 50 }, "unknown"],
  ["put-64k", "kelp-files", 150, PEERS, "missed"],
  ["put-4m", "kelp", 500, PEERS, "unknown"],
  ["put-4m", "kelp-files", 70, PEERS, "missed"],
  ["put-4m", "kelp-files", 75, PEERS, "met"],
] as const)("%s by %s at %d/s beside %j is %s", (name, kelp, rate, others, verdict) => {
  const rounds = new Map(
    Object.entries({ ...others, [kelp]: rate }).map(([side, perSecond]) => [
      SIDES[side as keyof typeof SIDES],
      [{ perSecond, p99Ms: 1, cpuMs: 1 }],
    ]),
  );
  expect(evaluateTarget({ workload: WORKLOADS[name], rounds }, SIDES[kelp]).verdict).toBe(verdict);
});
