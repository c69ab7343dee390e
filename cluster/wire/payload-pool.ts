/**
 * Reuses the buffers of received 1 MiB payloads.
 *
 * A payload that waits in a send queue outlives V8's young generation, and V8 starts a full collection
 * for every 64 MiB of such buffers. Recycling is optional: other buffers are garbage collected.
 */
import { uninitializedBytes } from "./writer.ts";

const POOLED_PAYLOAD_SIZE = 1 << 20;
const MAX_FREE_PAYLOADS = 16;

const free: ArrayBufferLike[] = [];
const inUse = new WeakSet<Uint8Array>();

/** The caller must write every byte before it is read. */
export function allocatePayload(size: number): Uint8Array {
  if (size !== POOLED_PAYLOAD_SIZE) return uninitializedBytes(size);
  const payload = new Uint8Array(free.pop() ?? uninitializedBytes(size).buffer);
  inUse.add(payload);
  return payload;
}

/**
 * Ignores every view but the one that `allocatePayload` returned. Code that shares a payload must
 * therefore pass on only subarrays of it.
 */
export function recyclePayload(payload: Uint8Array): void {
  if (inUse.delete(payload) && free.length < MAX_FREE_PAYLOADS) free.push(payload.buffer);
}
