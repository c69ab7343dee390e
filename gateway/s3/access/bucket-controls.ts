/** The bucket settings that restrict ACLs and policies: ownership and public access block. */

import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import {
  checkChildren,
  malformedXml,
  optionalText,
  readXml,
  requiredChild,
  requiredText,
  type XmlSource,
} from "../../../client/s3/protocol/xml-reader.ts";
import type { XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import { bool, oneOf, record, type TypeOf } from "../../../cluster/wire/codec.ts";
import type { Acl, Grant } from "./acl.ts";

const OWNERSHIPS = ["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"] as const;
export const ownershipRecord = oneOf(...OWNERSHIPS);
/**
 * Determines the owner of a new object.
 * - ObjectWriter (the default): the writer.
 * - BucketOwnerPreferred: the bucket owner if the ACL is bucket-owner-full-control, else the
 *   writer.
 * - BucketOwnerEnforced: always the bucket owner. ACLs are disabled.
 */
export type Ownership = TypeOf<typeof ownershipRecord>;

function parseOwnership(text: string): Ownership | undefined {
  return OWNERSHIPS.find((ownership) => ownership === text);
}

export function readOwnershipControls(body: XmlSource): Ownership {
  const root = readXml(body, "OwnershipControls");
  checkChildren(root, "Rule");
  const rule = requiredChild(root, "Rule");
  checkChildren(rule, "ObjectOwnership");
  const ownership = parseOwnership(requiredText(rule, "ObjectOwnership").trim());
  if (ownership !== undefined) return ownership;
  throw malformedXml(`ObjectOwnership must be one of ${OWNERSHIPS.join(", ")}.`);
}

export function ownershipControlsXml(ownership: Ownership): XmlNode {
  return ["OwnershipControls", [["Rule", [["ObjectOwnership", ownership]]]]];
}

/** Parses the x-amz-object-ownership header of CreateBucket. */
export function readOwnershipHeader(value: string | undefined): Ownership | undefined {
  const ownership = value === undefined ? undefined : parseOwnership(value);
  if (ownership !== undefined || value === undefined) return ownership;
  throw new S3Error(
    "InvalidArgument",
    `x-amz-object-ownership must be one of ${OWNERSHIPS.join(", ")}.`,
  );
}

/** BucketOwnerEnforced would silently disable grants to others, so they must be removed first. */
export function checkAclAllowsOwnership(ownership: Ownership | undefined, bucketAcl: Acl): void {
  if (ownership !== "BucketOwnerEnforced") return;
  const isOwnerGrant = ({ grantee }: Grant) =>
    grantee.type === "user" && grantee.id === bucketAcl.owner;
  if (!bucketAcl.grants.every(isOwnerGrant))
    throw new S3Error("InvalidBucketAclWithObjectOwnership");
}

/** Keeps a bucket private regardless of its ACLs and policy. */
export const publicAccessBlockRecord = record({
  /** Reject new public ACLs. */
  blockPublicAcls: bool,
  /** Ignore existing public grants. */
  ignorePublicAcls: bool,
  /** Reject new public policies. */
  blockPublicPolicy: bool,
  /** Apply a public policy only to the bucket owner's account. */
  restrictPublicBuckets: bool,
});
export type PublicAccessBlock = TypeOf<typeof publicAccessBlockRecord>;

const BLOCK_ROOT = "PublicAccessBlockConfiguration";
const BLOCK_ELEMENTS = {
  blockPublicAcls: "BlockPublicAcls",
  ignorePublicAcls: "IgnorePublicAcls",
  blockPublicPolicy: "BlockPublicPolicy",
  restrictPublicBuckets: "RestrictPublicBuckets",
} as const satisfies Readonly<Record<keyof PublicAccessBlock, string>>;

export function readPublicAccessBlock(body: XmlSource): PublicAccessBlock {
  const root = readXml(body, BLOCK_ROOT);
  checkChildren(root, ...Object.values(BLOCK_ELEMENTS));
  const isSet = (name: string): boolean => {
    const text = optionalText(root, name)?.trim().toLowerCase() ?? "false";
    if (text !== "true" && text !== "false") throw malformedXml(`${name} must be true or false.`);
    return text === "true";
  };
  return {
    blockPublicAcls: isSet(BLOCK_ELEMENTS.blockPublicAcls),
    ignorePublicAcls: isSet(BLOCK_ELEMENTS.ignorePublicAcls),
    blockPublicPolicy: isSet(BLOCK_ELEMENTS.blockPublicPolicy),
    restrictPublicBuckets: isSet(BLOCK_ELEMENTS.restrictPublicBuckets),
  };
}

export function publicAccessBlockXml(block: PublicAccessBlock): XmlNode {
  const settings = Object.keys(BLOCK_ELEMENTS) as (keyof PublicAccessBlock)[];
  return [BLOCK_ROOT, settings.map((name): XmlNode => [BLOCK_ELEMENTS[name], String(block[name])])];
}
