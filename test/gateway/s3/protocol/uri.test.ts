import fc from "fast-check";
import { expect, test } from "vitest";
import { decodeUri, encodeUri, readQuery } from "../../../../gateway/s3/protocol/uri.ts";
import { anyText } from "./any-text.ts";

test("what is encoded decodes to itself, with plain characters and slashes only", () => {
  fc.assert(
    fc.property(anyText, (text) => {
      expect(encodeUri(text)).toMatch(/^(?:[\w.~/-]|%[0-9A-F]{2})*$/);
      expect(decodeUri(encodeUri(text))).toBe(text);
    }),
  );
});

test("bytes that a client did not encode are UTF-8 too", () => {
  const asNodeHasIt = Buffer.from("é%20ü").toString("latin1");
  expect(decodeUri(asNodeHasIt)).toBe("é ü");
});

test.each(["%", "%zz", "%ff", "%c3", "\u00ff"])("%j is no UTF-8", (text) => {
  expect(() => decodeUri(text)).toThrow(expect.objectContaining({ code: "InvalidURI" }));
});

test("of a parameter that came twice the first counts", () => {
  const query = readQuery("prefix=a+b%2Bc&uploads&prefix=d&x=1=2&&");
  expect([...query]).toEqual([
    ["prefix", "a b+c"],
    ["uploads", ""],
    ["x", "1=2"],
  ]);
});
