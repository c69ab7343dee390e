/** Compares the gateway's wall clock with that of the monitor leader. */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { type Clock, MAX_CLOCK_SKEW_MS } from "../../cluster/base/clock.ts";
import { JANITOR_PATH } from "../../cluster/coordination/paths.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { GatewayJob } from "./gateway-jobs.ts";

const CHECK_INTERVAL_MS = 60_000;

export function clockCheck(
  zookeeper: Pick<ZooKeeperClient, "setData">,
  clock: Pick<Clock, "wallMs">,
  host: string,
): GatewayJob {
  return {
    name: "clock check",
    intervalMs: CHECK_INTERVAL_MS,
    deletesData: false,
    runsOnEveryGateway: true,
    async run(_, alerts) {
      const sentAtMs = clock.wallMs();
      const { mtime: monitorTimeMs } = await zookeeper.setData(JANITOR_PATH, EMPTY_BYTES);
      // The monitor read its clock at some point of the round trip; latency is not skew.
      const aheadMs = sentAtMs - monitorTimeMs;
      const skewMs = Math.max(aheadMs, monitorTimeMs - clock.wallMs());
      if (skewMs <= MAX_CLOCK_SKEW_MS) return;
      const offset = `${Math.round(skewMs / 1_000)} s ${aheadMs > 0 ? "ahead of" : "behind"}`;
      alerts.raise("GATEWAY_CLOCK_SKEW", `the gateway on ${host} is ${offset} the leading monitor`);
    },
  };
}
