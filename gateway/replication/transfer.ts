/** Sends the data of a version to an S3 server with bounded memory, whole or as a resumable upload. */
import { createHash } from "node:crypto";
import { MAX_PARTS } from "../../client/class/bucket-index/index-values.ts";
import { ignoreStatus, S3ClientError } from "../../client/s3/client-error.ts";
import { listParts } from "../../client/s3/listing.ts";
import { type Headers, type S3Client, type S3Request, textOf } from "../../client/s3/s3-client.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { hasMd5Form } from "../service/object-metadata.ts";
import type { Replication } from "../store/bucket-replication.ts";
import { LARGE_BYTES } from "./copy.ts";
import type { LocalVersion } from "./local-source.ts";
import {
  type ReadRange,
  UncopyableError,
  type VersionPart,
  type VersionTarget,
} from "./versions.ts";

/** A larger version is sent in parts, so that an interruption does not lose all progress. */
const MAX_WHOLE_BYTES = 256 << 20;
const PART_BYTES = 32 << 20;
/** The AWS CLI's part size. A streamed read holds as much. */
const MAX_BUFFERED_PART_BYTES = 8 << 20;
const MAX_CONCURRENT_PARTS = 3;
export const SSE_HEADER = "x-amz-server-side-encryption";

export interface TargetOptions {
  readonly client: S3Client;
  readonly replication: Replication;
  /** Each request with a streamed body holds one of these slots. */
  readonly transfers: Semaphore;
  /** Stores the ID of a new multipart upload, so that any gateway can resume it. */
  saveUpload(version: LocalVersion, uploadId: string): Promise<void>;
}

export interface ReplicaTarget extends VersionTarget<LocalVersion> {
  /** Whether the target puts a version in its place among those of its key, whenever it arrives. */
  readonly keepsOrder: boolean;
}

export type Body = NonNullable<S3Request["body"]>;
export type SentPart = VersionPart & { readonly etag: string };

export function needsParts({ parts, size }: LocalVersion): boolean {
  return parts !== undefined || size > MAX_WHOLE_BYTES;
}

export function storageHeaders(
  { storageClass, keyId }: Replication,
  version: LocalVersion,
): Headers {
  const encryption = keyId
    ? { [SSE_HEADER]: "aws:kms", [`${SSE_HEADER}-aws-kms-key-id`]: keyId }
    : { [SSE_HEADER]: "AES256" };
  return {
    ...(storageClass && { "x-amz-storage-class": storageClass }),
    ...(version.encryption && encryption),
  };
}

/** Calls `send` with the whole data and its MD5, which the server must verify. */
export async function sendWhole<T>(
  { transfers }: TargetOptions,
  { size, etag, encryption }: LocalVersion,
  read: ReadRange,
  send: (body: Body, md5: Buffer) => Promise<T>,
): Promise<T> {
  const open = () => read({ offset: 0, length: size });
  if (size <= LARGE_BYTES) {
    const chunks = await readAll(open());
    return await send(chunks, await md5Of(chunks));
  }
  try {
    if (encryption !== "SSE-KMS" && hasMd5Form(etag))
      return await transfers.run(() => send({ size, open }, Buffer.from(etag, "hex")));
  } catch (error) {
    // The ETag of an imported version may only look like an MD5.
    if (!(error instanceof S3ClientError && error.s3Code === "BadDigest")) throw error;
  }
  return await transfers.run(async () => send({ size, open }, await md5Of(open())));
}

/** Uploads the parts that the server lacks. The caller completes the upload. */
export async function sendParts(
  { client, replication: { bucket }, transfers, saveUpload }: TargetOptions,
  version: LocalVersion,
  read: ReadRange,
  headers: { readonly first: Headers; readonly all: Headers },
): Promise<{ uploadId: string; parts: readonly SentPart[] }> {
  const object = { bucket, key: version.key, headers: headers.all };
  let { uploadId = "" } = version.receipt;
  const stored = uploadId
    ? await ignoreStatus(listParts(client, object, uploadId), 400, 404)
    : undefined;
  if (stored === undefined) {
    const request = {
      ...object,
      query: { uploads: "" },
      headers: { ...headers.all, ...headers.first },
    };
    uploadId = await client.sendForXml(
      { method: "POST", ...request },
      "InitiateMultipartUploadResult",
      (root) => checkId(textOf(root, "UploadId")),
    );
    await saveUpload(version, uploadId);
  }
  const sendPart = async ({ number, size }: VersionPart, offset: number): Promise<string> => {
    const existing = stored?.get(number);
    if (existing?.size === size) return existing.etag;
    // The index has no MD5 of a part, so a part that is too large to buffer is read twice.
    const range = { offset, length: size };
    const chunks = size <= MAX_BUFFERED_PART_BYTES ? await readAll(read(range)) : undefined;
    async function* open() {
      yield* chunks ?? read(range);
    }
    const md5 = (await md5Of(open())).toString("base64");
    const response = await client.send({
      ...object,
      method: "PUT",
      query: { uploadId, partNumber: String(number) },
      headers: { "content-md5": md5, ...headers.all },
      body: { size, open },
    });
    return checkId(response.headers.etag).replaceAll('"', "");
  };
  const parts: SentPart[] = [];
  let end = 0;
  try {
    const slots = new Semaphore(MAX_CONCURRENT_PARTS);
    await forEachConcurrently(version.parts ?? divide(version.size), slots, async (part) => {
      const offset = end;
      end += part.size;
      parts.push({ etag: await transfers.run(() => sendPart(part, offset)), ...part });
    });
  } catch (error) {
    // An upload cannot resume after, for example, the target has enabled default encryption.
    const isRejected = error instanceof S3ClientError && error.s3Code === "InvalidRequest";
    if (isRejected || error instanceof UncopyableError)
      await client.send({ method: "DELETE", query: { uploadId }, ...object });
    throw error;
  }
  return { uploadId, parts: parts.sort((left, right) => left.number - right.number) };
}

/** Validates an ID from the server before it is stored. */
export function checkId(id: unknown): string {
  if (typeof id === "string" && /^[!-~]{1,1024}$/.test(id)) return id;
  throw new UncopyableError("the target's response lacks a valid version ID, upload ID or ETag");
}

export async function md5Of(chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>) {
  const md5 = createHash("md5");
  for await (const chunk of chunks) md5.update(chunk);
  return md5.digest();
}

async function readAll(body: AsyncIterable<Uint8Array>): Promise<Uint8Array[]> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of body) chunks.push(chunk);
  return chunks;
}

function divide(size: number): VersionPart[] {
  const partBytes = Math.max(PART_BYTES, Math.ceil(size / MAX_PARTS));
  return Array.from({ length: Math.ceil(size / partBytes) }, (_, index) => ({
    number: index + 1,
    size: Math.min(partBytes, size - index * partBytes),
  }));
}
