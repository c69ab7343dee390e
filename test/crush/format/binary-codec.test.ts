import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  type BinaryCodec,
  ByteReader,
  ByteWriter,
  fixedArray,
  list,
  nameAfterKey,
  record,
  s32,
  s64,
  table,
  text,
  u8,
  u16,
  u32,
} from "../../../crush/format/binary-codec.ts";
import { failureOf } from "../map-texts.ts";

function encodeToBytes<T>(codec: BinaryCodec<T>, value: T): number[] {
  const output = new ByteWriter();
  codec.write(output, value);
  return [...output.finish()];
}

function read<T>(codec: BinaryCodec<T>, bytes: readonly number[]): T {
  return codec.read(new ByteReader(Uint8Array.from(bytes)));
}

const numbers = list(u32, u16, { minSize: 2, maxCount: 3 });

describe("binary codecs", () => {
  test.each<[string, BinaryCodec<unknown>, unknown, number[]]>([
    ["u8", u8, 200, [200]],
    ["u16", u16, 0x0102, [2, 1]],
    ["u32", u32, 0xfffffffe, [0xfe, 0xff, 0xff, 0xff]],
    ["s32", s32, -2, [0xfe, 0xff, 0xff, 0xff]],
    ["s64", s64, -1, [255, 255, 255, 255, 255, 255, 255, 255]],
    ["s64", s64, 2 ** 32 + 5, [5, 0, 0, 0, 1, 0, 0, 0]],
    ["text", text, "é", [2, 0, 0, 0, 0xc3, 0xa9]],
    ["record", record({ a: u8, b: u16 }), { a: 1, b: 2 }, [1, 2, 0]],
    ["fixedArray", fixedArray(u8, 2), [1, 2], [1, 2]],
    ["list", numbers, [7], [1, 0, 0, 0, 7, 0]],
  ])("%s round-trips", (_, codec, value, bytes) => {
    expect(encodeToBytes(codec, value)).toEqual(bytes);
    expect(read(codec, bytes)).toEqual(value);
  });

  test("a table is written in ascending key order", () => {
    const codec = table(s32, u32);
    const entries = new Map<number, number>().set(1, 10).set(-1, 20);
    const bytes = encodeToBytes(codec, entries);
    expect(bytes).toEqual([2, 0, 0, 0, 255, 255, 255, 255, 20, 0, 0, 0, 1, 0, 0, 0, 10, 0, 0, 0]);
    expect(read(codec, bytes)).toEqual(entries);
  });

  test("a name is found after a 64-bit key from an old encoder", () => {
    expect(
      read(table(s32, nameAfterKey), [1, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 97]),
    ).toEqual(new Map([[5, "a"]]));
  });

  test("s64 round-trips safe integers", async () => {
    await fc.assert(
      fc.property(fc.maxSafeInteger(), (value) => {
        expect(read(s64, encodeToBytes(s64, value))).toBe(value);
      }),
    );
  });

  test("ByteWriter grows as needed", () => {
    const values = Array.from({ length: 10_000 }, (_, index) => index);
    expect(read(fixedArray(u32, 10_000), encodeToBytes(fixedArray(u32, 10_000), values))).toEqual(
      values,
    );
  });
});

describe("malformed input", () => {
  test.each<[string, BinaryCodec<unknown>, number[], string, number, RegExp]>([
    ["a truncated number", u32, [1, 2], "MALFORMED", 0, /4 bytes.* 2\b/],
    ["a truncated string", text, [5, 0, 0, 0, 97], "MALFORMED", 4, /5 bytes.* 1\b/],
    ["invalid UTF-8", text, [1, 0, 0, 0, 0xff], "MALFORMED", 4, /UTF-8/],
    [
      "a count beyond the input",
      numbers,
      [255, 255, 255, 255],
      "MALFORMED",
      4,
      /4294967295 .* 0 bytes/,
    ],
    [
      "a count above the limit",
      numbers,
      [4, 0, 0, 0, 1, 0, 1, 0, 1, 0, 1, 0],
      "LIMIT",
      4,
      / 4 .*limit.* 3$/,
    ],
    ["a number of more than 53 bits", s64, [0, 0, 0, 0, 0, 0, 0, 127], "LIMIT", 0, /53 bits/],
  ])("%s", (_, codec, bytes, code, offset, message) => {
    expect(failureOf(() => read(codec, bytes))).toEqual({
      code,
      location: { offset },
      message: expect.stringMatching(message),
    });
  });
});
