import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  keyContaining,
  objectKeyOf,
  omapKey,
  positionAfterKey,
  positionAfterPrefix,
  positionAfterUpload,
  positionOfKey,
} from "../../../client/class/bucket-index/index-keys.ts";
import { versionSummary } from "../../../client/class/bucket-index/index-values.ts";
import {
  decodeListedItems,
  encodeListedItems,
  type ListedItem,
  listedItems,
} from "../../../client/class/bucket-index/listed-items.ts";
import {
  boundedString,
  call,
  classErrorCode,
  declareClass,
  decodeOutput,
  formatClassError,
} from "../../../client/class/class-method.ts";
import { compareBytes, utf8 } from "../../../cluster/base/bytes.ts";
import { decode, encode, record, u32, u53 } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { unicodeString } from "../../harness/unicode-string.ts";

const number = record({ number: u32 });
const fakeClass = declareClass("fake", {
  double: { isMutation: false, input: number, output: number },
});

test("call encodes a step and decodeOutput decodes its result", () => {
  const input = encode(number, { number: 4 });
  const step = call(fakeClass.double, { number: 4 });
  expect(step).toEqual({ type: "call", class: "fake", method: "double", input });
  expect(decodeOutput(fakeClass.double, { type: "output", output: input })).toEqual({ number: 4 });
});

test("decodeOutput throws on a result of the wrong type", () => {
  expect(() => decodeOutput(fakeClass.double, { type: "done" })).toThrow(
    expect.objectContaining({
      code: "REMOTE_FAILED",
      message: expect.stringMatching(/fake\.double.*\bdone\b/),
    }),
  );
  expect(() => decodeOutput(fakeClass.double, undefined)).toThrow("returned nothing");
});

describe("classErrorCode", () => {
  test("returns a method's error code", () => {
    const detail = formatClassError("BUSY", "held by: client.b");
    expect(classErrorCode({ code: "CLASS_REFUSED", step: 0, detail })).toBe("BUSY");
  });

  test("returns undefined for other failures", () => {
    expect(classErrorCode({ code: "INVALID", step: 0, detail: "BUSY: no" })).toBeUndefined();
  });
});

test("boundedString limits the size in UTF-8 bytes", () => {
  const text = boundedString(2);
  expect(decode(text, encode(text, "é"))).toBe("é");
  expect(() => encode(text, "éa")).toThrow("invalid value for this field");
});

describe("bucket index keys", () => {
  test("omap keys sort like their S3 keys, and those of different S3 keys never interleave", async () => {
    const key = fc.string({ unit: fc.constantFrom("\0", "\u0001", "a", "\u{1f33f}", "\uffee") });
    await fc.assert(
      fc.property(key, key, (left, right) => {
        const order = compareBytes(utf8(left), utf8(right));
        const suffix = Uint8Array.of(255, 255);
        const entries = [
          omapKey("v", positionOfKey(left), suffix),
          omapKey("v", positionOfKey(right)),
        ];
        expect(entries.map(objectKeyOf)).toEqual([left, right]);
        if (order !== 0)
          expect(Math.sign(compareBytes(...(entries as [never, never])))).toBe(order);
        const end = positionAfterPrefix(left);
        const isBefore = end === undefined || compareBytes(positionOfKey(right), end) < 0;
        if (order < 0) expect(isBefore).toBe(right.startsWith(left));
      }),
    );
  });

  test("keyContaining returns an S3 key only for a position within that key's omap entries", () => {
    expect(keyContaining(positionAfterUpload("a/b", "u1"))).toBe("a/b");
    expect([positionOfKey("a"), positionAfterKey("a"), utf8("a")].map(keyContaining)).toEqual(
      Array(3).fill(undefined),
    );
  });
});

describe("bucket index listing pages", () => {
  const text = unicodeString(40);
  const number = fc.maxSafeNat();
  const summary = fc.record({
    size: number,
    etag: text,
    owner: text,
    storageClass: text,
    checksum: text,
  });
  const anyItem: fc.Arbitrary<ListedItem> = fc.oneof(
    fc.record({ type: fc.constant("commonPrefix" as const), prefix: text }),
    fc.record({
      type: fc.constant("object" as const),
      key: text,
      summary,
      sequence: number,
      modifiedAtMs: number,
    }),
  );
  const versionPart = record({ summary: versionSummary, sequence: u53, modifiedAtMs: u53 });

  test("the fast encoder and decoder match the reference codec", async () => {
    await fc.assert(
      fc.property(fc.array(anyItem, { maxLength: 5 }), (items) => {
        const declared = encode(listedItems, items);
        const encoded = items.map((item) =>
          item.type === "commonPrefix"
            ? item
            : { type: item.type, key: utf8(item.key), version: encode(versionPart, item) },
        );
        expect(Buffer.compare(encodeListedItems(encoded), declared)).toBe(0);
        expect(decodeListedItems(declared)).toEqual(decode(listedItems, declared));
      }),
    );
  });

  test("decoding corrupt bytes throws only CodecError", async () => {
    const corrupted = fc
      .tuple(
        fc.array(anyItem, { maxLength: 3 }),
        fc.nat(),
        fc.nat({ max: 255 }),
        fc.nat({ max: 9 }),
      )
      .map(([items, at, byte, cut]) => {
        const bytes = Uint8Array.from(encode(listedItems, items));
        bytes[at % bytes.length] = byte;
        return bytes.subarray(0, bytes.length - (cut % bytes.length));
      });
    await fc.assert(
      fc.property(corrupted, (bytes) => {
        try {
          decodeListedItems(bytes);
        } catch (error) {
          expect(error).toBeInstanceOf(CodecError);
        }
      }),
    );
  });
});
