/** Pages of listings, element for element as AWS writes them: some clients read them by position. */

import {
  element,
  elementsOf,
  escaped,
  given,
  type XmlContent,
  type XmlElements,
  type XmlNode,
} from "../xml/xml-writer.ts";
import { checksumXml, type ObjectChecksum } from "./checksum-xml.ts";
import { quoted } from "./etag.ts";
import {
  type Cursor,
  type ObjectsQuery,
  type PartsQuery,
  tokenOf,
  type UploadCursor,
  type UploadsQuery,
  type VersionCursor,
  type VersionsQuery,
} from "./listing-query.ts";
import { isoTime } from "./timestamp.ts";
import { encodeUri } from "./uri.ts";

export interface Owner {
  readonly id: string;
  readonly displayName: string;
}

export interface Page<Entry, Next> {
  readonly entries: readonly Entry[];
  /** What each group of keys begins with. */
  readonly groups: readonly string[];
  /** The last entry or group, if there are more. */
  readonly next: Next | undefined;
}

export interface ListedObject {
  readonly key: string;
  readonly modifiedMs: number;
  readonly etag: string;
  readonly size: number;
  readonly storageClass: string;
  readonly owner: Owner;
  readonly checksum?: Pick<ObjectChecksum, "algorithm" | "type"> | undefined;
}

export function objectsXml(
  bucket: string,
  query: ObjectsQuery,
  { entries, groups, next }: Page<ListedObject, Cursor>,
): XmlNode {
  const text = encoder(query);
  const { version, start, token, delimiter, withOwner } = query;
  const position =
    version === 1
      ? [
          ...given("Marker", text(start ?? "")),
          // Without groups the last key says it.
          ...given("NextMarker", next && delimiter !== "" ? text(next.key) : undefined),
        ]
      : [
          ...given("ContinuationToken", token),
          ...given("NextContinuationToken", next && tokenOf(next)),
          ...given("StartAfter", start === undefined ? undefined : text(start)),
          ...given("KeyCount", entries.length + groups.length),
        ];
  const content: XmlContent = [
    ["Name", bucket],
    // Of version 1, boto3 decodes everything but this. It asks for the encoding by itself.
    ["Prefix", version === 1 ? query.prefix : text(query.prefix)],
    ...position,
    ["MaxKeys", String(query.max)],
    ...given("Delimiter", text(delimiter) || undefined),
    ...given("EncodingType", query.isUrlEncoded ? "url" : undefined),
    ["IsTruncated", String(next !== undefined)],
    elementsOf(entries, (object) => contentsXml(object, text, withOwner)),
    groupsXml(groups, text),
  ];
  return ["ListBucketResult", content];
}

function contentsXml(object: ListedObject, text: Encoder, withOwner: boolean): string {
  return `<Contents>${element("Key", text(object.key))}${objectXml(object, withOwner)}</Contents>`;
}

/** What needs no escaping is written as it is. */
function objectXml(object: ListedObject, withOwner: boolean): string {
  const { modifiedMs, etag, checksum, size, owner, storageClass } = object;
  const { algorithm, type } = checksum ?? {};
  return (
    `<LastModified>${isoTime(modifiedMs)}</LastModified><ETag>&quot;${escaped(etag)}&quot;</ETag>` +
    (algorithm === undefined ? "" : `<ChecksumAlgorithm>${algorithm}</ChecksumAlgorithm>`) +
    (type === undefined ? "" : `<ChecksumType>${type}</ChecksumType>`) +
    `<Size>${size}</Size>${withOwner ? ownerText(owner) : ""}` +
    element("StorageClass", storageClass)
  );
}

function ownerText({ id, displayName }: Owner): string {
  return `<Owner>${element("ID", id)}${element("DisplayName", displayName)}</Owner>`;
}

interface VersionPlace {
  readonly versionId: string;
  readonly isLatest: boolean;
}

export type ListedVersion = VersionPlace &
  (
    | (ListedObject & { readonly isDeleteMarker: false })
    | (Pick<ListedObject, "key" | "modifiedMs" | "owner"> & { readonly isDeleteMarker: true })
  );

export function versionsXml(
  bucket: string,
  query: VersionsQuery,
  { entries, groups, next }: Page<ListedVersion, VersionCursor>,
): XmlNode {
  const text = encoder(query);
  const content: XmlContent = [
    ["Name", bucket],
    ["Prefix", text(query.prefix)],
    ["KeyMarker", text(query.keyMarker)],
    ["VersionIdMarker", query.versionIdMarker],
    ...given("NextKeyMarker", next && text(next.key)),
    ...given("NextVersionIdMarker", next?.versionId),
    ["MaxKeys", String(query.max)],
    ...given("Delimiter", text(query.delimiter) || undefined),
    ...given("EncodingType", query.isUrlEncoded ? "url" : undefined),
    ["IsTruncated", String(next !== undefined)],
    elementsOf(entries, (version) => versionXml(version, text)),
    groupsXml(groups, text),
  ];
  return ["ListVersionsResult", content];
}

function versionXml(version: ListedVersion, text: Encoder): string {
  const place =
    element("Key", text(version.key)) +
    element("VersionId", version.versionId) +
    `<IsLatest>${version.isLatest}</IsLatest>`;
  if (!version.isDeleteMarker) return `<Version>${place}${objectXml(version, true)}</Version>`;
  const modified = `<LastModified>${isoTime(version.modifiedMs)}</LastModified>`;
  return `<DeleteMarker>${place}${modified}${ownerText(version.owner)}</DeleteMarker>`;
}

export interface ListedUpload {
  readonly key: string;
  readonly uploadId: string;
  readonly initiator: Owner;
  readonly owner: Owner;
  readonly storageClass: string;
  readonly initiatedMs: number;
  readonly checksum?: Pick<ObjectChecksum, "algorithm" | "type">;
}

export function uploadsXml(
  bucket: string,
  query: UploadsQuery,
  { entries, groups, next }: Page<ListedUpload, UploadCursor>,
): XmlNode {
  const text = encoder(query);
  const content: XmlContent = [
    ["Bucket", bucket],
    ["KeyMarker", text(query.keyMarker)],
    ["UploadIdMarker", query.uploadIdMarker],
    ["NextKeyMarker", text(next?.key ?? "")],
    ["NextUploadIdMarker", next?.uploadId ?? ""],
    ...given("Delimiter", text(query.delimiter) || undefined),
    ["Prefix", text(query.prefix)],
    ["MaxUploads", String(query.limit)],
    ...given("EncodingType", query.isUrlEncoded ? "url" : undefined),
    ["IsTruncated", String(next !== undefined)],
    ...entries.map(
      (upload): XmlNode => [
        "Upload",
        [["Key", text(upload.key)], ["UploadId", upload.uploadId], ...uploadXml(upload)],
      ],
    ),
    groupsXml(groups, text),
  ];
  return ["ListMultipartUploadsResult", content];
}

/** What a listing of uploads and one of an upload's parts say alike. */
function uploadXml(upload: Omit<ListedUpload, "key" | "uploadId">): readonly XmlNode[] {
  return [
    ownerXml("Initiator", upload.initiator),
    ownerXml("Owner", upload.owner),
    ["StorageClass", upload.storageClass],
    ["Initiated", isoTime(upload.initiatedMs)],
    ...given("ChecksumAlgorithm", upload.checksum?.algorithm),
    ...given("ChecksumType", upload.checksum?.type),
  ];
}

export interface ListedPart {
  readonly number: number;
  readonly modifiedMs: number;
  readonly etag: string;
  readonly size: number;
  readonly checksum: ObjectChecksum | undefined;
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
    ["LastModified", isoTime(modifiedMs)],
    ["ETag", quoted(etag)],
    ["Size", String(size)],
    ...checksumXml(checksum),
  ];
  return ["Part", content];
}

type Encoder = (text: string) => string;

function encoder({ isUrlEncoded }: { readonly isUrlEncoded: boolean }): Encoder {
  return isUrlEncoded ? encodeUri : (text) => text;
}

function groupsXml(groups: readonly string[], text: Encoder): XmlElements {
  return elementsOf(
    groups,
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
