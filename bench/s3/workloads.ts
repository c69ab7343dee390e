/** The workloads of the S3 comparison, and Kelp's targets for them. */
import type { Workload } from "../s3-load/load-generator.ts";

/** Minimum throughput relative to other sides. All of the ratios must be reached. */
export type Target = Readonly<Partial<Record<"bestPeer" | "rgw" | "minio" | "floor", number>>>;

export interface TargetWorkload extends Workload {
  readonly target: Target;
  /** The target with `--blob-store files`, if it differs. */
  readonly filesTarget?: Target;
  /** The target is also met at this fraction of the floor with the same kind of store. */
  readonly floorRatio?: number;
}

const SMALL = { size: 4 << 10, concurrency: 16 };
const MEDIUM = { size: 64 << 10, concurrency: 16 };
const LARGE = { size: 4 << 20, concurrency: 4 };

export const WORKLOADS = {
  "put-4k": { operation: "put", ...SMALL, target: { bestPeer: 3.5 }, floorRatio: 0.8 },
  "get-4k": { operation: "get", ...SMALL, target: { bestPeer: 1.6 }, floorRatio: 0.8 },
  list: { operation: "list", ...SMALL, concurrency: 1, target: { bestPeer: 2.5 } },
  delete: { operation: "delete", ...SMALL, target: { bestPeer: 3.5 } },
  "put-64k": {
    operation: "put",
    ...MEDIUM,
    target: { bestPeer: 1.4 },
    filesTarget: { bestPeer: 2 },
    floorRatio: 0.8,
  },
  "get-64k": { operation: "get", ...MEDIUM, target: { bestPeer: 1.1 }, floorRatio: 0.8 },
  "put-4m": {
    operation: "put",
    ...LARGE,
    target: { floor: 0.9 },
    filesTarget: { rgw: 1.3, minio: 0.75 },
    floorRatio: 0.9,
  },
  "get-4m": { operation: "get", ...LARGE, target: { rgw: 1.2 }, floorRatio: 0.9 },
} as const satisfies Record<string, TargetWorkload>;
