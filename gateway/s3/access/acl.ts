/**
 * Access control lists: who owns a bucket or an object, and what others were granted. Groups stand in front of users, as S3 shows
 * them and as some clients expect them.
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
  /** A user's id. */
  readonly owner: string;
  readonly grants: readonly Grant[];
}

export const GRANTS_MAX = 100;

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
const stored = record({ owner: str, grants: optional(list(grant, { max: GRANTS_MAX })) });

/** Every object has one, and nearly all are private: those are stored as their owner alone. */
export const aclRecord: Codec<Acl> = {
  encode: (out, acl) => stored.encode(out, isPrivate(acl) ? { owner: acl.owner } : acl),
  decode(input) {
    const { owner, grants } = stored.decode(input);
    return grants === undefined ? privateAcl(owner) : { owner, grants };
  },
  sizeMin: stored.sizeMin ?? 0,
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

export function aclOf(owner: string, grants: readonly Grant[]): Acl {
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

/** What a value of x-amz-acl stands for; undefined if nothing. */
export function cannedAcl(name: string, owners: Owners): Acl | undefined {
  if (!Object.hasOwn(CANNED, name)) return undefined;
  const others = CANNED[name]?.(owners) ?? [];
  return aclOf(owners.owner, [grantTo(owners.owner, "FULL_CONTROL"), ...others]);
}

export interface GrantCheck {
  readonly permission: Permission;
  /** Of a user; undefined for anonymous requests. */
  readonly requesterId: string | undefined;
  readonly ignoresPublic: boolean;
}

export function isGranted({ grants }: Acl, check: GrantCheck): boolean {
  return grants.some(
    ({ grantee, permission }) =>
      (permission === check.permission || permission === "FULL_CONTROL") && isFor(grantee, check),
  );
}

function isFor(grantee: Grantee, { requesterId, ignoresPublic }: GrantCheck): boolean {
  if (grantee.type === "user") return grantee.id === requesterId;
  if (ignoresPublic || grantee.group === "LogDelivery") return false;
  return grantee.group === "AllUsers" || requesterId !== undefined;
}

/** Anybody can become an authenticated user of S3, so AWS counts them as the public. */
export function isPublicAcl({ grants }: Acl): boolean {
  return grants.some(({ grantee }) => grantee.type === "group" && grantee.group !== "LogDelivery");
}
