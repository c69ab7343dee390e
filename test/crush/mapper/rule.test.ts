import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { createPrng, randomU32 } from "../../../cluster/base/prng.ts";
import { makeBucket } from "../../../crush/map/make-bucket.ts";
import { LEGACY_TUNABLES, OPTIMAL_TUNABLES } from "../../../crush/map/tunables.ts";
import {
  type CrushMap,
  NONE,
  OPCODE,
  type RuleStep,
  type Tunables,
} from "../../../crush/map/types.ts";
import { compile } from "../../../crush/mapper/compiled.ts";
import { LN_STEP } from "../../../crush/mapper/ln-table.ts";
import { doRule } from "../../../crush/mapper/rule.ts";
import { flatMap } from "../flat-map.ts";
import { randomMap } from "../random-map.ts";

const ONE = 0x10000;
const HOST = 1;
const ROOT = -1;
const ALL_IN = new Uint32Array(12).fill(ONE);

/** Four hosts of three devices: host -2 has devices 0 to 2, host -3 has 3 to 5, and so on. */
function mapWith(steps: readonly RuleStep[], tunables: Tunables = OPTIMAL_TUNABLES): CrushMap {
  const bucket = (id: number, type: number, items: number[]) =>
    makeBucket({ id, type, alg: "straw2", hash: 0, items, weights: items.map(() => ONE) }, 1);
  const hosts = [-2, -3, -4, -5];
  const devices = (host: number) => [0, 1, 2].map((i) => 3 * (-2 - host) + i);
  return {
    buckets: [bucket(ROOT, 2, hosts), ...hosts.map((id) => bucket(id, HOST, devices(id)))],
    rules: [{ ruleset: 0, type: 1, minSize: 1, maxSize: 10, steps }],
    maxDevices: 12,
    tunables,
    typeNames: new Map(),
    itemNames: new Map(),
    ruleNames: new Map(),
    classNames: new Map(),
    itemClasses: new Map(),
    classBuckets: new Map(),
    chooseArgs: new Map(),
  };
}

function step(op: keyof typeof OPCODE, arg1 = 0, arg2 = 0): RuleStep {
  return { op: OPCODE[op], arg1, arg2 };
}

function run(steps: readonly RuleStep[], resultMax = 3, weights: ArrayLike<number> = ALL_IN) {
  return doRule(mapWith(steps), 0, 5, resultMax, weights);
}

const hostOf = (device: number) => -2 - Math.floor(device / 3);
const take = step("take", ROOT);
const emit = step("emit");

describe("a rule", () => {
  test("that takes and emits returns the taken item", () => {
    expect(run([take, emit])).toEqual([ROOT]);
    expect(run([step("take", 11), emit])).toEqual([11]);
  });

  test.each([12, -6, NONE])("ignores a take of the unknown item %i", (item) => {
    expect(run([step("take", item), emit])).toEqual([]);
    expect(run([take, step("take", item), emit])).toEqual([ROOT]);
  });

  test("emits the working set once, and only on emit", () => {
    expect(run([take, emit, emit])).toEqual([ROOT]);
    expect(run([take])).toEqual([]);
  });

  test("returns at most resultMax items", () => {
    expect(run([take, emit, take, emit, take, emit], 2)).toEqual([ROOT, ROOT]);
    expect(run([take, step("chooseleafFirstn", 4, HOST), emit], 2)).toHaveLength(2);
    expect(run([take, emit], 0)).toEqual([]);
  });

  test("that does not exist returns nothing", () => {
    expect(doRule(mapWith([take, emit]), 1, 5, 3, ALL_IN)).toEqual([]);
  });

  test("skips unknown steps", () => {
    expect(run([take, { op: 99, arg1: 1, arg2: 1 }, step("noop"), emit])).toEqual([ROOT]);
  });

  test("chooses hosts, and one device in each", () => {
    const hosts = run([take, step("chooseFirstn", 3, HOST), emit]);
    expect(new Set(hosts).size).toBe(3);
    const leaves = run([take, step("chooseleafFirstn", 3, HOST), emit]);
    expect(leaves.map(hostOf)).toEqual(hosts);
  });

  test("chooses under each bucket from the previous step", () => {
    const steps = [take, step("chooseFirstn", 2, HOST), step("chooseFirstn", 2, 0), emit];
    const devices = run(steps, 4);
    expect(new Set(devices).size).toBe(4);
    expect(devices.map(hostOf)).toEqual(
      run([take, step("chooseFirstn", 2, HOST), emit]).flatMap((host) => [host, host]),
    );
  });

  test.each([
    [0, 3, 3],
    [-1, 3, 2],
    [-3, 3, 0],
    [2, 3, 2],
  ])("a count of %i with resultMax %i chooses %i", (count, resultMax, expected) => {
    expect(run([take, step("chooseFirstn", count, HOST), emit], resultMax)).toHaveLength(expected);
  });

  test("drops devices from the input of a choose step", () => {
    const steps = [take, step("chooseFirstn", 2, 0), step("chooseFirstn", 1, 0), emit];
    expect(run(steps)).toEqual([]);
  });

  test("indep leaves a hole for a host that is out, whereas firstn closes the gap", () => {
    const indep = [take, step("chooseleafIndep", 4, HOST), emit];
    const allIn = run(indep, 4);
    const out = allIn[1] as number;
    const weights = ALL_IN.map((weight, device) => (hostOf(device) === hostOf(out) ? 0 : weight));
    expect(run(indep, 4, weights)).toEqual(allIn.map((device) => (device === out ? NONE : device)));
    const firstn = run([take, step("chooseleafFirstn", 4, HOST), emit], 4, weights);
    expect(firstn).toHaveLength(3);
    expect(firstn).not.toContain(NONE);
  });
});

describe("settings", () => {
  const leaves = step("chooseleafFirstn", 4, HOST);
  const someOut = ALL_IN.map((weight, device) => (device % 3 === 0 ? 0 : weight));

  function differs(setting: RuleStep, tunables: Tunables, choose = leaves): boolean {
    const plain = mapWith([take, choose, emit], tunables);
    const set = mapWith([setting, take, choose, emit], tunables);
    for (let x = 0; x < 300; x++) {
      const before = doRule(plain, 0, x, 4, someOut).join();
      if (doRule(set, 0, x, 4, someOut).join() !== before) return true;
    }
    return false;
  }

  test.each<[op: keyof typeof OPCODE, effective: number, without: number, tunables: Tunables]>([
    ["setChooseTries", 1, 0, OPTIMAL_TUNABLES],
    ["setChooseleafTries", 5, 0, OPTIMAL_TUNABLES],
    ["setChooseLocalFallbackTries", 0, -1, LEGACY_TUNABLES],
    ["setChooseleafVaryR", 0, -1, OPTIMAL_TUNABLES],
    ["setChooseleafStable", 0, -1, OPTIMAL_TUNABLES],
  ])("%s %i changes mappings, %i does not", (op, effective, without, tunables) => {
    expect(differs(step(op, effective), tunables)).toBe(true);
    expect(differs(step(op, without), tunables)).toBe(false);
  });

  test("local tries affect the choice of devices", () => {
    const devices = step("chooseFirstn", 4, 0);
    expect(differs(step("setChooseLocalTries", 2), OPTIMAL_TUNABLES, devices)).toBe(true);
    expect(differs(step("setChooseLocalTries", -1), OPTIMAL_TUNABLES, devices)).toBe(false);
  });

  test("set_choose_tries counts tries, the tunable counts retries", () => {
    const tunables = { ...OPTIMAL_TUNABLES, chooseTotalTries: 2 };
    expect(differs(step("setChooseTries", 3), tunables)).toBe(false);
    expect(differs(step("setChooseTries", 2), tunables)).toBe(true);
  });

  test("without descend_once a leaf gets as many tries as its host", () => {
    const patient = { ...OPTIMAL_TUNABLES, chooseleafDescendOnce: 0 };
    expect(differs(step("setChooseleafTries", 51), patient)).toBe(false);
    expect(differs(step("setChooseleafTries", 1), patient)).toBe(true);
    expect(differs(step("setChooseleafTries", 1), OPTIMAL_TUNABLES)).toBe(false);
  });

  test("do not carry over to the next run", () => {
    const map = mapWith([take, leaves, emit, step("setChooseTries", 1)]);
    const first = doRule(map, 0, 9, 4, someOut);
    expect(doRule(map, 0, 9, 4, someOut)).toEqual(first);
  });
});

const UNTOUCHED = 123456789;

const allIn = (map: CrushMap) => new Uint32Array(map.maxDevices).fill(ONE);

describe("the compiled map", () => {
  test("matches doRule on random maps", () => {
    fc.assert(
      fc.property(fc.integer({ min: 0 }), (seed) => {
        const { map, chooseArgs, deviceWeights } = randomMap(seed);
        const compiled = compile(map, chooseArgs);
        const prng = createPrng(seed);
        for (let i = 0; i < 24; i++) {
          const rule = i % map.rules.length;
          const x = randomU32(prng);
          const count = 1 + (i % 6);
          const plain = doRule(map, rule, x, count, deviceWeights, chooseArgs);
          expect(compiled.doRule(rule, x, count, deviceWeights), `rule ${rule} x ${x}`).toEqual(
            plain,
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
    ["equal weights above it", 71, () => 900 * ONE],
    ["nearly equal weights", 2001, (i: number) => 30 * ONE + (i % 3)],
    ["weights that differ", 2001, (i: number) => (1 + (i % 7)) * ONE],
    ["some weights of 0", 2001, (i: number) => (i % 3) * ONE],
  ])("matches doRule with %s on %i items", (_what, count, weightOf) => {
    const map = flatMap(Array.from({ length: count }, (_, i) => weightOf(i)));
    const compiled = compile(map);
    for (let x = 0; x < 100_000 / count; x++) {
      const plain = doRule(map, 0, x, 3, allIn(map));
      expect(compiled.doRule(0, x, 3, allIn(map))).toEqual(plain);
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
    const steps = [{ op: OPCODE.take, arg1: -2, arg2: 0 }, ...(map.rules[0]?.steps.slice(1) ?? [])];
    const compiled = compile({ ...map, rules: [{ ...map.rules[0], steps } as never] });
    expect(compiled.doRule(0, 1, 3, allIn(map))).toEqual([]);
    expect(compiled.doRule(1, 1, 3, allIn(map))).toEqual([]);
  });
});
