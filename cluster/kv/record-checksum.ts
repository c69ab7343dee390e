/**
 * Checksums of key-value records. Each stored value ends in an xxh64 of the key and the
 * value, which detects both a changed value and a value returned for the wrong key:
 *
 *   | value | u64 xxh64(key, value) |
 */
import { xxh64, xxh64OfChunks } from "../wire/checksum.ts";

export const CHECKSUM_SIZE = 8;
/** Up to this size, copying key and value into one buffer is faster than incremental hashing. */
const MAX_SCRATCH_SIZE = 64 << 10;

const scratch = new Uint8Array(MAX_SCRATCH_SIZE + CHECKSUM_SIZE);
const scratchView = new DataView(scratch.buffer);

/**
 * Checksummed values are short-lived, so they share a slab, which halves the allocation cost. The
 * key is copied in before the value, so that the hash input is contiguous.
 */
const SLAB_SIZE = 256 << 10;
const MAX_SLAB_RECORD_SIZE = SLAB_SIZE >> 3;
let slab = new Uint8Array(SLAB_SIZE);
let slabView = new DataView(slab.buffer);
let slabUsed = 0;

export function appendChecksum(key: Uint8Array, value: Uint8Array): Uint8Array {
  const size = key.byteLength + value.byteLength;
  if (size > MAX_SLAB_RECORD_SIZE) return appendChecksumLarge(key, value);
  if (slabUsed + size + CHECKSUM_SIZE > SLAB_SIZE) {
    slab = new Uint8Array(SLAB_SIZE);
    slabView = new DataView(slab.buffer);
    slabUsed = 0;
  }
  const at = slabUsed;
  const valueAt = at + key.byteLength;
  slabUsed += size + CHECKSUM_SIZE;
  slab.set(key, at);
  slab.set(value, valueAt);
  slabView.setBigUint64(at + size, xxh64(new Uint8Array(slab.buffer, at, size)), true);
  return new Uint8Array(slab.buffer, valueAt, value.byteLength + CHECKSUM_SIZE);
}

function appendChecksumLarge(key: Uint8Array, value: Uint8Array): Uint8Array {
  const stored = Buffer.allocUnsafeSlow(value.byteLength + CHECKSUM_SIZE);
  stored.set(value);
  stored.writeBigUInt64LE(xxh64OfChunks([key, value]), value.byteLength);
  return stored;
}

/** Returns the value without copying it, or undefined if the checksum does not match. */
export function verifyChecksum(key: Uint8Array, stored: Uint8Array): Uint8Array | undefined {
  if (stored.byteLength < CHECKSUM_SIZE) return undefined;
  const value = stripChecksum(stored);
  const size = key.byteLength + value.byteLength;
  if (size > MAX_SCRATCH_SIZE) {
    const checksum = Buffer.from(
      stored.buffer,
      stored.byteOffset + value.byteLength,
      CHECKSUM_SIZE,
    );
    return checksum.readBigUInt64LE() === xxh64OfChunks([key, value]) ? value : undefined;
  }
  scratch.set(key);
  scratch.set(stored, key.byteLength);
  const isValid =
    scratchView.getBigUint64(size, true) === xxh64(new Uint8Array(scratch.buffer, 0, size));
  return isValid ? value : undefined;
}

/** Returns the value without verifying its checksum. */
export function stripChecksum(stored: Uint8Array): Uint8Array {
  const size = Math.max(0, stored.byteLength - CHECKSUM_SIZE);
  return new Uint8Array(stored.buffer, stored.byteOffset, size);
}
