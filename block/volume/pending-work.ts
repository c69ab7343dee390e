/** Drives a volume's pending work to its end, in this process or in the server that holds the lock. */
import { sleep } from "../../cluster/base/clock.ts";
import { ClusterError, PgUnavailableError } from "../../cluster/base/error.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { type BlockEnvironment, reportIfMissing, revertedError } from "./environment.ts";
import { VolumeLock } from "./lock.ts";
import { type Progress, progressOf, runMaintenance } from "./maintenance.ts";
import { saveRecordCopy } from "./object-map.ts";
import { isUnusedSnapshot, type VolumeRecord, type VolumeRef } from "./record.ts";
import { areCountsSuspect, dropUnusedSnapshots } from "./removal.ts";
import { VolumeWriter, type WriteContext } from "./writer.ts";

const WATCH_POLL_MS = 200;
/** Pending work is taken over from a lock holder that saves no progress for this long. */
const STALL_MS = 5_000;
/** Pending work that needs an unavailable PG releases the lock, and is retried this often. */
const MAX_WORK_RETRIES = 24;

export interface WorkOptions {
  readonly onProgress?: (progress: Progress) => void;
  /** Stops the work after the current step, and releases the lock. */
  readonly signal?: AbortSignal | undefined;
  /** Only collects garbage. A flatten can take days, and has a process of its own. */
  readonly skipsFlatten?: boolean;
}

export class PendingWork {
  readonly #environment: BlockEnvironment;
  readonly #context: WriteContext;

  constructor(environment: BlockEnvironment, context: WriteContext) {
    this.#environment = environment;
    this.#context = context;
  }

  /** Finishes the volume's work, and then collects the garbage of each ancestor that it releases. */
  async finish(ref: VolumeRef, options: WorkOptions): Promise<void> {
    let released = await this.#finishVolume(ref, options);
    while (released !== undefined)
      released = await this.#finishVolume(released, { ...options, skipsFlatten: true });
  }

  /** Returns the volume's former parent, if the work has ended that dependency. */
  async #finishVolume(ref: VolumeRef, options: WorkOptions): Promise<VolumeRef | undefined> {
    const { onProgress, signal, skipsFlatten } = options;
    const { clock } = this.#environment;
    let parent: VolumeRef | undefined;
    let retryCount = 0;
    let isDeferred = false;
    let stall = { fraction: -1, durationMs: 0 };
    for (;;) {
      signal?.throwIfAborted();
      const volume = await this.#context.catalog.find(ref);
      if (volume === undefined) return parent;
      parent ??= volume.parent;
      const progress = progressOf(volume);
      if (progress === undefined || isDeferred || (skipsFlatten && progress.task === "flatten"))
        return volume.parent === undefined ? parent : undefined;
      onProgress?.(progress);
      if (progress.fraction !== stall.fraction)
        stall = { fraction: progress.fraction, durationMs: 0 };
      // A server's views are fixed while it holds the lock, so it cannot drop a snapshot.
      const isLeftToHolder = volume.lock !== undefined && !volume.snapshots.some(isUnusedSnapshot);
      if (isLeftToHolder && stall.durationMs < STALL_MS) {
        await sleep(clock, WATCH_POLL_MS);
        stall.durationMs += WATCH_POLL_MS;
        continue;
      }
      const outcome = await this.#work(volume, options).catch((error: unknown) => {
        if (!(error instanceof PgUnavailableError)) throw error;
        if (retryCount++ < MAX_WORK_RETRIES) return sleep(clock, STALL_MS);
        throw new ClusterError(
          "TIMEOUT",
          `cannot finish the work on volume ${ref.name}: ${error.message}`,
        );
      });
      isDeferred = outcome === "deferred";
      stall.durationMs = 0;
    }
  }

  async #work(ref: VolumeRef, { onProgress, signal, skipsFlatten }: WorkOptions) {
    const acquired = await VolumeLock.acquire(this.#environment, ref, {
      signal,
      failFast: true,
    }).catch((error: unknown) => {
      if (!isOperationError(error, "NOT_FOUND")) throw error;
    });
    if (acquired === undefined) return;
    const { lock } = acquired;
    try {
      const volume = await this.#dropUnusedSnapshots(lock, acquired.volume);
      return await runMaintenance({
        clock: this.#environment.clock,
        cache: this.#context.cache,
        lock,
        writer: new VolumeWriter(this.#context, lock, volume),
        shouldStop: () => lock.requested.isReleased || signal?.aborted === true,
        skipsFlatten,
        onProgress,
      });
    } catch (error) {
      reportIfMissing(this.#environment, ref.name, error);
      throw error;
    } finally {
      await lock.release();
    }
  }

  async #dropUnusedSnapshots(lock: VolumeLock, volume: VolumeRecord): Promise<VolumeRecord> {
    if (!volume.snapshots.some(isUnusedSnapshot)) return volume;
    const changed = await lock.update((latest) => {
      if (areCountsSuspect(lock)) throw revertedError(lock.catalog.address);
      return dropUnusedSnapshots(latest);
    });
    await saveRecordCopy(this.#environment, changed);
    return changed;
  }
}
