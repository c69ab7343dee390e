import { expect, test } from "vitest";
import { ANY_SIZE, checkFileSize, checkPolicy } from "../../../../gateway/s3/auth/post-policy.ts";

const nowMs = Date.UTC(2013, 4, 24);
const expiration = "2013-05-24T00:00:00.000Z";
const FORM = { bucket: "b", key: "foo.txt", acl: "private", "content-type": "text/plain" };
const CONDITIONS: readonly unknown[] = [
  { bucket: "b" },
  ["starts-with", "$key", "foo"],
  { acl: "private" },
  ["starts-with", "$Content-Type", "text/plain"],
];

function check(policy: object, form: Readonly<Record<string, string>> = FORM) {
  const encoded = Buffer.from(JSON.stringify(policy)).toString("base64");
  return checkPolicy(encoded, new Map(Object.entries(form)), nowMs);
}

const withConditions = (...more: readonly unknown[]) => ({
  expiration,
  conditions: [...CONDITIONS, ...more],
});

test("a form that its policy describes is taken, whatever the case of names", () => {
  expect(check(withConditions())).toEqual(ANY_SIZE);
  const conditions = [{ bUcKeT: "b" }, ["StArTs-WiTh", "$KeY", "foo"], ...CONDITIONS.slice(2)];
  expect(check({ expiration, conditions })).toEqual(ANY_SIZE);
});

test("the size has to be in all ranges, given as numbers or as text", () => {
  const ranges = [
    ["content-length-range", 5, "10"],
    ["content-length-range", 0, 100],
  ];
  const sizes = check(withConditions(...ranges));
  expect(sizes).toEqual({ min: 5, max: 10 });
  for (const size of [5, 10]) checkFileSize(size, sizes);
  expect(() => checkFileSize(11, sizes)).toThrow(
    expect.objectContaining({
      code: "EntityTooLarge",
      details: { ProposedSize: "11", MaxSizeAllowed: "10" },
    }),
  );
  expect(() => checkFileSize(4, sizes)).toThrow(
    expect.objectContaining({ code: "EntityTooSmall" }),
  );
});

test.each([
  [["starts-with", "$x-amz-meta-foo", "bar"], 'failed: ["starts-with", "$x-amz-meta-foo", "bar"]'],
  [["eq", "$key", "foo"], 'failed: ["eq", "$key", "foo"]'],
  [{ acl: "Private" }, 'failed: ["eq", "$acl", "Private"]'],
  [["starts-with", "$content-type", "text/plain,"], "failed"],
])("the condition %j does not hold", (condition, message) => {
  expect(() => check(withConditions(condition))).toThrow(
    expect.objectContaining({ code: "AccessDenied", message: expect.stringContaining(message) }),
  );
});

test("every field must be in a condition, but for those that only add a check", () => {
  const free = { policy: "", signature: "", "x-ignore-foo": "", "x-amz-checksum-sha256": "" };
  check(withConditions(), { ...FORM, ...free });
  expect(() => check(withConditions(), { ...FORM, "x-amz-meta-a": "", tagging: "" })).toThrow(
    "Invalid according to Policy: Extra input fields: x-amz-meta-a, tagging",
  );
  expect(() => check({ expiration, conditions: CONDITIONS.slice(1) })).toThrow("fields: bucket");
});

test("a field that is not there is as an empty one", () => {
  check(withConditions(["starts-with", "$x-amz-server-side-encryption", ""]));
});

test("a policy expires", () => {
  expect(() => check({ ...withConditions(), expiration: "2013-05-23T23:59:59Z" })).toThrow(
    expect.objectContaining({ code: "AccessDenied", message: expect.stringContaining("expired") }),
  );
});

test.each([
  {},
  [],
  { conditions: CONDITIONS },
  { EXPIRATION: expiration, conditions: CONDITIONS },
  { expiration: "2013-05-25 00:00:00+00:00", conditions: CONDITIONS },
  { expiration },
  { expiration, CONDITIONS },
  ...[
    {},
    "eq",
    [],
    { acl: "private", key: "foo.txt" },
    { acl: 1 },
    ["eq", "$key"],
    ["eq", "key", "foo.txt"],
    ["not", "$key", "a"],
    ["content-length-range", 0],
    ["content-length-range", -1, 0],
    ["content-length-range", 0, "a"],
  ].map((condition) => withConditions(condition)),
])("%j is no policy", (policy) => {
  expect(() => check(policy)).toThrow(expect.objectContaining({ code: "InvalidPolicyDocument" }));
});

test("what is no JSON is no policy", () => {
  expect(() => checkPolicy("AAAA", new Map(), nowMs)).toThrow(
    expect.objectContaining({ code: "InvalidPolicyDocument" }),
  );
});

test.each([[[{ toString: 0 }]], [["content-length-range", 0, { toString: 0 }]]])(
  "rejects the condition %j",
  (condition) => {
    const json = JSON.stringify({ expiration: "2100-01-01T00:00:00Z", conditions: [condition] });
    expect(() => checkPolicy(btoa(json), new Map(), 0)).toThrow("Invalid Policy");
  },
);
