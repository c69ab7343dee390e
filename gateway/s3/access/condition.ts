/** Conditions of policies: operators of IAM over the keys of condition-keys.ts. A statement counts if all of its conditions hold. */
import { S3Error } from "../protocol/s3-error.ts";
import { readTime } from "../protocol/timestamp.ts";
import { type ConditionFacts, conditionKey, type KeyValues } from "./condition-keys.ts";
import { isBroad, isInRange, parseIpRange } from "./ip-range.ts";
import { listIn, malformedPolicy, objectIn } from "./policy-json.ts";
import { isFixed, matchesText, parsePolicyText, textFor } from "./policy-text.ts";

/** Of what a client says: the time that comparing takes grows with it and with the size of the policy. */
const VALUE_SIZE_MAX = 2048;
/** Fixed charge against the policy budget for comparing two values. */
const COMPARISON_STEPS = 50;

interface Test {
  holds(actual: string, facts: ConditionFacts): boolean;
  /** Few requests can pass it; see isNarrow. */
  readonly isFixed: boolean;
}

interface Dialect {
  readonly hasVariables: boolean;
}

/** Undefined if the operator cannot compare with that. */
type Operator = (value: string, dialect: Dialect) => Test | undefined;

const equals: Operator = (value, { hasVariables }) => {
  const text = parsePolicyText(value, { hasWildcards: false, hasVariables });
  return { holds: (actual, facts) => textFor(text, facts) === actual, isFixed: isFixed(text) };
};

const equalsIgnoreCase: Operator = (value, { hasVariables }) => {
  const text = parsePolicyText(value, { hasWildcards: false, hasVariables });
  const holds = (actual: string, facts: ConditionFacts) =>
    textFor(text, facts)?.toLowerCase() === actual.toLowerCase();
  return { holds, isFixed: isFixed(text) };
};

const like: Operator = (value, { hasVariables }) => {
  const text = parsePolicyText(value, { hasWildcards: true, hasVariables });
  return { holds: (actual, facts) => matchesText(text, actual, facts), isFixed: isFixed(text) };
};

const isInside: Operator = (value) => {
  const range = parseIpRange(value);
  return range && { holds: (actual) => isInRange(actual, range), isFixed: !isBroad(range) };
};

const isBoolean: Operator = (value) => {
  const wanted = value.toLowerCase();
  if (wanted !== "true" && wanted !== "false") return undefined;
  return { holds: (actual) => actual.toLowerCase() === wanted, isFixed: false };
};

type Comparison = (actual: number, wanted: number) => boolean;

function comparing(parse: (text: string) => number | undefined, compare: Comparison): Operator {
  return (value) => {
    const wanted = parse(value);
    if (wanted === undefined) return undefined;
    const holds = (text: string) => {
      const actual = parse(text);
      return actual !== undefined && compare(actual, wanted);
    };
    return { holds, isFixed: false };
  };
}

function parseNumber(text: string): number | undefined {
  return /^-?\d{1,15}(?:\.\d{1,15})?$/.test(text) ? Number(text) : undefined;
}

/** A time of day or seconds since 1970: policies have both. */
function parseSeconds(text: string): number | undefined {
  const ms = readTime(text);
  return ms === undefined ? parseNumber(text) : ms / 1000;
}

const COMPARISONS = {
  Equals: (actual, wanted) => actual === wanted,
  LessThan: (actual, wanted) => actual < wanted,
  LessThanEquals: (actual, wanted) => actual <= wanted,
  GreaterThan: (actual, wanted) => actual > wanted,
  GreaterThanEquals: (actual, wanted) => actual >= wanted,
} as const satisfies Readonly<Record<string, Comparison>>;

const OPERATORS: ReadonlyMap<string, Operator> = new Map([
  ["StringEquals", equals],
  ["StringEqualsIgnoreCase", equalsIgnoreCase],
  ["StringLike", like],
  // Both take wildcards. No ARN that a request has here has a colon where * could reach over it.
  ["ArnEquals", like],
  ["ArnLike", like],
  ["IpAddress", isInside],
  ["Bool", isBoolean],
  ...Object.entries(COMPARISONS).flatMap(([name, compare]): [string, Operator][] => [
    [`Numeric${name}`, comparing(parseNumber, compare)],
    [`Date${name}`, comparing(parseSeconds, compare)],
  ]),
]);

/** They hold where the operator of the other name does not. */
const OPPOSITES: ReadonlyMap<string, string> = new Map([
  ["StringNotEquals", "StringEquals"],
  ["StringNotEqualsIgnoreCase", "StringEqualsIgnoreCase"],
  ["StringNotLike", "StringLike"],
  ["ArnNotEquals", "ArnEquals"],
  ["ArnNotLike", "ArnLike"],
  ["NotIpAddress", "IpAddress"],
  ["NumericNotEquals", "NumericEquals"],
  ["DateNotEquals", "DateEquals"],
]);

/** By these a policy for everybody is public no more, says AWS, if they are compared with what is fixed. */
const NARROWING = [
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
  "s3:x-amz-server-side-encryption-aws-kms-key-id",
];

export interface Condition {
  holds(facts: ConditionFacts): boolean;
  /** Whoever passes it is one of a few, so a statement for everybody is not for the public. */
  readonly isNarrow: boolean;
}

export function parseConditions(value: unknown, dialect: Dialect): readonly Condition[] {
  const conditions = value === undefined ? {} : objectIn(value, "Condition");
  return Object.entries(conditions).flatMap(([operator, keys]) =>
    Object.entries(objectIn(keys, operator)).map(([key, values]) =>
      parseCondition({ operator, key, values: valuesIn(key, values) }, dialect),
    ),
  );
}

interface Written {
  readonly operator: string;
  readonly key: string;
  readonly values: readonly string[];
}

function parseCondition({ operator, key, values }: Written, dialect: Dialect): Condition {
  const actualOf = conditionKey(key);
  if (actualOf === undefined) throw malformedPolicy(`The condition key ${key} is not known.`);
  if (operator === "Null") return isAbsent(actualOf, values);
  const [, set, name = "", ifExists] =
    /^(?:(ForAnyValue|ForAllValues):)?(\w+?)(IfExists)?$/.exec(operator) ?? [];
  const isNegated = OPPOSITES.has(name);
  const tests = parseTests({ operator, key, values }, OPPOSITES.get(name) ?? name, dialect);
  // "Not this one" must be true of every value, unless the policy says otherwise.
  const isForAll = set === undefined ? isNegated : set === "ForAllValues";
  const passesWithout = isForAll || ifExists !== undefined;
  return {
    holds(facts) {
      const actual = actualOf(facts);
      if (actual.length === 0) return passesWithout;
      checkSizes(key, actual);
      const passes = (value: string) => {
        facts.budget?.spend(tests.length * COMPARISON_STEPS);
        return tests.some((test) => test.holds(value, facts)) !== isNegated;
      };
      return isForAll ? actual.every(passes) : actual.some(passes);
    },
    isNarrow:
      !passesWithout &&
      !isNegated &&
      NARROWING.includes(key.toLowerCase()) &&
      tests.every((test) => test.isFixed),
  };
}

function parseTests({ operator, key, values }: Written, name: string, dialect: Dialect): Test[] {
  const parse = OPERATORS.get(name);
  if (parse === undefined) throw malformedPolicy(`The operator ${operator} is not known.`);
  return values.map((value) => {
    // Copies name their source with a slash in front or without one.
    const wanted = key.toLowerCase() === "s3:x-amz-copy-source" ? value.replace(/^\//, "") : value;
    const test = parse(wanted, dialect);
    if (test === undefined) throw malformedPolicy(`${operator} cannot compare with "${value}".`);
    return test;
  });
}

function isAbsent(actualOf: KeyValues, values: readonly string[]): Condition {
  const [wanted] = values;
  if (values.length !== 1 || (wanted !== "true" && wanted !== "false")) {
    throw malformedPolicy("Null is compared with either true or false.");
  }
  return {
    holds: (facts) => (actualOf(facts).length === 0) === (wanted === "true"),
    isNarrow: false,
  };
}

function checkSizes(key: string, actual: readonly string[]): void {
  if (actual.every(({ length }) => length <= VALUE_SIZE_MAX)) return;
  throw new S3Error("AccessDenied", `${key} is too long for the conditions of the bucket policy.`);
}

function valuesIn(key: string, values: unknown): readonly string[] {
  const list = listIn(values);
  const isLegal = (value: unknown) => ["string", "number", "boolean"].includes(typeof value);
  if (list.length > 0 && list.every(isLegal)) return list.map(String);
  throw malformedPolicy(`${key} must be compared with a text, a number or a list of them.`);
}
