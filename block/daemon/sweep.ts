/**
 * Resumes flattening and garbage collection that a crashed or cancelled command has left undone. Also
 * removes the attachments of crashed processes, and upgrades the volumes of earlier builds.
 * It frees the former parent of a clone as soon as this server has flattened that clone.
 *
 * Every new holder of a volume's lock continues that work, so the sweep skips a volume whose lock
 * or saved progress has changed since its previous visit. It interrupts only a stalled holder.
 *
 * A sweep visits one page of the catalog, so that its cost does not grow with the number of volumes.
 */

import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { messageOf } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { JobRunner, ScheduledJob } from "../../cluster/jobs/job-runner.ts";
import {
  hasPendingWork,
  isUnusedSnapshot,
  type VolumeRecord,
  type VolumeRef,
} from "../volume/record.ts";
import type { Volumes } from "../volume/volumes.ts";

export const SWEEP_INTERVAL_MS = 60_000;
const MAX_CONCURRENT_PROBES = 64;
export const VOLUMES_PER_SWEEP = 400;

export interface SweepOptions {
  readonly volumes: Volumes;
  readonly jobs: JobRunner;
  readonly log: Log;
}

export class PendingWorkSweep {
  readonly #options: SweepOptions;
  readonly #sweepJob: ScheduledJob;
  readonly #queueJob: ScheduledJob;
  /** The activity of each volume that had pending work in the previous round of the catalog, by ID. */
  #previous: ReadonlyMap<string, string> = new Map();
  #current = new Map<string, string>();
  /** The next sweep starts after the volume of this name. */
  #cursor = "";
  #working: Promise<unknown> | undefined;
  /** The volumes whose work has failed, as they were before the attempt, by ID. */
  readonly #failures = new Map<string, { volume: VolumeRecord; error: unknown }>();

  constructor(options: SweepOptions) {
    const { volumes, jobs } = options;
    const start = (name: string, intervalMs: number, run: (signal: AbortSignal) => Promise<void>) =>
      jobs.start({ name, deletesData: true, isLongRunning: true, intervalMs, run }, intervalMs);
    this.#options = options;
    this.#sweepJob = start("volume sweep", SWEEP_INTERVAL_MS, (signal) => this.#sweep(signal));
    // The queue has at most one entry per attached clone. The sweep retries an entry that fails.
    const queue: VolumeRef[] = [];
    this.#queueJob = start("parent collection", Infinity, async (signal) => {
      for (let volume = queue.shift(); volume !== undefined; volume = queue.shift())
        await volumes.finishPendingWork(volume, { signal, skipsFlatten: true });
    });
    volumes.setWorkQueue((volume) => {
      queue.push(volume);
      this.#queueJob.wake();
    });
  }

  /** Waits for the current step of any work and the release of its lock, but not for a listing. */
  async stop(): Promise<void> {
    void this.#sweepJob.stop();
    await Promise.all([this.#working, this.#queueJob.stop()]);
  }

  async #sweep(signal: AbortSignal): Promise<void> {
    const { log, volumes } = this.#options;
    const { catalog } = volumes;
    const [previous, current] = [this.#previous, this.#current];
    const attempt = (volume: VolumeRecord, work: () => Promise<unknown>) => {
      signal.throwIfAborted();
      this.#working = work().catch((error: unknown) => {
        if (!signal.aborted) this.#failures.set(volume.id, { volume, error });
      });
      return this.#working;
    };
    const page = await this.#readNextPage();
    await this.#expireAttachments(page, signal);
    for (const volume of page) {
      if (volume.pages === undefined) await attempt(volume, () => this.#upgrade(volume, signal));
      if (!hasPendingWork(volume)) continue;
      const { name, id } = volume;
      const activity = activityOf(volume);
      current.set(id, activity);
      if (previous.get(id) !== activity) continue;
      // The listing is stale if the work on an earlier volume took long.
      const latest = await catalog.find(volume);
      if (latest === undefined || activityOf(latest) !== activity) continue;
      log.info(`resuming the pending work of volume ${name}`);
      await attempt(latest, () => volumes.finishPendingWork({ name, id }, { signal }));
    }
    // Report a failed volume in every sweep, even of other pages, until its record shows progress.
    for (const [id, { volume, error }] of this.#failures) {
      const latest = await catalog.find(volume);
      if (latest !== undefined && positionOf(latest) === positionOf(volume))
        throw new Error(`volume ${volume.name}: ${messageOf(error)}`, { cause: error });
      this.#failures.delete(id);
    }
  }

  async #readNextPage(): Promise<VolumeRecord[]> {
    const page: VolumeRecord[] = [];
    for await (const volume of this.#options.volumes.catalog.list(this.#cursor)) {
      if (page.length === VOLUMES_PER_SWEEP) return page;
      page.push(volume);
      this.#cursor = volume.name;
    }
    [this.#cursor, this.#previous, this.#current] = ["", this.#current, new Map()];
    return page;
  }

  #expireAttachments(page: readonly VolumeRecord[], signal: AbortSignal): Promise<void> {
    const { volumes } = this.#options;
    const slots = new Semaphore(MAX_CONCURRENT_PROBES);
    return forEachConcurrently(page, slots, async (volume) => {
      if (volume.attachments.length === 0) return;
      await volumes.expireAttachments(volume, signal).catch((error: unknown) => {
        if (!isOperationError(error, "NOT_FOUND")) throw error;
      });
    });
  }

  /** Acquiring the lock upgrades the volume. The parent of a clone may never be locked otherwise. */
  #upgrade({ name, id }: VolumeRef, signal: AbortSignal): Promise<unknown> {
    const touch = (volume: VolumeRecord) => (volume.pages ? volume : { ...volume });
    return this.#options.volumes.changeLocked({ name, id, signal }, touch);
  }
}

function positionOf({ pages, collectFrom, flattenFrom, snapshots }: VolumeRecord): string {
  return `${pages === undefined} ${collectFrom} ${flattenFrom} ${snapshots.some(isUnusedSnapshot)}`;
}

/** A holder without a waiter sends no heartbeats, so only its saved progress shows that it works. */
function activityOf({ lockSequence, collectFrom, flattenFrom, snapshots }: VolumeRecord): string {
  // Servers do not drop snapshots, however often the lock changes hands.
  if (snapshots.some(isUnusedSnapshot)) return "unused snapshots";
  return `${lockSequence} ${collectFrom} ${flattenFrom}`;
}
