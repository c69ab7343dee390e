/** Encodes the parts of LevelDB's files that level-table.ts and level-manifest.ts parse. */
import { concatBytes } from "../base/bytes.ts";
import { crc32c } from "../wire/crc.ts";
import { maskCrc } from "./level-log.ts";
import { type BlockHandle, FOOTER_SIZE, MAGIC, TRAILER_SIZE } from "./level-table.ts";

export const U32_SIZE = 4;
/** LevelDB never compacts the tables of its last level by itself. */
const LAST_LEVEL = 6;
const FULL_RECORD = 1;
export const EDIT_TAG = { log: 2, nextFile: 3, lastSequence: 4, newFile: 7 } as const;

export interface IndexEntry extends BlockHandle {
  /** At least the last key of the block, and less than the first key of the next one. */
  readonly key: Uint8Array;
}

/**
 * Writes the trailer of an uncompressed block that is already in place. Returns its end. With
 * `previousCrc`, the range is only the rest of a block whose earlier bytes have that CRC.
 */
export function finishBlock(table: Buffer, { offset, size }: BlockHandle, previousCrc = 0): number {
  const end = table.writeUInt8(0, offset + size);
  return table.writeUInt32LE(maskCrc(crc32c(table.subarray(offset, end), previousCrc)), end);
}

/**
 * Encodes the metaindex, index and footer of a table without filters, which start at `start`. The
 * metaindex is empty, and grows if the table would otherwise be smaller than `minTableSize`.
 */
export function encodeTableEnd(blocks: readonly IndexEntry[], start: number, minTableSize = 0) {
  const restarts = Buffer.alloc(U32_SIZE * (blocks.length + 1));
  restarts.writeUInt32LE(blocks.length, U32_SIZE * blocks.length);
  const entries: number[] = [];
  for (const [at, { key, offset, size }] of blocks.entries()) {
    const handle = encodeVarints(offset, size);
    restarts.writeUInt32LE(entries.length, U32_SIZE * at);
    entries.push(...encodeVarints(0, key.byteLength, handle.length), ...key, ...handle);
  }
  const index = concatBytes(Buffer.from(entries), restarts);
  const fixedSize = index.byteLength + 2 * TRAILER_SIZE + FOOTER_SIZE;
  const metaindexSize = Math.max(U32_SIZE, minTableSize - start - fixedSize);
  const bytes = Buffer.alloc(metaindexSize + fixedSize);
  const indexAt = finishBlock(bytes, { offset: 0, size: metaindexSize });
  bytes.set(index, indexAt);
  const footerAt = finishBlock(bytes, { offset: indexAt, size: index.byteLength });
  bytes.set(encodeVarints(start, metaindexSize, start + indexAt, index.byteLength), footerAt);
  bytes.set(MAGIC, bytes.byteLength - MAGIC.length);
  return bytes;
}

interface OnlyTable {
  /** The manifest must have the next file number. */
  readonly number: number;
  readonly size: number;
  readonly smallestKey: Uint8Array;
  readonly largestKey: Uint8Array;
  readonly lastSequence: number;
}

/** Encodes the manifest of a database that consists of one table, and has no log. */
export function encodeManifest(table: OnlyTable): Uint8Array {
  const edit = [
    ...encodeVarints(EDIT_TAG.log, 0),
    ...encodeVarints(EDIT_TAG.nextFile, table.number + 2),
    ...encodeVarints(EDIT_TAG.lastSequence, table.lastSequence),
    ...encodeVarints(EDIT_TAG.newFile, LAST_LEVEL, table.number, table.size),
    ...[table.smallestKey, table.largestKey].flatMap((key) => [key.byteLength, ...key]),
  ];
  const checked = Uint8Array.of(FULL_RECORD, ...edit);
  const header = Buffer.alloc(U32_SIZE + 2);
  header.writeUInt16LE(edit.length, header.writeUInt32LE(maskCrc(crc32c(checked))));
  return concatBytes(header, checked);
}

export function encodeVarints(...numbers: number[]): number[] {
  const bytes: number[] = [];
  for (let number of numbers) {
    for (; number >= 0x80; number = Math.floor(number / 0x80)) bytes.push(0x80 + (number % 0x80));
    bytes.push(number);
  }
  return bytes;
}
