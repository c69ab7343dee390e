/** GetObjectAttributes: what HeadObject says and more, but only what is asked for. */

import type { XmlNode } from "../xml/xml-writer.ts";
import { checksumXml, type ObjectChecksum } from "./checksum-xml.ts";
import type { HttpRequest } from "./http-request.ts";
import { type PartsQuery, readPartsQuery } from "./listing-query.ts";
import type { ListedPart } from "./listing-xml.ts";
import { S3Error } from "./s3-error.ts";

/** In the order of the answer. */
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
  const asked = names.split(",").map((name) => name.trim());
  const stranger = asked.find((name) => !ATTRIBUTES.some((attribute) => attribute === name));
  if (stranger !== undefined) {
    const details = { ArgumentName: "x-amz-object-attributes", ArgumentValue: stranger };
    throw new S3Error("InvalidArgument", "Invalid attribute name specified.", { details });
  }
  const parts = new Map([
    ["max-parts", max],
    ["part-number-marker", after],
  ]);
  return {
    attributes: ATTRIBUTES.filter((attribute) => asked.includes(attribute)),
    parts: readPartsQuery(parts),
  };
}

export interface ObjectAttributes {
  readonly etag: string;
  readonly checksum: ObjectChecksum | undefined;
  readonly storageClass: string;
  readonly size: number;
  /** Undefined if it came as a whole. */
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
      // Here, and nowhere else, without quotes.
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
      const content: readonly XmlNode[] = [
        ["PartNumber", String(part.number)],
        ["Size", String(part.size)],
        ...checksumXml(part.checksum),
      ];
      return ["Part", content];
    }),
  ];
}
