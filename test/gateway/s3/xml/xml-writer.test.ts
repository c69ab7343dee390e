import fc from "fast-check";
import { expect, test } from "vitest";
import { onlyText, readXml } from "../../../../gateway/s3/xml/xml-reader.ts";
import {
  element,
  elementsOf,
  encodeXml,
  given,
  writeXml,
} from "../../../../gateway/s3/xml/xml-writer.ts";
import { anyText } from "../protocol/any-text.ts";

test("a document is the declaration, the namespace and its elements in order", () => {
  const node = ["A", [["B", "1"], ...given("C", 0), ...given("D", undefined), ["E", []]]] as const;
  expect(writeXml(node)).toBe(
    '<?xml version="1.0" encoding="UTF-8"?>\n' +
      '<A xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><B>1</B><C>0</C><E></E></A>',
  );
  expect(writeXml(["Error", [["Code", "X"]], { id: '"<' }])).toMatch(
    /\n<Error id="&quot;&lt;"><Code>X<\/Code><\/Error>$/,
  );
});

test("any text is read back as it was, but for characters that XML cannot say", () => {
  fc.assert(
    fc.property(anyText, (text) => {
      const document = readXml(writeXml(["A", [["Key", text]]]), "A");
      // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what XML cannot say.
      const sayable = text.replace(/[\0-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]/g, "\ufffd");
      expect(onlyText(document, "Key")).toBe(sayable);
    }),
  );
});

test("a long document is the same in bytes, whatever its characters", () => {
  const names = Array.from({ length: 5_000 }, (_, index) => `<${index} \u{1f33f}ä`);
  const asData = ["List", names.map((name) => ["Key", name] as const)] as const;
  const asText = ["List", [elementsOf(names, (name) => element("Key", name))]] as const;
  expect(writeXml(asText)).toBe(writeXml(asData));
  for (const node of [asData, asText]) {
    expect(Buffer.from(encodeXml(node)).toString()).toBe(writeXml(asData));
  }
});
