/** Random damage to the files of an object store. */
import * as fs from "node:fs";
import { basename, dirname, join } from "node:path";
import { type Prng, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { readFooter, TRAILER_SIZE } from "../../../cluster/kv/level-table.ts";
import { readVarint } from "../../../cluster/kv/snappy.ts";
import { BLOCK_OVERHEAD } from "../../../osd/blob/bulk-table.ts";
import { PARTITION_NAME } from "../../../osd/blob/partition-files.ts";

const SECTOR_BYTES = 4096;
const BULK_KEY_SIZE = 16;

type Span = readonly [start: number, end: number];

interface FaultKind {
  /** The files to choose from, by their role (see `roleOf`). */
  readonly files: RegExp;
  /** Returns the offset of the damage. */
  readonly inject: (prng: Prng, path: string, bytes: Buffer) => number;
}

const TABLES = /\.ldb$/;
const ALL_FILES = /\.(?:ldb|log)$|MANIFEST|CURRENT|^journal$/;

export const FAULT_KINDS = {
  "key bit": flipIn(TABLES, (table) => listRecords(table).map(({ key }) => key)),
  "value bit": flipIn(TABLES, (table) => listRecords(table).map(({ value }) => value)),
  "index bit": flipIn(/^(?!open).*\.ldb$/, (table) => [
    [Math.max(...listBlocks(table).flat()), table.length],
  ]),
  "manifest bit": flipIn(/MANIFEST/, listUsedSectors),
  "journal bit": flipIn(/\.log$|^journal$/, listUsedSectors),
  "any bit": flipIn(/\.ldb$/, listUsedSectors),
  "zeroed block": {
    files: ALL_FILES,
    inject(prng, path, bytes) {
      const [start, end] = randomPick(prng, listUsedSectors(bytes));
      return overwrite(path, start, Buffer.alloc(end - start));
    },
  },
  "truncated file": {
    files: ALL_FILES,
    inject(prng, path, bytes) {
      const size = randomInt(prng, bytes.length);
      fs.truncateSync(path, size);
      return size;
    },
  },
  "deleted file": {
    files: ALL_FILES,
    inject(_, path) {
      fs.rmSync(path);
      return 0;
    },
  },
} satisfies Record<string, FaultKind>;
export type FaultName = keyof typeof FAULT_KINDS;

/** Damages a random file, and describes where. The files must not change during the call. */
export function injectFault(prng: Prng, store: string, name: FaultName): string {
  const { files, inject } = FAULT_KINDS[name];
  const candidates = fs
    .readdirSync(store, { recursive: true, encoding: "utf8" })
    .filter((file) => files.test(roleOf(store, file)) && !file.includes("damaged"))
    .sort();
  const groupOf = (file: string) => dirname(roleOf(store, file));
  for (;;) {
    // The many sealed partitions would otherwise receive most faults.
    const group = randomPick(prng, [...new Set(candidates.map(groupOf))]);
    const file = randomPick(
      prng,
      candidates.filter((each) => groupOf(each) === group),
    );
    candidates.splice(candidates.indexOf(file), 1);
    const path = join(store, file);
    const bytes = fs.readFileSync(path);
    // Skip empty files, and tables that LevelDB has not finished or that a repair has emptied.
    if ((TABLES.test(file) ? listRecords(bytes) : listUsedSectors(bytes)).length === 0) continue;
    return `${file}${group === "open" ? " (open)" : ""} at ${inject(prng, path, bytes)} of ${bytes.length}`;
  }
}

/**
 * Returns a file's path, with "open" or "sealed" in place of a partition's directory. An OSD reads
 * only the table of a partition, so its other files have no role.
 */
function roleOf(store: string, file: string): string {
  const directory = dirname(file);
  if (!PARTITION_NAME.test(basename(directory))) return file;
  const isSealed = fs.readdirSync(join(store, directory)).some((name) => name.includes("MANIFEST"));
  return TABLES.test(file) ? join(isSealed ? "sealed" : "open", basename(file)) : "";
}

function flipIn(files: RegExp, listSpans: (bytes: Buffer) => readonly Span[]): FaultKind {
  return {
    files,
    inject(prng, path, bytes) {
      const spans = listSpans(bytes).filter(([start, end]) => end > start);
      // A table of tombstones has no values.
      const [start, end] = randomPick(prng, spans.length > 0 ? spans : listUsedSectors(bytes));
      const at = start + randomInt(prng, end - start);
      return overwrite(path, at, Buffer.of(bytes.readUInt8(at) ^ (1 << randomInt(prng, 8))));
    },
  };
}

/** Writes in place, so that a process that has mapped the file sees the change. */
function overwrite(path: string, offset: number, bytes: Buffer): number {
  const descriptor = fs.openSync(path, "r+");
  fs.writeSync(descriptor, bytes, 0, bytes.length, offset);
  fs.closeSync(descriptor);
  return offset;
}

/** Omits preallocated space and the padding at the end of each sector. */
function listUsedSectors(bytes: Buffer): Span[] {
  const zeros = Buffer.alloc(SECTOR_BYTES);
  const spans: Span[] = [];
  for (let start = 0; start < bytes.length; start += SECTOR_BYTES) {
    const sector = bytes.subarray(start, start + SECTOR_BYTES);
    const length = sector.equals(zeros) ? 0 : sector.findLastIndex((byte) => byte !== 0) + 1;
    if (length > 0) spans.push([start, start + length]);
  }
  return spans;
}

function readNumbers(bytes: Buffer, at: number, count: number) {
  const reader = { bytes, at };
  const numbers = Array.from({ length: count }, () => readVarint(reader) ?? 0);
  return { numbers, end: reader.at };
}

/** Lists the data blocks of an uncompressed table. */
function listBlocks(table: Buffer): Span[] {
  const footer = readFooter(table);
  if (footer === undefined) return listAppendedBlocks(table);
  const { offset, size } = footer.index;
  return listEntries(table, [offset, offset + size]).map(({ value }) => {
    const [start = 0, length = 0] = readNumbers(table, value[0], 2).numbers;
    return [start, start + length];
  });
}

/** Lists the blocks of a bulk-loaded table that has no index. */
function listAppendedBlocks(table: Buffer): Span[] {
  const blocks: Span[] = [];
  for (let at = 0; at < table.length;) {
    const [sharedSize, keySize, valueSize = 0] = readNumbers(table, at, 3).numbers;
    const end = at + valueSize + BLOCK_OVERHEAD;
    const isBlock = sharedSize === 0 && keySize === BULK_KEY_SIZE;
    if (isBlock) blocks.push([at, end - TRAILER_SIZE]);
    at = isBlock ? end : at - (at % SECTOR_BYTES) + SECTOR_BYTES;
  }
  return blocks;
}

function listRecords(table: Buffer) {
  return listBlocks(table).flatMap((block) => listEntries(table, block));
}

/** The span of a key includes the three lengths before it, and its sequence number and type. */
function listEntries(table: Buffer, [start, end]: Span): { key: Span; value: Span }[] {
  const restartCount = end - start >= 4 && end <= table.length ? table.readUInt32LE(end - 4) : 0;
  const entries: { key: Span; value: Span }[] = [];
  for (let at = start; restartCount > 0 && at < end - 4 * (restartCount + 1);) {
    const header = readNumbers(table, at, 3);
    const [, keySize = 0, valueSize = 0] = header.numbers;
    const valueAt = header.end + keySize;
    if (keySize === 0 || valueAt + valueSize > end) break;
    entries.push({ key: [at, valueAt], value: [valueAt, valueAt + valueSize] });
    at = valueAt + valueSize;
  }
  return entries;
}
