/**
 * An in-memory sorted map with byte keys. It is a sorted list divided into chunks, so a write moves
 * at most one chunk of references.
 *
 * Chunks are copied on write. A clone shares all of them, and every iteration runs on such a
 * snapshot, unaffected by later writes.
 *
 * Invariants: no chunk is empty; keys ascend within and across chunks; a chunk is modified only if
 * this map owns it and the chunk list is not shared. Keys are held by reference and must not be
 * modified.
 */
import { assert } from "./assert.ts";
import { compareBytes } from "./bytes.ts";

const MAX_CHUNK_KEYS = 128;

interface ScanOptions extends Partial<Record<"gt" | "gte" | "lt" | "lte", Uint8Array>> {
  readonly reverse?: boolean;
  readonly limit?: number;
}

interface Chunk<V> {
  readonly owner: object;
  readonly keys: Uint8Array[];
  readonly values: V[];
}

/** A gap between two keys. The index may be one past the end of its chunk. */
interface Position {
  readonly chunk: number;
  readonly index: number;
}

export class OrderedMap<V> {
  #chunks: Chunk<V>[] = [];
  #owner: object = {};
  #isShared = false;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(key: Uint8Array): V | undefined {
    const { chunk, index } = lowerBound(this.#chunks, key);
    return this.#hasKeyAt(chunk, index, key) ? this.#chunks[chunk]?.values[index] : undefined;
  }

  /** Returns the last entry whose key is not greater than `key`. */
  floor(key: Uint8Array): readonly [key: Uint8Array, value: V] | undefined {
    const { chunk: at, index } = upperBound(this.#chunks, key);
    const chunk = this.#chunks[at];
    if (chunk === undefined || index === 0) return undefined;
    return [chunk.keys[index - 1] as Uint8Array, chunk.values[index - 1] as V];
  }

  set(key: Uint8Array, value: V): void {
    const { chunk: at, index } = lowerBound(this.#chunks, key);
    const exists = this.#hasKeyAt(at, index, key);
    const chunk = this.#writable(at);
    if (exists || index === chunk.keys.length) {
      chunk.keys[index] = key;
      chunk.values[index] = value;
    } else {
      chunk.keys.splice(index, 0, key);
      chunk.values.splice(index, 0, value);
    }
    if (exists) return;
    this.#size += 1;
    if (chunk.keys.length > MAX_CHUNK_KEYS) this.#split(at);
  }

  /** Returns false if the key was not present. */
  delete(key: Uint8Array): boolean {
    const { chunk: at, index } = lowerBound(this.#chunks, key);
    if (!this.#hasKeyAt(at, index, key)) return false;
    const chunk = this.#writable(at);
    chunk.keys.splice(index, 1);
    chunk.values.splice(index, 1);
    this.#size -= 1;
    if (chunk.keys.length === 0) this.#chunks.splice(at, 1);
    return true;
  }

  /** Iterates over a snapshot of a range, taken at the time of the call. */
  entries(options: ScanOptions): IterableIterator<readonly [key: Uint8Array, value: V]> {
    assert(
      options.gte === undefined || options.gt === undefined,
      "a range must have only one lower bound",
    );
    assert(
      options.lte === undefined || options.lt === undefined,
      "a range must have only one upper bound",
    );
    this.#share();
    return walk(this.#chunks, options);
  }

  /** Returns all values in key order. */
  values(): V[] {
    const values: V[] = [];
    for (const chunk of this.#chunks) values.push(...chunk.values);
    return values;
  }

  /** Returns an independent copy in constant time. */
  clone(): OrderedMap<V> {
    this.#share();
    const copy = new OrderedMap<V>();
    copy.#chunks = this.#chunks;
    copy.#isShared = true;
    copy.#size = this.#size;
    return copy;
  }

  #hasKeyAt(chunk: number, index: number, key: Uint8Array): boolean {
    const found = this.#chunks[chunk]?.keys[index];
    return found !== undefined && compareBytes(found, key) === 0;
  }

  /** Gives up ownership of the chunk list and all chunks, so that the next write copies them. */
  #share(): void {
    this.#isShared = true;
    this.#owner = {};
  }

  #writable(at: number): Chunk<V> {
    if (this.#isShared) this.#chunks = this.#chunks.slice();
    this.#isShared = false;
    const chunk = this.#chunks[at];
    if (chunk?.owner === this.#owner) return chunk;
    const copy = {
      owner: this.#owner,
      keys: chunk?.keys.slice() ?? [],
      values: chunk?.values.slice() ?? [],
    };
    this.#chunks[at] = copy;
    return copy;
  }

  #split(at: number): void {
    const chunk = this.#writable(at);
    const half = chunk.keys.length >> 1;
    const right = {
      owner: this.#owner,
      keys: chunk.keys.splice(half),
      values: chunk.values.splice(half),
    };
    this.#chunks.splice(at + 1, 0, right);
  }
}

function* walk<V>(
  chunks: readonly Chunk<V>[],
  options: ScanOptions,
): Generator<readonly [key: Uint8Array, value: V]> {
  const first = firstPosition(chunks, options);
  const end = endPosition(chunks, options);
  const { reverse = false, limit = Number.POSITIVE_INFINITY } = options;
  const chunkCount = end.chunk - first.chunk + 1;
  let yielded = 0;
  for (let step = 0; step < chunkCount && yielded < limit; step++) {
    const at = reverse ? end.chunk - step : first.chunk + step;
    const chunk = chunks[at];
    if (chunk === undefined) continue;
    const low = at === first.chunk ? first.index : 0;
    const high = at === end.chunk ? end.index : chunk.keys.length;
    for (let offset = 0; offset < high - low && yielded < limit; offset++) {
      const index = reverse ? high - 1 - offset : low + offset;
      yielded += 1;
      yield [chunk.keys[index] as Uint8Array, chunk.values[index] as V];
    }
  }
}

function firstPosition<V>(chunks: readonly Chunk<V>[], { gte, gt }: ScanOptions): Position {
  if (gte !== undefined) return lowerBound(chunks, gte);
  return gt === undefined ? { chunk: 0, index: 0 } : upperBound(chunks, gt);
}

function endPosition<V>(chunks: readonly Chunk<V>[], { lt, lte }: ScanOptions): Position {
  if (lt !== undefined) return lowerBound(chunks, lt);
  return lte === undefined ? { chunk: chunks.length, index: 0 } : upperBound(chunks, lte);
}

/** Returns the position of the first key that is not less than `key`. */
function lowerBound<V>(chunks: readonly Chunk<V>[], key: Uint8Array): Position {
  const chunk = findChunk(chunks, key);
  const keys = chunks[chunk]?.keys ?? [];
  return { chunk, index: partitionPoint(keys, (other) => compareBytes(other, key) < 0) };
}

/** Returns the position of the first key that is greater than `key`. */
function upperBound<V>(chunks: readonly Chunk<V>[], key: Uint8Array): Position {
  const chunk = findChunk(chunks, key);
  const keys = chunks[chunk]?.keys ?? [];
  return { chunk, index: partitionPoint(keys, (other) => compareBytes(other, key) <= 0) };
}

/** Returns the last chunk whose first key is not greater than `key`, or else the first chunk. */
function findChunk<V>(chunks: readonly Chunk<V>[], key: Uint8Array): number {
  const startsAtOrBeforeKey = (chunk: Chunk<V>) =>
    compareBytes(chunk.keys[0] as Uint8Array, key) <= 0;
  return Math.max(0, partitionPoint(chunks, startsAtOrBeforeKey) - 1);
}

/** Binary search: returns the length of the prefix of `items` for which `isLeft` holds. */
export function partitionPoint<T>(items: ArrayLike<T>, isLeft: (item: T) => boolean): number {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (isLeft(items[middle] as T)) low = middle + 1;
    else high = middle;
  }
  return low;
}
