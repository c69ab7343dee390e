/** Deletes many objects with DeleteObjects, and empties buckets. */
import { hash } from "node:crypto";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { formatQuantity, sanitize } from "../../cluster/base/format.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { formatHint, ignoreStatus, isLockError, S3ClientError } from "./client-error.ts";
import { listUploads, listVersions, type ObjectVersion } from "./listing.ts";
import { formatS3Url } from "./protocol/uri.ts";
import { childrenNamed } from "./protocol/xml-reader.ts";
import { encodeXml, escapeXml, fieldsXml, type XmlNode } from "./protocol/xml-writer.ts";
import { type Headers, type S3Client, type S3Request, textOf } from "./s3-client.ts";

/** Keeps a request below the XML size limit even if every character of its keys is escaped. */
const MAX_BATCH_KEYS = 500;
const CONCURRENCY = 2;

export const BYPASS_HEADERS = { "x-amz-bypass-governance-retention": "true" };
/**
 * A Kelp gateway returns a bucket's ID in this header of HeadBucket and ListObjects. It refuses a
 * request with the header if the bucket has been deleted since, even if it was then restored.
 */
export const BUCKET_ID_HEADER = "x-kelp-bucket-id";

export interface DeleteOptions {
  /** Sent with every deletion. */
  readonly headers: Headers;
  /** Runs before each abort and each batch, and can throw to stop the deletion. */
  check?(): void;
  onDeleted(count: number): void;
  /** If given, it receives the refusals, which are then not errors. */
  onRefused?(refusal: Refusal): void;
}

type Pages<T> = AsyncIterable<readonly T[]> | Iterable<readonly T[]>;

interface Refusal extends ObjectVersion {
  readonly code: string;
  readonly message: string;
}

/** Skips locked versions and reports them at the end. Any other failure stops the deletion. */
export async function deleteObjects(
  client: S3Client,
  bucket: string,
  pages: Pages<ObjectVersion>,
  { headers, check, onDeleted, onRefused }: DeleteOptions,
): Promise<void> {
  let lockedCount = 0;
  let firstLocked: ObjectVersion | undefined;
  await forEachConcurrently(toBatches(pages), new Semaphore(CONCURRENCY), async (batch) => {
    check?.();
    const refusals = await deleteBatch(client, { bucket, headers }, batch.filter(fitsInXml));
    for (const object of batch.filter((each) => !fitsInXml(each))) {
      refusals.push(...(await deleteOne(client, { bucket, headers }, object)));
    }
    onDeleted(batch.length - refusals.length);
    if (onRefused) return refusals.forEach(onRefused);
    const failure = refusals.find(({ code, message }) => !isLockError(code, message));
    if (failure !== undefined) {
      const { key, code, message } = failure;
      const problem = `cannot delete ${formatS3Url({ bucket, key })}: ${message} (${code})`;
      throw new OperationError("FAILED", sanitize(problem));
    }
    lockedCount += refusals.length;
    firstLocked ??= refusals[0];
  });
  if (firstLocked === undefined) return;
  const { key, versionId } = firstLocked;
  const example = sanitize(`${formatS3Url({ bucket, key })} (version ${versionId})`);
  const problem = `object lock protects ${formatQuantity(lockedCount, "version")}, including ${example}`;
  throw new OperationError("FAILED", problem + formatHint(client.hints, "ObjectLocked"));
}

/** The XML writer replaces control characters with U+FFFD, which would name a different key. */
function fitsInXml({ key }: ObjectVersion): boolean {
  return !escapeXml(key).includes("\ufffd");
}

/** Stays one page behind the listing, so that a version marker still exists when it is used. */
async function* toBatches<T>(pages: Pages<T>): AsyncGenerator<readonly T[]> {
  function* split(page: readonly T[]) {
    for (let at = 0; at < page.length; at += MAX_BATCH_KEYS) {
      yield page.slice(at, at + MAX_BATCH_KEYS);
    }
  }
  let previous: readonly T[] = [];
  for await (const page of pages) {
    yield* split(previous);
    previous = page;
  }
  yield* split(previous);
}

interface BucketRequest {
  readonly bucket: string;
  readonly headers: Headers;
}

async function deleteOne(
  client: S3Client,
  request: BucketRequest,
  object: ObjectVersion,
): Promise<Refusal[]> {
  const { key, versionId } = object;
  try {
    await client.send({ method: "DELETE", ...request, key, query: versionId ? { versionId } : {} });
    return [];
  } catch (error) {
    if (!(error instanceof S3ClientError && error.isLocked)) throw error;
    return [{ ...object, code: error.s3Code, message: error.message }];
  }
}

async function deleteBatch(
  client: S3Client,
  { bucket, headers: common }: BucketRequest,
  objects: readonly ObjectVersion[],
): Promise<Refusal[]> {
  if (objects.length === 0) return [];
  const nodes = objects.map(
    ({ key, versionId }): XmlNode => ["Object", fieldsXml({ Key: key, VersionId: versionId })],
  );
  const body = encodeXml(["Delete", [...nodes, ["Quiet", "true"]]]);
  const headers = { ...common, "content-md5": hash("md5", body, "base64") };
  return await client.sendForXml(
    { method: "POST", bucket, query: { delete: "" }, headers, body: [body] },
    "DeleteResult",
    (root) =>
      childrenNamed(root, "Error").map((error) => ({
        key: textOf(error, "Key"),
        versionId: textOf(error, "VersionId"),
        code: textOf(error, "Code"),
        message: textOf(error, "Message"),
      })),
  );
}

/**
 * Returns headers that bind requests to the bucket that has this name now, if the server can.
 * `prefix` is the folder in which the caller will delete, which may be all that it can list.
 */
export async function pinBucket(client: S3Client, bucket: string, prefix = ""): Promise<Headers> {
  const query = { "list-type": "2", prefix, "max-keys": "1", "encoding-type": "url" };
  return (
    (await requestPin(client, { method: "HEAD", bucket })) ??
    (await requestPin(client, { method: "GET", bucket, query })) ??
    {}
  );
}

/** Returns undefined if the request is denied. */
async function requestPin(client: S3Client, request: S3Request): Promise<Headers | undefined> {
  try {
    const id = (await client.send(request)).headers[BUCKET_ID_HEADER];
    return typeof id === "string" ? { [BUCKET_ID_HEADER]: id } : {};
  } catch (error) {
    const status = error instanceof S3ClientError && error.status;
    if (status === 403) return undefined;
    if (status === 400) return {};
    // No bucket that is created later has this ID.
    if (status === 404) return { [BUCKET_ID_HEADER]: "missing" };
    throw error;
  }
}

/**
 * Aborts all multipart uploads, and deletes all versions and delete markers. Without
 * BUCKET_ID_HEADER in the options, it would continue in a new bucket with the same name.
 */
export async function emptyBucket(
  client: S3Client,
  bucket: string,
  options: DeleteOptions,
): Promise<void> {
  const abort = { method: "DELETE", bucket, headers: options.headers } as const;
  for await (const uploads of listUploads(client, bucket)) {
    await forEachConcurrently(uploads, new Semaphore(CONCURRENCY), async ({ key, uploadId }) => {
      options.check?.();
      await ignoreStatus(client.send({ ...abort, key, query: { uploadId } }), 404);
    });
  }
  await deleteObjects(client, bucket, listVersions(client, bucket), options);
}
