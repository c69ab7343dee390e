/**
 * Uploads one file. A large file becomes a multipart upload whose parts are slices of the file,
 * which the browser streams from disk.
 */
import { Semaphore } from "../../../cluster/base/waiters.ts";
import { type Bucket, send, sendForXml, withRetries } from "./s3.ts";
import { element, textOf } from "./xml.ts";

/** Limit for all files together. Browsers allow six connections per server; the page needs three. */
export const MAX_CONCURRENT_PUTS = 3;
const PART_BYTES = 16 << 20;
const MAX_PARTS = 10_000;

export interface UploadSource {
  readonly key: string;
  readonly file: Blob;
}

interface Job extends UploadSource {
  readonly bucket: Bucket;
  readonly signal: AbortSignal;
  /** Reports progress. The count is negative when the bytes of a failed request are subtracted. */
  readonly onSent: (byteCount: number) => void;
}

const putSlots = new Semaphore(MAX_CONCURRENT_PUTS);

async function withPutSlot<T>(action: () => Promise<T>): Promise<T> {
  await putSlots.acquire();
  return await action().finally(() => putSlots.release());
}

export async function uploadFile(job: Job): Promise<void> {
  const { bucket, key, file, signal } = job;
  if (file.size <= PART_BYTES) return void (await put(job, file, {}));
  const headers = file.type === "" ? undefined : { "content-type": file.type };
  // This request is not aborted, because an upload with an unknown ID could not be cleaned up.
  const create = () => sendForXml(bucket, { method: "POST", key, query: { uploads: "" }, headers });
  const query = { uploadId: textOf(await withRetries(create, signal), "UploadId") };
  try {
    const body = element("CompleteMultipartUpload", await putParts(job, query));
    signal.throwIfAborted();
    await withRetries(() => send(bucket, { method: "POST", key, query, body }), signal);
  } catch (error) {
    // The original error matters more. A lifecycle rule can remove the parts if this fails too.
    await send(bucket, { method: "DELETE", key, query }).catch(() => undefined);
    throw error;
  }
}

/** Returns the Part elements for CompleteMultipartUpload. The first failure stops all parts. */
async function putParts(job: Job, query: { uploadId: string }): Promise<string[]> {
  const { file } = job;
  const partBytes = PART_BYTES * Math.ceil(file.size / (PART_BYTES * MAX_PARTS));
  const failure = new AbortController();
  const signal = AbortSignal.any([job.signal, failure.signal]);
  const parts: string[] = [];
  let startedCount = 0;
  const work = async (): Promise<void> => {
    while (startedCount * partBytes < file.size) {
      const index = startedCount++;
      const partNumber = `${index + 1}`;
      const slice = file.slice(index * partBytes, (index + 1) * partBytes);
      const etag = await put({ ...job, signal }, slice, { ...query, partNumber });
      parts[index] = element("Part", [element("PartNumber", partNumber), element("ETag", etag)]);
    }
  };
  const startWorker = () => work().catch((error: unknown) => failure.abort(error));
  await Promise.all(Array.from({ length: MAX_CONCURRENT_PUTS }, startWorker));
  signal.throwIfAborted();
  return parts;
}

/** Returns the ETag. */
async function put(job: Job, body: Blob, query: Record<string, string>): Promise<string> {
  const { bucket, key, signal, onSent } = job;
  let reportedBytes = 0;
  const onProgress = (sentBytes: number): void => {
    onSent(sentBytes - reportedBytes);
    reportedBytes = sentBytes;
  };
  const attempt = async () => {
    signal.throwIfAborted();
    try {
      return await send(bucket, { method: "PUT", key, query, body, signal, onProgress });
    } catch (error) {
      onProgress(0);
      await checkReadable(body);
      throw error;
    }
  };
  const response = await withRetries(() => withPutSlot(attempt), signal);
  onProgress(body.size);
  return response.getResponseHeader("etag") ?? "";
}

/** The browser reports a file that has changed on disk as a network error. */
async function checkReadable(file: Blob): Promise<void> {
  try {
    await file.slice(0, 1).arrayBuffer();
  } catch (cause) {
    throw new Error("The file has changed or cannot be read. Select it again.", { cause });
  }
}
