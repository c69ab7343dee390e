import fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  compareEnds,
  isEmptyRange,
  isInRanges,
  type RowRange,
  rangeFrom,
  withRange,
} from "../../../osd/op/row-ranges.ts";

/** "bd" is from b on and before d; "b" from b to the end. */
const range = ([from = "", until]: string): RowRange => ({
  from: Buffer.from(from),
  until: until === undefined ? undefined : Buffer.from(until),
});
const texts = (ranges: readonly RowRange[]) =>
  ranges.map(({ from, until = "" }) => `${from}${until}`);

describe("ranges are joined where they meet", () => {
  test.each([
    [[], "bd", ["bd"]],
    [["bd"], "fg", ["bd", "fg"]],
    [["fg"], "bd", ["bd", "fg"]],
    [["bd"], "de", ["be"]],
    [["bd"], "ac", ["ad"]],
    [["bd", "fg"], "cf", ["bg"]],
    [["bd", "fg", "hi"], "ah", ["ai"]],
    [["bd", "fg"], "c", ["b"]],
    [["b"], "cd", ["b"]],
    [["b"], "a", ["a"]],
  ])("%j with %s", (ranges, added, expected) => {
    expect(texts(withRange(ranges.map(range), range(added)))).toEqual(expected);
  });
});

test("an end that is not given is behind every key", () => {
  expect(compareEnds(undefined, undefined)).toBe(0);
  expect(compareEnds(undefined, Buffer.from("z"))).toBeGreaterThan(0);
  expect(compareEnds(Buffer.from("z"), undefined)).toBeLessThan(0);
  expect(compareEnds(Buffer.from("a"), Buffer.from("b"))).toBeLessThan(0);
});

test("a range that ends where it begins, or before, is empty", () => {
  expect(["bb", "ba", "bc", "b"].map(range).map(isEmptyRange)).toEqual([true, true, false, false]);
});

test("a key is in the ranges if it is in one of those that were put together", () => {
  const letter = fc.constantFrom(..."abcdefgh");
  const some = fc
    .tuple(letter, fc.option(letter, { nil: "" }))
    .map(([from, until]) => range(from + until))
    .filter((each) => !isEmptyRange(each));
  const property = fc.property(fc.array(some, { maxLength: 8 }), letter, (added, text) => {
    const key = Buffer.from(text);
    const ranges = added.reduce<readonly RowRange[]>(withRange, []);
    const covers = ({ from, until }: RowRange) =>
      text >= String(from) && (until === undefined || text < String(until));
    expect(isInRanges(ranges, key)).toBe(added.some(covers));
    const next = rangeFrom(ranges, key);
    expect(next).toBe(ranges.filter(({ until }) => compareEnds(until, key) > 0)[0]);
    for (const [index, each] of ranges.slice(1).entries()) {
      expect(compareEnds(ranges[index]?.until, each.from)).toBeLessThan(0);
    }
  });
  fc.assert(property, { numRuns: 1_000 });
});
