import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import {
  compareBytes,
  concatBytes,
  decodeUtf8,
  decodeUtf8Lossy,
  equalBytes,
  fromHex,
  prefixEnd,
  toHex,
  toWellFormed,
  transientBytes,
  trimTrailing,
  utf8,
  utf8Size,
} from "../../../cluster/base/bytes.ts";

const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values);
/** Uses few byte values, including the sign boundary, so that prefixes and ties are common. */
const anyBytes = fc
  .array(fc.constantFrom(0, 1, 0x7f, 0x80, 0xfe, 0xff), { maxLength: 5 })
  .map((values) => Uint8Array.from(values));

/** Reference implementation of lexicographic order. */
function referenceCompare(left: Uint8Array, right: Uint8Array): number {
  for (const [index, byte] of left.entries()) {
    const other = right[index];
    if (other === undefined) return 1;
    if (byte !== other) return byte < other ? -1 : 1;
  }
  return left.length === right.length ? 0 : -1;
}

describe("compareBytes", () => {
  test.each([
    ["", "", 0],
    ["", "00", -1],
    ["61", "6100", -1],
    ["61ff", "62", -1],
    ["7f", "80", -1],
    ["ff", "00", 1],
    ["6161", "6161", 0],
  ])("%j against %j", (left, right, expected) => {
    const ordered = compareBytes(hex(left), hex(right));
    expect(Math.sign(ordered)).toBe(expected);
  });

  test("is unsigned and lexicographic, and agrees with equalBytes", async () => {
    await fc.assert(
      fc.property(anyBytes, anyBytes, (left, right) => {
        expect(Math.sign(compareBytes(left, right))).toBe(referenceCompare(left, right));
        expect(equalBytes(left, right)).toBe(referenceCompare(left, right) === 0);
      }),
    );
  });

  test("respects the bounds of a view", () => {
    const buffer = bytes(9, 1, 2, 9);
    expect(equalBytes(buffer.subarray(1, 3), bytes(1, 2))).toBe(true);
    expect(compareBytes(buffer.subarray(1, 3), bytes(1, 3))).toBeLessThan(0);
  });
});

describe("concatBytes", () => {
  test.each([
    [[], ""],
    [["61"], "61"],
    [["61", "", "6263"], "616263"],
  ])("%j", (parts, expected) => {
    expect(toHex(concatBytes(...parts.map(hex)))).toBe(expected);
  });
});

describe("UTF-8", () => {
  test.each([
    "",
    "osd.3",
    "na\u00efve",
    "\u6f22\u5b57",
    "\u{1f980}",
    "\ufeffstarts with a byte order mark",
    "\0",
  ])("%j round-trips", (text) => {
    expect(decodeUtf8(utf8(text))).toBe(text);
    expect(utf8Size(text)).toBe(utf8(text).byteLength);
  });

  test("lossy decoding replaces only invalid sequences", () => {
    expect(decodeUtf8Lossy(utf8("\ufeffna\u00efve"))).toBe("\ufeffna\u00efve");
    expect(decodeUtf8Lossy(bytes(0x61, 0xff, 0x62))).toBe("a\ufffdb");
  });

  test.each([
    ["a lone continuation byte", "80"],
    ["a truncated sequence", "e6bc"],
    ["an overlong encoding", "c0af"],
    ["half of a surrogate pair", "eda080"],
  ])("rejects %s", (_, invalid) => {
    expect(() => decodeUtf8(hex(invalid))).toThrow(TypeError);
  });
});

describe("hexadecimal", () => {
  test("round-trips as two lower-case digits per byte", async () => {
    await fc.assert(
      fc.property(fc.uint8Array(), (value) => {
        expect(toHex(value)).toMatch(/^([0-9a-f]{2})*$/);
        expect(equalBytes(assertDefined(fromHex(toHex(value)), "bytes"), value)).toBe(true);
      }),
    );
  });

  test("respects the bounds of a view", () => {
    expect(toHex(bytes(9, 0xab, 9).subarray(1, 2))).toBe("ab");
  });

  test("accepts upper-case digits", () => {
    expect(toHex(hex("AbCD"))).toBe("abcd");
  });

  test.each(["a", "abc", "0g", "0x12", " 12", "12\n", "\u0661\u0662"])("rejects %j", (text) => {
    expect(fromHex(text)).toBeUndefined();
  });
});

describe("prefixEnd", () => {
  test.each([
    ["61", "62"],
    ["00", "01"],
    ["6161", "6162"],
    ["61ff", "62"],
    ["61feff", "61ff"],
    ["61ffff", "62"],
    ["", undefined],
    ["ff", undefined],
    ["ffff", undefined],
  ])("of %s is %s", (prefix, expected) => {
    const end = prefixEnd(Uint8Array.from(hex(prefix)));
    expect(end === undefined ? undefined : toHex(end)).toBe(expected);
  });

  test("bounds exactly the keys that start with the prefix", async () => {
    await fc.assert(
      fc.property(anyBytes, anyBytes, (prefix, key) => {
        const end = prefixEnd(prefix);
        const isInside =
          compareBytes(key, prefix) >= 0 && (end === undefined || compareBytes(key, end) < 0);
        expect(isInside).toBe(equalBytes(key.subarray(0, prefix.length), prefix));
      }),
      { numRuns: 1000 },
    );
  });

  test.each([
    ["Uint8Array", bytes(0x61, 0x62)],
    ["Buffer", hex("6162")],
  ])("does not modify a %s argument", (_, prefix) => {
    prefixEnd(prefix);
    expect(toHex(prefix)).toBe("6162");
  });
});

function hex(text: string): Uint8Array {
  return assertDefined(fromHex(text), `bytes of ${text}`);
}

test.each([
  ["whole \u{1f4a5} \u00e9", "whole \u{1f4a5} \u00e9"],
  ["cut \ud83d", "cut \ufffd"],
  ["\udca5 cut", "\ufffd cut"],
  ["\udca5\ud83d", "\ufffd\ufffd"],
  ["", ""],
])("toWellFormed(%j) is %j", (text, expected) => {
  expect(toWellFormed(text)).toBe(expected);
  expect(decodeUtf8(utf8(toWellFormed(text)))).toBe(expected);
});

test.each([
  ["", ""],
  ["/ /", ""],
  ["/a/b/ /", "/a/b"],
  ["a\u00a0", "a\u00a0"],
])("trimTrailing trims %j to %j", (text, trimmed) => {
  expect(trimTrailing(text, "/ ")).toBe(trimmed);
});

test("compareBytes agrees with Buffer.compare after a common prefix of any length", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 56, max: 70 }), anyBytes, anyBytes, (length, first, second) => {
      const prefix = new Uint8Array(length).fill(7);
      const [left, right] = [concatBytes(prefix, first), concatBytes(prefix, second)];
      expect(compareBytes(left, right)).toBe(Buffer.compare(left, right));
    }),
    { numRuns: 1_000 },
  );
});

test("transientBytes returns zeroed ranges that never overlap", () => {
  const sizes = Array.from({ length: 100 }, (_, index) => index * 23);
  const filled = sizes.map((size, index) => {
    const allocated = transientBytes(size);
    expect(toHex(allocated)).toBe("00".repeat(size));
    return allocated.fill(index);
  });
  expect(filled.every((each, index) => each.every((byte) => byte === index))).toBe(true);
});
