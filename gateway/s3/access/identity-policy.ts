/**
 * Identity policies: the policies of users, access keys and sessions.
 *
 * They only restrict (invariant G16). A request needs the permission that it would need without
 * them, and also an Allow and no Deny in each identity policy that its credentials have.
 */
import type { KeyHolder } from "../../users/user-directory.ts";
import { S3Error } from "../s3-error.ts";
import type { IdentityAction } from "./actions.ts";
import type { ConditionContext } from "./condition-keys.ts";
import { evaluatePolicy, type Policy, parseIdentityPolicy } from "./policy.ts";
import { PolicyBudget } from "./wildcard.ts";

/** Has no Allow, so it denies every request. */
const EMPTY_POLICY: Policy = { statements: [] };

/** A stored policy that this version cannot parse denies everything. */
export function loadIdentityPolicy(text: string): Policy {
  try {
    return parseIdentityPolicy(text);
  } catch (error) {
    if (error instanceof S3Error) return EMPTY_POLICY;
    throw error;
  }
}

/** The user directory replaces a KeyHolder whenever its user changes. */
const parsedPolicies = new WeakMap<KeyHolder, readonly Policy[]>();

/**
 * Returns the policies of an access key and its user. The result is the same array until the user
 * changes.
 */
export function identityPoliciesOf(holder: KeyHolder): readonly Policy[] {
  let policies = parsedPolicies.get(holder);
  if (policies === undefined) {
    const texts = [holder.user.policy, holder.policy].filter((text) => text !== undefined);
    policies = texts.map(loadIdentityPolicy);
    parsedPolicies.set(holder, policies);
  }
  return policies;
}

export interface IdentityRequest extends ConditionContext {
  readonly action: IdentityAction;
  /** Undefined for s3:ListAllMyBuckets. The bucket need not exist. */
  readonly bucket?: { readonly name: string; readonly tenant: string } | undefined;
  readonly key?: string | undefined;
  /** Empty for anonymous requests and for credentials that have no policy. */
  readonly identityPolicies: readonly Policy[];
}

export function isAllowedByIdentity(access: IdentityRequest): boolean {
  const { identityPolicies, bucket } = access;
  if (identityPolicies.length === 0) return true;
  const budget = new PolicyBudget();
  const request = { ...access, budget, resource: resourceOf(access), tenant: bucket?.tenant };
  return identityPolicies.every((policy) => evaluatePolicy(policy, request) === "Allow");
}

/**
 * Checks only the identity policies. Use it for the actions that have no bucket to grant them:
 * s3:ListAllMyBuckets and s3:CreateBucket. For all others, `authorize` includes this check.
 */
export function authorizeIdentity(access: IdentityRequest): void {
  if (!isAllowedByIdentity(access)) throw accessDenied(access);
}

export function resourceOf({ bucket, key }: IdentityRequest): string {
  if (bucket === undefined) return "";
  return key === undefined ? bucket.name : `${bucket.name}/${key}`;
}

export function accessDenied(access: IdentityRequest): S3Error {
  const resource = resourceOf(access) || "the account";
  return new S3Error("AccessDenied", `Access Denied: ${access.action} on ${resource}`);
}
