/**
 * Declarative binary codecs. One declaration gives the encoder, the decoder and the TypeScript
 * type:
 *
 *   const accept = record({ ballot: u53, slot: u53, entries: list(entry, { max: 1000 }) });
 *   type Accept = TypeOf<typeof accept>;
 *
 * A record is encoded as its fields in declaration order, without names. Numbers are little-endian.
 *
 *   u8 u16 u32 i32    1, 2, 4, 4 bytes
 *   u64 i64 f64       8 bytes
 *   u53               8 bytes, below 2^53
 *   bool              1 byte, 0 or 1
 *   bytes str         u32 size, then the bytes
 *   optional          1 byte, 0 or 1, then the value if 1
 *   oneOf             1 byte, the index of the literal
 *   list              u32 count, then the elements
 *   map               u32 count, then alternating keys and values
 *   union             u8 variant ID, then its body
 *
 * Decoding malformed input throws only CodecError, and allocates memory only in proportion to the
 * input. Encoding a value that does not match its declaration is a bug and fails an assertion.
 */
import { AssertionError, assert, assertDefined } from "../base/assert.ts";
import { CodecError, prependPath } from "./codec-error.ts";
import { Reader } from "./reader.ts";
import { Writer } from "./writer.ts";

export interface Codec<T> {
  encode(out: Writer, value: T): void;
  decode(input: Reader): T;
  /** Minimum encoded size (default 0). Lets a list reject a count that exceeds the input. */
  readonly minSize?: number;
  /** Describes the JSON form of the values, if they have one. The admin API uses it. */
  readonly jsonSchema?: (() => object) | undefined;
}

export function jsonSchemaOf(codec: Codec<unknown>): object {
  return assertDefined(codec.jsonSchema, "the JSON schema of a codec")();
}

export type TypeOf<C> = C extends Codec<infer T> ? T : never;

/** Results of `encode` share slabs of this size, which bounds the memory that each retains. */
const ENCODE_SLAB_SIZE = 8 * 1024;
let idleWriter: Writer | undefined;

export function encode<T>(codec: Codec<T>, value: T): Uint8Array {
  // Take the shared writer, so that a reentrant call allocates its own.
  const out = idleWriter ?? new Writer(ENCODE_SLAB_SIZE);
  idleWriter = undefined;
  out.reset();
  codec.encode(out, value);
  idleWriter = out;
  return out.finish();
}

export function decode<T>(codec: Codec<T>, bytes: Uint8Array): T {
  const input = new Reader(bytes);
  const value = codec.decode(input);
  if (input.remaining > 0) throw input.fail("TRAILING", `${input.remaining} trailing bytes`);
  return value;
}

/** Like `decode`, but returns undefined for malformed input. */
export function tryDecode<T>(codec: Codec<T>, bytes: Uint8Array): T | undefined {
  try {
    return decode(codec, bytes);
  } catch (error) {
    if (error instanceof CodecError) return undefined;
    throw error;
  }
}

export const u8: Codec<number> = {
  encode: (out, value) => out.u8(value),
  decode: (input) => input.u8(),
  minSize: 1,
};
export const u16: Codec<number> = {
  encode: (out, value) => out.u16(value),
  decode: (input) => input.u16(),
  minSize: 2,
};
export const u32: Codec<number> = {
  encode: (out, value) => out.u32(value),
  decode: (input) => input.u32(),
  minSize: 4,
  jsonSchema: () => ({ type: "integer", minimum: 0, maximum: 2 ** 32 - 1 }),
};
export const i32: Codec<number> = {
  encode: (out, value) => out.i32(value),
  decode: (input) => input.i32(),
  minSize: 4,
};
export const u53: Codec<number> = {
  encode: (out, value) => out.u53(value),
  decode: (input) => input.u53(),
  minSize: 8,
  jsonSchema: () => ({ type: "integer", minimum: 0, maximum: Number.MAX_SAFE_INTEGER }),
};
export const u64: Codec<bigint> = {
  encode: (out, value) => out.u64(value),
  decode: (input) => input.u64(),
  minSize: 8,
};
export const i64: Codec<bigint> = {
  encode: (out, value) => out.i64(value),
  decode: (input) => input.i64(),
  minSize: 8,
};
export const f64: Codec<number> = {
  encode: (out, value) => out.f64(value),
  decode: (input) => input.f64(),
  minSize: 8,
  jsonSchema: () => ({ type: "number" }),
};
export const bool: Codec<boolean> = {
  encode: (out, value) => out.bool(value),
  decode: (input) => input.bool(),
  minSize: 1,
  jsonSchema: () => ({ type: "boolean" }),
};
/** Decoded as a view of the input. */
export const bytes: Codec<Uint8Array> = {
  encode: (out, value) => out.bytes(value),
  decode: (input) => input.bytes(),
  minSize: 4,
  jsonSchema: () => ({ type: "string", contentEncoding: "base64" }),
};
export const str: Codec<string> = {
  encode: (out, value) => out.str(value),
  decode: (input) => input.str(),
  minSize: 4,
  jsonSchema: () => ({ type: "string" }),
};

/** Adds validation to `codec` and narrows its type. `parse` returns undefined to reject a value. */
export function checked<T extends Raw, Raw>(
  codec: Codec<Raw>,
  parse: (raw: Raw) => T | undefined,
): Codec<T> {
  return {
    encode(out, value) {
      if (parse(value) === undefined) {
        throw new AssertionError(`invalid value for this field: ${String(value)}`);
      }
      codec.encode(out, value);
    },
    decode(input) {
      const from = input.offset;
      const value = parse(codec.decode(input));
      if (value !== undefined) return value;
      throw input.fail("OUT_OF_RANGE", "invalid value for this field", input.offset - from);
    },
    minSize: codec.minSize ?? 0,
    jsonSchema: codec.jsonSchema,
  };
}

export type Fields = Readonly<Record<string, Codec<unknown>>>;
type OptionalKey<F extends Fields> = {
  [K in keyof F]: undefined extends TypeOf<F[K]> ? K : never;
}[keyof F];
type Flat<T> = { [K in keyof T]: T[K] };
/** Fields that may be undefined are optional when encoding. Decoding sets them to undefined. */
export type RecordOf<F extends Fields> = Flat<
  { readonly [K in Exclude<keyof F, OptionalKey<F>>]: TypeOf<F[K]> } & {
    readonly [K in OptionalKey<F>]?: TypeOf<F[K]>;
  }
>;

export function record<const F extends Fields>(fields: F): Codec<RecordOf<F>> {
  for (const name of Object.keys(fields)) {
    assert(/^[a-z]\w*$/i.test(name), `invalid field name: ${name}`);
  }
  // Compile on first use, because a process uses few of the records that it declares.
  const compile = () => Object.assign(codec, compileRecord<RecordOf<F>>(fields));
  const codec: Codec<RecordOf<F>> = {
    encode: (out, value) => compile().encode(out, value),
    decode: (input) => compile().decode(input),
    minSize: sumMinSizes(Object.values(fields)),
    jsonSchema: () => recordSchema(fields),
  };
  return codec;
}

function recordSchema(fields: Fields) {
  const entries = Object.entries(fields);
  return {
    type: "object",
    properties: Object.fromEntries(entries.map(([name, field]) => [name, jsonSchemaOf(field)])),
    required: entries.flatMap(([name, field]) => ("isOptional" in field ? [] : [name])),
    additionalProperties: false,
  };
}

/**
 * Generates the code of one record, as fast-json-stringify does. A loop shared by all records would
 * make every property access and call in it megamorphic. The generated source contains only field
 * names from the declaration, never input.
 */
function compileRecord<T>(fields: Fields): Pick<Codec<T>, "encode" | "decode"> {
  const names = Object.keys(fields);
  const each = (line: (name: string) => string): string => names.map(line).join("\n");
  const source = `
    ${each((name) => `const $${name} = fields.${name};`)}
    return {
      encode(out, value) {
        ${each((name) => `$${name}.encode(out, value.${name});`)}
      },
      decode(input) {
        let field;
        try {
          return { ${each((name) => `${name}: (field = "${name}", $${name}.decode(input)),`)} };
        } catch (error) {
          throw prependPath(error, field);
        }
      },
    };`;
  return new Function("fields", "prependPath", source)(fields, prependPath);
}

type TupleOf<C extends readonly Codec<unknown>[]> = { readonly [I in keyof C]: TypeOf<C[I]> };

export function tuple<const C extends readonly Codec<unknown>[]>(...codecs: C): Codec<TupleOf<C>> {
  return {
    encode(out, values) {
      for (let index = 0; index < codecs.length; index++) {
        (codecs[index] as Codec<unknown>).encode(out, values[index]);
      }
    },
    decode(input) {
      const values: unknown[] = [];
      try {
        for (const codec of codecs) values.push(codec.decode(input));
      } catch (error) {
        throw prependPath(error, values.length);
      }
      return values as unknown as TupleOf<C>;
    },
    minSize: sumMinSizes(codecs),
  };
}

/** Maximum list elements allocated before they have been decoded. */
const MAX_PREALLOCATED_ELEMENTS = 16;

interface CountLimit {
  readonly max: number;
}

export function list<T>(element: Codec<T>, { max }: CountLimit): Codec<readonly T[]> {
  return {
    encode(out, values) {
      writeCount(out, values.length, max);
      for (let index = 0; index < values.length; index++) {
        element.encode(out, values[index] as T);
      }
    },
    decode(input) {
      const count = readCount(input, max, element.minSize ?? 0);
      // Preallocate, because pushing would leave a short array with much unused capacity.
      const values: T[] = new Array(Math.min(count, MAX_PREALLOCATED_ELEMENTS));
      let index = 0;
      try {
        for (; index < count; index++) values[index] = element.decode(input);
      } catch (error) {
        throw prependPath(error, index);
      }
      return values;
    },
    minSize: 4,
    jsonSchema: () => ({ type: "array", items: jsonSchemaOf(element), maxItems: max }),
  };
}

/** Keys must be primitives. Insertion order is preserved, and duplicate keys fail to decode. */
export function map<K extends number | bigint | string, V>(
  key: Codec<K>,
  value: Codec<V>,
  { max }: CountLimit,
): Codec<ReadonlyMap<K, V>> {
  const minEntrySize = sumMinSizes([key, value]);
  return {
    encode(out, values) {
      writeCount(out, values.size, max);
      for (const [entryKey, entryValue] of values) {
        key.encode(out, entryKey);
        value.encode(out, entryValue);
      }
    },
    decode(input) {
      const count = readCount(input, max, minEntrySize);
      const values = new Map<K, V>();
      try {
        while (values.size < count) {
          const entryKey = key.decode(input);
          if (values.has(entryKey)) throw input.fail("DUPLICATE", "duplicate key");
          values.set(entryKey, value.decode(input));
        }
      } catch (error) {
        throw prependPath(error, values.size);
      }
      return values;
    },
    minSize: 4,
  };
}

export function optional<T>(codec: Codec<T>): Codec<T | undefined> & { isOptional: true } {
  return {
    isOptional: true,
    encode(out, value) {
      out.bool(value !== undefined);
      if (value !== undefined) codec.encode(out, value);
    },
    decode: (input) => (input.bool() ? codec.decode(input) : undefined),
    minSize: 1,
    jsonSchema: codec.jsonSchema,
  };
}

/** String enum, encoded as an index. Add new literals only at the end. */
export function oneOf<const L extends readonly string[]>(...literals: L): Codec<L[number]> {
  assert(new Set(literals).size === literals.length, "literals must be unique");
  assert(literals.length <= 256, "at most 256 literals are allowed");
  return {
    encode(out, value) {
      const index = literals.indexOf(value);
      if (index < 0) throw new AssertionError(`${value} is not one of ${literals.join(", ")}`);
      out.u8(index);
    },
    decode(input) {
      const index = input.u8();
      const literal = literals[index];
      if (literal !== undefined) return literal;
      throw input.fail("OUT_OF_RANGE", `invalid index ${index} for enum ${literals.join(", ")}`, 1);
    },
    minSize: 1,
    jsonSchema: () => ({ type: "string", enum: literals }),
  };
}

/** Members of a union or messages of a registry, by name. An `id` must never change. */
export type Variants = Readonly<
  Record<string, { readonly id: number; readonly body: Codec<object> }>
>;
type Tagged<Name extends string, Body> = "type" extends keyof Body
  ? never // The field would clash with the tag.
  : Flat<{ readonly type: Name } & Body>;
export type VariantOf<V extends Variants> = {
  [K in keyof V & string]: Tagged<K, TypeOf<V[K]["body"]>>;
}[keyof V & string];

interface Variant {
  readonly type: string;
  readonly id: number;
  readonly body: Codec<object>;
}

/** Looks up variants by name for encoding and by ID for decoding. */
export class VariantTable {
  readonly #byType = new Map<string, Variant>();
  readonly #byId = new Map<number, Variant>();

  constructor(variants: Variants, minId: number, maxId: number) {
    for (const [type, { id, body }] of Object.entries(variants)) {
      assert(Number.isInteger(id), `${type}: ID ${id} is not an integer`);
      assert(id >= minId && id <= maxId, `${type}: ${id} is not within ${minId}..${maxId}`);
      assert(
        !this.#byId.has(id),
        `${type}: ID ${id} is already used by ${this.#byId.get(id)?.type}`,
      );
      const variant = { type, id, body };
      this.#byType.set(type, variant);
      this.#byId.set(id, variant);
    }
  }

  lookup(value: { readonly type: string }): Variant {
    const variant = this.#byType.get(value.type);
    if (variant === undefined) throw new AssertionError(`undeclared variant: ${value.type}`);
    return variant;
  }

  decode(id: number, input: Reader): { readonly type: string } {
    const variant = this.#byId.get(id);
    if (variant === undefined) throw input.fail("UNKNOWN_TYPE", `unknown type ID ${id}`);
    try {
      return { type: variant.type, ...variant.body.decode(input) };
    } catch (error) {
      throw prependPath(error, variant.type);
    }
  }
}

export function union<const V extends Variants>(variants: V): Codec<VariantOf<V>> {
  const table = new VariantTable(variants, 0, 255);
  return {
    encode(out, value) {
      const variant = table.lookup(value);
      out.u8(variant.id);
      variant.body.encode(out, value);
    },
    decode: (input) => table.decode(input.u8(), input) as VariantOf<V>,
    minSize: 1,
    jsonSchema: () => ({
      oneOf: Object.entries(variants).map(([type, { body }]) => variantSchema(type, body)),
      discriminator: { propertyName: "type" },
    }),
  };
}

function variantSchema(type: string, body: Codec<object>): object {
  const { properties, required, ...rest } = jsonSchemaOf(body) as ReturnType<typeof recordSchema>;
  const tag = { type: "string", enum: [type] };
  return { ...rest, properties: { type: tag, ...properties }, required: ["type", ...required] };
}

function sumMinSizes(codecs: readonly Codec<unknown>[]): number {
  return codecs.reduce((sum, codec) => sum + (codec.minSize ?? 0), 0);
}

function writeCount(out: Writer, count: number, max: number): void {
  if (count > max) throw new AssertionError(`${count} elements exceed the limit of ${max}`);
  out.u32(count);
}

function readCount(input: Reader, max: number, minElementSize: number): number {
  const count = input.u32();
  if (count > max) throw input.fail("TOO_LARGE", `${count} elements exceed the limit of ${max}`, 4);
  if (count * minElementSize > input.remaining) {
    throw input.fail("TRUNCATED", `${count} elements cannot fit in ${input.remaining} bytes`, 4);
  }
  return count;
}
