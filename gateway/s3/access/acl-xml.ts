/** ACLs as the XML that PutBucketAcl and PutObjectAcl take and their counterparts answer with. */
import { S3_ERRORS, S3Error } from "../protocol/s3-error.ts";
import {
  all,
  checkChildren,
  malformedXml,
  only,
  onlyText,
  optional,
  readXml,
  type XmlElement,
} from "../xml/xml-reader.ts";
import type { XmlNode } from "../xml/xml-writer.ts";
import { type Acl, GROUP_URIS, type Grant, type Grantee, PERMISSIONS } from "./acl.ts";
import { type Accounts, emailGrantee, grantedAcl, groupGrantee, userGrantee } from "./grantee.ts";

const ROOT = "AccessControlPolicy";

/** What is not legal XML of an ACL has an error of its own. */
export function readAcl(body: string | Uint8Array, owner: string, accounts: Accounts): Acl {
  try {
    return parse(readXml(body, ROOT), owner, accounts);
  } catch (cause) {
    throw cause instanceof S3Error && cause.code === "MalformedXML" ? malformedAcl(cause) : cause;
  }
}

function malformedAcl(cause: S3Error): S3Error {
  const reason = cause.message.slice(S3_ERRORS.MalformedXML[1].length);
  return new S3Error("MalformedACLError", S3_ERRORS.MalformedACLError[1] + reason, { cause });
}

function parse(root: XmlElement, owner: string, accounts: Accounts): Acl {
  checkChildren(root, "Owner", "AccessControlList");
  const named = optional(root, "Owner");
  if (named !== undefined && onlyText(named, "ID") !== owner) {
    throw new S3Error("AccessDenied", "An ACL cannot change the owner.");
  }
  const list = only(root, "AccessControlList");
  checkChildren(list, "Grant");
  return grantedAcl(
    owner,
    all(list, "Grant").map((grant) => parseGrant(grant, accounts)),
  );
}

function parseGrant(grant: XmlElement, accounts: Accounts): Grant {
  checkChildren(grant, "Grantee", "Permission");
  const written = onlyText(grant, "Permission").trim();
  const permission = PERMISSIONS.find((name) => name === written);
  if (permission === undefined) throw malformedXml(`${written} is no permission.`);
  return { grantee: parseGrantee(only(grant, "Grantee"), accounts), permission };
}

function parseGrantee(grantee: XmlElement, accounts: Accounts): Grantee {
  const type = grantee.attributes.get("xsi:type");
  switch (type) {
    case "CanonicalUser":
      return userGrantee(onlyText(grantee, "ID"), accounts);
    case "AmazonCustomerByEmail":
      return emailGrantee(onlyText(grantee, "EmailAddress"), accounts);
    case "Group":
      return groupGrantee(onlyText(grantee, "URI"));
    default:
      throw malformedXml("The xsi:type of a Grantee is missing or not known.");
  }
}

export function aclXml({ owner, grants }: Acl, accounts: Accounts): XmlNode {
  return [
    ROOT,
    [
      ["Owner", userXml(owner, accounts)],
      ["AccessControlList", grants.map((grant) => grantXml(grant, accounts))],
    ],
  ];
}

const XSI = "http://www.w3.org/2001/XMLSchema-instance";

function grantXml({ grantee, permission }: Grant, accounts: Accounts): XmlNode {
  const [type, content]: [string, readonly XmlNode[]] =
    grantee.type === "group"
      ? ["Group", [["URI", GROUP_URIS[grantee.group]]]]
      : ["CanonicalUser", userXml(grantee.id, accounts)];
  return [
    "Grant",
    [
      ["Grantee", content, { "xmlns:xsi": XSI, "xsi:type": type }],
      ["Permission", permission],
    ],
  ];
}

/** Also what listings write as an Owner. A user who is gone has no name any more. */
export function userXml(id: string, accounts: Accounts): readonly XmlNode[] {
  const user = accounts.byId(id);
  return user === undefined
    ? [["ID", id]]
    : [
        ["ID", id],
        ["DisplayName", user.displayName],
      ];
}
