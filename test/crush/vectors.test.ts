/**
 * Golden mappings recorded from Ceph 16.2.15's crushtool. The compiled mapper is checked against
 * all of them, and the slower reference mapper against a rotating sample.
 */
import { readdirSync, readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { compileText } from "../../crush/format/text.ts";
import { type CrushMap, chooseArgsFor } from "../../crush/map/types.ts";
import { compile } from "../../crush/mapper/compiled.ts";
import { doRule } from "./mapper/reference.ts";

interface Case {
  readonly rule: number;
  readonly numrep: number;
  readonly weights: readonly (readonly [device: number, weight: number])[];
  readonly minX: number;
  readonly mappings: readonly (readonly number[])[];
}

interface Vectors {
  readonly mapText: string;
  readonly cases: readonly Case[];
}

const FOLDER = new URL("../golden/crush/", import.meta.url);
const SAMPLE_EVERY = 4;

function deviceWeights(map: CrushMap, weights: Case["weights"]): Uint32Array {
  const result = new Uint32Array(map.maxDevices);
  for (const bucket of map.buckets) {
    for (const item of bucket?.items ?? []) if (item >= 0) result[item] = 0x10000;
  }
  for (const [device, weight] of weights) {
    if (device >= map.maxDevices) continue;
    const fixed = Math.trunc(Math.fround(weight) * 0x10000);
    result[device] = Math.min(Math.max(fixed, 0), 0x10000);
  }
  return result;
}

/** Describes each mapping that differs from the recorded one. */
function differences({ cases, mapText }: Vectors): string[] {
  const map = compileText(mapText);
  const args = chooseArgsFor(map, 0);
  const compiled = compile(map, args);
  const found: string[] = [];
  for (const [index, { rule, numrep, weights, minX, mappings }] of cases.entries()) {
    const devices = deviceWeights(map, weights);
    for (const [i, row] of mappings.entries()) {
      const x = minX + i;
      const expected = row.join();
      const compiledResult = compiled.doRule(rule, x, numrep, devices).join();
      if (compiledResult !== expected)
        found.push(
          `case ${index} x ${x}: compiled mapper returned ${compiledResult}, expected ${expected}`,
        );
      if ((i + index) % SAMPLE_EVERY !== 0) continue;
      const referenceResult = doRule(map, rule, x, numrep, devices, args).join();
      if (referenceResult !== expected)
        found.push(
          `case ${index} x ${x}: reference mapper returned ${referenceResult}, expected ${expected}`,
        );
    }
  }
  return found;
}

const files = readdirSync(FOLDER).filter((name) => /^(map|edge)-/.test(name));

test("the golden maps are present", () => {
  expect(files.length).toBeGreaterThan(60);
});

describe("mappings match crushtool", () => {
  test.each(files)("%s", (file) => {
    const vectors: Vectors = JSON.parse(readFileSync(new URL(file, FOLDER), "utf8"));
    expect(vectors.cases.length).toBeGreaterThan(0);
    expect(differences(vectors)).toEqual([]);
  });
});
