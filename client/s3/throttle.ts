/** Limits the bandwidth of all transfers of one client together. */
import { type Clock, sleep } from "../../cluster/base/clock.ts";

/** Transfers take turns in slices of this duration, so that no server sees a stalled request. */
const SLICE_MS = 20;
const BURST_MS = 250;

export function createThrottle(
  clock: Clock,
  bytesPerSecond: number,
  onBytes?: (count: number) => void,
) {
  const sliceBytes = Math.ceil((bytesPerSecond * SLICE_MS) / 1_000);
  let paidAtMs = -Infinity;
  return async function* (chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>) {
    for await (const chunk of chunks) {
      for (let offset = 0; offset < chunk.byteLength; offset += sliceBytes) {
        const size = Math.min(sliceBytes, chunk.byteLength - offset);
        const nowMs = clock.nowMs();
        paidAtMs = Math.max(paidAtMs, nowMs - BURST_MS) + (1_000 * size) / bytesPerSecond;
        if (paidAtMs > nowMs) await sleep(clock, paidAtMs - nowMs);
        onBytes?.(size);
        yield Buffer.from(chunk.buffer, chunk.byteOffset + offset, size);
      }
    }
  };
}
