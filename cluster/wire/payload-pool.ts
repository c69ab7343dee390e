/**
 * Reuses the buffers of payloads that were received or read from disk, once they have been sent or
 * stored.
 *
 * A payload has one owner, which recycles it when its operation has completed. Code that may use the
 * bytes after that point must call `sharePayload` first (invariant R19).
 *
 * A payload that waits for a socket or a disk outlives V8's young generation, and V8 starts a full
 * collection for every 64 MiB of such buffers. Recycling is optional: other buffers are garbage collected.
 */
import { sizeOf } from "../base/bytes.ts";
import { forgetChecksums } from "./checksum.ts";
import { uninitializedBytes } from "./writer.ts";

/** A buffer is reused only at its exact size, and other sizes than multiples of this rarely recur. */
const SIZE_UNIT = 64 << 10;
const MAX_FREE_BYTES = 16 << 20;

/** Least recently used first. */
const free: Uint8Array[] = [];
/** The owner's view of each buffer that is in use and may be recycled. */
const ownedViews = new WeakMap<ArrayBufferLike, Uint8Array>();

/** The caller must write every byte before it is read. */
export function allocatePayload(size: number): Uint8Array {
  if (size % SIZE_UNIT !== 0) return uninitializedBytes(size);
  const at = free.findLastIndex(({ byteLength }) => byteLength === size);
  const [reused] = at < 0 ? [] : free.splice(at, 1);
  const payload = reused?.subarray() ?? uninitializedBytes(size);
  ownedViews.set(payload.buffer, payload);
  return payload;
}

/** Leaves the buffer behind any view to the garbage collector, even if its owner recycles it. */
export function sharePayload({ buffer }: Uint8Array): void {
  ownedViews.delete(buffer);
}

/**
 * Ignores every view but the one that `allocatePayload` returned. An owner that keeps a payload must
 * therefore pass on only subarrays of it.
 */
export function recyclePayload(payload: Uint8Array): void {
  if (ownedViews.get(payload.buffer) !== payload) return;
  ownedViews.delete(payload.buffer);
  forgetChecksums(payload.buffer);
  free.push(payload);
  while (sizeOf(free) > MAX_FREE_BYTES) free.shift();
}
