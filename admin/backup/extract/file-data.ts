/** Writes the pieces of a file to a descriptor, or compares them with it. */
import { readSync, writeSync } from "node:fs";
import { findNonZero } from "../../../block/volume/writer.ts";
import { splitRange } from "../../../client/striping.ts";
import { equalBytes } from "../../../cluster/base/bytes.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import type { Entry } from "./entry.ts";

const BLOCK_BYTES = 1 << 20;
/** Shared by all files, which is safe because it is used only between two awaits. */
const buffer = Buffer.alloc(BLOCK_BYTES);
const ZEROS = Buffer.alloc(BLOCK_BYTES);

/** Leaves holes for the zeros, and reads the data back. */
export function writeSparse(file: number, offset: number, data: Uint8Array): void {
  for (const range of findNonZero(data)) {
    const part = data.subarray(range.offset, range.offset + range.length);
    const start = offset + range.offset;
    for (let done = 0; done < part.byteLength;)
      done += writeSync(file, part, done, part.byteLength - done, start + done);
    if (!hasBytes(file, start, part))
      throw errorWithHint(
        "IO",
        "the destination returned other data than was written to it",
        "Check its disk, or extract to another one.",
      );
  }
}

/** Whether a file of the entry's size has exactly the entry's data. */
export async function hasContents(file: number, entry: Entry): Promise<boolean> {
  let end = 0;
  for await (const piece of entry.read(0)) {
    if ("loss" in piece) return false;
    const { offset, data } = piece;
    if (!hasZeros(file, end, offset) || !hasBytes(file, offset, data)) return false;
    end = offset + data.byteLength;
  }
  return hasZeros(file, end, entry.size);
}

function hasBytes(file: number, start: number, data: Uint8Array): boolean {
  for (const { index, length } of splitRange({ offset: 0, length: data.byteLength }, BLOCK_BYTES)) {
    const offset = index * BLOCK_BYTES;
    const count = readSync(file, buffer, 0, length, start + offset);
    if (!equalBytes(buffer.subarray(0, count), data.subarray(offset, offset + length)))
      return false;
  }
  return true;
}

function hasZeros(file: number, start: number, end: number): boolean {
  for (let offset = start; offset < end; offset += BLOCK_BYTES)
    if (!hasBytes(file, offset, ZEROS.subarray(0, end - offset))) return false;
  return true;
}
