/** Compares the gateway's wall clock with that of the monitor leader. */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { type Clock, MAX_CLOCK_SKEW_MS } from "../../cluster/base/clock.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { JOB_REPORTS_PATH } from "../../cluster/coordination/paths.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import type { Job } from "./job-runner.ts";

const CHECK_INTERVAL_MS = 60_000;

type ZnodeWriter = Pick<ZooKeeperClient, "setData">;

export function clockCheck(
  zookeeper: ZnodeWriter,
  clock: Pick<Clock, "wallMs">,
  host: string,
): Job {
  return {
    name: "clock check",
    intervalMs: CHECK_INTERVAL_MS,
    failureCode: "GATEWAY_CLOCK_SKEW",
    runsOnEveryGateway: true,
    async run(_, alerts) {
      const sentAtMs = clock.wallMs();
      const monitorTimeMs = await readMonitorClock(zookeeper);
      if (monitorTimeMs === undefined) return;
      // The monitor read its clock at some point of the round trip; latency is not skew.
      const aheadMs = sentAtMs - monitorTimeMs;
      const skewMs = Math.max(aheadMs, monitorTimeMs - clock.wallMs());
      if (skewMs <= MAX_CLOCK_SKEW_MS) return;
      const offset = `${Math.round(skewMs / 1_000)} s ${aheadMs > 0 ? "ahead of" : "behind"}`;
      alerts.raise("GATEWAY_CLOCK_SKEW", `the gateway on ${host} is ${offset} the leading monitor`);
    },
  };
}

/** Reads the leader's clock from the mtime of a znode write. Returns undefined on failure. */
async function readMonitorClock(zookeeper: ZnodeWriter): Promise<number | undefined> {
  try {
    return (await zookeeper.setData(JOB_REPORTS_PATH, EMPTY_BYTES)).mtime;
  } catch (error) {
    if (!isZooKeeperError(error) && !isClusterError(error)) throw error;
    return undefined;
  }
}
