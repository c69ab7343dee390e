/**
 * Policy strings that contain wildcards and variables such as ${aws:username}. The value
 * substituted for a variable is always literal, never a pattern.
 */
import { type ConditionContext, conditionKey, type KeyValues } from "./condition-keys.ts";
import { malformedPolicy } from "./policy-json.ts";
import { encodeWildcards, hasWildcards, matchesWildcards } from "./wildcard.ts";

interface Variable {
  readonly values: KeyValues;
  readonly fallback: string | undefined;
}

export type PolicyText = readonly (string | Variable)[];

export interface TextRules {
  readonly hasWildcards: boolean;
  /** False for policy version 2008-10-17. */
  readonly hasVariables: boolean;
}

/** Characters that a policy can escape as ${*}, ${?} and ${$}. */
const ESCAPABLE_CHARACTERS = ["*", "?", "$"];

export function parsePolicyText(text: string, rules: TextRules): PolicyText {
  const plain = (part: string) => (rules.hasWildcards ? encodeWildcards(part) : part);
  if (!rules.hasVariables) return [plain(text)];
  const parts: (string | Variable)[] = [];
  let offset = 0;
  for (;;) {
    const start = text.indexOf("${", offset);
    const end = start < 0 ? -1 : text.indexOf("}", start);
    if (end < 0) break;
    const name = text.slice(start + 2, end);
    parts.push(
      plain(text.slice(offset, start)),
      ESCAPABLE_CHARACTERS.includes(name) ? name : variable(name),
    );
    offset = end + 1;
  }
  parts.push(plain(text.slice(offset)));
  return parts.filter((part) => part !== "");
}

function variable(text: string): Variable {
  const [, name = "", fallback] = /^([^,]*)(?:,\s*'([^']*)'\s*)?$/.exec(text) ?? [];
  const values = conditionKey(name.trim());
  if (values === undefined) throw malformedPolicy(`Invalid policy variable: \${${text}}`);
  return { values, fallback };
}

/** Substitutes the variables. Returns undefined, which matches nothing, if one has no value. */
export function expandText(text: PolicyText, context: ConditionContext): string | undefined {
  let expanded = "";
  for (const part of text) {
    const value = typeof part === "string" ? part : (part.values(context)[0] ?? part.fallback);
    if (value === undefined) return undefined;
    context.budget?.spend(value.length);
    expanded += value;
  }
  return expanded;
}

export function matchesText(text: PolicyText, actual: string, context: ConditionContext): boolean {
  const pattern = expandText(text, context);
  return pattern !== undefined && matchesWildcards(pattern, actual, context.budget);
}

/** True if the text has no wildcards or variables. */
export function isFixed(text: PolicyText): boolean {
  return text.every((part) => typeof part === "string" && !hasWildcards(part));
}
