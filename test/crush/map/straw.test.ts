import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { MAX_BUCKET_ITEMS } from "../../../crush/map/make-bucket.ts";
import { power, strawLengths } from "../../../crush/map/straw.ts";
import { ONE } from "../map-fixtures.ts";

describe("straw lengths", () => {
  test.each<[about: string, version: number, weights: number[], straws: number[]]>([
    ["of an empty bucket", 1, [], []],
    ["of one item", 1, [ONE], [ONE]],
    ["of equal items, version 0", 0, [ONE, ONE, ONE], [ONE, ONE, ONE]],
    ["of equal items, version 1", 1, [ONE, ONE, ONE], [ONE, ONE, ONE]],
    ["with one item of double weight", 1, [ONE, 2 * ONE], [ONE, 1.5 * ONE]],
    ["with the heavier item first", 1, [2 * ONE, ONE], [1.5 * ONE, ONE]],
    ["with zero-weight items", 1, [0, ONE, 0], [0, ONE, 0]],
    ["with only zero-weight items", 0, [0, 0], [0, 0]],
  ])("%s", (_about, version, weights, straws) => {
    expect(strawLengths(weights, version)).toEqual(straws);
  });

  test("a zero-weight item affects the other straws only in version 0", () => {
    const [, , without] = strawLengths([0, ONE, 2 * ONE], 1);
    expect(without).toBe(1.5 * ONE);
    expect(strawLengths([0, ONE, 2 * ONE], 0)[2]).not.toBe(without);
  });

  test("match the reference implementation for any weights", async () => {
    const weight = fc.oneof(
      fc.constantFrom(0, 1, ONE, 2 * ONE),
      fc.integer({ min: 0, max: 4 * ONE }),
      fc.integer({ min: 0, max: 0xffffffff }),
    );
    const weights = fc.array(weight, { maxLength: 8 });
    await fc.assert(
      fc.property(weights, fc.constantFrom(0, 1, 2), (list, version) => {
        expect(strawLengths(list, version)).toEqual(referenceStraws(list, version));
      }),
      { numRuns: 300 },
    );
  });
});

test.each([0, 1])(
  "the maximum number of distinct weights is handled quickly in version %i",
  (version) => {
    const weights = Array.from({ length: MAX_BUCKET_ITEMS }, (_, i) => MAX_BUCKET_ITEMS - i);
    const lengths = strawLengths(weights, version);
    expect(lengths.at(-1)).toBe(65536);
    expect(lengths.every((length, i) => i === 0 || length <= (lengths[i - 1] ?? 0))).toBe(true);
  },
);

/** Reference implementation that follows Ceph's crush_calc_straw step by step. */
function referenceStraws(weights: readonly number[], version: number): number[] {
  const w = (i: number) => weights[i] as number;
  const reverse: number[] = [];
  for (let i = 0; i < weights.length; i++) {
    const j = reverse.findIndex((other) => w(i) < w(other));
    reverse.splice(j === -1 ? reverse.length : j, 0, i);
  }
  const sorted = (i: number) => w(reverse[i] as number);
  const straws = weights.map(() => 0);
  let [left, straw, below, last, i] = [weights.length, 1, 0, 0, 0];
  while (i < weights.length) {
    if (sorted(i) === 0) {
      i++;
      if (version >= 1) left--;
      continue;
    }
    straws[reverse[i] as number] = (straw * 65536) >>> 0;
    i++;
    if (i === weights.length) break;
    if (version === 0 && sorted(i) === sorted(i - 1)) continue;
    below += (sorted(i - 1) - last) * left;
    if (version === 0) {
      for (let j = i; j < weights.length && sorted(j) === sorted(i); j++) left--;
    } else {
      left--;
    }
    const next = Number(BigInt.asUintN(32, BigInt(left) * BigInt(sorted(i) - sorted(i - 1))));
    straw *= power(1 / (below / (below + next)), 1 / left);
    last = sorted(i - 1);
  }
  return straws;
}

describe("power", () => {
  test.each([
    [1, 0.25, 1],
    [4, 0.5, 2],
    [2, 1, 2],
    [2, 0.5, Math.SQRT2],
    [1024, 0.1, 2],
    [2 ** 40, 0.025, 2],
    // Math.pow is off by one ULP for each of these.
    [1.8389880321919918, 1 / 8, 1.0791265131005352],
    [6.697709796950221, 1 / 6, 1.372948945005353],
    [19.02805502898991, 1 / 5, 1.8025149679074166],
    [17.14019631408155, 1 / 20, 1.1526588513139264],
  ])("of %d to the %d is the nearest double", (base, exponent, expected) => {
    expect(power(base, exponent)).toBe(expected);
  });

  test("is within one ULP of Math.pow", async () => {
    const base = fc.double({ min: 1, max: 1e6, noNaN: true });
    await fc.assert(
      fc.property(base, fc.integer({ min: 1, max: 1000 }), (value, n) => {
        const near = value ** (1 / n);
        const lastBit = 2 ** (Math.floor(Math.log2(near)) - 52);
        expect(Math.abs(power(value, 1 / n) - near)).toBeLessThanOrEqual(lastBit);
      }),
    );
  });
});
