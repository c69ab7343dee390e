/**
 * Verifies LevelDB table files. LevelDB stores a checksum with each block, but its Node binding
 * does not verify it on reads: a corrupt index silently hides records, and a corrupt record can
 * abort the process.
 *
 *   data blocks, filter block, metaindex block, index block; each: contents, type (1), CRC (4)
 *   footer: metaindex handle, index handle, padding, magic number
 */
import { crc32c } from "../wire/crc.ts";
import { unmaskCrc } from "./level-log.ts";
import { type ByteReader, readVarint, snappyUncompress } from "./snappy.ts";

const FOOTER_SIZE = 48;
const HANDLES_SIZE = 40;
const MAGIC = [0x57, 0xfb, 0x80, 0x8b, 0x24, 0x75, 0x47, 0xdb];
const TRAILER_SIZE = 5;
const TYPE_PLAIN = 0;
const TYPE_SNAPPY = 1;
/** Limit on the uncompressed size of a block, well above the largest value. */
const MAX_BLOCK_SIZE = 1 << 30;

interface BlockHandle {
  readonly offset: number;
  readonly size: number;
}

/** Verifies every byte of a table. Returns a description of the problem, or undefined. */
export function verifyTable(table: Uint8Array): string | undefined {
  const footer = readFooter(table);
  if (footer === undefined) return "bad footer";
  const blocks: BlockHandle[] = [];
  for (const handle of [footer.metaindex, footer.index]) {
    const contents = blockContents(table, handle);
    const handles = contents && readHandles(contents);
    if (handles === undefined) return `bad block at offset ${handle.offset}`;
    blocks.push(handle, ...handles);
  }
  blocks.sort((left, right) => left.offset - right.offset);
  let end = 0;
  for (const { offset, size } of blocks) {
    const isIntact = offset === end && hasValidCrc(table, { offset, size });
    if (!isIntact) return `bad block at offset ${offset}`;
    end = offset + size + TRAILER_SIZE;
  }
  return end === table.byteLength - FOOTER_SIZE ? undefined : `gap at offset ${end}`;
}

export type ReadAt = (offset: number, size: number) => Promise<Uint8Array>;

/**
 * Verifies a table's footer, metaindex, filters and index. They are small, and corruption there
 * would hide records, which per-value checksums cannot detect.
 */
export async function verifyTableIndex(size: number, readAt: ReadAt): Promise<string | undefined> {
  const footer = readFooter(await readAt(size - FOOTER_SIZE, FOOTER_SIZE));
  if (footer === undefined) return "bad footer";
  const readHandlesAt = async (handle: BlockHandle): Promise<BlockHandle[] | undefined> => {
    const block = await readAt(handle.offset, handle.size + TRAILER_SIZE);
    const contents = blockContents(block, { offset: 0, size: handle.size });
    return contents && readHandles(contents);
  };
  const filters = await readHandlesAt(footer.metaindex);
  if (filters === undefined) return `bad block at offset ${footer.metaindex.offset}`;
  for (const { offset, size: filterSize } of filters) {
    const filter = await readAt(offset, filterSize + TRAILER_SIZE);
    if (!hasValidCrc(filter, { offset: 0, size: filterSize })) {
      return `bad block at offset ${offset}`;
    }
  }
  const blocks = await readHandlesAt(footer.index);
  return blocks === undefined ? `bad block at offset ${footer.index.offset}` : undefined;
}

function readFooter(table: Uint8Array): { metaindex: BlockHandle; index: BlockHandle } | undefined {
  const footer = table.subarray(-FOOTER_SIZE);
  if (footer.byteLength !== FOOTER_SIZE) return undefined;
  if (MAGIC.some((byte, index) => footer[HANDLES_SIZE + index] !== byte)) return undefined;
  const reader = { bytes: footer.subarray(0, HANDLES_SIZE), at: 0 };
  const metaindex = readHandle(reader);
  const index = readHandle(reader);
  if (metaindex === undefined || index === undefined) return undefined;
  const isPadded = reader.bytes.subarray(reader.at).every((byte) => byte === 0);
  return isPadded ? { metaindex, index } : undefined;
}

function readHandle(reader: ByteReader): BlockHandle | undefined {
  const offset = readVarint(reader);
  const size = readVarint(reader);
  return offset === undefined || size === undefined ? undefined : { offset, size };
}

function hasValidCrc(table: Uint8Array, { offset, size }: BlockHandle): boolean {
  const checked = table.subarray(offset, offset + size + 1);
  const end = offset + size + TRAILER_SIZE;
  if (checked.byteLength !== size + 1 || end > table.byteLength) return false;
  const view = new DataView(table.buffer, table.byteOffset, table.byteLength);
  return unmaskCrc(view.getUint32(end - 4, true)) === crc32c(checked);
}

function blockContents(table: Uint8Array, handle: BlockHandle): Uint8Array | undefined {
  if (!hasValidCrc(table, handle)) return undefined;
  const { offset, size } = handle;
  const stored = table.subarray(offset, offset + size);
  const type = table[offset + size];
  if (type === TYPE_PLAIN) return stored;
  return type === TYPE_SNAPPY ? snappyUncompress(stored, MAX_BLOCK_SIZE) : undefined;
}

/** Returns the block handles in an index block, ignoring its keys and restart points. */
function readHandles(block: Uint8Array): BlockHandle[] | undefined {
  if (block.byteLength < 4) return undefined;
  const view = new DataView(block.buffer, block.byteOffset, block.byteLength);
  const restartCount = view.getUint32(block.byteLength - 4, true);
  const reader = { bytes: block.subarray(0, block.byteLength - 4 * (restartCount + 1)), at: 0 };
  const handles: BlockHandle[] = [];
  while (reader.at < reader.bytes.byteLength) {
    readVarint(reader); // Length of the shared key prefix.
    const keySize = readVarint(reader);
    const valueSize = readVarint(reader);
    if (keySize === undefined || valueSize === undefined) return undefined;
    const valueAt = reader.at + keySize;
    const value = { bytes: reader.bytes.subarray(valueAt, valueAt + valueSize), at: 0 };
    const handle = readHandle(value);
    if (handle === undefined) return undefined;
    handles.push(handle);
    reader.at = valueAt + valueSize;
  }
  return handles;
}
