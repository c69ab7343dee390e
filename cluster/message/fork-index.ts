/**
 * The index of an object's forks, which the OSD keeps in a reserved xattr (invariant O18).
 *
 * A fork is one version of an object's data. The stored data is an array of slots of one block
 * each, and a fork maps its blocks to slots. Forks share the slots of their unchanged blocks.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { bytes, decode, encode, list, record, u32, u53 } from "../wire/codec.ts";
import { CodecError } from "../wire/codec-error.ts";
import { versioned } from "../wire/versioned.ts";

export const FORK_ATTRIBUTE = "\0forks";
export const FORK_BLOCK_SIZE = 4_096;
export const MAX_FORK_SIZE = 4 << 20;
export const MAX_FORKS = 256;
/** The data that an object had before it was first forked. */
export const ORIGINAL_FORK = 0;
/** Stands for a block of zeros. */
export const NO_SLOT = 0xffff;

const IDENTITY = Uint16Array.from({ length: countBlocks(MAX_FORK_SIZE) }, (_, block) => block);
/** A block number and its slot, as 16-bit integers. */
const CHANGE_SIZE = 4;

export interface Fork {
  readonly id: number;
  readonly size: number;
  /** The slot of each block. */
  readonly slots: Uint16Array;
}

/**
 * Newest first. Each fork lists the slots that differ from the fork before it, and the first those
 * that differ from their block's number. The index thus grows only with the changed blocks.
 */
const forkIndex = versioned(
  1,
  record({ forks: list(record({ id: u53, size: u32, changes: bytes }), { max: MAX_FORKS }) }),
);

export function countBlocks(size: number): number {
  return Math.ceil(size / FORK_BLOCK_SIZE);
}

/** Yields the forks of a stored object, newest first. Throws CodecError if its index is invalid. */
export function* decodeForks(index: Uint8Array | undefined, storedSize: number): Generator<Fork> {
  const original = { id: ORIGINAL_FORK, size: storedSize, changes: EMPTY_BYTES };
  const slots = IDENTITY.slice();
  for (const { id, size, changes } of index ? decode(forkIndex, index).forks : [original]) {
    if (size > MAX_FORK_SIZE || changes.byteLength % CHANGE_SIZE !== 0)
      throw new CodecError("OUT_OF_RANGE", `fork ${id} is malformed or too large`, 0);
    const fields = new DataView(changes.buffer, changes.byteOffset, changes.byteLength);
    for (let at = 0; at < changes.byteLength; at += CHANGE_SIZE)
      slots[fields.getUint16(at)] = fields.getUint16(at + 2);
    yield { id, size, slots: slots.slice(0, countBlocks(size)) };
  }
}

export function encodeForks(forks: readonly Fork[]): Uint8Array {
  const previous = IDENTITY.slice();
  const encoded = forks.map(({ id, size, slots }) => {
    const changes = Buffer.allocUnsafe(slots.length * CHANGE_SIZE);
    let end = 0;
    for (let block = 0; block < slots.length; block++) {
      const slot = slots[block] as number;
      if (slot !== previous[block]) end = changes.writeInt32BE((block << 16) | slot, end);
    }
    previous.set(slots);
    return { id, size, changes: changes.subarray(0, end) };
  });
  return encode(forkIndex, { forks: encoded });
}
