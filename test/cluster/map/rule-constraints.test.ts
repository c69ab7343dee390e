import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { Placement } from "../../../cluster/map/placement.ts";
import { analyzeRule, groupByItem, satisfiesRule } from "../../../cluster/map/rule-constraints.ts";
import { compileText } from "../../../crush/format/text.ts";
import { linkItem } from "../../../crush/map/builder.ts";
import { NONE } from "../../../crush/map/types.ts";
import { buildPlacementMap, crushText, pool, RULES, type Tree } from "./placement-fixture.ts";

/** OSDs 0 1 | 2 3 are hosts of rack 0, 4 5 | 6 7 of rack 1, 8 9 | 10 11 of rack 2. */
const TREE: Tree = { racks: 3, hosts: 2, osds: 2 };
const REWEIGHTS = new Array(12).fill(1);

function constraintsOf(steps: readonly string[], size: number, tree: Tree = TREE) {
  const map = compileText(crushText(tree, steps));
  return assertDefined(analyzeRule(map, 0, { size, reweights: REWEIGHTS }), "the constraints");
}

describe("analyzeRule", () => {
  test.each([
    // Columns: steps, size, and per block "end: maxItems/maxPositions of each level".
    [RULES.osd, 3, ["3: 3/1"]],
    [RULES.host, 3, ["3: 3/1 1/1"]],
    [["take default", "chooseleaf firstn -1 type host", "emit"], 4, ["3: 3/1 1/1"]],
    [RULES.twoByTwo, 4, ["4: 2/2 2/1 1/1"]],
    [RULES.twoByTwo, 3, ["3: 2/2 2/1 1/1"]],
    [
      ["take default", "choose indep 0 type rack", "choose indep 2 type osd", "emit"],
      4,
      ["4: 4/2 2/1"],
    ],
    [
      ["take rack0", "choose firstn 1 type osd", "emit", ...RULES.host],
      3,
      ["1: 1/1", "3: 3/1 1/1"],
    ],
    [["set_choose_tries 10", ...RULES.osd], 2, ["2: 2/1"]],
  ])("finds the levels of rule %j for size %d", (steps, size, expected) => {
    const { blocks, blockAt } = constraintsOf(steps, size);
    const described = blocks.map(({ end, levels }) => {
      const limits = levels.map(({ maxItems, maxPositions }) => `${maxItems}/${maxPositions}`);
      return `${end}: ${limits.join(" ")}`;
    });
    expect(described).toEqual(expected);
    expect(blockAt.map((block) => blocks.indexOf(block))).toEqual(
      blocks.flatMap(({ start, end }, index) => new Array(end - start).fill(index)),
    );
  });

  test.each([
    ["emits buckets", ["take default", "choose firstn 0 type host", "emit"]],
    ["emits the item it took without choosing", ["take osd.3", "emit"]],
    ["emits twice", ["take default", "choose firstn 1 type osd", "emit", "emit"]],
  ])("returns undefined for a rule that %s", (_, steps) => {
    const map = compileText(crushText(TREE, steps));
    expect(analyzeRule(map, 0, { size: 3, reweights: REWEIGHTS })).toBeUndefined();
  });

  test("finds each device's ancestor at every level", () => {
    const [block] = constraintsOf(RULES.twoByTwo, 4).blocks;
    const devices = [...REWEIGHTS.keys()];
    const groups = block?.levels.map(({ itemOf }) => [...groupByItem(itemOf, devices).values()]);
    const hosts = [0, 2, 4, 6, 8, 10].map((first) => devices.slice(first, first + 2));
    const racks = [0, 4, 8].map((first) => devices.slice(first, first + 4));
    expect(groups).toEqual([racks, hosts, devices.map((device) => [device])]);
  });

  test("includes only devices of the taken root and class", () => {
    const classOf = (osd: number): string => (osd % 2 === 0 ? "ssd" : "hdd");
    const steps = ["take rack1 class ssd", "chooseleaf firstn 0 type host", "emit"];
    const [block] = constraintsOf(steps, 2, { ...TREE, classOf }).blocks;
    expect([...(block?.weights ?? [])].flatMap((weight, osd) => (weight > 0 ? [osd] : []))).toEqual(
      [4, 6],
    );
    expect(block?.levels[0]?.itemOf[5]).toBe(NONE);
  });

  test("weighs by CRUSH weight times reweight", () => {
    const map = compileText(crushText({ ...TREE, weightOf: (osd) => osd }, RULES.host));
    const reweights = [1, 1, 0.5, 0];
    const weights = analyzeRule(map, 0, { size: 2, reweights })?.blocks[0]?.weights;
    expect([...(weights ?? [])].map((weight) => weight / 0x10000)).toEqual([
      0, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0,
    ]);
  });

  test("excludes items that are linked in two places", () => {
    const twice = linkItem(compileText(crushText(TREE, RULES.host)), {
      item: "host0",
      parent: "rack1",
    });
    const [block] = analyzeRule(twice, 0, { size: 2, reweights: REWEIGHTS })?.blocks ?? [];
    expect([...(block?.weights ?? [])].map((weight) => weight > 0)).toEqual(
      REWEIGHTS.map((_, osd) => osd > 1),
    );
    expect(block?.levels[0]?.itemOf[0]).toBe(NONE);
  });
});

describe("satisfiesRule", () => {
  test.each([
    // Columns: steps, OSD list, expected result.
    [RULES.host, [0, 2, 4], true],
    [RULES.host, [0, NONE, 4], true],
    [RULES.host, [0, 1, 4], false],
    [RULES.host, [0, 2, 0], false],
    [RULES.host, [0, 2, 12], false],
    [RULES.rack, [0, 4, 8], true],
    [RULES.rack, [0, 2, 8], false],
    [RULES.twoByTwo, [0, 2, 4, 6], true],
    [RULES.twoByTwo, [0, 2, 4], true],
    [RULES.twoByTwo, [0, 2, 4, 8], false],
    [RULES.twoByTwo, [0, 1, 4, 6], false],
    [RULES.twoByTwo, [0, NONE, 4, 6], true],
    [["take rack0", "choose firstn 1 type osd", "emit", ...RULES.rack], [0, 4, 8], true],
    [["take rack0", "choose firstn 1 type osd", "emit", ...RULES.rack], [4, 0, 8], false],
    [["take rack0", "choose firstn 1 type osd", "emit", ...RULES.rack], [0, 2, 8], true],
    [["take rack0", "choose firstn 1 type osd", "emit", ...RULES.rack], [0, 0, 8], false],
  ])("for rule %j and OSDs %j is %s", (steps, mapping, fits) => {
    expect(satisfiesRule(constraintsOf(steps, mapping.length), mapping)).toBe(fits);
  });

  test("accepts every mapping that CRUSH produces", async () => {
    const rules = fc.constantFrom(...Object.values(RULES));
    await fc.assert(
      fc.property(rules, fc.integer({ min: 1, max: 4 }), (steps, size) => {
        const map = buildPlacementMap(TREE, { steps, pools: [pool({ pgNum: 16, size })] });
        const { osds } = new Placement(map).mapPool(poolId(1), "raw");
        const constraints = constraintsOf(steps, size);
        for (let at = 0; at < osds.length; at += size) {
          expect(satisfiesRule(constraints, [...osds.subarray(at, at + size)])).toBe(true);
        }
      }),
      { numRuns: 30 },
    );
  });
});
