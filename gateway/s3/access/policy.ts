/**
 * Parses and evaluates bucket policies and identity policies. Both are stored as text and parsed
 * when they are loaded. The parser rejects any element that would have no effect.
 */
import { ACTIONS, type IdentityAction, type S3Action } from "./actions.ts";
import { type Condition, parseConditions } from "./condition.ts";
import type { ConditionContext, Requester } from "./condition-keys.ts";
import {
  asList,
  asObject,
  asStrings,
  type JsonObject,
  malformedPolicy,
  readPolicyJson,
} from "./policy-json.ts";
import { matchesText, type PolicyText, parsePolicyText } from "./policy-text.ts";
import { encodeWildcards, matchesWildcards, PolicyBudget } from "./wildcard.ts";

export type Effect = "Allow" | "Deny";

/** A statement element. `isNegated` selects its negated form, such as NotAction. */
interface Negatable<T> {
  readonly isNegated: boolean;
  readonly value: T;
}

interface Statement {
  readonly effect: Effect;
  readonly principals: Negatable<Principals>;
  readonly actions: Negatable<ReadonlySet<IdentityAction>>;
  readonly resources: Negatable<readonly Resource[]>;
  readonly conditions: readonly Condition[];
}

interface Resource {
  /** The account field of the ARN: a tenant, "*" for any, or "" for the requester's tenant. */
  readonly tenant: string;
  /** The pattern for the `bucket[/key]` part of the ARN. */
  readonly path: PolicyText;
}

export interface Policy {
  readonly statements: readonly Statement[];
}

export interface BucketPolicy extends Policy {
  /** Whether the policy grants public access, which PublicAccessBlock can forbid. */
  readonly isPublic: boolean;
}

/** Longer than any key, so that only a pattern which ends in `*` matches it. */
export const ANY_SUFFIX = "\uffff".repeat(1_025);

/** Whether the policy can withhold `action` for some of the keys that one of its patterns allows. */
export function hasExceptions({ statements }: Policy, action: IdentityAction): boolean {
  return statements.some(
    ({ effect, actions, resources, conditions }) =>
      actions.value.has(action) !== actions.isNegated &&
      (effect === "Deny" || resources.isNegated || conditions.length > 0),
  );
}

export interface PolicyBucket {
  readonly name: string;
  /** Empty if the bucket has no tenant. */
  readonly tenant: string;
}

const VERSIONS = ["2008-10-17", "2012-10-17"];

export function parseBucketPolicy(text: string, bucket: PolicyBucket): BucketPolicy {
  const statements = parseStatements(text, bucket);
  return { statements, isPublic: statements.some(isPublicStatement) };
}

/** An identity policy has no Principal, and its resources may be in any bucket. */
export function parseIdentityPolicy(text: string): Policy {
  const statements = parseStatements(text, undefined);
  if (statements.length === 0) throw malformedPolicy("Missing required field Statement");
  return { statements };
}

function parseStatements(text: string, bucket: PolicyBucket | undefined): readonly Statement[] {
  const policy = readPolicyJson(text);
  checkNames(policy, "The policy", "Version", "Id", "Statement");
  const { Version: version = VERSIONS[0], Statement: rawStatements } = policy;
  if (typeof version !== "string" || !VERSIONS.includes(version)) {
    throw malformedPolicy(`Version must be one of ${VERSIONS.join(", ")}.`);
  }
  if (rawStatements === undefined) throw malformedPolicy("Missing required field Statement");
  const context: ParseContext = { bucket, hasVariables: version === "2012-10-17" };
  return asList(rawStatements).map((statement) =>
    parseStatement(asObject(statement, "Statement"), context),
  );
}

interface ParseContext {
  /** Undefined for an identity policy. */
  readonly bucket: PolicyBucket | undefined;
  readonly hasVariables: boolean;
}

const ELEMENTS = ["Sid", "Effect", "Condition"];
const NEGATABLE_ELEMENTS = ["Principal", "Action", "Resource"];

function parseStatement(statement: JsonObject, context: ParseContext): Statement {
  checkNames(
    statement,
    "Statement",
    ...ELEMENTS,
    ...NEGATABLE_ELEMENTS,
    ...NEGATABLE_ELEMENTS.map((name) => `Not${name}`),
  );
  const {
    Sid: sid = "",
    Effect: effect,
    Condition: conditions,
    Principal: principal,
    NotPrincipal: notPrincipal,
  } = statement;
  const isIdentity = context.bucket === undefined;
  if (isIdentity && (principal !== undefined || notPrincipal !== undefined)) {
    throw malformedPolicy("Only a bucket policy can have a Principal. Remove it.");
  }
  if (typeof sid !== "string") throw malformedPolicy("Sid must be a string.");
  if (effect !== "Allow" && effect !== "Deny") {
    throw malformedPolicy("Effect must be Allow or Deny.");
  }
  if (effect === "Allow" && notPrincipal !== undefined) {
    throw malformedPolicy("NotPrincipal cannot be used with Effect Allow; use Deny.");
  }
  return {
    effect,
    principals: isIdentity
      ? { isNegated: false, value: ALL_PRINCIPALS }
      : parseNegatable(statement, "Principal", parsePrincipals),
    actions: parseNegatable(statement, "Action", (value, field) =>
      parseActions(value, field, isIdentity ? IDENTITY_ACTIONS : BUCKET_ACTIONS),
    ),
    resources: parseNegatable(statement, "Resource", (value, field) =>
      asStrings(value, field).map((text) => parseResource(text, context)),
    ),
    conditions: parseConditions(conditions, context),
  };
}

function parseNegatable<T>(
  statement: JsonObject,
  name: string,
  parse: (value: unknown, name: string) => T,
): Negatable<T> {
  const [positive, negated] = [statement[name], statement[`Not${name}`]];
  if (positive !== undefined && negated !== undefined) {
    throw malformedPolicy(`A statement cannot have both ${name} and Not${name}.`);
  }
  if (positive !== undefined) return { isNegated: false, value: parse(positive, name) };
  if (negated !== undefined) return { isNegated: true, value: parse(negated, `Not${name}`) };
  throw malformedPolicy(`Missing required field ${name}`);
}

function indexActions(actions: readonly IdentityAction[]) {
  const lowercase = actions.map((action) => ({ action, name: action.toLowerCase() }));
  return { all: new Set(actions), lowercase };
}

const BUCKET_ACTIONS = indexActions(Object.keys(ACTIONS) as S3Action[]);
const IDENTITY_ACTIONS = indexActions([...BUCKET_ACTIONS.all, "s3:ListAllMyBuckets"]);

/** Expands wildcards at parse time, so that evaluation is a set lookup. */
function parseActions(
  value: unknown,
  field: string,
  { all, lowercase }: ReturnType<typeof indexActions>,
): ReadonlySet<IdentityAction> {
  const found = new Set<IdentityAction>();
  for (const text of new Set(asStrings(value, field))) {
    const pattern = encodeWildcards(text.toLowerCase());
    const matching = lowercase.filter(({ name }) => matchesWildcards(pattern, name));
    if (matching.length === 0)
      throw malformedPolicy(`${field} "${text}" is not a valid S3 action.`);
    for (const { action } of matching) found.add(action);
  }
  return found.size === all.size ? all : found;
}

const RESOURCE_ARN = /^arn:(?:aws[\w-]*|\*):s3:[^:]*:([^:]*):(.+)$/s;

function parseResource(text: string, { bucket, hasVariables }: ParseContext): Resource {
  const rules = { hasWildcards: true, hasVariables };
  if (text === "*") return { tenant: "*", path: parsePolicyText(text, rules) };
  const [, account = "", path = ""] = RESOURCE_ARN.exec(text) ?? [];
  if (path === "")
    throw malformedPolicy(`Policy has invalid resource: "${text}" is not a bucket or object ARN.`);
  if (bucket === undefined) {
    if (/^(?:\w*|\*)$/.test(account))
      return { tenant: account, path: parsePolicyText(path, rules) };
    throw malformedPolicy(`Policy has invalid resource: "${account}" is not a tenant or "*".`);
  }
  const isInBucket =
    ["", "*", bucket.tenant].includes(account) && canMatchBucket(path, bucket.name);
  if (!isInBucket)
    throw malformedPolicy(`Policy has invalid resource: "${text}" does not refer to this bucket.`);
  return { tenant: "*", path: parsePolicyText(path, rules) };
}

/** Whether `path` can match the bucket, judging by the text before any wildcard or variable. */
function canMatchBucket(path: string, bucket: string): boolean {
  const [start = ""] = path.split(/[/*?$]/, 1);
  const end = path.charAt(start.length);
  return end === "" || end === "/" ? start === bucket : bucket.startsWith(start);
}

function checkNames(value: JsonObject, field: string, ...names: readonly string[]): void {
  const unknown = Object.keys(value).find((name) => !names.includes(name));
  if (unknown !== undefined) throw malformedPolicy(`${field} has an unknown field "${unknown}".`);
}

function isPublicStatement({ effect, principals, conditions }: Statement): boolean {
  const allowsEveryone = effect === "Allow" && isPublicPrincipal(principals.value);
  return allowsEveryone && !conditions.some(({ restrictsAccess }) => restrictsAccess);
}

export interface PolicyRequest extends ConditionContext {
  readonly action: IdentityAction;
  /** `bucket`, `bucket/key`, or "" for the account. */
  readonly resource: string;
  /** The tenant of the resource. Defaults to the requester's. */
  readonly tenant?: string | undefined;
}

/** Returns undefined if no statement applies. An explicit Deny overrides any Allow. */
export function evaluatePolicy(policy: Policy, request: PolicyRequest): Effect | undefined {
  const budgeted = { budget: new PolicyBudget(), ...request };
  let effect: Effect | undefined;
  for (const statement of policy.statements) {
    if (statement.effect === effect || !statementApplies(statement, budgeted)) continue;
    if (statement.effect === "Deny") return "Deny";
    effect = "Allow";
  }
  return effect;
}

function statementApplies(statement: Statement, request: PolicyRequest): boolean {
  const { principals, actions, resources, conditions } = statement;
  const { requester, action } = request;
  return (
    actions.value.has(action) !== actions.isNegated &&
    matchesPrincipal(principals.value, requester) !== principals.isNegated &&
    resources.value.some((resource) => matchesResource(resource, request)) !==
      resources.isNegated &&
    conditions.every((condition) => condition.holds(request))
  );
}

function matchesResource({ tenant, path }: Resource, request: PolicyRequest): boolean {
  const ownTenant = request.requester?.tenant;
  const isInTenant = tenant === "*" || (tenant || ownTenant) === (request.tenant ?? ownTenant);
  return isInTenant && matchesText(path, request.resource, request);
}

/**
 * The Principal element. As in RGW, an account is a tenant, and a user without a tenant is its own
 * account.
 *
 *   *                             everyone, including anonymous requests
 *   arn:aws:iam::TENANT:user/ID   one user; TENANT may be empty
 *   arn:aws:iam::ACCOUNT:root     all users of an account; a bare ACCOUNT is equivalent
 *   CanonicalUser                 one user, by the ID that ACLs use
 */
export interface Principals {
  readonly isWildcard: boolean;
  readonly userIds: readonly string[];
  /** An empty account matches all users without a tenant. */
  readonly accounts: readonly string[];
}

const ALL_PRINCIPALS: Principals = { isWildcard: true, userIds: [], accounts: [] };
const NO_PRINCIPALS: Principals = { isWildcard: false, userIds: [], accounts: [] };
const PRINCIPAL_ARN = /^arn:aws[\w-]*:iam::([^:]*):(?:(root)|user\/(?:.*\/)?([^/]+))$/s;

export function parsePrincipals(value: unknown, field: string): Principals {
  if (value === "*") return ALL_PRINCIPALS;
  const kinds = Object.entries(asObject(value, `${field}, if it is not "*",`));
  if (kinds.length === 0) throw malformedPolicy(`${field} must not be empty.`);
  const all = kinds.flatMap(([kind, names]) =>
    asStrings(names, `${field}.${kind}`).map((name) => parsePrincipal(kind, name)),
  );
  return {
    isWildcard: all.some(({ isWildcard }) => isWildcard),
    userIds: all.flatMap(({ userIds }) => userIds),
    accounts: all.flatMap(({ accounts }) => accounts),
  };
}

function parsePrincipal(kind: string, name: string): Principals {
  switch (kind) {
    case "AWS":
      return name === "*" ? ALL_PRINCIPALS : parseAwsPrincipal(name);
    case "CanonicalUser":
      return { ...NO_PRINCIPALS, userIds: [name] };
    // Accepted so that policies written for AWS load, but they never match a requester.
    case "Service":
    case "Federated":
      return NO_PRINCIPALS;
    default:
      throw malformedPolicy(`Invalid principal type in policy: "${kind}"`);
  }
}

function parseAwsPrincipal(name: string): Principals {
  const [, account = "", root, id] = PRINCIPAL_ARN.exec(name) ?? [];
  if (name.includes("*")) {
    throw malformedPolicy(
      `The principal "${name}" has a wildcard; use a condition on aws:PrincipalArn.`,
    );
  }
  if (root !== undefined) return { ...NO_PRINCIPALS, accounts: [account] };
  if (id !== undefined)
    return { ...NO_PRINCIPALS, userIds: [account === "" ? id : `${account}$${id}`] };
  if (/^[^:/]+$/.test(name)) return { ...NO_PRINCIPALS, accounts: [name] };
  throw malformedPolicy(`Invalid principal in policy: "${name}"`);
}

export function matchesPrincipal(
  principals: Principals,
  requester: Requester | undefined,
): boolean {
  if (principals.isWildcard) return true;
  if (requester === undefined) return false;
  const { id, tenant } = requester;
  return (
    principals.userIds.includes(id) ||
    principals.accounts.some((account) => account === tenant || account === id)
  );
}

/** The empty account covers all users without a tenant, so it counts as public. */
export function isPublicPrincipal({ isWildcard, accounts }: Principals): boolean {
  return isWildcard || accounts.includes("");
}
