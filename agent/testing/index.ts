/**
 * `kelp-storage/testing`: runs a complete cluster inside the calling process. The cluster logs nothing,
 * listens only on loopback, and leaves no open handles after `stop()`.
 */

import type { Cluster, ClusterOptions } from "./cluster-types.ts";
import { openTestCluster } from "./test-cluster.ts";

export type { Fault, FaultOptions, FaultType, LoggedRequest } from "./fault-types.ts";
export type { Cluster, ClusterOptions };

/** Starts a cluster and resolves when its S3 endpoint is ready. */
export async function startCluster(options: ClusterOptions = {}): Promise<Cluster> {
  return (await openTestCluster(options)).cluster;
}
