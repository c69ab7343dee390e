/** A daemon may be started before the cluster is made: it waits, and says for what. */
import type { Clock } from "../base/clock.ts";
import { ClusterError, isClusterError } from "../base/error.ts";
import type { Log } from "../base/log.ts";
import type { Shutdown } from "../runtime/shutdown.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { type ClusterIdentity, readCluster } from "./cluster-node.ts";

/** Between two looks. */
const PAUSE_MS = 1_000;
const LOG_MS = 30_000;

/** Rejects with INTERRUPTED when the process ends meanwhile. */
export async function waitForCluster(
  client: ZooKeeperClient,
  {
    log,
    shutdown,
    clock,
  }: { readonly log: Log; readonly shutdown: Shutdown; readonly clock: Clock },
): Promise<ClusterIdentity> {
  let loggedMs = Number.NEGATIVE_INFINITY;
  let isEnding = false;
  shutdown.register({
    name: "wait for a cluster",
    phase: "stop accepting",
    close: () => {
      isEnding = true;
    },
  });
  for (;;) {
    const cluster = await readCluster(client).catch((error: unknown) => {
      if (isClusterError(error, "UNREACHABLE")) return undefined;
      throw error;
    });
    if (cluster !== undefined) return cluster;
    if (isEnding) throw new ClusterError("INTERRUPTED", "the process is ending");
    if (clock.nowMs() - loggedMs >= LOG_MS) {
      loggedMs = clock.nowMs();
      log.warn("there is no cluster at the coordinator yet; kelp cluster init makes one");
    }
    await new Promise<void>((resolve) => {
      clock.after(PAUSE_MS, resolve);
    });
  }
}
