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
import { KEY_TRAILER_SIZE } from "./level-manifest.ts";
import { type ByteReader, readVarint, snappyUncompress } from "./snappy.ts";

export const FOOTER_SIZE = 48;
const HANDLES_SIZE = 40;
export const MAGIC = [0x57, 0xfb, 0x80, 0x8b, 0x24, 0x75, 0x47, 0xdb];
export const TRAILER_SIZE = 5;
/** A key has the type 0 for a delete or 1 for a put. */
const MAX_KEY_TYPE = 1;
const TYPE_PLAIN = 0;
const TYPE_SNAPPY = 1;
/** Limit on the uncompressed size of a block, well above the largest value. */
const MAX_BLOCK_SIZE = 1 << 30;

export interface BlockHandle {
  readonly offset: number;
  readonly size: number;
}

/** Verifies every byte of a table. Returns a description of the problem, or undefined. */
export function verifyTable(table: Uint8Array): string | undefined {
  const footer = readFooter(table);
  if (footer === undefined) return "bad footer";
  const blocks: BlockHandle[] = [];
  let dataBlocks: BlockHandle[] = [];
  for (const handle of [footer.metaindex, footer.index]) {
    const contents = blockContents(table, handle);
    const handles = contents && readHandles(contents);
    if (handles === undefined) return `bad block at offset ${handle.offset}`;
    if (handle === footer.index) dataBlocks = handles;
    blocks.push(handle, ...handles);
  }
  blocks.sort((left, right) => left.offset - right.offset);
  let end = 0;
  for (const { offset, size } of blocks) {
    const isIntact = offset === end && hasValidCrc(table, { offset, size });
    if (!isIntact) return `bad block at offset ${offset}`;
    end = offset + size + TRAILER_SIZE;
  }
  if (end !== table.byteLength - FOOTER_SIZE) return `gap at offset ${end}`;
  const bad = dataBlocks.find((handle) => !hasValidKeys(table, handle));
  return bad && `bad key in the block at offset ${bad.offset}`;
}

/** Returns undefined if the footer, the metaindex or the index is damaged, or no key has `marker`. */
export function listDataBlocks(table: Uint8Array, marker: Buffer): BlockHandle[] | undefined {
  const footer = readFooter(table);
  if (footer === undefined || !hasValidCrc(table, footer.metaindex)) return undefined;
  const index = blockContents(table, footer.index);
  if (index === undefined) return undefined;
  const blocks = readHandles(index);
  return blocks?.length === 0 || Buffer.from(index).includes(marker) ? blocks : undefined;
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

export function readFooter(
  table: Uint8Array,
): { metaindex: BlockHandle; index: BlockHandle } | undefined {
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

export function hasValidCrc(table: Uint8Array, { offset, size }: BlockHandle): boolean {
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

/** Returns the block handles in an index or metaindex block. */
export function readHandles(block: Uint8Array): BlockHandle[] | undefined {
  const handles = Array.from(readEntries(block), ({ valueAt }) =>
    readHandle({ bytes: block, at: valueAt }),
  );
  return handles.every((handle) => handle !== undefined) ? handles : undefined;
}

/** Compressed blocks are not inspected. */
function hasValidKeys(table: Uint8Array, { offset, size }: BlockHandle): boolean {
  if (table[offset + size] !== TYPE_PLAIN) return true;
  return isValidDataBlock(table.subarray(offset, offset + size));
}

/** Compaction copies a key with a damaged type into a block with a valid CRC, where reads fail. */
export function isValidDataBlock(block: Uint8Array): boolean {
  for (const { key } of readEntries(block)) {
    const type = key.at(-KEY_TRAILER_SIZE);
    if (type === undefined || type > MAX_KEY_TYPE) return false;
  }
  return true;
}

interface BlockEntry {
  /** Overwritten by the next entry, because a buffer per key would dominate verification. */
  readonly key: readonly number[];
  readonly valueAt: number;
  /** Offset of the next entry. */
  readonly end: number;
}

/**
 * Yields the entries of the block at the start of `bytes`. The restart array that follows them
 * begins with zeros, which read as an empty key.
 */
export function* readEntries(bytes: Uint8Array): Generator<BlockEntry> {
  const reader = { bytes, at: 0 };
  const readSize = () => readVarint(reader) ?? 0;
  const key: number[] = [];
  for (;;) {
    const [sharedSize, suffixSize, valueSize] = [readSize(), readSize(), readSize()];
    const valueAt = reader.at + suffixSize;
    const end = valueAt + valueSize;
    if (sharedSize + suffixSize === 0 || sharedSize > key.length || end > bytes.byteLength) return;
    for (let at = 0; at < suffixSize; at++) key[sharedSize + at] = bytes[reader.at + at] ?? 0;
    key.length = sharedSize + suffixSize;
    yield { key, valueAt, end };
    reader.at = end;
  }
}
