import { expect, test } from "vitest";
import { present } from "../../../../cluster/base/assert.ts";
import { POOLS } from "../../../../gateway/store/pools.ts";
import { Daemon } from "../../../monitor/cluster/daemon.ts";
import { OsdCluster } from "../../../osd/process/osd-cluster.ts";
import { KELP_SCRIPT } from "../../../support/kelp-script.ts";

test("workers serve one port, and end with the process that started them", async () => {
  const cluster = await OsdCluster.start({ osds: 1 });
  try {
    for (const name of Object.values(POOLS)) await cluster.createPool({ name, size: 1 });
    const place = ["--coordinator", cluster.coordinator, "--key-file", cluster.keyFile];
    const listen = ["--listen", "127.0.0.1:0", "--workers", "2"];
    const gateway = new Daemon(KELP_SCRIPT, ["gateway", "run", ...listen, ...place]);
    const lines = [await gateway.line(/serves at/), await gateway.line(/serves at/, 1)];
    const addresses = lines.map((line) => present(/http:\S+/.exec(line)?.[0], "an address"));
    expect(new Set(lines).size).toBe(2);
    expect(new Set(addresses).size).toBe(1);
    for (const address of addresses) {
      const { status } = await fetch(`${address}/bucket`, { headers: { connection: "close" } });
      expect(status).toBe(404);
    }
    await gateway.end("SIGTERM");
    expect(gateway.exitCode).toBe(0);
  } finally {
    await cluster.close();
  }
}, 60_000);
