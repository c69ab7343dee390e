/** Deletes many objects with DeleteObjects, and empties buckets. */
import { hash } from "node:crypto";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { childrenNamed } from "../../gateway/s3/xml/xml-reader.ts";
import { encodeXml, escapeXml, fieldsXml, type XmlNode } from "../../gateway/s3/xml/xml-writer.ts";
import { CommandError, EXIT_CODE } from "../args/errors.ts";
import { sanitize } from "../output/table.ts";
import { ignoreStatus } from "./client-error.ts";
import { forEachConcurrently } from "./concurrency.ts";
import { listUploads, listVersions, type ObjectVersion } from "./listing.ts";
import { type S3Client, textOf } from "./s3-client.ts";
import { formatS3Url } from "./s3-url.ts";

/** Keeps a request below the XML size limit even if every character of its keys is escaped. */
const MAX_BATCH_KEYS = 500;
const CONCURRENCY = 2;

/** Stops at the first object that cannot be deleted. Reports progress through `onDeleted`. */
export async function deleteObjects(
  client: S3Client,
  bucket: string,
  pages: AsyncIterable<readonly ObjectVersion[]>,
  onDeleted: (count: number) => void,
): Promise<void> {
  await forEachConcurrently(toBatches(pages), new Semaphore(CONCURRENCY), async (batch) => {
    for (const { key, versionId } of batch.filter((object) => !fitsInXml(object))) {
      await client.send({ method: "DELETE", bucket, key, query: versionId ? { versionId } : {} });
      onDeleted(1);
    }
    const objects = batch.filter(fitsInXml);
    if (objects.length > 0) await deleteBatch(client, bucket, objects, onDeleted);
  });
}

/** The XML writer replaces control characters with U+FFFD, which would name a different key. */
function fitsInXml({ key }: ObjectVersion): boolean {
  return !escapeXml(key).includes("\ufffd");
}

/** Stays one page behind the listing, so that a version marker still exists when it is used. */
async function* toBatches<T>(pages: AsyncIterable<readonly T[]>): AsyncGenerator<readonly T[]> {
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

async function deleteBatch(
  client: S3Client,
  bucket: string,
  objects: readonly ObjectVersion[],
  onDeleted: (count: number) => void,
): Promise<void> {
  const nodes = objects.map(
    ({ key, versionId }): XmlNode => ["Object", fieldsXml({ Key: key, VersionId: versionId })],
  );
  const body = encodeXml(["Delete", [...nodes, ["Quiet", "true"]]]);
  const headers = { "content-md5": hash("md5", body, "base64") };
  const errors = await client.sendForXml(
    { method: "POST", bucket, query: { delete: "" }, headers, body: [body] },
    "DeleteResult",
    (root) =>
      childrenNamed(root, "Error").map((error) => {
        const url = formatS3Url({ bucket, key: textOf(error, "Key") });
        return sanitize(`${url}: ${textOf(error, "Message")} (${textOf(error, "Code")})`);
      }),
  );
  onDeleted(objects.length - errors.length);
  if (errors.length > 0) throw new CommandError(EXIT_CODE.failure, `cannot delete ${errors[0]}`);
}

/** Aborts all multipart uploads, and deletes all versions and delete markers. */
export async function emptyBucket(
  client: S3Client,
  bucket: string,
  onDeleted: (count: number) => void,
): Promise<void> {
  for await (const uploads of listUploads(client, bucket)) {
    await forEachConcurrently(uploads, new Semaphore(CONCURRENCY), ({ key, uploadId }) =>
      ignoreStatus(client.send({ method: "DELETE", bucket, key, query: { uploadId } }), 404),
    );
  }
  await deleteObjects(client, bucket, listVersions(client, bucket), onDeleted);
}
