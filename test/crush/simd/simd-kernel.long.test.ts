import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { compile } from "../../../crush/mapper/compiled.ts";
import { loadKernel } from "../../../crush/simd/simd-kernel.ts";
import { simdProgram } from "../../../crush/simd/simd-program.ts";
import { flatMap } from "../flat-map.ts";

const ONE = 0x10000;
const UNTOUCHED = 123456789;

function kernelOf(weights: readonly number[]) {
  const map = flatMap(weights);
  const compiled = compile(map);
  const choices: number[][] = [];
  const { hierarchy } = compiled;
  const choose = hierarchy.choose.bind(hierarchy);
  hierarchy.choose = (...args) => {
    choices.push(args);
    return choose(...args);
  };
  const resultMax = 2;
  const task = {
    compiled,
    maxDevices: map.maxDevices,
    deviceWeights: new Uint32Array(weights.length).fill(ONE),
    program: assertDefined(
      simdProgram(map, 0, resultMax, () => 1),
      "the program",
    ),
    resultMax,
    maxInputs: 1000,
  };
  return { kernel: assertDefined(loadKernel(task), "SIMD in this engine"), choices };
}

describe("the SIMD kernel", () => {
  test("writes only the requested range", () => {
    const { kernel } = kernelOf([ONE, ONE, ONE]);
    const results = new Int32Array(8).fill(UNTOUCHED);
    kernel(Int32Array.of(7, 9), results.subarray(2, 6));
    expect([0, 1, 6, 7].map((i) => results[i])).toEqual([
      UNTOUCHED,
      UNTOUCHED,
      UNTOUCHED,
      UNTOUCHED,
    ]);
    for (const id of results.subarray(2, 6)) expect([0, 1, 2]).toContain(id);
  });

  // The top two of 10 uniform draws are adjacent with a probability of about 10 * 2 / 65536.
  test.each([
    ["equal weights", [ONE, ONE, ONE, ONE, ONE, ONE, ONE, ONE, ONE]],
    ["weights that differ", [ONE, 2 * ONE, ONE, 3 * ONE, ONE, ONE, ONE, 5 * ONE, ONE]],
  ])("rarely falls back to JavaScript with %s", (_what, weights) => {
    const { kernel, choices } = kernelOf(weights);
    kernel(
      Int32Array.from({ length: 1000 }, (_, x) => x),
      new Int32Array(2000),
    );
    expect(choices.length).toBeLessThan(10);
  });

  // Larger weights give fewer distinct draws.
  test("falls back to JavaScript on near ties", () => {
    const { kernel, choices } = kernelOf(Array.from({ length: 500 }, (_, i) => 0x7fffffff - i));
    kernel(
      Int32Array.from({ length: 1000 }, (_, x) => x),
      new Int32Array(2000),
    );
    expect(choices.length).toBeGreaterThan(0);
    for (const [bucket, , r, position] of choices) {
      expect(bucket).toBe(-1);
      expect(r).toBeGreaterThanOrEqual(0);
      expect([0, 1]).toContain(position);
    }
  });
});

test("the generated SIMD kernel is up to date", () => {
  const script = fileURLToPath(new URL("../../../crush/simd/assembly/build.mjs", import.meta.url));
  const { status, stderr } = spawnSync(process.execPath, [script, "--check"], { encoding: "utf8" });
  expect(stderr).toBe("");
  expect(status).toBe(0);
});
