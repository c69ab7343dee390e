/** Listings of buckets, objects, versions and multipart uploads, one page at a time. */

import { OperationError } from "../../cluster/base/operation-error.ts";
import { MAX_PARTS } from "../class/bucket-index/index-values.ts";
import { decodeForm, type S3Url } from "./protocol/uri.ts";
import {
  childrenNamed,
  malformedXml,
  requiredChild,
  type XmlElement,
} from "./protocol/xml-reader.ts";
import { type S3Client, type S3Request, textOf } from "./s3-client.ts";

const MAX_ETAG_LENGTH = 128;

export interface ListedBucket {
  readonly name: string;
  /** ISO 8601. */
  readonly created: string;
}

export interface ListedObject {
  readonly type: "object";
  readonly key: string;
  readonly size: number;
  /** ISO 8601. */
  readonly modified: string;
  readonly etag: string;
}

export type ListedEntry = ListedObject | { readonly type: "prefix"; readonly key: string };

export interface ObjectVersion {
  readonly key: string;
  /** Undefined selects the current version. */
  readonly versionId?: string;
}

export interface VersionEntry extends Omit<ListedObject, "type"> {
  readonly versionId: string;
  readonly isDeleteMarker: boolean;
  readonly isLatest?: boolean;
}

type Query = Readonly<Record<string, string>>;

interface Page<T> {
  readonly items: readonly T[];
  /** The parameters that select the next page, or undefined after the last page. */
  readonly next: Query | undefined;
}

export function listBuckets(client: S3Client): AsyncGenerator<readonly ListedBucket[]> {
  return paginate(client, { method: "GET" }, "ListAllMyBucketsResult", (root) => {
    const token = textOf(root, "ContinuationToken");
    return {
      items: childrenNamed(requiredChild(root, "Buckets"), "Bucket").map((bucket) => ({
        name: textOf(bucket, "Name"),
        created: textOf(bucket, "CreationDate"),
      })),
      next: token === "" ? undefined : { "continuation-token": token },
    };
  });
}

/** With a delimiter, each page has its common prefixes first. */
export function listEntries(
  client: S3Client,
  { bucket, key: prefix }: S3Url,
  delimiter?: string,
): AsyncGenerator<readonly ListedEntry[]> {
  const query = { "list-type": "2", prefix, ...(delimiter && { delimiter }) };
  return paginate<ListedEntry>(client, listRequest(bucket, query), "ListBucketResult", (root) => {
    const keyOf = keyReader(root);
    const objects = childrenNamed(root, "Contents").map(
      (element): ListedObject => ({
        type: "object",
        key: keyOf(element, "Key"),
        ...readSummary(element),
      }),
    );
    const next = { "continuation-token": textOf(root, "NextContinuationToken") };
    return { items: [...readPrefixes(root), ...objects], next: ifTruncated(root, next) };
  });
}

/** Lists the current objects whose keys start with the prefix. */
export async function* listObjects(
  client: S3Client,
  prefix: S3Url,
): AsyncGenerator<readonly ListedObject[]> {
  for await (const page of listEntries(client, prefix)) {
    yield page.filter((entry) => entry.type === "object");
  }
}

/** Includes delete markers. */
export function listVersions(
  client: S3Client,
  bucket: string,
  afterKey?: string,
  filter: Record<string, string> = {},
): AsyncGenerator<readonly VersionEntry[]> {
  const query = { versions: "", ...filter, ...(afterKey && { "key-marker": afterKey }) };
  return paginate(client, listRequest(bucket, query), "ListVersionsResult", readVersions);
}

/** Like `listEntries`, with all versions and delete markers. */
export function listVersionEntries(client: S3Client, { bucket, key }: S3Url, delimiter: string) {
  const request = listRequest(bucket, { versions: "", prefix: key, delimiter });
  return paginate(client, request, "ListVersionsResult", (root) => {
    const { items, next } = readVersions(root);
    return { items: [...readPrefixes(root), ...items], next };
  });
}

function readPrefixes(root: XmlElement): ListedEntry[] {
  const keyOf = keyReader(root);
  const elements = childrenNamed(root, "CommonPrefixes");
  return elements.map((element) => ({ type: "prefix", key: keyOf(element, "Prefix") }));
}

function readVersions(root: XmlElement): Page<VersionEntry> {
  const keyOf = keyReader(root);
  const versions = root.children.filter(
    ({ name }) => name === "Version" || name === "DeleteMarker",
  );
  return {
    items: versions.map((element) => ({
      key: keyOf(element, "Key"),
      versionId: textOf(element, "VersionId"),
      isDeleteMarker: element.name === "DeleteMarker",
      isLatest: textOf(element, "IsLatest") === "true",
      ...readSummary(element),
    })),
    next: ifTruncated(root, {
      "key-marker": keyOf(root, "NextKeyMarker"),
      "version-id-marker": textOf(root, "NextVersionIdMarker"),
    }),
  };
}

export function listUploads(
  client: S3Client,
  bucket: string,
): AsyncGenerator<readonly { readonly key: string; readonly uploadId: string }[]> {
  const request = listRequest(bucket, { uploads: "" });
  return paginate(client, request, "ListMultipartUploadsResult", (root) => {
    const keyOf = keyReader(root);
    return {
      items: childrenNamed(root, "Upload").map((element) => ({
        key: keyOf(element, "Key"),
        uploadId: textOf(element, "UploadId"),
      })),
      next: ifTruncated(root, {
        "key-marker": keyOf(root, "NextKeyMarker"),
        "upload-id-marker": textOf(root, "NextUploadIdMarker"),
      }),
    };
  });
}

function readSummary(element: XmlElement) {
  return {
    size: Number(textOf(element, "Size")),
    modified: textOf(element, "LastModified"),
    etag: textOf(element, "ETag").replaceAll('"', ""),
  };
}

/** Returns the parts of a multipart upload by number. */
export async function listParts(
  client: S3Client,
  object: Omit<S3Request, "method">,
  uploadId: string,
) {
  const request = { method: "GET", query: { uploadId }, ...object } as const;
  const pages = paginate(client, request, "ListPartsResult", (root) => ({
    items: childrenNamed(root, "Part"),
    next: ifTruncated(root, { "part-number-marker": textOf(root, "NextPartNumberMarker") }),
  }));
  const parts = new Map<number, { readonly size: number; readonly etag: string }>();
  for await (const page of pages) {
    const count = parts.size;
    for (const part of page) {
      const etag = textOf(part, "ETag").replaceAll('"', "");
      if (etag.length > MAX_ETAG_LENGTH) continue;
      parts.set(Number(textOf(part, "PartNumber")), { size: Number(textOf(part, "Size")), etag });
    }
    if (parts.size === count || parts.size >= MAX_PARTS) break;
  }
  return parts;
}

/** Requests URL-encoded keys, because XML cannot represent most control characters. */
function listRequest(bucket: string, query: Query): S3Request {
  return { method: "GET", bucket, query: { "encoding-type": "url", ...query } };
}

function keyReader(root: XmlElement): typeof textOf {
  if (textOf(root, "EncodingType") !== "url") return textOf;
  return (parent, name) => decodeForm(textOf(parent, name));
}

/** A page that does not say whether it is the last must not pass for a complete listing. */
function ifTruncated(root: XmlElement, next: Query): Query | undefined {
  const text = textOf(root, "IsTruncated");
  if (text !== "true" && text !== "false") throw malformedXml("IsTruncated is not a boolean.");
  return text === "true" ? next : undefined;
}

async function* paginate<T>(
  client: S3Client,
  request: S3Request,
  root: string,
  parse: (root: XmlElement) => Page<T>,
): AsyncGenerator<readonly T[]> {
  let position: Query | undefined = {};
  let checkpoint = "";
  for (let number = 1; position !== undefined; number++) {
    // Brent's algorithm detects a cycle of any length in constant memory.
    if ((number & (number - 1)) === 0) checkpoint = JSON.stringify(position);
    const query: Query = { ...request.query, ...position };
    const { items, next }: Page<T> = await client.sendForXml({ ...request, query }, root, parse);
    if (JSON.stringify(next) === checkpoint) {
      const message = `${client.url.origin} returned the same page of a listing twice`;
      throw new OperationError("FAILED", message);
    }
    yield items;
    position = next;
  }
}
