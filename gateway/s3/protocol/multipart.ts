/** Part numbers, and the XML of multipart uploads, copies and their checksums. */

import { MAX_PARTS } from "../../../client/class/bucket-index/index-values.ts";
import { CHECKSUM_ALGORITHMS, type ChecksumAlgorithm } from "../../../client/s3/checksums.ts";
import { invalidArgument, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { formatIsoTime } from "../../../client/s3/protocol/timestamp.ts";
import {
  checkChildren,
  childrenNamed,
  malformedXml,
  optionalText,
  readXml,
  requiredText,
  type XmlElement,
  type XmlSource,
} from "../../../client/s3/protocol/xml-reader.ts";
import { fieldsXml, optionalNode, type XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import type { ChecksumType } from "../../service/object-metadata.ts";
import { quoteEtag, unquoteEtag } from "./conditions.ts";
import type { HttpRequest, Query } from "./request.ts";

/** Returns undefined if the query has no partNumber. */
export function readPartNumber(query: Query): number | undefined {
  const text = query.get("partNumber");
  if (text === undefined) return undefined;
  const number = /^\d{1,5}$/.test(text) ? Number(text) : 0;
  if (number >= 1 && number <= MAX_PARTS) return number;
  const message = `Part number must be an integer between 1 and ${MAX_PARTS}, inclusive`;
  throw invalidArgument("partNumber", text, message);
}

/** A checksum as an XML element such as <ChecksumCRC32>. */
export interface XmlChecksum {
  readonly algorithm: ChecksumAlgorithm;
  readonly value: string;
  /** Not set for parts. */
  readonly type?: ChecksumType;
}

const CHECKSUM_ELEMENTS: readonly string[] = CHECKSUM_ALGORITHMS.map(checksumElementName);

export function readChecksums(parent: XmlElement): readonly XmlChecksum[] {
  return CHECKSUM_ALGORITHMS.flatMap((algorithm) => {
    const value = optionalText(parent, checksumElementName(algorithm))?.trim();
    return value ? [{ algorithm, value }] : [];
  });
}

export function checksumXml(checksum: XmlChecksum | undefined): readonly XmlNode[] {
  if (checksum === undefined) return [];
  const { algorithm, value, type } = checksum;
  return [[checksumElementName(algorithm), value], ...optionalNode("ChecksumType", type)];
}

function checksumElementName(algorithm: ChecksumAlgorithm): string {
  return `Checksum${algorithm}`;
}

export interface CompletedPart {
  readonly number: number;
  /** Without quotes. */
  readonly etag: string;
  readonly checksums: readonly XmlChecksum[];
}

/** Parses the body of CompleteMultipartUpload. Returns the parts in ascending order. */
export function readCompletedParts(body: XmlSource): readonly CompletedPart[] {
  const root = readXml(body, "CompleteMultipartUpload");
  checkChildren(root, "Part");
  // The margin is for clients that list a part twice (see below).
  if (root.children.length > 2 * MAX_PARTS) throw malformedXml("The request lists too many parts.");
  const parts = childrenNamed(root, "Part").map(readPart);
  if (parts.length === 0) throw malformedXml("You must specify at least one part.");
  const isInOrder = parts.every(({ number }, index) => number >= (parts[index - 1]?.number ?? 0));
  const isRepeated =
    new Set(parts.map(({ number, etag }) => `${number} ${etag}`)).size < parts.length;
  if (!isInOrder || isRepeated) throw new S3Error("InvalidPartOrder");
  // A client that re-uploaded a part may list both ETags. As in RGW, the last entry wins.
  return parts.filter(({ number }, index) => number !== parts[index + 1]?.number);
}

function readPart(element: XmlElement): CompletedPart {
  checkChildren(element, "PartNumber", "ETag", ...CHECKSUM_ELEMENTS);
  const text = requiredText(element, "PartNumber").trim();
  const number = /^\d{1,5}$/.test(text) ? Number(text) : 0;
  if (number < 1 || number > MAX_PARTS) {
    throw malformedXml(`PartNumber must be between 1 and ${MAX_PARTS}.`);
  }
  return {
    number,
    etag: unquoteEtag(requiredText(element, "ETag")),
    checksums: readChecksums(element),
  };
}

/** Checks x-amz-mp-object-size, with which a client detects that it has omitted a part. */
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
  const content = fieldsXml({ Bucket: bucket, Key: key, UploadId: uploadId });
  return ["InitiateMultipartUploadResult", content];
}

export interface StoredObject extends UploadAddress {
  /** The object's URL. */
  readonly location: string;
  readonly etag: string;
  readonly checksum: XmlChecksum | undefined;
}

export function completedXml(object: StoredObject): XmlNode {
  return ["CompleteMultipartUploadResult", [...storedXml(object), ...checksumXml(object.checksum)]];
}

/** The PostObject response for success_action_status=201. */
export function postedXml(object: Omit<StoredObject, "checksum">): XmlNode {
  return ["PostResponse", storedXml(object)];
}

function storedXml({ location, bucket, key, etag }: Omit<StoredObject, "checksum">): XmlNode[] {
  return fieldsXml({ Location: location, Bucket: bucket, Key: key, ETag: quoteEtag(etag) });
}

export interface CopyResult {
  readonly etag: string;
  readonly modifiedAtMs: number;
  readonly checksum: XmlChecksum | undefined;
}

export function copiedXml(
  root: "CopyObjectResult" | "CopyPartResult",
  { etag, modifiedAtMs, checksum }: CopyResult,
): XmlNode {
  const fields = fieldsXml({ LastModified: formatIsoTime(modifiedAtMs), ETag: quoteEtag(etag) });
  return [root, [...fields, ...checksumXml(checksum)]];
}
