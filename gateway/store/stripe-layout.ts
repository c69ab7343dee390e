/**
 * Assigns the chunks of an upload to stripes (invariant G28). A chunk is as large as the memory that
 * the upload can borrow at that moment.
 *
 * In a replicated pool, chunks are appended to stripes of STRIPE_BYTES. An erasure-coded pool cannot
 * append, so each chunk is a stripe, and the manifest records every change of size as a run. The
 * size shrinks whenever memory requires it, but grows at increasing intervals, which bounds the runs.
 */
import {
  MAX_STRIPE_RUNS,
  STRIPE_BYTES,
  STRIPE_UNIT_BYTES,
  type StripeRun,
} from "../../client/class/bucket-index/index-values.ts";

/** Stripe sizes are powers of two, so they can shrink this many times in a row. */
const MAX_SHRINKS = Math.log2(STRIPE_BYTES / STRIPE_UNIT_BYTES);
/** Each run multiplies by this factor the offset from which stripes may grow again. */
const GROWTH_BACKOFF = 4;

export interface StripeLayout {
  readonly runs: readonly StripeRun[] | undefined;
  /** The size limit of the chunk at this offset of the segment. */
  maxChunkBytes(offset: number): number;
  /** Rounds a multiple of STRIPE_UNIT_BYTES down to a valid chunk size. */
  roundDown(bytes: number): number;
  /** Returns the place of the next chunk. Only the last one may be shorter than `chunkBytes`. */
  place(offset: number, chunkBytes: number): { readonly index: number; readonly offset: number };
}

export const APPENDED_STRIPES: StripeLayout = {
  runs: undefined,
  maxChunkBytes: (offset) => STRIPE_BYTES - (offset % STRIPE_BYTES),
  roundDown: (bytes) => bytes,
  place: (offset) => ({ index: Math.floor(offset / STRIPE_BYTES), offset: offset % STRIPE_BYTES }),
};

export class WholeStripes implements StripeLayout {
  runs: readonly StripeRun[] | undefined;
  #stripeBytes = STRIPE_BYTES;
  #count = 0;

  maxChunkBytes(offset: number): number {
    const used = this.runs?.length ?? 0;
    const isDue = offset >= STRIPE_UNIT_BYTES * GROWTH_BACKOFF ** (used - 1);
    return isDue && used + MAX_SHRINKS < MAX_STRIPE_RUNS ? STRIPE_BYTES : this.#stripeBytes;
  }

  roundDown(bytes: number): number {
    return 1 << (31 - Math.clz32(bytes));
  }

  place(_: number, chunkBytes: number) {
    const index = this.#count++;
    if (chunkBytes !== this.#stripeBytes) {
      this.runs = [...(this.runs ?? []), { first: index, units: chunkBytes / STRIPE_UNIT_BYTES }];
      this.#stripeBytes = chunkBytes;
    }
    return { index, offset: 0 };
  }
}
