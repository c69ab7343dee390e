import { expect, test } from "vitest";
import { aclOf, grantTo, privateAcl } from "../../../../gateway/s3/access/acl.ts";
import {
  checkOwnershipFits,
  ownershipControlsXml,
  ownershipHeader,
  readOwnershipControls,
} from "../../../../gateway/s3/access/ownership.ts";
import { expectXml } from "../protocol/expect-xml.ts";
import { codeOf } from "./fixture.ts";

test("ownership controls are one rule", () => {
  const rule = "<Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule>";
  const documentOf = (rules: string) => `<OwnershipControls>${rules}</OwnershipControls>`;
  expect(readOwnershipControls(documentOf(rule))).toBe("ObjectWriter");
  for (const rules of ["", rule + rule, rule.replace("Writer", "Reader")]) {
    expect(codeOf(() => readOwnershipControls(documentOf(rules)))).toBe("MalformedXML");
  }
});

test("ownership controls are answered as S3 does", () => {
  expectXml(
    ownershipControlsXml("BucketOwnerEnforced"),
    `
      <OwnershipControls xmlns>
        <Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>
      </OwnershipControls>
    `,
  );
});

test("a new bucket's are in a header", () => {
  expect(ownershipHeader(undefined)).toBeUndefined();
  expect(ownershipHeader("BucketOwnerPreferred")).toBe("BucketOwnerPreferred");
  expect(codeOf(() => ownershipHeader("mine"))).toBe("InvalidArgument");
});

test("a bucket that grants others something cannot do without ACLs", () => {
  const shared = aclOf("alice", [grantTo("bob", "READ")]);
  expect(codeOf(() => checkOwnershipFits("BucketOwnerEnforced", shared))).toBe(
    "InvalidBucketAclWithObjectOwnership",
  );
  checkOwnershipFits("BucketOwnerPreferred", shared);
  checkOwnershipFits("BucketOwnerEnforced", privateAcl("alice"));
  checkOwnershipFits("BucketOwnerEnforced", aclOf("alice", []));
});
