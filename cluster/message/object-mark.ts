/**
 * Marks let a background job find the objects that have work without reading any others
 * (invariant G25).
 *
 * A mark is the xattr `mark.<name>`, and its value is a timestamp. It is written in the same
 * transaction as the work, and is replicated and recovered like any xattr. Each object store keeps
 * an index of its marks, from which a PG lists the objects that have a given mark.
 */
import { readU53BE, writeU53BE } from "../base/bytes.ts";

/** Marks are stored by position, so only append. */
export const MARKS = [
  // An index shard has entries of this kind. The value is the earliest time among them.
  "intents",
  "deletes",
  "events",
  "expiry",
  // The garbage collector must finish a change of this shard, or remove this tombstone.
  "maintenance",
  // The usage ledger lacks this shard or bucket, or is far from the shard's counters.
  "usage",
  // The usage ledger is close to this shard's counters, but not exact.
  "drift",
  // This bucket may differ from its copy in the catalog.
  "catalog",
  // This bucket has lifecycle rules.
  "lifecycle",
  // An index shard has multipart uploads.
  "uploads",
  // This bucket may have versions to move to another storage class, from this time on.
  "transitions",
  // An index shard has versions that have awaited replication since this time, or needs a backfill.
  "pending",
  // This bucket has a replication configuration.
  "replication",
  // Changes in this shard, or a hold or the deleted bucket in this record, expire at this time.
  "history",
] as const;
export type Mark = (typeof MARKS)[number];

export const MARK_XATTRS = Object.fromEntries(
  MARKS.map((mark) => [mark, `mark.${mark}`]),
) as Readonly<Record<Mark, string>>;

export const MARKS_BY_XATTR: ReadonlyMap<string, Mark> = new Map(
  MARKS.map((mark) => [MARK_XATTRS[mark], mark]),
);

const MARK_SIZE = 8;

export function encodeMark(timeMs: number): Uint8Array {
  const value = new Uint8Array(MARK_SIZE);
  writeU53BE(value, 0, timeMs);
  return value;
}

/** A corrupt or malformed value gives 0, so that the object is visited at once. */
export function decodeMark(value: Uint8Array | undefined): number {
  const timeMs = value?.byteLength === MARK_SIZE ? readU53BE(value, 0) : 0;
  return Number.isSafeInteger(timeMs) ? timeMs : 0;
}
