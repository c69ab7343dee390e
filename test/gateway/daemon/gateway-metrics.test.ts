import { expect, test } from "vitest";
import { Metrics } from "../../../cluster/runtime/metrics.ts";
import { addGatewayMetrics } from "../../../gateway/daemon/gateway-metrics.ts";

test("counts each request and records its latency", async () => {
  const metrics = new Metrics();
  const observe = addGatewayMetrics(metrics);
  observe({ operation: "PutObject", status: 200, ms: 4 });
  observe({ operation: "PutObject", status: 412, ms: 4 });
  const { text } = await metrics.expose();
  expect(text).toContain('kelp_s3_requests_total{operation="PutObject",status="412"} 1\n');
  expect(text).toContain('kelp_s3_request_seconds_bucket{le="0.005",operation="PutObject"} 2\n');
  expect(text).toContain('kelp_s3_request_seconds_bucket{le="0.002",operation="PutObject"} 0\n');
});

test("counts an aborted response without counting its request again", async () => {
  const metrics = new Metrics();
  addGatewayMetrics(metrics)({ operation: "GetObject", isAborted: true });
  const { text } = await metrics.expose();
  expect(text).toContain('kelp_s3_aborted_responses_total{operation="GetObject"} 1\n');
  expect(text).not.toContain("kelp_s3_requests_total{");
});
