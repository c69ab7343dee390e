/**
 * A sealed value ends in the xxh64 over its key and itself, so that a row that came back changed, or
 * from under another key, is noticed by whoever reads it:
 *
 *   | value | u64 xxh64 (of key, then value) |
 */
import { xxh64, xxh64OfChunks } from "../wire/checksum.ts";

export const SEAL_SIZE = 8;
/** Up to here, what is checked is copied together: that is faster than a checksum over two pieces. */
const JOINED_SIZE_MAX = 64 << 10;

const joined = new Uint8Array(JOINED_SIZE_MAX + SEAL_SIZE);
const joinedView = new DataView(joined.buffer);

/**
 * Sealed values live until they are written, so they share their memory: that costs half of a buffer for each. The key stands
 * before the value there, because what is checked is then in one piece.
 */
const SLAB_SIZE = 256 << 10;
const SHARING_SIZE_MAX = SLAB_SIZE >> 3;
let slab = new Uint8Array(SLAB_SIZE);
let slabView = new DataView(slab.buffer);
let slabUsed = 0;

export function sealValue(key: Uint8Array, value: Uint8Array): Uint8Array {
  const size = key.byteLength + value.byteLength;
  if (size > SHARING_SIZE_MAX) return sealLarge(key, value);
  if (slabUsed + size + SEAL_SIZE > SLAB_SIZE) {
    slab = new Uint8Array(SLAB_SIZE);
    slabView = new DataView(slab.buffer);
    slabUsed = 0;
  }
  const at = slabUsed;
  const valueAt = at + key.byteLength;
  slabUsed += size + SEAL_SIZE;
  slab.set(key, at);
  slab.set(value, valueAt);
  slabView.setBigUint64(at + size, xxh64(new Uint8Array(slab.buffer, at, size)), true);
  return new Uint8Array(slab.buffer, valueAt, value.byteLength + SEAL_SIZE);
}

function sealLarge(key: Uint8Array, value: Uint8Array): Uint8Array {
  const sealed = Buffer.allocUnsafeSlow(value.byteLength + SEAL_SIZE);
  sealed.set(value);
  sealed.writeBigUInt64LE(xxh64OfChunks([key, value]), value.byteLength);
  return sealed;
}

/** The value as a view of what was read, or undefined if it is not what was sealed under this key. */
export function unsealValue(key: Uint8Array, sealed: Uint8Array): Uint8Array | undefined {
  if (sealed.byteLength < SEAL_SIZE) return undefined;
  const value = withoutSeal(sealed);
  const size = key.byteLength + value.byteLength;
  if (size > JOINED_SIZE_MAX) {
    const seal = Buffer.from(sealed.buffer, sealed.byteOffset + value.byteLength, SEAL_SIZE);
    return seal.readBigUInt64LE() === xxh64OfChunks([key, value]) ? value : undefined;
  }
  joined.set(key);
  joined.set(sealed, key.byteLength);
  const isSound =
    joinedView.getBigUint64(size, true) === xxh64(new Uint8Array(joined.buffer, 0, size));
  return isSound ? value : undefined;
}

/** The value, whatever its seal says. */
export function withoutSeal(sealed: Uint8Array): Uint8Array {
  const size = Math.max(0, sealed.byteLength - SEAL_SIZE);
  return new Uint8Array(sealed.buffer, sealed.byteOffset, size);
}
