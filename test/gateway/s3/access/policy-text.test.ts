import { expect, test } from "vitest";
import { matchesText, parsePolicyText } from "../../../../gateway/s3/access/policy-text.ts";
import { conditionContext, variable } from "./fixture.ts";

const WITH_ALL = { hasWildcards: true, hasVariables: true };

test.each([
  [`home/${variable("aws:username")}/*`, "home/bob/a", true],
  [`home/${variable("aws:username")}/*`, "home/alice/a", false],
  [variable("aws:referer"), "*", false],
  [variable("aws:referer, 'none'"), "none", true],
  [`a${variable("*")}b${variable("?")}${variable("$")}`, "a*b?$", true],
  [`a${variable("*")}b${variable("?")}${variable("$")}`, "axb?$", false],
])("%s matches %s: %s", (text, actual, expected) => {
  expect(matchesText(parsePolicyText(text, WITH_ALL), actual, conditionContext())).toBe(expected);
});

test("does not interpret wildcards in the value of a variable", () => {
  const text = parsePolicyText(variable("s3:prefix"), WITH_ALL);
  const facts = conditionContext({ query: new Map([["prefix", "*"]]) });
  expect(matchesText(text, "secret", facts)).toBe(false);
  expect(matchesText(text, "*", facts)).toBe(true);
});

test("rejects unknown variables, which are literal text in 2008 policies", () => {
  expect(() => parsePolicyText(variable("aws:user"), WITH_ALL)).toThrow(
    `Invalid policy variable: ${variable("aws:user")}`,
  );
  const old = parsePolicyText(variable("aws:user"), { hasWildcards: true, hasVariables: false });
  expect(matchesText(old, variable("aws:user"), conditionContext())).toBe(true);
});
