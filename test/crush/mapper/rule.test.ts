import { describe, expect, test } from "vitest";
import { LEGACY_TUNABLES, OPTIMAL_TUNABLES } from "../../../crush/map/tunables.ts";
import {
  type CrushMap,
  NONE,
  type OPCODE,
  type RuleStep,
  type Tunables,
} from "../../../crush/map/types.ts";
import { mapOf, ONE, ruleOf, step, straw2Bucket } from "../map-fixtures.ts";
import { doRule } from "./reference.ts";

const HOST = 1;
const ROOT = -1;
const ALL_IN = new Uint32Array(12).fill(ONE);

/** Four hosts of three devices: host -2 has devices 0 to 2, host -3 has 3 to 5, and so on. */
function mapWith(steps: readonly RuleStep[], tunables: Tunables = OPTIMAL_TUNABLES): CrushMap {
  const hosts = [-2, -3, -4, -5];
  const devices = (host: number) => [0, 1, 2].map((i) => 3 * (-2 - host) + i);
  const buckets = [
    straw2Bucket(ROOT, hosts, 2),
    ...hosts.map((id) => straw2Bucket(id, devices(id), HOST)),
  ];
  return mapOf({ buckets, rules: [ruleOf(steps)], maxDevices: 12, tunables });
}

function run(steps: readonly RuleStep[], maxResults = 3, weights: ArrayLike<number> = ALL_IN) {
  return doRule(mapWith(steps), 0, 5, maxResults, weights);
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

  test("returns at most maxResults items", () => {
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
  ])("a count of %i with maxResults %i chooses %i", (count, maxResults, expected) => {
    expect(run([take, step("chooseFirstn", count, HOST), emit], maxResults)).toHaveLength(expected);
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

describe("set_ steps", () => {
  const leaves = step("chooseleafFirstn", 4, HOST);
  const someOut = ALL_IN.map((weight, device) => (device % 3 === 0 ? 0 : weight));

  function differs(setting: RuleStep, tunables: Tunables, choose = leaves): boolean {
    const reference = mapWith([take, choose, emit], tunables);
    const set = mapWith([setting, take, choose, emit], tunables);
    for (let x = 0; x < 300; x++) {
      const before = doRule(reference, 0, x, 4, someOut).join();
      if (doRule(set, 0, x, 4, someOut).join() !== before) return true;
    }
    return false;
  }

  test.each<[op: keyof typeof OPCODE, effective: number, ignored: number, tunables: Tunables]>([
    ["setChooseTries", 1, 0, OPTIMAL_TUNABLES],
    ["setChooseleafTries", 5, 0, OPTIMAL_TUNABLES],
    ["setChooseLocalFallbackTries", 0, -1, LEGACY_TUNABLES],
    ["setChooseleafVaryR", 0, -1, OPTIMAL_TUNABLES],
    ["setChooseleafStable", 0, -1, OPTIMAL_TUNABLES],
  ])(
    "%s with argument %i changes mappings, but %i is ignored",
    (op, effective, ignored, tunables) => {
      expect(differs(step(op, effective), tunables)).toBe(true);
      expect(differs(step(op, ignored), tunables)).toBe(false);
    },
  );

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
    const tunables = { ...OPTIMAL_TUNABLES, chooseleafDescendOnce: 0 };
    expect(differs(step("setChooseleafTries", 51), tunables)).toBe(false);
    expect(differs(step("setChooseleafTries", 1), tunables)).toBe(true);
    expect(differs(step("setChooseleafTries", 1), OPTIMAL_TUNABLES)).toBe(false);
  });

  test("do not carry over to the next mapping", () => {
    const map = mapWith([take, leaves, emit, step("setChooseTries", 1)]);
    const first = doRule(map, 0, 9, 4, someOut);
    expect(doRule(map, 0, 9, 4, someOut)).toEqual(first);
  });
});
