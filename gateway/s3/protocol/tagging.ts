/** Tags of buckets and objects: in documents, in the header x-amz-tagging, and as they are stored, in the order of their keys. */
import { list, record, str, type TypeOf } from "../../../cluster/wire/codec.ts";
import {
  all,
  checkChildren,
  only,
  onlyText,
  readXml,
  type XmlElement,
  type XmlSource,
} from "../xml/xml-reader.ts";
import type { XmlNode } from "../xml/xml-writer.ts";
import { S3Error } from "./s3-error.ts";
import { formFields } from "./uri.ts";

export const BUCKET_TAGS_MAX = 50;
export const OBJECT_TAGS_MAX = 10;
const KEY_LENGTH_MAX = 128;
const VALUE_LENGTH_MAX = 256;

const tag = record({ key: str, value: str });
export type Tag = TypeOf<typeof tag>;
export const tagList = list(tag, { max: BUCKET_TAGS_MAX });
export type Tags = TypeOf<typeof tagList>;

export function readTagging(body: XmlSource, max: number): Tags {
  const root = readXml(body, "Tagging");
  checkChildren(root, "TagSet");
  const set = only(root, "TagSet");
  checkChildren(set, "Tag");
  return checkedTags(all(set, "Tag").map(readTag), max);
}

export function readTag(element: XmlElement): Tag {
  checkChildren(element, "Key", "Value");
  return { key: onlyText(element, "Key"), value: onlyText(element, "Value") };
}

/** `a=1&b=2`, encoded as a query. */
export function readTaggingHeader(header: string | undefined): Tags {
  let fields: ReturnType<typeof formFields>;
  try {
    fields = formFields(header ?? "");
  } catch (cause) {
    throw unreadableHeader(cause);
  }
  return checkedTags(
    fields.map(([key, value]) => ({ key, value })),
    OBJECT_TAGS_MAX,
  );
}

function unreadableHeader(cause: unknown): S3Error {
  const shape = "The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded.";
  return new S3Error("InvalidArgument", shape, { cause });
}

/** Those of a bucket, of an object or of a filter. */
export function checkedTags(tags: readonly Tag[], max: number): Tags {
  if (tags.length > max) throw new S3Error("InvalidTag", `There cannot be more than ${max} tags.`);
  const keys = new Set<string>();
  for (const { key, value } of tags) {
    const details = { TagKey: key, TagValue: value };
    if (key === "" || key.length > KEY_LENGTH_MAX) {
      throw new S3Error("InvalidTag", "The TagKey you have provided is invalid", { details });
    }
    if (value.length > VALUE_LENGTH_MAX) {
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
  return [
    "Tag",
    [
      ["Key", key],
      ["Value", value],
    ],
  ];
}

export function tagMap(tags: Tags): ReadonlyMap<string, string> {
  return new Map(tags.map(({ key, value }) => [key, value]));
}
