/** The kinds of cluster that Kelp and its baseline can run as. */

import { selectCases } from "../support/bench.ts";
import { isHostsProfile } from "./site.ts";

interface ClusterKind {
  /** Each host has one OSD. Absent if the cluster is a single process. */
  readonly hostCount?: number;
  /** Further options of `kelp up` or `kelp bootstrap`. */
  readonly options: readonly string[];
  readonly hasSlowDisks?: boolean;
}

const REPLICATED: ClusterKind = { hostCount: 3, options: [] };

const CLUSTERS: Record<string, ClusterKind> = {
  replicated: REPLICATED,
  erasure: { hostCount: 4, options: ["--erasure=2+2"] },
  single: { options: ["--single"] },
  "hard-disk": { ...REPLICATED, hasSlowDisks: true },
};

export function selectCluster() {
  const { BENCH_CLUSTER = "replicated", BENCH_NODE: node = process.execPath } = process.env;
  const [kind = REPLICATED] = selectCases(CLUSTERS, BENCH_CLUSTER, "BENCH_CLUSTER");
  const isDefault = kind === REPLICATED && node === process.execPath && !isHostsProfile();
  return { ...kind, node, isDefault, name: BENCH_CLUSTER };
}
