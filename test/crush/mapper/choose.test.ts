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
import { ONE } from "../map-fixtures.ts";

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
  const scriptedChoice = (bucket: number, r: number): number =>
    choices[bucket]?.[r] ?? choices[bucket]?.at(-1) ?? NONE;
  const hierarchy: Hierarchy = {
    typeOf: (item) => (item >= 0 ? (item < 100 ? 0 : NO_ITEM) : item === ROOT ? 2 : HOST),
    sizeOf: (bucket) => sizes[bucket] ?? 4,
    isUniform: () => uniform,
    choose: (bucket, _x, r, position) => {
      calls.push(`${bucket}:${r}@${position}`);
      return scriptedChoice(bucket, r);
    },
    permute: (bucket, _x, r) => {
      calls.push(`${bucket}:permuted ${r}`);
      return scriptedChoice(bucket, r);
    },
  };
  return { hierarchy, calls };
}

interface Options extends Partial<Script> {
  readonly level?: Partial<Level>;
  /** If given, the step is a chooseleaf step. */
  readonly leaf?: Partial<Level>;
  readonly search?: Partial<Search>;
}

function createLevel(changes: Partial<Level>): Level {
  const out = new Int32Array(6).fill(UNUSED);
  return {
    type: 0,
    tries: 1,
    out,
    start: 0,
    from: 0,
    end: 6,
    replicas: 3,
    leaf: undefined,
    ...changes,
  };
}

/** Runs one choose step from ROOT. Returns its result, its output lists and its bucket choices. */
function runStep(
  choose: (search: Search, level: Level) => number,
  choices: Script["choices"],
  options: Options,
) {
  const { hierarchy, calls } = scriptedHierarchy({ ...options, choices });
  const deviceWeights = new Array<number>(100).fill(ONE);
  const settings = { localTries: 0, fallbackTries: 0, varyR: 1, stable: 1 };
  const leaf = options.leaf && createLevel(options.leaf);
  const level = createLevel({ ...options.level, leaf });
  const count = choose({ hierarchy, x: 1, deviceWeights, ...settings, ...options.search }, level);
  const filled = (list?: Level) => [...(list?.out ?? [])].filter((item) => item !== UNUSED);
  return { count, items: filled(level), leaves: filled(leaf), calls };
}

const firstn = (choices: Script["choices"], options: Options = {}) =>
  runStep((search, level) => chooseFirstn(search, level, ROOT), choices, options);
const indep = (choices: Script["choices"], options: Options) =>
  runStep((search, level) => chooseIndep(search, level, ROOT, 0), choices, options);

const INVALID_CHOICES = [
  ["an unknown device ID", 100],
  ["a device where a host is expected", 5],
] as const;

describe("firstn", () => {
  test("starts replica n at r = n", () => {
    const { count, items, calls } = firstn({ [ROOT]: [5, 6, 7] });
    expect([count, items]).toEqual([3, [5, 6, 7]]);
    expect(calls).toEqual(["-1:0@0", "-1:1@1", "-1:2@2"]);
  });

  test("descends through buckets with the same r", () => {
    const choices = { [ROOT]: [-2, -3], [-2]: [5], [-3]: [8, 9] };
    const { items, calls } = firstn(choices, { level: { replicas: 2 } });
    expect(items).toEqual([5, 9]);
    expect(calls).toEqual(["-1:0@0", "-2:0@0", "-1:1@1", "-3:1@1"]);
  });

  test("restarts with the next r after a collision, until tries run out", () => {
    const run = (tries: number) =>
      firstn({ [ROOT]: [5, 5, 5, 6] }, { level: { replicas: 2, tries } });
    expect(run(3)).toMatchObject({ count: 2, items: [5, 6] });
    expect(run(2)).toMatchObject({ count: 1, items: [5] });
  });

  test("leaves no hole for a replica that finds no item", () => {
    const { count, items, calls } = firstn({ [ROOT]: [5, 5, 7] });
    expect([count, items]).toEqual([2, [5, 7]]);
    expect(calls.at(-1)).toBe("-1:2@1");
  });

  test.each(INVALID_CHOICES)("skips the replica immediately on %s", (_what, item) => {
    const level = { type: HOST, replicas: 1, tries: 9 };
    const { count, calls } = firstn({ [ROOT]: [item] }, { level });
    expect(count).toBe(0);
    expect(calls).toHaveLength(1);
  });

  test("spends a try on an empty bucket", () => {
    const options = { sizes: { [-2]: 0 }, level: { replicas: 1, tries: 2 } };
    expect(firstn({ [ROOT]: [-2, -3], [-3]: [8] }, options).items).toEqual([8]);
  });

  test("retries within the bucket after a collision, using local tries", () => {
    const options = { level: { replicas: 2 }, search: { localTries: 2 } };
    const { items, calls } = firstn({ [ROOT]: [-2], [-2]: [5, 5, 5, 6] }, options);
    expect(items).toEqual([5, 6]);
    expect(calls.slice(2)).toEqual(["-1:1@1", "-2:1@1", "-2:2@1", "-2:3@1"]);
  });

  test("switches to a permutation once fallback tries exceed half the bucket", () => {
    const options = { level: { replicas: 2 }, search: { fallbackTries: 1 } };
    const { items, calls } = firstn({ [ROOT]: [-2], [-2]: [5, 5, 5, 5, 6] }, options);
    expect(items).toEqual([5, 6]);
    expect(calls.slice(3)).toEqual(["-2:1@1", "-2:2@1", "-2:permuted 3", "-2:permuted 4"]);
  });

  test("fills from `start`, ignoring earlier entries for collisions", () => {
    const level = { start: 1, end: 2, out: new Int32Array(6).fill(5).fill(UNUSED, 1) };
    expect(firstn({ [ROOT]: [5, 6] }, { level })).toMatchObject({ count: 2, items: [5, 5, 6] });
  });

  test("stops when the output is full", () => {
    expect(firstn({ [ROOT]: [5, 6, 7] }, { level: { end: 2 } }).count).toBe(2);
  });
});

describe("chooseleaf firstn", () => {
  // The second host has r = 2, after a collision at r = 1.
  test.each([
    [0, 1, "-3:0@1"],
    [1, 1, "-3:2@1"],
    [2, 1, "-3:1@1"],
    [0, 0, "-3:1@1"],
    [1, 0, "-3:3@1"],
  ])("varyR %i, stable %i: the second leaf is chosen at %s", (varyR, stable, expected) => {
    const choices = { [ROOT]: [-2, -2, -3], [-2]: [5, 6, 7, 8], [-3]: [5, 6, 7, 8] };
    const level = { type: HOST, replicas: 2, tries: 5 };
    const result = firstn(choices, { level, leaf: { tries: 5 }, search: { varyR, stable } });
    expect(result.calls.find((line) => line.startsWith("-3"))).toBe(expected);
    expect(result.items).toEqual([-2, -3]);
    expect(result.leaves).toHaveLength(2);
  });

  test("a host without a usable leaf counts as a failure", () => {
    const choices = { [ROOT]: [-2, -3, -4], [-2]: [5], [-3]: [5], [-4]: [6] };
    const result = firstn(choices, { level: { type: HOST, replicas: 2, tries: 2 }, leaf: {} });
    expect(result).toMatchObject({ items: [-2, -4], leaves: [5, 6] });
  });

  test("a chosen device is its own leaf", () => {
    expect(firstn({ [ROOT]: [5, 6, 7] }, { leaf: {} }).leaves).toEqual([5, 6, 7]);
  });
});

describe("indep", () => {
  const threePositions = { level: { end: 3, tries: 2 } };
  const twoHosts = { level: { type: HOST, end: 2 }, leaf: {} };

  test("gives each position its own r, with a stride of the replica count", () => {
    const { count, items, calls } = indep({ [ROOT]: [5, 5, 7, 7, 8] }, threePositions);
    expect([count, items]).toEqual([3, [5, 8, 7]]);
    expect(calls).toEqual(["-1:0@0", "-1:1@0", "-1:2@0", "-1:4@0"]);
  });

  test("leaves NONE where tries run out, without shifting later positions", () => {
    expect(indep({ [ROOT]: [5, 5, 7, 5, 5] }, threePositions).items).toEqual([5, NONE, 7]);
  });

  test.each([
    [3, "-1:5@0"],
    [4, "-1:4@0"],
  ])("in a uniform bucket of %i items, the retry for 3 replicas is %s", (size, expected) => {
    const options = { ...threePositions, sizes: { [ROOT]: size }, uniform: true };
    expect(indep({ [ROOT]: [5, 5, 7, 8, 8, 8] }, options).calls.at(-1)).toBe(expected);
  });

  test.each(INVALID_CHOICES)("sets the position and its leaf to NONE at once on %s", (_, item) => {
    const result = indep({ [ROOT]: [item] }, { level: { type: HOST, end: 1, tries: 9 }, leaf: {} });
    expect(result).toMatchObject({ items: [NONE], leaves: [NONE] });
    expect(result.calls).toHaveLength(1);
  });

  test("searches for a leaf with the host's r added to the position", () => {
    const { leaves, calls } = indep({ [ROOT]: [-2, -3], [-2]: [5], [-3]: [8, 7, 6] }, twoHosts);
    expect(calls).toEqual(["-1:0@0", "-2:0@0", "-1:1@0", "-3:2@1"]);
    expect(leaves).toEqual([5, 6]);
  });

  test("two hosts may yield the same leaf", () => {
    expect(indep({ [ROOT]: [-2, -3], [-2]: [5], [-3]: [5] }, twoHosts).leaves).toEqual([5, 5]);
  });

  test("an out device remains in the leaves after being rejected", () => {
    const options = { level: { end: 1, tries: 2 }, leaf: {}, search: { deviceWeights: [] } };
    expect(indep({ [ROOT]: [5] }, options)).toMatchObject({ items: [NONE], leaves: [5] });
  });
});

describe("device reweighting", () => {
  const acceptedShare = (weights: readonly number[]) => {
    let acceptedCount = 0;
    for (let x = 0; x < 2000; x++) {
      const search = { x, deviceWeights: weights };
      acceptedCount += firstn({ [ROOT]: [0] }, { level: { replicas: 1 }, search }).count;
    }
    return acceptedCount / 2000;
  };

  test.each([
    ["rejects a device beyond the weights array", [], 0],
    ["rejects a device with weight 0", [0], 0],
    ["accepts a device with weight 1.0", [ONE], 1],
    ["accepts a device with a weight above 1.0", [3 * ONE], 1],
  ])("%s", (_when, weights, expected) => {
    expect(acceptedShare(weights)).toBe(expected);
  });

  test("rejects a device with weight 0.25 for three quarters of all x", () => {
    expect(acceptedShare([ONE / 4])).toBeCloseTo(0.25, 1);
  });
});
