import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  analyzeRule,
  createCluster,
  type Device,
  FULL_WEIGHT,
  requireDevices,
} from "../../../bench/placement/cluster.ts";
import {
  countMissing,
  countMoved,
  countReplicas,
  emptyMapping,
  type Mapper,
  type Mapping,
  mapRange,
} from "../../../bench/placement/mapping.ts";
import { fairShares, optimalMovement } from "../../../bench/placement/shares.ts";
import { compileText } from "../../../crush/format/text.ts";
import { printText } from "../../../crush/format/text-printer.ts";
import { CrushError } from "../../../crush/map/error.ts";
import { NONE } from "../../../crush/map/types.ts";
import { findProblem } from "../../../crush/map/validate.ts";
import { generateCluster, generateMap } from "./topology-fixture.ts";

const MAP = compileText(`
tunable chooseleaf_stable 1
device 0 osd.0 class ssd
device 1 osd.1 class hdd
device 2 osd.2 class ssd
device 3 osd.3 class hdd
type 0 osd
type 1 host
type 2 root
host one {
  id -2
  alg straw2
  hash 0
  item osd.0 weight 1.000
  item osd.1 weight 2.000
}
host two {
  id -3
  alg straw2
  hash 0
  item osd.2 weight 1.000
}
root all {
  id -1
  alg straw2
  hash 0
  item one weight 3.000
  item two weight 1.000
  item osd.3 weight 1.000
}
${rule(0, "hosts", "step take all", "step chooseleaf firstn 0 type host")}
${rule(1, "osds", "step take all", "step choose indep 0 type osd")}
${rule(2, "ssds", "step take all class ssd", "step chooseleaf firstn 0 type host")}
${rule(3, "levels", "step take all", "step choose firstn 2 type host", "step choose firstn 1 type osd")}
${rule(4, "both", "step take one", "step choose firstn 1 type osd", "step emit", "step take two", "step choose firstn 1 type osd")}
${rule(5, "fixed", "step take all")}
${rule(6, "device", "step take osd.3", "step choose firstn 0 type osd")}
`);

function rule(id: number, name: string, ...steps: string[]): string {
  const head = ["type replicated", "min_size 1", "max_size 10"];
  return [`rule ${name} {`, `id ${id}`, ...head, ...steps, "step emit", "}"].join("\n");
}

describe("analyzeRule", () => {
  test.each([
    ["chooses hosts and leaves", 0, { root: -1, domainType: 1, isPositional: false }],
    ["chooses devices by position", 1, { root: -1, domainType: 0, isPositional: true }],
    ["chooses hosts, then devices", 3, { root: -1, domainType: 1, isPositional: false }],
  ])("supports a rule that %s", (_, ruleId, shape) => {
    expect(analyzeRule(MAP, ruleId)).toEqual(shape);
  });

  test.each([
    ["takes twice", 4, 'rule "both" cannot be measured'],
    ["chooses nothing", 5, 'rule "fixed" cannot be measured'],
    ["takes a device", 6, 'rule "device" cannot be measured'],
    ["does not exist", 9, "no rule 9"],
  ])("rejects a rule that %s", (_, ruleId, message) => {
    expect(() => analyzeRule(MAP, ruleId)).toThrow(CrushError);
    expect(() => analyzeRule(MAP, ruleId)).toThrow(message);
  });
});

describe("the devices of a cluster", () => {
  function devices(ruleId: number, weights?: number[]) {
    const deviceWeights = weights && Uint32Array.from(weights, (weight) => weight * FULL_WEIGHT);
    return createCluster(MAP, { ruleId, replicas: 2 }, deviceWeights).devices.map(
      ({ id, weight, domain }) => ({ id, weight: weight / FULL_WEIGHT, domain }),
    );
  }

  test("include only devices inside a failure domain", () => {
    expect(devices(0)).toEqual([
      { id: 0, weight: 1, domain: -2 },
      { id: 1, weight: 2, domain: -2 },
      { id: 2, weight: 1, domain: -3 },
    ]);
  });

  test("are their own failure domains if the rule chooses devices", () => {
    expect(devices(1).map(({ domain }) => domain)).toEqual([0, 1, 2, 3]);
  });

  test("are limited to the rule's device class", () => {
    expect(devices(2).map(({ id }) => id)).toEqual([0, 2]);
  });

  test("must include one with nonzero weight", () => {
    const shape = { ruleId: 0, replicas: 2 };
    expect(() => requireDevices(createCluster(MAP, shape))).not.toThrow();
    const out = createCluster(MAP, shape, new Uint32Array(4));
    expect(() => requireDevices(out)).toThrow('rule "hosts" reaches no device');
  });

  test("have their weight scaled by the reweight", () => {
    expect(devices(0, [0, 0.5, 1, 1]).map(({ weight }) => weight)).toEqual([0, 1, 1]);
  });
});

const SMALL = { hosts: 3, osds: 4 };

describe("a generated map", () => {
  test("is valid and round-trips through text", () => {
    const map = generateMap(SMALL);
    expect(findProblem(map)).toBeUndefined();
    expect(printText(compileText(printText(map)))).toBe(printText(map));
  });

  test.each([
    ["osd", 24],
    ["host", 6],
    ["rack", 2],
  ] as const)("with failure domain %s has %d domains", (domain, count) => {
    const { devices } = generateCluster({ ...SMALL, domain });
    expect(devices.map(({ id }) => id)).toEqual([...Array(24).keys()]);
    expect(new Set(devices.map((device) => device.domain)).size).toBe(count);
  });

  test("derives uneven weights from the seed", () => {
    const text = (seed: number): string =>
      printText(generateMap({ ...SMALL, weights: "uneven", seed }));
    expect(text(5)).toBe(text(5));
    expect(text(5)).not.toBe(text(6));
    expect(text(5)).not.toBe(printText(generateMap(SMALL)));
  });
});

/** "a1" is a device of weight 1 in failure domain a. */
function devices(...specs: string[]): Device[] {
  return specs.map((word, id) => ({
    id,
    weight: Number(word.slice(1)),
    domain: -word.charCodeAt(0),
  }));
}

describe("fair shares", () => {
  test.each<[words: string[], replicas: number, shares: number[]]>([
    [["a1", "b1", "c1", "d1"], 2, [1 / 2, 1 / 2, 1 / 2, 1 / 2]],
    [["a1", "b1", "c2"], 1, [1 / 4, 1 / 4, 1 / 2]],
    [["a1", "b1", "c2"], 2, [1 / 2, 1 / 2, 1]],
    [["a1", "b1", "c8"], 2, [1 / 2, 1 / 2, 1]],
    [["a2", "b1", "c8", "d1"], 3, [1, 1 / 2, 1, 1 / 2]],
    [["a1", "a3", "b1", "b1"], 2, [1 / 4, 3 / 4, 1 / 2, 1 / 2]],
    [["a1", "a1", "b1", "c1"], 1, [1 / 4, 1 / 4, 1 / 4, 1 / 4]],
    [["a1", "b1"], 3, [1, 1]],
    [["a0", "b1", "c1"], 1, [0, 1 / 2, 1 / 2]],
    [["a0", "b0"], 2, [0, 0]],
    [[], 3, []],
  ])("of %j with %d replicas are %j", (specs, replicas, shares) => {
    const found = [...fairShares(devices(...specs), replicas).values()];
    expect(found).toHaveLength(shares.length);
    for (const [id, share] of shares.entries()) expect(found[id]).toBeCloseTo(share, 12);
  });

  test("sum to the placeable replicas, with at most one per failure domain", async () => {
    const device = fc.record({ weight: fc.nat(9), domain: fc.integer({ min: -6, max: -1 }) });
    await fc.assert(
      fc.property(
        fc.array(device, { maxLength: 20 }),
        fc.integer({ min: 1, max: 5 }),
        (list, replicas) => {
          const all = list.map((each, id) => ({ ...each, id }));
          const shares = fairShares(all, replicas);
          const sharesByDomain = new Map<number, number>();
          for (const { id, domain, weight } of all) {
            if (weight > 0)
              sharesByDomain.set(domain, (sharesByDomain.get(domain) ?? 0) + (shares.get(id) ?? 0));
          }
          const total = [...sharesByDomain.values()].reduce((sum, share) => sum + share, 0);
          expect(total).toBeCloseTo(Math.min(replicas, sharesByDomain.size), 9);
          for (const share of sharesByDomain.values()) expect(share).toBeLessThanOrEqual(1 + 1e-9);
        },
      ),
    );
  });
});

describe("optimal movement", () => {
  const ten = devices(..."abcdefghij".split("").map((domain) => `${domain}1`));
  const shares = fairShares(ten, 3);

  test.each<[change: string, after: Device[], expected: number]>([
    ["nothing changes", ten, 0],
    ["one of ten devices is removed", ten.slice(1), 1 / 10],
    ["one of ten is out", ten.map((d) => (d.id === 0 ? { ...d, weight: 0 } : d)), 1 / 10],
    ["an eleventh is added", [...ten, { id: 10, weight: 1, domain: -1 }], 1 / 11],
    [
      "one weight is halved",
      ten.map((d) => (d.id === 0 ? { ...d, weight: 0.5 } : d)),
      1 / 10 - 0.5 / 9.5,
    ],
    ["all weights double", ten.map((d) => ({ ...d, weight: 2 })), 0],
  ])("when %s", (_, after, expected) => {
    expect(optimalMovement(shares, fairShares(after, 3))).toBeCloseTo(expected, 12);
  });

  test("is zero if the remaining domains already hold every PG", () => {
    const three = devices("a1", "b1", "c1");
    expect(optimalMovement(fairShares(three, 3), fairShares(three.slice(1), 3))).toBe(0);
  });

  test("is zero for an empty cluster", () => {
    expect(optimalMovement(new Map(), shares)).toBe(0);
  });
});

function mapping(replicas: number, ...devices: number[]): Mapping {
  return { replicas, devices: Int32Array.from(devices) };
}

test("unplaced replicas are NONE", () => {
  const mapper: Mapper = {
    mapInto(x, result, at) {
      if (x === 0) return 0;
      result[at] = x;
      return 1;
    },
  };
  const found = emptyMapping(4, 2);
  mapRange(mapper, Uint32Array.of(5, 0, 5, 8), found, 0, 3);
  expect([...found.devices]).toEqual([5, NONE, NONE, NONE, 5, NONE, NONE, NONE]);
  expect(countReplicas(found)).toEqual(new Map([[5, 2]]));
  expect(countMissing(found)).toBe(6);
});

describe("moved replicas", () => {
  const _ = NONE;

  test.each<[what: string, before: number[], after: number[], moved: number, shards: number]>([
    ["none", [1, 2, 3], [1, 2, 3], 0, 0],
    ["one", [1, 2, 3], [1, 9, 3], 1, 1],
    ["reordered", [1, 2, 3], [3, 1, 2], 0, 3],
    ["one replaced, the rest shifted", [1, 2, 3], [2, 3, 9], 1, 3],
    ["all", [1, 2, 3], [7, 8, 9], 3, 3],
    ["a hole is filled", [1, _, 3], [1, 2, 3], 1, 1],
    ["a replica is lost", [1, 2, 3], [1, _, 3], 0, 0],
  ])("%s", (_what, before, after, moved, shards) => {
    const [left, right] = [mapping(3, ...before), mapping(3, ...after)];
    expect(countMoved(left, right, { isPositional: false })).toBe(moved);
    expect(countMoved(left, right, { isPositional: true })).toBe(shards);
  });

  test("are counted per PG", () => {
    const moved = countMoved(mapping(2, 1, 2, 3, 4), mapping(2, 3, 4, 1, 4), {
      isPositional: false,
    });
    expect(moved).toBe(3);
  });
});
