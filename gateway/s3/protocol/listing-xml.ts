/** XML of listing responses. Some clients rely on the elements being in AWS's order. */

import { formatIsoTime } from "../../../client/s3/protocol/timestamp.ts";
import { encodeUri } from "../../../client/s3/protocol/uri.ts";
import {
  element,
  elementsOf,
  escapeXml,
  fieldsXml,
  optionalNode,
  type XmlContent,
  type XmlElements,
  type XmlNode,
} from "../../../client/s3/protocol/xml-writer.ts";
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
import { formatTagQuery, type Tags } from "./tagging.ts";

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
  readonly modifiedAtMs: number;
  readonly etag: string;
  readonly size: number;
  readonly storageClass: string;
  readonly owner: Owner;
  readonly checksum?: Pick<XmlChecksum, "algorithm" | "type"> | undefined;
  /** Set only for MinIO's `metadata=true`, as is `tags`. */
  readonly headers?: ReadonlyMap<string, string> | undefined;
  readonly tags?: Tags | undefined;
}

export function objectsXml(
  bucket: string,
  query: ObjectsQuery,
  { entries, commonPrefixes, next }: Page<ListedObject, Cursor>,
): XmlNode {
  const encode = keyEncoder(query);
  const { version, start, token, delimiter, withOwner } = query;
  const position =
    version === 1
      ? [
          ...optionalNode("Marker", encode(start ?? "")),
          // Without a delimiter, clients use the last key as the next marker.
          ...optionalNode("NextMarker", next && delimiter !== "" ? encode(next.key) : undefined),
        ]
      : [
          ...optionalNode("ContinuationToken", token),
          ...optionalNode("NextContinuationToken", next && encodeToken(next)),
          ...optionalNode("StartAfter", start === undefined ? undefined : encode(start)),
          ...optionalNode("KeyCount", entries.length + commonPrefixes.length),
        ];
  const content: XmlContent = [
    ["Name", bucket],
    // boto3 requests URL encoding by default, but does not decode Prefix in version 1.
    ["Prefix", version === 1 ? query.prefix : encode(query.prefix)],
    ...position,
    ["MaxKeys", String(query.max)],
    ...optionalNode("Delimiter", encode(delimiter) || undefined),
    ...optionalNode("EncodingType", query.isUrlEncoded ? "url" : undefined),
    ["IsTruncated", String(next !== undefined)],
    elementsOf(entries, (object) => contentsXml(object, encode, withOwner)),
    commonPrefixesXml(commonPrefixes, encode),
  ];
  return ["ListBucketResult", content];
}

function contentsXml(object: ListedObject, encode: Encoder, withOwner: boolean): string {
  return `<Contents>${element("Key", encode(object.key))}${objectXml(object, withOwner)}</Contents>`;
}

/** Written as a string for speed. Values that cannot contain markup are not escaped. */
function objectXml(object: ListedObject, withOwner: boolean): string {
  const { modifiedAtMs, etag, checksum, size, owner, storageClass, headers, tags } = object;
  const { algorithm, type } = checksum ?? {};
  return (
    `<LastModified>${formatIsoTime(modifiedAtMs)}</LastModified><ETag>&quot;${escapeXml(etag)}&quot;</ETag>` +
    (algorithm === undefined ? "" : `<ChecksumAlgorithm>${algorithm}</ChecksumAlgorithm>`) +
    (type === undefined ? "" : `<ChecksumType>${type}</ChecksumType>`) +
    `<Size>${size}</Size>${withOwner ? ownerText(owner) : ""}` +
    element("StorageClass", storageClass) +
    (headers === undefined ? "" : userMetadataXml(headers)) +
    (tags === undefined ? "" : element("UserTags", formatTagQuery(tags)))
  );
}

/** Capitalizes user metadata as MinIO does, and omits a name that is not valid for an element. */
function userMetadataXml(headers: ReadonlyMap<string, string>): string {
  const elements = Array.from(headers, ([name, value]) => {
    if (!/^[a-z][\w.-]*$/.test(name)) return "";
    const capitalized = name.replaceAll(/^.|-[a-z]/g, (start) => start.toUpperCase());
    const text = Buffer.from(value, "latin1").toString();
    return element(name.startsWith("x-amz-") ? capitalized : name, text);
  });
  return `<UserMetadata>${elements.join("")}</UserMetadata>`;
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
    | (Pick<ListedObject, "key" | "modifiedAtMs" | "owner"> & { readonly isDeleteMarker: true })
  );

export function versionsXml(
  bucket: string,
  query: VersionsQuery,
  { entries, commonPrefixes, next }: Page<ListedVersion, VersionCursor>,
): XmlNode {
  const encode = keyEncoder(query);
  const content: XmlContent = [
    ["Name", bucket],
    ["Prefix", encode(query.prefix)],
    ["KeyMarker", encode(query.keyMarker)],
    ["VersionIdMarker", query.versionIdMarker],
    ...optionalNode("NextKeyMarker", next && encode(next.key)),
    ...optionalNode("NextVersionIdMarker", next?.versionId),
    ["MaxKeys", String(query.max)],
    ...optionalNode("Delimiter", encode(query.delimiter) || undefined),
    ...optionalNode("EncodingType", query.isUrlEncoded ? "url" : undefined),
    ["IsTruncated", String(next !== undefined)],
    elementsOf(entries, (version) => versionXml(version, encode)),
    commonPrefixesXml(commonPrefixes, encode),
  ];
  return ["ListVersionsResult", content];
}

function versionXml(version: ListedVersion, encode: Encoder): string {
  const identity =
    element("Key", encode(version.key)) +
    element("VersionId", version.versionId) +
    `<IsLatest>${version.isLatest}</IsLatest>`;
  if (!version.isDeleteMarker) return `<Version>${identity}${objectXml(version, true)}</Version>`;
  const modified = `<LastModified>${formatIsoTime(version.modifiedAtMs)}</LastModified>`;
  return `<DeleteMarker>${identity}${modified}${ownerText(version.owner)}</DeleteMarker>`;
}

export interface ListedUpload {
  readonly key: string;
  readonly uploadId: string;
  readonly initiator: Owner;
  readonly owner: Owner;
  readonly storageClass: string;
  readonly initiatedAtMs: number;
  readonly checksum?: Pick<XmlChecksum, "algorithm" | "type">;
}

export function uploadsXml(
  bucket: string,
  query: UploadsQuery,
  { entries, commonPrefixes, next }: Page<ListedUpload, UploadCursor>,
): XmlNode {
  const encode = keyEncoder(query);
  const uploads = entries.map((upload): XmlNode => {
    const identity = fieldsXml({ Key: encode(upload.key), UploadId: upload.uploadId });
    return ["Upload", [...identity, ...uploadXml(upload)]];
  });
  const content: XmlContent = [
    ["Bucket", bucket],
    ["KeyMarker", encode(query.keyMarker)],
    ["UploadIdMarker", query.uploadIdMarker],
    ["NextKeyMarker", encode(next?.key ?? "")],
    ["NextUploadIdMarker", next?.uploadId ?? ""],
    ...optionalNode("Delimiter", encode(query.delimiter) || undefined),
    ["Prefix", encode(query.prefix)],
    ["MaxUploads", String(query.limit)],
    ...optionalNode("EncodingType", query.isUrlEncoded ? "url" : undefined),
    ["IsTruncated", String(next !== undefined)],
    ...uploads,
    commonPrefixesXml(commonPrefixes, encode),
  ];
  return ["ListMultipartUploadsResult", content];
}

/** The elements that ListMultipartUploads and ListParts have in common. */
function uploadXml(upload: Omit<ListedUpload, "key" | "uploadId">): readonly XmlNode[] {
  return [
    ownerXml("Initiator", upload.initiator),
    ownerXml("Owner", upload.owner),
    ["StorageClass", upload.storageClass],
    ["Initiated", formatIsoTime(upload.initiatedAtMs)],
    ...optionalNode("ChecksumAlgorithm", upload.checksum?.algorithm),
    ...optionalNode("ChecksumType", upload.checksum?.type),
  ];
}

export interface ListedPart {
  readonly number: number;
  readonly modifiedAtMs: number;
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

function partXml({ number, modifiedAtMs, etag, size, checksum }: ListedPart): XmlNode {
  const content: readonly XmlNode[] = [
    ["PartNumber", String(number)],
    ["LastModified", formatIsoTime(modifiedAtMs)],
    ["ETag", quoteEtag(etag)],
    ["Size", String(size)],
    ...checksumXml(checksum),
  ];
  return ["Part", content];
}

type Encoder = (text: string) => string;

function keyEncoder({ isUrlEncoded }: { readonly isUrlEncoded: boolean }): Encoder {
  return isUrlEncoded ? encodeUri : (text) => text;
}

function commonPrefixesXml(commonPrefixes: readonly string[], encode: Encoder): XmlElements {
  return elementsOf(
    commonPrefixes,
    (prefix) => `<CommonPrefixes>${element("Prefix", encode(prefix))}</CommonPrefixes>`,
  );
}

export function ownerXml(name: string, { id, displayName }: Owner): XmlNode {
  return [name, fieldsXml({ ID: id, DisplayName: displayName })];
}
