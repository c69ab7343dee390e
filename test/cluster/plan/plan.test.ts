import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { isOperationError } from "../../../cluster/base/operation-error.ts";
import { adviseLayout } from "../../../cluster/plan/advice.ts";
import { changeHardware } from "../../../cluster/plan/inventory.ts";
import { adaptLayout, formatLayout, type Layout } from "../../../cluster/plan/layout.ts";
import type { StoredData } from "../../../cluster/plan/movement.ts";
import { createPlan, type Plan, type Survey } from "../../../cluster/plan/plan.ts";
import { computeOptimum, generateHosts, growPool } from "./fixture.ts";

const TB = 1e12;
const NEARFULL = 0.85;
const { KELP_LONG } = process.env;
const SEEDS = Array.from({ length: KELP_LONG ? 200 : 20 }, (_, index) => index + 1);

const planNew = (hosts: string) => createPlan(undefined, { add: hosts.split(" "), remove: [] });
const recommend = ({ options }: Plan) =>
  assertDefined(
    options.find((each) => each.isRecommended),
    "a recommendation",
  );
const findOption = ({ options }: Plan, name: string) =>
  assertDefined(
    options.find(({ layout }) => formatLayout(layout) === name),
    name,
  );
const inTb = (bytes = Number.NaN) => Math.round((10 * bytes) / TB) / 10;

/** A cluster whose one pool has this much data, in Kelp's own choice of `coding`. */
function survey(
  hosts: string,
  bytes: number,
  coding = { k: 1, m: 2 },
  given: Partial<StoredData> = {},
): Survey {
  const inventory = changeHardware([], { add: hosts.split(" "), remove: [] });
  const layout = assertDefined(adaptLayout(inventory, coding), "the layout");
  const data = {
    bytes,
    layout,
    isConvertible: true,
    hasMetadata: false,
    isPinned: false,
    ...given,
  };
  return {
    inventory,
    stored: [data],
    monitorCount: Math.min(3, inventory.length),
    nearfullRatio: NEARFULL,
  };
}

/** The pieces that the worst PG has left after the loss of its `count` most important hosts. */
function countSurvivors(pgs: readonly number[][], count: number): number {
  const survivorsOf = (hosts: number[]) =>
    Array.from(Map.groupBy(hosts, (host) => host).values(), ({ length }) => length)
      .sort((left, right) => right - left)
      .slice(count)
      .reduce((sum, each) => sum + each, 0);
  return Math.min(...pgs.map(survivorsOf));
}

test.each(SEEDS)("the controller's mapping of random hosts keeps the promises: seed %i", (seed) => {
  const plan = planNew(generateHosts(seed).join(" "));
  for (const { layout, usableBytes, survival } of plan.options) {
    const { capacity, hosts, settings } = growPool(plan.inventory, layout);
    expect(Math.abs(usableBytes / NEARFULL / capacity - 1)).toBeLessThan(0.05);
    expect(capacity / computeOptimum(plan.inventory, layout)).toBeGreaterThan(0.9);
    expect(countSurvivors(hosts, survival.data.hosts)).toBeGreaterThanOrEqual(layout.k);
    expect(countSurvivors(hosts, survival.writes.hosts)).toBeGreaterThanOrEqual(settings.minSize);
    expect(countSurvivors(hosts, 0) - survival.data.disks).toBeGreaterThanOrEqual(layout.k);
    expect(countSurvivors(hosts, 0) - survival.writes.disks).toBeGreaterThanOrEqual(
      settings.minSize,
    );
  }
  const { data, writes } = recommend(plan).survival;
  const diskCount = plan.inventory.flatMap(({ disks }) => disks).length;
  expect(data.disks).toBeGreaterThanOrEqual(Math.min(2, diskCount - 1));
  expect(writes.hosts).toBeGreaterThanOrEqual(Number(plan.inventory.length >= 3));
});

describe("a new cluster", () => {
  test.each([
    ["8TB", "1 replica"],
    ["3x8TB", "3 replicas"],
    ["4x8TB", "2+2"],
    ["6x8TB", "4+2"],
    ["3x8TB 3x8TB", "2+2"],
    ["8TB 8TB 8TB", "3 replicas"],
    ["2x8TB 2x8TB 2x8TB", "3+3"],
    ["8TB 8TB 8TB 8TB 8TB", "3+2"],
    // Every PG of 2+2 would need the small disk.
    ["8TB 8TB 8TB 1TB", "3 replicas"],
  ])("of %s gets %s", (hosts, name) => {
    expect(formatLayout(recommend(planNew(hosts)).layout)).toBe(name);
  });

  test("shows what three hosts gain by stopping writes at a reboot", () => {
    const { options, volumes } = planNew("2x8TB 2x8TB 2x8TB");
    const rows = options.map(({ layout, usableBytes, rebuildableBytes, survival }) => [
      formatLayout(layout),
      inTb(usableBytes),
      rebuildableBytes && inTb(rebuildableBytes),
      survival.writes.hosts,
    ]);
    expect(rows).toEqual([
      ["3 replicas", 13.6, 6.8, 1],
      ["3+3", 20.4, undefined, 1],
      ["4+2", 27.2, undefined, 0],
    ]);
    expect(inTb(volumes.usableBytes)).toBe(13.6);
  });

  test("claims no more than its replicated metadata survives, or its monitors", () => {
    expect(recommend(planNew("2x8TB 2x8TB 2x8TB")).survival.data.disks).toBe(2);
    const plan = planNew("2x8TB 2x8TB");
    expect([plan.lacksMonitors, findOption(plan, "4 replicas").survival.writes.hosts]).toEqual([
      true,
      0,
    ]);
  });

  test("knows that only the disks of its largest host have a substitute", () => {
    const option = findOption(planNew("3x8TB 2x8TB 2x8TB"), "3+3");
    expect(option).toMatchObject({ hasSpareDisks: false, rebuildableBytes: expect.any(Number) });
  });

  test("gives a host without a name none that another has", () => {
    expect(planNew("8TB host1:8TB").inventory).toHaveLength(2);
  });

  test("names the host that limits it, and a disk to move", () => {
    const { limit, upgrades } = findOption(planNew("4x2TB 2x2TB 2TB,8TB"), "3 replicas");
    expect(limit).toMatchObject({ fullest: ["host2"], emptiest: "host3" });
    expect(inTb(limit?.strandedBytes)).toBe(10);
    expect(upgrades).toMatchObject([
      { from: expect.anything(), toHost: "host2", diskBytes: 2 * TB, gain: expect.closeTo(1.5) },
      { toHost: "host2", diskBytes: 8 * TB, gain: expect.closeTo(2) },
    ]);
    expect(findOption(planNew("2x2TB 4TB 2TB,2TB"), "3 replicas").limit).toBeUndefined();
  });
});

describe("a live cluster", () => {
  const HOSTS = "2x8TB 2x8TB 2x8TB";
  const change = (cluster: Survey, add: string[] = [], remove: string[] = []) =>
    createPlan(cluster, { add, remove });

  test("writes nothing to stay as it is, and all data to convert", () => {
    const plan = change(survey(HOSTS, TB));
    expect(findOption(plan, "3 replicas")).toMatchObject({
      isCurrent: true,
      movement: { writtenBytes: 0 },
    });
    expect(inTb(recommend(plan).movement?.writtenBytes)).toBe(2);
  });

  test("moves only the share of an added host", () => {
    const { movement } = findOption(change(survey(HOSTS, 4 * TB), ["2x8TB"]), "3 replicas");
    expect([inTb(movement?.writtenBytes), movement?.peakUtilization]).toEqual([
      3,
      expect.closeTo(12 / 64),
    ]);
  });

  test("finds that its data does not fit on fewer disks", () => {
    const plan = change(survey(HOSTS, 10 * TB), [], ["disk 1 of host2"]);
    expect(findOption(plan, "3 replicas").movement?.peakUtilization).toBeCloseTo(10 / 8);
  });

  test("has no current layout if its profile loses the disks that it needs", () => {
    const plan = change(survey(HOSTS, TB, { k: 3, m: 3 }), [], ["host3"]);
    expect(plan.options.filter(({ isCurrent }) => isCurrent)).toEqual([]);
    expect(plan.unplaced).toMatchObject([{ k: 3, m: 3 }]);
    expect(recommend(plan).movement?.peakUtilization).toBeLessThan(NEARFULL);
  });

  test("loses the monitor of a removed host", () => {
    const { options } = change(survey(HOSTS, TB), [], ["host3"]);
    expect(options.map(({ survival }) => survival.writes.hosts)).not.toContain(1);
  });

  test("is not advised to convert to a layout that its data does not fit", () => {
    const { options } = change(survey(HOSTS, 24 * TB, { k: 4, m: 2 }));
    expect(options.filter(({ isRecommended }) => isRecommended)).toEqual([]);
  });

  test("survives no more than its weakest pool with data, until that is converted", () => {
    const hosts = "8TB 8TB 8TB 8TB";
    const [main, other] = [survey(hosts, TB), survey(hosts, TB / 2, { k: 2, m: 1 })];
    const plan = change({ ...main, stored: [...main.stored, ...other.stored] });
    expect(plan.options.map(({ survival }) => survival.data.disks)).toEqual([1, 2]);
  });

  test("is promised no gain that its pinned replicas cannot use", () => {
    const layout: Layout = { k: 1, m: 3, perHost: 1, minSize: 2 };
    const plan = change(survey("8TB 8TB 8TB 8TB", TB, undefined, { layout, isPinned: true }));
    expect(findOption(plan, "4 replicas").upgrades).toMatchObject([{ toHost: undefined }]);
  });

  test("finds that a profile for one host stops writes on three", () => {
    const plan = change(survey("4x8TB", TB, { k: 2, m: 2 }), ["2x8TB", "2x8TB"]);
    expect(findOption(plan, "2+2")).toMatchObject({
      isCurrent: true,
      survival: { writes: { hosts: 0 } },
    });
    expect(recommend(plan).survival.writes.hosts).toBe(1);
  });

  test("counts metadata that an operator has left with fewer replicas", () => {
    const layout: Layout = { k: 1, m: 1, perHost: 2, minSize: 1 };
    const cluster = survey(HOSTS, TB, undefined, { layout, hasMetadata: true, isPinned: true });
    expect(recommend(change(cluster, ["8TB"])).survival.data).toEqual({ hosts: 0, disks: 1 });
  });
});

test.each([
  [["8"], []],
  [["0x8TB"], []],
  [["8TB,"], []],
  [["a b:8TB"], []],
  [["1001x8TB"], []],
  [["600x8TB", "600x8TB"], []],
  [[], ["host9"]],
  [[], ["host1"]],
])("refuses to add %j and remove %j", (add, remove) => {
  expect(() => createPlan(survey("8TB", 0), { add, remove })).toThrow(
    expect.objectContaining({ code: "INVALID" }),
  );
});

test("any description of hosts is refused, or gives a plan with finite sizes", async () => {
  const word = fc.constantFrom(
    "a:",
    "host1:",
    "2x",
    "0x",
    "1M",
    "8TB",
    "8P",
    "1.5G",
    "9",
    ",",
    ":",
  );
  const host = fc.oneof(fc.string(), fc.string({ unit: word, maxLength: 4 }));
  const property = fc.property(fc.array(host, { maxLength: 2 }), (add) => {
    try {
      const { options } = createPlan(survey("8TB 8TB", TB), { add, remove: [] });
      expect(options.filter(({ usableBytes }) => !Number.isFinite(usableBytes))).toEqual([]);
    } catch (error) {
      if (!isOperationError(error, "INVALID")) throw error;
    }
  });
  await fc.assert(property, { numRuns: KELP_LONG ? 20_000 : 500 });
});

describe("the advice to change the layout", () => {
  const THREE_HOSTS = "2x8TB 2x8TB 2x8TB";
  const advise = (...args: Parameters<typeof survey>) =>
    adviseLayout(createPlan(survey(...args), { add: [], remove: [] }));

  test("names the gain in space, and the failures that the data no longer survives", () => {
    expect(advise(THREE_HOSTS, TB)).toMatch(/3\+3.* 50%.* data .*1 host or 2 disks/);
  });

  test("is given for a layout that holds no more, but survives more", () => {
    for (const profile of [
      { k: 2, m: 2 },
      { k: 4, m: 2 },
    ])
      expect(advise(THREE_HOSTS, TB, profile)).toMatch(/3\+3.* writes .*1 host/);
  });

  test("names the space that the stronger layout costs", () => {
    expect(advise(THREE_HOSTS, TB, { k: 4, m: 2 })).toContain("25% less");
  });

  test("needs a gain of a fifth", () => {
    expect(advise("6x8TB", TB, { k: 2, m: 2 })).toContain("4+2");
    expect(advise("7x8TB", TB, { k: 3, m: 2 })).toBeUndefined();
  });

  test("is not given if the layout is the recommended one", () => {
    expect(advise("8TB 8TB 8TB", TB)).toBeUndefined();
    expect(advise(THREE_HOSTS, TB, { k: 3, m: 3 })).toBeUndefined();
  });

  test("is given if the controller has not spread the layout over all hosts", () => {
    const layout: Layout = { k: 2, m: 2, perHost: 2, minSize: 3 };
    expect(advise("8TB 8TB 8TB 8TB,1TB", TB, undefined, { layout })).toContain("2+2");
  });

  test("is not given if the data would not fit", () => {
    expect(advise(THREE_HOSTS, 25 * TB, { k: 4, m: 2 })).toBeUndefined();
  });
});

test("the current layout can be applied again, although a former pool now has too few disks", () => {
  const coding = { k: 2, m: 2 };
  const { stored, ...cluster } = survey("2x8TB 2x8TB 8TB", TB, coding);
  const former = survey("2x8TB 2x8TB 2x8TB", TB, { k: 4, m: 2 }).stored;
  const paused = { ...cluster, stored: [...stored, ...former] };
  const { options } = createPlan(paused, { add: [], remove: [] }, coding);
  expect(options.find(({ isCurrent }) => isCurrent)?.movement?.peakUtilization).toBeLessThan(0.2);
});
