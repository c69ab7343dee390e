/**
 * Encoding of omap values. A large value is stored in an extent that the entry references, because
 * omap entries are written in random key order and LevelDB compaction rewrites each about ten
 * times.
 *
 *   | u8 0 | value |
 *   | u8 1 | u53 extent number | u64 xxh64 |
 */
import { prependByte } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { KvStore, Write } from "../../cluster/kv/store.ts";
import { cachedXxh64 } from "../../cluster/wire/checksum.ts";
import { decode, encode, record, u53, u64 } from "../../cluster/wire/codec.ts";
import type { ExtentStore } from "./extent-store.ts";
import { isOmapKey } from "./meta-keys.ts";
import { createExtent, type Extent } from "./object-data.ts";
import { type Cached, ObjectCache } from "./open-objects.ts";

export const MAX_INLINE_VALUE_BYTES = 1 << 10;
/** Values up to this size are cached: reading one from disk would dominate the request's cost. */
const MAX_CACHED_VALUE_BYTES = 16 << 10;
const INLINE = 0;
const IN_EXTENT = 1;
const extentReference = record({ number: u53, checksum: u64 });

export interface StoredValue {
  readonly stored: Uint8Array;
  /** The extent that holds the value, unless it is inline. */
  readonly extent: Extent | undefined;
}

export function encodeOmapValue(value: Uint8Array, allocateExtent: () => number): StoredValue {
  if (value.byteLength <= MAX_INLINE_VALUE_BYTES) {
    return { stored: prependByte(INLINE, value), extent: undefined };
  }
  const extent = createExtent(allocateExtent(), cachedXxh64(value), value);
  return { stored: prependByte(IN_EXTENT, encode(extentReference, extent)), extent };
}

export function isInlineValue(stored: Uint8Array): boolean {
  return stored[0] === INLINE;
}

/** Returns the extent that a stored value references, or undefined if the value is inline. */
export function referencedExtent(stored: Uint8Array): Extent | undefined {
  if (isInlineValue(stored)) return undefined;
  const { number, checksum } = decode(extentReference, stored.subarray(1));
  return createExtent(number, checksum);
}

export class OmapValues {
  readonly #extents: ExtentStore;
  readonly #cache: ValueCache;
  /** Extents of unapplied transactions, by number. */
  readonly #pending = new Map<number, Extent>();

  constructor(extents: ExtentStore, cacheBytes: number) {
    this.#extents = extents;
    this.#cache = new ValueCache(cacheBytes);
  }

  add(extent: Extent): void {
    this.#pending.set(extent.number, extent);
  }

  /** Call when the extent's transaction has been applied. */
  dropApplied(extent: Extent): void {
    this.#pending.delete(extent.number);
  }

  /** Decodes a stored value if it is inline or in memory, and otherwise returns undefined. */
  resolveNow(stored: Uint8Array): Uint8Array | undefined {
    const extent = referencedExtent(stored);
    if (extent === undefined) return stored.subarray(1);
    return this.#pending.get(extent.number)?.bytes ?? this.#cache.get(extent.number);
  }

  /** Reads a value without using the cache. Returns undefined if it is corrupt. */
  read(extent: Extent): Promise<Uint8Array | undefined> {
    return this.#extents.read(this.#pending.get(extent.number) ?? extent);
  }

  /**
   * Reads through the cache. Do not use it for scans: scrub must read from disk, and a scan would
   * evict the cached values.
   */
  readCached(extent: Extent): Uint8Array | Promise<Uint8Array | undefined> {
    // Do not cache a pending value: it is a slice of a network message and would keep that message
    // in memory.
    if (this.#pending.has(extent.number)) return this.read(extent);
    return this.#cache.get(extent.number) ?? this.#readAndCache(extent);
  }

  async #readAndCache(extent: Extent): Promise<Uint8Array | undefined> {
    const value = await this.read(extent);
    if (value !== undefined) this.#cache.add(extent.number, value);
    return value;
  }
}

interface CachedValue extends Cached<CachedValue> {
  /** The extent number. */
  readonly id: number;
  readonly value: Uint8Array;
}

/**
 * LRU cache of omap values by extent number. Extents are immutable, so it needs no invalidation.
 */
class ValueCache {
  readonly #items: ObjectCache<CachedValue>;

  constructor(maxBytes: number) {
    this.#items = new ObjectCache(maxBytes);
  }

  get(number: number): Uint8Array | undefined {
    const item = this.#items.get(number);
    if (item === undefined) return undefined;
    this.#items.use(item);
    this.#items.release(item);
    return item.value;
  }

  add(id: number, value: Uint8Array): void {
    const memoryBytes = value.byteLength;
    if (memoryBytes > MAX_CACHED_VALUE_BYTES || this.#items.get(id) !== undefined) return;
    const item = { id, value, memoryBytes, older: undefined, newer: undefined, idleBytes: 0 };
    this.#items.add(item);
    this.#items.release(item);
  }
}

/** Finds the omap value extents that applying `writes` in order will leave unreferenced. */
export async function findReplacedExtents(
  meta: KvStore,
  writes: readonly Write[],
): Promise<number[]> {
  const omapWrites = writes.filter(({ key }) => isOmapKey(key));
  if (omapWrites.length === 0) return [];
  const keys = omapWrites.map(({ key }) => key);
  const found = await readIgnoringCorruption(meta, keys);
  const replaced: number[] = [];
  const newer = new Map<string, Uint8Array | undefined>();
  for (const [index, write] of omapWrites.entries()) {
    const { buffer, byteOffset, byteLength } = write.key;
    const id = Buffer.from(buffer, byteOffset, byteLength).toString("latin1");
    const old = newer.has(id) ? newer.get(id) : found[index];
    const extent = old && referencedExtent(old);
    if (extent !== undefined) replaced.push(extent.number);
    newer.set(id, write.type === "put" ? write.value : undefined);
  }
  return replaced;
}

/**
 * Reads omap entries, treating corrupt or unreadable ones as absent. This can leak their extents,
 * which fsck finds.
 */
async function readIgnoringCorruption(
  meta: KvStore,
  keys: readonly Uint8Array[],
): Promise<(Uint8Array | undefined)[]> {
  const onCorrupt = (error: unknown): undefined => {
    if (isClusterError(error, "STORE_CORRUPT") || isClusterError(error, "STORE_FAILED")) return;
    throw error;
  };
  const all = await meta.getMany(keys).catch(onCorrupt);
  return all ?? Promise.all(keys.map((key) => meta.get(key).catch(onCorrupt)));
}
