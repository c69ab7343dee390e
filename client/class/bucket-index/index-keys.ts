/**
 * Omap key layout of a bucket index shard (invariant G2). Each omap entry is called a row. Its key
 * is one letter for its kind, followed by a position:
 *
 *   e key                    entry: the current version
 *   v key, sequence          noncurrent version, newest first
 *   d key, sequence          details of a version: headers, ACL, tags, inline data or manifest
 *   m key, upload ID         multipart upload
 *   p key, upload ID, part   part of a multipart upload
 *   n key, webhook, sequence notification event that awaits delivery
 *   t key, sequence          time at which a version expires
 *   i key, stripe ID         intent: stripes that are being written
 *   x key, sequence          deferred delete: unreferenced stripes
 *   ~ sequence               change log of a split
 *
 * The S3 key is encoded as UTF-8 with 00 escaped as 00 FF, and terminated by 00 00. The rows of
 * different keys therefore never interleave, and a range of keys is one range of rows in each kind.
 */
import {
  concatBytes,
  decodeUtf8,
  prefixEnd,
  prependByte,
  successorOf,
  utf8,
  writeU53BE,
} from "../../../cluster/base/bytes.ts";

/** In sort order. */
export const ROW_KINDS = ["d", "e", "i", "m", "n", "p", "t", "v", "x"] as const;
export type RowKind = (typeof ROW_KINDS)[number];

/** Prefix of a split's change log. Sorts after all row kinds. */
export const SPLIT_LOG_PREFIX = utf8("~");

/** A row key without its kind. Positions sort like the S3 keys that they encode. */
export type IndexPosition = Uint8Array;

const KEY_END = new Uint8Array(2);
const ZERO = 0;
const ESCAPED = 0xff;
const MAX_SEQUENCE = Number.MAX_SAFE_INTEGER;

/** The position of a key's first row. */
export function positionOfKey(key: string): IndexPosition {
  if (key.includes("\0")) return concatBytes(positionOfPrefix(key), KEY_END);
  return Buffer.from(`${key}\0\0`);
}

/** The position before all keys with this prefix. */
export function positionOfPrefix(prefix: string): IndexPosition {
  const bytes = utf8(prefix);
  return bytes.includes(ZERO) ? escapeZeros(bytes) : bytes;
}

/** The position after all keys with this prefix, or undefined if no key can follow them. */
export function positionAfterPrefix(prefix: string): IndexPosition | undefined {
  return prefixEnd(positionOfPrefix(prefix));
}

/** The position after all rows of a key. */
export function positionAfterKey(key: string): IndexPosition {
  // Increment the last byte of the terminator.
  const position = positionOfKey(key);
  position[position.byteLength - 1] = 1;
  return position;
}

/** The position between a version and the next older one. */
export function positionAfterVersion(key: string, sequence: number): IndexPosition {
  return successorOf(concatBytes(positionOfKey(key), noncurrentSuffix(sequence)));
}

/** The position just after a multipart upload. */
export function positionAfterUpload(key: string, upload: string): IndexPosition {
  return successorOf(concatBytes(positionOfKey(key), utf8(upload)));
}

/** Returns the key within whose rows a position lies, or undefined if it lies between two keys. */
export function keyContaining(position: IndexPosition): string | undefined {
  const row = rowKey("e", position);
  return suffixOfRow(row).byteLength > 0 ? keyOfRow(row) : undefined;
}

export function rowKey(kind: RowKind, position: IndexPosition, ...rest: Uint8Array[]): Uint8Array {
  return prependByte(kind.charCodeAt(0), concatBytes(position, ...rest));
}

/** Row key suffix of a noncurrent version. Inverted, so that the newest sorts first. */
export function noncurrentSuffix(sequence: number): Uint8Array {
  return sequenceSuffix(MAX_SEQUENCE - sequence);
}

export function sequenceSuffix(sequence: number): Uint8Array {
  const bytes = new Uint8Array(8);
  writeU53BE(bytes, 0, sequence);
  return bytes;
}

export function keyOfRow(row: Uint8Array): string {
  return decodeUtf8(keyBytesOfRow(row));
}

/** Returns a row's S3 key as UTF-8. */
export function keyBytesOfRow(row: Uint8Array): Uint8Array {
  const end = endOfKey(row);
  const bytes = row.subarray(1, end);
  return row.indexOf(ZERO, 1) < end ? unescapeZeros(bytes) : bytes;
}

/** Returns the part of a row key that follows the S3 key. */
export function suffixOfRow(row: Uint8Array): Uint8Array {
  return row.subarray(endOfKey(row) + KEY_END.byteLength);
}

export function positionOfRow(row: Uint8Array): IndexPosition {
  return row.subarray(1);
}

export const afterRow = successorOf;

function endOfKey(row: Uint8Array): number {
  for (let at = row.indexOf(ZERO, 1); at >= 0; at = row.indexOf(ZERO, at + 2)) {
    if (row[at + 1] === ZERO) return at;
  }
  return row.byteLength;
}

function escapeZeros(bytes: Uint8Array): Uint8Array {
  return Uint8Array.from(
    Array.from(bytes).flatMap((byte) => (byte === ZERO ? [ZERO, ESCAPED] : [byte])),
  );
}

function unescapeZeros(bytes: Uint8Array): Uint8Array {
  return bytes.filter((_, index) => index === 0 || bytes[index - 1] !== ZERO);
}

/** Returns the omap key range of the rows of one kind at positions in [from, until). */
export function rangeOfKind(
  kind: RowKind,
  { from, until }: { readonly from: IndexPosition; readonly until: IndexPosition | undefined },
): { readonly from: Uint8Array; readonly until: Uint8Array | undefined } {
  const end = until === undefined ? prefixEnd(utf8(kind)) : rowKey(kind, until);
  return { from: rowKey(kind, from), until: end };
}
