/**
 * Reads the manifest of a LevelDB database, and checks it against the directory (invariant D8).
 * LevelDB accepts a truncated manifest and a missing log. It then opens an older state of the
 * database, and deletes every table that the manifest does not list.
 */
import { createReadStream } from "node:fs";
import { readdir, readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { ClusterError } from "../base/error.ts";
import { ignoreMissing } from "./durable-directory.ts";
import { type PartialRecord, readLogBlocks } from "./level-log.ts";
import { type ByteReader, readSizedBytes, readVarint } from "./snappy.ts";

/** LevelDB appends a type (1) and a sequence number (7) to each key. */
export const KEY_TRAILER_SIZE = 8;
/** LevelDB deletes this manifest as the last step of creating a database. */
const INITIAL_MANIFEST = "MANIFEST-000001";
/** A manifest can be large, so it is read in chunks of whole blocks. */
const MANIFEST_CHUNK_BYTES = 256 << 10;

/** An inclusive key range. Keys are latin1 strings, which sort like bytes and take less memory. */
export interface KeySpan {
  readonly smallest: string;
  readonly largest: string;
}

export interface TableFile extends KeySpan {
  readonly name: string;
  readonly level: number;
  readonly size: number;
}

export interface Manifest {
  /** The live tables by file name, oldest first. A crash may leave other, partial tables. */
  readonly tables: Map<string, TableFile>;
  /** For each level, the key after which its next automatic compaction starts. */
  readonly compactionPointers: Map<number, string>;
  /** The oldest log whose records are not in a table yet. */
  logNumber: number;
}

export interface DatabaseFiles extends Manifest {
  readonly names: ReadonlySet<string>;
  readonly manifestName: string;
  /** False if the file CURRENT is missing or does not name the manifest. */
  readonly hasCurrent: boolean;
}

/** Returns undefined if the manifest is corrupt. A torn last record is ignored. */
export async function parseManifest(
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): Promise<Manifest | undefined> {
  const manifest: Manifest = { tables: new Map(), compactionPointers: new Map(), logNumber: 0 };
  let sawBadRecord = false;
  const partial: PartialRecord = {};
  for await (const chunk of chunks) {
    for (const record of readLogBlocks(chunk, partial)) {
      if (record === undefined) sawBadRecord = true;
      else if (sawBadRecord || !applyEdit(manifest, { bytes: record, at: 0 })) return undefined;
    }
  }
  return manifest;
}

/** Applies a VersionEdit record. Returns false if it is malformed. */
function applyEdit(manifest: Manifest, reader: ByteReader): boolean {
  const readNumber = () => readVarint(reader) ?? 0;
  const readKey = () => keyToString(readSizedBytes(reader).subarray(0, -KEY_TRAILER_SIZE));
  while (reader.at < reader.bytes.byteLength) {
    switch (readNumber()) {
      case 1: // comparator
        readSizedBytes(reader);
        break;
      case 2:
        manifest.logNumber = readNumber();
        break;
      case 3: // next file
      case 4: // last sequence
      case 9: // previous log
        readNumber();
        break;
      case 5:
        manifest.compactionPointers.set(readNumber(), readKey());
        break;
      case 6:
        readNumber(); // level
        manifest.tables.delete(fileName(readNumber(), "ldb"));
        break;
      case 7: {
        const [level, name, size] = [readNumber(), fileName(readNumber(), "ldb"), readNumber()];
        manifest.tables.set(name, { name, level, size, smallest: readKey(), largest: readKey() });
        break;
      }
      default:
        return false;
    }
  }
  return reader.at === reader.bytes.byteLength;
}

/**
 * Throws STORE_CORRUPT if the manifest is missing or corrupt, or its log is missing. LevelDB deletes
 * a log after it has recorded the log's table, so a manifest that has lost that record is rejected.
 */
export async function readDatabaseFiles(directory: string): Promise<DatabaseFiles> {
  const listing = await ignoreMissing(readdir(directory));
  if (listing === undefined) throw corruptFileError(directory, "the directory is missing");
  const current = await ignoreMissing(readFile(join(directory, "CURRENT"), "latin1"));
  const manifests = listing.filter((name) => /^MANIFEST-\d+$/.test(name));
  const named = manifests.find((name) => current === `${name}\n`);
  const manifestName = named ?? (manifests.length === 1 ? manifests[0] : undefined);
  if (manifestName === undefined) {
    throw corruptFileError(directory, "the manifest or the file CURRENT is missing");
  }
  const manifest = await parseManifest(
    createReadStream(join(directory, manifestName), { highWaterMark: MANIFEST_CHUNK_BYTES }),
  );
  if (!manifest?.logNumber) throw corruptFileError(directory, `${manifestName} is corrupt`);
  const names = new Set(listing);
  const log = fileName(manifest.logNumber, "log");
  if (!names.has(log)) {
    throw corruptFileError(directory, `log ${log} is missing, or ${manifestName} is truncated`);
  }
  return { ...manifest, names, manifestName, hasCurrent: named !== undefined };
}

/** Returns the size of an open database's manifest, or 0 if it cannot be found. */
export async function measureManifest(directory: string): Promise<number> {
  try {
    const name = await readFile(join(directory, "CURRENT"), "latin1");
    return (await stat(join(directory, name.trim()))).size;
  } catch {
    return 0;
  }
}

/** Whether a directory holds no database files, or only those of an interrupted creation. */
export async function isUnused(directory: string): Promise<boolean> {
  const names = await readdir(directory);
  const dataFiles = names.filter((name) => /\.(?:ldb|log)$/.test(name) && /^\d/.test(name));
  if (!names.includes(INITIAL_MANIFEST)) {
    return dataFiles.length === 0 && !names.some((name) => /^(?:CURRENT|MANIFEST-)/.test(name));
  }
  for (const name of dataFiles) if ((await stat(join(directory, name))).size > 0) return false;
  return true;
}

export function keyToString(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.byteLength).toString("latin1");
}

function fileName(number: number, extension: string): string {
  return `${String(number).padStart(6, "0")}.${extension}`;
}

export function corruptFileError(directory: string, problem: string): ClusterError {
  return new ClusterError("STORE_CORRUPT", `the store in ${directory}: ${problem}`);
}
