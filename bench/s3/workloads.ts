/** The workloads of the S3 comparison, and Kelp's targets for them. */
import { type Workload, workloadName } from "../s3-load/load-generator.ts";

export interface Target {
  /** Minimum throughput relative to that side. Reaching either ratio is enough. */
  readonly baseline?: number;
  readonly minio?: number;
  /** CPU time per request, relative to the baseline. */
  readonly maxCpuRatio?: number;
  /** Bytes that the hosts send per byte of the objects. */
  readonly maxSentPerByte?: number;
}

export interface TargetWorkload extends Workload {
  /** For `kelp up`, with commit 7fd12bd4 as the baseline. */
  readonly target: Target;
  /** For BENCH_PROFILE=hosts, with commit 3257727b as the baseline. */
  readonly hostsTarget?: Target;
  /** Limits the hosts' links. Requests are then slow, so a turn has a fixed number of them. */
  readonly links?: { readonly mbit: number; readonly requestCount: number };
  /** Spreads the clients over all hosts, except for the baseline, whose endpoint has one address. */
  readonly usesAllHosts?: boolean;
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
  "put-4m": {
    operation: "put",
    ...LARGE,
    target: { baseline: 2.2, minio: 0.65 },
    hostsTarget: { maxCpuRatio: 0.85 },
  },
  "get-4m": {
    operation: "get",
    ...LARGE,
    target: { baseline: 1.2, minio: 0.55 },
    hostsTarget: { baseline: 1.3, maxSentPerByte: 1.1 },
  },
} as const satisfies Record<string, TargetWorkload>;

export const LINK_WORKLOADS = {
  "get-4m:1gbit": {
    ...WORKLOADS["get-4m"],
    concurrency: 12,
    usesAllHosts: true,
    warmUpCount: 3 * LARGE.warmUpCount,
    links: { mbit: 1_000, requestCount: 96 },
    hostsTarget: { baseline: 1.8, maxSentPerByte: 1.1 },
  },
  "put-4m:200mbit": {
    ...WORKLOADS["put-4m"],
    concurrency: 16,
    links: { mbit: 200, requestCount: 24 },
    hostsTarget: { maxSentPerByte: 3 },
  },
} as const satisfies Record<string, TargetWorkload>;

const VARIANT_TARGETS = { target: NO_SLOWER, hostsTarget: NO_SLOWER };

export const VARIANTS = Object.fromEntries(
  Object.entries(WORKLOADS).flatMap(([name, workload]): [string, TargetWorkload][] => [
    [`${name}:random`, { ...workload, variant: "random keys", ...VARIANT_TARGETS }],
    [`${name}:1`, { ...workload, variant: "one client", concurrency: 1, ...VARIANT_TARGETS }],
  ]),
);

export function workloadTitle(workload: TargetWorkload): string {
  const { variant, links } = workload;
  return [workloadName(workload), variant, links && `${links.mbit} Mbit/s`]
    .filter(Boolean)
    .join(", ");
}
