/**
 * Parses and evaluates bucket policies. The text is stored verbatim for GetBucketPolicy and parsed
 * when the bucket is loaded. PutBucketPolicy rejects any element that would have no effect.
 */
import { ACTIONS, type S3Action } from "./actions.ts";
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
  readonly actions: Negatable<ReadonlySet<S3Action>>;
  /** Patterns for the `bucket[/key]` part of an ARN. */
  readonly resources: Negatable<readonly PolicyText[]>;
  readonly conditions: readonly Condition[];
}

export interface BucketPolicy {
  readonly statements: readonly Statement[];
  /** Whether the policy grants public access, which PublicAccessBlock can forbid. */
  readonly isPublic: boolean;
}

export interface PolicyBucket {
  readonly name: string;
  /** Empty if the bucket has no tenant. */
  readonly tenant: string;
}

const VERSIONS = ["2008-10-17", "2012-10-17"];

export function parseBucketPolicy(text: string, bucket: PolicyBucket): BucketPolicy {
  const policy = readPolicyJson(text);
  checkNames(policy, "The policy", "Version", "Id", "Statement");
  const { Version: version = VERSIONS[0], Statement: rawStatements } = policy;
  if (typeof version !== "string" || !VERSIONS.includes(version)) {
    throw malformedPolicy(`Version must be one of ${VERSIONS.join(", ")}.`);
  }
  if (rawStatements === undefined) throw malformedPolicy("Missing required field Statement");
  const context: ParseContext = { bucket, hasVariables: version === "2012-10-17" };
  const statements = asList(rawStatements).map((statement) =>
    parseStatement(asObject(statement, "Statement"), context),
  );
  if (statements.length === 0) throw malformedPolicy("Missing required field Statement");
  return { statements, isPublic: statements.some(isPublicStatement) };
}

interface ParseContext {
  readonly bucket: PolicyBucket;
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
    NotPrincipal: notPrincipal,
  } = statement;
  if (typeof sid !== "string") throw malformedPolicy("Sid must be a string.");
  if (effect !== "Allow" && effect !== "Deny") {
    throw malformedPolicy("Effect must be Allow or Deny.");
  }
  if (effect === "Allow" && notPrincipal !== undefined) {
    throw malformedPolicy("NotPrincipal cannot be used with Effect Allow; use Deny.");
  }
  return {
    effect,
    principals: parseNegatable(statement, "Principal", parsePrincipals),
    actions: parseNegatable(statement, "Action", parseActions),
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

const ALL_ACTIONS: ReadonlySet<S3Action> = new Set(Object.keys(ACTIONS) as S3Action[]);
const LOWERCASE_ACTIONS = [...ALL_ACTIONS].map((action) => ({
  action,
  name: action.toLowerCase(),
}));

/** Expands wildcards at parse time, so that evaluation is a set lookup. */
function parseActions(value: unknown, field: string): ReadonlySet<S3Action> {
  const found = new Set<S3Action>();
  for (const text of new Set(asStrings(value, field))) {
    const pattern = encodeWildcards(text.toLowerCase());
    const matching = LOWERCASE_ACTIONS.filter(({ name }) => matchesWildcards(pattern, name));
    if (matching.length === 0)
      throw malformedPolicy(`${field} "${text}" is not a valid S3 action.`);
    for (const { action } of matching) found.add(action);
  }
  return found.size === ALL_ACTIONS.size ? ALL_ACTIONS : found;
}

const RESOURCE_ARN = /^arn:(?:aws[\w-]*|\*):s3:[^:]*:([^:]*):(.+)$/s;

function parseResource(text: string, { bucket, hasVariables }: ParseContext): PolicyText {
  const rules = { hasWildcards: true, hasVariables };
  if (text === "*") return parsePolicyText(text, rules);
  const [, account = "", path = ""] = RESOURCE_ARN.exec(text) ?? [];
  if (path === "")
    throw malformedPolicy(`Policy has invalid resource: "${text}" is not a bucket or object ARN.`);
  const isInBucket =
    ["", "*", bucket.tenant].includes(account) && canMatchBucket(path, bucket.name);
  if (!isInBucket)
    throw malformedPolicy(`Policy has invalid resource: "${text}" does not refer to this bucket.`);
  return parsePolicyText(path, rules);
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
  readonly action: S3Action;
  /** `bucket` or `bucket/key`. */
  readonly resource: string;
}

/** Returns undefined if no statement applies. An explicit Deny overrides any Allow. */
export function evaluatePolicy(policy: BucketPolicy, request: PolicyRequest): Effect | undefined {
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
  const { requester, action, resource } = request;
  return (
    actions.value.has(action) !== actions.isNegated &&
    matchesPrincipal(principals.value, requester) !== principals.isNegated &&
    resources.value.some((text) => matchesText(text, resource, request)) !== resources.isNegated &&
    conditions.every((condition) => condition.holds(request))
  );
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
