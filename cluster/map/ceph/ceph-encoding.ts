/**
 * Codecs for the building blocks of Ceph's binary encodings. They decode only what they can encode:
 * a file from another Ceph release, or one that uses a field that Kelp lacks, is rejected.
 */
import { type Codec, u8, u32, u64 } from "../../wire/codec.ts";

interface Frame {
  readonly version: number;
  /** The oldest decoder version that can read the struct. */
  readonly compat: number;
}

/** Ceph's ENCODE_START framing: u8 version, u8 compat, u32 size, then the body. */
export function framed<T>({ version, compat }: Frame, body: Codec<T>): Codec<T> {
  return {
    encode(out, value) {
      out.u8(version);
      out.u8(compat);
      const at = out.length;
      out.u32(0);
      body.encode(out, value);
      const size = out.length - at - 4;
      out.rewrite(at, () => out.u32(size));
    },
    decode(input) {
      const found = input.u8();
      if (found !== version) {
        throw input.fail(
          "UNKNOWN_VERSION",
          `unsupported struct version ${found} (expected ${version})`,
          1,
        );
      }
      input.u8();
      const size = input.u32();
      const from = input.offset;
      const value = body.decode(input);
      const used = input.offset - from;
      if (used === size) return value;
      throw input.fail("OUT_OF_RANGE", `struct declares ${size} bytes but contains ${used}`);
    },
    minSize: 6 + (body.minSize ?? 0),
  };
}

/** A field that always has the same value in Kelp's exports. */
export function fixed<T extends number | bigint>(codec: Codec<T>, value: T): Codec<undefined> {
  return {
    encode: (out) => codec.encode(out, value),
    decode(input) {
      const found = codec.decode(input);
      if (found === value) return undefined;
      throw input.fail("OUT_OF_RANGE", `unsupported value ${found} (expected ${value})`);
    },
    minSize: codec.minSize ?? 0,
  };
}

/** A struct that consists only of constant fields. */
export function constantStruct(struct: Codec<object>): Codec<undefined> {
  return {
    ...struct,
    encode: (out) => struct.encode(out, {}),
    decode(input) {
      struct.decode(input);
    },
  };
}

export const zero8 = fixed(u8, 0);
export const zero32 = fixed(u32, 0);
export const zero64 = fixed(u64, 0n);

/** An empty collection or string. */
export const emptyCollection: Codec<undefined> = fixed(u32, 0);

/** Exactly `size` bytes, without a length prefix. */
export function rawBytes(size: number): Codec<Uint8Array> {
  return {
    encode: (out, value) => out.raw(value),
    decode: (input) => input.raw(size),
    minSize: size,
  };
}

const floatView = new DataView(new ArrayBuffer(4));

export const f32: Codec<number> = {
  encode(out, value) {
    floatView.setFloat32(0, value, true);
    out.u32(floatView.getUint32(0, true));
  },
  decode(input) {
    floatView.setUint32(0, input.u32(), true);
    return floatView.getFloat32(0, true);
  },
  minSize: 4,
};
