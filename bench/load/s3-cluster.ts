/** Starts a gateway process and a user on top of a test cluster. */

import type { PoolId } from "../../cluster/base/ids.ts";
import type { ErasureProfile } from "../../cluster/erasure/profile.ts";
import { GATEWAY_POOL_NAMES } from "../../cluster/map/pool-info.ts";
import { TestCluster } from "../../test/harness/cluster/test-cluster.ts";
import type { LoadEndpoint } from "../s3-load/connection.ts";
import { processesWith } from "./processes.ts";
import type { Site } from "./site.ts";

export interface S3Server {
  readonly endpoint: LoadEndpoint;
  /** Process ids of all its daemons. */
  readonly pids: readonly number[];
  /** Present if the daemons run on hosts of their own. */
  readonly site?: Site;
  close(): Promise<void>;
}

export interface S3Cluster extends S3Server {
  readonly gatewayPid: number;
  /** Ordered by OSD id. */
  readonly osdPids: readonly number[];
  /** Runs a `kelp` command against the cluster and returns its output. */
  kelp(...args: string[]): Promise<string>;
  readonly indexPool: PoolId;
  readonly client: TestCluster["client"];
}

/** The pools have three replicas, or one per OSD if there are fewer. */
export async function startS3Cluster(osds: number, pgNum: number): Promise<S3Cluster> {
  return await addGateway(await TestCluster.start({ osds }), pgNum);
}

/** Takes ownership of the cluster. `erasure` applies to the data pool. */
export async function addGateway(
  cluster: TestCluster,
  pgNum: number,
  erasure?: ErasureProfile,
): Promise<S3Cluster> {
  const size = Math.min(cluster.osds.size, 3);
  try {
    const replicated = { size, minSize: Math.ceil(size / 2) };
    const { index, data } = GATEWAY_POOL_NAMES;
    const indexPool = await cluster.createPool({ name: index, pgNum, ...replicated });
    await cluster.createPool({ name: data, pgNum, ...(erasure ? { erasure } : replicated) });
    const keys = await cluster.createUser("bench");
    const { daemon, port } = await cluster.addGateway("--log-level", "warn");
    return {
      endpoint: { host: "127.0.0.1", port, ...keys },
      gatewayPid: daemon.pid,
      osdPids: [...cluster.osds.values()].map(({ pid }) => pid),
      pids: processesWith(cluster.directory),
      kelp: (...args) => cluster.kelp(...args),
      indexPool,
      client: () => cluster.client(),
      close: () => cluster.close(),
    };
  } catch (error) {
    await cluster.close();
    throw error;
  }
}
