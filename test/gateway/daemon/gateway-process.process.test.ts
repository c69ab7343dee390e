import { afterAll, beforeAll, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { RegistrationWatch } from "../../../cluster/coordination/registration.ts";
import type { Daemon } from "../../harness/cluster/daemon.ts";
import { TestCluster } from "../../harness/cluster/test-cluster.ts";
import { httpRequest, signV4 } from "../s3/auth/signer.ts";

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.start({ osds: 1 });
  await cluster.createGatewayPools({ size: 1 });
});
afterAll(() => cluster.close());

function start(...args: string[]): Daemon {
  return cluster.spawn(["gateway", "run", "--listen", "127.0.0.1:0", ...args]);
}

function addressIn(line: string): string {
  return assertDefined(/http:[^\s,]+/.exec(line)?.[0], "an address");
}

async function statusOf(line: string): Promise<number> {
  return (await fetch(`${addressIn(line)}/bucket`, { headers: { connection: "close" } })).status;
}

/** Waits until `count` gateways are registered and returns their addresses. */
async function registered(count: number): Promise<readonly string[]> {
  const client = cluster.openSession();
  try {
    return await new Promise<readonly string[]>((resolve, reject) => {
      const watch = new RegistrationWatch({
        client,
        kind: "gateway",
        log: SILENT_LOG,
        onChange() {
          const addresses = Array.from(watch.daemons.values(), ({ address }) => address);
          if (addresses.length === count) watch.stop().then(() => resolve(addresses), reject);
        },
        onFailure: reject,
      });
    });
  } finally {
    await client.close();
  }
}

test("gateways register, serve concurrently and exit on SIGTERM", async () => {
  const gateways = [start(), start()];
  const lines = await Promise.all(gateways.map((gateway) => gateway.waitForLine(/listening on/)));
  for (const line of lines) expect(await statusOf(line)).toBe(404);
  const addresses = lines.map((line) => new URL(addressIn(line)).host);
  expect((await registered(2)).toSorted()).toEqual(addresses.toSorted());
  for (const gateway of gateways) await gateway.kill("SIGTERM");
  expect(gateways.map(({ exitCode }) => exitCode)).toEqual([0, 0]);
});

test("the swift setting applies from the first request, and changes without a restart", async () => {
  await cluster.kelp("config", "set", "gateway", "swift", "false");
  const gateway = start();
  const url = `${addressIn(await gateway.waitForLine(/listening on/))}/info`;
  const getStatus = async () => (await fetch(url, { headers: { connection: "close" } })).status;
  expect(await getStatus()).toBe(403);
  await cluster.kelp("config", "set", "gateway", "swift", "true");
  await expect.poll(getStatus, { timeout: 10_000 }).toBe(200);
  await gateway.kill("SIGTERM");
});

test("accepts requests signed for its public URL through a proxy that rewrites host and path", async () => {
  await cluster.createUser("alice", "--access-key", "alice", "--secret-key", "secret-key");
  const gateway = start("--public-url", "https://other.example", "https://s3.example/files");
  const address = addressIn(await gateway.waitForLine(/listening on/));
  const statusFor = async (url: string) => {
    const signing = { accessKey: "alice", secretKey: "secret-key", nowMs: Date.now() };
    const { host: _, ...headers } = signV4(httpRequest("GET", url), signing).headers;
    return (await fetch(address, { headers: { ...headers, connection: "close" } })).status;
  };
  expect(await statusFor("https://s3.example/files/")).toBe(200);
  expect(await statusFor("https://s3.example/")).toBe(403);
  await gateway.kill("SIGTERM");
});

test("serves readiness and metrics, and rejects unsigned admin requests", async () => {
  const gateway = start("--admin", "127.0.0.1:0", "--http", "127.0.0.1:0");
  const line = await gateway.waitForLine(/listening on/);
  const [, admin, http] = line.match(/http:[^\s,]+/g) ?? [];
  const responses = [`${admin}/v1/health`, `${http}/readyz`, `${http}/metrics`].map(async (url) => {
    const response = await fetch(url, { headers: { connection: "close" } });
    return [response.status, await response.text()];
  });
  expect(await Promise.all(responses)).toEqual([
    [403, expect.stringContaining("AccessDenied")],
    [200, "ok\n"],
    [200, expect.stringContaining("kelp_s3_request_seconds")],
  ]);
  await gateway.kill("SIGTERM");
  expect(gateway.exitCode).toBe(0);
});

test("logs requests to standard output, and keeps serving when that is not read", async () => {
  const gateway = start("--access-log", "--http", "127.0.0.1:0");
  const [s3 = "", http] = (await gateway.waitForLine(/listening on/)).match(/http:[^\s,]+/g) ?? [];
  await statusOf(s3);
  const entry = JSON.parse(await gateway.waitForLine(/requestId/));
  expect(entry).toMatchObject({ bucket: "bucket", errorCode: "NoSuchBucket" });
  gateway.pauseStdout();
  // JSON doubles each quote, so a line has over 4 KiB.
  const headers = { "user-agent": '"'.repeat(1_024), "x-forwarded-for": '"'.repeat(1_024) };
  for (let count = 0; count < 1_500; count++) {
    await (await fetch(s3, { method: "PATCH", headers })).text();
  }
  const metrics = await (await fetch(`${http}/metrics`)).text();
  expect(metrics).toMatch(/^kelp_s3_access_log_dropped_lines_total [1-9]/m);
  await gateway.kill("SIGTERM");
  expect(gateway.exitCode).toBe(0);
});

test("does not start if it cannot write the access log", async () => {
  const gateway = start("--access-log", "--access-log-file", "/nowhere/access.log");
  await gateway.waitForExit();
  expect(gateway.exitCode).toBe(1);
  expect(gateway.stderr).toMatch(/\/nowhere\/access\.log.*--access-log-file.*CONFIG_INVALID/s);
});
