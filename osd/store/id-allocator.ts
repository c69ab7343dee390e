/**
 * Allocates extent numbers and the IDs of omaps, temporary objects and delete lists. A committed ID
 * is never reused within a store, so stale records cannot be mistaken for new ones.
 *
 * An extent becomes durable before the transaction that references it (invariant D3), so a crash
 * can leave orphaned extents. To find them without reading every object's metadata, the allocator
 * persists a low-water mark: every extent below it belongs to an applied transaction. A transaction
 * that is applied ahead of the low-water mark also writes a record with its extent range. Startup
 * deletes the extents at or above the low-water mark that no such record covers.
 *
 *   "m"                      allocator state and journal position
 *   "n" | u64 first extent   { end }
 *
 * This relies on the metadata database: if a batch survives a crash, so do all earlier ones.
 */

import type { ChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import type { KvStore, Write } from "../../cluster/kv/store.ts";
import { decode, encode, record, type TypeOf, u53, u64 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { BlobRange, BlobStore } from "../blob/blob-store.ts";
import { ALLOCATOR_KEY, kindRange, numberedKey, numberOfKey } from "./meta-keys.ts";

/** Twice the store's 64 MiB of transactions in flight, in extents of 1 KiB. */
const MAX_UNAPPLIED_EXTENTS = 1 << 17;
const DURABLE = { durable: true };

/** Version 1 (no journal, untagged omap values) is not supported. */
export const allocatorState = versioned(
  2,
  record({
    /** The next unallocated ID. Extents are numbered separately. */
    nextId: u53,
    /** Every extent below it is referenced, in a delete list, or deleted. */
    lowWaterMark: u53,
    /** ID of the journal that belongs to this store. */
    journalId: u64,
    /** Sequence number of the last journal entry that has been applied. */
    appliedSequence: u53,
    /** Number of batches that were too large for the journal and were applied directly. */
    bypassCount: u53,
  }),
);
type AllocatorState = TypeOf<typeof allocatorState>;
const appliedRange = versioned(1, record({ end: u53 }));

export type ExtentRange = BlobRange;

export class IdAllocator {
  readonly #journalId: bigint;
  #bypassCount: number;
  #nextId: number;
  #nextExtent: number;
  #lowWaterMark: number;
  /** First extent of each transaction that has not been applied yet, in ascending order. */
  readonly #unapplied = new Set<number>();
  /** Applied ranges at or above the low-water mark. Each is persisted under an "n" key. */
  #appliedAhead: ExtentRange[] = [];

  private constructor({ nextId, lowWaterMark, journalId, bypassCount }: AllocatorState) {
    this.#journalId = journalId;
    this.#bypassCount = bypassCount;
    this.#nextId = nextId;
    this.#nextExtent = lowWaterMark;
    this.#lowWaterMark = lowWaterMark;
  }

  /** Loads the allocator state and deletes the extents that a crash orphaned. */
  static async open(meta: ChecksummedStore, blobs: BlobStore): Promise<IdAllocator> {
    const state = await readAllocatorState(meta);
    const { lowWaterMark } = state;
    const covered: ExtentRange[] = [];
    for await (const [key, record] of meta.iterateLenient(kindRange("n"))) {
      const first = numberOfKey(key);
      // A damaged record covers as much as it could have, which at worst leaks orphans.
      const end = record ? decode(appliedRange, record).end : first + MAX_UNAPPLIED_EXTENTS;
      covered.push({ first, end });
    }
    const appliedEnd = Math.max(lowWaterMark, ...covered.map(({ end }) => end));
    // The search is bounded, because a damaged key in the blob store can be any number.
    const recent = { first: lowWaterMark, end: appliedEnd + MAX_UNAPPLIED_EXTENTS };
    const orphans = new Set<number>();
    let next = appliedEnd;
    for await (const number of blobs.list(recent)) {
      orphans.add(number);
      next = Math.max(next, number + 1);
    }
    for (const { first, end } of covered)
      for (let number = first; number < end; number++) orphans.delete(number);
    if (orphans.size > 0) await blobs.delete([...orphans]);
    const advanced = { ...state, lowWaterMark: next };
    if (next > lowWaterMark || covered.length > 0)
      await meta.batch([...covered.map(deleteAppliedRange), putAllocatorState(advanced)], DURABLE);
    return new IdAllocator(advanced);
  }

  /** Allocates an ID for an omap, a temporary object or a delete list. */
  allocateId(): number {
    this.#nextId += 1;
    return this.#nextId - 1;
  }

  get nextId(): number {
    return this.#nextId;
  }

  get bypassCount(): number {
    return this.#bypassCount;
  }

  /** Records that the next metadata batch bypasses the journal. */
  bypassJournal(): void {
    this.#bypassCount += 1;
  }

  allocateExtent(): number {
    this.#nextExtent += 1;
    return this.#nextExtent - 1;
  }

  /** The number that `allocateExtent` will return next. */
  get nextExtent(): number {
    return this.#nextExtent;
  }

  /** Keeps the low-water mark at or below `first` until its transaction has been applied. */
  holdLowWaterMark(first: number): void {
    this.#unapplied.add(first);
  }

  /**
   * Advances the low-water mark past applied `ranges` where possible. Returns the writes for
   * the metadata batch that applies them, whose last journal entry is `appliedSequence`.
   */
  advanceLowWaterMark(ranges: readonly ExtentRange[], appliedSequence: number): Write[] {
    for (const { first } of ranges) this.#unapplied.delete(first);
    const [lowWaterMark = this.#nextExtent] = this.#unapplied;
    const isAboveLowWaterMark = ({ first }: ExtentRange): boolean => first >= lowWaterMark;
    const added = ranges.filter(isAboveLowWaterMark);
    const records = added.map(putAppliedRange);
    if (lowWaterMark > this.#lowWaterMark && this.#appliedAhead.length > 0) {
      records.push(
        ...this.#appliedAhead.filter(({ first }) => first < lowWaterMark).map(deleteAppliedRange),
      );
      this.#appliedAhead = this.#appliedAhead.filter(isAboveLowWaterMark);
    }
    this.#lowWaterMark = lowWaterMark;
    this.#appliedAhead.push(...added);
    const [nextId, journalId, bypassCount] = [this.#nextId, this.#journalId, this.#bypassCount];
    records.push(
      putAllocatorState({ nextId, lowWaterMark, journalId, appliedSequence, bypassCount }),
    );
    return records;
  }
}

export async function readAllocatorState(meta: KvStore): Promise<AllocatorState> {
  const record = await meta.get(ALLOCATOR_KEY);
  return record === undefined ? INITIAL_STATE : decode(allocatorState, record);
}

const INITIAL_STATE = {
  nextId: 1,
  lowWaterMark: 1,
  journalId: 0n,
  appliedSequence: 0,
  bypassCount: 0,
};

export function putAllocatorState(value: AllocatorState): Write {
  return { type: "put", key: ALLOCATOR_KEY, value: encode(allocatorState, value) };
}

export function putAppliedRange({ first, end }: ExtentRange): Write {
  return { type: "put", key: numberedKey("n", first), value: encode(appliedRange, { end }) };
}

function deleteAppliedRange({ first }: ExtentRange): Write {
  return { type: "delete", key: numberedKey("n", first) };
}
