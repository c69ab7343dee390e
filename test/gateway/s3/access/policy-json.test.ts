import { expect, test } from "vitest";
import {
  asStrings,
  MAX_POLICY_BYTES,
  readPolicyJson,
} from "../../../../gateway/s3/access/policy-json.ts";
import { codeOf } from "./fixture.ts";

test("rejects duplicate keys, even if they are escaped differently", () => {
  const conditions = (first: string, second: string) =>
    `{"Condition": {"${first}": {"a": "{\\"x"}, "${second}": {"a": "2"}}}`;
  expect(codeOf(() => readPolicyJson(conditions("Bool", "Null")))).toBe("none");
  expect(() => readPolicyJson(conditions("Bool", "Bool"))).toThrow('"Bool" occurs twice');
  expect(() => readPolicyJson(conditions("Bool", "\\u0042ool"))).toThrow('"Bool" occurs twice');
});

test.each([
  ["not JSON", "{"],
  ["not an object", "[]"],
  ["too long", `{"Id": "${"a".repeat(MAX_POLICY_BYTES)}"}`],
])("rejects a policy that is %s", (_, text) => {
  expect(codeOf(() => readPolicyJson(text))).toBe("MalformedPolicy");
});

test("accepts a single string in place of a list", () => {
  expect(asStrings("a", "Action")).toEqual(["a"]);
  expect(() => asStrings(["a", 1], "Action")).toThrow(
    "Action must be a string or a list of strings",
  );
  expect(() => asStrings([], "Action")).toThrow();
});
