import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { addTargets } from "../../../cluster/balancer/targets.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { analyzeRule } from "../../../cluster/map/rule-constraints.ts";
import { compileText } from "../../../crush/format/text.ts";
import { crushText, hostOf, osdCountOf, RULES, type Tree } from "../map/placement-fixture.ts";
import { buildDistribution, mappingAt, pgs } from "./fixture.ts";

/** One OSD in each of four hosts. */
const TREE = { racks: 1, hosts: 4, osds: 1 };

describe("deviations", () => {
  const raw = pgs([0, 1], [0, 2], [0, 3], [0, 1]);

  test("are slot counts minus targets", () => {
    expect([...buildDistribution({ tree: TREE, raw }).deviations]).toEqual([2, 0, -1, -1]);
  });

  test("consider only eligible OSDs", () => {
    const distribution = buildDistribution({ tree: TREE, raw, excluded: [0] });
    expect(distribution.osds).toEqual([1, 2, 3]);
    expect([...distribution.deviations]).toEqual(
      [0, 2 - 4 / 3, 1 - 4 / 3, 1 - 4 / 3].map((x) => expect.closeTo(x)),
    );
  });

  test("count PGs that cannot move", () => {
    const distribution = buildDistribution({ tree: TREE, raw, pinned: [0, 1, 2, 3] });
    expect([...distribution.deviations]).toEqual([2, 0, -1, -1]);
    expect(distribution.slotsOn(0)).toEqual([]);
  });

  test("bias fractional targets against the surplus from other pools", () => {
    const distribution = buildDistribution({
      tree: TREE,
      raw: raw.slice(0, 3),
      surpluses: [0, 0.3, -0.3, 9],
    });
    // Targets of 1.5 are biased to 1.2, 1.8 and nearly 1; counts are 3, 1, 1, 1.
    expect([...distribution.deviations]).toEqual(
      [1.5, -0.2, -0.8, -0.01].map((x) => expect.closeTo(x)),
    );
    expect([0, 1, 2, 3].map((osd) => distribution.surplusOf(osd))).toEqual(
      [1.5, -0.5, -0.5, -0.5].map((x) => expect.closeTo(x)),
    );
  });

  test("do not bias integer targets", () => {
    const distribution = buildDistribution({ tree: TREE, raw, surpluses: [0, 0.3, -0.3, 9] });
    expect([...distribution.deviations]).toEqual([2, 0, -1, -1]);
  });
});

describe("applying a chain of replica moves", () => {
  /** All OSDs in racks of their own: 0 | 1 | 2 | 3. */
  const racks = { racks: 4, hosts: 1, osds: 1 };

  test("of two OSDs moves one slot", () => {
    const distribution = buildDistribution({
      tree: racks,
      steps: RULES.rack,
      raw: pgs([0, 1], [0, 2]),
    });
    expect(distribution.applyChain([0, 3])).toBe(true);
    expect([...distribution.deviations]).toEqual([0, 0, 0, 0]);
  });

  test("changes only the PG counts of the first and last OSD", () => {
    const raw = pgs([0, 1, 2], [0, 1, 2], [0, 1, 3]);
    const distribution = buildDistribution({ tree: racks, steps: RULES.rack, raw });
    expect(distribution.canMoveSlot(0, 3)).toBe(true);
    expect(distribution.applyChain([0, 3])).toBe(true);
    expect(distribution.applyChain([1, 2])).toBe(true);
    expect([...distribution.deviations]).toEqual([2, 2, 3, 2].map((count) => count - 9 / 4));
  });

  test("does nothing if one step is impossible", () => {
    const raw = pgs([0, 1], [0, 2]);
    const distribution = buildDistribution({ tree: racks, steps: RULES.rack, raw, pinned: [1] });
    expect(distribution.canMoveSlot(2, 3)).toBe(false);
    // The move from osd.0 to osd.3 succeeds, but osd.2 has no replica that can move to osd.0.
    expect(distribution.applyChain([2, 0, 3])).toBe(false);
    expect([mappingAt(distribution.table, 0), mappingAt(distribution.table, 1)]).toEqual(raw);
    expect([...distribution.deviations]).toEqual([1, 0, 0, -1]);
  });

  test("picks the slot with the lowest move cost", () => {
    const raw = pgs([0, 1], [0, 2], [3, 1]);
    const upmapped = pgs([0, 1], [0, 2], [0, 1]);
    const distribution = buildDistribution({ tree: racks, steps: RULES.rack, raw, upmapped });
    expect(distribution.applyChain([0, 3])).toBe(true);
    expect(mappingAt(distribution.table, 2)).toEqual([3, 1]);
  });
});

describe("upmapped slots", () => {
  const raw = pgs([0, 1], [0, 1], [0, 2]);
  const upmapped = pgs([2, 1], [0, 3], [1, 2]);

  test("are found from both their current and their raw OSD", () => {
    const distribution = buildDistribution({ tree: TREE, raw, upmapped });
    expect([0, 1, 2, 3].map((osd) => distribution.upmapRemovalTargets(osd))).toEqual([
      [],
      [0],
      [0],
      [1],
    ]);
    expect([0, 1, 2, 3].map((osd) => distribution.upmapRemovalSources(osd))).toEqual([
      [2, 1],
      [3],
      [],
      [],
    ]);
  });

  test("do not return to an ineligible OSD", () => {
    const distribution = buildDistribution({ tree: TREE, raw, upmapped, excluded: [0] });
    expect(distribution.upmapRemovalTargets(2)).toEqual([]);
    expect(distribution.upmapRemovalSources(0)).toEqual([]);
  });
});

interface Case {
  readonly tree: Tree;
  readonly steps: readonly string[];
  readonly size: number;
  readonly pgCount: number;
  readonly positions?: number;
}

function targetsOf({ tree, steps, size, pgCount, positions = size * pgCount }: Case): number[] {
  const map = compileText(crushText(tree, steps));
  const reweights = new Array(osdCountOf(tree)).fill(1);
  const constraints = assertDefined(analyzeRule(map, 0, { size, reweights }), "the constraints");
  const targets = new Float64Array(osdCountOf(tree));
  addTargets(targets, assertDefined(constraints.blocks[0], "the block"), { pgCount, positions });
  return [...targets];
}

describe("targets", () => {
  const tree = { racks: 1, hosts: 4, osds: 1 };
  const withHostWeights = (...weights: number[]) => ({
    ...tree,
    weightOf: (o: number) => weights[o] ?? 0,
  });

  test.each([
    // Columns: weights of four single-OSD hosts, size, targets for 12 PGs.
    [[1, 1, 1, 1], 2, [6, 6, 6, 6]],
    [[3, 1, 1, 1], 2, [12, 4, 4, 4]],
    [[9, 1, 1, 1], 2, [12, 4, 4, 4]],
    [[9, 4, 1, 1], 3, [12, 12, 6, 6]],
    [[9, 1, 1, 0], 3, [12, 12, 12, 0]],
    [[2, 1, 1, 0], 2, [12, 6, 6, 0]],
    [[9, 1, 0, 0], 3, [12, 12, 0, 0]],
  ])("for host weights %j and %d replicas are %j", (weights, size, targets) => {
    const given = { tree: withHostWeights(...weights), steps: RULES.host, size, pgCount: 12 };
    expect(targetsOf(given)).toEqual(targets);
  });

  test("of a rack are capped by the rule and by its number of hosts", () => {
    const racks = { racks: 3, hosts: 2, osds: 1 };
    const weightOf = (osd: number): number => [8, 8, 1, 1, 9, 0][osd] ?? 0;
    const given = { tree: { ...racks, weightOf }, steps: RULES.twoByTwo, size: 4, pgCount: 10 };
    expect(targetsOf(given)).toEqual([10, 10, 5, 5, 10, 0]);
  });

  test("are proportional to weight, up to each host's capacity", async () => {
    const weights = fc.array(fc.integer({ min: 0, max: 9 }), { minLength: 8, maxLength: 8 });
    await fc.assert(
      fc.property(weights, fc.integer({ min: 1, max: 4 }), (given, size) => {
        fc.pre(given.some((weight) => weight > 0));
        const cluster = { racks: 1, hosts: 4, osds: 2, weightOf: (osd: number) => given[osd] ?? 0 };
        const targets = targetsOf({ tree: cluster, steps: RULES.host, size, pgCount: 100 });
        const hosts = [0, 0, 0, 0];
        for (const [osd, target] of targets.entries()) {
          hosts[hostOf(cluster, osd)] = (hosts[hostOf(cluster, osd)] ?? 0) + target;
        }
        const total = given.reduce((sum, weight) => sum + weight, 0);
        const used = new Set([...given.keys()].filter((osd) => given[osd]).map((osd) => osd >> 1));
        expect(Math.max(...hosts)).toBeLessThanOrEqual(100 + 1e-9);
        expect(hosts.reduce((sum, host) => sum + host)).toBeCloseTo(
          100 * Math.min(size, used.size),
        );
        if (hosts.every((host) => host < 99.999)) {
          for (const [osd, target] of targets.entries()) {
            expect(target).toBeCloseTo((100 * size * (given[osd] ?? 0)) / total);
          }
        }
      }),
    );
  });
});
