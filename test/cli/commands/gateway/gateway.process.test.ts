import { once } from "node:events";
import { get } from "node:http";
import { expect, onTestFinished, test } from "vitest";
import { startS3Cluster } from "../../../../bench/load/s3-cluster.ts";
import { expectStatus, S3Connection } from "../../../../bench/s3-load/connection.ts";
import { EXIT_CODE } from "../../../../cli/args/errors.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { TestCluster } from "../../../harness/cluster/test-cluster.ts";

test("workers share one port and one access log, and exit with the primary process", async () => {
  const cluster = await TestCluster.start({ osds: 1 });
  try {
    await cluster.createGatewayPools({ size: 1 });
    const options = ["--listen", "127.0.0.1:0", "--workers", "2", "--access-log"];
    const gateway = cluster.spawn(["gateway", "run", ...options]);
    const url = assertDefined(
      /http:\S+/.exec(await gateway.waitForLine(/listening on/))?.[0],
      "a URL",
    );
    const processes = new Set<unknown>();
    while (processes.size < 2) {
      const [response] = await once(get(`${url}/bucket`, { agent: false }), "response");
      expect(response.resume().statusCode).toBe(404);
      processes.add(response.headers["x-amz-id-2"]);
      await gateway.waitForLine(new RegExp(response.headers["x-amz-request-id"]));
    }
    await gateway.kill("SIGTERM");
    expect(gateway.exitCode).toBe(0);
  } finally {
    await cluster.close();
  }
});

const MIB = 1 << 20;
const SLOW = { timeout: 300_000 };

test(
  "gc skips the grace period only with --now, and only if all gateways respond",
  SLOW,
  async () => {
    const { endpoint, kelp, gatewayPid, close } = await startS3Cluster(1, 2);
    onTestFinished(close);
    const s3 = await S3Connection.open(endpoint);
    expectStatus(await s3.send("PUT", "/bucket"), 200);
    const put = async (size: number) =>
      expectStatus(await s3.send("PUT", "/bucket/key", Buffer.alloc(size)), 200);
    await put(2 * MIB);
    await put(MIB);
    expect(await kelp("gateway", "gc")).toBe("collected 0 B\nkept 2.0 MiB: in the grace period\n");
    expect(JSON.parse(await kelp("gateway", "gc", "--now", "--json"))).toEqual({
      collectedBytes: 2 * MIB,
      pendingBytes: 0,
      silentGateways: [],
    });

    await put(10);
    s3.close();
    process.kill(gatewayPid, "SIGKILL");
    await expect(kelp("gateway", "gc", "--now", "--json")).rejects.toMatchObject({
      code: EXIT_CODE.noResponse,
      stdout: expect.stringMatching(/"silentGateways":\s*\[\s*"/),
    });
    expect(JSON.parse(await kelp("df", "--json"))).toMatchObject({
      storedBytes: 10,
      pendingGcBytes: MIB,
    });
  },
);
