/**
 * Omap key layout of a bucket index shard (invariant G2). The key of each omap entry
 * is one letter for its kind, followed by a position:
 *
 *   e key                    entry: the current version
 *   v key, sequence          noncurrent version, newest first
 *   d key, sequence          details of a version: headers, ACL, tags, inline data or manifest
 *   h key, sequence          history: the state that a change replaced, oldest first
 *   m key, upload ID         multipart upload
 *   p key, upload ID, part   part of a multipart upload
 *   n key, webhook, sequence notification event that awaits delivery
 *   r key, sequence          pending: a version that awaits replication
 *   a key, version ID        alias: the sequence number of a version whose ID does not contain it
 *   t key, sequence          time at which a version expires
 *   i key, stripe ID         intent: stripes that are being written
 *   x key, sequence          deferred delete: unreferenced stripes
 *   ~ sequence               change log of a split
 *
 * The S3 key is encoded as UTF-8 with 00 escaped as 00 FF, and terminated by 00 00. The entries of
 * different keys therefore never interleave, and a range of keys is one range of entries in each
 * kind.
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
export const ENTRY_KINDS = ["a", "d", "e", "h", "i", "m", "n", "p", "r", "t", "v", "x"] as const;
export type EntryKind = (typeof ENTRY_KINDS)[number];

/** Prefix of a split's change log. Sorts after all entry kinds. */
export const SPLIT_LOG_PREFIX = utf8("~");

/** An omap key without its kind. Positions sort like the S3 keys that they encode. */
export type IndexPosition = Uint8Array;

const KEY_END = new Uint8Array(2);
const ZERO = 0;
const ESCAPED = 0xff;
const MAX_SEQUENCE = Number.MAX_SAFE_INTEGER;

/** Sorts after all keys, because UTF-8 has no FF byte. */
export const LAST_POSITION: IndexPosition = Uint8Array.of(0xff);

/** A position in the predecessor of the shard that starts at `from`, which is that of a key. */
export function positionBeforeShard(from: IndexPosition): IndexPosition {
  return from.subarray(0, -1);
}

/** The position of a key's first entry. */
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

/** The position after all entries of a key. */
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

/** Returns the key within whose entries a position lies, or undefined if it lies between two keys. */
export function keyContaining(position: IndexPosition): string | undefined {
  const entryKey = omapKey("e", position);
  return suffixOfEntry(entryKey).byteLength > 0 ? objectKeyOf(entryKey) : undefined;
}

export function omapKey(
  kind: EntryKind,
  position: IndexPosition,
  ...rest: Uint8Array[]
): Uint8Array {
  return prependByte(kind.charCodeAt(0), concatBytes(position, ...rest));
}

/** Omap key suffix of a noncurrent version. Inverted, so that the newest sorts first. */
export function noncurrentSuffix(sequence: number): Uint8Array {
  return sequenceSuffix(MAX_SEQUENCE - sequence);
}

export function sequenceSuffix(sequence: number): Uint8Array {
  const bytes = new Uint8Array(8);
  writeU53BE(bytes, 0, sequence);
  return bytes;
}

export function objectKeyOf(entryKey: Uint8Array): string {
  return decodeUtf8(objectKeyBytesOf(entryKey));
}

/** Returns an entry's S3 key as UTF-8. */
export function objectKeyBytesOf(entryKey: Uint8Array): Uint8Array {
  const end = endOfKey(entryKey);
  const bytes = entryKey.subarray(1, end);
  return entryKey.indexOf(ZERO, 1) < end ? unescapeZeros(bytes) : bytes;
}

/** Returns the part of an omap key that follows the S3 key. */
export function suffixOfEntry(entryKey: Uint8Array): Uint8Array {
  return entryKey.subarray(endOfKey(entryKey) + KEY_END.byteLength);
}

export function positionOfEntry(entryKey: Uint8Array): IndexPosition {
  return entryKey.subarray(1);
}

export const afterEntry = successorOf;

function endOfKey(entryKey: Uint8Array): number {
  for (let at = entryKey.indexOf(ZERO, 1); at >= 0; at = entryKey.indexOf(ZERO, at + 2)) {
    if (entryKey[at + 1] === ZERO) return at;
  }
  return entryKey.byteLength;
}

function escapeZeros(bytes: Uint8Array): Uint8Array {
  return Uint8Array.from(
    Array.from(bytes).flatMap((byte) => (byte === ZERO ? [ZERO, ESCAPED] : [byte])),
  );
}

function unescapeZeros(bytes: Uint8Array): Uint8Array {
  return bytes.filter((_, index) => index === 0 || bytes[index - 1] !== ZERO);
}

/** Returns the omap key range of the entries of one kind at positions in [from, until). */
export function rangeOfKind(
  kind: EntryKind,
  { from, until }: { readonly from: IndexPosition; readonly until: IndexPosition | undefined },
): { readonly from: Uint8Array; readonly until: Uint8Array | undefined } {
  const end = until === undefined ? prefixEnd(utf8(kind)) : omapKey(kind, until);
  return { from: omapKey(kind, from), until: end };
}
