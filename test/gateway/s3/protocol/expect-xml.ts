import { expect } from "vitest";
import { writeXml, type XmlNode } from "../../../../gateway/s3/xml/xml-writer.ts";

/** The document byte for byte, but for the line breaks and spaces that make it readable here. */
export function expectXml(node: XmlNode, document: string): void {
  const lines = document.trim().replace(/\s*\n\s*/g, "");
  const declared = `<?xml version="1.0" encoding="UTF-8"?>\n${lines}`;
  const namespace = 'xmlns="http://s3.amazonaws.com/doc/2006-03-01/"';
  expect(writeXml(node)).toBe(declared.replace("xmlns", namespace));
}
