import { expect, test } from "vitest";
import { conditionKey } from "../../../../gateway/s3/access/condition-keys.ts";
import { ALICE, CAROL, conditionContext, NOW_MS, requestContext } from "./fixture.ts";

const REQUEST = requestContext({
  headers: {
    referer: "https://example.com/",
    "x-amz-acl": "private",
    "x-amz-copy-source": "/photos/a%20b.jpg?versionId=1",
    "x-amz-tagging": "project=x&empty",
  },
  query: new Map([["prefix", ""]]),
  isSecure: true,
});

test.each([
  ["aws:CurrentTime", [String(NOW_MS / 1000)]],
  ["aws:Referer", ["https://example.com/"]],
  ["AWS:sourceip", ["192.0.2.7"]],
  ["aws:SecureTransport", ["true"]],
  ["aws:UserAgent", []],
  ["aws:SourceVpc", []],
  ["aws:PrincipalArn", ["arn:aws:iam::acme:user/carol"]],
  ["s3:prefix", [""]],
  ["s3:delimiter", []],
  ["s3:signatureAge", ["1000"]],
  ["s3:signatureversion", ["AWS4-HMAC-SHA256"]],
  ["s3:x-amz-acl", ["private"]],
  ["s3:x-amz-copy-source", ["photos/a b.jpg"]],
  ["s3:RequestObjectTag/project", ["x"]],
  ["s3:RequestObjectTag/Project", []],
  ["s3:RequestObjectTagKeys", ["project", "empty"]],
  ["s3:ExistingObjectTag/secret", ["yes"]],
])("%s is %j", (name, expected) => {
  const objectTags = () => new Map([["secret", "yes"]]);
  expect(conditionKey(name)?.({ requester: CAROL, request: REQUEST, objectTags })).toEqual(
    expected,
  );
});

test.each(["s3:prefx", "aws:Referer/x", "s3:x-amz-foo", "aws:x-amz-acl", "toString", ""])(
  "%j is not a condition key",
  (name) => {
    expect(conditionKey(name)).toBeUndefined();
  },
);

test("tags in the body take precedence over the header", () => {
  const facts = conditionContext(
    { headers: { "x-amz-tagging": "a=1" }, tags: new Map([["b", "2"]]) },
    ALICE,
  );
  expect(conditionKey("s3:RequestObjectTagKeys")?.(facts)).toEqual(["b"]);
});
