import { expect, test, vi } from "vitest";
import type { ClusterClient } from "../../../client/cluster-client.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { HOUR_MS } from "../../../cluster/base/units.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { createJobs } from "../../../gateway/daemon/job-list.ts";
import { createJobRunner } from "../../cluster/jobs/job-fixture.ts";
import {
  DAY_MS,
  runUntilDone,
  startBucket,
  startShardedBucket,
} from "../s3/handlers/gateway-fixture.ts";
import { FakeClient, FakeClock, INDEX_POOL } from "../store/fake-cluster.ts";

test("no job that deletes data starts while a PG of the index pool is lost", async () => {
  const { cluster, gateway } = await startShardedBucket();
  const client = new FakeClient(cluster) as unknown as ClusterClient;
  const request = vi.fn(() => Promise.reject(new Error("the job has started")));
  vi.spyOn(client, "operate").mockImplementation(request);
  vi.spyOn(client, "list").mockImplementation(request);
  const index = { client, pool: INDEX_POOL, stripes: gateway.stripes, marker: cluster.marker };
  const config = { values: { gcGracePeriod: 0 } };
  for (const job of createJobs(
    { gateway, storage: gateway, controller: { request }, config },
    index,
  )) {
    if (["usage", "usage drift", "index audit"].includes(job.name)) continue;
    const run = async () => {
      const clock = new FakeClock();
      const metadata = {
        mayHaveReverted: () => client.mayHaveReverted(INDEX_POOL),
        nextMap: () => new Promise<void>(() => {}),
      };
      const scheduled = createJobRunner(clock, { metadata }).start({
        ...job,
        run: (signal, alerts) => job.run(signal, alerts, { index: 0, count: 1 }),
      });
      clock.advance(0);
      await new Promise(setImmediate);
      await scheduled.stop();
    };
    request.mockClear();
    cluster.lost.add("any");
    await run();
    expect(request, job.name).not.toHaveBeenCalled();
    cluster.lost.clear();
    await run();
    expect(request, job.name).toHaveBeenCalled();
  }
});

test("lifecycle rests after a long run only if that expired nothing", async () => {
  const fixture = await startBucket("key");
  const { cluster, gateway, clock } = fixture;
  const rule = "<Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration>";
  const body = `<LifecycleConfiguration><Rule>${rule}</Rule></LifecycleConfiguration>`;
  await fixture.caller().put("/bucket?lifecycle", body);
  clock.advance(3 * DAY_MS);
  const client = gateway.client as unknown as ClusterClient;
  const request = vi.fn().mockResolvedValue({ type: "health", health: { checks: [] } });
  const config = { values: { gcGracePeriod: 0 } };
  const jobs = createJobs(
    { gateway, storage: gateway, controller: { request }, config },
    { client, pool: INDEX_POOL, stripes: gateway.stripes, marker: cluster.marker },
  );
  const job = assertDefined(
    jobs.find(({ name }) => name === "lifecycle"),
    "the job",
  );
  for (const restMs of [0, HOUR_MS]) {
    gateway.client.before("listVersions", async () => clock.advance(HOUR_MS));
    const { signal } = new AbortController();
    await runUntilDone(fixture, job.run(signal, new JobAlerts(), { index: 0, count: 1 }));
    expect(typeof job.intervalMs === "number" ? job.intervalMs : job.intervalMs()).toBe(restMs);
  }
});
