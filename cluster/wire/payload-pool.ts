/**
 * Reuses the buffers of payloads that were received or read from disk, once they have been sent.
 *
 * A payload that waits in a send queue outlives V8's young generation, and V8 starts a full collection
 * for every 64 MiB of such buffers. Recycling is optional: other buffers are garbage collected.
 */
import { sizeOf } from "../base/bytes.ts";
import { forgetChecksums } from "./checksum.ts";
import { uninitializedBytes } from "./writer.ts";

/** A buffer is reused only at its exact size, and other sizes than multiples of this rarely recur. */
const SIZE_UNIT = 64 << 10;
const MAX_FREE_BYTES = 16 << 20;

/** Least recently used first. */
const free: Uint8Array[] = [];
const inUse = new WeakSet<Uint8Array>();

/** The caller must write every byte before it is read. */
export function allocatePayload(size: number): Uint8Array {
  if (size % SIZE_UNIT !== 0) return uninitializedBytes(size);
  const at = free.findLastIndex(({ byteLength }) => byteLength === size);
  const [reused] = at < 0 ? [] : free.splice(at, 1);
  const payload = reused?.subarray() ?? uninitializedBytes(size);
  inUse.add(payload);
  return payload;
}

/**
 * Ignores every view but the one that `allocatePayload` returned. Code that shares a payload must
 * therefore pass on only subarrays of it (invariant R19).
 */
export function recyclePayload(payload: Uint8Array): void {
  if (!inUse.delete(payload)) return;
  forgetChecksums(payload.buffer);
  free.push(payload);
  while (sizeOf(free) > MAX_FREE_BYTES) free.shift();
}
