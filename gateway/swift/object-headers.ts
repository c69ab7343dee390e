/** An object's stored headers. User metadata is stored under its S3 name, so both APIs see it. */

import { extname } from "node:path/posix";
import { lookup } from "mime-types";
import {
  checkStoredSize,
  DYNAMIC_MANIFEST,
  isValidHeader,
  METADATA_PREFIX,
} from "../../client/s3/protocol/object-headers.ts";
import { decodeUri } from "../../client/s3/protocol/uri.ts";
import type { HttpRequest } from "../s3/protocol/request.ts";
import { type ObjectPath, parsePath } from "./names.ts";
import { checkMetadata, readBoolean } from "./settings.ts";
import { SwiftError } from "./swift-error.ts";

export type StoredHeaders = ReadonlyMap<string, string>;

export const DEFAULT_CONTENT_TYPE = "application/octet-stream";
export const DELETE_MARKER_TYPE = "application/x-deleted;swift_versions_deleted=1";

const SWIFT_PREFIX = "x-object-meta-";
/** The headers other than metadata and Content-Type that a PUT or POST replaces. */
const REPLACED_HEADERS: ReadonlySet<string> = new Set([
  "cache-control",
  "content-disposition",
  "content-encoding",
  "content-language",
  "expires",
  "x-robots-tag",
  DYNAMIC_MANIFEST,
]);
/** X-Delete-At has at most ten digits. */
const MAX_EXPIRY_SECONDS = 9_999_999_999;

/** Returns `inherited` with the request's headers applied. A missing type is guessed from the key. */
export function readStoredHeaders(
  key: string,
  headers: HttpRequest["headers"],
  inherited?: StoredHeaders,
): Map<string, string> {
  const stored = new Map(inherited);
  const isDetected = readBoolean(headers["x-detect-content-type"]);
  const type = isDetected ? undefined : headers["content-type"] || stored.get("content-type");
  stored.set("content-type", type || lookup(extname(key)) || DEFAULT_CONTENT_TYPE);
  for (const name in headers) {
    const value = headers[name] ?? "";
    if (name.startsWith(SWIFT_PREFIX)) {
      stored.set(METADATA_PREFIX + name.slice(SWIFT_PREFIX.length), value);
    } else if (name.startsWith("x-remove-object-meta-")) {
      stored.delete(name.replace("x-remove-object-meta-", METADATA_PREFIX));
    } else if (REPLACED_HEADERS.has(name) && value !== "") stored.set(name, value);
  }
  checkMetadata(METADATA_PREFIX, stored);
  checkStoredSize(stored);
  return stored;
}

/** Returns the headers that survive a POST, or a copy with X-Fresh-Metadata. */
export function withoutReplaced(headers: StoredHeaders): Map<string, string> {
  const isKept = (name: string) => !name.startsWith(METADATA_PREFIX) && !REPLACED_HEADERS.has(name);
  return new Map([...headers].filter(([name]) => isKept(name)));
}

export function toResponseHeaders(stored: StoredHeaders): Record<string, string> {
  const headers: Record<string, string> = {};
  for (const [name, value] of stored) {
    if (!isValidHeader(name, value)) continue;
    if (name.startsWith(METADATA_PREFIX)) {
      headers[SWIFT_PREFIX + name.slice(METADATA_PREFIX.length)] = value;
    } else if (name === "content-type" || REPLACED_HEADERS.has(name)) headers[name] = value;
  }
  return headers;
}

/** Returns the container and prefix of a dynamic large object's segments. */
export function readDynamicManifest(headers: StoredHeaders): ObjectPath | undefined {
  const value = headers.get(DYNAMIC_MANIFEST);
  if (value === undefined) return undefined;
  const path = decodeUri(value);
  if (path.indexOf("/") > 0) return parsePath(path);
  throw new SwiftError(400, "X-Object-Manifest must be of the form <container>/<prefix>.");
}

/** Reads X-Delete-After or X-Delete-At, and returns the time in milliseconds. */
export function readExpiry(headers: HttpRequest["headers"], nowMs: number): number | undefined {
  const { "x-delete-after": after, "x-delete-at": at } = headers;
  const text = after ?? at;
  if (text === undefined) return undefined;
  const name = after === undefined ? "X-Delete-At" : "X-Delete-After";
  if (!/^-?\d+$/.test(text)) throw new SwiftError(400, `Non-integer ${name}`);
  const seconds = Number(text) + (after === undefined ? 0 : Math.floor(nowMs / 1_000));
  if (seconds * 1_000 <= nowMs) throw new SwiftError(400, `${name} in past`);
  return Math.min(seconds, MAX_EXPIRY_SECONDS) * 1_000;
}
