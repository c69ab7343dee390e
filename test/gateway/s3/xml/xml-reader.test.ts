import { expect, test } from "vitest";
import {
  checkChildren,
  onlyText,
  optional,
  parseXmlInSlices,
  readXml,
  XML_SIZE_MAX,
} from "../../../../gateway/s3/xml/xml-reader.ts";

const malformed = expect.objectContaining({ code: "MalformedXML" });

test("namespaces, prefixes, a byte order mark and CDATA make no difference", () => {
  const plain = readXml("<Tag><Key>a &amp; b</Key></Tag>", "Tag");
  expect(onlyText(plain, "Key")).toBe("a & b");
  const other = readXml(
    Buffer.from(
      '\ufeff<?xml version="1.0"?>\n<s:Tag xmlns:s="x"><s:Key>a <![CDATA[& b]]></s:Key></s:Tag>',
    ),
    "Tag",
  );
  expect(onlyText(other, "Key")).toBe("a & b");
});

test.each([
  ["nothing", ""],
  ["another root", "<Tags/>"],
  ["a truncated document", "<Tag><Key>a</Key>"],
  ["two roots", "<Tag/><Tag/>"],
  ["bytes that are not UTF-8", Buffer.from("<Tag>\xff</Tag>", "latin1")],
  ["an entity bomb", '<!DOCTYPE Tag [<!ENTITY a "aaaa">]><Tag>&a;</Tag>'],
  ["an unknown entity", "<Tag>&a;</Tag>"],
  ["deep nesting", `${"<Tag>".repeat(17)}${"</Tag>".repeat(17)}`],
  ["too many elements", `<Tag>${"<a/>".repeat(100_000)}</Tag>`],
  ["too long a document", `<Tag>${" ".repeat(XML_SIZE_MAX)}</Tag>`],
])("%s is refused", (_, text) => {
  expect(() => readXml(text, "Tag")).toThrow(malformed);
});

test("an element that is not known, came twice or holds others is refused where it matters", () => {
  const tag = readXml("<Tag><Key>a</Key><Key>b</Key><Value><b/></Value></Tag>", "Tag");
  expect(() => checkChildren(tag, "Key")).toThrow(malformed);
  expect(() => optional(tag, "Key")).toThrow(malformed);
  expect(() => onlyText(tag, "Value")).toThrow(malformed);
  expect(() => onlyText(tag, "Other")).toThrow(malformed);
});

test("pauses between slices, which may split entities, line ends and surrogate pairs", async () => {
  // The unit has an odd length, so a slice boundary falls on each of its positions.
  const document = Buffer.from(`<Tag>${"&amp;\r\n\u{1f600}".repeat(40_000)}</Tag>`);
  let pauses = 0;
  const { text } = await parseXmlInSlices(document, async () => void pauses++);
  expect(text).toBe("&\n\u{1f600}".repeat(40_000));
  expect(pauses).toBe(10);
});
