import { expect, test } from "vitest";
import {
  POLICY_SIZE_MAX,
  readPolicyJson,
  textsIn,
} from "../../../../gateway/s3/access/policy-json.ts";
import { codeOf } from "./fixture.ts";

test("a name that would push out another one is refused, however it is written", () => {
  const conditions = (first: string, second: string) =>
    `{"Condition": {"${first}": {"a": "{\\"x"}, "${second}": {"a": "2"}}}`;
  expect(codeOf(() => readPolicyJson(conditions("Bool", "Null")))).toBe("none");
  expect(() => readPolicyJson(conditions("Bool", "Bool"))).toThrow('"Bool" occurs twice');
  expect(() => readPolicyJson(conditions("Bool", "\\u0042ool"))).toThrow('"Bool" occurs twice');
});

test.each([
  ["no JSON", "{"],
  ["no object", "[]"],
  ["too long", `{"Id": "${"a".repeat(POLICY_SIZE_MAX)}"}`],
])("a policy is refused that is %s", (_, text) => {
  expect(codeOf(() => readPolicyJson(text))).toBe("MalformedPolicy");
});

test("one text stands for a list of it", () => {
  expect(textsIn("a", "Action")).toEqual(["a"]);
  expect(() => textsIn(["a", 1], "Action")).toThrow("Action must be a text or a list of texts");
  expect(() => textsIn([], "Action")).toThrow();
});
