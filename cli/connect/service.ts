/** Connects a command to volumes or file systems, and handles its progress and Ctrl-C. */
import { hostname } from "node:os";
import {
  type ConnectionOptions,
  processIo,
  type ServiceConnection,
} from "../../client/service-connection.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { type Log, SILENT_LOG } from "../../cluster/base/log.ts";
import { errorWithHint, OperationError } from "../../cluster/base/operation-error.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { DelayedProgress } from "../output/delayed-progress.ts";
import { type ClusterSession, withCluster } from "./coordinator.ts";
import type { MapFlags } from "./latest-map.ts";

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

export interface ServiceSession<Connection> {
  readonly connection: Connection;
  readonly cluster: ClusterSession;
  readonly progress: DelayedProgress;
}

export function withService<C extends Pick<ServiceConnection, "client" | "close">, T>(
  flags: MapFlags,
  commandName: string,
  Connection: new (options: ConnectionOptions) => C,
  body: (session: ServiceSession<C>) => Promise<T>,
): Promise<T> {
  return withCluster(flags, async (cluster) => {
    const { client: zookeeper, keyring } = cluster;
    // Fails if the cluster has no map yet. The cluster client would wait forever.
    const { epoch } = await readLatestMap(zookeeper);
    let fail: (error: unknown) => void = () => {};
    const failed = new Promise<never>((_, reject) => {
      fail = reject;
    });
    const progress = new DelayedProgress();
    const print = (message: string) => progress.printLine(`kelp: ${message}`);
    const log: Log = { ...SILENT_LOG, error: print, warn: print, info: print };
    const io = processIo({ keyring, log: SILENT_LOG, fail });
    const label = `${commandName} on ${hostname()} (pid ${process.pid})`;
    const connection = new Connection({ zookeeper, io, log, label, fail });
    const run = () => body({ connection, cluster, progress });
    try {
      return await Promise.race([connection.client.waitForEpoch(epoch).then(run), failed]);
    } catch (error) {
      if (!isClusterError(error, "TIMEOUT")) throw error;
      const hint = "Run kelp health --detail to diagnose the cluster.";
      throw errorWithHint("TIMEOUT", error.message, hint, error);
    } finally {
      progress.clear();
      await connection.close();
    }
  });
}

/** While `body` runs, Ctrl-C only aborts `signal`. A second Ctrl-C ends the process. */
export async function withInterrupt<T>(
  progress: DelayedProgress,
  body: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const controller = new AbortController();
  const stopListening = (): void => {
    for (const name of SIGNALS) process.off(name, interrupt);
  };
  const interrupt = (): void => {
    stopListening();
    progress.printLine("Stopping; press Ctrl-C again to quit immediately.");
    controller.abort(new OperationError("INTERRUPTED", "interrupted"));
  };
  for (const name of SIGNALS) process.on(name, interrupt);
  try {
    return await body(controller.signal);
  } finally {
    stopListening();
    progress.clear();
  }
}
