import { expect, test } from "vitest";
import { addRequestMetrics, addServerMetrics } from "../../../block/daemon/nbd-metrics.ts";
import { LoadMeter } from "../../../cluster/coordination/load-meter.ts";
import { Metrics } from "../../../cluster/runtime/metrics.ts";
import { DISK_SIZE, startServer } from "../nbd/server-fixture.ts";

test("counts requests once, however often they are scraped", async () => {
  const metrics = new Metrics();
  const meter = new LoadMeter();
  const { server, clock, objects, open } = await startServer({
    observe: addRequestMetrics(metrics, meter),
  });
  addServerMetrics(metrics, server);
  const client = await open();
  const paused = objects.pauseAfter(0);
  const writing = client.write(0, Buffer.alloc(100));
  await paused;
  clock.advance(5);
  objects.resume();
  await writing;
  await metrics.expose();
  await client.write(DISK_SIZE, Buffer.alloc(1));
  expect((await metrics.expose()).text.split("\n")).toEqual(
    expect.arrayContaining([
      'kelp_nbd_requests_total{command="write"} 2',
      'kelp_nbd_bytes_total{command="write"} 100',
      'kelp_nbd_errors_total{command="write",error="ENOSPC"} 1',
      "# TYPE kelp_nbd_request_seconds histogram",
      'kelp_nbd_request_seconds_bucket{le="0.002",command="write"} 1',
      'kelp_nbd_request_seconds_bucket{le="0.005",command="write"} 2',
      'kelp_nbd_request_seconds_bucket{le="+Inf",command="write"} 2',
      'kelp_nbd_request_seconds_sum{command="write"} 0.005',
      'kelp_nbd_request_seconds_count{command="write"} 2',
      "kelp_nbd_connections 1",
      "kelp_nbd_attachments 1",
    ]),
  );
  expect(meter.take()).toMatchObject({
    protocols: [{ name: "nbd", requests: 2, bytes: 100, errors: 1 }],
    consumers: [{ kind: "client" }, { kind: "volume", requests: 2, bytes: 100 }],
  });
});
