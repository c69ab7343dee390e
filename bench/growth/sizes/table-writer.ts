/**
 * Writes a LevelDB database from sorted records, with the blocks and Bloom filters that `level`
 * would write. This is several times faster, because it allocates nothing per record.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { assert } from "../../../cluster/base/assert.ts";
import { EDIT_TAG, encodeVarints, finishBlock } from "../../../cluster/kv/level-builder.ts";
import { maskCrc } from "../../../cluster/kv/level-log.ts";
import { FOOTER_SIZE, MAGIC } from "../../../cluster/kv/level-table.ts";
import { crc32c } from "../../../cluster/wire/crc.ts";
import { tableName } from "../../../osd/blob/partition-files.ts";

const TABLE_BYTES = 32 << 20;
const BLOCK_BYTES = 4_096;
const RESTART_INTERVAL = 16;
/** A put with sequence number 1. */
const KEY_TRAILER = Uint8Array.of(1, 1, 0, 0, 0, 0, 0, 0);
/** With its trailer, a key's length must fit in one byte of a varint. */
const MAX_KEY_BYTES = 119;
const FILTER = { name: "filter.leveldb.BuiltinBloomFilter2", bitsPerKey: 10, probes: 6, shift: 11 };
const MANIFEST = "MANIFEST-000001";
const LOG_FRAGMENT_BYTES = (32 << 10) - 7;
const LOG_TYPE = { full: 1, first: 2, middle: 3, last: 4 };

type Entry = readonly [key: Uint8Array, value: number[]];

export class TableWriter {
  readonly #directory: string;
  readonly #tables: { number: number; size: number; bounds: Uint8Array[] }[] = [];
  readonly #file = Buffer.alloc(2 * TABLE_BYTES);
  readonly #filters = Buffer.alloc(TABLE_BYTES / 8);
  /** Where each filter starts, and where the last one ends. */
  #filterOffsets = [0];
  readonly #index: Entry[] = [];
  readonly #restarts: number[] = [];
  readonly #keyHashes: number[] = [];
  readonly #key = Buffer.alloc(MAX_KEY_BYTES);
  #keyLength = 0;
  #firstKey: Uint8Array | undefined;
  #blockStart = 0;
  #end = 0;

  constructor(directory: string) {
    this.#directory = directory;
    mkdirSync(directory);
  }

  /** `record` is a key followed by its value. Keys must ascend within a table. */
  add(record: Uint8Array, keyLength: number): void {
    const [file, key] = [this.#file, this.#key];
    let shared = 0;
    while (shared < this.#keyLength && key[shared] === record[shared]) shared++;
    const isAscending = shared === this.#keyLength || (key[shared] ?? 0) < (record[shared] ?? 0);
    assert(
      isAscending && shared < keyLength && keyLength <= MAX_KEY_BYTES,
      "a key is out of order or too long",
    );
    if (this.#end >= TABLE_BYTES) this.endTable();
    else if (this.#end - this.#blockStart >= BLOCK_BYTES) {
      // A proper prefix of the new key separates the two blocks.
      this.#endDataBlock(
        shared + 1 < keyLength ? toInternalKey(record, shared + 1) : this.#lastKey,
      );
    }
    if (this.#keyHashes.length % RESTART_INTERVAL === 0) {
      this.#restarts.push(this.#end - this.#blockStart);
      shared = 0;
    }
    const valueLength = record.length - keyLength;
    let end = this.#end;
    file[end++] = shared;
    file[end++] = keyLength - shared + KEY_TRAILER.length;
    if (valueLength >= 0x80) file[end++] = valueLength | 0x80;
    file[end++] = valueLength >= 0x80 ? valueLength >> 7 : valueLength;
    for (let at = shared; at < keyLength; at++) file[end++] = key[at] = record[at] ?? 0;
    for (let at = 0; at < KEY_TRAILER.length; at++) file[end++] = KEY_TRAILER[at] ?? 0;
    for (let at = keyLength; at < record.length; at++) file[end++] = record[at] ?? 0;
    this.#end = end;
    this.#keyLength = keyLength;
    this.#keyHashes.push(hashKey(key, keyLength));
    this.#firstKey ??= this.#lastKey;
  }

  /** The next table may start at any key, but tables must not overlap. */
  endTable(): void {
    if (this.#firstKey === undefined) return;
    this.#endDataBlock(this.#lastKey);
    this.#append(this.#filters.subarray(0, this.#filterOffsets.at(-1)));
    this.#appendU32s(this.#filterOffsets);
    this.#append([FILTER.shift]);
    const metaindex = this.#writeIndex([[Buffer.from(FILTER.name), this.#endBlock()]]);
    const footer = Buffer.alloc(FOOTER_SIZE);
    footer.set([...metaindex, ...this.#writeIndex(this.#index.splice(0))]);
    footer.set(MAGIC, FOOTER_SIZE - MAGIC.length);
    this.#append(footer);
    const number = this.#tables.length + 2;
    writeFileSync(join(this.#directory, tableName(number)), this.#file.subarray(0, this.#end));
    this.#tables.push({ number, size: this.#end, bounds: [this.#firstKey, this.#lastKey] });
    this.#filters.fill(0);
    this.#filterOffsets = [0];
    this.#firstKey = undefined;
    [this.#end, this.#blockStart, this.#keyLength] = [0, 0, 0];
  }

  /** Puts all tables on the first level that has room for them. Level N holds 10^N MiB. */
  writeManifest(): void {
    const mib = this.#tables.reduce((sum, { size }) => sum + size, 0) / 2 ** 20;
    const level = Math.max(2, Math.ceil(Math.log10(mib)));
    const edit = encodeVarints(EDIT_TAG.log, 0, EDIT_TAG.lastSequence, 1);
    edit.push(...encodeVarints(EDIT_TAG.nextFile, this.#tables.length + 2));
    for (const { number, size, bounds } of this.#tables) {
      edit.push(...encodeVarints(EDIT_TAG.newFile, level, number, size));
      for (const key of bounds) edit.push(key.length, ...key);
    }
    writeFileSync(join(this.#directory, MANIFEST), Buffer.concat([...encodeLogRecord(edit)]));
    writeFileSync(join(this.#directory, "CURRENT"), `${MANIFEST}\n`);
  }

  get #lastKey(): Uint8Array {
    return toInternalKey(this.#key, this.#keyLength);
  }

  #endDataBlock(separator: Uint8Array): void {
    this.#appendRestarts();
    this.#index.push([separator, this.#endBlock()]);
    const [filters, start] = [this.#filters, this.#filterOffsets.at(-1) ?? 0];
    const bytes = Math.max(8, Math.ceil((this.#keyHashes.length * FILTER.bitsPerKey) / 8));
    for (const hash of this.#keyHashes.splice(0)) {
      const delta = (hash >>> 17) | (hash << 15);
      for (let probe = 0; probe < FILTER.probes; probe++) {
        const bit = ((hash + Math.imul(probe, delta)) >>> 0) % (8 * bytes);
        const at = start + (bit >> 3);
        filters[at] = (filters[at] ?? 0) | (1 << (bit & 7));
      }
    }
    const end = filters.writeUInt8(FILTER.probes, start + bytes);
    // There is a filter for every 2 KiB of the file. It is empty unless a block starts there.
    do this.#filterOffsets.push(end);
    while (this.#filterOffsets.length <= this.#end >> FILTER.shift);
  }

  #writeIndex(entries: readonly Entry[]): number[] {
    for (const [key, value] of entries) {
      this.#restarts.push(this.#end - this.#blockStart);
      for (const part of [[0, key.length, value.length], key, value]) this.#append(part);
    }
    this.#appendRestarts();
    return this.#endBlock();
  }

  /** Returns the block's encoded handle. */
  #endBlock(): number[] {
    const [offset, size] = [this.#blockStart, this.#end - this.#blockStart];
    this.#end = finishBlock(this.#file, { offset, size });
    this.#blockStart = this.#end;
    return encodeVarints(offset, size);
  }

  #appendRestarts(): void {
    this.#restarts.push(this.#restarts.length);
    this.#appendU32s(this.#restarts.splice(0));
  }

  #appendU32s(numbers: readonly number[]): void {
    for (const number of numbers) this.#end = this.#file.writeUInt32LE(number, this.#end);
  }

  #append(bytes: ArrayLike<number>): void {
    this.#file.set(bytes, this.#end);
    this.#end += bytes.length;
  }
}

function toInternalKey(bytes: Uint8Array, length: number): Uint8Array {
  return Buffer.concat([bytes.subarray(0, length), KEY_TRAILER]);
}

/** The hash function of LevelDB's Bloom filters. */
function hashKey(key: Buffer, length: number): number {
  const factor = 0xc6a4_a793;
  let hash = 0xbc9f_1d34 ^ Math.imul(length, factor);
  for (let at = 0; at < length; at += 4) {
    const isWhole = at + 4 <= length;
    const word = isWhole ? key.readInt32LE(at) : key.readUIntLE(at, length - at);
    hash = Math.imul(hash + word, factor);
    hash ^= hash >>> (isWhole ? 16 : 24);
  }
  return hash;
}

function* encodeLogRecord(bytes: readonly number[]): Generator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += LOG_FRAGMENT_BYTES) {
    const fragment = bytes.slice(at, at + LOG_FRAGMENT_BYTES);
    const [ending, continued] =
      at === 0 ? [LOG_TYPE.full, LOG_TYPE.first] : [LOG_TYPE.last, LOG_TYPE.middle];
    const checked = Buffer.from([
      at + fragment.length === bytes.length ? ending : continued,
      ...fragment,
    ]);
    const header = Buffer.alloc(6);
    header.writeUInt16LE(fragment.length, header.writeUInt32LE(maskCrc(crc32c(checked))));
    yield* [header, checked];
  }
}
