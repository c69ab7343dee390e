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
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import type { Log } from "../../cluster/base/log.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { WorkOptions } from "../volume/pending-work.ts";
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
  readonly clock: Clock;
  readonly log: Log;
}

export class PendingWorkSweep {
  readonly #options: SweepOptions;
  readonly #end = new AbortController();
  /** The activity of each volume that had pending work in the previous round of the catalog, by ID. */
  #previous: ReadonlyMap<string, string> = new Map();
  #current = new Map<string, string>();
  /** The next sweep starts after the volume of this name. */
  #cursor = "";
  #timer: Timer;
  #working: Promise<unknown> | undefined;
  /** Has at most one waiting entry per attached clone. */
  #queue = Promise.resolve();

  constructor(options: SweepOptions) {
    this.#options = options;
    this.#timer = this.#schedule();
    options.volumes.setWorkQueue((volume) => {
      this.#queue = this.#queue.then(() => this.#finish(volume, { skipsFlatten: true }));
    });
  }

  /** Waits for the current step of any work, and for the release of its lock. */
  async stop(): Promise<void> {
    this.#end.abort();
    this.#timer.cancel();
    await Promise.all([this.#working, this.#queue]);
  }

  #schedule(): Timer {
    const run = async (): Promise<void> => {
      await this.#sweep().catch((error: unknown) => this.#report("list volumes", error));
      if (!this.#end.signal.aborted) this.#timer = this.#schedule();
    };
    return this.#options.clock.after(SWEEP_INTERVAL_MS, () => void run(), SWEEP_INTERVAL_MS / 4);
  }

  async #sweep(): Promise<void> {
    const { log } = this.#options;
    const { catalog } = this.#options.volumes;
    const [previous, current] = [this.#previous, this.#current];
    const page = await this.#readNextPage();
    await this.#expireAttachments(page);
    for (const volume of page) {
      if (volume.pages === undefined) await this.#upgrade(volume);
      if (!hasPendingWork(volume)) continue;
      const { name, id } = volume;
      const activity = activityOf(volume);
      current.set(id, activity);
      if (previous.get(id) !== activity) continue;
      // The listing is stale if the work on an earlier volume took long.
      const latest = await catalog.find(volume);
      if (latest === undefined || activityOf(latest) !== activity) continue;
      this.#end.signal.throwIfAborted();
      log.info(`resuming the pending work of volume ${name}`);
      this.#working = this.#finish({ name, id });
      await this.#working;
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

  #expireAttachments(page: readonly VolumeRecord[]): Promise<void> {
    const { volumes } = this.#options;
    const { signal } = this.#end;
    const slots = new Semaphore(MAX_CONCURRENT_PROBES);
    return forEachConcurrently(page, slots, async (volume) => {
      if (volume.attachments.length === 0) return;
      await volumes.expireAttachments(volume, signal).catch((error: unknown) => {
        if (!isOperationError(error, "NOT_FOUND")) throw error;
      });
    });
  }

  /** Acquiring the lock upgrades the volume. The parent of a clone may never be locked otherwise. */
  async #upgrade({ name, id }: VolumeRef): Promise<void> {
    const { signal } = this.#end;
    signal.throwIfAborted();
    this.#working = this.#options.volumes
      .changeLocked({ name, id, signal }, (volume) => (volume.pages ? volume : { ...volume }))
      .catch((error: unknown) => this.#report(`upgrade volume ${name}`, error));
    await this.#working;
  }

  async #finish(volume: VolumeRef, options?: WorkOptions): Promise<void> {
    await this.#options.volumes
      .finishPendingWork(volume, { signal: this.#end.signal, ...options })
      .catch((error: unknown) => this.#report(`finish the work of volume ${volume.name}`, error));
  }

  #report(action: string, error: unknown): void {
    if (!this.#end.signal.aborted) this.#options.log.warn(`cannot ${action}`, { error });
  }
}

/** A holder without a waiter sends no heartbeats, so only its saved progress shows that it works. */
function activityOf({ lockSequence, collectFrom, flattenFrom, snapshots }: VolumeRecord): string {
  // Servers do not drop snapshots, however often the lock changes hands.
  if (snapshots.some(isUnusedSnapshot)) return "unused snapshots";
  return `${lockSequence} ${collectFrom} ${flattenFrom}`;
}
