import fc from "fast-check";
import { expect, test } from "vitest";
import { matchesWildcards, withWildcards } from "../../../../gateway/s3/access/wildcard.ts";

/** Tries everything, and is slow at it. */
function dumbMatch(pattern: readonly string[], text: readonly string[]): boolean {
  const [first, ...rest] = pattern;
  if (first === undefined) return text.length === 0;
  if (first === "*") {
    return dumbMatch(rest, text) || (text.length > 0 && dumbMatch(pattern, text.slice(1)));
  }
  return text.length > 0 && (first === "?" || first === text[0]) && dumbMatch(rest, text.slice(1));
}

test("texts match as trying every way says", () => {
  const texts = (...characters: readonly string[]) =>
    fc.array(fc.constantFrom(...characters), { maxLength: 9 });
  fc.assert(
    fc.property(texts("a", "b", "*", "?", "😀"), texts("a", "b", "😀"), (pattern, text) => {
      const matches = matchesWildcards(withWildcards(pattern.join("")), text.join(""));
      expect(matches).toBe(dumbMatch(pattern, text));
    }),
    { numRuns: 2000 },
  );
});

test("a wildcard in what a client sends is a character like others", () => {
  expect(matchesWildcards("a*", "ab")).toBe(false);
  expect(matchesWildcards(withWildcards("ab"), "a*")).toBe(false);
});

test("many stars take no longer than a few", () => {
  const pattern = withWildcards(`${"a*".repeat(500)}b`);
  expect(matchesWildcards(pattern, "a".repeat(2000))).toBe(false);
});
