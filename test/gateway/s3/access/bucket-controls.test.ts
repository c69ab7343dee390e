import { expect, test } from "vitest";
import { createAcl, grantTo, privateAcl } from "../../../../gateway/s3/access/acl.ts";
import {
  checkAclAllowsOwnership,
  ownershipControlsXml,
  publicAccessBlockXml,
  readOwnershipControls,
  readOwnershipHeader,
  readPublicAccessBlock,
} from "../../../../gateway/s3/access/bucket-controls.ts";
import { expectXml } from "../protocol/fixture.ts";
import { codeOf } from "./fixture.ts";

test("ownership controls must have exactly one valid rule", () => {
  const rule = "<Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule>";
  const documentOf = (rules: string) => `<OwnershipControls>${rules}</OwnershipControls>`;
  expect(readOwnershipControls(documentOf(rule))).toBe("ObjectWriter");
  for (const rules of ["", rule + rule, rule.replace("Writer", "Reader")]) {
    expect(codeOf(() => readOwnershipControls(documentOf(rules)))).toBe("MalformedXML");
  }
});

test("writes ownership controls as S3 does", () => {
  expectXml(
    ownershipControlsXml("BucketOwnerEnforced"),
    `
      <OwnershipControls xmlns>
        <Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>
      </OwnershipControls>
    `,
  );
});

test("parses x-amz-object-ownership", () => {
  expect(readOwnershipHeader(undefined)).toBeUndefined();
  expect(readOwnershipHeader("BucketOwnerPreferred")).toBe("BucketOwnerPreferred");
  expect(codeOf(() => readOwnershipHeader("mine"))).toBe("InvalidArgument");
});

test("rejects BucketOwnerEnforced if the bucket ACL has grants to others", () => {
  const shared = createAcl("alice", [grantTo("bob", "READ")]);
  expect(codeOf(() => checkAclAllowsOwnership("BucketOwnerEnforced", shared))).toBe(
    "InvalidBucketAclWithObjectOwnership",
  );
  checkAclAllowsOwnership("BucketOwnerPreferred", shared);
  checkAclAllowsOwnership("BucketOwnerEnforced", privateAcl("alice"));
  checkAclAllowsOwnership("BucketOwnerEnforced", createAcl("alice", []));
});

function documentOf(content: string): string {
  return `<PublicAccessBlockConfiguration>${content}</PublicAccessBlockConfiguration>`;
}

test("omitted public access settings default to false, and all four are returned", () => {
  const block = readPublicAccessBlock(
    documentOf(
      "<BlockPublicPolicy>TRUE</BlockPublicPolicy><IgnorePublicAcls>false</IgnorePublicAcls>",
    ),
  );
  expect(block).toEqual({
    blockPublicAcls: false,
    ignorePublicAcls: false,
    blockPublicPolicy: true,
    restrictPublicBuckets: false,
  });
  expectXml(
    publicAccessBlockXml(block),
    `
      <PublicAccessBlockConfiguration xmlns>
        <BlockPublicAcls>false</BlockPublicAcls>
        <IgnorePublicAcls>false</IgnorePublicAcls>
        <BlockPublicPolicy>true</BlockPublicPolicy>
        <RestrictPublicBuckets>false</RestrictPublicBuckets>
      </PublicAccessBlockConfiguration>
    `,
  );
});

test.each(["<BlockPublicAcls>yes</BlockPublicAcls>", "<BlockPublicAcl>true</BlockPublicAcl>"])(
  "rejects %s",
  (content) => {
    expect(codeOf(() => readPublicAccessBlock(documentOf(content)))).toBe("MalformedXML");
  },
);
