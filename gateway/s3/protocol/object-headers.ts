/**
 * What an object says about itself beside its bytes: headers that come with a PUT are kept by name and return with every GET. Their
 * values are strings with a character per byte, as node:http takes and gives them, so that each returns as it came, in whatever
 * encoding.
 */
import type { HttpRequest } from "./http-request.ts";
import { S3Error } from "./s3-error.ts";
import type { Query } from "./uri.ts";

/** By names in lower case. */
export type ObjectHeaders = Readonly<Record<string, string>>;

export const METADATA_PREFIX = "x-amz-meta-";
export const METADATA_SIZE_MAX = 2048;
const DEFAULT_CONTENT_TYPE = "binary/octet-stream";
const REDIRECT = "x-amz-website-redirect-location";

const KEPT: readonly string[] = [
  "cache-control",
  "content-disposition",
  "content-language",
  "expires",
  REDIRECT,
];

/** These can be read at once. The others would need a restore first, which is not built. */
const STORAGE_CLASSES: readonly string[] = [
  "STANDARD",
  "REDUCED_REDUNDANCY",
  "STANDARD_IA",
  "ONEZONE_IA",
  "INTELLIGENT_TIERING",
  "GLACIER_IR",
];
export const STANDARD = "STANDARD";

/** Of PutObject, CreateMultipartUpload, a CopyObject that replaces, and the fields of a form. */
export function keptHeaders(headers: HttpRequest["headers"]): ObjectHeaders {
  const kept: Record<string, string> = {
    "content-type": headers["content-type"] || DEFAULT_CONTENT_TYPE,
  };
  const encoding = withoutChunks(headers["content-encoding"]);
  if (encoding !== "") kept["content-encoding"] = encoding;
  let size = 0;
  for (const [name, value] of Object.entries(headers)) {
    if (value === undefined) continue;
    const isMetadata = name.startsWith(METADATA_PREFIX);
    if (isMetadata) size += name.length - METADATA_PREFIX.length + value.length;
    if (isMetadata || KEPT.includes(name)) kept[name] = value;
  }
  if (size > METADATA_SIZE_MAX) {
    const details = { Size: String(size), MaxSizeAllowed: String(METADATA_SIZE_MAX) };
    throw new S3Error("MetadataTooLarge", undefined, { details });
  }
  // Form fields and query parameters can contain characters that a header cannot.
  for (const name in kept) {
    if (isValidHeader(name, kept[name] ?? "")) continue;
    const message = "The name or value contains characters that are not allowed in an HTTP header.";
    throw new S3Error("InvalidArgument", message, { details: { ArgumentName: name } });
  }
  checkRedirect(kept[REDIRECT]);
  return kept;
}

/** The signature's chunks are an encoding of the transfer, not of the object. */
function withoutChunks(encoding = ""): string {
  const codings = encoding.split(",").map((coding) => coding.trim());
  return codings.filter((coding) => coding.toLowerCase() !== "aws-chunked").join(", ");
}

function checkRedirect(location: string | undefined): void {
  if (location === undefined || /^(?:https?:\/)?\//.test(location)) return;
  const start =
    "The website redirect location must have a prefix of 'http://' or 'https://' or '/'.";
  throw new S3Error("InvalidRedirectLocation", start);
}

export function readStorageClass(headers: HttpRequest["headers"]): string {
  const { "x-amz-storage-class": name = STANDARD } = headers;
  if (STORAGE_CLASSES.includes(name)) return name;
  throw new S3Error("InvalidStorageClass", undefined, { details: { StorageClassRequested: name } });
}

/** For the fields of a form, which are text: as the same text would have come in a header. */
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

const UNSENDABLE = /[^\t\x20-\x7e\x80-\xff]/;

const HEADER_NAME = /^[\w!#$%&'*+.^`|~-]+$/;

export function isValidHeaderValue(value: string): boolean {
  return !UNSENDABLE.test(value);
}

function isValidHeader(name: string, value: string): boolean {
  return HEADER_NAME.test(name) && isValidHeaderValue(value);
}

export interface AnswerTo {
  readonly query: Query;
  readonly isAnonymous: boolean;
}

/** For GetObject and HeadObject: what was kept, but for what the query wants to be said instead. */
export function returnedHeaders(kept: ObjectHeaders, { query, isAnonymous }: AnswerTo) {
  const returned: Record<string, string> = {};
  let missing = 0;
  for (const [name, value] of Object.entries(kept)) {
    // Earlier versions stored metadata without validating it.
    if (!isValidHeader(name, value)) missing += 1;
    else returned[name] = value;
  }
  if (missing > 0) returned["x-amz-missing-meta"] = String(missing);
  for (const name of OVERRIDES) {
    const value = query.get(`response-${name}`);
    if (value === undefined) continue;
    // Else anybody could make a public bucket serve any page from its domain.
    if (isAnonymous) {
      const reason = "Request specific response headers cannot be used for anonymous GET requests.";
      throw new S3Error("InvalidRequest", reason);
    }
    returned[name] = overriding(name, asHeaderValue(value));
  }
  return returned;
}

function overriding(name: string, value: string): string {
  if (!UNSENDABLE.test(value)) return value;
  throw new S3Error("InvalidArgument", "The value cannot be sent in a header.", {
    details: { ArgumentName: `response-${name}` },
  });
}
