import * as fc from "fast-check";
import { afterEach, describe, expect, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { createPrng, randomU32 } from "../../../cluster/base/prng.ts";
import { compile } from "../../../crush/mapper/compiled.ts";
import { LN_STEP } from "../../../crush/mapper/ln-table.ts";
import {
  type BulkRequest,
  bulkMapper,
  scalarMapper,
  simdMapper,
  VACANT,
} from "../../../crush/simd/simd.ts";
import { loadKernel, simdProgram } from "../../../crush/simd/simd-kernel.ts";
import { flatMap, ONE, ruleOf, step } from "../map-fixtures.ts";
import { doRule } from "../mapper/reference.ts";
import { randomCluster } from "../random-cluster.ts";
import { type RandomMap, randomMap } from "../random-map.ts";

const { KELP_LONG } = process.env;

/** Compares the SIMD and scalar mappers on each supported rule. Returns the inputs compared. */
function compare(input: RandomMap, seed: number, xCount: number): number {
  const { map, chooseArgs, deviceWeights } = input;
  const compiled = compile(map, chooseArgs);
  const prng = createPrng(seed);
  let compared = 0;
  for (const ruleId of map.rules.keys()) {
    const maxResults = 1 + ((seed + ruleId) % 6);
    const request: BulkRequest = { map, chooseArgs, ruleId, maxResults, deviceWeights };
    const simd = simdMapper(request, compiled);
    if (simd === undefined) continue;
    const xs = Int32Array.from({ length: xCount }, () => randomU32(prng));
    const expected = scalarMapper(request, compiled).mapMany(xs);
    expect(simd.mapMany(xs), `seed ${seed} rule ${ruleId}`).toEqual(expected);
    compared += xCount;
  }
  return compared;
}

const seeds = fc.integer({ min: 0, max: 2 ** 31 });

describe("the SIMD kernel", () => {
  test("matches the scalar mapper on random maps", async () => {
    const property = fc.property(seeds, (seed) => void compare(randomMap(seed), seed, 20));
    await fc.assert(property, { numRuns: 400 });
  });

  test("matches the scalar mapper on realistic straw2 maps", async () => {
    const property = fc.property(seeds, (seed) => {
      expect(compare(randomCluster(seed), seed, 50)).toBe(200);
    });
    await fc.assert(property, { numRuns: 200 });
  });

  // Large buckets have frequent near ties, which exercise the fallback to JavaScript.
  test.each([
    ["equal weights", 5001, () => ONE],
    ["equal weights and more than MAX_EQUAL_ROWS rows", 33_000, () => ONE],
    ["equal weights that make draws tie", 701, () => 900 * ONE],
    ["the largest weight for which ranks are exact", 71, () => LN_STEP],
    ["nearly equal weights", 2001, (i: number) => 30 * ONE + (i % 3)],
    ["weights that differ", 2001, (i: number) => (1 + (i % 7)) * ONE],
    ["a mix of minimum and maximum weights", 701, (i: number) => (i % 2 === 0 ? 1 : 0x7fffffff)],
    ["some weights of 0", 2001, (i: number) => (i % 3) * ONE],
    ["weights that are negative as signed integers", 71, (i: number) => (i % 3) * 0x70000000],
    ["a single item", 1, () => ONE],
    ["an odd row count that needs padding", 3, () => ONE],
  ])("matches the scalar mapper with %s on %i items", (_what, count, weightOf) => {
    const map = flatMap(Array.from({ length: count }, (_, i) => weightOf(i)));
    const deviceWeights = new Uint32Array(count).fill(ONE);
    const request = { map, ruleId: 0, maxResults: 3, deviceWeights };
    const compiled = compile(map);
    const xCount = Math.ceil(200_000 / (count + 50));
    expect(simdMapper(request, compiled)?.mapRange(0, xCount)).toEqual(
      scalarMapper(request, compiled).mapRange(0, xCount),
    );
  });

  test.runIf(KELP_LONG === "1")(
    "matches the scalar mapper on ten million inputs",
    { timeout: 3_600_000 },
    () => {
      let compared = 0;
      for (let seed = 1; compared < 5_000_000; seed++) {
        compared += compare(randomCluster(seed), seed, 2000);
      }
      for (let seed = 1; compared < 10_000_000; seed++) {
        compared += compare(randomMap(seed), seed, 2000);
      }
    },
  );
});

describe("a bulk mapper", () => {
  const map = flatMap([ONE, ONE, 0, ONE, ONE]);
  const deviceWeights = new Uint32Array([ONE, 0, ONE, ONE / 2, ONE]);
  const request: BulkRequest = { map, ruleId: 0, maxResults: 4, deviceWeights };

  const expectedFor = (x: number) => {
    const ids = doRule(map, 0, x, 4, deviceWeights);
    return [...ids, ...new Array<number>(4 - ids.length).fill(VACANT)];
  };

  describe.each([
    ["SIMD", () => simdMapper(request, compile(map))],
    ["scalar", () => scalarMapper(request, compile(map))],
  ])("using the %s mapper", (_how, mapper) => {
    test.each([0, 1, 7, 8, 9, 2048, 2049, 5000])(
      "maps a range of %i inputs like doRule",
      (count) => {
        const expected = Array.from({ length: count }, (_, i) => expectedFor(100 + i)).flat();
        expect([...(mapper()?.mapRange(100, count) ?? [])]).toEqual(expected);
      },
    );

    test("maps any 32-bit x, signed or not, in the order given", () => {
      const xs = [0xffff_ffff, -1, 0x8000_0000, 5, 0, 5];
      expect([...(mapper()?.mapMany(xs) ?? [])]).toEqual(xs.flatMap(expectedFor));
    });

    test("is repeatable", () => {
      const same = mapper();
      expect(same?.mapRange(0, 100)).toEqual(same?.mapRange(0, 100));
    });
  });

  test("returns only VACANT for an unknown rule", () => {
    const results = bulkMapper({ ...request, ruleId: 7 }).mapRange(0, 2);
    expect([...results]).toEqual(new Array(8).fill(VACANT));
  });

  test.each([0, -1, 1025])("uses the scalar mapper for a maxResults of %i", (maxResults) => {
    expect(simdMapper({ ...request, maxResults }, compile(map))).toBeUndefined();
    const { length } = bulkMapper({ ...request, maxResults }).mapRange(0, 2);
    expect(length).toBe(2 * Math.max(maxResults, 0));
  });

  test("uses the scalar mapper for a rule with local retries", () => {
    const steps = [step("setChooseLocalTries", 2), ...(map.rules[0]?.steps ?? [])];
    const retrying = { ...request, map: { ...map, rules: [ruleOf(steps)] } };
    expect(simdMapper(retrying, compile(retrying.map))).toBeUndefined();
    const mapped = [...bulkMapper(retrying).mapRange(0, 50)].filter((id) => id !== VACANT);
    const expected = Array.from({ length: 50 }, (_, x) =>
      doRule(retrying.map, 0, x, 4, deviceWeights),
    );
    expect(mapped).toEqual(expected.flat());
  });

  describe("in an engine without SIMD", () => {
    afterEach(() => {
      vi.unstubAllGlobals();
      vi.resetModules();
    });

    test("falls back to the scalar mapper", async () => {
      vi.stubGlobal("WebAssembly", { validate: () => false });
      vi.resetModules();
      const simdModule = await import("../../../crush/simd/simd.ts");
      expect(simdModule.simdMapper(request, compile(map))).toBeUndefined();
      expect([...simdModule.bulkMapper(request).mapRange(0, 3)]).toEqual(
        [0, 1, 2].flatMap(expectedFor),
      );
    });
  });
});

const UNTOUCHED = 123456789;
const XS = Int32Array.from({ length: 1000 }, (_, x) => x);

function kernelOf(weights: readonly number[]) {
  const map = flatMap(weights);
  const compiled = compile(map);
  const fallbackCalls: number[][] = [];
  const { hierarchy } = compiled;
  const choose = hierarchy.choose.bind(hierarchy);
  hierarchy.choose = (...args) => {
    fallbackCalls.push(args);
    return choose(...args);
  };
  const maxResults = 2;
  const task = {
    compiled,
    maxDevices: map.maxDevices,
    deviceWeights: new Uint32Array(weights.length).fill(ONE),
    program: assertDefined(
      simdProgram(map, 0, maxResults, () => 1),
      "the program",
    ),
    maxResults,
    maxInputs: 1000,
  };
  return { kernel: assertDefined(loadKernel(task), "SIMD support in this engine"), fallbackCalls };
}

describe("a loaded kernel", () => {
  test("writes only the requested range", () => {
    const { kernel } = kernelOf([ONE, ONE, ONE]);
    const results = new Int32Array(8).fill(UNTOUCHED);
    kernel(Int32Array.of(7, 9), results.subarray(2, 6));
    expect([0, 1, 6, 7].map((i) => results[i])).toEqual(new Array(4).fill(UNTOUCHED));
    for (const id of results.subarray(2, 6)) expect([0, 1, 2]).toContain(id);
  });

  // The top two of 10 uniform draws are adjacent with a probability of about 10 * 2 / 65536.
  test.each([
    ["equal weights", [ONE, ONE, ONE, ONE, ONE, ONE, ONE, ONE, ONE]],
    ["weights that differ", [ONE, 2 * ONE, ONE, 3 * ONE, ONE, ONE, ONE, 5 * ONE, ONE]],
  ])("rarely falls back to JavaScript with %s", (_what, weights) => {
    const { kernel, fallbackCalls } = kernelOf(weights);
    kernel(XS, new Int32Array(2000));
    expect(fallbackCalls.length).toBeLessThan(10);
  });

  // Larger weights give fewer distinct draws.
  test("falls back to JavaScript on near ties", () => {
    const { kernel, fallbackCalls } = kernelOf(
      Array.from({ length: 500 }, (_, i) => 0x7fffffff - i),
    );
    kernel(XS, new Int32Array(2000));
    expect(fallbackCalls.length).toBeGreaterThan(0);
    for (const [bucket, , r, position] of fallbackCalls) {
      expect(bucket).toBe(-1);
      expect(r).toBeGreaterThanOrEqual(0);
      expect([0, 1]).toContain(position);
    }
  });
});
