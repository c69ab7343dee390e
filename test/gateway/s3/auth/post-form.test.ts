import { createHmac } from "node:crypto";
import { expect, test } from "vitest";
import { authenticateForm } from "../../../../gateway/s3/auth/post-form.ts";
import { SigningKeys } from "../../../../gateway/s3/auth/signing-keys.ts";
import { EXAMPLE_CREDENTIALS } from "./signer.ts";

const { accessKey, secretKey } = EXAMPLE_CREDENTIALS;
const bucket = "sigv4examplebucket";
const redirect = "http://sigv4examplebucket.s3.amazonaws.com/successful_upload.html";

/** AWS's example; its lines end as Windows ends them. */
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

const authenticate = (fields: Readonly<Record<string, string>>, into = bucket) =>
  authenticateForm(
    { fields: new Map(Object.entries(fields)), bucket: into, nowMs: Date.UTC(2015, 11, 29) },
    () => secretKey,
    new SigningKeys(),
  );

test("takes AWS's example, and not into another bucket", () => {
  expect(authenticate(FIELDS)).toMatchObject({ accessKey, scheme: "v4", via: "form" });
  expect(() => authenticate({ ...FIELDS, bucket }, "another")).toThrow('["eq", "$bucket"');
});

test("the signature is over the policy as it came", () => {
  const policy = `${FIELDS.policy} `;
  expect(() => authenticate({ ...FIELDS, policy })).toThrow(
    expect.objectContaining({
      code: "SignatureDoesNotMatch",
      details: expect.objectContaining({ StringToSign: policy, AWSAccessKeyId: accessKey }),
    }),
  );
});

test("takes signatures of version 2", () => {
  const conditions = [{ bucket }, { key: "k" }];
  const document = JSON.stringify({ expiration: "2015-12-30T12:00:00Z", conditions });
  const policy = Buffer.from(document).toString("base64");
  const signature = createHmac("sha1", secretKey).update(policy).digest("base64");
  const fields = { key: "k", awsaccesskeyid: accessKey, policy, signature };
  expect(authenticate(fields)).toMatchObject({ accessKey, scheme: "v2" });
  expect(() => authenticate({ ...fields, signature: `${signature}=` })).toThrow(
    expect.objectContaining({ code: "SignatureDoesNotMatch" }),
  );
});

test("half a signature is not none", () => {
  const { "x-amz-signature": _, ...fields } = FIELDS;
  for (const half of [fields, { awsaccesskeyid: accessKey, policy: "" }]) {
    expect(() => authenticate(half)).toThrow(expect.objectContaining({ code: "InvalidArgument" }));
  }
  expect(authenticate({ key: "k" })).toMatchObject({ accessKey: undefined, scheme: "anonymous" });
});
