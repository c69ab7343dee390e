/**
 * Bucket policies. What is stored is the text as it was put, for GetBucketPolicy gives it back to the letter; it is parsed when a
 * bucket is loaded, and refused when it is put if anything in it would not count.
 */
import { ACTIONS, type S3Action } from "./actions.ts";
import { type Condition, parseConditions } from "./condition.ts";
import type { ConditionFacts } from "./condition-keys.ts";
import { PolicyBudget } from "./policy-budget.ts";
import {
  type JsonObject,
  listIn,
  malformedPolicy,
  objectIn,
  readPolicyJson,
  textsIn,
} from "./policy-json.ts";
import { matchesText, type PolicyText, parsePolicyText } from "./policy-text.ts";
import { isAmong, isPublicPrincipal, type Principals, parsePrincipals } from "./principal.ts";
import { matchesWildcards, withWildcards } from "./wildcard.ts";

export type Effect = "Allow" | "Deny";

/** What a statement names or, with `isNot`, everything else. */
interface Choice<T> {
  readonly isNot: boolean;
  readonly named: T;
}

interface Statement {
  readonly effect: Effect;
  readonly principals: Choice<Principals>;
  readonly actions: Choice<ReadonlySet<S3Action>>;
  /** Of the part of an ARN that names the bucket and, behind a slash, the key. */
  readonly resources: Choice<readonly PolicyText[]>;
  readonly conditions: readonly Condition[];
}

export interface BucketPolicy {
  readonly statements: readonly Statement[];
  /** It allows something to everybody, which PublicAccessBlock can forbid. */
  readonly isPublic: boolean;
}

export interface PolicyBucket {
  readonly name: string;
  /** Empty if there is none. */
  readonly tenant: string;
}

const VERSIONS = ["2008-10-17", "2012-10-17"];

export function parseBucketPolicy(text: string, bucket: PolicyBucket): BucketPolicy {
  const policy = readPolicyJson(text);
  checkNames(policy, "The policy", "Version", "Id", "Statement");
  const { Version: version = VERSIONS[0], Statement: written } = policy;
  if (typeof version !== "string" || !VERSIONS.includes(version)) {
    throw malformedPolicy(`Version must be one of ${VERSIONS.join(", ")}.`);
  }
  if (written === undefined) throw malformedPolicy("The policy has no Statement.");
  const place: Place = { bucket, hasVariables: version === "2012-10-17" };
  const statements = listIn(written).map((statement) =>
    parseStatement(objectIn(statement, "Statement"), place),
  );
  if (statements.length === 0) throw malformedPolicy("The policy has no Statement.");
  return { statements, isPublic: statements.some(isPublicStatement) };
}

interface Place {
  readonly bucket: PolicyBucket;
  readonly hasVariables: boolean;
}

const ELEMENTS = ["Sid", "Effect", "Condition"];
const CHOICES = ["Principal", "Action", "Resource"];

function parseStatement(statement: JsonObject, place: Place): Statement {
  checkNames(
    statement,
    "Statement",
    ...ELEMENTS,
    ...CHOICES,
    ...CHOICES.map((name) => `Not${name}`),
  );
  const { Sid: sid = "", Effect: effect, Condition: conditions, NotPrincipal: others } = statement;
  if (typeof sid !== "string") throw malformedPolicy("Sid must be a text.");
  if (effect !== "Allow" && effect !== "Deny") {
    throw malformedPolicy("Effect must be Allow or Deny.");
  }
  if (effect === "Allow" && others !== undefined) {
    throw malformedPolicy("Allow with NotPrincipal would be for everybody else; use Deny.");
  }
  return {
    effect,
    principals: parseChoice(statement, "Principal", parsePrincipals),
    actions: parseChoice(statement, "Action", parseActions),
    resources: parseChoice(statement, "Resource", (value, what) =>
      textsIn(value, what).map((text) => parseResource(text, place)),
    ),
    conditions: parseConditions(conditions, place),
  };
}

function parseChoice<T>(
  statement: JsonObject,
  name: string,
  parse: (value: unknown, name: string) => T,
): Choice<T> {
  const [named, others] = [statement[name], statement[`Not${name}`]];
  if (named !== undefined && others !== undefined) {
    throw malformedPolicy(`A statement has either ${name} or Not${name}.`);
  }
  if (named !== undefined) return { isNot: false, named: parse(named, name) };
  if (others !== undefined) return { isNot: true, named: parse(others, `Not${name}`) };
  throw malformedPolicy(`A statement has no ${name}.`);
}

const ALL_ACTIONS: ReadonlySet<S3Action> = new Set(Object.keys(ACTIONS) as S3Action[]);
const LOWERCASE_ACTIONS = [...ALL_ACTIONS].map((action) => ({
  action,
  name: action.toLowerCase(),
}));

/** Patterns are resolved here, so a request is compared with none. */
function parseActions(value: unknown, what: string): ReadonlySet<S3Action> {
  const found = new Set<S3Action>();
  for (const text of new Set(textsIn(value, what))) {
    const pattern = withWildcards(text.toLowerCase());
    const matching = LOWERCASE_ACTIONS.filter(({ name }) => matchesWildcards(pattern, name));
    if (matching.length === 0) throw malformedPolicy(`${what} "${text}" is not a valid S3 action.`);
    for (const { action } of matching) found.add(action);
  }
  return found.size === ALL_ACTIONS.size ? ALL_ACTIONS : found;
}

const ARN = /^arn:(?:aws[\w-]*|\*):s3:[^:]*:([^:]*):(.+)$/s;

function parseResource(text: string, { bucket, hasVariables }: Place): PolicyText {
  const rules = { hasWildcards: true, hasVariables };
  if (text === "*") return parsePolicyText(text, rules);
  const [, account = "", path = ""] = ARN.exec(text) ?? [];
  if (path === "") throw malformedPolicy(`"${text}" is no ARN of a bucket or an object.`);
  const isOfBucket = ["", "*", bucket.tenant].includes(account) && canName(path, bucket.name);
  if (!isOfBucket) throw malformedPolicy(`"${text}" is not in this bucket, so it would not count.`);
  return parsePolicyText(path, rules);
}

/** As far as the first wildcard or variable tells. */
function canName(path: string, bucket: string): boolean {
  const [start = ""] = path.split(/[/*?$]/, 1);
  const end = path.charAt(start.length);
  return end === "" || end === "/" ? start === bucket : bucket.startsWith(start);
}

function checkNames(value: JsonObject, what: string, ...names: readonly string[]): void {
  const stranger = Object.keys(value).find((name) => !names.includes(name));
  if (stranger !== undefined) throw malformedPolicy(`${what} has no element "${stranger}".`);
}

function isPublicStatement({ effect, principals, conditions }: Statement): boolean {
  const isForEverybody = effect === "Allow" && isPublicPrincipal(principals.named);
  return isForEverybody && !conditions.some(({ isNarrow }) => isNarrow);
}

export interface PolicyQuestion extends ConditionFacts {
  readonly action: S3Action;
  /** `bucket` or `bucket/key`. */
  readonly resource: string;
}

/** Undefined if it says nothing about that. One statement that denies outweighs all that allow. */
export function evaluatePolicy(policy: BucketPolicy, question: PolicyQuestion): Effect | undefined {
  const budgeted = { budget: new PolicyBudget(), ...question };
  let effect: Effect | undefined;
  for (const statement of policy.statements) {
    if (statement.effect === effect || !counts(statement, budgeted)) continue;
    if (statement.effect === "Deny") return "Deny";
    effect = "Allow";
  }
  return effect;
}

function counts(statement: Statement, question: PolicyQuestion): boolean {
  const { principals, actions, resources, conditions } = statement;
  const { requester, action, resource } = question;
  return (
    actions.named.has(action) !== actions.isNot &&
    isAmong(principals.named, requester) !== principals.isNot &&
    resources.named.some((text) => matchesText(text, resource, question)) !== resources.isNot &&
    conditions.every((condition) => condition.holds(question))
  );
}
