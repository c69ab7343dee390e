/** S3 requests from the browser. The admin API signs and relays them, so the page holds no key. */
import type { BucketChange, PresignRequest } from "../../../admin/view/schemas.ts";
import { RequestError, request, session } from "../../client/api.ts";
import { parseXml, textOf } from "./xml.ts";

const BUCKET_ID_HEADER = "x-kelp-bucket-id";
const IDLE_TIMEOUT_MS = 120_000;
const RETRY_DELAYS_MS = [500, 1_000, 2_000, 4_000, 8_000, 16_000];
const TRANSIENT_CODES = [
  "SlowDown",
  "ServiceUnavailable",
  "InternalError",
  "RequestTimeout",
  "NoGateway",
  "Unreachable",
];

/** Replacements for S3's messages that do not tell the user what to do. */
const MESSAGES: Readonly<Record<string, string>> = {
  AccessDenied: "Access denied. The bucket belongs to another user, or its policy forbids this.",
  BucketNotEmpty: "The bucket still holds objects or old versions. Delete them first.",
  NoSuchKey: "This object does not exist. It may have been deleted.",
  SlowDown: "The cluster is overloaded, or the OSDs that hold this data are down. Try again.",
  Unreachable: "The monitor is not responding.",
};

export const CUSTOMER_KEY_MESSAGE =
  "This object is encrypted with a customer key (SSE-C). Read it with an S3 client that has the key.";

const NO_SETTING_CODES = [
  "NoSuchBucketPolicy",
  "NoSuchLifecycleConfiguration",
  "NoSuchWebsiteConfiguration",
  "ObjectLockConfigurationNotFoundError",
  "ServerSideEncryptionConfigurationNotFoundError",
];

/** Sent as a query parameter, because presigned requests carry x-amz headers in the query. */
export const BYPASS_GOVERNANCE = { "x-amz-bypass-governance-retention": "true" };

/** Error codes for network errors and HEAD, which have no body. A delete marker returns 405. */
const CODES_BY_STATUS: Readonly<Record<number, string>> = {
  0: "Unreachable",
  400: "BadRequest",
  403: "AccessDenied",
  404: "NoSuchKey",
  405: "NoSuchKey",
  503: "SlowDown",
};

/** The user whose keys sign the requests. */
export interface Owner {
  readonly id: string;
  readonly tenant: string;
}

export interface Bucket {
  readonly owner: Owner;
  /** `TENANT:NAME` if the bucket is not in the tenant of `owner`. */
  readonly name: string;
  /** Set if `owner` does not own the bucket: what its grants allow in the current folder. */
  readonly granted?: "read" | "write" | "replicate" | "none" | undefined;
  /** If set, requests fail once the bucket has been deleted, even if its name is in use again. */
  readonly pinnedId?: string | undefined;
}

type Target = Omit<PresignRequest, "user" | "bucket">;

interface Transfer {
  readonly headers?: Readonly<Record<string, string>> | undefined;
  readonly body?: Blob | string;
  readonly signal?: AbortSignal;
  readonly onProgress?: (sentBytes: number) => void;
}

/** Returns undefined if the owner is the user who is signed in. */
export function actingUser({ id }: Owner): string | undefined {
  return id === session.value?.user?.id ? undefined : id;
}

export async function presign(bucket: Bucket, target: Target) {
  const body = { ...target, user: bucket.owner.id, bucket: bucket.name };
  return (await request("POST /s3/presigned-urls", body)).url;
}

/** Throws RequestError, or the signal's reason. */
export async function send(
  bucket: Bucket,
  { headers, body, signal, onProgress, ...target }: Target & Transfer,
): Promise<XMLHttpRequest> {
  const url = await presign(bucket, target);
  signal?.throwIfAborted();
  // Unlike fetch, XMLHttpRequest reports the progress of an upload.
  const xhr = new XMLHttpRequest();
  const abort = () => xhr.abort();
  let timer: number | undefined;
  const restartTimer = (): void => {
    clearTimeout(timer);
    timer = window.setTimeout(abort, IDLE_TIMEOUT_MS);
  };
  xhr.open(target.method, url);
  for (const [name, value] of Object.entries(headers ?? {})) xhr.setRequestHeader(name, value);
  if (bucket.pinnedId) xhr.setRequestHeader(BUCKET_ID_HEADER, bucket.pinnedId);
  if (onProgress !== undefined) {
    xhr.upload.addEventListener("progress", ({ loaded }) => {
      restartTimer();
      onProgress(loaded);
    });
  }
  signal?.addEventListener("abort", abort);
  restartTimer();
  await new Promise((resolve) => {
    xhr.addEventListener("loadend", resolve);
    xhr.send(body);
  });
  clearTimeout(timer);
  signal?.removeEventListener("abort", abort);
  // A request that has succeeded counts, even if it was cancelled at the last moment.
  if (xhr.status >= 200 && xhr.status < 300) return xhr;
  signal?.throwIfAborted();
  throw responseError(xhr.status, xhr.responseText);
}

export async function sendForXml(...args: Parameters<typeof send>): Promise<Element> {
  return parseXml((await send(...args)).responseText);
}

/**
 * Binds requests to the bucket that has this name now, if the gateway reveals its ID. `prefix` is
 * where the caller will delete, which may be all that it can list.
 */
export async function pinBucket(
  bucket: Bucket,
  prefix: string,
  signal: AbortSignal,
): Promise<Bucket> {
  if (bucket.pinnedId !== undefined) return bucket;
  const query = { "list-type": "2", prefix, "max-keys": "1", "encoding-type": "url" };
  const targets: Target[] = [{ method: "HEAD" }, { method: "GET", query }];
  for (const target of targets) {
    try {
      const response = await withRetries(() => send(bucket, { ...target, signal }), signal);
      return { ...bucket, pinnedId: response.getResponseHeader(BUCKET_ID_HEADER) ?? undefined };
    } catch (error) {
      // A user with a grant for one folder may list that folder, but may not send HeadBucket.
      if (hasCode(error, "AccessDenied")) continue;
      if (!hasCode(error, "NoSuchKey")) throw error;
      throw new RequestError(
        { code: "NoSuchBucket", message: "This bucket no longer exists." },
        { cause: error },
      );
    }
  }
  return bucket;
}

function responseError(status: number, document: string): RequestError {
  if (document.startsWith('{"code"')) return new RequestError(JSON.parse(document));
  // Chromium reports an XML syntax error with inline styles, which violate the security policy.
  const root = parseXml(document.startsWith("<?xml") ? document : "<Error/>");
  const code = textOf(root, "Code") || (CODES_BY_STATUS[status] ?? "Unknown");
  const original = textOf(root, "Message");
  if (isLockError(code, original)) return new RequestError({ code, message: original });
  if (code === "InvalidRequest" && original.includes("customer key")) {
    return new RequestError({ code: "CustomerKey", message: CUSTOMER_KEY_MESSAGE });
  }
  const message = MESSAGES[code] ?? original;
  return new RequestError({ code, message: message || `The gateway returned status ${status}.` });
}

/** S3 has no error code for a locked version, so this matches the gateway's message. */
export function isLockError(code: string, message: string): boolean {
  return code === "AccessDenied" && message.includes("object lock");
}

export function hasCode(error: unknown, ...codes: readonly string[]): boolean {
  return error instanceof RequestError && codes.includes(error.code);
}

/** Repeats a request after transient errors, with exponential backoff. */
export async function withRetries<T>(attempt: () => Promise<T>, signal: AbortSignal): Promise<T> {
  for (const delayMs of RETRY_DELAYS_MS) {
    try {
      return await attempt();
    } catch (error) {
      if (!hasCode(error, ...TRANSIENT_CODES)) throw error;
    }
    await sleep(delayMs, signal);
  }
  return await attempt();
}

async function sleep(delayMs: number, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
  await new Promise<void>((resolve) => {
    const wake = (): void => {
      signal.removeEventListener("abort", wake);
      resolve();
    };
    signal.addEventListener("abort", wake);
    setTimeout(wake, delayMs);
  });
  signal.throwIfAborted();
}

/** Creates, configures or deletes a bucket. The admin API records that in the security log. */
export async function changeBucket(bucket: Bucket, change: Omit<BucketChange, "user" | "bucket">) {
  const body = {
    ...change,
    user: actingUser(bucket.owner),
    bucket: bucket.name,
    bucketId: bucket.pinnedId,
  };
  const { status, document } = await request("POST /s3/bucket-changes", body);
  if (status >= 300) throw responseError(status, document);
}

type Setting = NonNullable<BucketChange["setting"]>;

/** Returns undefined if the bucket does not have the setting. */
export async function readSetting(bucket: Bucket, setting: Setting): Promise<string | undefined> {
  try {
    return (await send(bucket, { method: "GET", query: { [setting]: "" } })).responseText;
  } catch (error) {
    if (hasCode(error, ...NO_SETTING_CODES)) return undefined;
    throw error;
  }
}

export async function readXmlSetting(bucket: Bucket, setting: Setting) {
  const document = await readSetting(bucket, setting);
  return document === undefined ? undefined : parseXml(document);
}

/** An undefined document removes the setting. */
export function writeSetting(bucket: Bucket, setting: Setting, document: string | undefined) {
  return changeBucket(bucket, {
    method: document === undefined ? "DELETE" : "PUT",
    setting,
    document,
  });
}
