/**
 * Jute, ZooKeeper's record encoding: big-endian, without names, tags or versions.
 *
 *   int       4 bytes
 *   long      8 bytes
 *   boolean   1 byte; nonzero is true
 *   ustring   int size, then UTF-8; size -1 is null
 *   buffer    int size, then the bytes; size -1 is null
 *   vector    int count, then the elements; count -1 is null
 *
 * Records are composed with `record` from wire/codec.ts. Decoding is as lenient as Apache
 * ZooKeeper's: invalid UTF-8 becomes U+FFFD, which is illegal in paths, and a null string or vector
 * reads as empty unless the difference matters. Malformed input throws CodecError.
 *
 * One deliberate difference: Apache ZooKeeper writes a character above U+FFFF as six bytes of
 * invalid UTF-8, whereas this encoder writes valid UTF-8.
 */
import { assert } from "../../base/assert.ts";
import type { Codec } from "../../wire/codec.ts";
import { prependPath } from "../../wire/codec-error.ts";
import type { Reader } from "../../wire/reader.ts";

const NULL_SIZE = -1;
/** Maximum elements in a vector. In practice the packet size limit is reached first. */
const MAX_VECTOR_LENGTH = 1 << 24;

export const int: Codec<number> = {
  encode: (out, value) => out.i32be(value),
  decode: (input) => input.i32be(),
  minSize: 4,
};

/**
 * A long as a JavaScript number, clamped to the safe integer range when decoding. Kelp's counters
 * never get that large, and a huge value from a client (a TTL, or a zxid from another ensemble)
 * only needs to be recognized as too large.
 */
export const long: Codec<number> = {
  encode(out, value) {
    assert(Number.isSafeInteger(value), `${value} is not a safe integer`);
    out.i32be(Math.floor(value / 2 ** 32));
    out.i32be(value | 0); // Takes the value modulo 2^32.
  },
  decode(input) {
    const high = input.i32be();
    const value = high * 2 ** 32 + (input.i32be() >>> 0);
    return Math.min(Math.max(value, Number.MIN_SAFE_INTEGER), Number.MAX_SAFE_INTEGER);
  },
  minSize: 8,
};

/** A long with all 64 bits, for session IDs. */
export const long64: Codec<bigint> = {
  encode: (out, value) => out.i64be(value),
  decode: (input) => input.i64be(),
  minSize: 8,
};

export const bool: Codec<boolean> = {
  encode: (out, value) => out.bool(value),
  decode: (input) => input.u8() !== 0,
  minSize: 1,
};

/** Decoded as a view of the input. Null is decoded as undefined. */
export const buffer: Codec<Uint8Array | undefined> = {
  encode(out, value) {
    out.i32be(value === undefined ? NULL_SIZE : value.byteLength);
    if (value !== undefined) out.raw(value);
  },
  decode(input) {
    const size = readSize(input);
    return size === NULL_SIZE ? undefined : input.raw(size);
  },
  minSize: 4,
};

export const ustring: Codec<string> = {
  encode: (out, value) => out.strBe(value),
  decode: (input) => input.lossyText(Math.max(readSize(input), 0)),
  minSize: 4,
};

/** A string that may be empty but not null, which Apache ZooKeeper rejects as malformed. */
export const nonNullUstring: Codec<string> = {
  encode: ustring.encode,
  decode(input) {
    const size = readSize(input);
    if (size === NULL_SIZE) throw input.fail("OUT_OF_RANGE", "unexpected null string", 4);
    return input.lossyText(size);
  },
  minSize: 4,
};

/** A string for which null is meaningful. */
export const nullableUstring: Codec<string | undefined> = {
  encode(out, value) {
    if (value === undefined) out.i32be(NULL_SIZE);
    else out.strBe(value);
  },
  decode(input) {
    const size = readSize(input);
    return size === NULL_SIZE ? undefined : input.lossyText(size);
  },
  minSize: 4,
};

export interface VectorOptions {
  readonly max?: number;
  /** Reject null instead of treating it as empty. */
  readonly nonNull?: boolean;
}

export function vector<T>(
  element: Codec<T>,
  { max = MAX_VECTOR_LENGTH, nonNull = false }: VectorOptions = {},
): Codec<readonly T[]> {
  const minElementSize = element.minSize ?? 0;
  return {
    encode(out, values) {
      assert(values.length <= max, `${values.length} elements exceed the limit of ${max}`);
      out.i32be(values.length);
      for (let index = 0; index < values.length; index++) element.encode(out, values[index] as T);
    },
    decode(input) {
      const size = readSize(input);
      if (nonNull && size === NULL_SIZE) {
        throw input.fail("OUT_OF_RANGE", "unexpected null vector", 4);
      }
      const count = Math.max(size, 0);
      if (count > max) {
        throw input.fail("TOO_LARGE", `${count} elements exceed the limit of ${max}`, 4);
      }
      if (count * minElementSize > input.remaining) {
        throw input.fail("TRUNCATED", `${count} elements cannot fit in the remaining input`, 4);
      }
      const values: T[] = [];
      try {
        for (let index = 0; index < count; index++) values.push(element.decode(input));
      } catch (error) {
        throw prependPath(error, values.length);
      }
      return values;
    },
    minSize: 4,
  };
}

function readSize(input: Reader): number {
  const size = input.i32be();
  if (size < NULL_SIZE) throw input.fail("OUT_OF_RANGE", `invalid size ${size}`, 4);
  return size;
}
