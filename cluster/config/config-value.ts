/**
 * Setting types. Every source supplies text, so a type consists of a parser, which also checks the
 * range, and a formatter.
 */
import { inspect } from "node:util";
import { assert } from "../base/assert.ts";
import {
  formatExactDuration,
  formatExactSize,
  parseBoolean,
  parseDuration,
  parseSize,
} from "../base/units.ts";
import { type IpRange, parseIpRange } from "../net/ip-range.ts";

/** A string that is masked in logs, JSON and errors. Use `reveal` to read it. */
export class Secret {
  readonly #text: string;

  constructor(text: string) {
    this.#text = text;
  }

  reveal(): string {
    return this.#text;
  }

  toString(): string {
    return SECRET_MASK;
  }

  toJSON(): string {
    return SECRET_MASK;
  }

  [inspect.custom](): string {
    return SECRET_MASK;
  }
}

const SECRET_MASK = "[secret]";

export interface SettingType<T> {
  /** Describes valid values, to follow "expected" in error messages. */
  readonly expects: string;
  /** Returns undefined if the text is invalid or out of range. */
  parse(text: string): T | undefined;
  /** Returns canonical text that parses back to `value`. */
  format(value: T): string;
}

/** One entry of a configuration table. */
export interface Setting<Value> extends SettingType<NonNullable<Value>> {
  readonly about: string;
  /** Undefined if the setting has no default. */
  readonly default: Value;
  /** Whether a change takes effect without a restart. */
  readonly isRuntime: boolean;
}

export type ConfigTable = Readonly<Record<string, Setting<unknown>>>;

/** Formats a value for display. Returns undefined if it is unset. */
export function formatValue(setting: Setting<unknown>, value: unknown): string | undefined {
  return value === undefined || value === null ? undefined : setting.format(value);
}

export interface SettingOptions<Literal> {
  /** One line of help text. */
  readonly about: string;
  /** Default value, in the syntax that operators use. Without one, the setting may be undefined. */
  readonly default?: Literal;
  readonly runtime?: boolean;
}

interface RangeOptions<Literal> extends SettingOptions<Literal> {
  readonly min?: Literal;
  readonly max?: Literal;
}

type Literal = string | number | boolean;

/** The value type excludes undefined if there is a default. */
type ValueWith<T, Options> = Options extends { readonly default: Literal } ? T : T | undefined;

export function integer<const O extends RangeOptions<number>>(
  options: O,
): Setting<ValueWith<number, O>> {
  return setting(numericType("an integer", parseInteger, String, options), options);
}

/** A number from 0 to 1. */
export function ratio<const O extends RangeOptions<number>>(
  options: O,
): Setting<ValueWith<number, O>> {
  return setting(
    numericType("a ratio", parseNumber, String, { min: 0, max: 1, ...options }),
    options,
  );
}

/** Parses "250ms", "4s", "10m", "6h" or "7d" to milliseconds. */
export function duration<const O extends RangeOptions<string>>(
  options: O,
): Setting<ValueWith<number, O>> {
  return setting(
    numericType('a duration such as "250ms" or "10m"', parseDuration, formatExactDuration, options),
    options,
  );
}

/** Parses "64MiB", "512KiB" or "4096" to bytes. */
export function size<const O extends RangeOptions<string>>(
  options: O,
): Setting<ValueWith<number, O>> {
  return setting(
    numericType('a size such as "64MiB" or "4096"', parseSize, formatExactSize, options),
    options,
  );
}

export function boolean<const O extends SettingOptions<boolean>>(
  options: O,
): Setting<ValueWith<boolean, O>> {
  const type: SettingType<boolean> = {
    expects: "true or false (or yes, no, on, off)",
    parse: parseBoolean,
    format: String,
  };
  return setting(type, options);
}

export function choice<
  const Choice extends string,
  const O extends SettingOptions<Choice> & { readonly of: readonly Choice[] },
>(options: O & { readonly of: readonly Choice[] }): Setting<ValueWith<Choice, O>> {
  const type: SettingType<Choice> = {
    expects: `one of ${options.of.join(", ")}`,
    parse: (word) => options.of.find((candidate) => candidate === word),
    format: (word) => word,
  };
  return setting(type, options);
}

/** The name of something in the cluster, such as a pool. */
export function identifier<const O extends SettingOptions<string>>(
  options: O,
): Setting<ValueWith<string, O>> {
  const type: SettingType<string> = {
    expects: "a name",
    parse: (text) => (/^[\w.-]{1,128}$/.test(text) ? text : undefined),
    format: (text) => text,
  };
  return setting(type, options);
}

const MAX_IP_RANGES = 64;

/** Parses "10.0.0.0/8,::1". */
export function ipRanges<const O extends SettingOptions<string>>(options: O) {
  const type: SettingType<readonly (IpRange & { readonly text: string })[]> = {
    expects: `up to ${MAX_IP_RANGES} IP addresses and CIDR ranges, separated by commas`,
    parse(list) {
      const ranges = [];
      for (const text of list.split(",").map((each) => each.trim())) {
        const range = parseIpRange(text);
        if (range === undefined || ranges.length === MAX_IP_RANGES) return undefined;
        ranges.push({ text, ...range });
      }
      return ranges;
    },
    format: (ranges) => ranges.map(({ text }) => text).join(),
  };
  return setting(type, options);
}

/** Declares a setting that has its own parser and formatter. */
export function setting<T, O extends SettingOptions<Literal>>(
  type: SettingType<T>,
  options: O,
): Setting<ValueWith<T, O>> {
  const parsed = options.default === undefined ? undefined : parseLiteral(type, options.default);
  return {
    ...type,
    about: options.about,
    default: parsed,
    isRuntime: options.runtime ?? false,
  } as Setting<ValueWith<T, O>>;
}

/** Defaults and bounds go through the normal parser, so a default cannot be out of range. */
function parseLiteral<T>(type: Pick<SettingType<T>, "parse" | "expects">, literal: Literal): T {
  const value = type.parse(String(literal));
  assert(value !== undefined, `"${literal}" in a configuration table: expected ${type.expects}`);
  return value as T;
}

function numericType<Bound extends string | number>(
  expects: string,
  parse: (text: string) => number | undefined,
  format: (value: number) => string,
  range: { readonly min?: Bound; readonly max?: Bound },
): SettingType<number> {
  const bound = (literal: Bound | undefined, fallback: number): number =>
    literal === undefined ? fallback : parseLiteral({ parse, expects }, literal);
  const min = bound(range.min, Number.NEGATIVE_INFINITY);
  const max = bound(range.max, Number.POSITIVE_INFINITY);
  assert(min <= max, `min ${min} is greater than max ${max}`);
  const from = min === Number.NEGATIVE_INFINITY ? "" : `, at least ${format(min)}`;
  const to = max === Number.POSITIVE_INFINITY ? "" : `, at most ${format(max)}`;
  return {
    expects: `${expects}${from}${to}`,
    parse(text) {
      const value = parse(text);
      return value !== undefined && value >= min && value <= max ? value : undefined;
    },
    format,
  };
}

function parseInteger(text: string): number | undefined {
  return /^-?\d+$/.test(text) ? toSafeInteger(Number(text)) : undefined;
}

function parseNumber(text: string): number | undefined {
  return /^-?\d+(\.\d+)?(e[+-]?\d+)?$/.test(text) ? toFinite(Number(text)) : undefined;
}

function toSafeInteger(value: number): number | undefined {
  // Adding 0 normalizes negative zero.
  return Number.isSafeInteger(value) ? value + 0 : undefined;
}

function toFinite(value: number): number | undefined {
  return Number.isFinite(value) ? value + 0 : undefined;
}
