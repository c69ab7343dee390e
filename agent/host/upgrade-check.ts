/** Ends a host agent whose cluster has not finished its upgrade to the baseline (invariant C12). */
import { isClusterError } from "../../cluster/base/error.ts";
import { requireFinishedUpgrade } from "../../cluster/coordination/cluster-node.ts";
import type { Job } from "../../cluster/jobs/job-runner.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";

/** The check is a job, because the agent must start without a quorum. */
export function createUpgradeCheck(client: ZooKeeperClient, fail: (error: unknown) => void): Job {
  const run = () =>
    requireFinishedUpgrade(client).catch((error: unknown) => {
      if (!isClusterError(error, "UPGRADE_UNFINISHED")) throw error;
      fail(error);
    });
  return { name: "upgrade check", deletesData: false, intervalMs: Infinity, run };
}
