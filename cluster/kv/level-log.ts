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

/** Yields each intact record in order, and undefined for each corrupt or truncated part. */
export function* readLogRecords(log: Uint8Array): Generator<Uint8Array | undefined> {
  let fragments: Uint8Array[] | undefined;
  let at = 0;
  while (at < log.byteLength) {
    const blockEnd = Math.min(log.byteLength, at - (at % BLOCK_SIZE) + BLOCK_SIZE);
    // LevelDB pads the end of a block that is too short for a header.
    if (blockEnd - at < HEADER_SIZE) {
      at = blockEnd;
      continue;
    }
    const fragment = readFragment(log, at, blockEnd);
    if (fragment === undefined) {
      fragments = undefined;
      yield undefined;
      at = findNextFragment(log, at + 1, blockEnd);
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
  if (fragments !== undefined) yield undefined;
}

function readFragment(
  log: Uint8Array,
  at: number,
  blockEnd: number,
): { readonly type: number; readonly data: Uint8Array } | undefined {
  const header = log.subarray(at, at + HEADER_SIZE);
  const [crc0 = 0, crc1 = 0, crc2 = 0, crc3 = 0, size0 = 0, size1 = 0, type = 0] = header;
  const end = at + HEADER_SIZE + size0 + 256 * size1;
  if (type < FULL || type > LAST || end > blockEnd) return undefined;
  const masked = (crc0 | (crc1 << 8) | (crc2 << 16) | (crc3 << 24)) >>> 0;
  if (unmaskCrc(masked) !== crc32c(log.subarray(at + HEADER_SIZE - 1, end))) return undefined;
  return { type, data: log.subarray(at + HEADER_SIZE, end) };
}

/** Searches bytewise for the next valid fragment: a corrupt fragment's size cannot be trusted. */
function findNextFragment(log: Uint8Array, from: number, blockEnd: number): number {
  for (let at = from; at + HEADER_SIZE <= blockEnd; at++) {
    const type = log[at + HEADER_SIZE - 1] ?? 0;
    const isPossible = type >= FULL && type <= LAST;
    if (isPossible && readFragment(log, at, blockEnd) !== undefined) return at;
  }
  return blockEnd;
}
