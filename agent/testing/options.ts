/** Run-time validation of options, for callers without type checking. */
import { inspect } from "node:util";
import { formatUnknownName } from "../../admin/view/did-you-mean.ts";
import { configError } from "../../cluster/base/error.ts";

type Rule = readonly [expected: string, isValid: (value: unknown) => boolean];
export type OptionRules<Options> = Readonly<Record<keyof Options, Rule>>;

export const isText = (value: unknown): boolean => typeof value === "string" && value !== "";
export const TEXT: Rule = ["a non-empty string", isText];

export function integerBetween(min: number, max = Infinity): Rule {
  return [
    max === Infinity ? `an integer of at least ${min}` : `an integer from ${min} to ${max}`,
    (value) => Number.isSafeInteger(value) && Number(value) >= min && Number(value) <= max,
  ];
}

/** Throws unless `name` is one of `known`. The message suggests a similar name. */
export function checkName(kind: string, name: unknown, known: readonly string[]): void {
  if (!known.includes(name as string))
    throw configError(formatUnknownName({ kind }, String(name), known));
}

/** Throws for an unknown option or an invalid value. Any known option may be undefined. */
export function checkOptions<T extends object>(options: T, rules: OptionRules<T>): void {
  for (const [name, value] of Object.entries(options)) {
    checkName("option", name, Object.keys(rules));
    const [expected, isValid] = rules[name as keyof T];
    if (value !== undefined && !isValid(value))
      throw configError(`${name} is ${inspect(value)}, expected ${expected}`);
  }
}
