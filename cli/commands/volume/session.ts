import type { VolumeContext } from "../../../admin/view/volumes.ts";
import { BlockConnection } from "../../../block/connect/connect.ts";
import type { VolumeRef } from "../../../block/volume/record.ts";
import type { Volumes } from "../../../block/volume/volumes.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import { author } from "../../connect/controller.ts";
import type { ClusterSession } from "../../connect/coordinator.ts";
import type { MapFlags } from "../../connect/latest-map.ts";
import { withInterrupt, withService } from "../../connect/service.ts";
import type { DelayedProgress } from "../../output/delayed-progress.ts";

const TASK_TITLES = { flatten: "Flattening", collect: "Freeing space" };

export interface VolumeSession {
  readonly volumes: Volumes;
  readonly cluster: ClusterSession;
  readonly progress: DelayedProgress;
  /** Returns what the functions in admin/view/volumes.ts need. */
  viewContext(): Promise<VolumeContext>;
  /** Prepares the pools for a new volume. See `ensurePools`. */
  preparePool(name: string | undefined): Promise<PoolId>;
}

export function withVolumes<T>(
  flags: MapFlags,
  body: (session: VolumeSession) => Promise<T>,
): Promise<T> {
  return withService(flags, "kelp volume", BlockConnection, ({ connection, cluster, progress }) =>
    body({
      volumes: connection.volumes,
      cluster,
      progress,
      viewContext: async () => ({ map: await connection.client.ready() }),
      preparePool: (name) => connection.ensurePools(author(), name),
    }),
  );
}

/** Like `withVolumes`, for a command that must release a lock or an attachment after Ctrl-C. */
export function withInterruptibleVolumes<T>(
  flags: MapFlags,
  body: (session: VolumeSession, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  return withVolumes(flags, (session) =>
    withInterrupt(session.progress, (signal) => body(session, signal)),
  );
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
    throw signal.aborted ? errorWithHint("INTERRUPTED", "interrupted", hint) : error;
  }
}
