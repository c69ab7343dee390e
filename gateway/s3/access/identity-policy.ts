/**
 * Identity policies: the policies of users, access keys and sessions.
 *
 * They only restrict (invariant G16). A request needs the permission that it would need without
 * them, and also an Allow and no Deny in each identity policy that its credentials have.
 */

import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { utf8Size } from "../../../cluster/base/bytes.ts";
import type { KeyHolder } from "../../users/user-directory.ts";
import type { Session } from "../auth/session-token.ts";
import type { IdentityAction } from "./actions.ts";
import type { ConditionContext } from "./condition-keys.ts";
import { evaluatePolicy, type Policy, parseIdentityPolicy } from "./policy.ts";
import {
  asList,
  asObject,
  compactJson,
  type JsonObject,
  malformedPolicy,
  readPolicyJson,
} from "./policy-json.ts";
import { PolicyBudget } from "./wildcard.ts";

/** Validates a new policy and returns the text to store. Throws MalformedPolicy. */
export function compactIdentityPolicy(text: string, maxBytes: number): string {
  if (/\p{Cs}/u.test(text)) throw malformedPolicy("The policy is not valid Unicode.");
  const compact = dropForeignActions(readPolicyJson(text)) ?? compactJson(text);
  const size = utf8Size(compact);
  if (size > maxBytes) {
    throw malformedPolicy(
      `The policy has ${size} bytes without whitespace; the limit is ${maxBytes}.`,
    );
  }
  parseIdentityPolicy(compact);
  return compact;
}

/** Actions of other services, and S3 actions that only MinIO or Amazon has. */
const FOREIGN_ACTION =
  /^(?:(?:admin|iam|kms|sts):|s3:(?:HeadBucket|ForceDeleteBucket|Listen(?:Bucket)?Notification|(?:Get|Put|Delete|List)Object(?:Version)?Annotations?)$)/i;

/**
 * Removes foreign actions from Allow statements, where they grant nothing. A Deny keeps them and is
 * rejected, because Kelp would not enforce it. Returns undefined if nothing or everything would be
 * removed.
 */
function dropForeignActions(policy: JsonObject): string | undefined {
  const { Statement: statements = [] } = policy;
  let isChanged = false;
  const kept = asList(statements).flatMap((each) => {
    const statement = asObject(each, "Statement");
    const { Effect: effect, Action: listed } = statement;
    const all = asList(listed);
    const own = all.filter((action) => typeof action !== "string" || !FOREIGN_ACTION.test(action));
    if (effect !== "Allow" || own.length === all.length) return [statement];
    isChanged = true;
    return own.length === 0 ? [] : [{ ...statement, Action: own }];
  });
  if (!isChanged || kept.length === 0) return undefined;
  try {
    return JSON.stringify({ ...policy, Statement: kept });
  } catch (cause) {
    throw malformedPolicy("The policy is nested too deeply.", cause);
  }
}

/** Has no Allow, so it denies every request. */
const EMPTY_POLICY: Policy = { statements: [] };

/** A stored policy that this version cannot parse denies everything. */
function loadIdentityPolicy(text: string): Policy {
  try {
    return parseIdentityPolicy(text);
  } catch (error) {
    if (error instanceof S3Error) return EMPTY_POLICY;
    throw error;
  }
}

/** The implicit policy of a key that reads all buckets (invariant G23). */
const READ_ALL_BUCKETS = parseIdentityPolicy(
  '{"Statement":{"Effect":"Allow","Action":["s3:Get*","s3:List*"],"Resource":"*"}}',
);

/** Whether the credentials come from a key that reads all buckets, and so need no grant. */
export function readsAllBuckets({
  identityPolicies,
}: Pick<IdentityRequest, "identityPolicies">): boolean {
  return identityPolicies.includes(READ_ALL_BUCKETS);
}

/** Returns the policies of an access key's user, of the key, and of a session that it requested. */
export function identityPoliciesOf(holder: KeyHolder, session?: Session): readonly Policy[] {
  const implicit = holder.readsAllBuckets ? [READ_ALL_BUCKETS] : [];
  return [...implicit, ...policyOf(holder.user), ...policyOf(holder), ...policyOf(session)];
}

/** Users, keys and sessions are immutable, so each is parsed once. */
const parsedPolicies = new WeakMap<object, readonly Policy[]>();

export function policyOf(owner: Pick<KeyHolder, "policy"> | undefined): readonly Policy[] {
  if (owner?.policy === undefined) return [];
  const policies = parsedPolicies.get(owner) ?? [loadIdentityPolicy(owner.policy)];
  parsedPolicies.set(owner, policies);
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
