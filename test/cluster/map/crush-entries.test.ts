import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  chooseArgsKey,
  crushBucket,
  crushBucketArgs,
  crushHeader,
  crushHeaderOf,
  crushRule,
  crushRuleId,
  crushSlot,
  sortedMap,
  withCrushHeader,
} from "../../../cluster/map/crush-entries.ts";
import { EMPTY_CRUSH } from "../../../cluster/map/osd-map.ts";
import { type Codec, decode, encode, i64, u32 } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { randomMap } from "../../crush/random-map.ts";

const seeds = fc.nat();

function roundTrip<T>(codec: Codec<T>, value: T): T {
  return decode(codec, encode(codec, value));
}

test("buckets, rules and choose_args round-trip", async () => {
  await fc.assert(
    fc.property(seeds, (seed) => {
      const { map, chooseArgs = new Map() } = randomMap(seed);
      for (const bucket of map.buckets)
        if (bucket) expect(roundTrip(crushBucket, bucket)).toEqual(bucket);
      for (const rule of map.rules) if (rule) expect(roundTrip(crushRule, rule)).toEqual(rule);
      for (const args of chooseArgs.values())
        expect(roundTrip(crushBucketArgs, args)).toEqual(args);
    }),
  );
});

describe.each([
  ["a bucket", crushBucket],
  ["a rule", crushRule],
  ["choose_args", crushBucketArgs],
])("%s", (_, codec: Codec<unknown>) => {
  test("decodes random bytes or throws CodecError", async () => {
    const bytes = fc.uint8Array({ maxLength: 80 });
    await fc.assert(
      fc.property(bytes, (content) => {
        try {
          roundTrip(codec, decode(codec, Uint8Array.of(content.length, 0, 0, 0, ...content)));
        } catch (error) {
          expect(error).toBeInstanceOf(CodecError);
        }
      }),
      { numRuns: 500 },
    );
  });

  test("is rejected if empty or followed by extra bytes", () => {
    expect(() => decode(codec, encode(u32, 0))).toThrow(CodecError);
    const nothing = Uint8Array.of(4, 0, 0, 0, 0, 0, 0, 0);
    if (codec !== crushBucketArgs)
      expect(() => decode(codec, nothing)).toThrow("empty value or trailing bytes");
    const zeros = Uint8Array.of(12, 0, 0, 0, ...new Uint8Array(12));
    expect(() => decode(codec, zeros)).toThrow(CodecError);
  });
});

test.each([
  ["a slot", crushSlot, 2 ** 18 - 1],
  ["a rule ID", crushRuleId, 255],
])("%s is bounded", (_, codec, max) => {
  expect(roundTrip(codec, max)).toBe(max);
  expect(() => decode(codec, encode(u32, max + 1))).toThrow(CodecError);
});

test("a choose_args key is any safe integer", () => {
  for (const key of [-1, 0, 2 ** 40, -(2 ** 53) + 1])
    expect(roundTrip(chooseArgsKey, key)).toBe(key);
  expect(() => decode(chooseArgsKey, encode(i64, 2n ** 53n))).toThrow(CodecError);
});

test("sortedMap encodes entries in key order", () => {
  const codec = sortedMap(u32, u32, { max: 3 });
  const map = new Map([
    [7, 1],
    [2, 2],
    [5, 3],
  ]);
  expect([...roundTrip(codec, map).keys()]).toEqual([2, 5, 7]);
  expect(encode(codec, map)).toEqual(encode(codec, new Map([...map].reverse())));
});

describe("the CRUSH header", () => {
  const empty = new Map();
  const used = new Map([[-1, { weightSets: [[1]], ids: [] }]]);
  const map = {
    ...EMPTY_CRUSH,
    buckets: [undefined, undefined, undefined],
    rules: [undefined],
    maxDevices: 9,
    chooseArgs: new Map([
      [5, empty],
      [-1, empty],
      [3, used],
    ]),
  };

  test("records array lengths and empty choose_args", () => {
    const header = crushHeaderOf(map);
    expect(header).toMatchObject({ slotCount: 3, ruleCount: 1, maxDevices: 9 });
    expect(header.emptyChooseArgs).toEqual([-1, 5]);
    expect(roundTrip(crushHeader, header)).toEqual(header);
  });

  test("restores the CRUSH map together with the bucket and rule entries", () => {
    const entries = { ...EMPTY_CRUSH, chooseArgs: new Map([[3, used]]) };
    expect(withCrushHeader(entries, crushHeaderOf(map))).toEqual(map);
  });

  test("truncates arrays and drops unlisted empty choose_args", () => {
    const header = { ...crushHeaderOf(map), slotCount: 1, ruleCount: 0, emptyChooseArgs: [5] };
    const cut = withCrushHeader(map, header);
    expect([cut.buckets.length, cut.rules.length]).toEqual([1, 0]);
    expect(cut.chooseArgs).toEqual(
      new Map([
        [5, empty],
        [3, used],
      ]),
    );
  });

  test("reuses arrays that have the right length", () => {
    expect(withCrushHeader(map, crushHeaderOf(map)).buckets).toBe(map.buckets);
  });

  test.each(["slotCount", "ruleCount", "maxDevices"] as const)(
    "rejects an oversized %s",
    (field) => {
      const bytes = encode(crushHeader, crushHeaderOf(map));
      const at = ["slotCount", "ruleCount", "maxDevices"].indexOf(field) * 4;
      const absurd = Uint8Array.from(bytes).fill(0xff, at, at + 4);
      expect(() => decode(crushHeader, absurd)).toThrow(field);
    },
  );
});
