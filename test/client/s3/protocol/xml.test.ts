import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  checkChildren,
  MAX_XML_BYTES,
  optionalChild,
  parseXmlInSlices,
  readXml,
  requiredText,
} from "../../../../client/s3/protocol/xml-reader.ts";
import {
  element,
  elementsOf,
  encodeXml,
  optionalNode,
  writeXml,
} from "../../../../client/s3/protocol/xml-writer.ts";
import { anyText, withCode } from "../../../gateway/s3/protocol/fixture.ts";

const malformed = withCode("MalformedXML");

test("ignores namespaces, prefixes and a byte order mark, and reads CDATA", () => {
  const plain = readXml("<Tag><Key>a &amp; b</Key></Tag>", "Tag");
  expect(requiredText(plain, "Key")).toBe("a & b");
  const other = readXml(
    Buffer.from(
      '\ufeff<?xml version="1.0"?>\n<s:Tag xmlns:s="x"><s:Key>a <![CDATA[& b]]></s:Key></s:Tag>',
    ),
    "Tag",
  );
  expect(requiredText(other, "Key")).toBe("a & b");
});

test.each([
  ["an empty document", ""],
  ["another root", "<Tags/>"],
  ["a truncated document", "<Tag><Key>a</Key>"],
  ["two roots", "<Tag/><Tag/>"],
  ["bytes that are not UTF-8", Buffer.from("<Tag>\xff</Tag>", "latin1")],
  ["an entity bomb", '<!DOCTYPE Tag [<!ENTITY a "aaaa">]><Tag>&a;</Tag>'],
  ["an unknown entity", "<Tag>&a;</Tag>"],
  ["deep nesting", `${"<Tag>".repeat(17)}${"</Tag>".repeat(17)}`],
  ["too many elements", `<Tag>${"<a/>".repeat(100_000)}</Tag>`],
  ["an oversized document", `<Tag>${" ".repeat(MAX_XML_BYTES)}</Tag>`],
])("rejects %s", (_, text) => {
  expect(() => readXml(text, "Tag")).toThrow(malformed);
});

test("the accessors reject unknown, repeated, nested and missing elements", () => {
  const tag = readXml("<Tag><Key>a</Key><Key>b</Key><Value><b/></Value></Tag>", "Tag");
  expect(() => checkChildren(tag, "Key")).toThrow(malformed);
  expect(() => optionalChild(tag, "Key")).toThrow(malformed);
  expect(() => requiredText(tag, "Value")).toThrow(malformed);
  expect(() => requiredText(tag, "Other")).toThrow(malformed);
});

test("yields between input slices, which may split entities, line ends and surrogate pairs", async () => {
  // The repeated text has an odd length, so a slice boundary falls on each of its positions.
  const document = Buffer.from(`<Tag>${"&amp;\r\n\u{1f600}".repeat(40_000)}</Tag>`);
  let pauses = 0;
  const { text } = await parseXmlInSlices(document, async () => void pauses++);
  expect(text).toBe("&\n\u{1f600}".repeat(40_000));
  expect(pauses).toBe(10);
});

test("writes the declaration, the namespace and the elements in order", () => {
  const node = [
    "A",
    [["B", "1"], ...optionalNode("C", 0), ...optionalNode("D", undefined), ["E", []]],
  ] as const;
  expect(writeXml(node)).toBe(
    '<?xml version="1.0" encoding="UTF-8"?>\n' +
      '<A xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><B>1</B><C>0</C><E></E></A>',
  );
  expect(writeXml(["Error", [["Code", "X"]], { id: '"<' }])).toMatch(
    /\n<Error id="&quot;&lt;"><Code>X<\/Code><\/Error>$/,
  );
});

test("round-trips any text, replacing characters that XML cannot represent", async () => {
  await fc.assert(
    fc.property(anyText, (text) => {
      const document = readXml(writeXml(["A", [["Key", text]]]), "A");
      // biome-ignore lint/suspicious/noControlCharactersInRegex: XML cannot represent them.
      const representable = text.replace(/[\0-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]/g, "\ufffd");
      expect(requiredText(document, "Key")).toBe(representable);
    }),
  );
});

test("encodeXml and writeXml agree on a long non-ASCII document", () => {
  const names = Array.from({ length: 5_000 }, (_, index) => `<${index} \u{1f33f}ä`);
  const asData = ["List", names.map((name) => ["Key", name] as const)] as const;
  const asText = ["List", [elementsOf(names, (name) => element("Key", name))]] as const;
  expect(writeXml(asText)).toBe(writeXml(asData));
  for (const node of [asData, asText]) {
    expect(Buffer.from(encodeXml(node)).toString()).toBe(writeXml(asData));
  }
});
