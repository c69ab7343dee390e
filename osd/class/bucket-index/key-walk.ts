/**
 * Rows of a kind in the order of their keys, for listings. Keys that have the delimiter behind the prefix are one group. A large one
 * is passed over in one step; small ones are read through, which costs less than to begin anew behind each.
 */
import { compareBytes, textOf, utf8 } from "../../../cluster/base/bytes.ts";
import {
  afterRow,
  type IndexPosition,
  keyBytesOfRow,
  positionAfterPrefix,
  positionOfPrefix,
  positionOfRow,
  type RowKind,
  rangeOfKind,
} from "../../../cluster/client/class/bucket-index/index-keys.ts";
import type { OmapRow } from "../../../cluster/message/osd-op.ts";
import type { Shard } from "./shard.ts";

/** One operation looks at no more than so many: what a page cannot have is on the next one. */
const VISITED_MAX = 10_000;
/** Read at once: first, where there may be groups; behind a large one; and at most. */
const STRETCH_FIRST = 32;
const STRETCH_MIN = 8;
const STRETCH_MAX = 1_024;
/**
 * A multipart upload row holds its headers, tags and ACL, up to about 50 KiB. These limits on rows
 * per read and bytes per page keep a listing within the read and result sizes of one operation.
 */
const UPLOAD_READ_ROWS_MAX = 128;
const UPLOAD_PAGE_BYTES_MAX = 512 << 10;

export interface KeyRange {
  readonly from: IndexPosition;
  readonly prefix: string;
  readonly delimiter: string;
  /** After so many steps the caller wants to know no more than whether there is another one. */
  readonly limit: number;
}

export type Step =
  | { readonly type: "group"; readonly prefix: string }
  | { readonly type: "row"; readonly row: OmapRow }
  /** It is not the end, but enough for one operation. */
  | { readonly type: "pause"; readonly end: IndexPosition };

/** As many steps at once as one read of the store gives. */
export async function* walkKeys(
  { context, header }: Shard,
  kind: RowKind,
  { from: start, prefix, delimiter, limit }: KeyRange,
  /** Such rows are passed over, and a group with nothing else in it is none. */
  isHidden: (value: Uint8Array) => boolean = () => false,
): AsyncGenerator<readonly Step[]> {
  const until = least(header.to, positionAfterPrefix(prefix));
  const ends = rangeOfKind(kind, { from: greatest(start, positionOfPrefix(prefix)), until });
  const groupOf = grouping(prefix, delimiter);
  let { from } = ends;
  let wanted = limit + 1;
  let stretch = delimiter === "" ? Math.min(wanted, STRETCH_MAX) : STRETCH_FIRST;
  let uploadBytes = 0;
  for (let visited = 0; visited < VISITED_MAX && uploadBytes < UPLOAD_PAGE_BYTES_MAX; ) {
    if (kind === "m") stretch = Math.min(stretch, UPLOAD_READ_ROWS_MAX);
    const page = await context.getRange({ from, until: ends.until, limit: stretch });
    const steps: Step[] = [];
    let behindGroup: Uint8Array | undefined;
    for (const row of page.rows) {
      if (behindGroup !== undefined && compareBytes(row.key, behindGroup) < 0) continue;
      if (isHidden(row.value)) continue;
      const group = groupOf(row.key);
      if (group === undefined) {
        steps.push({ type: "row", row });
        continue;
      }
      steps.push({ type: "group", prefix: group });
      const end = positionAfterPrefix(group);
      // Nothing can be behind it.
      if (end === undefined) return yield steps;
      behindGroup = rangeOfKind(kind, { from: end, until: undefined }).from;
    }
    yield steps;
    const last = page.rows.at(-1);
    if (last === undefined || page.isComplete) return;
    visited += page.rows.length;
    if (kind === "m") for (const { value } of page.rows) uploadBytes += value.byteLength;
    wanted = Math.max(1, wanted - steps.length);
    const isInGroup = behindGroup !== undefined && compareBytes(last.key, behindGroup) < 0;
    from = isInGroup && behindGroup !== undefined ? behindGroup : afterRow(last.key);
    // What comes is taken to be like what came.
    const expected = Math.ceil((wanted * page.rows.length) / steps.length);
    const isLarge = isInGroup && steps.length === 1;
    stretch = isLarge ? STRETCH_MIN : Math.max(STRETCH_MIN, Math.min(expected, STRETCH_MAX));
  }
  yield [{ type: "pause", end: positionOfRow(from) }];
}

/** What the group of a row's key begins with; undefined if it is in none. */
function grouping(prefix: string, delimiter: string): (row: Uint8Array) => string | undefined {
  if (delimiter === "") return () => undefined;
  const [{ byteLength: prefixSize }, searched] = [utf8(prefix), Buffer.from(delimiter)];
  return (row) => {
    const { buffer, byteOffset, byteLength } = keyBytesOfRow(row);
    const key = Buffer.from(buffer, byteOffset, byteLength);
    const at = key.indexOf(searched, prefixSize);
    return at < 0 ? undefined : textOf(key.subarray(0, at + searched.byteLength));
  };
}

function greatest(left: IndexPosition, right: IndexPosition): IndexPosition {
  return compareBytes(left, right) > 0 ? left : right;
}

/** Undefined is behind everything. */
function least(
  left: IndexPosition | undefined,
  right: IndexPosition | undefined,
): IndexPosition | undefined {
  if (left === undefined || right === undefined) return left ?? right;
  return compareBytes(left, right) < 0 ? left : right;
}
