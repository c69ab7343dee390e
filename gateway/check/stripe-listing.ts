/**
 * Fingerprints of the names and sizes in the data pools. A lookup of a stripe costs a request and
 * random reads of an OSD's metadata, whereas a listing reads that metadata in order.
 *
 * The listing only confirms stripes. It lacks those that are newer, that are in an unavailable PG
 * or that did not fit, so the caller must look up a stripe before reporting it.
 */
import { freemem } from "node:os";
import type { ObjectAddress } from "../../client/cluster-client.ts";
import type { CheckContext } from "../../client/damage.ts";
import type { ListCursor } from "../../client/list-page.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { partitionPoint } from "../../cluster/base/ordered-map.ts";
import { xxh64 } from "../../cluster/wire/checksum.ts";
import { ignoreUnreadable } from "./scan.ts";

/** A check that needs fewer stripes of a pool does not list it. */
export const LOOKUPS_BEFORE_LISTING = 256;
/** Enough for 100 million stripes. */
const MAX_BYTES = 1 << 30;
const BYTES_PER_STRIPE = 10;
const MAX_MEMORY_SHARE = 0.25;
/** Sorting one bin must not block the event loop for long. */
const BIN_COUNT = 256;

export class StripeListing {
  readonly #pools = new Map<PoolId, { lookups: number; bins?: Promise<Bin[]> }>();
  #spareBytes: number;

  constructor(memoryBytes = Math.min(freemem(), process.constrainedMemory() || Infinity)) {
    this.#spareBytes = Math.min(MAX_BYTES, memoryBytes * MAX_MEMORY_SHARE);
  }

  /** Whether the stripe was listed with exactly this size. */
  async has(
    context: CheckContext,
    { pool, object }: ObjectAddress,
    size: number,
  ): Promise<boolean> {
    const state = this.#pools.get(pool) ?? { lookups: 0 };
    this.#pools.set(pool, state);
    if (++state.lookups <= LOOKUPS_BEFORE_LISTING) return false;
    state.bins ??= this.#listPool(context, pool);
    const wanted = fingerprintOf(object, size);
    return selectBin(await state.bins, wanted).has(wanted);
  }

  async #listPool({ client, onProgress, yieldTurn }: CheckContext, pool: PoolId): Promise<Bin[]> {
    const bins = Array.from({ length: BIN_COUNT }, () => new Bin());
    let cursor: ListCursor | undefined;
    do {
      const listing = client.list(pool, { skipsUnavailable: true, ...(cursor && { cursor }) });
      const page = await listing.catch(ignoreUnreadable);
      if (page === undefined) break;
      for (const { name, size } of page.objects) {
        const fingerprint = fingerprintOf(name, size);
        selectBin(bins, fingerprint).add(fingerprint);
      }
      this.#spareBytes -= page.objects.length * BYTES_PER_STRIPE;
      onProgress(page.objects.length);
      cursor = page.cursor;
    } while (cursor !== undefined && this.#spareBytes > 0);
    for (const bin of bins) {
      bin.sort();
      await yieldTurn();
    }
    return bins;
  }
}

function fingerprintOf(name: string, size: number): bigint {
  return xxh64(utf8(`${size} ${name}`));
}

function selectBin(bins: readonly Bin[], fingerprint: bigint): Bin {
  return assertDefined(bins[Number(fingerprint % BigInt(BIN_COUNT))], "the fingerprint's bin");
}

/** A set with 8 to 10 bytes per element. Call `sort` between `add` and `has`. */
class Bin {
  #values = new BigUint64Array(16);
  #count = 0;

  add(value: bigint): void {
    if (this.#count === this.#values.length) {
      const grown = new BigUint64Array(Math.ceil(1.25 * this.#count));
      grown.set(this.#values);
      this.#values = grown;
    }
    this.#values[this.#count++] = value;
  }

  sort(): void {
    this.#values = this.#values.subarray(0, this.#count).sort();
  }

  has(value: bigint): boolean {
    return this.#values[partitionPoint(this.#values, (each) => each < value)] === value;
  }
}
