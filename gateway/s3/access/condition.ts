/**
 * The Condition element of policies: IAM operators applied to the keys in condition-keys.ts. A
 * statement applies only if all its conditions hold.
 */

import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { parseTime } from "../../../client/s3/protocol/timestamp.ts";
import { isBroad, isInRange, parseIpRange } from "../../../cluster/net/ip-range.ts";
import { type ConditionContext, conditionKey, type KeyValues } from "./condition-keys.ts";
import { asList, asObject, malformedPolicy } from "./policy-json.ts";
import { expandText, isFixed, matchesText, parsePolicyText } from "./policy-text.ts";

/** Maximum length of a request value, which bounds the cost of comparing it with the policy. */
const MAX_VALUE_LENGTH = 2048;
/** Fixed charge against the policy budget for comparing two values. */
const COMPARISON_STEPS = 50;

interface ValueMatcher {
  holds(actual: string, context: ConditionContext): boolean;
  /** True if the value has no wildcard or variable and is not a broad IP range. */
  readonly isFixed: boolean;
}

interface PolicySyntax {
  readonly hasVariables: boolean;
  /** Undefined for an identity policy. */
  readonly bucket?: { readonly tenant: string } | undefined;
}

/** Compiles one policy value. Returns undefined if it is not valid for the operator. */
type Operator = (value: string, syntax: PolicySyntax) => ValueMatcher | undefined;

const equals: Operator = (value, { hasVariables }) => {
  const text = parsePolicyText(value, { hasWildcards: false, hasVariables });
  return {
    holds: (actual, context) => expandText(text, context) === actual,
    isFixed: isFixed(text),
  };
};

const equalsIgnoreCase: Operator = (value, { hasVariables }) => {
  const text = parsePolicyText(value, { hasWildcards: false, hasVariables });
  const holds = (actual: string, context: ConditionContext) =>
    expandText(text, context)?.toLowerCase() === actual.toLowerCase();
  return { holds, isFixed: isFixed(text) };
};

const like: Operator = (value, { hasVariables }) => {
  const text = parsePolicyText(value, { hasWildcards: true, hasVariables });
  return { holds: (actual, context) => matchesText(text, actual, context), isFixed: isFixed(text) };
};

const inIpRange: Operator = (value) => {
  const range = parseIpRange(value);
  return range && { holds: (actual) => isInRange(actual, range), isFixed: !isBroad(range) };
};

const equalsBoolean: Operator = (value) => {
  const expected = value.toLowerCase();
  if (expected !== "true" && expected !== "false") return undefined;
  return { holds: (actual) => actual.toLowerCase() === expected, isFixed: false };
};

type Comparison = (actual: number, expected: number) => boolean;

function numericOperator(
  parse: (text: string) => number | undefined,
  compare: Comparison,
): Operator {
  return (value) => {
    const expected = parse(value);
    if (expected === undefined) return undefined;
    const holds = (text: string) => {
      const actual = parse(text);
      return actual !== undefined && compare(actual, expected);
    };
    return { holds, isFixed: false };
  };
}

function parseNumber(text: string): number | undefined {
  return /^-?\d{1,15}(?:\.\d{1,15})?$/.test(text) ? Number(text) : undefined;
}

/** Accepts a date or epoch seconds. */
function parseSeconds(text: string): number | undefined {
  const ms = parseTime(text);
  return ms === undefined ? parseNumber(text) : ms / 1000;
}

const COMPARISONS = {
  Equals: (actual, expected) => actual === expected,
  LessThan: (actual, expected) => actual < expected,
  LessThanEquals: (actual, expected) => actual <= expected,
  GreaterThan: (actual, expected) => actual > expected,
  GreaterThanEquals: (actual, expected) => actual >= expected,
} as const satisfies Readonly<Record<string, Comparison>>;

const OPERATORS: ReadonlyMap<string, Operator> = new Map([
  ["StringEquals", equals],
  ["StringEqualsIgnoreCase", equalsIgnoreCase],
  ["StringLike", like],
  // ArnEquals and ArnLike both accept wildcards. AWS matches each ARN field separately, which gives
  // the same result for the ARNs that a request can contain.
  ["ArnEquals", like],
  ["ArnLike", like],
  ["IpAddress", inIpRange],
  ["Bool", equalsBoolean],
  ...Object.entries(COMPARISONS).flatMap(([name, compare]): [string, Operator][] => [
    [`Numeric${name}`, numericOperator(parseNumber, compare)],
    [`Date${name}`, numericOperator(parseSeconds, compare)],
  ]),
]);

/** Maps each negated operator to its positive form. */
const NEGATED_OPERATORS: ReadonlyMap<string, string> = new Map([
  ["StringNotEquals", "StringEquals"],
  ["StringNotEqualsIgnoreCase", "StringEqualsIgnoreCase"],
  ["StringNotLike", "StringLike"],
  ["ArnNotEquals", "ArnEquals"],
  ["ArnNotLike", "ArnLike"],
  ["NotIpAddress", "IpAddress"],
  ["NumericNotEquals", "NumericEquals"],
  ["DateNotEquals", "DateEquals"],
]);

/** AWS considers a statement non-public if it compares one of these keys with fixed values. */
const NON_PUBLIC_KEYS = [
  "aws:principalaccount",
  "aws:principalarn",
  "aws:principalorgid",
  "aws:sourceaccount",
  "aws:sourcearn",
  "aws:sourceip",
  "aws:sourceowner",
  "aws:sourcevpc",
  "aws:sourcevpce",
  "aws:userid",
  "aws:username",
  "s3:dataaccesspointaccount",
  "s3:dataaccesspointarn",
];

export interface Condition {
  holds(context: ConditionContext): boolean;
  /** Whether this condition makes a statement with Principal "*" non-public. */
  readonly restrictsAccess: boolean;
}

export function parseConditions(value: unknown, syntax: PolicySyntax): readonly Condition[] {
  const conditions = value === undefined ? {} : asObject(value, "Condition");
  return Object.entries(conditions).flatMap(([operator, keys]) =>
    Object.entries(asObject(keys, operator)).map(([key, values]) =>
      parseCondition({ operator, key, values: readValues(key, values) }, syntax),
    ),
  );
}

interface RawCondition {
  readonly operator: string;
  readonly key: string;
  readonly values: readonly string[];
}

function parseCondition({ operator, key, values }: RawCondition, syntax: PolicySyntax): Condition {
  const getRequestValues = conditionKey(key);
  if (getRequestValues === undefined)
    throw malformedPolicy(`Policy has an invalid condition key: ${key}`);
  if (operator === "Null") return nullCondition(key, getRequestValues, values);
  const [, set, name = "", ifExists] =
    /^(?:(ForAnyValue|ForAllValues):)?(\w+?)(IfExists)?$/.exec(operator) ?? [];
  const isNegated = NEGATED_OPERATORS.has(name);
  const matchers = parseMatchers(
    { operator, key, values },
    NEGATED_OPERATORS.get(name) ?? name,
    syntax,
  );
  // Without a set qualifier, a negated operator must hold for every value.
  const isForAll = set === undefined ? isNegated : set === "ForAllValues";
  const holdsIfAbsent = isForAll || ifExists !== undefined;
  return {
    holds(context) {
      const actual = getRequestValues(context);
      if (actual.length === 0) return holdsIfAbsent;
      checkSizes(key, actual);
      const passes = (value: string) => {
        context.budget?.spend(matchers.length * COMPARISON_STEPS);
        return matchers.some((matcher) => matcher.holds(value, context)) !== isNegated;
      };
      return isForAll ? actual.every(passes) : actual.some(passes);
    },
    restrictsAccess:
      !holdsIfAbsent &&
      !isNegated &&
      NON_PUBLIC_KEYS.includes(key.toLowerCase()) &&
      matchers.every((matcher) => matcher.isFixed),
  };
}

function parseMatchers(
  { operator, key, values }: RawCondition,
  name: string,
  syntax: PolicySyntax,
): ValueMatcher[] {
  const parse = OPERATORS.get(name);
  if (parse === undefined) throw malformedPolicy(`Invalid Condition type: ${operator}`);
  return values.map((value) => {
    const matcher =
      key.toLowerCase() === "s3:x-amz-copy-source"
        ? parseCopySource(parse, value, syntax)
        : parse(value, syntax);
    if (matcher === undefined)
      throw malformedPolicy(`"${value}" is not a valid value for ${operator}.`);
    return matcher;
  });
}

/**
 * A request's copy source is always `tenant:bucket/key`. As in a Resource, a bucket policy may omit
 * its bucket's tenant, and an identity policy the requester's.
 */
function parseCopySource(
  parse: Operator,
  value: string,
  syntax: PolicySyntax,
): ValueMatcher | undefined {
  const pattern = value.replace(/^\//, "");
  const matcher = parse(pattern, syntax);
  if (matcher === undefined || /^\w*:/.test(pattern)) return matcher;
  return {
    ...matcher,
    holds(actual, context) {
      const implied = `${(syntax.bucket ?? context.requester)?.tenant ?? ""}:`;
      return matcher.holds(
        actual.startsWith(implied) ? actual.slice(implied.length) : actual,
        context,
      );
    },
  };
}

function nullCondition(
  key: string,
  getRequestValues: KeyValues,
  values: readonly string[],
): Condition {
  const [expected] = values;
  if (values.length !== 1 || (expected !== "true" && expected !== "false")) {
    throw malformedPolicy("The value of a Null condition must be either true or false.");
  }
  // An empty prefix and an omitted one select the same keys.
  const nullValue = key.toLowerCase() === "s3:prefix" ? "" : undefined;
  return {
    holds: (context) =>
      getRequestValues(context).every((value) => value === nullValue) === (expected === "true"),
    restrictsAccess: false,
  };
}

function checkSizes(key: string, actual: readonly string[]): void {
  if (actual.every(({ length }) => length <= MAX_VALUE_LENGTH)) return;
  throw new S3Error(
    "AccessDenied",
    `The value of ${key} is too long to evaluate against a policy.`,
  );
}

function readValues(key: string, values: unknown): readonly string[] {
  const list = asList(values);
  const isScalar = (value: unknown) => ["string", "number", "boolean"].includes(typeof value);
  if (list.length > 0 && list.every(isScalar)) return list.map(String);
  throw malformedPolicy(
    `The value of ${key} must be a string, number or boolean, or a list of them.`,
  );
}
