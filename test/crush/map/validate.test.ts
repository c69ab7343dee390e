import { describe, expect, test } from "vitest";
import { decodeBinary, encodeBinary } from "../../../crush/format/binary.ts";
import { compileText } from "../../../crush/format/text.ts";
import { CrushError, locateErrors } from "../../../crush/map/error.ts";
import { MAX_DEPTH } from "../../../crush/map/limits.ts";
import { MapDraft } from "../../../crush/map/map-draft.ts";
import {
  LEGACY_TUNABLES,
  OPTIMAL_TUNABLES,
  TUNABLES_PROFILES,
} from "../../../crush/map/tunables.ts";
import type { CrushMap, RuleStep, Tunables } from "../../../crush/map/types.ts";
import {
  checkRuleCost,
  findProblem,
  MAX_TRIES,
  requireValid,
} from "../../../crush/map/validate.ts";
import { compile } from "../../../crush/mapper/compiled.ts";
import { mapOf, step, straw2Bucket } from "../map-fixtures.ts";
import { failureOf, SAMPLE } from "../map-texts.ts";

/** Builds buckets -1, -2, ... with the given items. */
function mapWithBuckets(...lists: readonly (readonly number[])[]): CrushMap {
  const draft = new MapDraft();
  for (const [slot, items] of lists.entries()) draft.addBucket(straw2Bucket(-1 - slot, items));
  return draft.finish();
}

describe("validation accepts", () => {
  test.each([
    ["the sample", compileText(SAMPLE)],
    ["an empty map", mapWithBuckets()],
    ["a bucket with several parents", mapWithBuckets([-2, -3], [-3], [0, 0])],
    ["the maximum depth", mapWithBuckets(...chain(MAX_DEPTH))],
  ])("%s", (_, map) => {
    expect(findProblem(map)).toBeUndefined();
    expect(() => requireValid(map)).not.toThrow();
  });
});

describe("validation rejects a map", () => {
  test.each([
    ["with a bucket that contains itself", mapWithBuckets([-1]), "LOOP", ": bucket -1 > bucket -1"],
    [
      "with a cycle",
      mapWithBuckets([0, -2], [-3], [-2]),
      "LOOP",
      ": bucket -2 > bucket -3 > bucket -2",
    ],
    ["with a missing bucket", mapWithBuckets([-9]), "UNKNOWN", /bucket -1 .*bucket -9\b/],
    [
      "with a huge device ID",
      mapWithBuckets([0x7fffffff]),
      "LIMIT",
      /bucket -1 .*2147483647.* 1048575/,
    ],
    [
      "with one level too many",
      mapWithBuckets(...chain(MAX_DEPTH + 1)),
      "LIMIT",
      /100 levels .*bucket -/,
    ],
    ["with far too many levels", mapWithBuckets(...chain(50_000)), "LIMIT", /more than 100 levels/],
    [
      "with one level too many, visited bottom up",
      mapWithBuckets(...chain(MAX_DEPTH + 1, true)),
      "LIMIT",
      /more than 100 levels/,
    ],
  ])("%s", (_, map, code, message) => {
    const failure = failureOf(() => requireValid(map));
    expect(failure.code).toBe(code);
    expect(failure.message).toMatch(message);
  });

  test("with a bucket of the device type", () => {
    const map = mapOf({ buckets: [straw2Bucket(-1, [0], 0)] });
    expect(findProblem(map)).toMatchObject({
      code: "MISPLACED",
      message: expect.stringMatching(/bucket -1 .*type 0\b/),
    });
  });
});

/** Nests each bucket in the previous one, or in the next one if reversed. */
function chain(length: number, isReversed = false): number[][] {
  return Array.from({ length }, (_, slot) => {
    const next = isReversed ? slot - 1 : slot + 1;
    return next < 0 || next >= length ? [] : [-1 - next];
  });
}

function rule(...steps: RuleStep[]): RuleStep[] {
  return [step("take", -1), ...steps, step("emit")];
}

function checkCost(steps: RuleStep[], tunables: Partial<Tunables> = {}, itemCount = 10) {
  return checkRuleCost({ steps, tunables: { ...OPTIMAL_TUNABLES, ...tunables }, itemCount });
}

const LEAVES = step("chooseleafFirstn", 0);

describe("a rule's cost is accepted", () => {
  test.each([...TUNABLES_PROFILES])("with the tunables of %s, over wide buckets", (_, profile) => {
    const steps = rule(step("chooseFirstn", 4), step("chooseleafFirstn", 3));
    expect(checkCost(steps, { ...LEGACY_TUNABLES, ...profile }, 5000)).toBeUndefined();
  });

  test.each([
    ["hundreds of tries", [step("setChooseTries", 500), step("setChooseleafTries", 50), LEAVES]],
    ["the maximum number of tries", [step("setChooseTries", MAX_TRIES), LEAVES], 1],
    ["no tries at all", [step("setChooseTries", 0), LEAVES]],
    [
      "huge leaf tries but no chooseleaf",
      [step("setChooseleafTries", 2e9), step("chooseFirstn", 0)],
    ],
    [
      "huge local tries, which indep ignores",
      [step("setChooseLocalTries", 2e9), step("chooseleafIndep", 0)],
    ],
  ])("with %s", (_, steps, itemCount = 10) => {
    expect(checkCost(rule(...steps), {}, itemCount)).toBeUndefined();
  });
});

describe("a rule's cost is rejected", () => {
  test.each<[string, RuleStep[], Partial<Tunables>, number]>([
    ["for choose_total_tries", rule(LEAVES), { chooseTotalTries: 2 ** 32 - 1 }, 1],
    ["for set_choose_tries", rule(step("setChooseTries", 2 ** 31 - 1), LEAVES), {}, 2],
    ["for set_chooseleaf_tries", rule(step("setChooseleafTries", 2 ** 31 - 1), LEAVES), {}, 2],
    ["for local tries", rule(step("setChooseLocalTries", 2e6), LEAVES), {}, 2],
    ["for fallback tries", rule(step("setChooseLocalFallbackTries", 2e6), LEAVES), {}, 2],
    [
      "for the product of tries and leaf tries",
      rule(LEAVES),
      { chooseTotalTries: 9000, chooseleafDescendOnce: 0 },
      1,
    ],
    ["for a huge replica count", rule(step("chooseFirstn", 2e9)), {}, 1],
    ["for indep tries", rule(step("setChooseTries", 2e9), step("chooseIndep", 1)), {}, 2],
    [
      "for the product of nested replica counts",
      rule(...[1, 2, 3].map(() => step("chooseFirstn", 9000))),
      {},
      2,
    ],
    [
      "for the sum of many steps",
      rule(...Array.from({ length: 9 }, () => step("chooseIndep", 1))),
      {
        chooseTotalTries: 2 ** 21 - 1,
      },
      9,
    ],
  ])("%s, naming the step", (_, steps, tunables, stepIndex) => {
    const problem = checkCost(steps, tunables);
    expect(problem?.step).toBe(stepIndex);
    expect(problem?.message).toMatch(/up to \d+ tries .* exceed the limit of \d+/);
  });

  test("at fewer tries if buckets are large", () => {
    const steps = rule(step("setChooseTries", 100_000), LEAVES);
    expect(checkCost(steps, {}, 1000)).toBeUndefined();
    expect(checkCost(steps, {}, 60_000)?.message).toContain("60000 items");
  });
});

const HUGE = 2 ** 31 - 1;

describe("a map with excessive tries is rejected", () => {
  test("in text, at the offending step", () => {
    const text = SAMPLE.replace("step set_chooseleaf_tries 5", `step set_choose_tries ${HUGE}`);
    const line = text.split("\n").findIndex((row) => row.includes("chooseleaf indep"));
    expect(failureOf(() => compileText(text))).toMatchObject({
      code: "LIMIT",
      location: { line: line + 1, column: 7 },
    });
  });

  test("in text, if a tunable is the cause", () => {
    const text = SAMPLE.replace("choose_total_tries 50", `choose_total_tries ${HUGE}`);
    expect(failureOf(() => compileText(text))).toMatchObject({
      code: "LIMIT",
      location: { line: 33, column: 7 },
    });
  });

  test("in binary form, at the rule's offset", () => {
    const map = compileText(SAMPLE);
    const tunables = { ...map.tunables, chooseTotalTries: HUGE };
    const bytes = encodeBinary({ ...map, tunables });
    const { code, location, message } = failureOf(() => decodeBinary(bytes));
    expect([code, message]).toEqual(["LIMIT", expect.stringContaining('step 2 of rule "all"')]);
    const rules = encodeBinary({ ...map, rules: [] }).length;
    expect(location).toEqual({ offset: expect.any(Number) });
    expect((location as { offset: number }).offset).toBeLessThan(rules);
  });
});

test("a mapping that exhausts a million tries still finishes quickly", () => {
  const tries = `step set_chooseleaf_tries 1 step set_choose_tries ${MAX_TRIES / 16}`;
  const local = "step set_choose_local_tries 0 step set_choose_local_fallback_tries 0";
  const text = SAMPLE.replace("step take default\n", `${tries} ${local} step take default\n`);
  const map: CrushMap = compileText(text);
  // Only one device is in, so every try for the second replica fails.
  const weights = Uint32Array.of(0x10000, 0, 0, 0);
  const compiled = compile(map);
  expect(compiled.doRule(0, 1, 2, weights)).toEqual([0]);
});

describe("locateErrors", () => {
  const location = (): { offset: number } => ({ offset: 5 });

  test("adds a location to an error that has none", () => {
    const body = (): never => {
      throw new CrushError("LOOP", "cycle");
    };
    expect(() => locateErrors(location, body)).toThrow("at byte 5: cycle");
  });

  test("leaves located errors and other errors unchanged", () => {
    for (const error of [new CrushError("LOOP", "x", { offset: 1 }), new RangeError("y")]) {
      const body = (): never => {
        throw error;
      };
      expect(() => locateErrors(location, body)).toThrow(error);
    }
  });
});
