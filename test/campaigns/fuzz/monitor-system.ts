/** A monitor process with SASL, `reconfig` and the AdminServer enabled. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { adminServerTarget } from "./admin-server-target.ts";
import type { System } from "./runner.ts";
import { startWatched } from "./watched-process.ts";
import { SUPER_USER, zooKeeperTarget } from "./zookeeper-target.ts";

export async function startMonitorSystem(onFailure: (reason: string) => void): Promise<System> {
  const directory = await mkdtemp(join(tmpdir(), "kelp-fuzz-"));
  const [clientPort = 0, peerPort, electionPort, adminPort] = await freePorts(4);
  const serverLine = `server.1=127.0.0.1:${peerPort}:${electionPort};127.0.0.1:${clientPort}`;
  const config = [
    serverLine,
    `dataDir=${directory}`,
    `kelp.clusterKeyFile=${join(directory, "key")}`,
    `kelp.jaasFile=${join(directory, "jaas.conf")}`,
    `superUser=${SUPER_USER.user}`,
    "reconfigEnabled=true",
    "admin.serverAddress=127.0.0.1",
    `admin.serverPort=${adminPort}`,
  ];
  const module = "org.apache.zookeeper.server.auth.DigestLoginModule";
  const jaas = `Server { ${module} required user_${SUPER_USER.user}="${SUPER_USER.password}"; };`;
  await createKeyFile(join(directory, "key"));
  await writeFile(join(directory, "myid"), "1");
  await writeFile(join(directory, "jaas.conf"), jaas, { mode: 0o600 });
  await writeFile(join(directory, "zoo.cfg"), config.join("\n"));
  const args = [KELP_SCRIPT, "monitor", "--config", join(directory, "zoo.cfg")];
  const onLog = (line: string) => process.stderr.write(`monitor: ${line}\n`);
  const monitor = await startWatched([...args, "--log-level", "error"], { onFailure, onLog });
  return {
    targets: [
      zooKeeperTarget(clientPort, serverLine),
      await adminServerTarget(`127.0.0.1:${adminPort}`),
    ],
    async stop() {
      await monitor.stop();
      await rm(directory, { recursive: true });
    },
  };
}
