/** Sets of the 256 blocks of an extent. Bit N stands for block N. */
import { countBlocks, FORK_BLOCK_SIZE } from "../../cluster/message/fork-index.ts";
import { type Codec, u64 } from "../../cluster/wire/codec.ts";

export type BlockSet = bigint;

const WORD_SHIFTS = [0n, 64n, 128n, 192n];

export const blockSet: Codec<BlockSet> = {
  encode(out, blocks) {
    for (const shift of WORD_SHIFTS) u64.encode(out, BigInt.asUintN(64, blocks >> shift));
  },
  decode: (input) =>
    WORD_SHIFTS.reduce((blocks, shift) => blocks | (u64.decode(input) << shift), 0n),
};

/** Returns the blocks that overlap the byte range [from, until). */
export function selectBlocks(from: number, until: number): BlockSet {
  return (1n << BigInt(countBlocks(until))) - (1n << BigInt(Math.floor(from / FORK_BLOCK_SIZE)));
}

export const selectBlock = (block: number): BlockSet => 1n << BigInt(block);
export const hasBlock = (blocks: BlockSet, block: number) => (blocks & selectBlock(block)) !== 0n;

export function countMembers(blocks: BlockSet): number {
  let count = 0;
  for (let rest = blocks; rest > 0n; rest >>= 32n)
    for (let word = Number(BigInt.asIntN(32, rest)); word !== 0; word &= word - 1) count += 1;
  return count;
}

/** Returns the size of those blocks that overlap the first `length` bytes, but at most `length`. */
export function measureBlocks(blocks: BlockSet, length: number): number {
  const count = countMembers(BigInt.asUintN(countBlocks(length), blocks));
  return Math.min(length, count * FORK_BLOCK_SIZE);
}
