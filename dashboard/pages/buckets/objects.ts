/** Lists, reads, restores and deletes objects. */
import { formatQuantity } from "../../../cluster/base/format.ts";
import { RequestError } from "../../client/api.ts";
import { printable } from "../../ui/key-name.tsx";
import { baseName } from "./names.tsx";
import {
  type Bucket,
  BYPASS_GOVERNANCE,
  hasCode,
  isLockError,
  pinBucket,
  presign,
  send,
  sendForXml,
  withRetries,
} from "./s3.ts";
import { canRepresent, element, textOf } from "./xml.ts";

const DELETE_BATCH_SIZE = 250;
const VERSION_PAGE_SIZE = 1_000;
const SSE_HEADER = "x-amz-server-side-encryption";
const KMS_KEY_HEADER = "x-amz-server-side-encryption-aws-kms-key-id";

/** An object, or one of its versions. */
export interface ObjectId {
  readonly key: string;
  readonly versionId?: string | undefined;
}

export interface Entry extends ObjectId {
  readonly kind: "folder" | "object" | "deleteMarker";
  readonly size: number;
  readonly modifiedMs: number;
  readonly isLatest: boolean;
  readonly etag: string;
  readonly storageClass: string;
}

/** The query parameters that select a page of a listing. */
export type Cursor = Readonly<Record<string, string>>;

export interface Listing {
  readonly entries: readonly Entry[];
  readonly next: Cursor | undefined;
}

interface ListOptions {
  readonly prefix: string;
  readonly delimiter?: "/";
  readonly withVersions: boolean;
  readonly limit: number;
  readonly cursor: Cursor | undefined;
}

/** Returns one page, folders first. Requests URL-encoded keys, since XML cannot hold every key. */
export async function listPage(bucket: Bucket, options: ListOptions): Promise<Listing> {
  const { prefix, delimiter = "", withVersions, limit, cursor } = options;
  const operation = withVersions ? { versions: "" } : { "list-type": "2" };
  const query = { prefix, delimiter, "max-keys": `${limit}`, "encoding-type": "url" };
  const root = await sendForXml(bucket, {
    method: "GET",
    query: { ...operation, ...query, ...cursor },
  });
  const read = (selector: string) => [...root.querySelectorAll(selector)].map(readEntry);
  const next: Cursor = withVersions
    ? {
        "key-marker": decodeURIComponent(textOf(root, "NextKeyMarker")),
        "version-id-marker": textOf(root, "NextVersionIdMarker"),
      }
    : { "continuation-token": textOf(root, "NextContinuationToken") };
  const entries = [...read("CommonPrefixes"), ...read("Contents, Version, DeleteMarker")];
  if (textOf(root, "IsTruncated") !== "true") return { entries, next: undefined };
  // A long run of delete markers can give an empty page.
  if (entries.length === 0) return await listPage(bucket, { ...options, cursor: next });
  return { entries, next };
}

function readEntry(item: Element): Entry {
  const isFolder = item.localName === "CommonPrefixes";
  return {
    kind: isFolder ? "folder" : item.localName === "DeleteMarker" ? "deleteMarker" : "object",
    key: decodeURIComponent(textOf(item, isFolder ? "Prefix" : "Key")),
    versionId: textOf(item, "VersionId") || undefined,
    size: Number(textOf(item, "Size")),
    modifiedMs: Date.parse(textOf(item, "LastModified")),
    isLatest: textOf(item, "IsLatest") !== "false",
    etag: textOf(item, "ETag").replaceAll('"', ""),
    storageClass: textOf(item, "StorageClass"),
  };
}

/** Returns one page of the versions of exactly this key, newest first. */
export async function listVersions(
  bucket: Bucket,
  key: string,
  page: Pick<ListOptions, "limit" | "cursor">,
): Promise<Listing> {
  const { entries, next } = await listPage(bucket, { prefix: key, withVersions: true, ...page });
  return {
    entries: entries.filter((entry) => entry.key === key),
    next: next?.["key-marker"] === key ? next : undefined,
  };
}

/** A GET request for an object. `overrides` replaces response headers, such as "content-type". */
export function readRequest({ key, versionId }: ObjectId, overrides: Record<string, string> = {}) {
  const parameters = Object.entries(overrides).map(([name, value]) => [`response-${name}`, value]);
  const query: Record<string, string> = Object.fromEntries(parameters);
  return { method: "GET", key, query: { ...query, ...(versionId && { versionId }) } } as const;
}

export interface Encryption {
  readonly mode: "" | "SSE-S3" | "SSE-KMS" | "SSE-C";
  /** Empty unless the mode is SSE-KMS. */
  readonly kmsKey: string;
}

export interface ObjectHead extends ObjectId {
  /** The ID of the version that was found, even if none was requested. */
  readonly foundVersionId: string | undefined;
  readonly storageClass: string;
  readonly encryption: Encryption;
  readonly size: number;
  readonly type: string;
  readonly etag: string;
  readonly modifiedMs: number;
}

export async function headObject(bucket: Bucket, object: ObjectId): Promise<ObjectHead> {
  const response = await send(bucket, { ...readRequest(object), method: "HEAD" }).catch(
    async (error: unknown) => {
      // A HEAD response has no error document, so get the reason from a GET.
      if (hasCode(error, "BadRequest")) await readFirstByte(bucket, object);
      throw error;
    },
  );
  const header = (name: string) => response.getResponseHeader(name) ?? "";
  const kmsKey = header(KMS_KEY_HEADER);
  return {
    ...object,
    foundVersionId: header("x-amz-version-id") || undefined,
    storageClass: header("x-amz-storage-class") || "STANDARD",
    encryption: { mode: kmsKey ? "SSE-KMS" : header(SSE_HEADER) ? "SSE-S3" : "", kmsKey },
    size: Number(header("content-length")),
    type: header("content-type"),
    etag: header("etag").replaceAll('"', ""),
    modifiedMs: Date.parse(header("last-modified")),
  };
}

function readFirstByte(bucket: Bucket, object: ObjectId) {
  const overrides = { "content-encoding": "identity" };
  return send(bucket, { ...readRequest(object, overrides), headers: { range: "bytes=0-0" } });
}

/** Like `headObject`, but describes an SSE-C object from a listing, which needs no key. */
export async function describeObject(bucket: Bucket, object: ObjectId): Promise<ObjectHead> {
  try {
    return await headObject(bucket, object);
  } catch (error) {
    if (!hasCode(error, "CustomerKey")) throw error;
    const { key, versionId } = object;
    const page = { limit: versionId ? VERSION_PAGE_SIZE : 1, cursor: undefined };
    const { entries } = await listVersions(bucket, key, page);
    const found = entries.find((entry) => (versionId ?? entry.versionId) === entry.versionId);
    if (found === undefined) throw error;
    const encryption = { mode: "SSE-C", kmsKey: "" } as const;
    return { ...found, versionId, foundVersionId: found.versionId, type: "", encryption };
  }
}

/** Checks that the object is readable, because the browser would navigate to an error document. */
export async function presignDownload(bucket: Bucket, object: ObjectId): Promise<string> {
  const { encryption, size } = await headObject(bucket, object);
  // HEAD succeeds even if the object's master key is disabled.
  if (encryption.mode !== "" && size > 0) await readFirstByte(bucket, object);
  const name = encodeURIComponent(baseName(object.key)).replaceAll(
    /['()*]/g,
    (found) => `%${found.charCodeAt(0).toString(16)}`,
  );
  const overrides = { "content-disposition": `attachment; filename*=UTF-8''${name}` };
  return await presign(bucket, readRequest(object, overrides));
}

/** Copies an old version, so that it becomes the current one and no version is lost. */
export async function restoreVersion(bucket: Bucket, version: ObjectId): Promise<void> {
  await copyOntoKey(bucket, await headObject(bucket, version));
}

/** Sends the storage class and the encryption, because a copy does not inherit them. */
export async function copyOntoKey(bucket: Bucket, source: ObjectHead): Promise<void> {
  const { key, versionId, storageClass, encryption } = source;
  const version = versionId === undefined ? "" : `?versionId=${versionId}`;
  const query = {
    "x-amz-copy-source": `${bucket.name}/${encodeURIComponent(key)}${version}`,
    "x-amz-storage-class": storageClass,
    ...(encryption.mode === "SSE-S3" && { [SSE_HEADER]: "AES256" }),
    ...(encryption.kmsKey && { [SSE_HEADER]: "aws:kms", [KMS_KEY_HEADER]: encryption.kmsKey }),
  };
  // Rewriting the current version must not undo a concurrent upload.
  const headers = versionId === undefined ? { "if-match": `"${source.etag}"` } : undefined;
  await send(bucket, { method: "PUT", key, query, headers });
}

export interface DeleteTarget extends ObjectId {
  readonly kind: Entry["kind"];
}

interface DeleteOptions {
  /** Whether to delete all versions of each key, instead of adding a delete marker. */
  readonly withVersions: boolean;
  readonly bypassesGovernance: boolean;
  readonly signal: AbortSignal;
  readonly onDeleted: (count: number) => void;
}

/** A version that object lock protects, with the gateway's explanation. */
interface LockedVersion {
  readonly key: string;
  readonly message: string;
}

/**
 * Deletes objects and the contents of folders, one page at a time. Skips locked versions and then
 * throws ObjectLocked. Any other failure stops the deletion.
 */
export async function deleteAll(
  unpinned: Bucket,
  targets: readonly DeleteTarget[],
  options: DeleteOptions,
): Promise<void> {
  const { withVersions, signal } = options;
  // A stalled deletion must not continue in a new bucket with the same name.
  const bucket = await pinBucket(unpinned, targets[0]?.key ?? "", signal);
  const needsListing = ({ kind }: DeleteTarget) => withVersions || kind === "folder";
  let lockedCount = 0;
  let firstLocked = undefined as LockedVersion | undefined;
  const remove = async (objects: readonly ObjectId[]): Promise<void> => {
    const locked = await deleteBatch(bucket, objects, options);
    lockedCount += locked.length;
    firstLocked ??= locked[0];
  };
  await remove(targets.filter((target) => !needsListing(target)));
  for (const { kind, key } of targets.filter(needsListing)) {
    let cursor: Cursor | undefined;
    do {
      const page = { limit: DELETE_BATCH_SIZE, cursor };
      const list = () =>
        kind === "folder"
          ? listPage(bucket, { prefix: key, withVersions, ...page })
          : listVersions(bucket, key, page);
      const { entries, next } = await withRetries(list, signal);
      await remove(entries);
      cursor = next;
    } while (cursor !== undefined);
  }
  if (firstLocked === undefined) return;
  const { key, message } = firstLocked;
  const summary = `${formatQuantity(lockedCount, "version")} could not be deleted.`;
  const example = `${lockedCount > 1 ? "For example, for" : "For"} ${printable(key)}, ${message}`;
  throw new RequestError({ code: "ObjectLocked", message: `${summary} ${example}` });
}

async function deleteBatch(
  bucket: Bucket,
  objects: readonly ObjectId[],
  options: DeleteOptions,
): Promise<LockedVersion[]> {
  const { signal, onDeleted } = options;
  signal.throwIfAborted();
  const batch = objects.filter(({ key }) => canRepresent(key));
  const locked =
    batch.length > 0 ? await withRetries(() => deleteObjects(bucket, batch, options), signal) : [];
  onDeleted(batch.length - locked.length);
  for (const object of objects.filter(({ key }) => !canRepresent(key))) {
    const { key, query } = readRequest(object);
    const all = { ...query, ...(options.bypassesGovernance && BYPASS_GOVERNANCE) };
    try {
      await withRetries(() => send(bucket, { method: "DELETE", key, query: all, signal }), signal);
      onDeleted(1);
    } catch (error) {
      if (!(error instanceof RequestError && isLockError(error.code, error.message))) throw error;
      locked.push({ key, message: error.message });
    }
  }
  return locked;
}

async function deleteObjects(
  bucket: Bucket,
  objects: readonly ObjectId[],
  { bypassesGovernance, signal }: DeleteOptions,
): Promise<LockedVersion[]> {
  const items = objects.map(({ key, versionId }) =>
    element("Object", [element("Key", key), versionId ? element("VersionId", versionId) : ""]),
  );
  const body = element("Delete", [element("Quiet", "true"), ...items]);
  const query = { delete: "", ...(bypassesGovernance && BYPASS_GOVERNANCE) };
  const result = await sendForXml(bucket, { method: "POST", query, body, signal });
  return [...result.querySelectorAll("Error")].map((failure) => {
    const [key = "", code = "", message = ""] = ["Key", "Code", "Message"].map((name) =>
      textOf(failure, name),
    );
    if (isLockError(code, message)) return { key, message };
    throw new RequestError({ code, message: `Could not delete ${printable(key)}: ${message}` });
  });
}
