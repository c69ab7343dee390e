/** The workloads of the S3 comparison, and Kelp's targets for them. */
import { type Workload, workloadName } from "../s3-load/load-generator.ts";

/**
 * Minimum throughput relative to other sides, with commit 7fd12bd4 as the baseline. Reaching either
 * ratio meets the target.
 */
export type Target = Readonly<Partial<Record<"baseline" | "minio", number>>>;

export interface TargetWorkload extends Workload {
  readonly target: Target;
  /** V8 optimizes a function only after thousands of calls, however long they take. */
  readonly warmUpCount: number;
  /** Variants run only on Kelp and its baseline. */
  readonly variant?: "random keys" | "one client";
}

export const NO_SLOWER: Target = { baseline: 1 };

export const SMALL = { size: 4 << 10, concurrency: 16, warmUpCount: 10_000 };
const MEDIUM = { size: 64 << 10, concurrency: 16, warmUpCount: 10_000 };
export const LARGE = { size: 4 << 20, concurrency: 4, warmUpCount: 100 };
const LISTING = { size: SMALL.size, concurrency: 1, warmUpCount: 100 };

export const WORKLOADS = {
  "put-4k": { operation: "put", ...SMALL, target: { baseline: 1.3, minio: 1.9 } },
  "get-4k": { operation: "get", ...SMALL, target: { baseline: 1.2, minio: 1.5 } },
  list: { operation: "list", ...LISTING, target: NO_SLOWER },
  delete: { operation: "delete", ...SMALL, target: { baseline: 1.3, minio: 1.9 } },
  "put-64k": { operation: "put", ...MEDIUM, target: { baseline: 1.5, minio: 1 } },
  "get-64k": { operation: "get", ...MEDIUM, target: { baseline: 1.3, minio: 0.85 } },
  "put-4m": { operation: "put", ...LARGE, target: { baseline: 2.2, minio: 0.65 } },
  "get-4m": { operation: "get", ...LARGE, target: { baseline: 1.2, minio: 0.55 } },
} as const satisfies Record<string, TargetWorkload>;

export const VARIANTS = Object.fromEntries(
  Object.entries(WORKLOADS).flatMap(([name, workload]): [string, TargetWorkload][] => [
    [`${name}:random`, { ...workload, variant: "random keys", target: NO_SLOWER }],
    [`${name}:1`, { ...workload, variant: "one client", concurrency: 1, target: NO_SLOWER }],
  ]),
);

export function workloadTitle(workload: TargetWorkload): string {
  return workloadName(workload) + (workload.variant ? `, ${workload.variant}` : "");
}
