/** The batches that crash-writer.ts writes and level-store.process.test.ts verifies. */
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { Write } from "../../../cluster/kv/store.ts";

export const STREAMS = 4;
export const BATCH_WRITES = 3;

export function keyOf(stream: number, number: number, write: number): Uint8Array {
  return utf8(`${stream}/${String(number).padStart(8, "0")}/${write}`);
}

export function bytesOf(stream: number, number: number, write: number): Uint8Array {
  return new Uint8Array(1000 + ((number * 37) % 3000)).fill(stream + number + write);
}

export function writesOf(stream: number, number: number): Write[] {
  return Array.from({ length: BATCH_WRITES }, (_, write) => ({
    type: "put",
    key: keyOf(stream, number, write),
    value: bytesOf(stream, number, write),
  }));
}
