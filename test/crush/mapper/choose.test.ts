import { describe, expect, test } from "vitest";
import { NONE } from "../../../crush/map/types.ts";
import {
  chooseFirstn,
  chooseIndep,
  type Hierarchy,
  type Level,
  NO_ITEM,
  type Search,
} from "../../../crush/mapper/choose.ts";

const FULL_WEIGHT = 0x10000;
const HOST = 1;
const ROOT = -1;
const UNUSED = -77;

interface Script {
  /** Each bucket's choice for r = 0, 1, 2, ... The last repeats for larger r. */
  readonly choices: Readonly<Record<number, readonly number[]>>;
  readonly sizes?: Readonly<Record<number, number>>;
  readonly uniform?: boolean;
}

/** Returns a scripted Hierarchy and a log of its calls as `bucket:r@position`. */
function scriptedHierarchy({ choices, sizes = {}, uniform = false }: Script) {
  const calls: string[] = [];
  const give = (bucket: number, r: number): number =>
    choices[bucket]?.[r] ?? choices[bucket]?.at(-1) ?? NONE;
  const hierarchy: Hierarchy = {
    typeOf: (item) => (item >= 0 ? (item < 100 ? 0 : NO_ITEM) : item === ROOT ? 2 : HOST),
    sizeOf: (bucket) => sizes[bucket] ?? 4,
    isUniform: () => uniform,
    choose: (bucket, _x, r, position) => {
      calls.push(`${bucket}:${r}@${position}`);
      return give(bucket, r);
    },
    permute: (bucket, _x, r) => {
      calls.push(`${bucket}:permuted ${r}`);
      return give(bucket, r);
    },
  };
  return { hierarchy, calls };
}

function createSearch(hierarchy: Hierarchy, changes: Partial<Search> = {}): Search {
  return {
    hierarchy,
    x: 1,
    deviceWeights: new Array<number>(100).fill(FULL_WEIGHT),
    localTries: 0,
    fallbackTries: 0,
    varyR: 1,
    stable: true,
    ...changes,
  };
}

function createLevel(changes: Partial<Level>): Level {
  const out = new Int32Array(6).fill(UNUSED);
  const blank = { type: 0, tries: 1, start: 0, from: 0, end: 6, replicas: 3, leaf: undefined };
  return { ...blank, out, ...changes };
}

const filled = (level: Level) => [...level.out].filter((item) => item !== UNUSED);

describe("firstn", () => {
  test("starts replica n at r = n", () => {
    const { hierarchy, calls } = scriptedHierarchy({ choices: { [ROOT]: [5, 6, 7] } });
    const level = createLevel({});
    expect(chooseFirstn(createSearch(hierarchy), level, ROOT)).toBe(3);
    expect(filled(level)).toEqual([5, 6, 7]);
    expect(calls).toEqual(["-1:0@0", "-1:1@1", "-1:2@2"]);
  });

  test("descends through buckets with the same r", () => {
    const { hierarchy, calls } = scriptedHierarchy({
      choices: { [ROOT]: [-2, -3], [-2]: [5], [-3]: [8, 9] },
    });
    const level = createLevel({ replicas: 2 });
    chooseFirstn(createSearch(hierarchy), level, ROOT);
    expect(filled(level)).toEqual([5, 9]);
    expect(calls).toEqual(["-1:0@0", "-2:0@0", "-1:1@1", "-3:1@1"]);
  });

  test("restarts with the next r after a collision, until tries run out", () => {
    const script = { choices: { [ROOT]: [5, 5, 5, 6] } };
    const level = createLevel({ replicas: 2, tries: 3 });
    expect(chooseFirstn(createSearch(scriptedHierarchy(script).hierarchy), level, ROOT)).toBe(2);
    expect(filled(level)).toEqual([5, 6]);
    const fewer = createLevel({ replicas: 2, tries: 2 });
    expect(chooseFirstn(createSearch(scriptedHierarchy(script).hierarchy), fewer, ROOT)).toBe(1);
    expect(filled(fewer)).toEqual([5]);
  });

  test("leaves no hole for a replica that finds no item", () => {
    const { hierarchy, calls } = scriptedHierarchy({ choices: { [ROOT]: [5, 5, 7] } });
    const level = createLevel({});
    expect(chooseFirstn(createSearch(hierarchy), level, ROOT)).toBe(2);
    expect(filled(level)).toEqual([5, 7]);
    expect(calls.at(-1)).toBe("-1:2@1");
  });

  test.each([
    ["an unknown device ID", 100],
    ["a device where a host is expected", 5],
  ])("skips the replica immediately on %s", (_what, item) => {
    const { hierarchy, calls } = scriptedHierarchy({ choices: { [ROOT]: [item] } });
    const level = createLevel({ type: HOST, replicas: 1, tries: 9 });
    expect(chooseFirstn(createSearch(hierarchy), level, ROOT)).toBe(0);
    expect(calls).toHaveLength(1);
  });

  test("spends a try on an empty bucket", () => {
    const script = { choices: { [ROOT]: [-2, -3], [-3]: [8] }, sizes: { [-2]: 0 } };
    const level = createLevel({ replicas: 1, tries: 2 });
    chooseFirstn(createSearch(scriptedHierarchy(script).hierarchy), level, ROOT);
    expect(filled(level)).toEqual([8]);
  });

  test("retries within the bucket after a collision, using local tries", () => {
    const { hierarchy, calls } = scriptedHierarchy({
      choices: { [ROOT]: [-2], [-2]: [5, 5, 5, 6] },
    });
    const level = createLevel({ replicas: 2, tries: 1 });
    chooseFirstn(createSearch(hierarchy, { localTries: 2 }), level, ROOT);
    expect(filled(level)).toEqual([5, 6]);
    expect(calls.slice(2)).toEqual(["-1:1@1", "-2:1@1", "-2:2@1", "-2:3@1"]);
  });

  test("switches to a permutation once fallback tries exceed half the bucket", () => {
    const { hierarchy, calls } = scriptedHierarchy({
      choices: { [ROOT]: [-2], [-2]: [5, 5, 5, 5, 6] },
    });
    const level = createLevel({ replicas: 2, tries: 1 });
    chooseFirstn(createSearch(hierarchy, { fallbackTries: 1 }), level, ROOT);
    expect(filled(level)).toEqual([5, 6]);
    expect(calls.slice(3)).toEqual(["-2:1@1", "-2:2@1", "-2:permuted 3", "-2:permuted 4"]);
  });

  test("fills from `start`, ignoring earlier entries for collisions", () => {
    const { hierarchy } = scriptedHierarchy({ choices: { [ROOT]: [5, 6] } });
    const level = createLevel({ start: 1, end: 2 });
    level.out[0] = 5;
    expect(chooseFirstn(createSearch(hierarchy), level, ROOT)).toBe(2);
    expect(filled(level)).toEqual([5, 5, 6]);
  });

  test("stops when the output is full", () => {
    const { hierarchy } = scriptedHierarchy({ choices: { [ROOT]: [5, 6, 7] } });
    expect(chooseFirstn(createSearch(hierarchy), createLevel({ end: 2 }), ROOT)).toBe(2);
  });
});

describe("chooseleaf firstn", () => {
  const choices = { [ROOT]: [-2, -2, -3], [-2]: [5, 6, 7, 8], [-3]: [5, 6, 7, 8] };

  // The second host has r = 2, after a collision at r = 1.
  test.each([
    [0, true, "-3:0@1"],
    [1, true, "-3:2@1"],
    [2, true, "-3:1@1"],
    [0, false, "-3:1@1"],
    [1, false, "-3:3@1"],
  ])("varyR %i, stable %s: the second leaf is chosen at %s", (varyR, stable, expected) => {
    const { hierarchy, calls } = scriptedHierarchy({ choices });
    const leaf = createLevel({ tries: 5 });
    const level = createLevel({ type: HOST, replicas: 2, tries: 5, leaf });
    chooseFirstn(createSearch(hierarchy, { varyR, stable }), level, ROOT);
    expect(calls.find((line) => line.startsWith("-3"))).toBe(expected);
    expect(filled(level)).toEqual([-2, -3]);
    expect(filled(leaf)).toHaveLength(2);
  });

  test("a host without a usable leaf counts as a failure", () => {
    const { hierarchy } = scriptedHierarchy({
      choices: { [ROOT]: [-2, -3, -4], [-2]: [5], [-3]: [5], [-4]: [6] },
    });
    const leaf = createLevel({});
    const level = createLevel({ type: HOST, replicas: 2, tries: 2, leaf });
    chooseFirstn(createSearch(hierarchy), level, ROOT);
    expect(filled(level)).toEqual([-2, -4]);
    expect(filled(leaf)).toEqual([5, 6]);
  });

  test("a chosen device is its own leaf", () => {
    const { hierarchy } = scriptedHierarchy({ choices: { [ROOT]: [5, 6, 7] } });
    const leaf = createLevel({});
    chooseFirstn(createSearch(hierarchy), createLevel({ leaf }), ROOT);
    expect(filled(leaf)).toEqual([5, 6, 7]);
  });
});

describe("indep", () => {
  test("gives each position its own r, with a stride of the replica count", () => {
    const { hierarchy, calls } = scriptedHierarchy({ choices: { [ROOT]: [5, 5, 7, 7, 8] } });
    const level = createLevel({ end: 3, tries: 2 });
    expect(chooseIndep(createSearch(hierarchy), level, ROOT, 0)).toBe(3);
    expect(filled(level)).toEqual([5, 8, 7]);
    expect(calls).toEqual(["-1:0@0", "-1:1@0", "-1:2@0", "-1:4@0"]);
  });

  test("leaves NONE where tries run out, without shifting later positions", () => {
    const { hierarchy } = scriptedHierarchy({ choices: { [ROOT]: [5, 5, 7, 5, 5] } });
    const level = createLevel({ end: 3, tries: 2 });
    chooseIndep(createSearch(hierarchy), level, ROOT, 0);
    expect(filled(level)).toEqual([5, NONE, 7]);
  });

  test.each([
    [3, "-1:5@0"],
    [4, "-1:4@0"],
  ])("in a uniform bucket of %i items, the retry for 3 replicas is %s", (size, expected) => {
    const { hierarchy, calls } = scriptedHierarchy({
      choices: { [ROOT]: [5, 5, 7, 8, 8, 8] },
      sizes: { [ROOT]: size },
      uniform: true,
    });
    chooseIndep(createSearch(hierarchy), createLevel({ end: 3, tries: 2 }), ROOT, 0);
    expect(calls.at(-1)).toBe(expected);
  });

  test.each([
    ["an unknown device ID", 100],
    ["a device where a host is expected", 5],
  ])("sets the position and its leaf to NONE immediately on %s", (_what, item) => {
    const { hierarchy, calls } = scriptedHierarchy({ choices: { [ROOT]: [item] } });
    const leaf = createLevel({});
    const level = createLevel({ type: HOST, end: 1, tries: 9, leaf });
    chooseIndep(createSearch(hierarchy), level, ROOT, 0);
    expect([...filled(level), ...filled(leaf)]).toEqual([NONE, NONE]);
    expect(calls).toHaveLength(1);
  });

  test("searches for a leaf with the host's r added to the position", () => {
    const choices = { [ROOT]: [-2, -3], [-2]: [5], [-3]: [8, 7, 6] };
    const { hierarchy, calls } = scriptedHierarchy({ choices });
    const leaf = createLevel({});
    chooseIndep(createSearch(hierarchy), createLevel({ type: HOST, end: 2, leaf }), ROOT, 0);
    expect(calls).toEqual(["-1:0@0", "-2:0@0", "-1:1@0", "-3:2@1"]);
    expect(filled(leaf)).toEqual([5, 6]);
  });

  test("two hosts may yield the same leaf", () => {
    const choices = { [ROOT]: [-2, -3], [-2]: [5], [-3]: [5] };
    const leaf = createLevel({});
    const level = createLevel({ type: HOST, end: 2, leaf });
    chooseIndep(createSearch(scriptedHierarchy({ choices }).hierarchy), level, ROOT, 0);
    expect(filled(leaf)).toEqual([5, 5]);
  });

  test("an out device remains in the leaves after being rejected", () => {
    const { hierarchy } = scriptedHierarchy({ choices: { [ROOT]: [5] } });
    const leaf = createLevel({});
    const level = createLevel({ end: 1, tries: 2, leaf });
    chooseIndep(createSearch(hierarchy, { deviceWeights: [] }), level, ROOT, 0);
    expect(filled(level)).toEqual([NONE]);
    expect(filled(leaf)).toEqual([5]);
  });
});

describe("the reweight test", () => {
  const share = (weights: readonly number[]) => {
    const { hierarchy } = scriptedHierarchy({ choices: { [ROOT]: [0] } });
    let taken = 0;
    for (let x = 0; x < 2000; x++) {
      const search = createSearch(hierarchy, { x, deviceWeights: weights });
      taken += chooseFirstn(search, createLevel({ replicas: 1 }), ROOT);
    }
    return taken / 2000;
  };

  test.each([
    ["rejects a device beyond the weights array", [], 0],
    ["rejects a device with weight 0", [0], 0],
    ["accepts a device with weight 1.0", [FULL_WEIGHT], 1],
    ["accepts a device with a weight above 1.0", [3 * FULL_WEIGHT], 1],
  ])("%s", (_when, weights, expected) => {
    expect(share(weights)).toBe(expected);
  });

  test("rejects a device with weight 0.25 for three quarters of all x", () => {
    expect(share([FULL_WEIGHT / 4])).toBeCloseTo(0.25, 1);
  });
});
