/** What S3 clients and operators see while the data pool is below min_size, with real processes. */
import { expect, onTestFinished, test, vi } from "vitest";
import { statusLines } from "../../cli/commands/status/status-screen.ts";
import { assert, present } from "../../cluster/base/assert.ts";
import { POOLS } from "../../gateway/store/pools.ts";
import { Daemon } from "../monitor/cluster/daemon.ts";
import { OsdCluster } from "../osd/process/osd-cluster.ts";
import { KELP_SCRIPT } from "../support/kelp-script.ts";
import { httpRequest, signV4 } from "./s3/auth/signer.ts";

const KEYS = { accessKey: "alice", secretKey: "secret-key" };

test("unavailable data gets 503 within 30 s and comes first in the status", {
  timeout: 240_000,
}, async () => {
  const cluster = await OsdCluster.start({ osds: 2 });
  onTestFinished(() => cluster.close());
  // The index stays available, so that requests get as far as their stripes.
  await cluster.createPool({ name: POOLS.index, pgNum: 2, size: 2, minSize: 1 });
  await cluster.createPool({ name: POOLS.data, pgNum: 2, size: 2, minSize: 2 });
  const place = ["--coordinator", cluster.coordinator, "--key-file", cluster.keyFile];
  const kelp = (words: string) => new Daemon(KELP_SCRIPT, [...words.split(" "), ...place]);
  await kelp("user create alice --access-key alice --secret-key secret-key").line(/alice/);
  const gateway = kelp("gateway run --listen 127.0.0.1:0");
  onTestFinished(async () => {
    await gateway.end("SIGKILL");
  });
  const url = present(/http:[^\s,]+/.exec(await gateway.line(/serves at/))?.[0], "an address");
  const send = async (method: string, path: string, body?: string, extra = {}) => {
    const request = httpRequest(method, `${url}${path}`, extra);
    const { host: _, ...signed } = signV4(
      request,
      { ...KEYS, nowMs: Date.now() },
      "UNSIGNED-PAYLOAD",
    ).headers;
    const headers = { ...signed, connection: "close" };
    const signal = AbortSignal.timeout(30_000);
    return (await fetch(`${url}${path}`, { method, headers, body: body ?? null, signal })).status;
  };
  const body = "x".repeat(100_000);
  expect([await send("PUT", "/bucket"), await send("PUT", "/bucket/a", body)]).toEqual([200, 200]);

  await cluster.osd(1).kill("SIGTERM");
  await vi.waitFor(
    async () => {
      const answer = await cluster.ask({ type: "askStatus" });
      assert(answer.type === "status", "the controller responds with a status");
      const screen = statusLines({ status: answer.status, osds: [], events: [] }).join("");
      expect(screen).toMatch(
        /^HEALTH_ERR\n +PG_AVAILABILITY: Data unavailable: .*2 pgs below min_size/,
      );
      expect(screen).toContain("X 2 down");
    },
    { timeout: 30_000, interval: 200 },
  );
  const statuses = await Promise.all([
    // More than fit in the request window of a PG.
    ...Array.from({ length: 40 }, () => send("GET", "/bucket/a")),
    send("PUT", "/bucket/b", body),
    send("PUT", "/bucket/c", undefined, { "x-amz-copy-source": "/bucket/a" }),
  ]);
  expect(new Set(statuses)).toEqual(new Set([503]));
  expect(await send("HEAD", "/bucket/a")).toBe(200);
});
