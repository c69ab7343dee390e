/**
 * What a listing is asked for. Where it goes on is said in a different way by each kind of listing, and is a cursor behind each of
 * them. Keys are in the order of their bytes.
 */
import { checkKeySize } from "./object-key.ts";
import { PARTS_MAX } from "./part-number.ts";
import { S3Error } from "./s3-error.ts";
import type { Query } from "./uri.ts";

export const PAGE_MAX = 1000;
const BUCKETS_MAX = 10_000;
const INT_MAX = 2 ** 31 - 1;

/** The last thing that was listed. */
export interface Cursor {
  /** Of an object, or what a group of keys begins with: then none of the group comes again. */
  readonly key: string;
  readonly isGroup: boolean;
}

interface Listing<After> {
  readonly prefix: string;
  /** "" if keys are not to be grouped. */
  readonly delimiter: string;
  /** As it was asked for; answers repeat it. */
  readonly max: number;
  /** How many keys and groups the page may have: nobody gets more than 1,000. None is a whole page of nothing, not a cut one. */
  readonly limit: number;
  readonly isUrlEncoded: boolean;
  readonly after: After | undefined;
}

export interface ObjectsQuery extends Listing<Cursor> {
  readonly version: 1 | 2;
  readonly withOwner: boolean;
  /** What version 1 calls marker and version 2 start-after, if it was given. */
  readonly start: string | undefined;
  readonly token: string | undefined;
}

export interface VersionCursor extends Cursor {
  /** Undefined if all versions of the key are behind. */
  readonly versionId: string | undefined;
}

export interface VersionsQuery extends Listing<VersionCursor> {
  readonly keyMarker: string;
  readonly versionIdMarker: string;
}

export interface UploadCursor extends Cursor {
  /** Undefined if all uploads of the key are behind. */
  readonly uploadId: string | undefined;
}

export interface UploadsQuery extends Listing<UploadCursor> {
  readonly keyMarker: string;
  readonly uploadIdMarker: string;
}

export function readObjectsQuery(query: Query): ObjectsQuery {
  const version = query.get("list-type") === "2" ? 2 : 1;
  for (const name of version === 2 ? ["marker"] : ["continuation-token", "start-after"]) {
    // Whoever believes that it counts would get the same page for ever.
    if (query.has(name)) throw refused(query, name, `It does not belong to version ${version}.`);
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
    after: token ? cursorOf(token) : cursorAt(start, common),
  };
}

export function readVersionsQuery(query: Query): VersionsQuery {
  const common = readCommon(query, "max-keys");
  const keyMarker = query.get("key-marker") ?? "";
  const versionIdMarker = query.get("version-id-marker") ?? "";
  if (versionIdMarker !== "" && keyMarker === "") {
    const reason = "A version-id marker cannot be specified without a key marker.";
    throw refused(query, "version-id-marker", reason);
  }
  const cursor = cursorAt(keyMarker, common);
  const after = cursor && { ...cursor, versionId: within(cursor, versionIdMarker) };
  return { ...common, keyMarker, versionIdMarker, after };
}

export function readUploadsQuery(query: Query): UploadsQuery {
  const common = readCommon(query, "max-uploads");
  const keyMarker = query.get("key-marker") ?? "";
  // Alone it means nothing.
  const uploadIdMarker = keyMarker === "" ? "" : (query.get("upload-id-marker") ?? "");
  checkKeySize(uploadIdMarker);
  const cursor = cursorAt(keyMarker, common);
  const after = cursor && { ...cursor, uploadId: within(cursor, uploadIdMarker) };
  return { ...common, keyMarker, uploadIdMarker, after };
}

/** Which of a key's was the last; of a group there are none left. */
function within({ isGroup }: Cursor, marker: string): string | undefined {
  return isGroup || marker === "" ? undefined : marker;
}

export interface PartsQuery {
  readonly max: number;
  readonly limit: number;
  /** The number of the last part that was listed, or 0. */
  readonly after: number;
}

export function readPartsQuery(query: Query): PartsQuery {
  const max = readCount(query, "max-parts", PAGE_MAX);
  const after = Math.min(readCount(query, "part-number-marker", 0), PARTS_MAX);
  return { max, limit: Math.min(max, PAGE_MAX), after };
}

export interface BucketsQuery {
  readonly prefix: string | undefined;
  readonly region: string | undefined;
  readonly limit: number;
  /** The name of the last bucket that was listed, or "". */
  readonly after: string;
}

export function readBucketsQuery(query: Query): BucketsQuery {
  const limit = readCount(query, "max-buckets", BUCKETS_MAX);
  if (limit < 1 || limit > BUCKETS_MAX) {
    const range = `Argument max-buckets must be an integer between 1 and ${BUCKETS_MAX}`;
    throw refused(query, "max-buckets", range);
  }
  const token = query.get("continuation-token");
  return {
    prefix: query.get("prefix"),
    region: query.get("bucket-region"),
    limit,
    after: token ? cursorOf(token).key : "",
  };
}

function readCommon(query: Query, maxName: string): Omit<Listing<never>, "after"> {
  const [prefix, delimiter] = [query.get("prefix") ?? "", query.get("delimiter") ?? ""];
  for (const text of [prefix, delimiter]) checkKeySize(text);
  const encoding = query.get("encoding-type");
  if (encoding !== undefined && encoding.toLowerCase() !== "url") {
    throw refused(query, "encoding-type", "Invalid Encoding Method specified in Request");
  }
  // Of Ceph's gateway. An ordered listing is one that need not be ordered.
  if (query.get("allow-unordered") === "true" && delimiter !== "") {
    throw refused(query, "delimiter", "An unordered listing cannot have a delimiter.");
  }
  const max = readCount(query, maxName, PAGE_MAX);
  const limit = Math.min(max, PAGE_MAX);
  return { prefix, delimiter, max, limit, isUrlEncoded: encoding !== undefined };
}

function readCount(query: Query, name: string, otherwise: number): number {
  const text = query.get(name);
  if (!text) return otherwise;
  if (!/^-?\d+$/.test(text)) {
    throw refused(query, name, `Provided ${name} not an integer or within integer range`);
  }
  const count = Number(text);
  if (count >= 0 && count <= INT_MAX) return count;
  throw refused(query, name, `Argument ${name} must be an integer between 0 and ${INT_MAX}`);
}

/** A marker inside a group is behind all of it: the group was listed where it begins. */
function cursorAt(
  marker: string | undefined,
  { prefix, delimiter }: { readonly prefix: string; readonly delimiter: string },
): Cursor | undefined {
  if (!marker) return undefined;
  checkKeySize(marker);
  const isGrouped = delimiter !== "" && marker.startsWith(prefix);
  const end = isGrouped ? marker.indexOf(delimiter, prefix.length) : -1;
  if (end < 0) return { key: marker, isGroup: false };
  return { key: marker.slice(0, end + delimiter.length), isGroup: true };
}

/** What clients get as a continuation token, to give it back as it is. */
export function tokenOf({ key, isGroup }: Cursor): string {
  return Buffer.from(`${isGroup ? "g" : "k"}${key}`).toString("base64url");
}

function cursorOf(token: string): Cursor {
  const text = Buffer.from(token, "base64url").toString();
  const cursor = { key: text.slice(1), isGroup: text.startsWith("g") };
  if (tokenOf(cursor) !== token) {
    const details = { ArgumentName: "continuation-token" };
    throw new S3Error("InvalidArgument", "The continuation token provided is incorrect", {
      details,
    });
  }
  checkKeySize(cursor.key);
  return cursor;
}

function refused(query: Query, name: string, reason: string): S3Error {
  const details = { ArgumentName: name, ArgumentValue: query.get(name) ?? "" };
  return new S3Error("InvalidArgument", reason, { details });
}
