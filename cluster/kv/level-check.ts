/**
 * Verifies the files of a closed LevelDB database. This must happen before LevelDB opens it,
 * because recovery and compaction permanently discard whatever they fail to read.
 */
import { open, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { ClusterError } from "../base/error.ts";
import { parseBatchNumber } from "./batch-markers.ts";
import { readLogRecords } from "./level-log.ts";
import { verifyTable, verifyTableIndex } from "./level-table.ts";
import { type ByteReader, readVarint } from "./snappy.ts";

const BATCH_HEADER_SIZE = 12;
const PUT = 1;

/**
 * Checks the LevelDB log of a checksummed store. Returns undefined if the log is intact or has only
 * a torn tail.
 *
 * A crash can damage any part of the unsynced tail. However, durable batch n + 1 starts only after
 * batch n and everything before it is synced. If batch n + 1 is in the log, a bad record at or
 * before batch n is therefore corruption.
 */
export function verifyLog(log: Uint8Array): string | undefined {
  /** The last durable batch before the bad record, and the first one after it. */
  let before: number | undefined;
  let after: number | undefined;
  let sawBadRecord = false;
  for (const record of readLogRecords(log)) {
    if (record === undefined) {
      sawBadRecord = true;
      continue;
    }
    const number = findBatchNumber(record);
    if (number === undefined) continue;
    if (!sawBadRecord) {
      before = number;
      continue;
    }
    const hasGap = before !== undefined && number > before + 1;
    if (hasGap || after !== undefined) return `bad record before batch ${number}`;
    after = number;
  }
  return undefined;
}

/**
 * Returns the batch number in a LevelDB WriteBatch: sequence (8), count (4), then the type, key
 * and, for a put, value of each write.
 */
function findBatchNumber(record: Uint8Array): number | undefined {
  const reader = { bytes: record, at: BATCH_HEADER_SIZE };
  while (reader.at < record.byteLength) {
    const type = record[reader.at];
    reader.at += 1;
    const key = readBytes(reader);
    if (key === undefined) return undefined;
    if (type !== PUT) continue;
    const number = parseBatchNumber(key);
    if (number !== undefined) return number;
    readBytes(reader);
  }
  return undefined;
}

function readBytes(reader: ByteReader): Uint8Array | undefined {
  const size = readVarint(reader);
  if (size === undefined) return undefined;
  const bytes = reader.bytes.subarray(reader.at, reader.at + size);
  reader.at += size;
  return bytes;
}

/**
 * Returns the numbers of the tables that a manifest lists. A crash may leave other, partial tables,
 * which LevelDB deletes. Returns undefined for a corrupt manifest, which LevelDB reports itself.
 */
export function listLiveTables(manifest: Uint8Array): Set<number> | undefined {
  const liveTables = new Set<number>();
  let sawBadRecord = false;
  for (const record of readLogRecords(manifest)) {
    if (sawBadRecord) return undefined;
    if (record === undefined) sawBadRecord = true;
    else if (!applyEdit(liveTables, { bytes: record, at: 0 })) return undefined;
  }
  return liveTables;
}

/** Applies a VersionEdit record. Returns false if it is malformed. */
function applyEdit(liveTables: Set<number>, reader: ByteReader): boolean {
  while (reader.at < reader.bytes.byteLength) {
    const tag = readVarint(reader);
    switch (tag) {
      case 1: // comparator
        readBytes(reader);
        break;
      case 2: // log
      case 3: // next file
      case 4: // last sequence
      case 9: // previous log
        readVarint(reader);
        break;
      case 5: // compaction pointer
        readVarint(reader);
        readBytes(reader);
        break;
      case 6: // deleted file
        readVarint(reader);
        liveTables.delete(readVarint(reader) ?? 0);
        break;
      case 7: // new file
        readVarint(reader);
        liveTables.add(readVarint(reader) ?? 0);
        readVarint(reader);
        readBytes(reader);
        readBytes(reader);
        break;
      default:
        return false;
    }
  }
  return reader.at === reader.bytes.byteLength;
}

/**
 * Throws STORE_CORRUPT if a table or log is corrupt. Missing files are left for LevelDB to report
 * or create. With "indexes", the data blocks of tables are skipped, which leaves about a thousandth
 * of a large store to read.
 */
export async function checkFiles(
  directory: string,
  depth: "all" | "indexes" = "all",
): Promise<void> {
  await checkTables(directory, depth === "all" ? verifyTableFile : verifyTableFileIndex);
  for (const name of await readdir(directory)) {
    const log = name.endsWith(".log") ? await readIfExists(join(directory, name)) : undefined;
    const problem = log && verifyLog(log);
    if (problem !== undefined) throw corruptFileError(directory, `log ${name}`, problem);
  }
}

async function verifyTableFile(path: string): Promise<string | undefined> {
  const table = await readIfExists(path);
  return table && verifyTable(table);
}

async function verifyTableFileIndex(path: string): Promise<string | undefined> {
  const file = await ignoreMissing(open(path, "r"));
  if (file === undefined) return undefined;
  try {
    const { size } = await file.stat();
    return await verifyTableIndex(size, async (offset, length) => {
      if (offset < 0 || offset + length > size) return EMPTY_BYTES;
      const { buffer } = await file.read(Buffer.alloc(length), 0, length, offset);
      return buffer;
    });
  } finally {
    await file.close();
  }
}

async function checkTables(
  directory: string,
  verify: (path: string) => Promise<string | undefined>,
): Promise<void> {
  const current = await readIfExists(join(directory, "CURRENT"));
  const name = current === undefined ? "" : Buffer.from(current).toString("latin1").trim();
  if (!/^MANIFEST-\d+$/.test(name)) return;
  const manifest = await readIfExists(join(directory, name));
  for (const number of (manifest && listLiveTables(manifest)) ?? []) {
    const file = `${String(number).padStart(6, "0")}.ldb`;
    const problem = await verify(join(directory, file));
    if (problem !== undefined) throw corruptFileError(directory, `table ${file}`, problem);
  }
}

function corruptFileError(directory: string, what: string, problem: string): ClusterError {
  return new ClusterError(
    "STORE_CORRUPT",
    `the store in ${directory}: ${what} is corrupt: ${problem}`,
  );
}

function readIfExists(path: string): Promise<Uint8Array | undefined> {
  return ignoreMissing(readFile(path));
}

async function ignoreMissing<T>(promise: Promise<T>): Promise<T | undefined> {
  try {
    return await promise;
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return undefined;
    throw error;
  }
}
