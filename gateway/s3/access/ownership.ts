/** Ownership controls: whose an object is that somebody else writes into a bucket, and whether ACLs count there at all. */
import { oneOf, type TypeOf } from "../../../cluster/wire/codec.ts";
import { S3Error } from "../protocol/s3-error.ts";
import {
  checkChildren,
  malformedXml,
  only,
  onlyText,
  readXml,
  type XmlSource,
} from "../xml/xml-reader.ts";
import type { XmlNode } from "../xml/xml-writer.ts";
import type { Acl, Grant } from "./acl.ts";

const OWNERSHIPS = ["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"] as const;
export const ownershipRecord = oneOf(...OWNERSHIPS);
/**
 * ObjectWriter, also where a bucket has none: the writer's. BucketOwnerPreferred: the bucket owner's if the writer gives them full
 * control. BucketOwnerEnforced: always the bucket owner's, and ACLs neither count nor change.
 */
export type Ownership = TypeOf<typeof ownershipRecord>;

function ownershipOf(text: string): Ownership | undefined {
  return OWNERSHIPS.find((ownership) => ownership === text);
}

export function readOwnershipControls(body: XmlSource): Ownership {
  const root = readXml(body, "OwnershipControls");
  checkChildren(root, "Rule");
  const rule = only(root, "Rule");
  checkChildren(rule, "ObjectOwnership");
  const ownership = ownershipOf(onlyText(rule, "ObjectOwnership").trim());
  if (ownership !== undefined) return ownership;
  throw malformedXml(`ObjectOwnership is none of ${OWNERSHIPS.join(", ")}.`);
}

export function ownershipControlsXml(ownership: Ownership): XmlNode {
  return ["OwnershipControls", [["Rule", [["ObjectOwnership", ownership]]]]];
}

/** What CreateBucket says in x-amz-object-ownership; undefined if nothing. */
export function ownershipHeader(value: string | undefined): Ownership | undefined {
  const ownership = value === undefined ? undefined : ownershipOf(value);
  if (ownership !== undefined || value === undefined) return ownership;
  throw new S3Error(
    "InvalidArgument",
    `x-amz-object-ownership must be one of ${OWNERSHIPS.join(", ")}.`,
  );
}

/** What a bucket's ACL grants to others must not end silently: its owner takes the grants back first. */
export function checkOwnershipFits(ownership: Ownership | undefined, bucketAcl: Acl): void {
  if (ownership !== "BucketOwnerEnforced") return;
  const isOwners = ({ grantee }: Grant) =>
    grantee.type === "user" && grantee.id === bucketAcl.owner;
  if (!bucketAcl.grants.every(isOwners)) throw new S3Error("InvalidBucketAclWithObjectOwnership");
}
