/**
 * XML of listing responses. Elements are in the same order as on AWS, because some clients rely on
 * it.
 */

import {
  element,
  elementsOf,
  escapeXml,
  optionalNode,
  type XmlContent,
  type XmlElements,
  type XmlNode,
} from "../xml/xml-writer.ts";
import { quoteEtag } from "./conditions.ts";
import {
  type Cursor,
  encodeToken,
  type ObjectsQuery,
  type PartsQuery,
  type UploadCursor,
  type UploadsQuery,
  type VersionCursor,
  type VersionsQuery,
} from "./listing-query.ts";
import { checksumXml, type XmlChecksum } from "./multipart.ts";
import { encodeUri } from "./request.ts";
import { formatIsoTime } from "./timestamp.ts";

export interface Owner {
  readonly id: string;
  readonly displayName: string;
}

export interface Page<Entry, Next> {
  readonly entries: readonly Entry[];
  readonly commonPrefixes: readonly string[];
  /** Set if the listing is truncated. */
  readonly next: Next | undefined;
}

export interface ListedObject {
  readonly key: string;
  readonly modifiedMs: number;
  readonly etag: string;
  readonly size: number;
  readonly storageClass: string;
  readonly owner: Owner;
  readonly checksum?: Pick<XmlChecksum, "algorithm" | "type"> | undefined;
}

export function objectsXml(
  bucket: string,
  query: ObjectsQuery,
  { entries, commonPrefixes, next }: Page<ListedObject, Cursor>,
): XmlNode {
  const text = encoder(query);
  const { version, start, token, delimiter, withOwner } = query;
  const position =
    version === 1
      ? [
          ...optionalNode("Marker", text(start ?? "")),
          // Without a delimiter, clients use the last key as the next marker.
          ...optionalNode("NextMarker", next && delimiter !== "" ? text(next.key) : undefined),
        ]
      : [
          ...optionalNode("ContinuationToken", token),
          ...optionalNode("NextContinuationToken", next && encodeToken(next)),
          ...optionalNode("StartAfter", start === undefined ? undefined : text(start)),
          ...optionalNode("KeyCount", entries.length + commonPrefixes.length),
        ];
  const content: XmlContent = [
    ["Name", bucket],
    // boto3 requests URL encoding by default, but does not decode Prefix in version 1.
    ["Prefix", version === 1 ? query.prefix : text(query.prefix)],
    ...position,
    ["MaxKeys", String(query.max)],
    ...optionalNode("Delimiter", text(delimiter) || undefined),
    ...optionalNode("EncodingType", query.isUrlEncoded ? "url" : undefined),
    ["IsTruncated", String(next !== undefined)],
    elementsOf(entries, (object) => contentsXml(object, text, withOwner)),
    commonPrefixesXml(commonPrefixes, text),
  ];
  return ["ListBucketResult", content];
}

function contentsXml(object: ListedObject, text: Encoder, withOwner: boolean): string {
  return `<Contents>${element("Key", text(object.key))}${objectXml(object, withOwner)}</Contents>`;
}

/** Written as a string for speed. Values that cannot contain markup are not escaped. */
function objectXml(object: ListedObject, withOwner: boolean): string {
  const { modifiedMs, etag, checksum, size, owner, storageClass } = object;
  const { algorithm, type } = checksum ?? {};
  return (
    `<LastModified>${formatIsoTime(modifiedMs)}</LastModified><ETag>&quot;${escapeXml(etag)}&quot;</ETag>` +
    (algorithm === undefined ? "" : `<ChecksumAlgorithm>${algorithm}</ChecksumAlgorithm>`) +
    (type === undefined ? "" : `<ChecksumType>${type}</ChecksumType>`) +
    `<Size>${size}</Size>${withOwner ? ownerText(owner) : ""}` +
    element("StorageClass", storageClass)
  );
}

function ownerText({ id, displayName }: Owner): string {
  return `<Owner>${element("ID", id)}${element("DisplayName", displayName)}</Owner>`;
}

interface VersionIdentity {
  readonly versionId: string;
  readonly isLatest: boolean;
}

export type ListedVersion = VersionIdentity &
  (
    | (ListedObject & { readonly isDeleteMarker: false })
    | (Pick<ListedObject, "key" | "modifiedMs" | "owner"> & { readonly isDeleteMarker: true })
  );

export function versionsXml(
  bucket: string,
  query: VersionsQuery,
  { entries, commonPrefixes, next }: Page<ListedVersion, VersionCursor>,
): XmlNode {
  const text = encoder(query);
  const content: XmlContent = [
    ["Name", bucket],
    ["Prefix", text(query.prefix)],
    ["KeyMarker", text(query.keyMarker)],
    ["VersionIdMarker", query.versionIdMarker],
    ...optionalNode("NextKeyMarker", next && text(next.key)),
    ...optionalNode("NextVersionIdMarker", next?.versionId),
    ["MaxKeys", String(query.max)],
    ...optionalNode("Delimiter", text(query.delimiter) || undefined),
    ...optionalNode("EncodingType", query.isUrlEncoded ? "url" : undefined),
    ["IsTruncated", String(next !== undefined)],
    elementsOf(entries, (version) => versionXml(version, text)),
    commonPrefixesXml(commonPrefixes, text),
  ];
  return ["ListVersionsResult", content];
}

function versionXml(version: ListedVersion, text: Encoder): string {
  const identity =
    element("Key", text(version.key)) +
    element("VersionId", version.versionId) +
    `<IsLatest>${version.isLatest}</IsLatest>`;
  if (!version.isDeleteMarker) return `<Version>${identity}${objectXml(version, true)}</Version>`;
  const modified = `<LastModified>${formatIsoTime(version.modifiedMs)}</LastModified>`;
  return `<DeleteMarker>${identity}${modified}${ownerText(version.owner)}</DeleteMarker>`;
}

export interface ListedUpload {
  readonly key: string;
  readonly uploadId: string;
  readonly initiator: Owner;
  readonly owner: Owner;
  readonly storageClass: string;
  readonly initiatedMs: number;
  readonly checksum?: Pick<XmlChecksum, "algorithm" | "type">;
}

export function uploadsXml(
  bucket: string,
  query: UploadsQuery,
  { entries, commonPrefixes, next }: Page<ListedUpload, UploadCursor>,
): XmlNode {
  const text = encoder(query);
  const content: XmlContent = [
    ["Bucket", bucket],
    ["KeyMarker", text(query.keyMarker)],
    ["UploadIdMarker", query.uploadIdMarker],
    ["NextKeyMarker", text(next?.key ?? "")],
    ["NextUploadIdMarker", next?.uploadId ?? ""],
    ...optionalNode("Delimiter", text(query.delimiter) || undefined),
    ["Prefix", text(query.prefix)],
    ["MaxUploads", String(query.limit)],
    ...optionalNode("EncodingType", query.isUrlEncoded ? "url" : undefined),
    ["IsTruncated", String(next !== undefined)],
    ...entries.map(
      (upload): XmlNode => [
        "Upload",
        [["Key", text(upload.key)], ["UploadId", upload.uploadId], ...uploadXml(upload)],
      ],
    ),
    commonPrefixesXml(commonPrefixes, text),
  ];
  return ["ListMultipartUploadsResult", content];
}

/** The elements that ListMultipartUploads and ListParts have in common. */
function uploadXml(upload: Omit<ListedUpload, "key" | "uploadId">): readonly XmlNode[] {
  return [
    ownerXml("Initiator", upload.initiator),
    ownerXml("Owner", upload.owner),
    ["StorageClass", upload.storageClass],
    ["Initiated", formatIsoTime(upload.initiatedMs)],
    ...optionalNode("ChecksumAlgorithm", upload.checksum?.algorithm),
    ...optionalNode("ChecksumType", upload.checksum?.type),
  ];
}

export interface ListedPart {
  readonly number: number;
  readonly modifiedMs: number;
  readonly etag: string;
  readonly size: number;
  readonly checksum: XmlChecksum | undefined;
}

export interface PartsPage {
  readonly parts: readonly ListedPart[];
  readonly isTruncated: boolean;
}

export function partsXml(
  bucket: string,
  upload: ListedUpload,
  query: PartsQuery,
  { parts, isTruncated }: PartsPage,
): XmlNode {
  const content: readonly XmlNode[] = [
    ["Bucket", bucket],
    ["Key", upload.key],
    ["UploadId", upload.uploadId],
    ...uploadXml(upload).filter(([name]) => name !== "Initiated"),
    ["PartNumberMarker", String(query.after)],
    ["NextPartNumberMarker", String(parts.at(-1)?.number ?? 0)],
    ["MaxParts", String(query.limit)],
    ["IsTruncated", String(isTruncated)],
    ...parts.map(partXml),
  ];
  return ["ListPartsResult", content];
}

function partXml({ number, modifiedMs, etag, size, checksum }: ListedPart): XmlNode {
  const content: readonly XmlNode[] = [
    ["PartNumber", String(number)],
    ["LastModified", formatIsoTime(modifiedMs)],
    ["ETag", quoteEtag(etag)],
    ["Size", String(size)],
    ...checksumXml(checksum),
  ];
  return ["Part", content];
}

type Encoder = (text: string) => string;

function encoder({ isUrlEncoded }: { readonly isUrlEncoded: boolean }): Encoder {
  return isUrlEncoded ? encodeUri : (text) => text;
}

function commonPrefixesXml(commonPrefixes: readonly string[], text: Encoder): XmlElements {
  return elementsOf(
    commonPrefixes,
    (group) => `<CommonPrefixes>${element("Prefix", text(group))}</CommonPrefixes>`,
  );
}

export function ownerXml(name: string, { id, displayName }: Owner): XmlNode {
  return [
    name,
    [
      ["ID", id],
      ["DisplayName", displayName],
    ],
  ];
}
