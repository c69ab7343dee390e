/** Validates the manifest of a new static large object against its segments. */
import { decodeUtf8Lossy, toWellFormed } from "../../cluster/base/bytes.ts";
import { readRange, unquoteEtag } from "../s3/protocol/conditions.ts";
import {
  hasTooManyValues,
  isSegmentData,
  MAX_MANIFEST_SEGMENTS,
  type Segment,
} from "../service/static-manifest.ts";
import { formatStatus } from "./bulk-report.ts";
import type { SwiftCall } from "./call.ts";
import { describeVersion, findSegment, manifestBytes, readManifest } from "./large-objects.ts";
import { formatListingTime } from "./listing.ts";
import { parsePath } from "./names.ts";
import type { FoundObject, ObjectRef } from "./objects.ts";
import { SwiftError, toSwiftError } from "./swift-error.ts";

export const MAX_MANIFEST_BYTES = 2 << 20;

interface RequestedObject {
  readonly path: string;
  readonly etag?: string | null;
  readonly size_bytes?: number | string | null;
  readonly range?: string | null | undefined;
}
type RequestedSegment = RequestedObject | { readonly data: string };

/** Reads the request body, and returns the manifest to store. */
export async function receiveManifest(call: SwiftCall, target: ObjectRef): Promise<Segment[]> {
  const requested = parseManifest(await call.readDocument(MAX_MANIFEST_BYTES));
  return await resolveSegments(call, target, requested);
}

/** Checks a copied manifest like an uploaded one. Its paths will refer to the target's account. */
export async function checkManifestCopy(call: SwiftCall, source: FoundObject, target: ObjectRef) {
  const { owner } = target.bucket;
  if (source.bucket.owner === owner && call.hasFullControl(owner)) return;
  const segments = await readManifest(call, source);
  authorizeNesting(call, target, segments);
  await call.ticket.run("bulk", () => resolveSegments(call, target, toRequestFormat(segments)));
  call.ticket.release(manifestBytes(source));
}

/** Only the direct segments of a manifest are authorized when it is written. */
export function authorizeNesting(call: SwiftCall, target: ObjectRef, segments: readonly Segment[]) {
  if (segments.some((segment) => "name" in segment && segment.sub_slo))
    call.requireFullControl("nest static large objects", target.bucket.owner);
}

async function resolveSegments(
  call: SwiftCall,
  target: ObjectRef,
  requested: readonly RequestedSegment[],
): Promise<Segment[]> {
  const problems: string[] = [];
  const segments = await call.mapBatched(requested, async (segment, index) => {
    if ("data" in segment) return [segment];
    try {
      return [await resolveSegment(call, target, segment, index === requested.length - 1)];
    } catch (cause) {
      const { status, message, isClientError } = toSwiftError(cause);
      if (!isClientError) throw cause;
      const problem = status === 400 ? message : formatStatus(status);
      problems.push(`${segment.path}, ${problem}`);
      return [];
    }
  });
  if (problems.length > 0) throw new SwiftError(400, `Errors:\n${problems.join("\n")}`);
  return segments.flat();
}

function parseManifest(bytes: Uint8Array): RequestedSegment[] {
  if (hasTooManyValues(bytes)) throw tooManySegments();
  let json: unknown;
  try {
    json = JSON.parse(decodeUtf8Lossy(bytes));
  } catch (error) {
    throw invalid(`Manifest must be valid JSON: ${(error as Error).message}`);
  }
  if (!Array.isArray(json)) throw new SwiftError(400, "Manifest must be a list.");
  if (json.length > 2 * MAX_MANIFEST_SEGMENTS) throw tooManySegments();
  const segments = json.map((segment: unknown, index) => {
    if (isSegment(segment)) return segment;
    const message = `Index ${index}: a segment must have either "data" in base64, or "path" and optionally "etag", "size_bytes" and "range".`;
    throw new SwiftError(400, message);
  });
  const objectCount = segments.filter((segment) => "path" in segment).length;
  if (objectCount > MAX_MANIFEST_SEGMENTS) throw tooManySegments();
  if (objectCount === 0) throw new SwiftError(400, "Manifest must name at least one object.");
  return segments;
}

function invalid(problem: string): SwiftError {
  return new SwiftError(400, problem);
}

function tooManySegments(): SwiftError {
  return new SwiftError(413, `A manifest can have at most ${MAX_MANIFEST_SEGMENTS} segments.`);
}

function isSegment(segment: unknown): segment is RequestedSegment {
  if (typeof segment !== "object" || segment === null) return false;
  const { data, ...fields } = segment as Record<string, unknown>;
  if (typeof data === "string") return isSegmentData(data) && Object.keys(fields).length === 0;
  const { path, etag, size_bytes: size, range, ...unknown } = fields;
  return (
    data === undefined &&
    typeof path === "string" &&
    path === toWellFormed(path) &&
    typeof (etag ?? "") === "string" &&
    typeof (range ?? "") === "string" &&
    ["number", "string"].includes(typeof (size ?? 0)) &&
    Object.keys(unknown).length === 0
  );
}

async function resolveSegment(
  call: SwiftCall,
  target: ObjectRef,
  requested: RequestedObject,
  isLast: boolean,
): Promise<Segment> {
  const { container, key } = parsePath(requested.path);
  if (key === "") throw invalid("Path must be of the form /container/object");
  if (container === target.bucket.name && key === target.key) {
    throw invalid("Manifest must not include itself");
  }
  const { version } = await findSegment(call, target.bucket.owner, requested.path);
  const { size, etag } = describeVersion(version);
  if (unquoteEtag(requested.etag ?? etag) !== etag) throw invalid("Etag Mismatch");
  if (Number(requested.size_bytes ?? size) !== size) throw invalid("Size Mismatch");
  if (size === 0 && !isLast) throw invalid("Too small; each segment must be at least 1 byte.");
  const range = requested.range ? readRange(`bytes=${requested.range}`, size) : undefined;
  if (requested.range && range === undefined) throw invalid("Invalid range");
  const isPartial = range !== undefined && range.last + 1 - range.first < size;
  return {
    name: `/${container}/${key}`,
    hash: etag,
    bytes: size,
    range: isPartial ? `${range.first}-${range.last}` : undefined,
    sub_slo: version.extras?.largeObject && true,
    content_type: version.extras?.contentType,
    last_modified: formatListingTime(version.modifiedAtMs),
  };
}

/** Converts a stored manifest to the format of a PUT, for `format=raw`. */
export function toRequestFormat(segments: readonly Segment[]): RequestedSegment[] {
  return segments.map((segment) => {
    if ("data" in segment) return segment;
    const { name: path, hash: etag, bytes, range } = segment;
    return { path, etag, size_bytes: bytes, range };
  });
}
