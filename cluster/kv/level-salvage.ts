/**
 * Builds a valid LevelDB table from the intact data blocks of a damaged, uncompressed one. The new
 * table has the same size, so it replaces the old one without a change to the manifest.
 */
import { compareBytes, concatBytes } from "../base/bytes.ts";
import { CRC32C_POLYNOMIAL, crc32c } from "../wire/crc.ts";
import { encodeTableEnd, finishBlock, U32_SIZE } from "./level-builder.ts";
import { maskCrc, unmaskCrc } from "./level-log.ts";
import { KEY_TRAILER_SIZE } from "./level-manifest.ts";
import {
  type BlockHandle,
  hasValidCrc,
  isValidDataBlock,
  readEntries,
  readFooter,
  readHandles,
  TRAILER_SIZE,
} from "./level-table.ts";

/** A block ends with the offset of every 16th entry ("restart points"), and then their count. */
const RESTART_INTERVAL = 16;
/** The key trailer that sorts first: a put with the highest sequence number. */
const FIRST_TRAILER = Uint8Array.of(1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff);

interface DataBlock {
  readonly contents: Uint8Array;
  readonly firstKey: Uint8Array;
  readonly lastKey: Uint8Array;
}

/** `table` must have its original size, with zeros for unreadable parts. It is modified. */
export function salvageTable(table: Buffer): Uint8Array {
  const index = readFooter(table)?.index;
  const indexBlock = index && correctBlock(table, index);
  const blocks: DataBlock[] = [];
  for (const handle of (indexBlock && readHandles(indexBlock)) ?? findDataBlocks(table)) {
    const contents = correctBlock(table, handle);
    if (contents === undefined || !isValidDataBlock(contents)) continue;
    const keys = Array.from(readEntries(contents), ({ key }) => Uint8Array.from(key));
    const [firstKey, lastKey] = [keys[0], keys.at(-1)];
    if (firstKey && lastKey) blocks.push({ contents, firstKey, lastKey });
  }
  return buildTable(blocks, table.byteLength);
}

/**
 * Returns a block's contents if they are intact or have one flipped bit, which is corrected. A CRC
 * is linear, so the difference between the stored and the computed one identifies that bit.
 */
export function correctBlock(table: Buffer, { offset, size }: BlockHandle): Uint8Array | undefined {
  if (offset + size + TRAILER_SIZE > table.byteLength) return undefined;
  const contents = table.subarray(offset, offset + size);
  const checked = table.subarray(offset, offset + size + 1);
  const [stored, computed] = [table.readUInt32LE(offset + size + 1), crc32c(checked)];
  // Accept a difference of at most one bit in the stored CRC itself.
  const flipped = stored ^ maskCrc(computed);
  if ((flipped & (flipped - 1)) === 0) return contents;
  const syndrome = unmaskCrc(stored) ^ computed;
  for (let bit = 8 * checked.byteLength - 1, effect = 1; bit >= 0; bit--) {
    effect = (effect >>> 1) ^ (effect & 1 ? CRC32C_POLYNOMIAL : 0);
    if (effect !== syndrome) continue;
    checked[bit >> 3] = checked.readUInt8(bit >> 3) ^ (1 << (bit & 7));
    return contents;
  }
  return undefined;
}

/** Finds the data blocks without an index, by parsing them up to the first bad one. */
function* findDataBlocks(table: Uint8Array): Generator<BlockHandle> {
  for (let offset = 0; ;) {
    let [count, entryBytes] = [0, 0];
    for (const { end } of readEntries(table.subarray(offset)))
      [count, entryBytes] = [count + 1, end];
    const size = entryBytes + U32_SIZE * (Math.ceil(count / RESTART_INTERVAL) + 1);
    if (!hasValidCrc(table, { offset, size })) return;
    yield { offset, size };
    offset += size + TRAILER_SIZE;
  }
}

function buildTable(blocks: readonly DataBlock[], size: number): Uint8Array {
  const table = Buffer.alloc(size);
  let at = 0;
  const entries = blocks.map(({ contents, lastKey }, number) => {
    const handle = { offset: at, size: contents.byteLength };
    table.set(contents, at);
    at = finishBlock(table, handle);
    return { key: findSeparator(lastKey, blocks[number + 1]?.firstKey), ...handle };
  });
  const end = encodeTableEnd(entries, at, size);
  if (at + end.byteLength > size && blocks.length > 0) return buildTable(blocks.slice(0, -1), size);
  table.set(end, at);
  return table;
}

/** Returns a short key in [last, next), as LevelDB does, so that the index does not grow. */
function findSeparator(last: Uint8Array, next: Uint8Array | undefined): Uint8Array {
  const key = last.subarray(0, -KEY_TRAILER_SIZE);
  const limit = next?.subarray(0, -KEY_TRAILER_SIZE);
  const at = key.findIndex((byte, index) => byte < (limit?.[index] ?? 0xff));
  if (at < 0) return last;
  const short = concatBytes(key.subarray(0, at), Uint8Array.of((key[at] ?? 0) + 1));
  return limit && compareBytes(short, limit) >= 0 ? last : concatBytes(short, FIRST_TRAILER);
}
