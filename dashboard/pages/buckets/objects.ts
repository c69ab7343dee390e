/** Lists, reads, restores and deletes objects. */
import { RequestError } from "../../client/api.ts";
import { baseName, printable } from "./names.tsx";
import { type Bucket, presign, send, sendForXml, withRetries } from "./s3.ts";
import { canRepresent, element, textOf } from "./xml.ts";

const DELETE_BATCH_SIZE = 250;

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
  return {
    entries: [...read("CommonPrefixes"), ...read("Contents, Version, DeleteMarker")],
    next: textOf(root, "IsTruncated") === "true" ? next : undefined,
  };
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

export interface ObjectHead extends ObjectId {
  readonly size: number;
  readonly type: string;
  readonly etag: string;
  readonly modifiedMs: number;
}

export async function headObject(bucket: Bucket, object: ObjectId): Promise<ObjectHead> {
  const target = readRequest(object, { "cache-control": "no-store" });
  const response = await send(bucket, { ...target, method: "HEAD" });
  const header = (name: string) => response.getResponseHeader(name) ?? "";
  return {
    ...object,
    size: Number(header("content-length")),
    type: header("content-type"),
    etag: header("etag").replaceAll('"', ""),
    modifiedMs: Date.parse(header("last-modified")),
  };
}

/** Checks that the object is readable, because the browser would navigate to an error document. */
export async function presignDownload(bucket: Bucket, object: ObjectId): Promise<string> {
  await headObject(bucket, object);
  const name = encodeURIComponent(baseName(object.key)).replaceAll(
    /['()*]/g,
    (found) => `%${found.charCodeAt(0).toString(16)}`,
  );
  const overrides = {
    "content-disposition": `attachment; filename*=UTF-8''${name}`,
    "content-type": "application/octet-stream",
  };
  return await presign(bucket, readRequest(object, overrides));
}

/** Copies an old version, so that it becomes the current one and no version is lost. */
export async function restoreVersion(bucket: Bucket, { key, versionId }: ObjectId): Promise<void> {
  const source = `${bucket.name}/${encodeURIComponent(key)}?versionId=${versionId}`;
  await send(bucket, { method: "PUT", key, query: { "x-amz-copy-source": source } });
}

export interface DeleteTarget extends ObjectId {
  readonly kind: Entry["kind"];
}

interface DeleteOptions {
  /** Whether to delete all versions of each key, instead of adding a delete marker. */
  readonly withVersions: boolean;
  readonly signal: AbortSignal;
  readonly onDeleted: (count: number) => void;
}

/** Deletes objects and the contents of folders, one page at a time. Stops at the first failure. */
export async function deleteAll(
  bucket: Bucket,
  targets: readonly DeleteTarget[],
  options: DeleteOptions,
): Promise<void> {
  const { withVersions, signal } = options;
  const needsListing = ({ kind }: DeleteTarget) => withVersions || kind === "folder";
  await deleteBatch(
    bucket,
    targets.filter((target) => !needsListing(target)),
    options,
  );
  for (const { kind, key } of targets.filter(needsListing)) {
    let cursor: Cursor | undefined;
    do {
      const page = { limit: DELETE_BATCH_SIZE, cursor };
      const list = () =>
        kind === "folder"
          ? listPage(bucket, { prefix: key, withVersions, ...page })
          : listVersions(bucket, key, page);
      const { entries, next } = await withRetries(list, signal);
      await deleteBatch(bucket, entries, options);
      cursor = next;
    } while (cursor !== undefined);
  }
}

async function deleteBatch(
  bucket: Bucket,
  objects: readonly ObjectId[],
  { signal, onDeleted }: DeleteOptions,
): Promise<void> {
  signal.throwIfAborted();
  const batch = objects.filter(({ key }) => canRepresent(key));
  if (batch.length > 0) await withRetries(() => deleteObjects(bucket, batch, signal), signal);
  onDeleted(batch.length);
  for (const object of objects.filter(({ key }) => !canRepresent(key))) {
    const target = { ...readRequest(object), method: "DELETE", signal } as const;
    await withRetries(() => send(bucket, target), signal);
    onDeleted(1);
  }
}

async function deleteObjects(bucket: Bucket, objects: readonly ObjectId[], signal: AbortSignal) {
  const items = objects.map(({ key, versionId }) =>
    element("Object", [element("Key", key), versionId ? element("VersionId", versionId) : ""]),
  );
  const body = element("Delete", [element("Quiet", "true"), ...items]);
  const result = await sendForXml(bucket, { method: "POST", query: { delete: "" }, body, signal });
  const failure = result.querySelector("Error");
  if (failure === null) return;
  const message = `Could not delete ${printable(textOf(failure, "Key"))}: ${textOf(failure, "Message")}`;
  throw new RequestError({ code: textOf(failure, "Code"), message });
}
