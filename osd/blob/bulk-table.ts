/**
 * The table of a bulk-loaded partition: its format, sealing and recovery (invariant D17).
 *
 * Each blob is one data block of a LevelDB table. Blocks are in the order of their arrival, and each
 * append starts on a new page. LevelDB needs only the index to be sorted, and never reads the gaps.
 *
 *   block   0, 16, length (4), key (16), blob, restart array (8), block trailer (5)
 *   key     blob number (8), 1 for a put, sequence number: salt (6), 1 if an append starts here
 *
 * The salt is the random part of the partition's name. Recovery finds blocks by searching for it, so
 * it continues after damage, and a client cannot make its data look like a block.
 *
 * The file only grows. Sealing and repairing append an index and a footer, and write a manifest.
 */
import { basename, join } from "node:path";
import { writeU53BE } from "../../cluster/base/bytes.ts";
import { syncDirectory } from "../../cluster/kv/durable-directory.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { encodeManifest, encodeTableEnd, finishBlock } from "../../cluster/kv/level-builder.ts";
import { readDamagedFile } from "../../cluster/kv/level-check.ts";
import { parseManifest } from "../../cluster/kv/level-manifest.ts";
import { correctBlock } from "../../cluster/kv/level-salvage.ts";
import {
  type BlockHandle,
  hasValidCrc,
  listDataBlocks,
  TRAILER_SIZE,
} from "../../cluster/kv/level-table.ts";
import { readVarint } from "../../cluster/kv/snappy.ts";
import type { Vfs } from "../../cluster/kv/vfs.ts";
import { CRC32C } from "../../cluster/wire/crc.ts";
import type { NumberedBlob } from "./blob-store.ts";
import { BLOB_KEY_SIZE, decodeBlobKey } from "./kv-blob-store.ts";
import { tableName } from "./partition-files.ts";
import type { BlobEntry, PartitionContents } from "./partition-index.ts";

/** LevelDB itself never gives a table this number, so it identifies a bulk-loaded partition. */
const TABLE_NUMBER = 1;
export const BULK_TABLE = tableName(TABLE_NUMBER);
const MANIFEST = "MANIFEST-000002";
const PAGE_SIZE = 4096;
const KEY_SIZE = 16;
const LAST_SEQUENCE = 2 ** 49;

const LENGTH_AT = 2;
const KEY_AT = 6;
const MARKER_AT = KEY_AT + BLOB_KEY_SIZE;
const BLOB_AT = KEY_AT + KEY_SIZE;
const RESTART_ARRAY = Uint8Array.of(0, 0, 0, 0, 1, 0, 0, 0);
export const BLOCK_OVERHEAD = BLOB_AT + RESTART_ARRAY.byteLength + TRAILER_SIZE;

function alignToPage(offset: number): number {
  return Math.ceil(offset / PAGE_SIZE) * PAGE_SIZE;
}

export class BulkTable {
  readonly path: string;
  readonly #directory: string;
  readonly #vfs: Vfs;
  /** The bytes that all keys share: their type and the salt. */
  readonly #marker: Buffer;

  constructor(directory: string, vfs: Vfs) {
    const [, salt] = basename(directory).split(/[-.]/);
    this.path = join(directory, BULK_TABLE);
    this.#directory = directory;
    this.#vfs = vfs;
    this.#marker = Buffer.from(`01${salt}`, "hex");
  }

  /** Encodes an append at offset `start` of the table, using `buffer`. */
  encode(blobs: readonly NumberedBlob[], start: number, buffer: Buffer) {
    const entries: BlobEntry[] = [];
    let at = 0;
    for (const { number, bytes, crc } of blobs) {
      const length = bytes.byteLength;
      // The length is a varint, padded to a fixed size.
      buffer.set(
        [0, KEY_SIZE, length | 0x80, (length >> 7) | 0x80, (length >> 14) | 0x80, length >> 21],
        at,
      );
      buffer.set(this.#encodeKey(number, at === 0), at + KEY_AT);
      buffer.set(bytes, at + BLOB_AT);
      buffer.set(RESTART_ARRAY, at + BLOB_AT + length);
      entries.push({ number, table: TABLE_NUMBER, offset: start + at + BLOB_AT, length });
      at = finishBlobBlock(buffer, { offset: at + BLOB_AT, length }, crc);
    }
    return { entries, bytes: buffer.subarray(0, alignToPage(at)).fill(0, at) };
  }

  /** Makes the directory a database of these blobs. After a crash, `recover` repeats this. */
  async seal(entries: readonly BlobEntry[], start: number): Promise<PartitionContents> {
    const sorted = entries.toSorted((left, right) => left.number - right.number);
    const blocks = sorted.map((each) => ({ key: this.#encodeKey(each.number), ...blockOf(each) }));
    const end = encodeTableEnd(blocks, start);
    const manifest = encodeManifest({
      number: TABLE_NUMBER,
      size: start + end.byteLength,
      smallestKey: this.#encodeKey(sorted[0]?.number ?? 0, true),
      largestKey: this.#encodeKey(sorted.at(-1)?.number ?? 0),
      lastSequence: LAST_SEQUENCE,
    });
    await this.#append(end, start);
    await this.#vfs.writeFile(join(this.#directory, MANIFEST), manifest, { flush: true });
    await this.#vfs.writeFile(join(this.#directory, "CURRENT"), `${MANIFEST}\n`, { flush: true });
    await syncDirectory(this.#directory, this.#vfs);
    return describeContents(entries);
  }

  /** Verifies a sealed table that should hold `count` blobs. */
  async isIntact(count: number): Promise<boolean> {
    const { intact, problem } = await this.#scan(true);
    return problem === undefined && intact.length === count;
  }

  /** Verifies the files that only LevelDB reads. An unreadable one counts as damaged. */
  async hasManifest(): Promise<boolean> {
    const read = (name: string) =>
      this.#vfs.readFile(join(this.#directory, name)).catch(() => Buffer.of());
    const name = /^(MANIFEST-\d+)\n$/.exec(String(await read("CURRENT")))?.[1];
    const manifest = name === undefined ? undefined : await parseManifest([await read(name)]);
    // Opening the partition with LevelDB replaces the manifest. Its last record then names a log.
    if (name !== MANIFEST && !manifest?.logNumber) return false;
    return manifest?.tables.get(BULK_TABLE)?.size === (await this.#vfs.stat(this.path)).size;
  }

  /** Seals the table with all blobs that are intact or have only one flipped bit. */
  async recover(wasSealed: boolean, beforeRepair: (problem: string) => Promise<void>) {
    const { table, intact, damaged, problem } = await this.#scan(wasSealed);
    if (problem !== undefined) await beforeRepair(`table ${BULK_TABLE} is corrupt: ${problem}`);
    // The scratch copy of a store links to the original table, which must not change (invariant D8).
    if ((await this.#vfs.lstat(this.path)).isSymbolicLink())
      await writeDurableFile(this.path, table, { vfs: this.#vfs });
    const entries = new Map(intact.map((entry) => [entry.number, entry]));
    let end = alignToPage(table.byteLength);
    // A client can craft a blob that, once torn, seems to have a flipped bit in its number.
    const lastAppendAt = intact.findLast(({ offset }) => table[offset - 1] === 1)?.offset ?? 0;
    for (const range of problem === undefined ? [] : damaged) {
      if (!wasSealed && range.offset > lastAppendAt) break;
      const block = correctBlock(table, blockOf(range));
      if (block === undefined) continue;
      const number = decodeBlobKey(block.subarray(KEY_AT));
      if (!Number.isSafeInteger(number + 1) || entries.has(number)) continue;
      const bytes = table.subarray(range.offset, range.offset + range.length);
      const buffer = Buffer.alloc(alignToPage(range.length + BLOCK_OVERHEAD));
      const copy = this.encode([{ number, bytes }], end, buffer);
      await this.#append(copy.bytes, end);
      for (const entry of copy.entries) entries.set(number, entry);
      end += copy.bytes.byteLength;
    }
    return await this.seal([...entries.values()], end);
  }

  /** A torn or truncated table can end in client data, so its index must contain the salt. */
  async #scan(wasSealed: boolean) {
    let problem: string | undefined;
    const table = await this.#vfs
      .readFile(this.path)
      .catch(async (error: NodeJS.ErrnoException) => {
        if (error.code !== "EIO") throw error;
        problem = "unreadable sectors";
        return await readDamagedFile(this.path, (await this.#vfs.stat(this.path)).size, this.#vfs);
      });
    const listed = wasSealed ? listDataBlocks(table, this.#marker) : [];
    if (listed === undefined) problem ??= "bad index or footer";
    const intact: BlobEntry[] = [];
    const damaged: ByteRange[] = [];
    for (const range of listed?.length ? listed.map(rangeOf) : this.#search(table)) {
      if (hasValidCrc(table, blockOf(range))) {
        const number = decodeBlobKey(table.subarray(range.offset - KEY_SIZE));
        intact.push({ number, table: TABLE_NUMBER, ...range });
      } else damaged.push(range);
    }
    // An empty index has no salt. It is right if the table has at most torn blocks.
    const [unexpected] = listed?.length === 0 ? intact : damaged;
    const badAt = wasSealed ? unexpected?.offset : findLostBlock(table, intact);
    if (badAt !== undefined) problem ??= `bad block at offset ${badAt}`;
    return { table, intact, damaged, problem };
  }

  /** Yields what may be blobs. The marker also occurs in the keys of an index. */
  *#search(table: Buffer): Generator<ByteRange> {
    const find = (from: number) => table.indexOf(this.#marker, from + MARKER_AT) - MARKER_AT;
    for (let at = find(0); at >= 0; at = find(at + 1)) {
      const reader = { bytes: table, at: at + LENGTH_AT };
      const length = readVarint(reader);
      if (length !== undefined && reader.at === at + KEY_AT) yield { offset: at + BLOB_AT, length };
    }
  }

  async #append(bytes: Uint8Array, start: number): Promise<void> {
    await this.#vfs.truncate(this.path, start);
    await this.#vfs.writeFile(this.path, bytes, { flag: "a", flush: true });
  }

  /** With `startsAppend`, the key sorts first, because sequence numbers descend. */
  #encodeKey(number: number, startsAppend = false): Uint8Array {
    const key = Buffer.allocUnsafe(KEY_SIZE);
    writeU53BE(key, 0, number);
    key.set(this.#marker, BLOB_KEY_SIZE);
    key[KEY_SIZE - 1] = Number(startsAppend);
    return key;
  }
}

type ByteRange = Pick<BlobEntry, "offset" | "length">;

/** Like `finishBlock`, but does not hash the blob again if its CRC is known. */
function finishBlobBlock(table: Buffer, blob: ByteRange, blobCrc: number | undefined): number {
  if (blobCrc === undefined) return finishBlock(table, blockOf(blob));
  const headerCrc = CRC32C.compute(table.subarray(blob.offset - BLOB_AT, blob.offset));
  const rest = { offset: blob.offset + blob.length, size: RESTART_ARRAY.byteLength };
  return finishBlock(table, rest, Number(CRC32C.combine(headerCrc, BigInt(blobCrc), blob.length)));
}

function blockOf({ offset, length }: ByteRange): BlockHandle {
  return { offset: offset - BLOB_AT, size: length + BLOCK_OVERHEAD - TRAILER_SIZE };
}

function rangeOf({ offset, size }: BlockHandle): ByteRange {
  return { offset: offset + BLOB_AT, length: size + TRAILER_SIZE - BLOCK_OVERHEAD };
}

/** A crash can tear only the last append, so a gap before the start of another one is damage. */
function findLostBlock(table: Buffer, intact: readonly BlobEntry[]): number | undefined {
  let end = 0;
  let gapAt: number | undefined;
  for (const entry of intact) {
    const { offset, size } = blockOf(entry);
    const startsAppend = table[entry.offset - 1] === 1;
    const isPadded = table.subarray(end, offset).every((byte) => byte === 0);
    if (offset !== (startsAppend ? alignToPage(end) : end) || !isPadded) gapAt ??= end;
    if (startsAppend && gapAt !== undefined) return gapAt;
    end = offset + size + TRAILER_SIZE;
  }
  return undefined;
}

/** Padding, duplicates and damaged blocks before the last blob count as garbage. */
function describeContents(entries: readonly BlobEntry[]): PartitionContents {
  let [usedBytes, end] = [0, 0];
  for (const { offset, length } of entries) {
    usedBytes += length + BLOCK_OVERHEAD;
    end = Math.max(end, offset - BLOB_AT + length + BLOCK_OVERHEAD);
  }
  return { entries, hiddenBytes: Math.max(0, end - usedBytes) };
}
