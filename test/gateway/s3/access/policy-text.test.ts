import { expect, test } from "vitest";
import { matchesText, parsePolicyText } from "../../../../gateway/s3/access/policy-text.ts";
import { factsOf, variable } from "./fixture.ts";

const WITH_ALL = { hasWildcards: true, hasVariables: true };

test.each([
  [`home/${variable("aws:username")}/*`, "home/bob/a", true],
  [`home/${variable("aws:username")}/*`, "home/alice/a", false],
  [variable("aws:referer"), "*", false],
  [variable("aws:referer, 'none'"), "none", true],
  [`a${variable("*")}b${variable("?")}${variable("$")}`, "a*b?$", true],
  [`a${variable("*")}b${variable("?")}${variable("$")}`, "axb?$", false],
])("%s matches %s: %s", (text, actual, expected) => {
  expect(matchesText(parsePolicyText(text, WITH_ALL), actual, factsOf())).toBe(expected);
});

test("what a client says in a variable is no wildcard", () => {
  const text = parsePolicyText(variable("s3:prefix"), WITH_ALL);
  const facts = factsOf({ query: new Map([["prefix", "*"]]) });
  expect(matchesText(text, "secret", facts)).toBe(false);
  expect(matchesText(text, "*", facts)).toBe(true);
});

test("a variable that does not exist is refused, but in old policies it is text", () => {
  expect(() => parsePolicyText(variable("aws:user"), WITH_ALL)).toThrow(
    `${variable("aws:user")} is not known`,
  );
  const old = parsePolicyText(variable("aws:user"), { hasWildcards: true, hasVariables: false });
  expect(matchesText(old, variable("aws:user"), factsOf())).toBe(true);
});
