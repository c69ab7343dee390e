/**
 * The items in the tree of a bucket's backup. Their keys are index positions, newest version first.
 *
 *   key, sequence                 a version or delete marker, with its data if it is small
 *   key, sequence, part, number   a piece of a larger version's stored data
 *
 * A position is the S3 key, with each NUL escaped as "\0\xff", followed by "\0\0". Each item has a
 * short *value*, which shows whether it has changed, and a *blob* with the contents.
 */
import { noncurrentSuffix, positionOfKey } from "../../../client/class/bucket-index/index-keys.ts";
import {
  indexedVersion,
  MAX_PARTS,
  type Segment,
  storedDetails,
} from "../../../client/class/bucket-index/index-values.ts";
import { splitRange } from "../../../client/striping.ts";
import { bool, bytes, list, optional, record, str, u53 } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import type { ByteString } from "../../../fs/store/schema.ts";
import { savedBucket } from "../state/archive.ts";

/** A version up to this size has its data in its own blob. A larger one has pieces. */
export const MAX_EMBEDDED_BYTES = 1 << 20;
/** The size of a piece, in plaintext bytes. A piece holds whole encryption blocks. */
export const PIECE_BYTES = 2 << 20;
/** Sorts after all item keys. */
export const END_KEY = "\xff";
const SEQUENCE_SIZE = 8;

export const savedBucketHeader = versioned(1, record({ saved: savedBucket, hasPolicy: bool }));
/**
 * The value of a version's item. `digest` covers the index entry. Delete markers and expired
 * versions are not visible.
 */
export const versionValue = record({ digest: str, size: u53, isVisible: bool });
/**
 * The blob of a version's item. `stored` is undefined for a delete marker. `embedded` has the
 * stored bytes of each segment of a small version.
 */
export const savedVersion = versioned(
  1,
  record({
    version: indexedVersion,
    stored: optional(storedDetails),
    embedded: list(bytes, { max: MAX_PARTS }),
  }),
);

export function toByteString(position: Uint8Array): ByteString {
  return Buffer.from(position).toString("latin1");
}

export function versionKey(key: string, sequence: number): ByteString {
  return Buffer.concat([positionOfKey(key), noncurrentSuffix(sequence)]).toString("latin1");
}

/** Appends 10 hex digits: 4 for the part number, and 6 for the piece's index within the part. */
export function pieceKey(version: ByteString, { part }: Segment, index: number): ByteString {
  return version + (part * 2 ** 24 + index).toString(16).padStart(10, "0");
}

export function listPieces(version: ByteString, segment: Segment) {
  return Array.from(listPieceRanges(segment), (range, index) => ({
    key: pieceKey(version, segment, index),
    range,
  }));
}

export function* listPieceRanges({ size }: Segment) {
  for (const { index, length } of splitRange({ offset: 0, length: size }, PIECE_BYTES))
    yield { offset: index * PIECE_BYTES, length };
}

/**
 * Returns the S3 key, and the item key of the version to which the item belongs. Accepts any
 * string, because the item that stands for an unreadable part of the tree can have any key.
 */
export function parseItemKey(item: ByteString) {
  const [escaped = ""] = item.split("\0\0", 1);
  const key = Buffer.from(escaped.replaceAll("\0\xff", "\0"), "latin1").toString();
  return { key, version: item.slice(0, escaped.length + 2 + SEQUENCE_SIZE) };
}
