import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import type { RequestContext } from "../../../../gateway/s3/access/condition-keys.ts";
import { evaluatePolicy, parseBucketPolicy } from "../../../../gateway/s3/access/policy.ts";
import { encodeWildcards, matchesWildcards } from "../../../../gateway/s3/access/wildcard.ts";
import { startBucket } from "../handlers/gateway-fixture.ts";
import { conditionContext, policyJson, variable } from "./fixture.ts";

/** A brute-force reference implementation. */
function referenceMatch(pattern: readonly string[], text: readonly string[]): boolean {
  const [first, ...rest] = pattern;
  if (first === undefined) return text.length === 0;
  if (first === "*") {
    return (
      referenceMatch(rest, text) || (text.length > 0 && referenceMatch(pattern, text.slice(1)))
    );
  }
  return (
    text.length > 0 && (first === "?" || first === text[0]) && referenceMatch(rest, text.slice(1))
  );
}

test("agrees with a brute-force matcher", async () => {
  const texts = (...characters: readonly string[]) =>
    fc.array(fc.constantFrom(...characters), { maxLength: 9 });
  await fc.assert(
    fc.property(texts("a", "b", "*", "?", "😀"), texts("a", "b", "😀"), (pattern, text) => {
      const matches = matchesWildcards(encodeWildcards(pattern.join("")), text.join(""));
      expect(matches).toBe(referenceMatch(pattern, text));
    }),
    { numRuns: 2000 },
  );
});

test("treats * in request text as a literal character", () => {
  expect(matchesWildcards("a*", "ab")).toBe(false);
  expect(matchesWildcards(encodeWildcards("ab"), "a*")).toBe(false);
});

test("does not backtrack exponentially", () => {
  const pattern = encodeWildcards(`${"a*".repeat(500)}b`);
  expect(matchesWildcards(pattern, "a".repeat(2000))).toBe(false);
});

const resources = (count: number, pattern: string) => ({
  Resource: Array(count).fill(`arn:aws:s3:::bucket/${pattern}`),
});

function evaluate(statement: object, request: Partial<RequestContext> = {}) {
  const policy = parseBucketPolicy(policyJson({ Effect: "Deny", ...statement }), {
    name: "bucket",
    tenant: "",
  });
  const resource = `bucket/${"a".repeat(1024)}`;
  return evaluatePolicy(policy, {
    ...conditionContext(request),
    action: "s3:GetObject",
    resource,
  });
}

test("a policy of the maximum size with ordinary wildcards fits the evaluation budget", () => {
  expect(evaluate(resources(700, "*.jpg"))).toBeUndefined();
});

const referer = variable("aws:referer");
const manyTags = Array.from({ length: 5_000 }, (_, index) => ({ key: `${index}`, value: "" }));

test.each<[string, object, Partial<RequestContext>]>([
  ["backtracking wildcards", resources(35, `*${"a".repeat(500)}b`), {}],
  [
    "variables that expand to such wildcards",
    resources(400, `*${referer}b`),
    { referer: "a".repeat(500) },
  ],
  [
    "variables that expand to megabytes",
    resources(1, referer.repeat(1_000)),
    { referer: "a".repeat(30_000) },
  ],
  [
    "many values compared with many tags",
    { Condition: { NumericEquals: { "s3:RequestObjectTagKeys": Array(5_000).fill(-1) } } },
    { parameters: { tags: manyTags } },
  ],
])("denies a request that exceeds the evaluation budget through %s", (_, statement, request) => {
  expect(() => evaluate(statement, request)).toThrow("too expensive");
});

test("DeleteObjects yields to the event loop between policy evaluations", async () => {
  const fixture = await startBucket();
  await fixture.caller().put("/bucket?policy", policyJson({ Effect: "Deny" }));
  const soon = vi.spyOn(fixture.clock, "soon");
  const body = `<Delete>${"<Object><Key>k</Key></Object>".repeat(100)}</Delete>`;
  expect((await fixture.caller("").post("/bucket?delete", body)).all("Code")).toHaveLength(100);
  expect(soon).toHaveBeenCalledTimes(100);
});

test("the owner can delete a policy that exceeds the evaluation budget", async () => {
  const alice = (await startBucket()).caller();
  const Condition = { StringLike: { "aws:UserAgent": Array(170).fill(`*${"?".repeat(100)}!`) } };
  await alice.put("/bucket?policy", policyJson({ Effect: "Deny", Condition }));
  const headers = { "user-agent": "a".repeat(200) };
  expect((await alice.get("/bucket", headers)).text).toContain("too expensive");
  expect((await alice.delete("/bucket?policy", headers)).outcome).toBe("204");
});
