import { type Cluster, createCluster } from "../../../bench/placement/cluster.ts";
import { buildMap, RULE_ID, type Topology } from "../../../bench/placement/topology.ts";
import type { CrushMap } from "../../../crush/map/types.ts";

/** Defaults to two racks of two hosts of two equal OSDs, with the host as failure domain. */
export function generateMap(topology: Partial<Topology> = {}): CrushMap {
  const sizes = { racks: 2, hosts: 2, osds: 2 };
  return buildMap({ ...sizes, weights: "equal", domain: "host", seed: 1, ...topology });
}

export function generateCluster(topology: Partial<Topology> = {}, replicas = 2): Cluster {
  return createCluster(generateMap(topology), { ruleId: RULE_ID, replicas });
}
