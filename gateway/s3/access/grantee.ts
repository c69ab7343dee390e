/** Whom ACLs that clients send grant something: users by id or e-mail address, who must exist, and groups by their URI. */

import type { User } from "../../users/user.ts";
import { S3Error } from "../protocol/s3-error.ts";
import {
  type Acl,
  aclOf,
  GRANTS_MAX,
  GROUP_URIS,
  type Grant,
  type Grantee,
  type Group,
} from "./acl.ts";

export interface Accounts {
  byId(id: string): Pick<User, "id" | "displayName"> | undefined;
  byEmail(email: string): Pick<User, "id" | "displayName"> | undefined;
}

export function userGrantee(id: string, accounts: Accounts): Grantee {
  if (accounts.byId(id) !== undefined) return { type: "user", id };
  throw new S3Error("InvalidArgument", "A grant is for an id that no user has.", {
    details: { ArgumentName: "CanonicalUser/ID", ArgumentValue: id },
  });
}

/** Kept by its id: addresses change. */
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
  throw new S3Error("InvalidArgument", "A grant is for a group that S3 does not have.", {
    details: { ArgumentName: "Group/URI", ArgumentValue: uri },
  });
}

export function grantedAcl(owner: string, grants: readonly Grant[]): Acl {
  if (grants.length <= GRANTS_MAX) return aclOf(owner, grants);
  throw new S3Error("InvalidArgument", `An ACL has at most ${GRANTS_MAX} grants.`);
}
