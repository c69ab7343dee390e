import { describe, expect, test } from "vitest";
import { LEGACY_TUNABLES, OPTIMAL_TUNABLES } from "../../../crush/map/tunables.ts";
import type { RuleStep, Tunables } from "../../../crush/map/types.ts";
import { simdProgram } from "../../../crush/simd/simd-kernel.ts";
import { flatMap, ruleOf, step } from "../map-fixtures.ts";

/** Returns the program as one array of words per step. */
function program(
  steps: readonly RuleStep[],
  tunables: Tunables = OPTIMAL_TUNABLES,
): number[][] | undefined {
  const map = flatMap([1, 1]);
  const rules = [ruleOf(steps)];
  const words = simdProgram({ ...map, rules, tunables }, 0, 3, (item) => (item === -1 ? 1 : -1));
  return (
    words &&
    Array.from({ length: words.length / 7 }, (_, i) => [...words.subarray(7 * i, 7 * i + 7)])
  );
}

const [TAKE, EMIT, FIRSTN, INDEP, END] = [0, 1, 2, 3, 4] as const;

describe("simdProgram", () => {
  // Words: kind, argument, replicas, tries, leaf tries, vary_r, stable.
  test.each<[what: string, steps: RuleStep[], words: number[][]]>([
    ["no steps", [], []],
    ["take", [step("take", -1)], [[TAKE, -1, 0, 0, 0, 0, 0]]],
    ["take of an unknown item", [step("take", -2)], []],
    ["emit", [step("emit")], [[EMIT, 0, 0, 0, 0, 0, 0]]],
    ["noop", [step("noop")], []],
    ["choose firstn", [step("chooseFirstn", 2, 1)], [[FIRSTN, 1, 2, 51, 0, 1, 1]]],
    ["choose indep", [step("chooseIndep", 2, 1)], [[INDEP, 1, 2, 51, 0, 1, 1]]],
    ["chooseleaf firstn", [step("chooseleafFirstn", 2, 1)], [[FIRSTN, 1, 2, 51, 1, 1, 1]]],
    ["chooseleaf indep", [step("chooseleafIndep", 2, 1)], [[INDEP, 1, 2, 51, 1, 1, 1]]],
    ["a count of 0 means maxResults", [step("chooseFirstn", 0, 1)], [[FIRSTN, 1, 3, 51, 0, 1, 1]]],
    [
      "a negative count is relative to maxResults",
      [step("chooseFirstn", -1, 1)],
      [[FIRSTN, 1, 2, 51, 0, 1, 1]],
    ],
    [
      "a count of -maxResults chooses nothing",
      [step("chooseFirstn", -3, 1)],
      [[FIRSTN, 1, 0, 51, 0, 1, 1]],
    ],
    [
      "settings apply to later steps",
      [
        step("chooseleafFirstn", 1, 1),
        step("setChooseTries", 9),
        step("setChooseleafTries", 5),
        step("setChooseleafVaryR", 2),
        step("setChooseleafStable", 0),
        step("chooseleafFirstn", 1, 1),
        step("chooseIndep", 1, 0),
      ],
      [
        [FIRSTN, 1, 1, 51, 1, 1, 1],
        [FIRSTN, 1, 1, 9, 5, 2, 0],
        [INDEP, 0, 1, 9, 0, 2, 0],
      ],
    ],
    [
      "out-of-range settings are ignored",
      [
        step("setChooseTries", 0),
        step("setChooseleafTries", 0),
        step("setChooseleafVaryR", -1),
        step("setChooseleafStable", -1),
        step("setChooseLocalTries", -1),
        step("setChooseLocalFallbackTries", -1),
        step("chooseleafFirstn", 1, 1),
      ],
      [[FIRSTN, 1, 1, 51, 1, 1, 1]],
    ],
  ])("%s", (_what, steps, words) => {
    expect(program(steps)).toEqual([...words, [END, 0, 0, 0, 0, 0, 0]]);
  });

  test("without descend_once, a firstn leaf gets all the tries", () => {
    const tunables = { ...OPTIMAL_TUNABLES, chooseleafDescendOnce: 0 };
    const steps: RuleStep[] = [step("chooseleafFirstn", 1, 1), step("chooseleafIndep", 1, 1)];
    expect(program(steps, tunables)?.map((words) => words[4])).toEqual([51, 1, 0]);
  });

  test("an unknown rule gives an empty program", () => {
    expect(simdProgram(flatMap([1]), 5, 3, () => 0)).toEqual(Int32Array.of(END, 0, 0, 0, 0, 0, 0));
  });
});

describe("a rule with local retries has no program", () => {
  test.each<[what: string, steps: RuleStep[], tunables: Tunables]>([
    ["set by tunables", [step("chooseFirstn", 1, 0)], LEGACY_TUNABLES],
    [
      "set by a step",
      [step("setChooseLocalTries", 1), step("chooseFirstn", 1, 0)],
      OPTIMAL_TUNABLES,
    ],
    [
      "set by a fallback step",
      [step("setChooseLocalFallbackTries", 1), step("chooseFirstn")],
      OPTIMAL_TUNABLES,
    ],
  ])("%s", (_what, steps, tunables) => {
    expect(program(steps, tunables)).toBeUndefined();
  });

  test("unless a set_ step disables the retries", () => {
    const steps: RuleStep[] = [
      step("setChooseLocalTries", 0),
      step("setChooseLocalFallbackTries", 0),
      step("chooseFirstn", 1, 0),
    ];
    expect(program(steps, LEGACY_TUNABLES)).toHaveLength(2);
  });
});
