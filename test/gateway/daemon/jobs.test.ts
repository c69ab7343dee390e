import { expect, test, vi } from "vitest";
import { createJobs } from "../../../gateway/daemon/gateway-process.ts";
import { JobAlerts } from "../../../gateway/store/job-alerts.ts";
import { startShardedBucket } from "../s3/handlers/gateway-fixture.ts";
import { FakeClient, INDEX_POOL } from "../store/fake-cluster.ts";

test("no job that deletes data starts while a PG of the index pool is lost", async () => {
  const { cluster, gateway } = await startShardedBucket();
  const client = new FakeClient(cluster);
  const request = vi.fn(() => Promise.reject(new Error("the job has started")));
  vi.spyOn(client, "operate").mockImplementation(request);
  vi.spyOn(client, "list").mockImplementation(request);
  const index = { client, pool: INDEX_POOL, stripes: gateway.stripes, marker: cluster.marker };
  for (const job of createJobs(gateway, index, request, { values: { gcGracePeriod: 0 } })) {
    const run = () =>
      job
        .run(new AbortController().signal, new JobAlerts(), { index: 0, count: 1 })
        .catch(() => {});
    request.mockClear();
    cluster.lost.add("any");
    await run();
    expect(request, job.name).not.toHaveBeenCalled();
    cluster.lost.clear();
    await run();
    expect(request, job.name).toHaveBeenCalled();
  }
});
