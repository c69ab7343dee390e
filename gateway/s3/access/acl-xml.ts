/** The AccessControlPolicy XML of bucket and object ACLs. */
import { S3_ERRORS, S3Error } from "../s3-error.ts";
import {
  checkChildren,
  childrenNamed,
  malformedXml,
  optionalChild,
  readXml,
  requiredChild,
  requiredText,
  type XmlElement,
} from "../xml/xml-reader.ts";
import type { XmlNode } from "../xml/xml-writer.ts";
import {
  type Accounts,
  type Acl,
  createCheckedAcl,
  emailGrantee,
  GROUP_URIS,
  type Grant,
  type Grantee,
  groupGrantee,
  PERMISSIONS,
  userGrantee,
} from "./acl.ts";

const ROOT = "AccessControlPolicy";

/** Invalid XML is reported as MalformedACLError instead of MalformedXML. */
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
  const ownerElement = optionalChild(root, "Owner");
  if (ownerElement !== undefined && requiredText(ownerElement, "ID") !== owner) {
    throw new S3Error("AccessDenied", "The owner cannot be changed with an ACL.");
  }
  const list = requiredChild(root, "AccessControlList");
  checkChildren(list, "Grant");
  return createCheckedAcl(
    owner,
    childrenNamed(list, "Grant").map((grant) => parseGrant(grant, accounts)),
  );
}

function parseGrant(grant: XmlElement, accounts: Accounts): Grant {
  checkChildren(grant, "Grantee", "Permission");
  const text = requiredText(grant, "Permission").trim();
  const permission = PERMISSIONS.find((name) => name === text);
  if (permission === undefined) throw malformedXml(`${text} is not a valid permission.`);
  return { grantee: parseGrantee(requiredChild(grant, "Grantee"), accounts), permission };
}

function parseGrantee(grantee: XmlElement, accounts: Accounts): Grantee {
  const type = grantee.attributes.get("xsi:type");
  switch (type) {
    case "CanonicalUser":
      return userGrantee(requiredText(grantee, "ID"), accounts);
    case "AmazonCustomerByEmail":
      return emailGrantee(requiredText(grantee, "EmailAddress"), accounts);
    case "Group":
      return groupGrantee(requiredText(grantee, "URI"));
    default:
      throw malformedXml("The xsi:type of a Grantee is missing or not valid.");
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

/** DisplayName is omitted if the user has been removed. */
export function userXml(id: string, accounts: Accounts): readonly XmlNode[] {
  const user = accounts.byId(id);
  return user === undefined
    ? [["ID", id]]
    : [
        ["ID", id],
        ["DisplayName", user.displayName],
      ];
}
