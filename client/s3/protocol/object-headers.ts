/**
 * The headers that are stored with an object and returned by GET and HEAD. Values have one
 * character per byte, as in node:http, so they round-trip unchanged in any encoding.
 */

import { S3Error } from "./s3-error.ts";

/** Names are lowercase. */
export type ObjectHeaders = Readonly<Record<string, string>>;

export const METADATA_PREFIX = "x-amz-meta-";
export const MAX_METADATA_BYTES = 2048;
/** Limit on the names and values of all stored headers. */
const MAX_STORED_HEADER_BYTES = 8_192;
const DEFAULT_CONTENT_TYPE = "binary/octet-stream";
export const REDIRECT_HEADER = "x-amz-website-redirect-location";
/** Marks a Swift dynamic large object. Only the Swift API sets it. */
export const DYNAMIC_MANIFEST = "x-object-manifest";
/** Stored only so that S3 clients can recognize a manifest. The index entry is authoritative. */
export const STATIC_MANIFEST = "x-static-large-object";

const STORED_HEADERS: readonly string[] = [
  "cache-control",
  "content-disposition",
  "content-language",
  "expires",
  REDIRECT_HEADER,
];

/** Selects and validates the request headers (or form fields) to store with a new object. */
export function selectStoredHeaders(headers: Partial<ObjectHeaders>): ObjectHeaders {
  const stored: Record<string, string> = {
    "content-type": headers["content-type"] || DEFAULT_CONTENT_TYPE,
  };
  const encoding = withoutAwsChunked(headers["content-encoding"]);
  if (encoding !== "") stored["content-encoding"] = encoding;
  let size = 0;
  for (const [name, value] of Object.entries(headers)) {
    if (value === undefined) continue;
    const isMetadata = name.startsWith(METADATA_PREFIX);
    if (isMetadata) size += name.length - METADATA_PREFIX.length + value.length;
    if (isMetadata || STORED_HEADERS.includes(name)) stored[name] = value;
  }
  if (size > MAX_METADATA_BYTES) {
    const details = { Size: String(size), MaxSizeAllowed: String(MAX_METADATA_BYTES) };
    throw new S3Error("MetadataTooLarge", undefined, { details });
  }
  // Form fields and query parameters can contain characters that a header cannot.
  for (const name in stored) {
    if (isValidHeader(name, stored[name] ?? "")) continue;
    const message = "The name or value contains characters that are not allowed in an HTTP header.";
    throw new S3Error("InvalidArgument", message, { details: { ArgumentName: name } });
  }
  checkRedirect(stored[REDIRECT_HEADER]);
  checkStoredSize(Object.entries(stored));
  return stored;
}

/** Validates the headers of a replicated version. Invalid user metadata is kept, but not served. */
export function checkCopiedHeaders(headers: ReadonlyMap<string, string>): void {
  checkStoredSize(headers);
  checkRedirect(headers.get(REDIRECT_HEADER));
  for (const [name, value] of headers) {
    if (name.startsWith(METADATA_PREFIX) || (isStoredHeader(name) && isValidHeaderValue(value)))
      continue;
    throw new S3Error("InvalidRequest", `The header ${JSON.stringify(name)} cannot be stored.`);
  }
}

/** Whether an S3 or Swift request can store this header, other than as user metadata. */
function isStoredHeader(name: string): boolean {
  const others = [
    "content-type",
    "content-encoding",
    "x-robots-tag",
    STATIC_MANIFEST,
    DYNAMIC_MANIFEST,
  ];
  return STORED_HEADERS.includes(name) || others.includes(name);
}

export function checkStoredSize(headers: Iterable<readonly [string, string]>): void {
  let size = 0;
  for (const [name, value] of headers) size += name.length + value.length;
  if (size <= MAX_STORED_HEADER_BYTES) return;
  const message = `The headers to store have ${size} bytes; the limit is ${MAX_STORED_HEADER_BYTES}.`;
  throw new S3Error("MetadataTooLarge", message);
}

/** Removes aws-chunked, which describes the request body and not the object. */
function withoutAwsChunked(encoding = ""): string {
  const codings = encoding.split(",").map((coding) => coding.trim());
  return codings.filter((coding) => coding.toLowerCase() !== "aws-chunked").join(", ");
}

function checkRedirect(location: string | undefined): void {
  if (location === undefined || /^(?:https?:\/)?\//.test(location)) return;
  const message =
    "The website redirect location must have a prefix of 'http://' or 'https://' or '/'.";
  throw new S3Error("InvalidRedirectLocation", message);
}

/** Converts text to a header value with one character per UTF-8 byte. */
export function asHeaderValue(text: string): string {
  return Buffer.from(text).toString("latin1");
}

const OVERRIDES: readonly string[] = [
  "content-type",
  "content-language",
  "expires",
  "cache-control",
  "content-disposition",
  "content-encoding",
];

const INVALID_HEADER_CHARACTER = /[^\t\x20-\x7e\x80-\xff]/;

const HEADER_NAME = /^[\w!#$%&'*+.^`|~-]+$/;

export function isValidHeaderValue(value: string): boolean {
  return !INVALID_HEADER_CHARACTER.test(value);
}

export function isValidHeader(name: string, value: string): boolean {
  return HEADER_NAME.test(name) && isValidHeaderValue(value);
}

export interface ReadRequest {
  readonly query: ReadonlyMap<string, string>;
  readonly isAnonymous: boolean;
}

/** Returns the stored headers with the query's response-* overrides applied. */
export function responseHeadersFor(stored: ObjectHeaders, { query, isAnonymous }: ReadRequest) {
  const headers: Record<string, string> = {};
  let invalidCount = 0;
  for (const [name, value] of Object.entries(stored)) {
    // Earlier Kelp releases stored metadata without validating it.
    if (!isValidHeader(name, value)) invalidCount += 1;
    else headers[name] = value;
  }
  if (invalidCount > 0) headers["x-amz-missing-meta"] = String(invalidCount);
  for (const name of OVERRIDES) {
    const value = query.get(`response-${name}`);
    if (value === undefined) continue;
    // Otherwise anyone could make a public bucket serve its objects as HTML from its domain.
    if (isAnonymous) {
      const reason = "Request specific response headers cannot be used for anonymous GET requests.";
      throw new S3Error("InvalidRequest", reason);
    }
    headers[name] = checkOverride(name, asHeaderValue(value));
  }
  return headers;
}

function checkOverride(name: string, value: string): string {
  if (!INVALID_HEADER_CHARACTER.test(value)) return value;
  throw new S3Error(
    "InvalidArgument",
    "The value contains characters that are not allowed in an HTTP header.",
    {
      details: { ArgumentName: `response-${name}` },
    },
  );
}
