/** Which host `kelp endpoint set` lets read the certificate's files (invariant S33). */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { writeLayout } from "../../../../agent/layout/data-directory.ts";
import { newLayout } from "../../../../agent/local/local-layout.ts";
import { readEndpoint } from "../../../../cluster/coordination/endpoint.ts";
import { createHost, readHostTotals } from "../../../../cluster/coordination/host-store.ts";
import { HOSTS_PATH } from "../../../../cluster/coordination/paths.ts";
import { ensurePath } from "../../../../cluster/zookeeper/recipe/ensure-path.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { createThirdPartyCa } from "../../../harness/third-party-ca.ts";
import { CLUSTER_ID, KelpCluster } from "../../kelp-cluster.ts";

const NAME = "s3.kelp.test";
const NO_DAEMONS = { monitors: 0, gateways: 0, osds: 0, nbd: false, nfs: false };
const directory = useTemporaryDirectory(beforeEach);
const cluster = KelpCluster.use(beforeEach);
const ca = await createThirdPartyCa("Operator CA");

test.each([
  { role: "monitor", address: "127.0.0.1", reader: "host2" },
  { role: "osd", address: "127.0.0.1", reader: undefined },
  { role: "monitor", address: "192.0.2.77", reader: undefined },
] as const)(
  "a layout claims the cluster key for a host with the role $role at $address",
  async ({ role, address, reader }) => {
    const { client, keyFile, coordinator } = cluster;
    const record = { address, roles: [role], secretHash: "", stores: [], isLeaving: false };
    await ensurePath(client, HOSTS_PATH);
    await createHost(client, "host2", record, await readHostTotals(client));
    const member = { id: 1, name: "host2", hasClusterKey: true, coordinator: coordinator.address };
    await writeLayout(directory, { ...newLayout(CLUSTER_ID, NO_DAEMONS), tls: true, member });
    const file = join(directory, "both.pem");
    writeFileSync(file, await ca.issue("CN=operator", { names: [NAME, `*.${NAME}`] }));
    const settings = ["--name", NAME, "--port", "443", "--cert", file, "--key", file];
    await cluster.json("endpoint", "set", ...settings, "--dir", directory, "--key-file", keyFile);
    const endpoint = await readEndpoint(client);
    expect(endpoint?.operatorCertificate).toBeDefined();
    expect(endpoint?.certificateFiles?.host).toBe(reader);
  },
);
