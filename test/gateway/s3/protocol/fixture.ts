import * as fc from "fast-check";
import { expect } from "vitest";
import { writeXml, type XmlNode } from "../../../../client/s3/protocol/xml-writer.ts";
import type { HttpRequest } from "../../../../gateway/s3/protocol/request.ts";

/** Compares byte for byte, ignoring the line breaks and indentation of `document`. */
export function expectXml(node: XmlNode, document: string): void {
  const lines = document.trim().replace(/\s*\n\s*/g, "");
  const declared = `<?xml version="1.0" encoding="UTF-8"?>\n${lines}`;
  const namespace = 'xmlns="http://s3.amazonaws.com/doc/2006-03-01/"';
  expect(writeXml(node)).toBe(declared.replace("xmlns", namespace));
}

/** Matches an error by its code, for `toThrow`. */
export function withCode(code: string) {
  return expect.objectContaining({ code });
}

const codePoint = fc.oneof(
  fc.integer({ min: 0, max: 0xff }),
  fc.integer({ min: 0, max: 0xd7ff }),
  fc.integer({ min: 0xe000, max: 0x10ffff }),
);

/** Any Unicode text, including control characters. fast-check's "binary" unit is slow to load. */
export const anyText = fc.string({ unit: codePoint.map((code) => String.fromCodePoint(code)) });

/** Builds a request from a line such as "GET /bucket?acl". */
export function requestOf(line: string, headers: Record<string, string> = {}): HttpRequest {
  const [method = "", target = ""] = line.split(" ");
  const [rawPath = "", ...rawQuery] = target.split("?");
  const all = { host: "localhost", ...headers };
  return { method, rawPath, rawQuery: rawQuery.join("?"), headers: all, remoteAddress: "::1" };
}
