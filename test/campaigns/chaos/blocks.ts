/** Maps keys to blocks of a volume or a sparse file. A block of zeros is an absent key. */
import { ordinalOf } from "./key-names.ts";

export const BLOCK_SIZE = 20 << 10;
export const ZERO_BLOCK = Buffer.alloc(BLOCK_SIZE);
/** Eight blocks share each 1 MiB object. None spans two objects, so writes are atomic. */
const BLOCK_SPACING = 128 << 10;

export function offsetOf(key: string): number {
  return ordinalOf(key) * BLOCK_SPACING;
}

/** `block` is empty if it lies beyond the end of a file. */
export function bodyOf(block: Uint8Array): Uint8Array | undefined {
  return block.length === 0 || ZERO_BLOCK.equals(block) ? undefined : block;
}
