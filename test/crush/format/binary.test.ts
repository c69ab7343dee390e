import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { bucketCodec, decodeBinary, encodeBinary } from "../../../crush/format/binary.ts";
import { ByteReader, ByteWriter } from "../../../crush/format/binary-codec.ts";
import { compileText } from "../../../crush/format/text.ts";
import { makeBucket } from "../../../crush/map/make-bucket.ts";
import { LEGACY_TUNABLES } from "../../../crush/map/tunables.ts";
import type { Algorithm, CrushBucket } from "../../../crush/map/types.ts";
import { ONE } from "../map-fixtures.ts";
import { failureOf, goldenBinaries, mapTexts, SAMPLE } from "../map-texts.ts";

const ARGS = `${SAMPLE}choose_args 18446744073709551615 {
  { bucket_id -2 weight_set [ [ 1 2 ] [ 3 4 ] ] ids [ 8 9 ] } }
choose_args 3 { { bucket_id -1 ids [ -7 -8 ] } { bucket_id -2 } }
`;

describe("a binary map", () => {
  test("written by crushtool is re-encoded byte for byte", () => {
    const binaries = goldenBinaries();
    expect(binaries.length).toBeGreaterThan(20);
    for (const bytes of binaries) {
      expect(Buffer.compare(encodeBinary(decodeBinary(bytes)), bytes)).toBe(0);
    }
  });

  test("round-trips any compiled map", async () => {
    await fc.assert(
      fc.property(mapTexts, (text) => {
        const map = compileText(text);
        expect(decodeBinary(encodeBinary(map))).toEqual(map);
      }),
      { numRuns: 200 },
    );
  });

  test("keeps non-empty choose_args", () => {
    const { chooseArgs } = decodeBinary(encodeBinary(compileText(ARGS)));
    const weightSets = [
      [ONE, 2 * ONE],
      [3 * ONE, 4 * ONE],
    ];
    expect([...chooseArgs]).toEqual([
      [-1, new Map([[-2, { weightSets, ids: [8, 9] }]])],
      [3, new Map([[-1, { weightSets: [], ids: [-7, -8] }]])],
    ]);
  });

  test("drops the choose_args of non-straw2 buckets when decoded", () => {
    const map = compileText(ARGS.replaceAll("alg straw2", "alg straw"));
    expect(map.chooseArgs.get(-1)?.size).toBe(1);
    expect(decodeBinary(encodeBinary(map)).chooseArgs.get(-1)?.size).toBe(0);
  });

  test("from an older release may end after any group of fields", () => {
    const map = compileText(SAMPLE.split("rule all")[0]?.replaceAll(/ class \w+/g, "") ?? "");
    const bytes = encodeBinary(map);
    const groups = { chooseArgs: 4, classes: 12, stable: 1, algorithms: 4, straw: 1, varyR: 1 };
    let end = bytes.length;
    for (const size of Object.values(groups)) {
      end -= size;
      expect(decodeBinary(bytes.subarray(0, end)).tunables.chooseTotalTries).toBe(50);
    }
    const oldest = decodeBinary(bytes.subarray(0, end - 4 - 12));
    expect(oldest.tunables).toEqual(LEGACY_TUNABLES);
    expect(oldest.itemNames).toEqual(map.itemNames);
  });

  test("of a newer release may have two more tunables", () => {
    const bytes = encodeBinary(compileText(SAMPLE));
    const newer = new Uint8Array([...bytes, 100, 0, 0, 0, 100, 0, 0, 0]);
    expect(decodeBinary(newer)).toEqual(decodeBinary(bytes));
  });
});

describe("an invalid binary map", () => {
  const bytes = encodeBinary(compileText(ARGS));

  test.each([
    ["empty input", new Uint8Array(0), 0, /4 bytes.* 0\b/],
    ["a bad magic number", new Uint8Array(1000), 0, /00 00 01 00/],
    [
      "trailing bytes",
      new Uint8Array([...bytes, ...new Uint8Array(9)]),
      bytes.length + 8,
      /trailing/,
    ],
    [
      "huge counts",
      Uint8Array.of(0, 0, 1, 0, ...new Array(100).fill(255)),
      16,
      /4294967295 .* 88 bytes/,
    ],
  ])("%s", (_, invalid, offset, message) => {
    expect(failureOf(() => decodeBinary(invalid))).toEqual({
      code: "MALFORMED",
      location: { offset },
      message: expect.stringMatching(message),
    });
  });

  test("a cycle is reported at its bucket's offset", () => {
    const map = compileText(SAMPLE);
    const loop = map.buckets.map((bucket) =>
      bucket?.id === -2 ? { ...bucket, items: [-1, 1] } : bucket,
    );
    const failure = failureOf(() => decodeBinary(encodeBinary({ ...map, buckets: loop })));
    expect(failure).toMatchObject({ code: "LOOP", location: { offset: 16 } });
  });

  test("choose_args that do not match their bucket's size are rejected", () => {
    const map = compileText(ARGS);
    const chooseArgs = new Map([[0, new Map([[-2, { weightSets: [[1]], ids: [] }]])]]);
    const failure = failureOf(() => decodeBinary(encodeBinary({ ...map, chooseArgs })));
    expect(failure).toMatchObject({
      code: "MALFORMED",
      message: expect.stringMatching(/choose_args .*bucket -2\b/),
    });
  });

  test("every truncation is rejected, unless an older release's map could end there", () => {
    let accepted = 0;
    for (let size = 0; size < bytes.length; size += 1) {
      try {
        decodeBinary(bytes.subarray(0, size));
        accepted += 1;
      } catch (error) {
        expect(error).toMatchObject({
          name: "CrushError",
          location: { offset: expect.any(Number) },
        });
      }
    }
    expect(accepted).toBe(8);
  });
});

function bucket(alg: Algorithm, weights: readonly number[]): CrushBucket {
  const items = weights.map((_, index) => index);
  return makeBucket({ id: -3, type: 258, hash: 1, alg, items, weights }, 1);
}

function encodeToBytes(value: CrushBucket | undefined): Uint8Array {
  const output = new ByteWriter();
  bucketCodec(2).write(output, value);
  return output.finish();
}

function read(bytes: Uint8Array, slot = 2): CrushBucket | undefined {
  return bucketCodec(slot).read(new ByteReader(bytes));
}

describe("a bucket slot", () => {
  test("that is empty is four zero bytes", () => {
    expect([...encodeToBytes(undefined)]).toEqual([0, 0, 0, 0]);
    expect(read(encodeToBytes(undefined))).toBeUndefined();
  });

  test.each([
    ["uniform", [5, 5]],
    ["list", [1, 2, 3]],
    ["tree", [1, 2, 3]],
    ["tree", []],
    ["straw", [1, 2]],
    ["straw2", [1, 0xffff0000]],
  ] as const)("with a %s bucket of %j round-trips", (alg, weights) => {
    const value = bucket(alg, weights);
    expect(read(encodeToBytes(value))).toEqual(value);
  });

  test("starts with the bucket header", () => {
    expect([...encodeToBytes(bucket("straw2", [7]))]).toEqual(
      [
        [5, 0, 0, 0],
        [253, 255, 255, 255],
        [2, 1],
        [5],
        [1],
        [7, 0, 0, 0],
        [1, 0, 0, 0],
        [0, 0, 0, 0],
        [7, 0, 0, 0],
      ].flat(),
    );
  });
});

describe("a malformed bucket slot", () => {
  const patched = (alg: Algorithm, at: number, byte: number): Uint8Array => {
    const bytes = encodeToBytes(bucket(alg, [1, 2, 3]));
    bytes[at] = byte;
    return bytes;
  };

  test.each([
    ["an unknown algorithm", patched("straw2", 0, 9), 2, "at byte 0: unknown bucket algorithm 9"],
    ["the ID of another slot", patched("straw2", 0, 5), 1, /^at byte 0: .*bucket -2 .*bucket -3$/],
    [
      "two algorithms",
      patched("straw2", 10, 4),
      2,
      "at byte 0: bucket -3 has two algorithms, 5 and 4",
    ],
    [
      "a tree with too few nodes",
      patched("tree", 32, 4),
      2,
      "at byte 32: a tree of 3 items cannot have 4 nodes",
    ],
    ["more items than bytes", patched("straw2", 19, 200), 2, /^at byte 20: .* 24 bytes/],
    [
      "no weights",
      encodeToBytes(bucket("straw2", [1, 2])).slice(0, 30),
      2,
      /^at byte 28: a count of 2 does not fit/,
    ],
  ])("is rejected if it has %s", (_, bytes, slot, message) => {
    expect(failureOf(() => read(bytes, slot))).toMatchObject({
      code: "MALFORMED",
      message: expect.stringMatching(message),
    });
  });
});
