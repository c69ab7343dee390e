/** Request headers and response XML of GetObjectAttributes. */

import { invalidArgument } from "../../../client/s3/protocol/s3-error.ts";
import { fieldsXml, type XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import { type PartsQuery, readPartsQuery } from "./listing-query.ts";
import type { ListedPart } from "./listing-xml.ts";
import { checksumXml, type XmlChecksum } from "./multipart.ts";
import type { HttpRequest } from "./request.ts";

/** In response order. */
const ATTRIBUTES = ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"] as const;
type Attribute = (typeof ATTRIBUTES)[number];

export interface AttributesRequest {
  readonly attributes: readonly Attribute[];
  readonly parts: PartsQuery;
}

export function readAttributesRequest({ headers }: HttpRequest): AttributesRequest {
  const {
    "x-amz-object-attributes": names = "",
    "x-amz-max-parts": max = "",
    "x-amz-part-number-marker": after = "",
  } = headers;
  const requested = names.split(",").map((name) => name.trim());
  const unknown = requested.find((name) => !ATTRIBUTES.some((attribute) => attribute === name));
  if (unknown !== undefined) {
    throw invalidArgument("x-amz-object-attributes", unknown, "Invalid attribute name specified.");
  }
  const parts = new Map(Object.entries({ "max-parts": max, "part-number-marker": after }));
  return {
    attributes: ATTRIBUTES.filter((attribute) => requested.includes(attribute)),
    parts: readPartsQuery(parts),
  };
}

export interface ObjectAttributes {
  readonly etag: string;
  readonly checksum: XmlChecksum | undefined;
  readonly storageClass: string;
  readonly size: number;
  /** Undefined unless the object was created by a multipart upload. */
  readonly parts:
    | {
        readonly total: number;
        readonly listed: readonly Pick<ListedPart, "number" | "size" | "checksum">[];
        readonly isTruncated: boolean;
      }
    | undefined;
}

export function attributesXml(request: AttributesRequest, object: ObjectAttributes): XmlNode {
  const content = request.attributes.flatMap((name) => attributeXml(name, request.parts, object));
  return ["GetObjectAttributesResponse", content];
}

function attributeXml(
  name: Attribute,
  query: PartsQuery,
  { etag, checksum, storageClass, size, parts }: ObjectAttributes,
): readonly XmlNode[] {
  switch (name) {
    case "ETag":
      // Unlike in all other responses, the ETag is not quoted.
      return [[name, etag]];
    case "Checksum":
      return checksum === undefined ? [] : [[name, checksumXml(checksum)]];
    case "ObjectParts":
      return parts === undefined ? [] : [[name, partsXml(query, parts)]];
    case "StorageClass":
      return [[name, storageClass]];
    case "ObjectSize":
      return [[name, String(size)]];
  }
}

function partsXml(
  { after, limit }: PartsQuery,
  { total, listed, isTruncated }: NonNullable<ObjectAttributes["parts"]>,
): readonly XmlNode[] {
  return [
    ["PartsCount", String(total)],
    ["PartNumberMarker", String(after)],
    ["NextPartNumberMarker", String(listed.at(-1)?.number ?? after)],
    ["MaxParts", String(limit)],
    ["IsTruncated", String(isTruncated)],
    ...listed.map((part): XmlNode => {
      const fields = fieldsXml({ PartNumber: part.number, Size: part.size });
      return ["Part", [...fields, ...checksumXml(part.checksum)]];
    }),
  ];
}
