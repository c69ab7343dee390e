import { expect, test } from "vitest";
import {
  publicAccessBlockXml,
  readPublicAccessBlock,
} from "../../../../gateway/s3/access/public-access-block.ts";
import { expectXml } from "../protocol/expect-xml.ts";
import { codeOf } from "./fixture.ts";

function documentOf(content: string): string {
  return `<PublicAccessBlockConfiguration>${content}</PublicAccessBlockConfiguration>`;
}

test("what is not set is off, and the answer says all four", () => {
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
  "%s is refused",
  (content) => {
    expect(codeOf(() => readPublicAccessBlock(documentOf(content)))).toBe("MalformedXML");
  },
);
