import { expect, test } from "vitest";
import {
  readTagging,
  readTaggingHeader,
  taggingXml,
} from "../../../../gateway/s3/protocol/tagging.ts";
import { writeXml } from "../../../../gateway/s3/xml/xml-writer.ts";
import { expectXml } from "./fixture.ts";

const tagsOf = (count: number, key = "", value = "") =>
  Array.from({ length: count }, (_, index) => ({ key: `${index}${key}`, value }));
const bodyOf = (tags: ReturnType<typeof tagsOf>) => writeXml(taggingXml(tags));

test("sorts tags by key and round-trips them", () => {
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

test("a missing header and an empty TagSet both mean no tags", () => {
  expect(readTaggingHeader(undefined)).toEqual([]);
  expect(readTagging("<Tagging><TagSet/></Tagging>", 10)).toEqual([]);
});

test("accepts the maximum number and length of tags", () => {
  const tags = tagsOf(10, "k".repeat(127), "v".repeat(256));
  expect(readTagging(bodyOf(tags), 10)).toEqual(tags);
});

test.each([
  ["too many tags", tagsOf(11)],
  ["a long key", tagsOf(1, "k".repeat(128))],
  ["a long value", tagsOf(1, "", "v".repeat(257))],
  ["an empty key", [{ key: "", value: "a" }]],
  ["a duplicate key", [...tagsOf(1), ...tagsOf(1)]],
])("rejects %s in XML and in the header", (_, tags) => {
  const header = tags.map(({ key, value }) => `${key}=${value}`).join("&");
  const invalid = expect.objectContaining({ code: "InvalidTag" });
  expect(() => readTagging(bodyOf(tags), 10)).toThrow(invalid);
  expect(() => readTaggingHeader(header)).toThrow(invalid);
});

test("rejects a header with invalid percent-encoding", () => {
  expect(() => readTaggingHeader("a=%")).toThrow(
    expect.objectContaining({ code: "InvalidArgument" }),
  );
});
