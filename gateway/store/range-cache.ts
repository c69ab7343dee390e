/** A gateway's cache of where index shards start. All buckets share one memory budget. */

import type { IndexPosition } from "../../client/class/bucket-index/index-keys.ts";
import { concatBytes, EMPTY_BYTES, equalBytes, utf8 } from "../../cluster/base/bytes.ts";
import { OrderedMap } from "../../cluster/base/ordered-map.ts";

const MAX_CACHE_BYTES = 16 << 20;
/** Estimated memory of an entry, without the bytes of its key. */
const ENTRY_BYTES = 300;
const EVICTION_BATCH = 64;

/** A shard and its first position, which never changes. */
export interface ShardRange {
  readonly object: string;
  readonly from: IndexPosition;
}

export class RangeCache {
  /** Shard names by bucket ID and first position. */
  readonly #shards = new OrderedMap<string>();
  readonly #maxBytes: number;
  #bytes = 0;
  /** Eviction cycles through the keys, so a lookup needs no bookkeeping. */
  #lastEvicted = EMPTY_BYTES;

  constructor(maxBytes = MAX_CACHE_BYTES) {
    this.#maxBytes = maxBytes;
  }

  /** Returns the bucket's last cached shard that starts at or before `position`. */
  find(bucket: string, position: IndexPosition): ShardRange | undefined {
    const prefix = prefixOf(bucket);
    const found = this.#shards.floor(concatBytes(prefix, position));
    if (found === undefined) return undefined;
    const [key, object] = found;
    if (!equalBytes(key.subarray(0, prefix.byteLength), prefix)) return undefined;
    return { object, from: key.subarray(prefix.byteLength) };
  }

  /** Returns false if the shard was already cached. */
  add(bucket: string, { object, from }: ShardRange): boolean {
    const key = concatBytes(prefixOf(bucket), from);
    if (this.#shards.get(key) === object) return false;
    this.#delete(key);
    while (this.#bytes >= this.#maxBytes) this.#evict();
    // A pooled buffer would keep its whole slab alive.
    this.#shards.set(new Uint8Array(key), object);
    this.#bytes += ENTRY_BYTES + key.byteLength;
    return true;
  }

  delete(bucket: string, { from }: ShardRange): void {
    this.#delete(concatBytes(prefixOf(bucket), from));
  }

  #delete(key: Uint8Array): void {
    if (this.#shards.delete(key)) this.#bytes -= ENTRY_BYTES + key.byteLength;
  }

  #evict(): void {
    const victims = [...this.#shards.entries({ gt: this.#lastEvicted, limit: EVICTION_BATCH })];
    for (const [key] of victims) this.#delete(key);
    this.#lastEvicted = victims.at(-1)?.[0] ?? EMPTY_BYTES;
  }
}

function prefixOf(bucket: string): Uint8Array {
  return utf8(`${bucket}\0`);
}
