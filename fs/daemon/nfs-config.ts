/** The settings of NFS servers. */
import { peerName } from "../../cluster/base/ids.ts";
import { type Config, defineConfig, loadConfig } from "../../cluster/config/config.ts";
import { duration } from "../../cluster/config/config-value.ts";
import { CentralConfigWatch } from "../../cluster/coordination/central-config.ts";
import type { ServiceOptions } from "../../cluster/coordination/service-daemon.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";

export const nfsConfig = defineConfig({
  leaseTime: duration({
    about:
      "How long a silent NFSv4 client keeps its locks, and the longest grace period. A mounted client keeps its old lease until the next failover.",
    default: "20s",
    min: "5s",
    max: "5m",
    runtime: true,
  }),
});

/** Resolves once the central settings are known. */
export function watchNfsConfig(
  { machine, log, shutdown, fail }: Pick<ServiceOptions, "machine" | "log" | "shutdown" | "fail">,
  client: ZooKeeperClient,
  name: string,
): Promise<Config<typeof nfsConfig>> {
  const config = loadConfig(nfsConfig, { environment: machine.system?.variables ?? {} });
  const options = { client, daemon: peerName(`nfs.${name}`), table: nfsConfig, config, log };
  return new Promise((resolve) => {
    const onUpdate = () => resolve(config);
    const watch = new CentralConfigWatch({ ...options, onUpdate, onFailure: fail });
    shutdown.register({ name: "settings", phase: "drain", close: () => watch.stop() });
  });
}
