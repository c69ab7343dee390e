/** The kinds of cluster that Kelp and its baseline can run as. */

import { KELP_SCRIPT } from "../../test/harness/kelp-script.ts";
import { selectCases } from "../support/bench.ts";
import { findNode } from "./local-kelp.ts";
import { isHostsProfile } from "./site.ts";

export interface ClusterKind {
  /** Each host has one OSD. Absent if the cluster is a single process. */
  readonly hostCount?: number;
  /** Further options of `kelp up` or `kelp bootstrap`. */
  readonly options: readonly string[];
  readonly hasSlowDisks?: boolean;
}

const REPLICATED: ClusterKind = { hostCount: 3, options: [] };
export const ERASURE: ClusterKind = { hostCount: 4, options: ["--erasure=2+2"] };

const CLUSTERS: Record<string, ClusterKind> = {
  replicated: REPLICATED,
  erasure: ERASURE,
  single: { options: ["--single"] },
  "hard-disk": { ...REPLICATED, hasSlowDisks: true },
};

export function selectCluster() {
  const { BENCH_CLUSTER = "replicated" } = process.env;
  const [kind = REPLICATED] = selectCases(CLUSTERS, BENCH_CLUSTER, "BENCH_CLUSTER");
  const hasOwnNode = findNode(KELP_SCRIPT) !== process.execPath;
  const isDefault = kind === REPLICATED && !hasOwnNode && !isHostsProfile();
  return { ...kind, isDefault, name: BENCH_CLUSTER };
}
