/**
 * Parser for LevelDB's log format, which the manifest also uses. Records are fragmented at 32 KiB
 * block boundaries. LevelDB drops the rest of a block after a bad fragment; this parser finds the
 * records that follow, so that corruption can be told from a tail torn by a crash.
 *
 *   fragment: checksum of type and data (4), size (2), type (1), data
 */
import { crc32c } from "../wire/crc.ts";

const MASK_DELTA = 0xa282ead8;

/** LevelDB stores its CRCs in this form (crc32c::Mask). */
export function maskCrc(crc: number): number {
  return (((crc >>> 15) | (crc << 17)) + MASK_DELTA) >>> 0;
}

export function unmaskCrc(masked: number): number {
  const rotated = (masked - MASK_DELTA) >>> 0;
  return ((rotated >>> 17) | (rotated << 15)) >>> 0;
}

const BLOCK_SIZE = 32 << 10;
const HEADER_SIZE = 7;
const FULL = 1;
const FIRST = 2;
const LAST = 4;

/** The start of a record whose last fragment has not been read yet. */
export interface PartialRecord {
  fragments?: Uint8Array[] | undefined;
}

/** Yields each intact record in order, and undefined for each corrupt or truncated part. */
export function* readLogRecords(log: Uint8Array): Generator<Uint8Array | undefined> {
  const partial: PartialRecord = {};
  yield* readLogBlocks(log, partial);
  if (partial.fragments !== undefined) yield undefined;
}

/** Like `readLogRecords`, for consecutive parts of a log that start at block boundaries. */
export function* readLogBlocks(
  log: Uint8Array,
  partial: PartialRecord,
): Generator<Uint8Array | undefined> {
  let { fragments } = partial;
  let at = 0;
  while (at < log.byteLength) {
    const blockEnd = Math.min(log.byteLength, at - (at % BLOCK_SIZE) + BLOCK_SIZE);
    // LevelDB pads the end of a block that is too short for a header.
    if (blockEnd - at < HEADER_SIZE) {
      at = blockEnd;
      continue;
    }
    const fragment = readFragment(log, at);
    if (fragment === undefined) {
      fragments = undefined;
      yield undefined;
      at = findNextFragment(log, at, blockEnd);
      continue;
    }
    at += HEADER_SIZE + fragment.data.byteLength;
    if (fragment.type === FULL) yield fragment.data;
    else if (fragment.type === FIRST) fragments = [fragment.data];
    else fragments?.push(fragment.data);
    if (fragment.type === LAST && fragments !== undefined) {
      yield Buffer.concat(fragments);
      fragments = undefined;
    }
  }
  partial.fragments = fragments;
}

interface FragmentHeader {
  readonly crc: number;
  readonly type: number;
  /** Offset of the next fragment. */
  readonly end: number;
}

function readHeader(log: Uint8Array, at: number): FragmentHeader | undefined {
  const type = log[at + HEADER_SIZE - 1] ?? 0;
  if (type < FULL || type > LAST) return undefined;
  const header = log.subarray(at, at + HEADER_SIZE);
  const [crc0 = 0, crc1 = 0, crc2 = 0, crc3 = 0, size0 = 0, size1 = 0] = header;
  const size = HEADER_SIZE + size0 + 256 * size1;
  if ((at % BLOCK_SIZE) + size > BLOCK_SIZE) return undefined;
  const masked = (crc0 | (crc1 << 8) | (crc2 << 16) | (crc3 << 24)) >>> 0;
  return { crc: unmaskCrc(masked), type, end: at + size };
}

function computeCrc(log: Uint8Array, at: number, end: number): number {
  return crc32c(log.subarray(at + HEADER_SIZE - 1, end));
}

function readFragment(
  log: Uint8Array,
  at: number,
): { readonly type: number; readonly data: Uint8Array } | undefined {
  const header = readHeader(log, at);
  if (header === undefined || header.end > log.byteLength) return undefined;
  if (header.crc !== computeCrc(log, at, header.end)) return undefined;
  return { type: header.type, data: log.subarray(at + HEADER_SIZE, header.end) };
}

/**
 * Searches bytewise for the next valid fragment: a corrupt fragment's size cannot be trusted.
 *
 * A torn fragment holds client data, which may itself be a LevelDB log. If nothing follows the bad
 * fragment, a match inside it therefore counts only if the CRC proves that the fragment ends there.
 */
function findNextFragment(log: Uint8Array, badAt: number, blockEnd: number): number {
  const bad = readHeader(log, badAt);
  const mayBeTorn = bad !== undefined && log.subarray(bad.end).every((byte) => byte === 0);
  for (let at = badAt + 1; at + HEADER_SIZE <= blockEnd; at++) {
    if (readFragment(log, at) === undefined) continue;
    if (!mayBeTorn || bad.crc === computeCrc(log, badAt, at)) return at;
  }
  return blockEnd;
}
