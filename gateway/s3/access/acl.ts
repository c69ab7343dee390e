/**
 * Access control lists: the stored form, canned ACLs, grant evaluation and the XML form. Grants to
 * groups are sorted before grants to users, as in S3, because some clients rely on that order.
 */

import { invalidArgument, S3_ERRORS, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import {
  checkChildren,
  childrenNamed,
  malformedXml,
  optionalChild,
  readXml,
  requiredChild,
  requiredText,
  type XmlElement,
} from "../../../client/s3/protocol/xml-reader.ts";
import { fieldsXml, type XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import {
  type Codec,
  list,
  oneOf,
  optional,
  record,
  str,
  union,
} from "../../../cluster/wire/codec.ts";
import type { User } from "../../users/user.ts";

export const PERMISSIONS = ["READ", "WRITE", "READ_ACP", "WRITE_ACP", "FULL_CONTROL"] as const;
export type Permission = (typeof PERMISSIONS)[number];

export const GROUP_URIS = {
  AllUsers: "http://acs.amazonaws.com/groups/global/AllUsers",
  AuthenticatedUsers: "http://acs.amazonaws.com/groups/global/AuthenticatedUsers",
  LogDelivery: "http://acs.amazonaws.com/groups/s3/LogDelivery",
} as const;
export type Group = keyof typeof GROUP_URIS;

export type Grantee =
  | { readonly type: "group"; readonly group: Group }
  | { readonly type: "user"; readonly id: string };

export interface Grant {
  readonly grantee: Grantee;
  readonly permission: Permission;
}

export interface Acl {
  /** A user ID. */
  readonly owner: string;
  readonly grants: readonly Grant[];
}

export const MAX_GRANTS = 100;

const grant = record({
  grantee: union({
    group: {
      id: 0,
      body: record({ group: oneOf("AllUsers", "AuthenticatedUsers", "LogDelivery") }),
    },
    user: { id: 1, body: record({ id: str }) },
  }),
  permission: oneOf(...PERMISSIONS),
});
const compactAcl = record({ owner: str, grants: optional(list(grant, { max: MAX_GRANTS })) });

/** Nearly all ACLs are private, so those are stored as just the owner. */
export const aclRecord: Codec<Acl> = {
  encode: (out, acl) => compactAcl.encode(out, isPrivate(acl) ? { owner: acl.owner } : acl),
  decode(input) {
    const { owner, grants } = compactAcl.decode(input);
    return grants === undefined ? privateAcl(owner) : { owner, grants };
  },
  minSize: compactAcl.minSize ?? 0,
};

export function grantTo(id: string, permission: Permission): Grant {
  return { grantee: { type: "user", id }, permission };
}

function grantToGroup(group: Group, permission: Permission): Grant {
  return { grantee: { type: "group", group }, permission };
}

export function privateAcl(owner: string): Acl {
  return { owner, grants: [grantTo(owner, "FULL_CONTROL")] };
}

export function isPrivate({ owner, grants: [first, ...others] }: Acl): boolean {
  if (first === undefined || others.length > 0) return false;
  const { grantee, permission } = first;
  return permission === "FULL_CONTROL" && grantee.type === "user" && grantee.id === owner;
}

export function createAcl(owner: string, grants: readonly Grant[]): Acl {
  const rank = ({ grantee }: Grant) => (grantee.type === "group" ? 0 : 1);
  return { owner, grants: grants.toSorted((left, right) => rank(left) - rank(right)) };
}

export interface Owners {
  readonly owner: string;
  readonly bucketOwner: string;
}

const CANNED: Readonly<Record<string, (owners: Owners) => readonly Grant[]>> = {
  private: () => [],
  "public-read": () => [grantToGroup("AllUsers", "READ")],
  "public-read-write": () => [grantToGroup("AllUsers", "READ"), grantToGroup("AllUsers", "WRITE")],
  "authenticated-read": () => [grantToGroup("AuthenticatedUsers", "READ")],
  "bucket-owner-read": (owners) => grantToBucketOwner(owners, "READ"),
  "bucket-owner-full-control": (owners) => grantToBucketOwner(owners, "FULL_CONTROL"),
  "log-delivery-write": () => [
    grantToGroup("LogDelivery", "WRITE"),
    grantToGroup("LogDelivery", "READ_ACP"),
  ],
};

function grantToBucketOwner({ owner, bucketOwner }: Owners, permission: Permission): Grant[] {
  return owner === bucketOwner ? [] : [grantTo(bucketOwner, permission)];
}

/** Returns undefined if `name` is not a canned ACL. */
export function cannedAcl(name: string, owners: Owners): Acl | undefined {
  if (!Object.hasOwn(CANNED, name)) return undefined;
  const others = CANNED[name]?.(owners) ?? [];
  return createAcl(owners.owner, [grantTo(owners.owner, "FULL_CONTROL"), ...others]);
}

export interface GrantCheck {
  readonly permission: Permission;
  /** Undefined for anonymous requests. */
  readonly requesterId: string | undefined;
  readonly ignoresPublic: boolean;
}

export function isGranted({ grants }: Acl, check: GrantCheck): boolean {
  return grants.some(
    ({ grantee, permission }) =>
      (permission === check.permission || permission === "FULL_CONTROL") &&
      matchesGrantee(grantee, check),
  );
}

function matchesGrantee(grantee: Grantee, { requesterId, ignoresPublic }: GrantCheck): boolean {
  if (grantee.type === "user") return grantee.id === requesterId;
  if (ignoresPublic || grantee.group === "LogDelivery") return false;
  return grantee.group === "AllUsers" || requesterId !== undefined;
}

/** As on AWS, a grant to AuthenticatedUsers also counts as public. */
export function isPublicAcl({ grants }: Acl): boolean {
  return grants.some(({ grantee }) => grantee.type === "group" && grantee.group !== "LogDelivery");
}

/** Looks up the users that grants refer to. */
export interface Accounts {
  byId(id: string): Pick<User, "id" | "displayName"> | undefined;
  byEmail(email: string): Pick<User, "id" | "displayName"> | undefined;
}

export function userGrantee(id: string, accounts: Accounts): Grantee {
  if (accounts.byId(id) !== undefined) return { type: "user", id };
  throw invalidArgument("CanonicalUser/ID", id, "Invalid id");
}

/** Resolves the address to a user ID, because email addresses can change. */
export function emailGrantee(email: string, accounts: Accounts): Grantee {
  const user = accounts.byEmail(email);
  if (user !== undefined) return { type: "user", id: user.id };
  throw new S3Error("UnresolvableGrantByEmailAddress");
}

const GROUPS: ReadonlyMap<string, Group> = new Map(
  Object.entries(GROUP_URIS).map(([group, uri]) => [uri, group as Group]),
);

export function groupGrantee(uri: string): Grantee {
  const group = GROUPS.get(uri);
  if (group !== undefined) return { type: "group", group };
  throw invalidArgument("Group/URI", uri, "Invalid group uri");
}

export function createCheckedAcl(owner: string, grants: readonly Grant[]): Acl {
  if (grants.length <= MAX_GRANTS) return createAcl(owner, grants);
  throw new S3Error("InvalidArgument", `An ACL can have at most ${MAX_GRANTS} grants.`);
}

const XML_ROOT = "AccessControlPolicy";

/** Invalid XML is reported as MalformedACLError instead of MalformedXML. */
export function readAcl(body: string | Uint8Array, owner: string, accounts: Accounts): Acl {
  try {
    return parseAcl(readXml(body, XML_ROOT), owner, accounts);
  } catch (cause) {
    throw cause instanceof S3Error && cause.code === "MalformedXML" ? malformedAcl(cause) : cause;
  }
}

function malformedAcl(cause: S3Error): S3Error {
  const reason = cause.message.slice(S3_ERRORS.MalformedXML[1].length);
  return new S3Error("MalformedACLError", S3_ERRORS.MalformedACLError[1] + reason, { cause });
}

function parseAcl(root: XmlElement, owner: string, accounts: Accounts): Acl {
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
  const grantList = grants.map((grant) => grantXml(grant, accounts));
  return [XML_ROOT, fieldsXml({ Owner: userXml(owner, accounts), AccessControlList: grantList })];
}

const XSI = "http://www.w3.org/2001/XMLSchema-instance";

function grantXml({ grantee, permission }: Grant, accounts: Accounts): XmlNode {
  const [type, content]: [string, readonly XmlNode[]] =
    grantee.type === "group"
      ? ["Group", [["URI", GROUP_URIS[grantee.group]]]]
      : ["CanonicalUser", userXml(grantee.id, accounts)];
  const granteeXml: XmlNode = ["Grantee", content, { "xmlns:xsi": XSI, "xsi:type": type }];
  return ["Grant", [granteeXml, ["Permission", permission]]];
}

/** DisplayName is omitted if the user has been removed. */
function userXml(id: string, accounts: Accounts): readonly XmlNode[] {
  return fieldsXml({ ID: id, DisplayName: accounts.byId(id)?.displayName });
}
