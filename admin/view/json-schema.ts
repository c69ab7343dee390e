/**
 * Typed builders for the subset of JSON Schema that Kelp uses, and a validator for that subset.
 *
 * Kelp uses no schema library, because every CLI command validates its input, and loading a library
 * would take as long as the command itself.
 */
import { type Codec, jsonSchemaOf } from "../../cluster/wire/codec.ts";

interface Keywords {
  readonly description?: string;
  readonly type?: "string" | "integer" | "number" | "boolean" | "array" | "object" | "null";
  readonly enum?: readonly unknown[];
  readonly minimum?: number;
  readonly maximum?: number;
  readonly minLength?: number;
  readonly maxLength?: number;
  readonly contentEncoding?: "base64";
  readonly items?: Schema;
  readonly maxItems?: number;
  readonly properties?: Fields;
  readonly required?: readonly string[];
  readonly additionalProperties?: false | Schema;
  readonly maxProperties?: number;
  /** Objects that differ in their `type` property. */
  readonly oneOf?: readonly Schema[];
}

/** Exists only in types. It carries the type of a schema's values, which `View` extracts. */
declare const VALUE: unique symbol;
/** This marker and PATTERN are symbols, so that they do not appear in a serialized schema. */
const OPTIONAL = Symbol("optional");
const PATTERN = Symbol("pattern");

export interface Schema<T = unknown> extends Keywords {
  readonly [VALUE]?: T;
  readonly [PATTERN]?: RegExp;
}

export interface OptionalSchema<T = unknown> extends Schema<T> {
  readonly [OPTIONAL]: true;
}

export interface ObjectSchema<F extends Fields> extends Schema<Shape<F>> {
  readonly properties: F;
}

export type Fields = Readonly<Record<string, Schema>>;

/** The type of the values that a schema describes. */
export type View<S> = S extends Schema<infer T> ? T : never;

export type Shape<F> = {
  readonly [K in keyof F as F[K] extends OptionalSchema ? never : K]: View<F[K]>;
} & {
  readonly [K in keyof F as F[K] extends OptionalSchema ? K : never]?: View<F[K]> | undefined;
};

export const json = {
  string: (more?: Keywords): Schema<string> => ({ type: "string", ...more }),
  matching: (pattern: RegExp, more?: Keywords): Schema<string> =>
    json.raw({ type: "string", pattern: pattern.source, [PATTERN]: pattern, ...more }),
  integer: (more?: Keywords): Schema<number> => ({ type: "integer", ...more }),
  number: (): Schema<number> => ({ type: "number" }),
  boolean: (more?: Keywords): Schema<boolean> => ({ type: "boolean", ...more }),
  enum: <const T extends string>(values: readonly T[], more?: Keywords): Schema<T> => ({
    enum: values,
    ...more,
  }),
  array: <T>(items: Schema<T>, more?: Keywords): Schema<readonly T[]> => ({
    type: "array",
    items,
    ...more,
  }),
  record: <T>(values: Schema<T>, more?: Keywords): Schema<Readonly<Record<string, T>>> => ({
    type: "object",
    additionalProperties: values,
    ...more,
  }),
  object<F extends Fields>(properties: F, more?: Keywords): ObjectSchema<F> {
    const required = Object.keys(properties).filter(
      (name) => !(OPTIONAL in Object(properties[name])),
    );
    return { type: "object", ...(required.length > 0 && { required }), ...more, properties };
  },
  optional: <T>(schema: Schema<T>): OptionalSchema<T> => ({ ...schema, [OPTIONAL]: true }),
  partial: <F extends Fields>(fields: F) =>
    Object.fromEntries(
      Object.entries(fields).map(([name, each]) => [name, json.optional(each)]),
    ) as { [K in keyof F]: OptionalSchema<View<F[K]>> },
  fromCodec: <T>(codec: Codec<T>): Schema<T> => jsonSchemaOf(codec),
  /**
   * Wraps a handwritten schema. Use it only for responses: `findProblem` ignores the keywords that
   * are not in `Keywords`, such as `$ref`, and would accept invalid input.
   */
  raw: <T>(schema: object): Schema<T> => schema,
};

export const noExtraProperties = { additionalProperties: false } as const;
export const text = json.string();
export const optionalText = json.optional(text);
export const optionalFlag = json.optional(json.boolean());
export const count = json.integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
export const timeMs = json.integer({ description: "Milliseconds since 1970-01-01 UTC." });

/**
 * Describes the first mismatch, or returns undefined if `value` is valid. `path` names the value in
 * that description. An undefined property counts as absent, as it would in JSON.
 */
export function findProblem(schema: Schema, value: unknown, path: string): string | undefined {
  const { oneOf, type, [PATTERN]: pattern } = schema;
  if (oneOf !== undefined) {
    const tags = oneOf.map(tagOf);
    const variant = oneOf[tags.indexOf(Object(value).type)];
    if (variant === undefined) return `${path}/type must be one of ${tags.join(", ")}`;
    return findProblem(variant, value, path);
  }
  // A field that is base64 in JSON may also be given as bytes.
  if (schema.contentEncoding !== undefined && value instanceof Uint8Array) return undefined;
  if (schema.enum?.includes(value) === false)
    return `${path} must be one of ${schema.enum.join(", ")}`;
  if (type !== undefined && !hasType(value, type)) return `${path} must be of type ${type}`;
  if (typeof value === "number") return checkRange(path, value, schema.minimum, schema.maximum);
  if (typeof value !== "string") return findMemberProblem(schema, Object(value), path);
  if (pattern?.test(value) === false) return `${path} must match ${pattern.source}`;
  return checkRange(`the length of ${path}`, [...value].length, schema.minLength, schema.maxLength);
}

/** Returns the value of the `type` property that selects a variant of `oneOf`. */
function tagOf({ properties = {} }: Schema): unknown {
  const { type } = properties;
  return type?.enum?.[0];
}

/** Checks the properties of an object, or the items of an array. */
function findMemberProblem(schema: Schema, value: object, path: string): string | undefined {
  // `other` applies to the members that `properties` does not name, and so to all items of an
  // array. If it is false, such members are rejected. If it is undefined, they are not checked.
  const { properties = {}, required = [], items, additionalProperties: other = items } = schema;
  const members = new Map(Object.entries(value).filter(([, each]) => each !== undefined));
  for (const [name, member] of members) {
    const expected = Object.hasOwn(properties, name) ? properties[name] : other;
    if (expected === false) return `${path} has the unknown property ${name}`;
    const problem = expected && findProblem(expected, member, `${path}/${name}`);
    if (problem !== undefined) return problem;
  }
  const missing = required.find((name) => !members.has(name));
  if (missing !== undefined) return `${path}/${missing} is required`;
  return checkRange(
    `the length of ${path}`,
    members.size,
    0,
    schema.maxItems ?? schema.maxProperties,
  );
}

function hasType(value: unknown, type: Keywords["type"]): boolean {
  if (type === "integer") return Number.isInteger(value);
  if (type === "number") return Number.isFinite(value);
  if (value === null) return type === "null";
  if (Array.isArray(value)) return type === "array";
  return type === typeof value;
}

function checkRange(subject: string, value: number, min = -Infinity, max = Infinity) {
  if (value < min) return `${subject} must be at least ${min}, got ${value}`;
  return value > max ? `${subject} must be at most ${max}, got ${value}` : undefined;
}
