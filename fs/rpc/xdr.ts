/**
 * XDR (RFC 4506): big-endian, with every item padded to a multiple of four bytes.
 *
 * Structures are composed with `record` from wire/codec.ts. Malformed input throws CodecError.
 */
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import {
  type Codec,
  record,
  type VariantOf,
  type Variants,
  VariantTable,
} from "../../cluster/wire/codec.ts";
import type { Reader } from "../../cluster/wire/reader.ts";
import type { Writer } from "../../cluster/wire/writer.ts";

const MAX_UINT = 2 ** 32 - 1;

export const paddingOf = (size: number): number => -size & 3;

/** XDR's void. */
export const empty = record({});

export const uint: Codec<number> = {
  encode(out, value) {
    assert(value >>> 0 === value, "value does not fit into an unsigned int");
    out.i32be(value | 0);
  },
  decode: (input) => input.i32be() >>> 0,
};

/** An unsigned hyper, clamped to the safe integer range, which exceeds every valid size. */
export const hyper: Codec<number> = {
  encode(out, value) {
    uint.encode(out, Math.floor(value / 2 ** 32));
    out.i32be(value | 0); // Takes the value modulo 2^32.
  },
  decode: (input) =>
    Math.min(uint.decode(input) * 2 ** 32 + uint.decode(input), Number.MAX_SAFE_INTEGER),
};

/** An unsigned hyper with all 64 bits, or eight opaque bytes. */
export const hyper64: Codec<bigint> = {
  encode: (out, value) => out.i64be(BigInt.asIntN(64, value)),
  decode: (input) => BigInt.asUintN(64, input.i64be()),
};

export const bool: Codec<boolean> = {
  encode: (out, value) => out.i32be(value ? 1 : 0),
  decode: (input) => input.i32be() !== 0,
};

/** Variable-length bytes, decoded as a view of the input. */
export function opaque(maxSize = MAX_UINT): Codec<Uint8Array> {
  return {
    encode(out, value) {
      out.i32be(value.length);
      out.raw(value);
      writePadding(out, value.length);
    },
    decode(input) {
      const value = input.raw(readLength(input, maxSize));
      input.skip(paddingOf(value.length));
      return value;
    },
  };
}

/** Fixed-length bytes, decoded as a view of the input. The size must be a multiple of four. */
export function fixedOpaque(size: number): Codec<Uint8Array> {
  return { encode: (out, value) => out.raw(value), decode: (input) => input.raw(size) };
}

/** A string of arbitrary bytes, one per character (Node's "latin1"). */
export function string(maxSize = MAX_UINT): Codec<string> {
  return {
    encode(out, value) {
      out.i32be(value.length);
      writeString(out, value);
    },
    decode: (input) => readString(input, readLength(input, maxSize)),
  };
}

/** Fixed-length bytes, represented as by `string`. */
export function fixedString(size: number): Codec<string> {
  return {
    encode(out, value) {
      assert(value.length === size, "a fixed-length string has the wrong length");
      writeString(out, value);
    },
    decode: (input) => readString(input, size),
  };
}

export function array<T>(element: Codec<T>, maxLength: number): Codec<readonly T[]> {
  return {
    encode(out, values) {
      out.i32be(values.length);
      for (const value of values) element.encode(out, value);
    },
    decode(input) {
      const length = readLength(input, maxLength);
      const values: T[] = [];
      while (values.length < length) values.push(element.decode(input));
      return values;
    },
  };
}

export function optional<T>(codec: Codec<T>): Codec<T | undefined> {
  return {
    encode(out, value) {
      bool.encode(out, value !== undefined);
      if (value !== undefined) codec.encode(out, value);
    },
    decode: (input) => (bool.decode(input) ? codec.decode(input) : undefined),
  };
}

/** A chain of structures, each of which ends with an optional pointer to the next. */
export function linkedList<T>(element: Codec<T>): Codec<readonly T[]> {
  return {
    encode(out, values) {
      for (const value of values) {
        bool.encode(out, true);
        element.encode(out, value);
      }
      bool.encode(out, false);
    },
    decode(input) {
      const values: T[] = [];
      while (bool.decode(input)) values.push(element.decode(input));
      return values;
    },
  };
}

export function enumeration<Name extends string>(values: Record<Name, number>): Codec<Name> {
  const numbers = new Map(Object.entries(values) as [Name, number][]);
  const names = new Map([...numbers].map(([name, value]) => [value, name]));
  return {
    encode: (out, name) => out.i32be(assertDefined(numbers.get(name), name)),
    decode(input) {
      const value = input.i32be();
      const name = names.get(value);
      if (name === undefined) throw input.fail("OUT_OF_RANGE", `invalid enum value ${value}`, 4);
      return name;
    },
  };
}

export function union<const V extends Variants>(variants: V): Codec<VariantOf<V>> {
  const table = new VariantTable(variants, 0, MAX_UINT);
  return {
    encode(out, value) {
      const { id, body } = table.lookup(value);
      uint.encode(out, id);
      body.encode(out, value);
    },
    decode: (input) => table.decode(uint.decode(input), input) as VariantOf<V>,
  };
}

function writeString(out: Writer, value: string): void {
  for (let index = 0; index < value.length; index++) out.u8(value.charCodeAt(index));
  writePadding(out, value.length);
}

function readString(input: Reader, size: number): string {
  const { buffer, byteOffset } = input.raw(size);
  input.skip(paddingOf(size));
  return Buffer.from(buffer, byteOffset, size).toString("latin1");
}

function writePadding(out: Writer, size: number): void {
  for (let count = paddingOf(size); count > 0; count--) out.u8(0);
}

function readLength(input: Reader, max: number): number {
  const length = uint.decode(input);
  if (length > max)
    throw input.fail("TOO_LARGE", `length ${length} exceeds the limit of ${max}`, 4);
  return length;
}
