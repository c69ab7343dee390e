/** Compares the gateway's wall clock with that of the leading monitor. */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { type Clock, MAX_CLOCK_SKEW_MS } from "../../cluster/base/clock.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { JOB_REPORTS_PATH } from "../../cluster/coordination/paths.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/zookeeper-error.ts";
import type { Job } from "./janitor.ts";

const CHECK_INTERVAL_MS = 60_000;

type Tree = Pick<ZooKeeperClient, "setData">;

export function clockCheck(tree: Tree, clock: Pick<Clock, "wallMs">, host: string): Job {
  return {
    name: "the clock check",
    everyMs: CHECK_INTERVAL_MS,
    failureCode: "GATEWAY_CLOCK_SKEW",
    runsOnEveryGateway: true,
    async run(_, alerts) {
      const sentMs = clock.wallMs();
      const monitorMs = await readMonitorClock(tree);
      if (monitorMs === undefined) return;
      // The monitor read its clock at some point of the round trip; latency is not skew.
      const aheadMs = sentMs - monitorMs;
      const skewMs = Math.max(aheadMs, monitorMs - clock.wallMs());
      if (skewMs <= MAX_CLOCK_SKEW_MS) return;
      const offset = `${Math.round(skewMs / 1_000)} s ${aheadMs > 0 ? "ahead of" : "behind"}`;
      alerts.raise("GATEWAY_CLOCK_SKEW", `the gateway on ${host} is ${offset} the leading monitor`);
    },
  };
}

/** A write returns the leader's clock as the znode's mtime. Undefined if the write fails. */
async function readMonitorClock(tree: Tree): Promise<number | undefined> {
  try {
    return (await tree.setData(JOB_REPORTS_PATH, EMPTY_BYTES)).mtime;
  } catch (error) {
    if (!isZooKeeperError(error) && !isClusterError(error)) throw error;
    return undefined;
  }
}
