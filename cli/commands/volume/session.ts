/** Connects a command to the volume library, and handles progress and Ctrl-C for long commands. */
import { hostname } from "node:os";
import type { VolumeContext } from "../../../admin/view/volumes.ts";
import { BlockConnection, processIo } from "../../../block/connect/connect.ts";
import { ensureBlockPool } from "../../../block/connect/pools.ts";
import type { VolumeRef } from "../../../block/volume/record.ts";
import type { Volumes } from "../../../block/volume/volumes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { type Log, SILENT_LOG } from "../../../cluster/base/log.ts";
import { withControllerClient } from "../../../cluster/coordination/client-messenger.ts";
import { readLatestMap } from "../../../cluster/coordination/map-reader.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { CommandError, EXIT_CODE, errorWithHint } from "../../args/errors.ts";
import { author } from "../../connect/controller.ts";
import { type ClusterSession, withCluster } from "../../connect/coordinator.ts";
import type { MapFlags } from "../../connect/latest-map.ts";
import { DelayedProgress } from "./progress.ts";

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
const TASK_TITLES = { flatten: "Flattening", collect: "Freeing space" };

export interface VolumeSession {
  readonly volumes: Volumes;
  readonly cluster: ClusterSession;
  readonly progress: DelayedProgress;
  /** Returns what the functions in admin/view/volumes.ts need. */
  viewContext(): Promise<VolumeContext>;
  /** Prepares the pools for a new volume. See `ensureBlockPool`. */
  preparePool(name: string | undefined): Promise<PoolId>;
}

export function withVolumes<T>(
  flags: MapFlags,
  body: (session: VolumeSession) => Promise<T>,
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
    const label = `kelp volume on ${hostname()} (pid ${process.pid})`;
    const connection = new BlockConnection({ zookeeper, io, log, label, fail });
    const { client, volumes } = connection;
    const session: VolumeSession = {
      volumes,
      cluster,
      progress,
      viewContext: async () => ({ map: await client.ready(), wallMs: realClock.wallMs() }),
      preparePool: (name) =>
        withControllerClient(cluster, (controller) =>
          ensureBlockPool({ client, controller, author: author(), newId: io.newId }, name),
        ),
    };
    try {
      return await Promise.race([client.waitForEpoch(epoch).then(() => body(session)), failed]);
    } catch (error) {
      if (!isClusterError(error, "TIMEOUT")) throw error;
      const hint = "Run kelp health --detail to diagnose the cluster.";
      throw errorWithHint(EXIT_CODE.noResponse, error.message, hint, error);
    } finally {
      progress.clear();
      await connection.close();
    }
  });
}

/**
 * Like `withVolumes`, for a command that takes the lock or attaches. Ctrl-C only aborts `signal`, so
 * that the command can release the volume. A second Ctrl-C ends the process.
 */
export function withInterruptibleVolumes<T>(
  flags: MapFlags,
  body: (session: VolumeSession, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  return withVolumes(flags, async (session) => {
    const controller = new AbortController();
    const stopListening = (): void => {
      for (const name of SIGNALS) process.off(name, interrupt);
    };
    const interrupt = (): void => {
      stopListening();
      session.progress.printLine("Stopping; press Ctrl-C again to quit immediately.");
      controller.abort(new CommandError(EXIT_CODE.interrupted, "interrupted"));
    };
    for (const name of SIGNALS) process.on(name, interrupt);
    try {
      return await body(session, controller.signal);
    } finally {
      stopListening();
      session.progress.clear();
    }
  });
}

/** Flattens or frees space until the volume has no pending work. `hint` follows an interruption. */
export async function finishWork(
  { volumes, progress }: VolumeSession,
  volume: VolumeRef,
  signal: AbortSignal,
  hint: string,
): Promise<void> {
  try {
    await volumes.finishPendingWork(volume, {
      signal,
      onProgress: ({ task, fraction }) => progress.showFraction(TASK_TITLES[task], fraction),
    });
  } catch (error) {
    throw signal.aborted ? errorWithHint(EXIT_CODE.interrupted, "interrupted", hint) : error;
  }
}
