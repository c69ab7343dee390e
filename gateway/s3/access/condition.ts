/**
 * The Condition element of policies: IAM operators applied to the keys in condition-keys.ts. A
 * statement applies only if all its conditions hold.
 */

import { parseTime } from "../protocol/timestamp.ts";
import { S3Error } from "../s3-error.ts";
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
  if (operator === "Null") return nullCondition(getRequestValues, values);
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
    // The request value is normalized to have no leading slash.
    const expected =
      key.toLowerCase() === "s3:x-amz-copy-source" ? value.replace(/^\//, "") : value;
    const matcher = parse(expected, syntax);
    if (matcher === undefined)
      throw malformedPolicy(`"${value}" is not a valid value for ${operator}.`);
    return matcher;
  });
}

function nullCondition(getRequestValues: KeyValues, values: readonly string[]): Condition {
  const [expected] = values;
  if (values.length !== 1 || (expected !== "true" && expected !== "false")) {
    throw malformedPolicy("The value of a Null condition must be either true or false.");
  }
  return {
    holds: (context) => (getRequestValues(context).length === 0) === (expected === "true"),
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

/** A CIDR range or a single address, such as 203.0.113.0/24 or 2001:db8::/32. */
export interface IpRange {
  /** IPv4 addresses are mapped to ::ffff:a.b.c.d, as dual-stack sockets report them. */
  readonly start: bigint;
  /** The prefix length, out of 128 bits. */
  readonly bits: number;
}

const IPV6_BITS = 128;
const IPV4_MAPPED = 0xffffn << 32n;
const IPV4_PREFIX_BITS = 96;

export function parseIpRange(text: string): IpRange | undefined {
  const [address = "", size, ...more] = text.split("/");
  const start = parseIp(address);
  if (start === undefined || more.length > 0) return undefined;
  const isV4 = !address.includes(":");
  const maxBits = isV4 ? IPV6_BITS - IPV4_PREFIX_BITS : IPV6_BITS;
  if (size !== undefined && !/^\d{1,3}$/.test(size)) return undefined;
  const bits = size === undefined ? maxBits : Number(size);
  if (bits > maxBits) return undefined;
  return { start, bits: isV4 ? IPV4_PREFIX_BITS + bits : bits };
}

export function isInRange(address: string, { start, bits }: IpRange): boolean {
  const ip = parseIp(address);
  const hostBits = BigInt(IPV6_BITS - bits);
  return ip !== undefined && ip >> hostBits === start >> hostBits;
}

/** AWS considers a range public if it is wider than /8 for IPv4 or /32 for IPv6. */
export function isBroad({ start, bits }: IpRange): boolean {
  const isV4 = bits >= IPV4_PREFIX_BITS && start >> 32n === IPV4_MAPPED >> 32n;
  return bits < (isV4 ? IPV4_PREFIX_BITS + 8 : 32);
}

function parseIp(text: string): bigint | undefined {
  if (!text.includes(":")) {
    const v4 = parseV4(text);
    return v4 === undefined ? undefined : IPV4_MAPPED | v4;
  }
  // Strip the zone ID, as in fe80::1%eth0.
  const [address = ""] = text.split("%", 1);
  const halves = address.split("::");
  if (halves.length > 2) return undefined;
  const [left, right] = halves.map(parseGroups);
  if (left === undefined || (halves.length === 2 && right === undefined)) return undefined;
  const missing = 8 - left.length - (right?.length ?? 0);
  if (halves.length === 2 ? missing < 1 : missing !== 0) return undefined;
  const groups = [...left, ...new Array<number>(missing).fill(0), ...(right ?? [])];
  return groups.reduce((sum, group) => (sum << 16n) | BigInt(group), 0n);
}

function parseGroups(half: string): readonly number[] | undefined {
  if (half === "") return [];
  const groups: number[] = [];
  const parts = half.split(":");
  for (const [index, part] of parts.entries()) {
    const v4 = index === parts.length - 1 ? parseV4(part) : undefined;
    if (v4 !== undefined) groups.push(Number(v4 >> 16n), Number(v4 & 0xffffn));
    else if (/^[\da-f]{1,4}$/i.test(part)) groups.push(Number.parseInt(part, 16));
    else return undefined;
  }
  return groups;
}

function parseV4(text: string): bigint | undefined {
  const parts = text.split(".");
  if (parts.length !== 4 || !parts.every((part) => /^\d{1,3}$/.test(part) && Number(part) < 256)) {
    return undefined;
  }
  return parts.reduce((sum, part) => (sum << 8n) | BigInt(part), 0n);
}
