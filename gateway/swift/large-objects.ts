/**
 * Reads large objects, whose content is the concatenation of other objects, called segments. A
 * static large object (SLO) stores the list of its segments as JSON. A dynamic one (DLO) names a
 * prefix, which is listed on each read.
 *
 * A manifest grants nothing: each segment is read with the requester's permission (invariant G13).
 */
import { buffer } from "node:stream/consumers";
import type { IndexedVersion } from "../../client/class/bucket-index/index-values.ts";
import type { ByteRange } from "../../client/striping.ts";
import {
  describeSegments,
  MAX_STORED_MANIFEST_BYTES,
  parseStoredManifest,
  rangeOf,
  type Segment,
} from "../service/static-manifest.ts";
import { MAX_UNRESERVED_BYTES, MIN_TRANSFER_BYTES } from "../ticket.ts";
import type { SwiftCall } from "./call.ts";
import { listEntries } from "./listing.ts";
import { parsePath } from "./names.ts";
import { readDynamicManifest } from "./object-headers.ts";
import { type FoundObject, findObject, readStored } from "./objects.ts";
import { SwiftError, toSwiftError } from "./swift-error.ts";

export const MAX_DYNAMIC_SEGMENTS = 10_000;
/** Maximum depth of static large objects that are segments of one another. */
const MAX_NESTING = 10;
/** Smaller chunks are copied, because a slice keeps its whole buffer alive until it is sent. */
const MIN_SHARED_CHUNK_BYTES = 64 << 10;

/** Estimated memory of a listed segment, beyond its name. */
const SEGMENT_BYTES = 200;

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

export function wantsManifest({ route }: SwiftCall): boolean {
  return route.query.get("multipart-manifest") === "get";
}

/**
 * Swift clients compare an ETag with the MD5 of the data, except for large objects. An object from
 * an S3 multipart upload therefore appears as a static large object that has no segments.
 */
export function appearsStatic({ version: { summary, extras } }: FoundObject): boolean {
  return extras?.largeObject !== undefined || summary.etag.includes("-");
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
  // A temporary URL acts as the owner, and the writer was not authorized for nested segments.
  const mayNest = call.principal.type !== "signature" || undefined;
  const segments = entries.flatMap(({ name, version }) => {
    if (version === undefined) return [];
    const { etag, size } = describeVersion(version);
    return { name: `/${container}/${name}`, hash: etag, bytes: size, sub_slo: mayNest };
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
  if (version.extras?.largeObject === undefined) return 0;
  if (version.summary.size > MAX_STORED_MANIFEST_BYTES) rejectManifest();
  return 2 * version.summary.size;
}

function rejectManifest(): never {
  throw new SwiftError(409, "The object's manifest is not valid. Replace or delete the object.");
}

/** Reserves `manifestBytes`. */
export async function readManifest(call: SwiftCall, object: FoundObject): Promise<Segment[]> {
  const largeObject = object.version.extras?.largeObject;
  if (largeObject === undefined) return [];
  await call.ticket.reserve(manifestBytes(object), MIN_TRANSFER_BYTES);
  const read = async () => parseStoredManifest(await buffer(readStored(call, object)), largeObject);
  const isSmall = object.version.summary.size <= MAX_UNRESERVED_BYTES;
  return (await (isSmall ? read() : call.ticket.run("manifest", read))) ?? rejectManifest();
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
    const found = await findSegment(call, object.bucket.owner, segment.name).catch(
      ignoreUnreadable,
    );
    if (found?.version.extras?.largeObject !== undefined && !segment.sub_slo)
      throw new SwiftError(409, `Segment ${segment.name} must not be a static large object.`);
    const content = found && staticContent(call, found, depth + 1);
    if (content?.etag !== segment.hash || content.size !== segment.bytes) {
      throw new SwiftError(
        409,
        `Segment ${segment.name} is missing, has changed or may not be read.`,
      );
    }
    for await (const chunk of content.read({ offset: used.offset + from, length: until - from })) {
      yield chunk.byteLength < MIN_SHARED_CHUNK_BYTES ? new Uint8Array(chunk) : chunk;
    }
  }
}

/** Swift reports a forbidden segment as a conflict, because the request itself was authorized. */
function ignoreUnreadable(error: unknown): undefined {
  if (![401, 403, 404].includes(toSwiftError(error).status)) throw error;
  return undefined;
}

export async function findSegment(call: SwiftCall, owner: string, path: string) {
  const { container, key } = parsePath(path);
  return await findObject(call, { bucket: await call.container(container, owner), key });
}
