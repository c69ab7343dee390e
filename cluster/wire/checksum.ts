/**
 * xxh64 (seed 0) checksums for frames, stored records and extents. They detect corruption, not
 * tampering.
 */
import xxhash from "xxhash-wasm";

const { h64Raw, create64 } = await xxhash();

/**
 * Bytes hashed per call. The library copies its input into WebAssembly memory, which grows to the
 * largest input and never shrinks. Hashing incrementally bounds that memory and keeps the copy in
 * the CPU cache.
 */
const HASH_STEP_SIZE = 128 * 1024;

export function xxh64(bytes: Uint8Array): bigint {
  return bytes.byteLength <= HASH_STEP_SIZE ? h64Raw(bytes) : hashIncrementally([bytes]);
}

/** Checksum of the concatenated chunks. */
export function xxh64OfChunks(chunks: readonly Uint8Array[]): bigint {
  const [only] = chunks;
  return chunks.length === 1 && only !== undefined ? xxh64(only) : hashIncrementally(chunks);
}

function hashIncrementally(chunks: readonly Uint8Array[]): bigint {
  const hash = new Xxh64();
  for (const chunk of chunks) hash.update(chunk);
  return hash.digest();
}

export class Xxh64 {
  readonly #state = create64();

  update(bytes: Uint8Array): void {
    for (let from = 0; from < bytes.byteLength; from += HASH_STEP_SIZE)
      this.#state.update(bytes.subarray(from, from + HASH_STEP_SIZE));
  }

  digest(): bigint {
    return this.#state.digest();
  }
}

// Checksum cache. Received bytes are hashed once, for verification, and the checksum is reused when
// they are forwarded or stored. This saves CPU and also detects later corruption in memory.
// Received bytes must therefore never be modified.

/** Smallest input whose checksum is cached. Below it, hashing again is cheaper. */
const MIN_CACHED_SIZE = 16 << 10;

interface CachedChecksum {
  readonly offset: number;
  readonly length: number;
  checksum: bigint;
}

/** Keyed by ArrayBuffer, because the same bytes may have many views. */
const checksumCache = new WeakMap<ArrayBufferLike, CachedChecksum[]>();

/** Always hashes `bytes`, and caches the result. Use it for verification. */
export function freshXxh64(bytes: Uint8Array): bigint {
  const checksum = xxh64(bytes);
  cacheChecksum(bytes, checksum);
  return checksum;
}

/** Returns false if `bytes` are too short for the cache. */
export function cacheChecksum(bytes: Uint8Array, checksum: bigint): boolean {
  const { buffer, byteOffset: offset, byteLength: length } = bytes;
  if (length < MIN_CACHED_SIZE) return false;
  const cached = findCached(bytes);
  const others = checksumCache.get(buffer);
  if (cached !== undefined) cached.checksum = checksum;
  else if (others !== undefined) others.push({ offset, length, checksum });
  else checksumCache.set(buffer, [{ offset, length, checksum }]);
  return true;
}

export function forgetChecksums(buffer: ArrayBufferLike): void {
  checksumCache.delete(buffer);
}

/** Returns the cached checksum of `bytes`, hashing them only on a cache miss. */
export function cachedXxh64(bytes: Uint8Array): bigint {
  return findCached(bytes)?.checksum ?? xxh64(bytes);
}

function findCached({ buffer, byteOffset, byteLength }: Uint8Array): CachedChecksum | undefined {
  if (byteLength < MIN_CACHED_SIZE) return undefined;
  const cached = checksumCache.get(buffer);
  return cached?.find(({ offset, length }) => offset === byteOffset && length === byteLength);
}

// Frame payloads are checksummed in blocks the size of an OSD extent, so an OSD can reuse its
// extent checksums when sending and the block checksums when storing.

export const CHECKSUM_BLOCK_SIZE = 256 << 10;
const CHECKSUM_BYTES = 8;
/** Checksum of an empty payload. */
const EMPTY_PAYLOAD_CHECKSUM = 0n;

/**
 * Returns the xxh64 of a single-block payload, or the xxh64 of the block checksums of a longer one.
 * `hash` is `cachedXxh64` when sending and `freshXxh64` when verifying.
 */
export function payloadChecksum(
  chunks: readonly Uint8Array[],
  hash: (bytes: Uint8Array) => bigint,
): bigint {
  const [first] = chunks;
  if (first === undefined) return EMPTY_PAYLOAD_CHECKSUM;
  const isShort = chunks.length === 1 && first.byteLength <= CHECKSUM_BLOCK_SIZE;
  if (isShort) return first.byteLength === 0 ? EMPTY_PAYLOAD_CHECKSUM : hash(first);
  const checksums = splitIntoBlocks(chunks).map((parts) => {
    const [part] = parts;
    return parts.length === 1 && part !== undefined ? hash(part) : xxh64OfChunks(parts);
  });
  return checksums.length > 1
    ? xxh64(encodeChecksums(checksums))
    : (checksums[0] ?? EMPTY_PAYLOAD_CHECKSUM);
}

/** Splits the chunks into checksum blocks, each a list of views. */
function splitIntoBlocks(chunks: readonly Uint8Array[]): Uint8Array[][] {
  const blocks: Uint8Array[][] = [];
  let remaining = 0;
  for (const chunk of chunks) {
    for (let from = 0; from < chunk.byteLength;) {
      if (remaining === 0) {
        blocks.push([]);
        remaining = CHECKSUM_BLOCK_SIZE;
      }
      const part = chunk.subarray(from, from + remaining);
      blocks.at(-1)?.push(part);
      from += part.byteLength;
      remaining -= part.byteLength;
    }
  }
  return blocks;
}

function encodeChecksums(checksums: readonly bigint[]): Uint8Array {
  const bytes = Buffer.alloc(checksums.length * CHECKSUM_BYTES);
  for (const [index, checksum] of checksums.entries()) {
    bytes.writeBigUInt64LE(checksum, index * CHECKSUM_BYTES);
  }
  return bytes;
}
