/**
 * Parses the query parameters of listings. The markers and continuation tokens of the different
 * operations are all converted to a Cursor. Keys are ordered by their UTF-8 bytes.
 */

import { MAX_PARTS } from "../../../client/class/bucket-index/index-values.ts";
import { invalidArgument, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { checkKeySize } from "./names.ts";
import type { Query } from "./request.ts";

export const MAX_PAGE_SIZE = 1000;
const MAX_BUCKETS = 10_000;
const MAX_INT32 = 2 ** 31 - 1;

/** The last item of the previous page. */
export interface Cursor {
  /** A key or a common prefix. The listing skips all keys under a common prefix. */
  readonly key: string;
  readonly isCommonPrefix: boolean;
  /** Set if the previous page ended early, just before this key. Only a token can express that. */
  readonly isInclusive?: boolean;
}

interface Listing<After> {
  readonly prefix: string;
  /** "" if keys are not grouped into common prefixes. */
  readonly delimiter: string;
  /** The requested maximum, which the response echoes. */
  readonly max: number;
  /** The effective maximum, at most 1,000. Zero gives an empty page that is not truncated. */
  readonly limit: number;
  readonly isUrlEncoded: boolean;
  readonly after: After | undefined;
}

export interface ObjectsQuery extends Listing<Cursor> {
  readonly version: 1 | 2;
  readonly withOwner: boolean;
  /** The `marker` (version 1) or `start-after` (version 2) parameter. */
  readonly start: string | undefined;
  readonly token: string | undefined;
}

export interface VersionCursor extends Cursor {
  /** Undefined resumes after all versions of the key. */
  readonly versionId: string | undefined;
}

export interface VersionsQuery extends Listing<VersionCursor> {
  readonly keyMarker: string;
  readonly versionIdMarker: string;
}

export interface UploadCursor extends Cursor {
  /** Undefined resumes after all uploads of the key. */
  readonly uploadId: string | undefined;
}

export interface UploadsQuery extends Listing<UploadCursor> {
  readonly keyMarker: string;
  readonly uploadIdMarker: string;
}

export function readObjectsQuery(query: Query): ObjectsQuery {
  const version = query.get("list-type") === "2" ? 2 : 1;
  for (const name of version === 2 ? ["marker"] : ["continuation-token", "start-after"]) {
    // Ignoring the other version's marker would return the same page forever.
    if (query.has(name))
      throw invalidParameter(
        query,
        name,
        `${name} is not supported by version ${version} of ListObjects.`,
      );
  }
  const common = readCommon(query, "max-keys");
  const start = query.get(version === 2 ? "start-after" : "marker");
  const token = query.get("continuation-token");
  return {
    ...common,
    version,
    withOwner: version === 1 || query.get("fetch-owner") === "true",
    start,
    token,
    after: token ? decodeToken(token) : markerToCursor(start, common),
  };
}

export function readVersionsQuery(query: Query): VersionsQuery {
  const common = readCommon(query, "max-keys");
  const keyMarker = query.get("key-marker") ?? "";
  const versionIdMarker = query.get("version-id-marker") ?? "";
  if (versionIdMarker !== "" && keyMarker === "") {
    const reason = "A version-id marker cannot be specified without a key marker.";
    throw invalidParameter(query, "version-id-marker", reason);
  }
  const cursor = markerToCursor(keyMarker, common);
  const after = cursor && { ...cursor, versionId: markerWithinKey(cursor, versionIdMarker) };
  return { ...common, keyMarker, versionIdMarker, after };
}

export function readUploadsQuery(query: Query): UploadsQuery {
  const common = readCommon(query, "max-uploads");
  const keyMarker = query.get("key-marker") ?? "";
  // upload-id-marker is ignored without key-marker.
  const uploadIdMarker = keyMarker === "" ? "" : (query.get("upload-id-marker") ?? "");
  checkKeySize(uploadIdMarker);
  const cursor = markerToCursor(keyMarker, common);
  const after = cursor && { ...cursor, uploadId: markerWithinKey(cursor, uploadIdMarker) };
  return { ...common, keyMarker, uploadIdMarker, after };
}

/** A version or upload marker applies to a key, and not to a common prefix. */
function markerWithinKey({ isCommonPrefix }: Cursor, marker: string): string | undefined {
  return isCommonPrefix || marker === "" ? undefined : marker;
}

export interface PartsQuery {
  readonly max: number;
  readonly limit: number;
  /** The last part number of the previous page, or 0. */
  readonly after: number;
}

export function readPartsQuery(query: Query): PartsQuery {
  const max = readCount(query, "max-parts", MAX_PAGE_SIZE);
  const after = Math.min(readCount(query, "part-number-marker", 0), MAX_PARTS);
  return { max, limit: Math.min(max, MAX_PAGE_SIZE), after };
}

export interface BucketsQuery {
  readonly prefix: string | undefined;
  readonly region: string | undefined;
  readonly limit: number;
  /** The position of the last bucket of the previous page, or "". */
  readonly after: string;
}

export function readBucketsQuery(query: Query): BucketsQuery {
  const limit = readCount(query, "max-buckets", MAX_BUCKETS);
  if (limit < 1 || limit > MAX_BUCKETS) {
    const range = `Argument max-buckets must be an integer between 1 and ${MAX_BUCKETS}`;
    throw invalidParameter(query, "max-buckets", range);
  }
  const token = query.get("continuation-token");
  return {
    prefix: query.get("prefix"),
    region: query.get("bucket-region"),
    limit,
    after: token ? decodeToken(token).key : "",
  };
}

function readCommon(query: Query, maxName: string): Omit<Listing<never>, "after"> {
  const [prefix, delimiter] = [query.get("prefix") ?? "", query.get("delimiter") ?? ""];
  for (const text of [prefix, delimiter]) checkKeySize(text);
  const encoding = query.get("encoding-type");
  if (encoding !== undefined && encoding.toLowerCase() !== "url") {
    throw invalidParameter(query, "encoding-type", "Invalid Encoding Method specified in Request");
  }
  // An RGW extension. Listings are always ordered, which also satisfies such a request.
  if (query.get("allow-unordered") === "true" && delimiter !== "") {
    throw invalidParameter(query, "delimiter", "allow-unordered cannot be used with a delimiter.");
  }
  const max = readCount(query, maxName, MAX_PAGE_SIZE);
  const limit = Math.min(max, MAX_PAGE_SIZE);
  return { prefix, delimiter, max, limit, isUrlEncoded: encoding !== undefined };
}

function readCount(query: Query, name: string, fallback: number): number {
  const text = query.get(name);
  if (!text) return fallback;
  if (!/^-?\d+$/.test(text)) {
    throw invalidParameter(query, name, `Provided ${name} not an integer or within integer range`);
  }
  const count = Number(text);
  if (count >= 0 && count <= MAX_INT32) return count;
  throw invalidParameter(
    query,
    name,
    `Argument ${name} must be an integer between 0 and ${MAX_INT32}`,
  );
}

/** A marker inside a common prefix resumes after that prefix, which has already been listed. */
function markerToCursor(
  marker: string | undefined,
  { prefix, delimiter }: { readonly prefix: string; readonly delimiter: string },
): Cursor | undefined {
  if (!marker) return undefined;
  checkKeySize(marker);
  const canBeInCommonPrefix = delimiter !== "" && marker.startsWith(prefix);
  const end = canBeInCommonPrefix ? marker.indexOf(delimiter, prefix.length) : -1;
  if (end < 0) return { key: marker, isCommonPrefix: false };
  return { key: marker.slice(0, end + delimiter.length), isCommonPrefix: true };
}

/** Encodes a cursor as an opaque continuation token. */
export function encodeToken({ key, isCommonPrefix, isInclusive }: Cursor): string {
  const keyKind = isInclusive ? "i" : "k";
  return Buffer.from(`${isCommonPrefix ? "g" : keyKind}${key}`).toString("base64url");
}

function decodeToken(token: string): Cursor {
  const text = Buffer.from(token, "base64url").toString();
  const cursor = {
    key: text.slice(1),
    isCommonPrefix: text.startsWith("g"),
    ...(text.startsWith("i") && { isInclusive: true }),
  };
  if (encodeToken(cursor) !== token) {
    const details = { ArgumentName: "continuation-token" };
    throw new S3Error("InvalidArgument", "The continuation token provided is incorrect", {
      details,
    });
  }
  checkKeySize(cursor.key);
  return cursor;
}

function invalidParameter(query: Query, name: string, reason: string): S3Error {
  return invalidArgument(name, query.get(name) ?? "", reason);
}
