import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { createPrng, randomU32 } from "../../../cluster/base/prng.ts";
import type { CrushMap } from "../../../crush/map/types.ts";
import { compile } from "../../../crush/mapper/compiled.ts";
import { LN_STEP } from "../../../crush/mapper/ln-table.ts";
import { flatMap, ONE, ruleOf, step } from "../map-fixtures.ts";
import { randomMap } from "../random-map.ts";
import { doRule } from "./reference.ts";

const UNTOUCHED = 123456789;

const allIn = (map: CrushMap) => new Uint32Array(map.maxDevices).fill(ONE);

describe("the compiled map", () => {
  test("matches doRule on random maps", async () => {
    await fc.assert(
      fc.property(fc.integer({ min: 0 }), (seed) => {
        const { map, chooseArgs, deviceWeights } = randomMap(seed);
        const compiled = compile(map, chooseArgs);
        const prng = createPrng(seed);
        for (let i = 0; i < 24; i++) {
          const rule = i % map.rules.length;
          const x = randomU32(prng);
          const count = 1 + (i % 6);
          const reference = doRule(map, rule, x, count, deviceWeights, chooseArgs);
          expect(compiled.doRule(rule, x, count, deviceWeights), `rule ${rule} x ${x}`).toEqual(
            reference,
          );
        }
      }),
      { numRuns: 400 },
    );
  });

  // In large buckets the top two draws are often adjacent, which exercises tie-breaking.
  test.each([
    ["equal weights", 5001, () => ONE],
    ["equal weights of 1, whose draws are logarithms", 5001, () => 1],
    ["the largest weight for which ranks are exact", 71, () => LN_STEP],
    ["equal weights above LN_STEP", 71, () => 900 * ONE],
    ["nearly equal weights", 2001, (i: number) => 30 * ONE + (i % 3)],
    ["weights that differ", 2001, (i: number) => (1 + (i % 7)) * ONE],
    ["some weights of 0", 2001, (i: number) => (i % 3) * ONE],
  ])("matches doRule with %s on %i items", (_what, count, weightOf) => {
    const map = flatMap(Array.from({ length: count }, (_, i) => weightOf(i)));
    const compiled = compile(map);
    for (let x = 0; x < 100_000 / count; x++) {
      const reference = doRule(map, 0, x, 3, allIn(map));
      expect(compiled.doRule(0, x, 3, allIn(map))).toEqual(reference);
    }
  });

  test("mapInto writes only the requested range", () => {
    const map = flatMap([ONE, ONE, ONE, ONE]);
    const compiled = compile(map);
    const result = new Int32Array(6).fill(UNTOUCHED);
    const count = compiled.mapInto(0, 7, 3, allIn(map), result, 2);
    const [a, b, c] = compiled.doRule(0, 7, 3, allIn(map));
    expect(count).toBe(3);
    expect([...result]).toEqual([UNTOUCHED, UNTOUCHED, a, b, c, UNTOUCHED]);
  });

  test("is not affected by earlier mappings", () => {
    const { map, chooseArgs, deviceWeights } = randomMap(4711);
    const compiled = compile(map, chooseArgs);
    const mappings = () =>
      [5, 1, 5, 6].flatMap((count) =>
        [9, 8, 9, 7].map((x) => compiled.doRule(0, x, count, deviceWeights)),
      );
    expect(mappings()).toEqual(mappings());
  });

  test("returns nothing for an unknown rule or item", () => {
    const map = flatMap([ONE]);
    const compiled = compile({
      ...map,
      rules: [ruleOf([step("take", -2), step("chooseFirstn"), step("emit")])],
    });
    expect(compiled.doRule(0, 1, 3, allIn(map))).toEqual([]);
    expect(compiled.doRule(1, 1, 3, allIn(map))).toEqual([]);
  });
});
