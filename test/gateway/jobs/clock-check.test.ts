import { expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import type { Stat } from "../../../cluster/zookeeper/protocol/records.ts";
import { clockCheck } from "../../../gateway/jobs/clock-check.ts";
import { JobAlerts } from "../../../gateway/store/job-alerts.ts";
import { FakeClock } from "../store/fake-cluster.ts";

test.each([
  ["reports a fast clock", -90_000, 0, ["the gateway on h1 is 90 s ahead of the leading monitor"]],
  ["reports a slow clock", 90_000, 0, ["the gateway on h1 is 90 s behind the leading monitor"]],
  ["tolerates a minute", 60_000, 0, []],
  ["does not mistake latency for skew", 90_000, 180_000, []],
  ["does not mistake a failed request for skew", undefined, 0, []],
])("%s", async (_, monitorOffsetMs, latencyMs, expected) => {
  const clock = new FakeClock();
  const setData = async () => {
    if (monitorOffsetMs === undefined) throw new ClusterError("TIMEOUT", "no quorum");
    const mtime = clock.wallMs() + monitorOffsetMs;
    clock.advance(latencyMs);
    return { mtime } as Stat;
  };
  const alerts = new JobAlerts();
  await clockCheck({ setData }, clock, "h1").run(new AbortController().signal, alerts);
  expect(alerts.all.flatMap(({ details }) => details)).toEqual(expected);
});
