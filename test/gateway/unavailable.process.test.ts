/** What S3 clients and operators see while the data pool is below min_size, with real processes. */

import { expect, onTestFinished, test, vi } from "vitest";
import { groupIncidents } from "../../admin/view/incidents.ts";
import { formatStatus } from "../../cli/commands/status/status-screen.ts";
import { assert } from "../../cluster/base/assert.ts";
import { GATEWAY_POOL_NAMES } from "../../cluster/map/pool-info.ts";
import { TestCluster } from "../harness/cluster/test-cluster.ts";
import { httpRequest, signV4 } from "./s3/auth/signer.ts";

test("returns 503 within 30 s for unavailable data, and kelp status reports PG_AVAILABILITY first", {
  timeout: 240_000,
}, async () => {
  const cluster = await TestCluster.start({ osds: 2 });
  onTestFinished(() => cluster.close());
  // The index stays available, so that requests get as far as their stripes.
  await cluster.createPool({ name: GATEWAY_POOL_NAMES.index, pgNum: 2, size: 2, minSize: 1 });
  await cluster.createPool({ name: GATEWAY_POOL_NAMES.data, pgNum: 2, size: 2, minSize: 2 });
  const keys = await cluster.createUser("alice");
  const { url } = await cluster.addGateway();
  const send = async (method: string, path: string, body?: string, extra = {}) => {
    const request = httpRequest(method, `${url}${path}`, extra);
    const { host: _, ...signed } = signV4(
      request,
      { ...keys, nowMs: Date.now() },
      "UNSIGNED-PAYLOAD",
    ).headers;
    const headers = { ...signed, connection: "close" };
    const signal = AbortSignal.timeout(30_000);
    return (await fetch(`${url}${path}`, { method, headers, body: body ?? null, signal })).status;
  };
  const body = "x".repeat(100_000);
  expect([await send("PUT", "/bucket"), await send("PUT", "/bucket/a", body)]).toEqual([200, 200]);
  const probe = () =>
    Promise.all(
      ["live", "ready", "cluster", "cluster/read"].map(
        async (name) => (await fetch(`${url}/minio/health/${name}`)).status,
      ),
    );
  await expect.poll(probe, { timeout: 60_000 }).toEqual([200, 200, 200, 200]);

  await cluster.osd(1).kill("SIGTERM");
  await vi.waitFor(
    async () => {
      const response = await cluster.request({ type: "queryStatus" });
      assert(response.type === "status", "the controller responds with a status");
      const idle = { osds: [], flows: [], events: [], activity: { isLocal: false, markOuts: [] } };
      const incidents = groupIncidents(response.status);
      const screen = formatStatus({ status: response.status, incidents, ...idle }).join("");
      expect(screen).toMatch(/^HEALTH_ERR\n/);
      expect(incidents[0]?.codes).toContain("PG_AVAILABILITY");
      expect(response.status.health.checks[0]?.summary).toContain("2 pgs below min_size");
      expect(screen).toContain("X 2 down");
    },
    { timeout: 30_000, interval: 200 },
  );
  const statuses = await Promise.all([
    // Send more GETs than the client's per-PG in-flight limit.
    ...Array.from({ length: 40 }, () => send("GET", "/bucket/a")),
    send("PUT", "/bucket/b", body),
    send("PUT", "/bucket/c", undefined, { "x-amz-copy-source": "/bucket/a" }),
  ]);
  expect(new Set(statuses)).toEqual(new Set([503]));
  expect(await probe()).toEqual([200, 200, 503, 503]);
  expect(await send("HEAD", "/bucket/a")).toBe(200);
});
