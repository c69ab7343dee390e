/** The arguments, options and connection that the `kelp volume` commands share. */

import type { Command } from "@commander-js/extra-typings";
import { summarizeVolume } from "../../../admin/view/volumes.ts";
import { openVolumes } from "../../../admin/volumes/volumes.ts";
import type { VolumeRecord } from "../../../block/volume/record.ts";
import {
  checkSize,
  hasPendingWork,
  isRemoved,
  parseSpec,
  SECTOR_SIZE,
  type VolumeSpec,
} from "../../../block/volume/record.ts";
import { errorWithHint, usageError } from "../../../cluster/base/operation-error.ts";
import { parseSize } from "../../args/parsers.ts";
import { optionGroup, subcommand } from "../../args/subcommand.ts";
import {
  type CommandContext,
  type ControllerFlags,
  withContext,
  withInterrupt,
} from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags } from "../../connect/coordinator.ts";

const TASK_TITLES = { flatten: "Flattening", collect: "Freeing space" };

export type VolumeConnection = Awaited<ReturnType<typeof openVolumes>>;

export function withVolumes<T>(
  flags: MapFlags,
  body: (connection: VolumeConnection, context: CommandContext) => Promise<T>,
): Promise<T> {
  return withContext(flags, async (context) => await body(await openVolumes(context), context));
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
    const { volumes, client } = await openVolumes(context);
    const { progress } = context.caller;
    if (hasPendingWork(volume)) {
      await volumes
        .finishPendingWork(volume, {
          signal,
          skipsFlatten: !waitsForFlatten,
          onProgress: ({ task, fraction }) => progress.showFraction(TASK_TITLES[task], fraction),
        })
        .catch((error: unknown) => {
          throw signal.aborted ? errorWithHint("INTERRUPTED", "interrupted", hint) : error;
        });
      if (!isRemoved(volume)) volume = await volumes.catalog.require(volume);
    }
    return summarizeVolume(volume, await client.ready());
  });
}

export function volumeCommand(parent: Command, name: string, summary: string) {
  return addQueryOptions(subcommand(parent, name, summary));
}

export const addLayoutOptions = optionGroup((command) =>
  command
    .option("--pool <name>", "existing pool for the data (default: volumes)")
    .option("--object-size <size>", "a power of two from 4K to 4M (default: 1M)", (text) => {
      const objectSize = parseSize(text);
      checkSize(SECTOR_SIZE, objectSize);
      return objectSize;
    }),
);

export function parseVolumeName(text: string): string {
  if (parseSpec(text).snapshot === undefined) return text;
  throw usageError(`expected the name of a volume, but ${text} names a snapshot`);
}

export interface SnapshotSpec extends VolumeSpec {
  readonly snapshot: string;
}

export function parseSnapshotSpec(text: string): SnapshotSpec {
  const { name, snapshot } = parseSpec(text);
  if (snapshot !== undefined) return { name, snapshot };
  throw usageError(`expected a snapshot, as in ${name}@monday`);
}
