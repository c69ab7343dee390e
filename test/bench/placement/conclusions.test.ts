import { expect, test } from "vitest";
import { type Candidate, drawConclusions } from "../../../bench/placement/conclusions.ts";

const LARGE = { pgCount: 100_000, random: { loadStddev: 0.02 }, leastCounts: [1000] };
const SMALL = { pgCount: 30, random: { loadStddev: 0.3 }, leastCounts: [10] };

/** Returns the schemes that each conclusion names. They are called s0, s1 and so on. */
function namedSchemes(experiment: typeof LARGE, ...results: Partial<Candidate>[]): string[] {
  const common = { missingCount: 0, maxLoad: 1.3, movedCounts: [1500], lossWithThree: 0.1 };
  const candidates = results.map((result, at) => ({ name: `s${at}`, ...common, ...result }));
  return drawConclusions(candidates, experiment).map((line) => line.match(/s\d/g)?.join() ?? "");
}

test("names the winners of balance, movement and safety separately", () => {
  const results = [{ lossWithThree: 0.08 }, { maxLoad: 1 }, { movedCounts: [1000] }];
  expect(namedSchemes(LARGE, ...results)).toEqual(["s1", "s2", "s0"]);
});

test("names every scheme that is within noise of the best", () => {
  const best = { maxLoad: 1, movedCounts: [1000], lossWithThree: 0.05 };
  const close = { maxLoad: 1.01, movedCounts: [1050], lossWithThree: 0.0501 };
  expect(namedSchemes(LARGE, close, {}, best)).toEqual(Array(3).fill("s0,s2"));
});

test("names no winner if the pool is too small for the differences to be significant", () => {
  const best = { maxLoad: 1, movedCounts: [10], lossWithThree: 0.08 };
  expect(namedSchemes(SMALL, best, { movedCounts: [15] })).toEqual(["", "", ""]);
});

test("ranks movement only by changes that every scheme supports and that must move data", () => {
  const experiment = { ...LARGE, leastCounts: [1000, 1000, 0] };
  const results = [{ movedCounts: [1500, undefined, 0] }, { movedCounts: [1000, 9000, 5] }];
  expect(namedSchemes(experiment, ...results)[1]).toBe("s1");
  expect(namedSchemes({ ...LARGE, leastCounts: [0] }, {}, {})).toHaveLength(2);
});

test("lists a scheme that places fewer replicas instead of ranking it", () => {
  const results = [{ maxLoad: 0.7, missingCount: 9 }, { maxLoad: 1 }, {}];
  expect(namedSchemes(LARGE, ...results)).toEqual(["s1", "", "", "s0"]);
});

test("explains movement below the minimum, and does not let it win", () => {
  const results = [{ movedCounts: [0] }, { movedCounts: [1000] }, {}];
  expect(namedSchemes(LARGE, ...results)).toEqual(["", "s0,s1", "", ""]);
});
