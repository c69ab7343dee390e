/**
 * Access control lists: the stored form, canned ACLs, grantees and grant evaluation. Grants to
 * groups are sorted before grants to users, as in S3, because some clients rely on that order.
 */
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
import { S3Error } from "../s3-error.ts";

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
const stored = record({ owner: str, grants: optional(list(grant, { max: MAX_GRANTS })) });

/** Nearly all ACLs are private, so those are stored as just the owner. */
export const aclRecord: Codec<Acl> = {
  encode: (out, acl) => stored.encode(out, isPrivate(acl) ? { owner: acl.owner } : acl),
  decode(input) {
    const { owner, grants } = stored.decode(input);
    return grants === undefined ? privateAcl(owner) : { owner, grants };
  },
  minEntrySize: stored.minEntrySize ?? 0,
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
  throw new S3Error("InvalidArgument", "Invalid id", {
    details: { ArgumentName: "CanonicalUser/ID", ArgumentValue: id },
  });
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
  throw new S3Error("InvalidArgument", "Invalid group uri", {
    details: { ArgumentName: "Group/URI", ArgumentValue: uri },
  });
}

export function createCheckedAcl(owner: string, grants: readonly Grant[]): Acl {
  if (grants.length <= MAX_GRANTS) return createAcl(owner, grants);
  throw new S3Error("InvalidArgument", `An ACL can have at most ${MAX_GRANTS} grants.`);
}
