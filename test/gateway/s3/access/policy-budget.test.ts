import { expect, test, vi } from "vitest";
import { evaluatePolicy, parseBucketPolicy } from "../../../../gateway/s3/access/policy.ts";
import { startBucket } from "../handlers/gateway-fixture.ts";
import { factsOf, variable } from "./fixture.ts";

const resources = (count: number, pattern: string) => ({
  Resource: Array(count).fill(`arn:aws:s3:::bucket/${pattern}`),
});

function policyOf(statement: object): string {
  const Statement = { Effect: "Deny", Principal: "*", Action: "*", Resource: "*", ...statement };
  return JSON.stringify({ Version: "2012-10-17", Statement });
}

function evaluate(statement: object, headers: Record<string, string> = {}) {
  const policy = parseBucketPolicy(policyOf(statement), { name: "bucket", tenant: "" });
  const resource = `bucket/${"a".repeat(1024)}`;
  return evaluatePolicy(policy, { ...factsOf({ headers }), action: "s3:GetObject", resource });
}

test("a policy of the maximum size with ordinary wildcards fits the budget", () => {
  expect(evaluate(resources(700, "*.jpg"))).toBeUndefined();
});

const referer = variable("aws:referer");
const manyTags = Array.from({ length: 5_000 }, (_, index) => index).join("&");

test.each<[string, object, Record<string, string>]>([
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
    { "x-amz-tagging": manyTags },
  ],
])("denies a request that exceeds the budget through %s", (_, statement, headers) => {
  expect(() => evaluate(statement, headers)).toThrow("too expensive");
});

test("DeleteObjects yields to the event loop between policy evaluations", async () => {
  const world = await startBucket();
  await world.caller().put("/bucket?policy", policyOf({}));
  const soon = vi.spyOn(world.clock, "soon");
  const body = `<Delete>${"<Object><Key>k</Key></Object>".repeat(100)}</Delete>`;
  expect((await world.caller("").post("/bucket?delete", body)).all("Code")).toHaveLength(100);
  expect(soon).toHaveBeenCalledTimes(100);
});

test("the owner can delete a policy that exceeds the budget", async () => {
  const alice = (await startBucket()).caller();
  const Condition = { StringLike: { "aws:UserAgent": Array(170).fill(`*${"?".repeat(100)}!`) } };
  await alice.put("/bucket?policy", policyOf({ Condition }));
  const headers = { "user-agent": "a".repeat(200) };
  expect((await alice.get("/bucket", headers)).text).toContain("too expensive");
  expect((await alice.delete("/bucket?policy", headers)).outcome).toBe("204");
});
