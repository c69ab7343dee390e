import { expect, test } from "vitest";
import {
  readTagging,
  readTaggingHeader,
  taggingXml,
} from "../../../../gateway/s3/protocol/tagging.ts";
import { writeXml } from "../../../../gateway/s3/xml/xml-writer.ts";
import { expectXml } from "./expect-xml.ts";

const tagsOf = (count: number, key = "", value = "") =>
  Array.from({ length: count }, (_, index) => ({ key: `${index}${key}`, value }));
const bodyOf = (tags: ReturnType<typeof tagsOf>) => writeXml(taggingXml(tags));

test("tags are written in the order of their keys, and read back", () => {
  const tags = readTaggingHeader("foo=bar&a%20b=%C3%A9%3D&bar");
  expectXml(
    taggingXml(tags),
    `<Tagging xmlns><TagSet>
       <Tag><Key>a b</Key><Value>é=</Value></Tag>
       <Tag><Key>bar</Key><Value></Value></Tag>
       <Tag><Key>foo</Key><Value>bar</Value></Tag>
     </TagSet></Tagging>`,
  );
  expect(readTagging(bodyOf([...tags].reverse()), 10)).toEqual(tags);
});

test("no header and an empty set are no tags", () => {
  expect(readTaggingHeader(undefined)).toEqual([]);
  expect(readTagging("<Tagging><TagSet/></Tagging>", 10)).toEqual([]);
});

test("as many and as long as allowed", () => {
  const tags = tagsOf(10, "k".repeat(127), "v".repeat(256));
  expect(readTagging(bodyOf(tags), 10)).toEqual(tags);
});

test.each([
  ["more than allowed", tagsOf(11)],
  ["a long key", tagsOf(1, "k".repeat(128))],
  ["a long value", tagsOf(1, "", "v".repeat(257))],
  ["an empty key", [{ key: "", value: "a" }]],
  ["the same key twice", [...tagsOf(1), ...tagsOf(1)]],
])("%s is an invalid tag, in a document and in a header", (_, tags) => {
  const header = tags.map(({ key, value }) => `${key}=${value}`).join("&");
  const invalid = expect.objectContaining({ code: "InvalidTag" });
  expect(() => readTagging(bodyOf(tags), 10)).toThrow(invalid);
  expect(() => readTaggingHeader(header)).toThrow(invalid);
});

test("a header that is not encoded is refused", () => {
  expect(() => readTaggingHeader("a=%")).toThrow(
    expect.objectContaining({ code: "InvalidArgument" }),
  );
});
