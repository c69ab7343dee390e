/** What is said when an upload in parts begins and ends, and when a part or an object is copied. */

import {
  all,
  checkChildren,
  malformedXml,
  onlyText,
  readXml,
  type XmlElement,
  type XmlSource,
} from "../xml/xml-reader.ts";
import type { XmlNode } from "../xml/xml-writer.ts";
import {
  CHECKSUM_ELEMENTS,
  checksumXml,
  type ObjectChecksum,
  readChecksums,
} from "./checksum-xml.ts";
import { quoted, unquoted } from "./etag.ts";
import type { HttpRequest } from "./http-request.ts";
import { PARTS_MAX } from "./part-number.ts";
import { S3Error } from "./s3-error.ts";
import { isoTime } from "./timestamp.ts";

export interface CompletedPart {
  readonly number: number;
  /** Without quotes. */
  readonly etag: string;
  readonly checksums: readonly ObjectChecksum[];
}

/** In ascending order. */
export function readCompletedParts(body: XmlSource): readonly CompletedPart[] {
  const root = readXml(body, "CompleteMultipartUpload");
  checkChildren(root, "Part");
  // The margin is for clients that list a part twice (see below).
  if (root.children.length > 2 * PARTS_MAX) throw malformedXml("It lists too many parts.");
  const parts = all(root, "Part").map(readPart);
  if (parts.length === 0) throw malformedXml("It has no Part.");
  const isInOrder = parts.every(({ number }, index) => number >= (parts[index - 1]?.number ?? 0));
  if (!isInOrder) throw new S3Error("InvalidPartOrder");
  // A client that sent a part once more may name it twice. The last one counts, as at Ceph's gateway.
  return parts.filter(({ number }, index) => number !== parts[index + 1]?.number);
}

function readPart(element: XmlElement): CompletedPart {
  checkChildren(element, "PartNumber", "ETag", ...CHECKSUM_ELEMENTS);
  const text = onlyText(element, "PartNumber").trim();
  const number = /^\d{1,5}$/.test(text) ? Number(text) : 0;
  if (number < 1 || number > PARTS_MAX) {
    throw malformedXml(`A PartNumber is not between 1 and ${PARTS_MAX}.`);
  }
  return { number, etag: unquoted(onlyText(element, "ETag")), checksums: readChecksums(element) };
}

/** A client may say how large its object must have become, so that a part that it forgot is not lost. */
export function checkObjectSize(headers: HttpRequest["headers"], size: number): void {
  const { "x-amz-mp-object-size": expected } = headers;
  if (expected === undefined || expected === String(size)) return;
  throw new S3Error(
    "InvalidRequest",
    `The provided 'x-amz-mp-object-size' header value ${expected} does not match what was computed: ${size}`,
  );
}

export interface UploadAddress {
  readonly bucket: string;
  readonly key: string;
}

export function initiatedXml(upload: UploadAddress & { readonly uploadId: string }): XmlNode {
  const { bucket, key, uploadId } = upload;
  const content: readonly XmlNode[] = [
    ["Bucket", bucket],
    ["Key", key],
    ["UploadId", uploadId],
  ];
  return ["InitiateMultipartUploadResult", content];
}

export interface StoredObject extends UploadAddress {
  /** The object's URL. */
  readonly location: string;
  readonly etag: string;
  readonly checksum: ObjectChecksum | undefined;
}

export function completedXml({ location, bucket, key, etag, checksum }: StoredObject): XmlNode {
  const content: readonly XmlNode[] = [
    ["Location", location],
    ["Bucket", bucket],
    ["Key", key],
    ["ETag", quoted(etag)],
    ...checksumXml(checksum),
  ];
  return ["CompleteMultipartUploadResult", content];
}

/** For a form that wants to be answered with 201. */
export function postedXml({
  location,
  bucket,
  key,
  etag,
}: Omit<StoredObject, "checksum">): XmlNode {
  const content: readonly XmlNode[] = [
    ["Location", location],
    ["Bucket", bucket],
    ["Key", key],
    ["ETag", quoted(etag)],
  ];
  return ["PostResponse", content];
}

export interface Copied {
  readonly etag: string;
  readonly modifiedMs: number;
  readonly checksum: ObjectChecksum | undefined;
}

export function copiedXml(
  root: "CopyObjectResult" | "CopyPartResult",
  { etag, modifiedMs, checksum }: Copied,
): XmlNode {
  const content: readonly XmlNode[] = [
    ["LastModified", isoTime(modifiedMs)],
    ["ETag", quoted(etag)],
    ...checksumXml(checksum),
  ];
  return [root, content];
}
