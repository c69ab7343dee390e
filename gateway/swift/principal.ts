/** The verified credentials of a Swift request, and the S3 identity that they act as. */

import { type IdentityRequest, policyOf } from "../s3/access/identity-policy.ts";
import type { Users } from "../s3/handlers/gateway.ts";
import type { Bucket } from "../store/buckets.ts";
import { tenantOf } from "../users/user.ts";
import type { KeyHolder } from "../users/user-directory.ts";
import { isProjectOwner } from "./names.ts";
import { SwiftError, unauthorized } from "./swift-error.ts";

export type Actor = Pick<IdentityRequest, "requester" | "identityPolicies">;

export interface Principal {
  readonly type: "anonymous" | "token" | "signature";
  /** For the access log. */
  readonly name?: string;
  /** The user whose share of the gateway and whose rate limit apply. */
  readonly userId?: string;
  readonly holder?: KeyHolder;
  readonly isResellerAdmin?: boolean;
  /**
   * Returns the identity for a request to the account of `owner`. It is called for every
   * permission check, and throws if the credentials have been revoked (invariant G13).
   */
  resolve(owner: string, bucket?: Bucket): Actor;
  /** The project to which a Keystone token is scoped. */
  readonly project?: { readonly owner: string; readonly domain: string | undefined };
  /**
   * Whether an entry in a container ACL of the account of `owner` names this principal. Keystone
   * names count only within `domain`.
   */
  isNamedBy?(entry: string, owner: string, domain: string | undefined): boolean;
  /** Throws if the credentials were revoked in a way that `resolve` cannot see without I/O. */
  revalidate?(): Promise<void>;
}

export const ANONYMOUS: Principal = {
  type: "anonymous",
  resolve: () => ({ requester: undefined, identityPolicies: [] }),
};

/**
 * Returns the identity of an account's owner. A Keystone project needs no user record, but the
 * suspension and the policy of one that exists apply.
 */
export function resolveOwner(users: Users, owner: string): Actor {
  // Unlike `byId`, this throws if the user cache is too old to show a suspension.
  users.byAccessKey("");
  const user = users.byId(owner);
  if (user === undefined) {
    if (!isProjectOwner(owner)) throw unauthorized("The account does not exist.");
    const requester = { id: owner, name: owner, tenant: tenantOf(owner) };
    return { requester, identityPolicies: [] };
  }
  if (user.isSuspended) throw new SwiftError(403, "The account is suspended.");
  return { requester: user, identityPolicies: policyOf(user) };
}
