/** The kinds of cluster that Kelp and its baseline can run as in the S3 comparison. */
import { selectCases } from "../support/bench.ts";
import { NO_SLOWER, type Target, type TargetWorkload, WORKLOADS } from "./workloads.ts";

interface ClusterKind {
  /** Options of `kelp up`. */
  readonly options: readonly string[];
  readonly hasSlowDisks?: boolean;
  readonly largePutTarget?: Target;
}

const REPLICATED: ClusterKind = { options: ["--osds=3", "--hosts=3"] };

const CLUSTERS: Record<string, ClusterKind> = {
  replicated: REPLICATED,
  erasure: {
    options: ["--osds=4", "--hosts=4", "--erasure=2+2"],
    largePutTarget: { baseline: 1.8, minio: 0.65 },
  },
  single: { options: ["--single"] },
  "hard-disk": { ...REPLICATED, hasSlowDisks: true, largePutTarget: { baseline: 2.2 } },
};

export function selectCluster() {
  const { BENCH_CLUSTER = "replicated", BENCH_NODE: node = process.execPath } = process.env;
  const [kind = REPLICATED] = selectCases(CLUSTERS, BENCH_CLUSTER, "BENCH_CLUSTER");
  return { ...kind, node, isDefault: kind === REPLICATED && node === process.execPath };
}

export function selectTarget(workload: TargetWorkload): Target {
  const { isDefault, largePutTarget = NO_SLOWER } = selectCluster();
  if (isDefault) return workload.target;
  return workload === WORKLOADS["put-4m"] ? largePutTarget : NO_SLOWER;
}
