/**
 * Verifies the files of a closed LevelDB database. This must happen before LevelDB opens it,
 * because recovery and compaction permanently discard whatever they fail to read.
 */
import { open, readFile } from "node:fs/promises";
import { join } from "node:path";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { parseBatchNumber } from "./batch-markers.ts";
import { ignoreMissing } from "./durable-directory.ts";
import { readLogRecords } from "./level-log.ts";
import { corruptFileError, type DatabaseFiles, type TableFile } from "./level-manifest.ts";
import { verifyTable, verifyTableIndex } from "./level-table.ts";
import { readSizedBytes } from "./snappy.ts";
import { nodeVfs, type VfsFile } from "./vfs.ts";

const BATCH_HEADER_SIZE = 12;
const PUT = 1;
const PAGE_SIZE = 4096;

/** "all" reads whole tables. "indexes" skips their data blocks, about 99% of a table. */
export type VerifyDepth = "all" | "indexes";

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
    const key = readSizedBytes(reader);
    if (type !== PUT) continue;
    const number = parseBatchNumber(key);
    if (number !== undefined) return number;
    readSizedBytes(reader);
  }
  return undefined;
}

/** Throws STORE_CORRUPT if a table or log is damaged. */
export async function checkFiles(
  directory: string,
  files: DatabaseFiles,
  depth: VerifyDepth,
): Promise<void> {
  for (const table of files.tables.values()) {
    const problem = await verifyTableFile(directory, table, depth);
    if (problem !== undefined) throw corruptFileError(directory, problem);
  }
  await checkLogs(directory, files);
}

/**
 * Throws STORE_CORRUPT if batch markers prove that a log is corrupt. Returns a description of each
 * other log that has a bad record before an intact one.
 */
export async function checkLogs(directory: string, { names }: DatabaseFiles): Promise<string[]> {
  const problems: string[] = [];
  for (const name of names) {
    const log = /^\d+\.log$/.test(name) && (await readFile(join(directory, name)));
    if (!log) continue;
    const intact = Array.from(readLogRecords(log), (record) => record !== undefined);
    if (!intact.includes(false) || intact.indexOf(false) > intact.lastIndexOf(true)) continue;
    const problem = verifyLog(log);
    if (problem !== undefined)
      throw corruptFileError(directory, `log ${name} is corrupt: ${problem}`);
    problems.push(`log ${name} has a bad record`);
  }
  return problems;
}

/** Returns a description of the table's damage, or undefined. */
export async function verifyTableFile(
  directory: string,
  { name, size }: TableFile,
  depth: VerifyDepth,
): Promise<string | undefined> {
  const file = await ignoreMissing(open(join(directory, name)));
  if (file === undefined) return `table ${name} is missing`;
  try {
    const read = async (offset: number, length: number): Promise<Uint8Array> => {
      if (offset < 0 || offset + length > size) return EMPTY_BYTES;
      const bytes = Buffer.alloc(length);
      return (await tryRead(file, bytes, offset)) ? bytes : EMPTY_BYTES;
    };
    const problem =
      depth === "all" ? verifyTable(await read(0, size)) : await verifyTableIndex(size, read);
    return problem && `table ${name} is corrupt: ${problem}`;
  } finally {
    await file.close();
  }
}

/** Returns `size` bytes, with zeros in place of bad sectors and of a missing tail or file. */
export async function readDamagedFile(path: string, size: number, vfs = nodeVfs): Promise<Buffer> {
  const bytes = Buffer.allocUnsafeSlow(size);
  const file = await ignoreMissing(vfs.open(path, "r"));
  try {
    if (file === undefined) return bytes.fill(0);
    if (await tryRead(file, bytes, 0)) return bytes;
    bytes.fill(0);
    const end = Math.min(size, (await file.stat()).size);
    for (let at = 0; at < end; at += PAGE_SIZE) {
      await tryRead(file, bytes.subarray(at, at + PAGE_SIZE), at);
    }
    return bytes;
  } finally {
    await file?.close();
  }
}

/** Returns false if the range has a bad sector or extends past the end of the file. */
async function tryRead(file: VfsFile, into: Uint8Array, offset: number): Promise<boolean> {
  try {
    return (await file.read(into, 0, into.byteLength, offset)).bytesRead === into.byteLength;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EIO") return false;
    throw error;
  }
}
