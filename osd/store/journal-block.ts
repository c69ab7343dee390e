/** Journal alignment. A multiple of the sector size, so a write cannot tear earlier entries. */
export const BLOCK_BYTES = 4096;

export function roundUpToBlock(size: number): number {
  return Math.ceil(size / BLOCK_BYTES) * BLOCK_BYTES;
}
