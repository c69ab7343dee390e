/**
 * Scans the omap entries of one kind in key order for a listing, rolling keys up into common
 * prefixes. The scan seeks past a large group of keys but reads through small ones, which is
 * cheaper than a seek for each.
 */

import {
  afterEntry,
  type EntryKind,
  type IndexPosition,
  objectKeyBytesOf,
  positionAfterPrefix,
  positionOfEntry,
  positionOfPrefix,
  rangeOfKind,
} from "../../../client/class/bucket-index/index-keys.ts";
import { compareBytes, decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import type { OmapEntry } from "../../../cluster/message/osd-op.ts";
import { compareEnds } from "../../store/position.ts";
import type { Shard } from "./shard.ts";

/** Maximum entries scanned per operation. The listing continues on the next page. */
const MAX_SCANNED_ENTRIES = 10_000;
/** Entries per read: the first read of a delimited listing, the minimum and the maximum. */
const INITIAL_READ_ENTRIES = 32;
const MIN_READ_ENTRIES = 8;
const MAX_READ_ENTRIES = 1_024;
/**
 * Limits on entries per read and bytes per page when listing multipart uploads. Their entries hold
 * up to 50 KiB of headers, tags and ACL, so the usual limits would exceed those of an operation.
 */
const MAX_UPLOAD_READ_ENTRIES = 128;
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
  | { readonly type: "entry"; readonly entry: OmapEntry }
  /** The scan reached its limit for one operation. Resume at `end`. */
  | { readonly type: "pause"; readonly end: IndexPosition };

/** Yields the items of each store read as one batch. */
export async function* scanKeys(
  { context, header }: Shard,
  kind: EntryKind,
  { from: start, prefix, delimiter, limit }: ListQuery,
  /** Entries that match are skipped. A common prefix that has only such entries is not listed. */
  isHidden: (value: Uint8Array) => boolean = () => false,
): AsyncGenerator<readonly ScanItem[]> {
  const prefixEnd = positionAfterPrefix(prefix);
  const until = compareEnds(header.to, prefixEnd) < 0 ? header.to : prefixEnd;
  const bounds = rangeOfKind(kind, { from: maxPosition(start, positionOfPrefix(prefix)), until });
  const findCommonPrefix = createCommonPrefixFinder(prefix, delimiter);
  let { from } = bounds;
  let remainingItems = limit + 1;
  let readEntries =
    delimiter === "" ? Math.min(remainingItems, MAX_READ_ENTRIES) : INITIAL_READ_ENTRIES;
  let uploadBytes = 0;
  for (let scanned = 0; scanned < MAX_SCANNED_ENTRIES && uploadBytes < MAX_UPLOAD_PAGE_BYTES;) {
    if (kind === "m") readEntries = Math.min(readEntries, MAX_UPLOAD_READ_ENTRIES);
    const page = await context.getRange({ from, until: bounds.until, limit: readEntries });
    const items: ScanItem[] = [];
    let groupEnd: Uint8Array | undefined;
    for (const entry of page.entries) {
      if (groupEnd !== undefined && compareBytes(entry.key, groupEnd) < 0) continue;
      if (isHidden(entry.value)) continue;
      const group = findCommonPrefix(entry.key);
      if (group === undefined) {
        items.push({ type: "entry", entry });
        continue;
      }
      items.push({ type: "commonPrefix", prefix: group });
      const end = positionAfterPrefix(group);
      // No key can sort after this common prefix.
      if (end === undefined) return yield items;
      groupEnd = rangeOfKind(kind, { from: end, until: undefined }).from;
    }
    yield items;
    const last = page.entries.at(-1);
    if (last === undefined || page.isComplete) return;
    scanned += page.entries.length;
    if (kind === "m") for (const { value } of page.entries) uploadBytes += value.byteLength;
    remainingItems = Math.max(1, remainingItems - items.length);
    const isInGroup = groupEnd !== undefined && compareBytes(last.key, groupEnd) < 0;
    from = isInGroup && groupEnd !== undefined ? groupEnd : afterEntry(last.key);
    // Assume that the next entries yield items at the same rate as the last ones.
    const expectedEntries = Math.ceil((remainingItems * page.entries.length) / items.length);
    const isLargeGroup = isInGroup && items.length === 1;
    readEntries = isLargeGroup
      ? MIN_READ_ENTRIES
      : Math.max(MIN_READ_ENTRIES, Math.min(expectedEntries, MAX_READ_ENTRIES));
  }
  yield [{ type: "pause", end: positionOfEntry(from) }];
}

/** Returns a function that maps an entry to its common prefix, or to undefined if it has none. */
function createCommonPrefixFinder(
  prefix: string,
  delimiter: string,
): (entry: Uint8Array) => string | undefined {
  if (delimiter === "") return () => undefined;
  const [{ byteLength: prefixSize }, delimiterBytes] = [utf8(prefix), Buffer.from(delimiter)];
  return (entry) => {
    const { buffer, byteOffset, byteLength } = objectKeyBytesOf(entry);
    const key = Buffer.from(buffer, byteOffset, byteLength);
    const at = key.indexOf(delimiterBytes, prefixSize);
    return at < 0 ? undefined : decodeUtf8(key.subarray(0, at + delimiterBytes.byteLength));
  };
}

function maxPosition(left: IndexPosition, right: IndexPosition): IndexPosition {
  return compareBytes(left, right) > 0 ? left : right;
}
