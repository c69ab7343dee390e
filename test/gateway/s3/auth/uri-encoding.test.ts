import fc from "fast-check";
import { expect, test } from "vitest";
import {
  canonicalPath,
  canonicalQuery,
  parseQuery,
} from "../../../../gateway/s3/auth/uri-encoding.ts";

test.each([
  ["/", "/"],
  ["/b//a/../k/", "/b//a/../k/"],
  ["/b/a%2fb c+%c3%bc", "/b/a%2Fb%20c%2B%C3%BC"],
  ["/b/100%", "/b/100%25"],
])("the path %s is signed as %s", (rawPath, canonical) => {
  expect(canonicalPath(rawPath)).toBe(canonical);
});

test("queries are sorted by what is encoded, with duplicates and without values", () => {
  const query = "prefix=a/b&acl&x=2&x=%31&prefix=&a%2Db=1+2&&%7e=~";
  expect(canonicalQuery(parseQuery(query))).toBe("a-b=1%202&acl=&prefix=&prefix=a%2Fb&x=1&x=2&~=~");
});

test("it does not matter which characters of a path a client escapes", () => {
  const escaped = (character: string): string =>
    Array.from(Buffer.from(character), (byte) => `%${byte.toString(16).padStart(2, "0")}`).join("");
  const character = fc.tuple(fc.string({ minLength: 1, maxLength: 1 }), fc.boolean());
  fc.assert(
    fc.property(fc.array(character), (characters) => {
      const names = characters.filter(([one]) => one !== "/" && one !== "%");
      const some = names.map(([one, isEscaped]) => (isEscaped ? escaped(one) : one)).join("");
      const all = names.map(([one]) => escaped(one)).join("");
      expect(canonicalPath(`/${some}`)).toBe(canonicalPath(`/${all}`));
    }),
  );
});
