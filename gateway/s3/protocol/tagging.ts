/** Bucket and object tags, sorted by key: XML, the x-amz-tagging header and the stored form. */

import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { encodeUri } from "../../../client/s3/protocol/uri.ts";
import {
  checkChildren,
  childrenNamed,
  readXml,
  requiredChild,
  requiredText,
  type XmlElement,
  type XmlSource,
} from "../../../client/s3/protocol/xml-reader.ts";
import { fieldsXml, type XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import { list, record, str, type TypeOf } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { formFields } from "./request.ts";

export const MAX_BUCKET_TAGS = 50;
export const MAX_OBJECT_TAGS = 10;
const MAX_KEY_LENGTH = 128;
const MAX_VALUE_LENGTH = 256;

const tag = record({ key: str, value: str });
export type Tag = TypeOf<typeof tag>;
export const tagList = list(tag, { max: MAX_BUCKET_TAGS });
export type Tags = TypeOf<typeof tagList>;
export const storedTags = versioned(1, tagList);

export function readTagging(body: XmlSource, max: number): Tags {
  const root = readXml(body, "Tagging");
  checkChildren(root, "TagSet");
  const set = requiredChild(root, "TagSet");
  checkChildren(set, "Tag");
  return validateTags(childrenNamed(set, "Tag").map(readTag), max);
}

export function readTag(element: XmlElement): Tag {
  checkChildren(element, "Key", "Value");
  return { key: requiredText(element, "Key"), value: requiredText(element, "Value") };
}

/** Parses `a=1&b=2`, which is encoded like a query string. */
export function readTaggingHeader(header: string | undefined): Tags {
  let fields: ReturnType<typeof formFields>;
  try {
    fields = formFields(header ?? "");
  } catch (cause) {
    throw invalidHeader(cause);
  }
  return validateTags(
    fields.map(([key, value]) => ({ key, value })),
    MAX_OBJECT_TAGS,
  );
}

function invalidHeader(cause: unknown): S3Error {
  const message = "The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded.";
  return new S3Error("InvalidArgument", message, { cause });
}

/** Validates tags and sorts them by key. */
export function validateTags(tags: readonly Tag[], max: number): Tags {
  if (tags.length > max)
    throw new S3Error("InvalidTag", `The tag count cannot be greater than ${max}.`);
  const keys = new Set<string>();
  for (const { key, value } of tags) {
    const details = { TagKey: key, TagValue: value };
    if (key === "" || key.length > MAX_KEY_LENGTH) {
      throw new S3Error("InvalidTag", "The TagKey you have provided is invalid", { details });
    }
    if (value.length > MAX_VALUE_LENGTH) {
      throw new S3Error("InvalidTag", "The TagValue you have provided is invalid", { details });
    }
    if (keys.has(key)) {
      const reason = "Cannot provide multiple Tags with the same key";
      throw new S3Error("InvalidTag", reason, { details });
    }
    keys.add(key);
  }
  return tags.toSorted((left, right) => (left.key < right.key ? -1 : 1));
}

export function taggingXml(tags: Tags): XmlNode {
  return ["Tagging", [["TagSet", tags.map(tagXml)]]];
}

export function tagXml({ key, value }: Tag): XmlNode {
  return ["Tag", fieldsXml({ Key: key, Value: value })];
}

export function tagMap(tags: Tags): ReadonlyMap<string, string> {
  return new Map(tags.map(({ key, value }) => [key, value]));
}

/** Formats tags as in the header x-amz-tagging. */
export function formatTagQuery(tags: Tags): string {
  return tags.map(({ key, value }) => `${encodeUri(key)}=${encodeUri(value)}`).join("&");
}
