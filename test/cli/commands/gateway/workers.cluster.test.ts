import { expect, test } from "vitest";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { TestCluster } from "../../../support/cluster/test-cluster.ts";

test("workers share one port and exit with the primary process", async () => {
  const cluster = await TestCluster.start({ osds: 1 });
  try {
    await cluster.createGatewayPools({ size: 1 });
    const gateway = cluster.spawn(["gateway", "run", "--listen", "127.0.0.1:0", "--workers", "2"]);
    const lines = [
      await gateway.waitForLine(/listening on/),
      await gateway.waitForLine(/listening on/, 1),
    ];
    const addresses = lines.map((line) => assertDefined(/http:\S+/.exec(line)?.[0], "an address"));
    expect(new Set(lines).size).toBe(2);
    expect(new Set(addresses).size).toBe(1);
    for (const address of addresses) {
      const { status } = await fetch(`${address}/bucket`, { headers: { connection: "close" } });
      expect(status).toBe(404);
    }
    await gateway.kill("SIGTERM");
    expect(gateway.exitCode).toBe(0);
  } finally {
    await cluster.close();
  }
}, 60_000);
