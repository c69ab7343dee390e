/**
 * The pool that holds a file system's bulk data, as writes and conversions see it.
 *
 * Data that awaits conversion takes more space than `df` has promised. Once the disks are nearly full,
 * conversion is therefore *urgent*, and writes wait for the space that it frees (invariant F31).
 */
import type { PoolId } from "../../cluster/base/ids.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import type { MetadataStore } from "../store/metadata-store.ts";
import type { FileSystemOptions } from "./types.ts";

/** After a failure, new data goes to replicas for this long, and conversions pause. */
export const FAILURE_PAUSE_MS = 30_000;
/** A write waits at most this long, so that a stalled conversion cannot stop it. */
const MAX_WRITE_DELAY_MS = 5_000;
/** Limits the burst of writes that earlier conversions allow. */
const MAX_CREDIT_BYTES = 16 << 20;

export class BulkPool {
  readonly #store: MetadataStore;
  readonly #options: FileSystemOptions;
  readonly #conversionEnded = new Waiters();
  /** The running conversions that will free space. */
  #runningCount = 0;
  /** The disk space that conversions have freed, and that writes have not taken yet. */
  #creditBytes = 0;
  #failedAtMs = Number.NEGATIVE_INFINITY;

  constructor(store: MetadataStore, options: FileSystemOptions) {
    this.#store = store;
    this.#options = options;
  }

  get isUrgent(): boolean {
    const { layout, describePool } = this.#options;
    if (!this.#store.counters.conversion?.isErasureCoded) return false;
    return describePool(layout.dataPool)?.isNearlyFull === true;
  }

  /** Returns the erasure-coded pool, unless there is none or it has just failed. */
  findForWrites(): PoolId | undefined {
    const { conversion } = this.#store.counters;
    if (!conversion?.isErasureCoded || this.#hasFailedRecently) return undefined;
    return conversion.pool;
  }

  /** Call this if a base could not be created. */
  reportFailure(error: unknown): void {
    const { clock, log, name } = this.#options;
    if (this.#hasFailedRecently) return;
    log.warn(`cannot convert data of file system ${name}; will retry`, { error });
    this.#failedAtMs = clock.nowMs();
  }

  /** Runs a conversion that should free this much disk space, which writes may then take. */
  async creditWriters<T>(freedBytes: number, convert: () => Promise<T>): Promise<T> {
    this.#runningCount += 1;
    try {
      return await convert();
    } finally {
      this.#creditBytes = Math.min(this.#creditBytes + freedBytes, MAX_CREDIT_BYTES);
      this.#runningCount -= 1;
      this.#conversionEnded.wakeAll();
    }
  }

  /** Waits until conversions have freed the space that a write takes, or until none is running. */
  async paceWrite(length: number): Promise<void> {
    const { clock, layout, describePool } = this.#options;
    const neededBytes = length * (describePool(layout.dataPool)?.rawFactor ?? 1);
    const deadlineMs = clock.nowMs() + MAX_WRITE_DELAY_MS;
    while (this.#runningCount > 0 && this.#creditBytes < neededBytes && clock.nowMs() < deadlineMs)
      await this.#conversionEnded.waitWithTimeout(clock, deadlineMs - clock.nowMs());
    this.#creditBytes = Math.max(0, this.#creditBytes - neededBytes);
  }

  get #hasFailedRecently(): boolean {
    return this.#options.clock.nowMs() < this.#failedAtMs + FAILURE_PAUSE_MS;
  }
}
