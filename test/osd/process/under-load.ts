/** Runs a fault scenario under load, then verifies that no data was lost. */

import type { ClusterClient } from "../../../client/cluster-client.ts";
import { TestCluster, type TestClusterOptions } from "../../harness/cluster/test-cluster.ts";
import { expectNothingLost } from "./object-audit.ts";
import { ObjectLoad, type ObjectLoadOptions } from "./object-load.ts";

export interface LoadedCluster {
  readonly cluster: TestCluster;
  readonly client: ClusterClient;
  readonly load: ObjectLoad;
}

export interface LoadedClusterOptions extends TestClusterOptions {
  /** Runs before the pool is created. */
  readonly prepare?: (cluster: TestCluster) => Promise<void>;
  readonly load?: Partial<ObjectLoadOptions>;
}

/** Runs `scenario` while clients write, then waits for recovery and audits all objects. */
export async function underLoad(
  { prepare, load: loadOptions, ...options }: LoadedClusterOptions,
  scenario: (fixture: LoadedCluster) => Promise<void>,
): Promise<void> {
  const cluster = await TestCluster.start(options);
  try {
    // Disable flap damping: these tests restart OSDs often.
    await cluster.set("controller", "markdown-count-max", "1000");
    await prepare?.(cluster);
    const pool = await cluster.createPool({ name: "data", size: 3, minSize: 2 });
    const client = await cluster.client();
    const load = new ObjectLoad({ client, pool, ...loadOptions });
    await load.untilAcknowledged(50);
    await scenario({ cluster, client, load });
    await load.end();
    await expectNothingLost(cluster, client, load);
  } finally {
    await cluster.close();
  }
}
