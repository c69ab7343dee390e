/**
 * The pool that holds a file system's bulk data, as writes and conversions see it.
 *
 * New data that awaits conversion takes more space than `df` has promised, so it may fill only a part
 * of the free space. Conversion becomes *urgent* at half that limit, and writes wait at the limit
 * (invariant F31).
 */
import type { PoolId } from "../../cluster/base/ids.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import type { MetadataStore } from "../store/metadata-store.ts";
import type { FileSystemOptions } from "./types.ts";

/** After a failure, new data goes to replicas for this long, and conversions pause. */
export const FAILURE_PAUSE_MS = 30_000;
/** The share of the replicated pool's free space that waiting data may take. */
const MAX_WAITING_SHARE = 1 / 16;
/** The limit on nearly full disks, and its minimum. It keeps all conversions busy. */
export const MIN_WAITING_BYTES = 16 << 20;
/** A write waits at most this long. No write waits if no conversion has ended for this long. */
export const MAX_WRITE_DELAY_MS = 5_000;

export class BulkPool {
  readonly #store: MetadataStore;
  readonly #options: FileSystemOptions;
  readonly #progress = new Waiters();
  #waitingBytes = 0;
  #freeBytes = Number.POSITIVE_INFINITY;
  /** When data was last converted, or was last written within the limit. */
  #progressAtMs = Number.NEGATIVE_INFINITY;
  #failedAtMs = Number.NEGATIVE_INFINITY;

  constructor(store: MetadataStore, options: FileSystemOptions) {
    this.#store = store;
    this.#options = options;
  }

  get isNearlyFull(): boolean {
    const { layout, describePool } = this.#options;
    return Boolean(describePool(layout.dataPool)?.nearlyFullOsds.length);
  }

  /** Whether the owner has paused the conversion of existing data. New data is still converted. */
  get isPaused(): boolean {
    const { chosenPool, describePool } = this.#options;
    const pool = chosenPool();
    return pool !== undefined && describePool(pool)?.isPaused === true;
  }

  get isUrgent(): boolean {
    if (!this.#store.counters.conversion?.isErasureCoded) return false;
    return this.isNearlyFull || this.#waitingBytes > this.#limitBytes / 2;
  }

  get isOverLimit(): boolean {
    if (this.#waitingBytes <= MIN_WAITING_BYTES || this.findForWrites() === undefined) return false;
    const isStalled = this.#options.clock.nowMs() >= this.#progressAtMs + MAX_WRITE_DELAY_MS;
    return this.#waitingBytes > this.#limitBytes && !isStalled;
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

  /** Call this when a write has added replicated data that will be converted. */
  countWaiting(addedBytes: number): void {
    const { clock, layout, readFreeBytes } = this.#options;
    if (addedBytes === 0) return;
    if (this.#waitingBytes <= this.#limitBytes) this.#progressAtMs = clock.nowMs();
    this.#waitingBytes += addedBytes;
    void readFreeBytes(layout.dataPool).then((bytes) => {
      this.#freeBytes = bytes ?? this.#freeBytes;
    });
  }

  countConverted(bytes: number): void {
    this.limitWaiting(Math.max(0, this.#waitingBytes - bytes));
  }

  /** Corrects the count, once at most this much data can still be waiting. */
  limitWaiting(maxBytes: number): void {
    if (maxBytes >= this.#waitingBytes) return;
    this.#waitingBytes = maxBytes;
    this.#progressAtMs = this.#options.clock.nowMs();
    this.#progress.wakeAll();
  }

  /** Waits until the waiting data is within its limit. */
  async paceWrite(): Promise<void> {
    const { clock } = this.#options;
    const deadlineMs = clock.nowMs() + MAX_WRITE_DELAY_MS;
    while (this.isOverLimit && clock.nowMs() < deadlineMs)
      await this.#progress.waitWithTimeout(clock, deadlineMs - clock.nowMs());
  }

  get #limitBytes(): number {
    const shareBytes = this.isNearlyFull ? 0 : this.#freeBytes * MAX_WAITING_SHARE;
    return Math.max(MIN_WAITING_BYTES, shareBytes);
  }

  get #hasFailedRecently(): boolean {
    return this.#options.clock.nowMs() < this.#failedAtMs + FAILURE_PAUSE_MS;
  }
}
