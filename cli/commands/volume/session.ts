/** Connects a command to the volumes. */

import { openVolumes } from "../../../admin/operations/volumes.ts";
import { summarizeVolume } from "../../../admin/view/volumes.ts";
import type { VolumeRecord } from "../../../block/volume/record.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import {
  type CommandContext,
  type ControllerFlags,
  withController,
  withInterrupt,
} from "../../connect/controller.ts";
import type { MapFlags } from "../../connect/latest-map.ts";

const TASK_TITLES = { flatten: "Flattening", collect: "Freeing space" };

export type VolumeSession = Awaited<ReturnType<typeof openVolumeSession>>;

export async function openVolumeSession(context: CommandContext) {
  const { client, volumes } = await openVolumes(context);
  const viewContext = async () => ({ map: await client.ready() });
  return { volumes, viewContext, cluster: context.session, progress: context.caller.progress };
}

export function withVolumes<T>(
  flags: MapFlags,
  body: (session: VolumeSession) => Promise<T>,
): Promise<T> {
  return withController(flags, async (context) => await body(await openVolumeSession(context)));
}

/**
 * Makes a change, waits for the work that it leaves, and summarizes the volume. Ctrl-C releases the
 * volume's lock, and `hint` then tells the user how to go on.
 */
export function changeVolume(
  flags: ControllerFlags,
  change: (context: CommandContext, signal: AbortSignal) => Promise<VolumeRecord>,
  { hint = "To continue, run the same command again.", waitsForFlatten = false } = {},
) {
  return withInterrupt(flags, async (context, signal) => {
    let volume = await change(context, signal);
    const { volumes, progress, viewContext } = await openVolumeSession(context);
    if (waitsForFlatten || volume.collectFrom !== undefined) {
      await volumes
        .finishPendingWork(volume, {
          signal,
          onProgress: ({ task, fraction }) => progress.showFraction(TASK_TITLES[task], fraction),
        })
        .catch((error: unknown) => {
          throw signal.aborted ? errorWithHint("INTERRUPTED", "interrupted", hint) : error;
        });
      if (!volume.isRemoving) volume = await volumes.catalog.require(volume);
    }
    return summarizeVolume(volume, await viewContext());
  });
}
