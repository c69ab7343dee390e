/**
 * Texts of policies that are compared with what a request says: with wildcards where these count, and with variables such as
 * ${aws:username}, which stand for what the request has under that key, taken literally.
 */
import { type ConditionFacts, conditionKey, type KeyValues } from "./condition-keys.ts";
import { malformedPolicy } from "./policy-json.ts";
import { hasWildcards, matchesWildcards, withWildcards } from "./wildcard.ts";

interface Variable {
  readonly values: KeyValues;
  readonly fallback: string | undefined;
}

export type PolicyText = readonly (string | Variable)[];

export interface TextRules {
  readonly hasWildcards: boolean;
  /** Policies of the version of 2008 have none. */
  readonly hasVariables: boolean;
}

/** How a policy writes the characters themselves. */
const CHARACTERS = ["*", "?", "$"];

export function parsePolicyText(text: string, rules: TextRules): PolicyText {
  const plain = (part: string) => (rules.hasWildcards ? withWildcards(part) : part);
  if (!rules.hasVariables) return [plain(text)];
  const parts: (string | Variable)[] = [];
  let offset = 0;
  for (;;) {
    const start = text.indexOf("${", offset);
    const end = start < 0 ? -1 : text.indexOf("}", start);
    if (end < 0) break;
    const name = text.slice(start + 2, end);
    parts.push(plain(text.slice(offset, start)), CHARACTERS.includes(name) ? name : variable(name));
    offset = end + 1;
  }
  parts.push(plain(text.slice(offset)));
  return parts.filter((part) => part !== "");
}

function variable(text: string): Variable {
  const [, name = "", fallback] = /^([^,]*)(?:,\s*'([^']*)'\s*)?$/.exec(text) ?? [];
  const values = conditionKey(name.trim());
  if (values === undefined) throw malformedPolicy(`The variable \${${text}} is not known.`);
  return { values, fallback };
}

/** What it says to this request; undefined if that does not have a variable, and then nothing matches. */
export function textFor(text: PolicyText, facts: ConditionFacts): string | undefined {
  let whole = "";
  for (const part of text) {
    const value = typeof part === "string" ? part : (part.values(facts)[0] ?? part.fallback);
    if (value === undefined) return undefined;
    facts.budget?.spend(value.length);
    whole += value;
  }
  return whole;
}

export function matchesText(text: PolicyText, actual: string, facts: ConditionFacts): boolean {
  const pattern = textFor(text, facts);
  return pattern !== undefined && matchesWildcards(pattern, actual, facts.budget);
}

/** It means one thing, whoever asks. */
export function isFixed(text: PolicyText): boolean {
  return text.every((part) => typeof part === "string" && !hasWildcards(part));
}
