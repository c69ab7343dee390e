/**
 * Scans the rows (omap entries) of one kind in key order for a listing, rolling keys up into common
 * prefixes. The scan seeks past a large group of keys but reads through small ones, which is
 * cheaper than a seek for each.
 */

import {
  afterRow,
  type IndexPosition,
  keyBytesOfRow,
  positionAfterPrefix,
  positionOfPrefix,
  positionOfRow,
  type RowKind,
  rangeOfKind,
} from "../../../client/class/bucket-index/index-keys.ts";
import { compareBytes, decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import type { OmapEntry } from "../../../cluster/message/osd-op.ts";
import { compareEnds } from "../../store/position.ts";
import type { Shard } from "./shard.ts";

/** Maximum rows scanned per operation. The listing continues on the next page. */
const MAX_SCANNED_ROWS = 10_000;
/** Rows per read: the first read of a delimited listing, the minimum and the maximum. */
const INITIAL_READ_ROWS = 32;
const MIN_READ_ROWS = 8;
const MAX_READ_ROWS = 1_024;
/**
 * Limits on rows per read and bytes per page when listing multipart uploads. Their rows hold up to
 * 50 KiB of headers, tags and ACL, so the usual limits would exceed those of an operation.
 */
const MAX_UPLOAD_READ_ROWS = 128;
const MAX_UPLOAD_PAGE_BYTES = 512 << 10;

export interface ListQuery {
  readonly from: IndexPosition;
  readonly prefix: string;
  readonly delimiter: string;
  /** The page size. The scan reads one extra item to learn whether the listing is truncated. */
  readonly limit: number;
}

export type ScanItem =
  | { readonly type: "commonPrefix"; readonly prefix: string }
  | { readonly type: "row"; readonly row: OmapEntry }
  /** The scan reached its limit for one operation. Resume at `end`. */
  | { readonly type: "pause"; readonly end: IndexPosition };

/** Yields the items of each store read as one batch. */
export async function* scanKeys(
  { context, header }: Shard,
  kind: RowKind,
  { from: start, prefix, delimiter, limit }: ListQuery,
  /** Rows that match are skipped. A common prefix that has only such rows is not listed. */
  isHidden: (value: Uint8Array) => boolean = () => false,
): AsyncGenerator<readonly ScanItem[]> {
  const prefixEnd = positionAfterPrefix(prefix);
  const until = compareEnds(header.to, prefixEnd) < 0 ? header.to : prefixEnd;
  const bounds = rangeOfKind(kind, { from: maxPosition(start, positionOfPrefix(prefix)), until });
  const findCommonPrefix = createCommonPrefixFinder(prefix, delimiter);
  let { from } = bounds;
  let remainingItems = limit + 1;
  let readRows = delimiter === "" ? Math.min(remainingItems, MAX_READ_ROWS) : INITIAL_READ_ROWS;
  let uploadBytes = 0;
  for (let scanned = 0; scanned < MAX_SCANNED_ROWS && uploadBytes < MAX_UPLOAD_PAGE_BYTES; ) {
    if (kind === "m") readRows = Math.min(readRows, MAX_UPLOAD_READ_ROWS);
    const page = await context.getRange({ from, until: bounds.until, limit: readRows });
    const items: ScanItem[] = [];
    let groupEnd: Uint8Array | undefined;
    for (const row of page.rows) {
      if (groupEnd !== undefined && compareBytes(row.key, groupEnd) < 0) continue;
      if (isHidden(row.value)) continue;
      const group = findCommonPrefix(row.key);
      if (group === undefined) {
        items.push({ type: "row", row });
        continue;
      }
      items.push({ type: "commonPrefix", prefix: group });
      const end = positionAfterPrefix(group);
      // No key can sort after this common prefix.
      if (end === undefined) return yield items;
      groupEnd = rangeOfKind(kind, { from: end, until: undefined }).from;
    }
    yield items;
    const last = page.rows.at(-1);
    if (last === undefined || page.isComplete) return;
    scanned += page.rows.length;
    if (kind === "m") for (const { value } of page.rows) uploadBytes += value.byteLength;
    remainingItems = Math.max(1, remainingItems - items.length);
    const isInGroup = groupEnd !== undefined && compareBytes(last.key, groupEnd) < 0;
    from = isInGroup && groupEnd !== undefined ? groupEnd : afterRow(last.key);
    // Assume that the next rows yield items at the same rate as the last ones.
    const expectedRows = Math.ceil((remainingItems * page.rows.length) / items.length);
    const isLargeGroup = isInGroup && items.length === 1;
    readRows = isLargeGroup
      ? MIN_READ_ROWS
      : Math.max(MIN_READ_ROWS, Math.min(expectedRows, MAX_READ_ROWS));
  }
  yield [{ type: "pause", end: positionOfRow(from) }];
}

/** Returns a function that maps a row to its common prefix, or to undefined if it has none. */
function createCommonPrefixFinder(
  prefix: string,
  delimiter: string,
): (row: Uint8Array) => string | undefined {
  if (delimiter === "") return () => undefined;
  const [{ byteLength: prefixSize }, delimiterBytes] = [utf8(prefix), Buffer.from(delimiter)];
  return (row) => {
    const { buffer, byteOffset, byteLength } = keyBytesOfRow(row);
    const key = Buffer.from(buffer, byteOffset, byteLength);
    const at = key.indexOf(delimiterBytes, prefixSize);
    return at < 0 ? undefined : decodeUtf8(key.subarray(0, at + delimiterBytes.byteLength));
  };
}

function maxPosition(left: IndexPosition, right: IndexPosition): IndexPosition {
  return compareBytes(left, right) > 0 ? left : right;
}
