/**
 * Uploads and server-side copies, in one request or as a multipart upload.
 *
 * Every upload carries a CRC32 of the whole object. The server verifies it before the object
 * becomes visible, and stores it for downloads to check.
 */

import { sizeOf } from "../../cluster/base/bytes.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { formatBytes } from "../../cluster/base/format.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import type { Semaphore } from "../../cluster/base/waiters.ts";
import { MAX_PARTS } from "../class/bucket-index/index-values.ts";
import { startHash } from "./checksums.ts";
import { formatHint, ignoreStatus } from "./client-error.ts";
import { selectStoredHeaders } from "./protocol/object-headers.ts";
import { encodeUri, formatS3Url, type S3Url } from "./protocol/uri.ts";
import { childrenNamed, requiredChild, requiredText } from "./protocol/xml-reader.ts";
import { encodeXml, fieldsXml, type XmlNode } from "./protocol/xml-writer.ts";
import { type Headers, type S3Client, textOf } from "./s3-client.ts";

const CRC32_HEADER = "x-amz-checksum-crc32";
const FULL_OBJECT = { "x-amz-checksum-type": "FULL_OBJECT" };
/** Copied parts need no client memory. This size keeps each request well within its timeout. */
const COPY_PART_BYTES = 64 << 20;

export interface TransferContext {
  readonly client: S3Client;
  /** Bounds the parts in flight, across all objects. */
  readonly slots: Semaphore;
  readonly partBytes: number;
  /** Selects the storage class and encryption of every new object. */
  readonly targetHeaders: Headers;
  onProgress(bytes: number): void;
  warn(message: string): void;
}

export interface UploadSource {
  readonly chunks: AsyncIterable<Uint8Array>;
  /** Undefined for a stream. */
  readonly size: number | undefined;
}

export async function uploadObject(
  context: TransferContext,
  source: UploadSource,
  target: S3Url,
  headers: Headers,
): Promise<void> {
  const { client, slots, onProgress } = context;
  const partBytes = fitPartSize(context.partBytes, source.size ?? 0);
  const put = async (body: readonly Uint8Array[], query: Headers, more: Headers) => {
    const crc32 = crc32Of(body);
    const request = { ...target, query, body, headers: { ...more, [CRC32_HEADER]: crc32 } };
    const { etag = "" } = (await client.send({ method: "PUT", ...request })).headers;
    onProgress(sizeOf(body));
    return { etag, crc32 };
  };
  const bodies = splitIntoParts(source.chunks, partBytes);
  let next = await bodies.next();
  if (next.done || sizeOf(next.value) < partBytes) {
    const all = { ...headers, ...context.targetHeaders };
    await forEachConcurrently([next.value ?? []], slots, (body) => put(body, {}, all));
    return;
  }
  const whole = startHash("CRC32");
  async function* parts(): AsyncGenerator<PartSender> {
    for (let count = 1; !next.done; count++, next = await bodies.next()) {
      if (count > MAX_PARTS) {
        const problem = `the input is larger than ${MAX_PARTS} parts of ${formatBytes(partBytes)}`;
        throw new OperationError("FAILED", problem + formatHint(client.hints, "TooManyParts"));
      }
      const body = next.value;
      for (const chunk of body) whole.update(chunk);
      yield (query) => put(body, query, {});
    }
  }
  const checksum = () => whole.digest().toString("base64");
  await runMultipartUpload(context, target, { headers, parts: parts(), checksum });
}

/** Copies an object within the server, with its metadata and tags. */
export async function copyObject(
  context: TransferContext,
  source: S3Url & { readonly size: number },
  target: S3Url,
): Promise<void> {
  const { client, slots, onProgress } = context;
  const query = source.query ? `?${new URLSearchParams(source.query)}` : "";
  const copySource = { "x-amz-copy-source": encodeUri(`${source.bucket}/${source.key}`) + query };
  if (source.size <= COPY_PART_BYTES) {
    await forEachConcurrently([{ ...copySource, ...context.targetHeaders }], slots, (headers) =>
      client.send({ method: "PUT", ...target, headers }),
    );
    onProgress(source.size);
    return;
  }
  const { size, etag, crc32, headers } = await readCopySource(client, source);
  const partBytes = fitPartSize(COPY_PART_BYTES, size);
  const parts = Array.from({ length: Math.ceil(size / partBytes) }, (_, index): PartSender => {
    const [start, end] = [index * partBytes, Math.min((index + 1) * partBytes, size)];
    const range = {
      ...copySource,
      "x-amz-copy-source-if-match": etag,
      "x-amz-copy-source-range": `bytes=${start}-${end - 1}`,
    };
    return async (query) => {
      const part = await client.sendForXml(
        { method: "PUT", ...target, query, headers: range },
        "CopyPartResult",
        (root) => ({ etag: requiredText(root, "ETag"), crc32: textOf(root, "ChecksumCRC32") }),
      );
      onProgress(end - start);
      return part;
    };
  });
  await runMultipartUpload(context, target, { headers, parts, checksum: () => crc32 });
}

/** Unlike CopyObject, a multipart copy does not inherit the source's metadata and tags. */
async function readCopySource(client: S3Client, source: S3Url) {
  const head = { ...source, headers: { "x-amz-checksum-mode": "ENABLED" } };
  const found = (await client.send({ method: "HEAD", ...head })).headers as Headers;
  const { etag = "", [CRC32_HEADER]: crc32, "x-amz-tagging-count": tagCount } = found;
  const tags =
    tagCount &&
    (await client.sendForXml(
      { method: "GET", ...source, query: { tagging: "", ...source.query } },
      "Tagging",
      (root) =>
        childrenNamed(requiredChild(root, "TagSet"), "Tag")
          .map((tag) => `${encodeUri(textOf(tag, "Key"))}=${encodeUri(textOf(tag, "Value"))}`)
          .join("&"),
    ));
  return {
    size: Number(found["content-length"]),
    etag,
    // A composite checksum depends on the part boundaries, which the copy does not keep.
    crc32: crc32?.includes("-") ? undefined : crc32,
    headers: { ...selectStoredHeaders(found), ...(tags && { "x-amz-tagging": tags }) },
  };
}

/** Sends one part. `query` has its upload ID and part number. */
type PartSender = (query: Headers) => Promise<{ readonly etag: string; readonly crc32: string }>;

interface MultipartUpload {
  readonly headers: Headers;
  readonly parts: AsyncIterable<PartSender> | Iterable<PartSender>;
  /** Returns the CRC32 of the whole object, if it is known. Called after the last part. */
  checksum(): string | undefined;
}

/** Aborts the upload if it fails or is interrupted. */
async function runMultipartUpload(
  { client, slots, targetHeaders, warn }: TransferContext,
  target: S3Url,
  { headers, parts, checksum }: MultipartUpload,
): Promise<void> {
  client.signal.throwIfAborted();
  const uploadId = await client.sendForXml(
    {
      method: "POST",
      ...target,
      query: { uploads: "" },
      headers: {
        ...headers,
        ...targetHeaders,
        ...FULL_OBJECT,
        "x-amz-checksum-algorithm": "CRC32",
      },
      // An upload can only be aborted once its ID is known.
      isNeededForCleanup: true,
    },
    "InitiateMultipartUploadResult",
    (root) => requiredText(root, "UploadId"),
  );
  const upload = { ...target, query: { uploadId } };
  try {
    const completed: XmlNode[] = [];
    let count = 0;
    await forEachConcurrently(parts, slots, async (send) => {
      const number = ++count;
      const { etag, crc32 } = await send({ uploadId, partNumber: String(number) });
      const fields = { PartNumber: number, ETag: etag, ChecksumCRC32: crc32 || undefined };
      completed[number - 1] = ["Part", fieldsXml(fields)];
    });
    const crc32 = checksum();
    await client.send({
      method: "POST",
      ...upload,
      headers: { ...FULL_OBJECT, ...(crc32 && { [CRC32_HEADER]: crc32 }) },
      body: [encodeXml(["CompleteMultipartUpload", completed])],
    });
  } catch (error) {
    const abort = client.send({ method: "DELETE", ...upload, isNeededForCleanup: true });
    await ignoreStatus(abort, 404).catch(() => {
      warn(`cannot abort the upload to ${formatS3Url(target)}; its parts remain on the server`);
    });
    throw error;
  }
}

function fitPartSize(preferredBytes: number, objectBytes: number): number {
  return Math.max(preferredBytes, Math.ceil(objectBytes / MAX_PARTS));
}

/** Every part except the last has exactly `partBytes` bytes. No part is empty. */
async function* splitIntoParts(
  chunks: AsyncIterable<Uint8Array>,
  partBytes: number,
): AsyncGenerator<readonly Uint8Array[], undefined> {
  let part: Uint8Array[] = [];
  let size = 0;
  for await (let chunk of chunks) {
    while (size + chunk.byteLength >= partBytes) {
      yield [...part, chunk.subarray(0, partBytes - size)];
      chunk = chunk.subarray(partBytes - size);
      [part, size] = [[], 0];
    }
    part.push(chunk);
    size += chunk.byteLength;
  }
  if (size > 0) yield part;
}

function crc32Of(chunks: readonly Uint8Array[]): string {
  const hash = startHash("CRC32");
  for (const chunk of chunks) hash.update(chunk);
  return hash.digest().toString("base64");
}
