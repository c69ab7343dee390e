import { beforeAll, expect, test, vi } from "vitest";
import { MissingMonitors } from "../../../admin/api/missing-monitors.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { createHost, readHostTotals } from "../../../cluster/coordination/host-store.ts";
import { HOSTS_PATH } from "../../../cluster/coordination/paths.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";

const kelp = KelpCluster.use(beforeAll);

test("names joined hosts, gives the address of others, and shares one probe among callers", async () => {
  const host = { address: "127.0.0.2", roles: [], secretHash: "", stores: [], isLeaving: false };
  await kelp.client.create(HOSTS_PATH, new Uint8Array());
  await createHost(kelp.client, "host2", host, await readHostTotals(kelp.client));
  await withContext({}, async ({ session }) => {
    const connect = vi.fn(session.machine.network.connect.bind(session.machine.network));
    const machine = { ...session.machine, network: { ...session.machine.network, connect } };
    // Nothing listens on port 1.
    const coordinator = "127.0.0.2:1,127.0.0.3:1";
    const missing = new MissingMonitors({ ...session, machine, coordinator });
    await missing.readHostNames();
    for (let call = 0; call < 100; call++) expect(missing.list()).toEqual([]);
    expect(connect.mock.calls.length).toBeLessThanOrEqual(2);
    await expect.poll(() => missing.list(), { timeout: 30_000 }).toEqual(["127.0.0.3:1", "host2"]);
  });
});
