import fc from "fast-check";
import { expect, test } from "vitest";
import { readXml, requiredText } from "../../../../gateway/s3/xml/xml-reader.ts";
import {
  element,
  elementsOf,
  encodeXml,
  optionalNode,
  writeXml,
} from "../../../../gateway/s3/xml/xml-writer.ts";
import { anyText } from "../protocol/fixture.ts";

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

test("round-trips any text, replacing characters that XML cannot represent", () => {
  fc.assert(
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
