import { createHmac } from "node:crypto";
import { expect, test } from "vitest";
import {
  ANY_SIZE,
  authenticateForm,
  checkFileSize,
  checkPolicy,
} from "../../../../gateway/s3/auth/post-policy.ts";
import { SigningKeys } from "../../../../gateway/s3/auth/signing-keys.ts";
import { withCode } from "../protocol/fixture.ts";
import { EXAMPLE_CREDENTIALS } from "./signer.ts";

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

test("accepts a form that satisfies its policy, ignoring the case of names", () => {
  expect(check(withConditions())).toEqual(ANY_SIZE);
  const conditions = [{ bUcKeT: "b" }, ["StArTs-WiTh", "$KeY", "foo"], ...CONDITIONS.slice(2)];
  expect(check({ expiration, conditions })).toEqual(ANY_SIZE);
});

test("intersects all content-length-range conditions, given as numbers or strings", () => {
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
  expect(() => checkFileSize(4, sizes)).toThrow(withCode("EntityTooSmall"));
});

test.each([
  [["starts-with", "$x-amz-meta-foo", "bar"], 'failed: ["starts-with", "$x-amz-meta-foo", "bar"]'],
  [["eq", "$key", "foo"], 'failed: ["eq", "$key", "foo"]'],
  [{ acl: "Private" }, 'failed: ["eq", "$acl", "Private"]'],
  [["starts-with", "$content-type", "text/plain,"], "failed"],
])("denies a form that fails the condition %j", (condition, message) => {
  expect(() => check(withConditions(condition))).toThrow(
    expect.objectContaining({ code: "AccessDenied", message: expect.stringContaining(message) }),
  );
});

test("requires a condition for every field that is not exempt", () => {
  const exempt = { policy: "", signature: "", "x-ignore-foo": "", "x-amz-checksum-sha256": "" };
  check(withConditions(), { ...FORM, ...exempt });
  expect(() => check(withConditions(), { ...FORM, "x-amz-meta-a": "", tagging: "" })).toThrow(
    "Invalid according to Policy: Extra input fields: x-amz-meta-a, tagging",
  );
  expect(() => check({ expiration, conditions: CONDITIONS.slice(1) })).toThrow("fields: bucket");
});

test("treats a missing field as empty", () => {
  check(withConditions(["starts-with", "$x-amz-server-side-encryption", ""]));
});

test("rejects an expired policy", () => {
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
])("rejects the policy %j", (policy) => {
  expect(() => check(policy)).toThrow(withCode("InvalidPolicyDocument"));
});

test("rejects a policy that is not JSON", () => {
  expect(() => checkPolicy("AAAA", new Map(), nowMs)).toThrow(withCode("InvalidPolicyDocument"));
});

test.each([[[{ toString: 0 }]], [["content-length-range", 0, { toString: 0 }]]])(
  "rejects the condition %j",
  (condition) => {
    const json = JSON.stringify({ expiration: "2100-01-01T00:00:00Z", conditions: [condition] });
    expect(() => checkPolicy(btoa(json), new Map(), 0)).toThrow("Invalid Policy");
  },
);

const { accessKey, secretKey } = EXAMPLE_CREDENTIALS;
const bucket = "sigv4examplebucket";
const redirect = "http://sigv4examplebucket.s3.amazonaws.com/successful_upload.html";

/** AWS's example, which has CRLF line endings. */
const POLICY = `{ "expiration": "2015-12-30T12:00:00.000Z",
  "conditions": [
    {"bucket": "sigv4examplebucket"},
    ["starts-with", "$key", "user/user1/"],
    {"acl": "public-read"},
    {"success_action_redirect": "${redirect}"},
    ["starts-with", "$Content-Type", "image/"],
    {"x-amz-meta-uuid": "14365123651274"},
    {"x-amz-server-side-encryption": "AES256"},
    ["starts-with", "$x-amz-meta-tag", ""],

    {"x-amz-credential": "AKIAIOSFODNN7EXAMPLE/20151229/us-east-1/s3/aws4_request"},
    {"x-amz-algorithm": "AWS4-HMAC-SHA256"},
    {"x-amz-date": "20151229T000000Z" }
  ]
}`.replaceAll("\n", "\r\n");

const FIELDS = {
  key: "user/user1/photo.jpg",
  acl: "public-read",
  success_action_redirect: redirect,
  "content-type": "image/jpeg",
  "x-amz-meta-uuid": "14365123651274",
  "x-amz-server-side-encryption": "AES256",
  "x-amz-credential": "AKIAIOSFODNN7EXAMPLE/20151229/us-east-1/s3/aws4_request",
  "x-amz-algorithm": "AWS4-HMAC-SHA256",
  "x-amz-date": "20151229T000000Z",
  policy: Buffer.from(POLICY).toString("base64"),
  "x-amz-signature": "8afdbf4008c03f22c2cd3cdb72e4afbb1f6a588f3255ac628749a66d7f09699e",
};

const authenticate = (fields: Readonly<Record<string, string>>, urlBucket = bucket) =>
  authenticateForm(
    { fields: new Map(Object.entries(fields)), bucket: urlBucket, nowMs: Date.UTC(2015, 11, 29) },
    () => secretKey,
    new SigningKeys(),
  );

test("accepts AWS's example, but not for another bucket", () => {
  expect(authenticate(FIELDS)).toMatchObject({ accessKey, scheme: "v4", via: "form" });
  expect(() => authenticate({ ...FIELDS, bucket }, "another")).toThrow('["eq", "$bucket"');
});

test("verifies the signature over the policy exactly as sent", () => {
  const policy = `${FIELDS.policy} `;
  expect(() => authenticate({ ...FIELDS, policy })).toThrow(
    expect.objectContaining({
      code: "SignatureDoesNotMatch",
      details: expect.objectContaining({ StringToSign: policy, AWSAccessKeyId: accessKey }),
    }),
  );
});

test("accepts SigV2 forms", () => {
  const conditions = [{ bucket }, { key: "k" }];
  const document = JSON.stringify({ expiration: "2015-12-30T12:00:00Z", conditions });
  const policy = Buffer.from(document).toString("base64");
  const signature = createHmac("sha1", secretKey).update(policy).digest("base64");
  const fields = { key: "k", awsaccesskeyid: accessKey, policy, signature };
  expect(authenticate(fields)).toMatchObject({ accessKey, scheme: "v2" });
  expect(() => authenticate({ ...fields, signature: `${signature}=` })).toThrow(
    withCode("SignatureDoesNotMatch"),
  );
});

test("rejects an incomplete signature instead of treating the form as anonymous", () => {
  const { "x-amz-signature": _, ...fields } = FIELDS;
  for (const incomplete of [fields, { awsaccesskeyid: accessKey, policy: "" }]) {
    expect(() => authenticate(incomplete)).toThrow(withCode("InvalidArgument"));
  }
  expect(authenticate({ key: "k" })).toMatchObject({ accessKey: undefined, scheme: "anonymous" });
});

test("leading spaces do not take a key out of its prefix", () => {
  expect(() => check(withConditions(), { ...FORM, key: " foo.txt" })).toThrow(
    withCode("AccessDenied"),
  );
});
