/** GET and HEAD of an object, with conditions and ranges. */
import { createHash } from "node:crypto";
import { buffer } from "node:stream/consumers";
import { formatVersionId } from "../../client/class/bucket-index/version-id.ts";
import { STATIC_MANIFEST } from "../../client/s3/protocol/object-headers.ts";
import { S3Error } from "../../client/s3/protocol/s3-error.ts";
import { formatHttpDate } from "../../client/s3/protocol/timestamp.ts";
import { encodeUri } from "../../client/s3/protocol/uri.ts";
import type { ByteRange } from "../../client/striping.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import { randomUuid } from "../../cluster/runtime/machine.ts";
import type { Headers, S3Response } from "../s3/handlers/call.ts";
import {
  contentRange,
  evaluateConditions,
  type HttpRange,
  matchesIfRange,
  quoteEtag,
  readRange,
} from "../s3/protocol/conditions.ts";
import type { SwiftCall } from "./call.ts";
import {
  appearsStatic,
  type Content,
  isLargeObject,
  openContent,
  readManifest,
  storedContent,
  wantsManifest,
} from "./large-objects.ts";
import { formatTimestamp } from "./listing.ts";
import { toRequestFormat } from "./manifest.ts";
import { DEFAULT_CONTENT_TYPE, toResponseHeaders } from "./object-headers.ts";
import { type FoundObject, findObject } from "./objects.ts";
import { findPart, type Part, requirePartRange } from "./parts.ts";
import { SwiftError } from "./swift-error.ts";
import { adaptTempUrlHeaders } from "./temp-url.ts";

const MAX_RANGES = 50;
const NO_BYTES: ByteRange = { offset: 0, length: 0 };
const ERROR_HEADERS = new Set([
  "accept-ranges",
  "etag",
  "last-modified",
  "x-object-version-id",
  "x-parts-count",
  STATIC_MANIFEST,
]);

interface PreparedRead {
  readonly status: number;
  readonly headers: Record<string, string>;
  /** The range of `content` to send, unless there is a `body`. */
  readonly range: ByteRange;
  readonly body?: AsyncIterable<Uint8Array>;
}

export async function getObject(call: SwiftCall): Promise<S3Response> {
  const { selection, body } = await call.gateway.objects.read(call.ticket, async () => {
    const object = await findTarget(call);
    const isPlain = !isLargeObject(object) && !call.route.query.has("multipart-manifest");
    const content = isPlain ? storedContent(call, object) : await selectContent(call, object);
    const prepared = prepareRead(call, object, content, await findPart(call, object));
    // A plain object is read with this lookup. Manifests and multiple ranges look it up again.
    const composed = prepared.body ?? (isPlain ? undefined : content.read(prepared.range));
    const range = composed ? NO_BYTES : prepared.range;
    return { prepared, composed, range, bucket: object.bucket, ...object.content };
  });
  const { prepared, composed } = selection;
  // Drain the unused empty body, so that the read tracker releases the object.
  if (composed !== undefined && !(body instanceof Uint8Array)) await buffer(body);
  return { status: prepared.status, headers: prepared.headers, body: composed ?? body };
}

export async function headObject(call: SwiftCall): Promise<S3Response> {
  const object = await findTarget(call);
  const content = await selectContent(call, object);
  const { status, headers } = prepareRead(call, object, content, await findPart(call, object));
  return { status, headers };
}

async function findTarget(call: SwiftCall): Promise<FoundObject> {
  const { key, query } = call.route;
  const versionId = query.get("version-id");
  return await findObject(call, { bucket: await call.container(), key, versionId });
}

async function selectContent(call: SwiftCall, object: FoundObject): Promise<Content> {
  if (!wantsManifest(call)) return await openContent(call, object);
  if (!appearsStatic(object)) return storedContent(call, object);
  const segments = await readManifest(call, object);
  const isRaw = call.route.query.get("format") === "raw";
  const json = utf8(JSON.stringify(isRaw ? toRequestFormat(segments) : segments));
  return {
    size: json.byteLength,
    etag: createHash("md5").update(json).digest("hex"),
    async *read({ offset, length }) {
      yield json.subarray(offset, offset + length);
    },
  };
}

function prepareRead(
  call: SwiftCall,
  object: FoundObject,
  content: Content,
  part: Part | undefined,
): PreparedRead {
  const { size, etag } = content;
  const headers = objectHeaders(call, object, etag);
  // Unlike S3, Swift honors an If-Modified-Since in the future.
  const validators = { etag, modifiedAtMs: lastModifiedMs(object), nowMs: Infinity };
  // It also evaluates If-Unmodified-Since if the request has If-Match.
  const unmodified = { "if-unmodified-since": call.headers["if-unmodified-since"] };
  const failure =
    evaluateConditions(unmodified, "", validators) ??
    evaluateConditions(call.headers, "", validators);
  if (failure === "changed") {
    const options = { headers: errorHeaders(headers) };
    throw new SwiftError(412, "The object does not meet the condition.", options);
  }
  if (failure === "unchanged") throw new SwiftError(304, "Not Modified", { headers });
  const { range: rangeHeader, "if-range": ifRange } = call.headers;
  const isRanged =
    rangeHeader !== undefined &&
    call.request.method === "GET" &&
    (ifRange === etag || matchesIfRange(call.headers, validators));
  const ranges = isRanged ? readRanges(rangeHeader, size, headers) : [];
  if (part !== undefined) {
    headers["x-parts-count"] = String(part.partCount);
    ranges.push(requirePartRange(part, unsatisfiableHeaders(headers, size)));
  }
  if (ranges.length > 1)
    return prepareMultipart(headers, content, ranges, randomUuid(call.gateway));
  const [range] = ranges;
  const bytes = toByteRange(range ?? { first: 0, last: size - 1 });
  headers["content-length"] = String(bytes.length);
  if (range !== undefined) headers["content-range"] = contentRange(range, size);
  return { status: range === undefined ? 200 : 206, headers, range: bytes };
}

function lastModifiedMs({ version, content }: FoundObject): number {
  return content.metadata.updatedAtMs ?? version.modifiedAtMs;
}

function objectHeaders(call: SwiftCall, object: FoundObject, etag: string): Record<string, string> {
  const { bucket, version, content } = object;
  const { extras } = version;
  const modifiedAtMs = lastModifiedMs(object);
  const headers = toResponseHeaders(content.metadata.headers);
  const [isStatic, isManifest] = [appearsStatic(object), wantsManifest(call)];
  if (isStatic) headers[STATIC_MANIFEST] = "True";
  if (extras?.largeObject && !isManifest) headers["x-manifest-etag"] = version.summary.etag;
  // A raw manifest keeps the object's type, so that a client can upload it again unchanged.
  if (isStatic && isManifest && call.route.query.get("format") !== "raw") {
    headers["content-type"] = "application/json; charset=utf-8";
  }
  if (extras?.expiresAtMs !== undefined) {
    headers["x-delete-at"] = String(Math.floor(extras.expiresAtMs / 1_000));
  }
  if (bucket.versioning !== "off") headers["x-object-version-id"] = formatVersionId(version);
  if (!version.isNull && object.versionId === undefined) {
    headers["content-location"] =
      `${encodeUri(call.route.path)}?version-id=${formatVersionId(version)}`;
  }
  // Swift quotes only the ETags that are not the MD5 of the body.
  const isQuoted = !isManifest && (isStatic || isLargeObject(object));
  Object.assign(headers, { etag: isQuoted ? quoteEtag(etag) : etag });
  headers["last-modified"] = formatHttpDate(modifiedAtMs);
  headers["x-timestamp"] = formatTimestamp(modifiedAtMs);
  headers["accept-ranges"] = "bytes";
  if (call.principal.type === "signature") adaptTempUrlHeaders(call.route, headers);
  return headers;
}

/** Selects the object's headers that a 412 or 416 response also has. */
function errorHeaders(headers: Headers): Headers {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => ERROR_HEADERS.has(name)));
}

function unsatisfiableHeaders(headers: Headers, size: number): Headers {
  return { ...errorHeaders(headers), "content-range": `bytes */${size}` };
}

/** Returns the satisfiable ranges, or none if the header is malformed and must be ignored. */
function readRanges(text: string, size: number, headers: Headers): HttpRange[] {
  const header = text.replaceAll(" ", "").toLowerCase();
  const specs = header.startsWith("bytes=") ? header.slice("bytes=".length).split(",") : [];
  const unsatisfiable = (message: string) =>
    new SwiftError(416, message, { headers: unsatisfiableHeaders(headers, size) });
  if (specs.length > MAX_RANGES) throw unsatisfiable(`Request at most ${MAX_RANGES} ranges.`);
  const ranges: HttpRange[] = [];
  for (const spec of specs) {
    try {
      const range = readRange(`bytes=${spec.trim()}`, size);
      if (range === undefined) return [];
      ranges.push(range);
    } catch (error) {
      if (!(error instanceof S3Error)) throw error;
    }
  }
  if (specs.length > 0 && ranges.length === 0) throw unsatisfiable(`The object has ${size} bytes.`);
  const total = ranges.reduce((sum, range) => sum + toByteRange(range).length, 0);
  if (total > 2 * size) throw unsatisfiable("The ranges overlap too much.");
  return ranges;
}

export function toByteRange({ first, last }: HttpRange): ByteRange {
  return { offset: first, length: last + 1 - first };
}

function prepareMultipart(
  headers: Record<string, string>,
  content: Content,
  ranges: readonly HttpRange[],
  boundary: string,
): PreparedRead {
  const { "content-type": type = DEFAULT_CONTENT_TYPE } = headers;
  const parts = ranges.map((range, index) => {
    const fields = `Content-Type: ${type}\r\nContent-Range: ${contentRange(range, content.size)}`;
    const head = `${index === 0 ? "" : "\r\n"}--${boundary}\r\n${fields}\r\n\r\n`;
    return { head: Buffer.from(head, "latin1"), range: toByteRange(range) };
  });
  const tail = utf8(`\r\n--${boundary}--`);
  const size = parts.reduce(
    (sum, { head, range }) => sum + head.length + range.length,
    tail.length,
  );
  headers["content-type"] = `multipart/byteranges;boundary=${boundary}`;
  headers["content-length"] = String(size);
  async function* body(): AsyncGenerator<Uint8Array> {
    for (const { head, range } of parts) {
      yield head;
      yield* content.read(range);
    }
    yield tail;
  }
  return { status: 206, headers, range: NO_BYTES, body: body() };
}
