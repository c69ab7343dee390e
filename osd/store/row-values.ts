/**
 * Values of omap rows as the store has them. Large ones are extents that their row names: rows have no order in which they are
 * written, and LevelDB rewrites each about ten times as it merges its tables.
 *
 *   | u8 0 | value |
 *   | u8 1 | u53 number | u64 xxh64 |     of an extent
 */
import { isClusterError } from "../../cluster/base/error.ts";
import type { KvStore, Write } from "../../cluster/kv/store.ts";
import { xxh64 } from "../../cluster/wire/checksum.ts";
import { decode, encode, record, u53, u64 } from "../../cluster/wire/codec.ts";
import type { ExtentStore } from "../blob/extent-store.ts";
import { isOmapKey } from "./meta-keys.ts";
import type { Extent } from "./object-data.ts";

export const INLINE_VALUE_MAX = 1 << 10;
/** To ask the disk for one of them takes longer than all else about an answer. */
const RECENT_VALUE_MAX = 16 << 10;
const INLINE = 0;
const NAMED = 1;
const named = record({ number: u53, checksum: u64 });

export interface StoredValue {
  readonly stored: Uint8Array;
  /** Which has the value, if it is large. */
  readonly extent: Extent | undefined;
}

export function storedValue(value: Uint8Array, takeExtent: () => number): StoredValue {
  if (value.byteLength <= INLINE_VALUE_MAX) {
    return { stored: tagged(INLINE, value), extent: undefined };
  }
  const checksum = xxh64(value);
  const extent = { number: takeExtent(), checksum, bytes: value, patching: undefined };
  return { stored: tagged(NAMED, encode(named, extent)), extent };
}

function tagged(tag: number, bytes: Uint8Array): Uint8Array {
  const stored = new Uint8Array(1 + bytes.byteLength);
  stored[0] = tag;
  stored.set(bytes, 1);
  return stored;
}

/** The extent that a row names; undefined if it has its value itself. */
export function extentOf(stored: Uint8Array): Extent | undefined {
  if (stored[0] === INLINE) return undefined;
  const { number, checksum } = decode(named, stored.subarray(1));
  return { number, checksum, bytes: undefined, patching: undefined };
}

export class RowValues {
  readonly #extents: ExtentStore;
  readonly #recent: RecentValues;
  /** Extents that may not be on the disk yet, by number. */
  readonly #pending = new Map<number, Extent>();

  /** So many bytes of those that were read last stay in memory. */
  constructor(extents: ExtentStore, recentBytesMax: number) {
    this.#extents = extents;
    this.#recent = new RecentValues(recentBytesMax);
  }

  add(extent: Extent): void {
    this.#pending.set(extent.number, extent);
  }

  /** The disk has it. */
  settle(extent: Extent): void {
    this.#pending.delete(extent.number);
  }

  /** Of an extent that a row names; undefined if it is not what was written. */
  read(extent: Extent): Promise<Uint8Array | undefined> {
    return this.#extents.read(this.#pending.get(extent.number) ?? extent);
  }

  /** Not for whoever reads all rows: a scrub has to see what the disk has, and would leave nothing here that is read often. */
  readAgain(extent: Extent): Uint8Array | Promise<Uint8Array | undefined> {
    // On its way to the disk it is part of a message, which would stay in memory with it.
    if (this.#pending.has(extent.number)) return this.read(extent);
    return this.#recent.get(extent.number) ?? this.#readFirst(extent);
  }

  async #readFirst(extent: Extent): Promise<Uint8Array | undefined> {
    const value = await this.read(extent);
    if (value !== undefined) this.#recent.add(extent.number, value);
    return value;
  }
}

/** Those that were read last, by the numbers of their extents, which never change. */
class RecentValues {
  /** In the order in which they were used. */
  readonly #values = new Map<number, Uint8Array>();
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get(number: number): Uint8Array | undefined {
    const value = this.#values.get(number);
    if (value === undefined) return undefined;
    this.#values.delete(number);
    this.#values.set(number, value);
    return value;
  }

  add(number: number, value: Uint8Array): void {
    if (value.byteLength > RECENT_VALUE_MAX || this.#values.has(number)) return;
    this.#values.set(number, value);
    this.#bytes += value.byteLength;
    for (const [oldest, { byteLength }] of this.#values) {
      if (this.#bytes <= this.#bytesMax) return;
      this.#values.delete(oldest);
      this.#bytes -= byteLength;
    }
  }
}

/** Numbers of the extents that nobody names any more once `meta` has these writes, in their order. */
export async function extentsReplaced(meta: KvStore, writes: readonly Write[]): Promise<number[]> {
  const omapWrites = writes.filter(({ key }) => isOmapKey(key));
  if (omapWrites.length === 0) return [];
  const found = await readable(
    meta,
    omapWrites.map(({ key }) => key),
  );
  const replaced: number[] = [];
  const newer = new Map<string, Uint8Array | undefined>();
  for (const [index, write] of omapWrites.entries()) {
    const { buffer, byteOffset, byteLength } = write.key;
    const id = Buffer.from(buffer, byteOffset, byteLength).toString("latin1");
    const old = newer.has(id) ? newer.get(id) : found[index];
    const extent = old && extentOf(old);
    if (extent !== undefined) replaced.push(extent.number);
    newer.set(id, write.type === "put" ? write.value : undefined);
  }
  return replaced;
}

/** What a damaged row named is found by fsck. A sector that cannot be read is damage, too. */
async function readable(
  meta: KvStore,
  keys: readonly Uint8Array[],
): Promise<(Uint8Array | undefined)[]> {
  const ifDamaged = (error: unknown): undefined => {
    if (isClusterError(error, "STORE_CORRUPT") || isClusterError(error, "STORE_FAILED")) return;
    throw error;
  };
  const all = await meta.getMany(keys).catch(ifDamaged);
  return all ?? Promise.all(keys.map((key) => meta.get(key).catch(ifDamaged)));
}
