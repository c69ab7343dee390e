/**
 * Reads large objects, whose content is the concatenation of other objects, called segments. A
 * static large object (SLO) stores the list of its segments as JSON. A dynamic one (DLO) names a
 * prefix, which is listed on each read.
 *
 * A manifest grants nothing: each segment is read with the requester's permission (invariant G13).
 */
import { createHash } from "node:crypto";
import { buffer } from "node:stream/consumers";
import type { IndexedVersion } from "../../client/class/bucket-index/index-values.ts";
import type { ByteRange } from "../../client/striping.ts";
import { MAX_UNRESERVED_BYTES, MIN_TRANSFER_BYTES } from "../ticket.ts";
import type { SwiftCall } from "./call.ts";
import { listEntries } from "./listing.ts";
import { parsePath } from "./names.ts";
import { readDynamicManifest } from "./object-headers.ts";
import { type FoundObject, findObject, readStored } from "./objects.ts";
import { ignoreMissing, SwiftError } from "./swift-error.ts";

export const MAX_DYNAMIC_SEGMENTS = 10_000;
/** Maximum depth of static large objects that are segments of one another. */
const MAX_NESTING = 10;
/** Smaller chunks are copied, because a slice keeps its whole buffer alive until it is sent. */
const MIN_SHARED_CHUNK_BYTES = 64 << 10;

/** Estimated memory of a listed segment, beyond its name. */
const SEGMENT_BYTES = 200;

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

/** The bytes that a GET returns. */
export interface Content {
  readonly size: number;
  readonly etag: string;
  read(range: ByteRange): AsyncIterable<Uint8Array>;
}

/** Returns the size and ETag that a version has as a segment. */
export function describeVersion({ summary, extras }: IndexedVersion) {
  return extras?.largeObject ?? summary;
}

export function isLargeObject({ version, content }: FoundObject): boolean {
  const isStatic = version.extras?.largeObject !== undefined;
  return isStatic || readDynamicManifest(content.metadata.headers) !== undefined;
}

/** Returns the stored bytes of an object, which for a large object are its manifest. */
export function storedContent(call: SwiftCall, object: FoundObject): Content {
  const { size, etag } = object.version.summary;
  return { size, etag, read: (range) => readStored(call, object, range) };
}

export async function openContent(call: SwiftCall, object: FoundObject): Promise<Content> {
  const { bucket, version, content } = object;
  const manifest = readDynamicManifest(content.metadata.headers);
  if (manifest === undefined || version.extras?.largeObject !== undefined) {
    return staticContent(call, object, 0);
  }
  const { container, key: prefix } = manifest;
  const parent = await call.container(container, bucket.owner);
  const query = { prefix, limit: MAX_DYNAMIC_SEGMENTS + 1 };
  await call.ticket.reserve(0, 2 * MIN_TRANSFER_BYTES);
  const entries = await call.ticket.run("bulk", () => listEntries(call, parent, query));
  if (entries.length > MAX_DYNAMIC_SEGMENTS) {
    throw new SwiftError(409, `The object has more than ${MAX_DYNAMIC_SEGMENTS} segments.`);
  }
  const segments = entries.flatMap(({ name, version }) => {
    if (version === undefined) return [];
    const { etag, size } = describeVersion(version);
    return { name: `/${container}/${name}`, hash: etag, bytes: size };
  });
  await call.ticket.reserve(
    segments.reduce((sum, { name }) => sum + name.length + SEGMENT_BYTES, 0),
  );
  const read = (range: ByteRange) => readSegments(call, { object, segments, depth: 0 }, range);
  return { ...describeSegments(segments), read };
}

function staticContent(call: SwiftCall, object: FoundObject, depth: number): Content {
  const largeObject = object.version.extras?.largeObject;
  if (largeObject === undefined) return storedContent(call, object);
  checkNesting(depth);
  return {
    ...largeObject,
    async *read(range) {
      const segments = await readManifest(call, object);
      yield* readSegments(call, { object, segments, depth }, range);
      call.ticket.release(manifestBytes(object));
    },
  };
}

export function checkNesting(depth: number): void {
  if (depth < MAX_NESTING) return;
  throw new SwiftError(409, `Large objects are nested more than ${MAX_NESTING} deep.`);
}

/** The memory of a parsed manifest, and of the data segment that is being sent. */
export function manifestBytes({ version }: FoundObject): number {
  return version.extras?.largeObject === undefined ? 0 : 2 * version.summary.size;
}

/**
 * Reserves `manifestBytes`. The JSON needs no validation: a version is marked as a manifest only if
 * the gateway wrote it.
 */
export async function readManifest(call: SwiftCall, object: FoundObject): Promise<Segment[]> {
  if (object.version.extras?.largeObject === undefined) return [];
  await call.ticket.reserve(manifestBytes(object), MIN_TRANSFER_BYTES);
  const read = async () => JSON.parse((await buffer(readStored(call, object))).toString());
  const isSmall = object.version.summary.size <= MAX_UNRESERVED_BYTES;
  return await (isSmall ? read() : call.ticket.run("manifest", read));
}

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

function rangeOf(segment: Segment): ByteRange {
  if ("data" in segment) return { offset: 0, length: Buffer.byteLength(segment.data, "base64") };
  const [first = 0, last = segment.bytes - 1] = segment.range?.split("-").map(Number) ?? [];
  return { offset: first, length: last + 1 - first };
}

interface Manifest {
  readonly object: FoundObject;
  readonly segments: readonly Segment[];
  readonly depth: number;
}

async function* readSegments(
  call: SwiftCall,
  { object, segments, depth }: Manifest,
  { offset, length }: ByteRange,
): AsyncGenerator<Uint8Array> {
  let start = 0;
  for (const segment of segments) {
    const used = rangeOf(segment);
    const from = Math.max(offset - start, 0);
    const until = Math.min(offset + length - start, used.length);
    start += used.length;
    if (from >= until) continue;
    if ("data" in segment) {
      yield new Uint8Array(Buffer.from(segment.data, "base64").subarray(from, until));
      continue;
    }
    const found = await findSegment(call, object.bucket.owner, segment.name).catch(ignoreMissing);
    const content = found && staticContent(call, found, depth + 1);
    if (content?.etag !== segment.hash || content.size !== segment.bytes) {
      throw new SwiftError(409, `Segment ${segment.name} is missing or has changed.`);
    }
    for await (const chunk of content.read({ offset: used.offset + from, length: until - from })) {
      yield chunk.byteLength < MIN_SHARED_CHUNK_BYTES ? new Uint8Array(chunk) : chunk;
    }
  }
}

export async function findSegment(call: SwiftCall, owner: string, path: string) {
  const { container, key } = parsePath(path);
  return await findObject(call, { bucket: await call.container(container, owner), key });
}
