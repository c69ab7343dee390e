/**
 * Finishes the *pending work* of volumes in the background: flattening a clone, and deleting the
 * objects and hidden snapshots that are no longer used.
 *
 * The queue is not durable and need not be: the work and its position are in the volume's record,
 * so any process can continue it.
 */
import type { VolumeRef } from "../../block/volume/record.ts";
import type { Volumes } from "../../block/volume/volumes.ts";
import type { Log } from "../../cluster/base/log.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { toErrorResponse } from "./errors.ts";

export const MAX_RUNNING_JOBS = 4;
export const MAX_JOBS = 256;

interface Job {
  /**
   * Set by each `add`, and makes the job run again. A running job may already have read the
   * volume's record for the last time, and would then miss the new work.
   */
  isRequested: boolean;
  done?: Promise<void>;
}

export class VolumeWorkQueue {
  readonly #volumes: Pick<Volumes, "finishPendingWork">;
  readonly #log: Log;
  readonly #slots = new Semaphore(MAX_RUNNING_JOBS);
  readonly #stop = new AbortController();
  /** Running and waiting jobs, by volume ID. */
  readonly #jobs = new Map<string, Job>();
  /** The messages of the last MAX_JOBS failures, by volume ID. */
  readonly #failures = new Map<string, string>();

  constructor(volumes: Pick<Volumes, "finishPendingWork">, log: Log) {
    this.#volumes = volumes;
    this.#log = log;
  }

  /**
   * Queues a job for the volume, or makes its job run again. Returns false if the queue is full.
   */
  add({ name, id }: VolumeRef): boolean {
    const existing = this.#jobs.get(id);
    if (existing === undefined && this.#jobs.size >= MAX_JOBS) return false;
    this.#failures.delete(id);
    if (existing !== undefined) {
      existing.isRequested = true;
      return true;
    }
    const job: Job = { isRequested: true };
    this.#jobs.set(id, job);
    job.done = this.#run({ name, id }, job);
    return true;
  }

  has({ id }: VolumeRef): boolean {
    return this.#jobs.has(id);
  }

  /** Returns why the volume's last job failed. */
  findFailure({ id }: VolumeRef): string | undefined {
    return this.#failures.get(id);
  }

  /** Resolves when the running jobs have saved their positions and released their locks. */
  async stop(): Promise<void> {
    this.#stop.abort();
    await Promise.all([...this.#jobs.values()].map(({ done }) => done));
  }

  async #run(ref: VolumeRef, job: Job): Promise<void> {
    const { signal } = this.#stop;
    await this.#slots.acquire();
    try {
      while (job.isRequested && !signal.aborted) {
        job.isRequested = false;
        await this.#volumes.finishPendingWork(ref, { signal });
      }
    } catch (error) {
      if (!signal.aborted) this.#recordFailure(ref, error as Error);
    } finally {
      this.#jobs.delete(ref.id);
      this.#slots.release();
    }
  }

  #recordFailure({ name, id }: VolumeRef, error: Error): void {
    this.#log.warn(`cannot finish the pending work of volume ${name}`, { error });
    this.#failures.set(id, toErrorResponse(error).message);
    const [oldest = id] = this.#failures.keys();
    if (this.#failures.size > MAX_JOBS) this.#failures.delete(oldest);
  }
}
