/**
 * Orders transactions for the write-ahead log, like BlueStore's OpSequencer.
 *
 * A transaction may first have to wait for the throttle, for its large extents to be written, or
 * for the keys of a range delete to be read. Transactions with the same sequencer still reach the
 * log in submission order; those of different sequencers are not ordered.
 */

import type { Write } from "../../cluster/kv/store.ts";
import { sharePayload } from "../../cluster/wire/payload-pool.ts";
import type { DeferredDeletes } from "./deferred-deletes.ts";
import type { ExtentStore } from "./extent-store.ts";
import type { Extent } from "./object-data.ts";
import type { OmapStore } from "./omap-store.ts";
import type { TransactionContext } from "./transaction-context.ts";
import type { WriteAheadLog } from "./write-ahead-log.ts";

interface ThrottleWaiter {
  readonly bytes: number;
  readonly resume: () => void;
}

/** Limits bytes in flight. Waiters are admitted in FIFO order; an oversized one runs alone. */
export class ByteThrottle {
  readonly #maxBytes: number;
  #bytes = 0;
  #waiters: ThrottleWaiter[] = [];

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** Returns undefined, rather than a resolved promise, if the bytes fit immediately. */
  acquire(bytes: number): Promise<void> | undefined {
    if (this.#waiters.length === 0 && this.#fits(bytes)) {
      this.#bytes += bytes;
      return undefined;
    }
    return new Promise((resume) => this.#waiters.push({ bytes, resume }));
  }

  release(bytes: number): void {
    this.#bytes -= bytes;
    if (this.#waiters.length === 0) return;
    let count = 0;
    for (const { bytes: next, resume } of this.#waiters) {
      if (!this.#fits(next)) break;
      this.#bytes += next;
      count += 1;
      resume();
    }
    this.#waiters = this.#waiters.slice(count);
  }

  /**
   * Wakes all waiters regardless of the limit. Used after a failure, so that they see the error.
   */
  wakeAll(): void {
    for (const { resume } of this.#waiters.splice(0)) resume();
  }

  #fits(bytes: number): boolean {
    return this.#bytes === 0 || this.#bytes + bytes <= this.#maxBytes;
  }
}

/** Throttle limit. Keeps the databases from rejecting a batch with OVERLOADED. */
const MAX_IN_FLIGHT_BYTES = 64 << 20;
/** A transaction's extents go through the journal if they are within these limits. */
const MAX_JOURNALED_EXTENT_BYTES = 128 << 10;
const MAX_JOURNALED_BYTES = 512 << 10;
const NO_EXTENTS: readonly Extent[] = [];

export interface SequencersOptions {
  readonly extents: ExtentStore;
  readonly omaps: OmapStore;
  readonly wal: WriteAheadLog;
  readonly deferredDeletes: DeferredDeletes;
  /** Throws if an earlier write has failed. */
  readonly throwIfFailed: () => void;
  /** Reports a failed write. Returns the store's first failure. */
  readonly fail: (error: unknown) => unknown;
}

export class Sequencers {
  readonly #options: SequencersOptions;
  readonly #throttle = new ByteThrottle(MAX_IN_FLIGHT_BYTES);
  /** The last waiting transaction of each sequencer that has one. */
  readonly #tails = new Map<string, Promise<void>>();

  constructor(options: SequencersOptions) {
    this.#options = options;
  }

  /** Resolves when the transaction is durable. */
  submit(context: TransactionContext, onCorrupt = (): void => {}): Promise<void> {
    const { sequencer, pendingRangeDeletes, partialExtentWrites } = context;
    context.begin();
    for (const write of partialExtentWrites)
      this.#options.extents.startPartialWrite(write, onCorrupt);
    const previous = this.#tails.get(sequencer);
    const admitted = this.#throttle.acquire(context.bytes);
    const journaled = shouldJournalExtents(context) ? context.extents : NO_EXTENTS;
    // A journaled extent stays in memory after the commit, until it is applied (invariant R19).
    for (const { bytes } of journaled) if (bytes !== undefined) sharePayload(bytes);
    const isReady = journaled === context.extents && pendingRangeDeletes.length === 0;
    if (isReady && previous === undefined && admitted === undefined) {
      return this.#commit(context, journaled, []);
    }
    return new Promise((resolve, reject) => {
      const tail = this.#prepare(context, journaled, { admitted, previous })
        .then((rangeDeletes) => resolve(this.#commit(context, journaled, rangeDeletes)))
        .catch((error: unknown) => reject(this.#options.fail(error)))
        .then(() => {
          if (this.#tails.get(sequencer) === tail) this.#tails.delete(sequencer);
        });
      this.#tails.set(sequencer, tail);
    });
  }

  /** Wakes the throttled transactions after a failure, so that they fail too. */
  wakeThrottled(): void {
    this.#throttle.wakeAll();
  }

  /** Resolves when every submitted transaction has reached the write-ahead log or failed. */
  async idle(): Promise<void> {
    while (this.#tails.size > 0) await Promise.all(this.#tails.values());
  }

  /**
   * Writes large extents and waits for the preceding transaction. Returns the individual deletes
   * that implement the transaction's range deletes.
   */
  async #prepare(
    { extents, pendingRangeDeletes }: TransactionContext,
    journaled: readonly Extent[],
    { admitted, previous }: Readonly<Record<"admitted" | "previous", Promise<void> | undefined>>,
  ): Promise<readonly Write[]> {
    await admitted;
    this.#options.throwIfFailed();
    const written = journaled === extents ? undefined : this.#options.extents.write(extents);
    const expanded = Promise.all(
      pendingRangeDeletes.map(({ omapId, range }) =>
        this.#options.omaps.expandRangeDelete(omapId, range),
      ),
    );
    await Promise.all([written, expanded]);
    await previous;
    return (await expanded).flat();
  }

  async #commit(
    context: TransactionContext,
    extents: readonly Extent[],
    rangeDeletes: readonly Write[],
  ): Promise<void> {
    this.#options.throwIfFailed();
    const { bytes, allocatedExtents: allocated } = context;
    const writes = context.buildWrites(rangeDeletes);
    try {
      await this.#options.wal.submit({
        writes,
        heads: context.buildHeadWrites(),
        extents,
        allocated,
        onApplied: () => context.onApplied(this.#options.deferredDeletes),
      });
    } catch (error) {
      throw this.#options.fail(error);
    }
    this.#throttle.release(bytes);
    context.onDurable();
  }
}

/**
 * Whether the extents are small enough to journal. For large ones the write costs more than the
 * sync, so writing them twice would gain nothing.
 */
function shouldJournalExtents({ extents, partialExtentWrites }: TransactionContext): boolean {
  if (partialExtentWrites.length > 0) return false;
  let bytes = 0;
  for (const extent of extents) {
    const size = extent.bytes?.length ?? 0;
    if (size > MAX_JOURNALED_EXTENT_BYTES) return false;
    bytes += size;
  }
  return bytes <= MAX_JOURNALED_BYTES;
}
