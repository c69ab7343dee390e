/**
 * Group commit: batches that arrive while a group is being written form the next group, which is
 * synced if any of them is durable. Many concurrent writers thus share a few syncs.
 *
 * At most one group is in flight (invariant R1). Batches keep their submission order and are never
 * split. After a group fails, nothing more is written (invariant R5).
 */
import { assert } from "../base/assert.ts";
import { BoundedQueue } from "../base/bounded-queue.ts";
import { ClusterError } from "../base/error.ts";
import { type Write, writeSize } from "./store.ts";

/** Maximum size of a group, unless it is a single batch. Bounds the latency of one sync. */
export const MAX_GROUP_BYTES = 8 << 20;
/**
 * Limits on batches that are queued or in flight. Further ones fail with OVERLOADED. A single batch
 * above the byte limit could never succeed, so it is an assertion failure.
 */
export const MAX_PENDING_BYTES = 256 << 20;
export const MAX_PENDING_BATCHES = 1 << 16;

/** Writes a group atomically, and syncs if `sync` is set. A rejection fails all its batches. */
export type WriteGroup = (writes: readonly Write[], sync: boolean) => Promise<void>;

interface PendingBatch {
  readonly writes: readonly Write[];
  readonly bytes: number;
  readonly durable: boolean;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

export class GroupCommit {
  readonly #writeGroup: WriteGroup;
  readonly #queue = new BoundedQueue<PendingBatch>(MAX_PENDING_BATCHES);
  #pendingBytes = 0;
  #running: Promise<void> | undefined;
  #failure: { readonly error: unknown } | undefined;

  constructor(writeGroup: WriteGroup) {
    this.#writeGroup = writeGroup;
  }

  submit(writes: readonly Write[], durable: boolean): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure.error);
    let bytes = 0;
    for (const write of writes) bytes += writeSize(write);
    assert(
      bytes <= MAX_PENDING_BYTES,
      `batch of ${bytes} bytes exceeds the limit of ${MAX_PENDING_BYTES}; split it`,
    );
    if (this.#queue.isFull || this.#pendingBytes + bytes > MAX_PENDING_BYTES) {
      return Promise.reject(this.#overloaded(bytes));
    }
    return new Promise((resolve, reject) => {
      this.#queue.push({ writes, bytes, durable, resolve, reject });
      this.#pendingBytes += bytes;
      this.#running ??= this.#run();
    });
  }

  /** Resolves when every submitted batch has succeeded or failed. */
  async idle(): Promise<void> {
    await this.#running;
  }

  async #run(): Promise<void> {
    // Yield once, so that batches submitted in the same tick share the first group.
    await Promise.resolve();
    for (let group = this.#nextGroup(); group.length > 0; group = this.#nextGroup()) {
      await this.#commit(group);
    }
    this.#running = undefined;
  }

  #nextGroup(): PendingBatch[] {
    const group: PendingBatch[] = [];
    let bytes = 0;
    for (let next = this.#queue.peek(); next !== undefined; next = this.#queue.peek()) {
      bytes += next.bytes;
      if (group.length > 0 && bytes > MAX_GROUP_BYTES) break;
      group.push(next);
      this.#queue.shift();
    }
    return group;
  }

  async #commit(group: readonly PendingBatch[]): Promise<void> {
    const writes = group.length === 1 ? group[0]?.writes : group.flatMap((batch) => batch.writes);
    const sync = group.some((batch) => batch.durable);
    try {
      await this.#writeGroup(writes ?? [], sync);
    } catch (error) {
      this.#failure = { error };
      for (const batch of group) batch.reject(error);
      for (let rest = this.#queue.shift(); rest !== undefined; rest = this.#queue.shift()) {
        rest.reject(error);
      }
      return;
    }
    for (const batch of group) {
      this.#pendingBytes -= batch.bytes;
      batch.resolve();
    }
  }

  #overloaded(bytes: number): ClusterError {
    const pending = `${this.#queue.size} batches and ${this.#pendingBytes} bytes are pending`;
    const limits = `${MAX_PENDING_BATCHES} batches, ${MAX_PENDING_BYTES} bytes`;
    return new ClusterError(
      "OVERLOADED",
      `write queue is full, cannot add ${bytes} bytes: ${pending} (limits: ${limits})`,
    );
  }
}
