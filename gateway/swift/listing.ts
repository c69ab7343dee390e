/** The parameters and formats that account and container listings share, and the index scan. */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  positionAfterKey,
  positionAfterPrefix,
  positionAfterVersion,
  positionOfPrefix,
} from "../../client/class/bucket-index/index-keys.ts";
import {
  type IndexedVersion,
  isExpired,
  MAX_PAGE_ITEMS,
} from "../../client/class/bucket-index/index-values.ts";
import { formatVersionId } from "../../client/class/bucket-index/version-id.ts";
import { formatIsoTime } from "../../client/s3/protocol/timestamp.ts";
import { element, escapeXml } from "../../client/s3/protocol/xml-writer.ts";
import { compareBytes, trimTrailing, utf8 } from "../../cluster/base/bytes.ts";
import type { Headers, S3Response } from "../s3/handlers/call.ts";
import { positionAfterVersionCursor } from "../s3/handlers/list-objects.ts";
import { checkKeySize } from "../s3/protocol/names.ts";
import type { Query } from "../s3/protocol/request.ts";
import { collectPages } from "../store/bucket-index.ts";
import type { Bucket } from "../store/buckets.ts";
import type { SwiftCall } from "./call.ts";
import { readBoolean } from "./settings.ts";
import { SwiftError } from "./swift-error.ts";

export const MAX_LISTING_LIMIT = 10_000;
/** The index scans only forwards, so a reverse listing must read its whole range. */
export const MAX_SCANNED_ENTRIES = 50_000;
/** A lookup of one key counts as this many scanned entries. */
const LOOKUP_COST = 10;
/** Estimated memory of a listed entry. */
const ENTRY_BYTES = 1 << 10;

export interface ListingQuery {
  readonly prefix: string;
  readonly delimiter?: string;
  /** The exclusive bounds of the names, in ascending order. Empty means unbounded. */
  readonly after?: string;
  readonly before?: string;
  readonly limit: number;
  readonly isReverse?: boolean;
  /** For the `path` parameter: lists directory marker objects instead of common prefixes. */
  readonly isPath?: boolean;
  readonly hasAllVersions?: boolean;
  readonly versionMarker?: string | undefined;
}

export function readListingQuery(query: Query): Required<ListingQuery> {
  const read = (name: string): string => {
    const text = query.get(name) ?? "";
    checkKeySize(text);
    return text;
  };
  // Swift ignores a limit that is not a number.
  const limit = /^\d+$/.test(read("limit")) ? Number(read("limit")) : MAX_LISTING_LIMIT;
  if (limit > MAX_LISTING_LIMIT) {
    throw new SwiftError(412, `limit must be an integer from 0 to ${MAX_LISTING_LIMIT}.`);
  }
  const [isPath, isReverse] = [query.has("path"), readBoolean(query.get("reverse"))];
  const directory = read("path") && `${trimTrailing(read("path"), "/")}/`;
  checkKeySize(directory);
  const versionMarker = read("version_marker") || undefined;
  if (versionMarker !== undefined && read("marker") === "") {
    throw new SwiftError(400, "version_marker needs marker.");
  }
  return {
    prefix: isPath ? directory : read("prefix"),
    delimiter: isPath ? "/" : read("delimiter"),
    after: read(isReverse ? "end_marker" : "marker"),
    before: read(isReverse ? "marker" : "end_marker"),
    limit,
    isReverse,
    isPath,
    hasAllVersions: query.has("versions"),
    versionMarker,
  };
}

export function compareNames(left: string, right: string): number {
  return compareBytes(utf8(left), utf8(right));
}

/** An object version or, without `version`, a common prefix. */
export interface IndexEntry {
  readonly name: string;
  readonly version?: IndexedVersion;
  readonly isCurrent?: boolean;
}

/** Authorizes and reads one page of a container's listing. */
export async function listEntries(
  call: SwiftCall,
  bucket: Bucket,
  query: ListingQuery,
): Promise<IndexEntry[]> {
  const { prefix, after = "", limit, isReverse, isPath } = query;
  authorizeListing(call, bucket, query);
  const entries: IndexEntry[] = [];
  if (limit === 0) return entries;
  const hidesExpired = !query.hasAllVersions || bucket.versioning === "off";
  let scanned = 0;
  for await (const page of reservePages(call, scanIndex(bucket, query), limit)) {
    for (let entry of page) {
      const { name } = entry;
      if (isPastEnd(entry, query)) return toPage(entries, query);
      scanned += isPath && entry.version === undefined ? LOOKUP_COST : 1;
      if (scanned > MAX_SCANNED_ENTRIES) {
        const message = `The listing must scan more than ${MAX_SCANNED_ENTRIES} entries. Narrow it with prefix, marker or end_marker.`;
        throw new SwiftError(400, message);
      }
      if (entry.version === undefined && name === after) continue;
      if (isPath && name === prefix) continue;
      if (isPath && entry.version === undefined) {
        const marker = await call.gateway.objects.lookUp(bucket, name, { type: "current" });
        if (marker?.content === undefined || compareNames(name, after) <= 0) continue;
        entry = { name, version: marker.version, isCurrent: true };
      }
      if (hidesExpired && entry.version && isExpired(entry.version, call.nowMs)) continue;
      entries.push(entry);
      if (!isReverse && entries.length === limit) return entries;
    }
    if (entries.length > limit) entries.splice(0, entries.length - limit);
  }
  return toPage(entries, query);
}

/** If the version marker of a reverse listing has been deleted, the key's versions are repeated. */
function isPastEnd({ name, version }: IndexEntry, query: ListingQuery): boolean {
  const { before = "", isReverse, hasAllVersions, versionMarker } = query;
  if (name === before && isReverse && hasAllVersions && version && versionMarker)
    return formatVersionId(version) === versionMarker;
  return before !== "" && compareNames(name, before) >= 0;
}

/** Reserves memory for up to `limit` entries while a listing is being collected. */
async function* reservePages<Page extends readonly unknown[]>(
  { ticket }: SwiftCall,
  pages: AsyncIterable<Page>,
  limit: number,
): AsyncGenerator<Page> {
  let count = 0;
  try {
    for await (const page of pages) {
      const added = Math.min(page.length, limit - count);
      await ticket.reserve(added * ENTRY_BYTES);
      count += added;
      yield page;
    }
  } finally {
    ticket.release(count * ENTRY_BYTES);
  }
}

export function authorizeListing(call: SwiftCall, bucket: Bucket, listing: ListingQuery): void {
  const action = listing.hasAllVersions ? "s3:ListBucketVersions" : "s3:ListBucket";
  call.authorize(bucket, action, { parameters: { listing } });
}

/** `entries` are in ascending order. */
export function toPage<Entry>(entries: Entry[], { limit, isReverse }: ListingQuery): Entry[] {
  return (isReverse ? entries.reverse() : entries).slice(0, limit);
}

async function* scanIndex(bucket: Bucket, query: ListingQuery): AsyncGenerator<IndexEntry[]> {
  const { prefix, delimiter = "", after = "", hasAllVersions = false, versionMarker } = query;
  const versionId = query.isReverse ? undefined : versionMarker;
  const cursor = { key: after, isCommonPrefix: false, versionId };
  let from: IndexPosition | undefined =
    after === ""
      ? positionOfPrefix("")
      : hasAllVersions
        ? await positionAfterVersionCursor(bucket, cursor)
        : positionAfterKey(after);
  // Later pages are needed only for large listings, or because entries were skipped.
  let limit = query.isReverse ? MAX_PAGE_ITEMS : Math.min(query.limit, MAX_PAGE_ITEMS);
  for (; from !== undefined; limit = MAX_PAGE_ITEMS) {
    const { items, isComplete } = await collectPages(bucket, {
      from,
      prefix,
      delimiter,
      limit,
      fetchPage: (page) =>
        bucket.index.listPage(indexClass.listWithExtras, { hasAllVersions, ...page }),
    });
    const entries: IndexEntry[] = items.map((item) =>
      item.type === "commonPrefix" ? { name: item.prefix } : { name: item.key, ...item },
    );
    yield entries;
    const last = entries.at(-1);
    from = isComplete || last === undefined ? undefined : positionAfter(last, hasAllVersions);
  }
}

function positionAfter({ name, version }: IndexEntry, hasAllVersions: boolean) {
  if (version === undefined) return positionAfterPrefix(name);
  return hasAllVersions ? positionAfterVersion(name, version.sequence) : positionAfterKey(name);
}

const MEDIA_TYPES = ["text/plain", "application/json", "application/xml", "text/xml"] as const;
export type MediaType = (typeof MEDIA_TYPES)[number];

/** Chooses the response format from the `format` parameter or the Accept header. */
export function negotiateType(
  { route, headers: { accept } }: SwiftCall,
  offered: readonly MediaType[] = MEDIA_TYPES,
): MediaType {
  const format = route.query.get("format")?.toLowerCase();
  const formatType = format === "json" || format === "xml" ? `application/${format}` : "text/plain";
  const ranges = (format ? formatType : accept || "*/*").split(",").map((text) => {
    const [range = "", ...parameters] = text.split(";").map((part) => part.trim().toLowerCase());
    const quality = parameters.find((parameter) => parameter.startsWith("q="))?.slice(2) ?? "1";
    return { range, quality: Number(quality) || 0 };
  });
  const isWildcard = ({ range }: { range: string }) => Number(range.endsWith("*"));
  ranges.sort((a, b) => b.quality - a.quality || isWildcard(a) - isWildcard(b));
  for (const { range, quality } of ranges) {
    const type = offered.find((each) => [each, "*/*", each.replace(/\/.*/, "/*")].includes(range));
    if (type !== undefined && quality > 0) return type;
  }
  throw new SwiftError(406, `format or Accept must allow one of ${offered.join(", ")}.`);
}

export type ListingRow =
  | { readonly subdir: string }
  | { readonly name: string; readonly [field: string]: string | number | boolean | undefined };

export interface Listing {
  readonly type: MediaType;
  readonly root: "account" | "container";
  readonly name: string;
  readonly rows: readonly ListingRow[];
}

export function listingResponse({ type, root, name, rows }: Listing, headers: Headers): S3Response {
  const allHeaders = { "content-type": `${type}; charset=utf-8`, ...headers };
  if (type === "text/plain") {
    if (rows.length === 0) return { status: 204, headers: allHeaders };
    const lines = rows.map((row) => `${"name" in row ? row.name : row.subdir}\n`);
    return { status: 200, headers: allHeaders, body: lines.join("") };
  }
  if (type === "application/json") {
    return { status: 200, headers: allHeaders, body: JSON.stringify(rows) };
  }
  const child = root === "account" ? "container" : "object";
  const elements = rows.map((row) =>
    "name" in row
      ? `<${child}>${fieldElements(row)}</${child}>`
      : `<subdir name="${escapeXml(row.subdir)}">${element("name", row.subdir)}</subdir>`,
  );
  const body = `${XML_DECLARATION}<${root} name="${escapeXml(name)}">${elements.join("")}</${root}>`;
  return { status: 200, headers: allHeaders, body };
}

export const XML_DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n';

export function fieldElements(fields: object): string {
  return Object.entries(fields)
    .map(([name, value]) => (value === undefined ? "" : element(name, String(value))))
    .join("");
}

/** "2024-01-31T12:00:00.123000", in UTC. */
export function formatListingTime(ms: number): string {
  return `${formatIsoTime(ms).slice(0, -1)}000`;
}

/** The value of X-Timestamp: Unix seconds with five decimals. */
export function formatTimestamp(ms: number): string {
  return (ms / 1_000).toFixed(5).padStart(16, "0");
}
