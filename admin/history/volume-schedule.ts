/**
 * Carries out the history schedule of one volume. timeline.ts decides which snapshots ("points") to
 * take and drop, and scheduler.ts runs the job.
 */

import { BlockConnection } from "../../block/connect/connect.ts";
import { addPoint, isUnchangedSince, timelineOf } from "../../block/volume/history.ts";
import { isRemoved, type VolumeRef } from "../../block/volume/record.ts";
import { hideSnapshots } from "../../block/volume/removal.ts";
import { measureUsage } from "../../block/volume/usage.ts";
import type { Volumes } from "../../block/volume/volumes.ts";
import { withFailFast } from "../../client/fencing.ts";
import type { ConnectionOptions } from "../../client/service-connection.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { HistoryAdapter, RunInput } from "./scheduler.ts";
import { planHistory } from "./timeline.ts";

/** Longer garbage collection is left to the block servers and to later runs. */
const MAX_COLLECTION_MS = 30_000;

/**
 * Drops expired points, adds one if it is due and the volume has changed, and collects garbage.
 * Returns an IdleSpan only if the volume was unchanged since its last point.
 */
export async function maintainVolume(
  volumes: Volumes,
  clock: Clock,
  ref: VolumeRef,
  run: RunInput,
) {
  const { signal } = run;
  const found = await volumes.catalog.find(ref);
  if (found === undefined) return undefined;
  // Read the time before the record below, so that an unchanged record proves the volume idle up to
  // that time.
  const input = { ...run, time: await volumes.catalog.readTime() };
  const thinned = await volumes.catalog.update(ref, (volume) => {
    signal.throwIfAborted();
    return hideSnapshots(volume, planHistory(timelineOf(volume), input).dropped);
  });
  if (planHistory(timelineOf(thinned), input).isDue)
    await volumes.changeDated({ ...ref, signal }, (volume, atMs) => {
      const isRetained = isUnchangedSince(volume, timelineOf(volume).points.at(-1));
      return isRetained || isRemoved(volume) ? volume : addPoint(volume, "scheduled", atMs);
    });
  await collectGarbage(volumes, clock, ref, signal);
  const { points } = timelineOf(thinned);
  const isIdle = !isRemoved(thinned) && isUnchangedSince(thinned, points.at(-1));
  return isIdle ? { points, untilMs: input.time.wallMs } : undefined;
}

/** Returns without an error if `signal` aborts or the time is up. */
async function collectGarbage(volumes: Volumes, clock: Clock, ref: VolumeRef, signal: AbortSignal) {
  const stop = new AbortController();
  const deadlineMs = clock.nowMs() + MAX_COLLECTION_MS;
  const onProgress = () => {
    if (signal.aborted || clock.nowMs() > deadlineMs) stop.abort();
  };
  const options = { signal: stop.signal, skipsFlatten: true, onProgress };
  await volumes.finishPendingWork(ref, options).catch((error: unknown) => {
    if (error !== stop.signal.reason) throw error;
  });
}

export function openVolumeAdapter(options: ConnectionOptions): HistoryAdapter {
  const connection = new BlockConnection(options);
  const { volumes, fencing } = connection;
  const { client, clock } = fencing;
  const measure: HistoryAdapter["measure"] = async (subject, signal) => {
    const volume = await volumes.catalog.find(subject);
    if (volume === undefined || volume.isRemoving) return undefined;
    const usage = await measureUsage(withFailFast(client), volume, () => signal.throwIfAborted());
    // The last view is the current data, unless the volume is removed.
    const liveBytes = usage.views.at(-1)?.referencedBytes ?? 0;
    return { bytes: usage.historyBytes, liveBytes };
  };
  return { connection, measure, maintain: (...run) => maintainVolume(volumes, clock, ...run) };
}
