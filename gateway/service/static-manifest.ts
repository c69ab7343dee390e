/** The stored manifest of a Swift static large object, which a replication sender can forge. */
import { createHash } from "node:crypto";
import type { ByteRange } from "../../client/striping.ts";
import { decodeUtf8Lossy } from "../../cluster/base/bytes.ts";

export const MAX_MANIFEST_SEGMENTS = 1_000;
/** Covers the largest manifest that a client can upload, with the fields that the gateway adds. */
export const MAX_STORED_MANIFEST_BYTES = 4 << 20;
/** An object segment has up to 8 values, and the data segment beside it has 2. */
const MAX_JSON_VALUES = 10 * MAX_MANIFEST_SEGMENTS;
const [QUOTE, BACKSLASH, COMMA, BRACKET, BRACE] = Buffer.from('"\\,[{');
/** Captures the container, and the key or prefix. */
export const SEGMENT_PATH = /^\/([^/\p{Cc}\p{Cs}]{1,256})\/(\P{Cs}{0,1024})$/u;

/** An element of a stored manifest, in the format that `multipart-manifest=get` returns. */
export interface ObjectSegment {
  /** `/container/key`. */
  readonly name: string;
  readonly hash: string;
  /** The size of the whole segment object. */
  readonly bytes: number;
  /** `first-last`, if only that part of the object is used. */
  readonly range?: string | undefined;
  readonly sub_slo?: true | undefined;
  readonly content_type?: string | undefined;
  readonly last_modified?: string;
}
/** A data segment holds its bytes in base64. */
export type Segment = ObjectSegment | { readonly data: string };

/** Returns the size and ETag of the concatenation. */
export function describeSegments(segments: readonly Segment[]): { size: number; etag: string } {
  const hash = createHash("md5");
  let size = 0;
  for (const segment of segments) {
    size += rangeOf(segment).length;
    if ("data" in segment)
      hash.update(createHash("md5").update(segment.data, "base64").digest("hex"));
    else hash.update(segment.range ? `${segment.hash}:${segment.range};` : segment.hash);
  }
  return { size, etag: hash.digest("hex") };
}

export function rangeOf(segment: Segment): ByteRange {
  if ("data" in segment) return { offset: 0, length: Buffer.byteLength(segment.data, "base64") };
  const [first = 0, last = segment.bytes - 1] = segment.range?.split("-").map(Number) ?? [];
  return { offset: first, length: last + 1 - first };
}

/** Call before parsing: a list of empty objects takes 25 times the memory of its text. */
export function hasTooManyValues(json: Uint8Array): boolean {
  let [count, isInString] = [0, false];
  for (let index = 0; index < json.length; index++) {
    const byte = json[index];
    if (byte === BACKSLASH) index++;
    else if (byte === QUOTE) isInString = !isInString;
    else if (!isInString && (byte === COMMA || byte === BRACKET || byte === BRACE)) count++;
  }
  return count > MAX_JSON_VALUES;
}

/** Returns undefined unless the manifest is valid, and has this size and ETag (invariant X42). */
export function parseStoredManifest(json: Uint8Array, expected: { size: number; etag: string }) {
  if (hasTooManyValues(json)) return undefined;
  let segments: unknown;
  try {
    segments = JSON.parse(decodeUtf8Lossy(json));
  } catch {
    return undefined;
  }
  if (!Array.isArray(segments) || !segments.every(isStoredSegment)) return undefined;
  if (segments.filter((segment) => "name" in segment).length > MAX_MANIFEST_SEGMENTS)
    return undefined;
  const { size, etag } = describeSegments(segments);
  return size === expected.size && etag === expected.etag ? segments : undefined;
}

export function isSegmentData(data: string): boolean {
  return data !== "" && Buffer.from(data, "base64").toString("base64") === data;
}

function isStoredSegment(segment: unknown): segment is Segment {
  if (typeof segment !== "object" || segment === null) return false;
  if (Object.values(segment).some((value) => typeof value === "object")) return false;
  const { data, name, hash, bytes, range = "0-0" } = segment as Record<string, unknown>;
  if (data !== undefined) return typeof data === "string" && isSegmentData(data);
  // Without a key, the name would refer to a container.
  if (typeof name !== "string" || !SEGMENT_PATH.exec(name)?.[2]) return false;
  if (typeof hash !== "string" || !Number.isSafeInteger(bytes)) return false;
  if (!/^\d+-\d+$/.test(String(range))) return false;
  const { offset, length } = rangeOf(segment as ObjectSegment);
  return length >= 0 && offset + length <= Number(bytes);
}
