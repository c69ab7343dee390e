import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { compileText } from "../../../crush/format/text.ts";
import { printText, ruleLines } from "../../../crush/format/text-printer.ts";
import {
  addBucket,
  addDevice,
  addRule,
  linkItem,
  moveItem,
  type NewRule,
  removeItem,
  removeRule,
  renameItem,
  reweightItem,
  setDeviceClass,
  swapBuckets,
  unlinkItem,
} from "../../../crush/map/builder.ts";
import { MAX_CLASSES } from "../../../crush/map/limits.ts";
import {
  itemWeightsOf,
  MAX_BUCKET_ITEMS,
  makeBucket,
  treeNodeCount,
} from "../../../crush/map/make-bucket.ts";
import { findIdByName, MapDraft } from "../../../crush/map/map-draft.ts";
import { OPTIMAL_TUNABLES } from "../../../crush/map/tunables.ts";
import {
  type Algorithm,
  bucketOf,
  type CrushBucket,
  type CrushMap,
} from "../../../crush/map/types.ts";
import { ONE, straw2Bucket } from "../map-fixtures.ts";
import { casesByCode, failureOf, SAMPLE } from "../map-texts.ts";
import { doRule } from "../mapper/reference.ts";

const MAP = compileText(SAMPLE);

/** Returns the item weights of the named bucket, by item name. */
function contentOf(map: CrushMap, name: string): Record<string, number> {
  const bucket = bucketOf(map, findIdByName(map.itemNames, name) ?? 0);
  if (bucket === undefined) throw new Error(`no bucket ${name}`);
  const weights = itemWeightsOf(bucket);
  return Object.fromEntries(
    bucket.items.map((item, index) => [map.itemNames.get(item), (weights[index] ?? 0) / ONE]),
  );
}

describe("a map edit", () => {
  test("adds a device and updates its ancestors' weights", () => {
    const device = { id: 9, name: "osd.9", weight: 2 * ONE, parent: "a", deviceClass: "ssd" };
    const map = addDevice(MAP, device);
    expect(contentOf(map, "a")).toEqual({ "osd.0": 1, "osd.1": 2, "osd.9": 2 });
    expect(contentOf(map, "default")).toEqual({ a: 5, b: 2.5 });
    expect(contentOf(map, "default~ssd")).toEqual({ "a~ssd": 4, "b~ssd": 1.5 });
    expect(map.maxDevices).toBe(10);
  });

  test("adds a bucket, as a root or a child", () => {
    const root = addBucket(MAP, { name: "new", type: "root", alg: "list" });
    expect(bucketOf(root, findIdByName(root.itemNames, "new") ?? 0)).toMatchObject({
      alg: "list",
      type: 2,
      items: [],
    });
    const host = addBucket(root, { name: "c", type: "host", parent: "new" });
    expect(contentOf(host, "new")).toEqual({ c: 0 });
  });

  test.each([
    [54, "straw2"],
    [22, "straw"],
    [2, "uniform"],
    [0, "straw2"],
  ])("picks the best algorithm allowed by mask %i", (allowedBucketAlgs, alg) => {
    const map = { ...MAP, tunables: { ...MAP.tunables, allowedBucketAlgs } };
    const added = addBucket(map, { name: "new", type: "root" });
    expect(bucketOf(added, findIdByName(added.itemNames, "new") ?? 0)?.alg).toBe(alg);
  });

  test("moves an item out of all its parents", () => {
    const linked = linkItem(MAP, { item: "osd.0", parent: "b" });
    const map = moveItem(linked, { item: "osd.0", parent: "default" });
    expect(contentOf(map, "default")).toEqual({ a: 2, b: 2.5, "osd.0": 1 });
    expect(contentOf(map, "b")).toEqual({ "osd.2": 1, "osd.3": 1.5 });
  });

  test("does nothing when moving an item to its current parent", () => {
    expect(moveItem(MAP, { item: "osd.0", parent: "a" })).toEqual(MAP);
  });

  test("links an item to a second parent, and unlinks it", () => {
    const map = linkItem(MAP, { item: "osd.1", parent: "b" });
    expect(contentOf(map, "b")).toEqual({ "osd.2": 1, "osd.3": 1.5, "osd.1": 2 });
    expect(contentOf(map, "a")).toEqual({ "osd.0": 1, "osd.1": 2 });
    expect(unlinkItem(map, { item: "osd.1", parent: "b" })).toEqual(MAP);
  });

  test("unlinks a bucket, making it a root", () => {
    const map = unlinkItem(MAP, { item: "a", parent: "default" });
    expect(contentOf(map, "default")).toEqual({ b: 2.5 });
    expect(contentOf(map, "a")).toEqual({ "osd.0": 1, "osd.1": 2 });
  });

  test("reweights a device in all its parents, or all devices under a bucket", () => {
    const linked = linkItem(MAP, { item: "osd.1", parent: "b" });
    const map = reweightItem(linked, { item: "osd.1", weight: ONE / 2 });
    expect([contentOf(map, "a")["osd.1"], contentOf(map, "b")["osd.1"]]).toEqual([0.5, 0.5]);
    const all = reweightItem(MAP, { item: "default", weight: 3 * ONE });
    expect(contentOf(all, "default")).toEqual({ a: 6, b: 6 });
  });

  test("reweights all items of a uniform bucket together", () => {
    const text = "device 0 x device 1 y type 1 host host u { alg uniform item x item y }";
    const map = reweightItem(compileText(text), { item: "u", weight: 2 * ONE });
    expect(contentOf(map, "u")).toEqual({ x: 2, y: 2 });
  });

  test("removes devices, and buckets when they are empty", () => {
    const map = ["osd.0", "osd.1", "a"].reduce(removeItem, MAP);
    expect(contentOf(map, "default")).toEqual({ b: 2.5 });
    expect(findIdByName(map.itemNames, "a")).toBeUndefined();
    expect(findIdByName(map.itemNames, "a~ssd")).toBeUndefined();
  });

  test("renames an item and its shadows", () => {
    const map = renameItem(MAP, { from: "a", to: "z" });
    expect([...map.itemNames.values()].filter((name) => /^[az]\b/.test(name)).sort()).toEqual([
      "z",
      "z~hdd",
      "z~ssd",
    ]);
  });

  test("swaps two buckets with their contents", () => {
    const spare = addBucket(MAP, { name: "spare", type: "host" });
    const map = swapBuckets(spare, { first: "a", second: "spare" });
    expect(contentOf(map, "default")).toEqual({ spare: 0, b: 2.5 });
    expect(contentOf(map, "a")).toEqual({ "osd.0": 1, "osd.1": 2 });
    expect(findIdByName(map.itemNames, "spare")).toBe(findIdByName(MAP.itemNames, "a"));
    expect(swapBuckets(map, { first: "spare", second: "a" })).toEqual(spare);
  });

  test("changes device classes and updates the shadow trees", () => {
    const map = setDeviceClass(MAP, { device: "osd.0", deviceClass: "ssd" });
    expect(contentOf(map, "a~ssd")).toEqual({ "osd.0": 1, "osd.1": 2 });
    expect(contentOf(map, "a~hdd")).toEqual({});
  });

  test("builds a map from scratch", () => {
    const draft = new MapDraft();
    draft.tunables = OPTIMAL_TUNABLES;
    for (const [id, name] of ["osd", "host", "root"].entries()) draft.typeNames.set(id, name);
    let map = addBucket(draft.finish(), { name: "default", type: "root" });
    map = addBucket(map, { name: "h", type: "host", parent: "default" });
    map = addDevice(map, { id: 0, name: "osd.0", weight: ONE, parent: "h" });
    map = addRule(map, { name: "r", root: "default", failureDomain: "host", type: "replicated" });
    expect(printText(compileText(printText(map)))).toBe(printText(map));
  });
});

describe("invalid edits", () => {
  const device = { id: 9, name: "osd.9", weight: ONE, parent: "a" };

  const cases = casesByCode<() => CrushMap>({
    DUPLICATE: {
      "a duplicate device id": () => addDevice(MAP, { ...device, id: 0 }),
      "a duplicate name": () => addDevice(MAP, { ...device, name: "b" }),
      "a second link": () => linkItem(MAP, { item: "a", parent: "default" }),
    },
    LIMIT: {
      "a device id below 0": () => addDevice(MAP, { ...device, id: -1 }),
    },
    SYNTAX: {
      "a name with a space": () => addDevice(MAP, { ...device, name: "o 9" }),
      "an empty class name": () => addDevice(MAP, { ...device, deviceClass: "" }),
    },
    UNKNOWN: {
      "an unknown parent": () => addDevice(MAP, { ...device, parent: "z" }),
      "an unknown type": () => addBucket(MAP, { name: "c", type: "rack" }),
      "unlinking from the wrong parent": () => unlinkItem(MAP, { item: "a", parent: "b" }),
    },
    MISPLACED: {
      "a parent that is a device": () => addDevice(MAP, { ...device, parent: "osd.0" }),
      "a bucket with the device type": () => addBucket(MAP, { name: "c", type: "osd" }),
      "reweighting a bucket without devices": () =>
        reweightItem(addBucket(MAP, { name: "c", type: "host" }), { item: "c", weight: 1 }),
      "swapping buckets of different types": () =>
        swapBuckets(MAP, { first: "a", second: "default" }),
      "setting the class of a bucket": () => setDeviceClass(MAP, { device: "a", deviceClass: "x" }),
    },
    WEIGHT: {
      "a negative weight": () => addDevice(MAP, { ...device, weight: -1 }),
      "a weight above 100": () => addDevice(MAP, { ...device, weight: 101 * ONE }),
      "a non-integer fixed-point weight": () => addDevice(MAP, { ...device, weight: 0.5 }),
    },
    LOOP: {
      "a move into its own subtree": () => moveItem(MAP, { item: "default", parent: "a" }),
      "a link to itself": () => linkItem(MAP, { item: "a", parent: "a" }),
      "swapping a bucket with its ancestor": () =>
        swapBuckets(addBucket(MAP, { name: "r", type: "root", parent: "default" }), {
          first: "default",
          second: "r",
        }),
    },
    IN_USE: {
      "removing a non-empty bucket": () => removeItem(MAP, "a"),
      "removing a root that a rule takes": () =>
        ["osd.0", "osd.1", "a", "osd.2", "osd.3", "b", "default"].reduce(removeItem, MAP),
    },
  });
  test.each(cases)("%s is rejected", (_, code, edit) => {
    expect(failureOf(edit).code).toBe(code);
  });
});

function buildBucket(alg: Algorithm, weights: readonly number[]): CrushBucket {
  const items = weights.map((_, index) => index);
  return makeBucket({ id: -1, type: 1, hash: 0, alg, items, weights }, 1);
}

describe("makeBucket", () => {
  test.each([
    ["uniform", [5, 5], { weight: 10, itemWeight: 5 }],
    ["uniform", [], { weight: 0, itemWeight: 0 }],
    ["list", [1, 2, 3], { weight: 6, itemWeights: [1, 2, 3], sumWeights: [1, 3, 6] }],
    ["tree", [1, 2, 3], { weight: 6, nodeWeights: [0, 1, 3, 2, 6, 3, 3, 0] }],
    ["tree", [7], { weight: 7, nodeWeights: [0, 7] }],
    ["tree", [], { weight: 0, nodeWeights: [] }],
    ["straw", [4, 4], { weight: 8, itemWeights: [4, 4], straws: [0x10000, 0x10000] }],
    ["straw2", [1, 0], { weight: 1, itemWeights: [1, 0] }],
  ] as const)("%s of %j", (alg, weights, expected) => {
    expect(buildBucket(alg, weights)).toMatchObject({ alg, ...expected });
  });

  test.each([
    ["uniform", [1, 2], "WEIGHT"],
    ["tree", new Array(65).fill(1), "LIMIT"],
    ["straw2", new Array(MAX_BUCKET_ITEMS + 1).fill(1), "LIMIT"],
    ["list", [0xffffffff, 1], "WEIGHT"],
  ] as const)("rejects items that a %s bucket cannot represent (%#)", (alg, weights, code) => {
    expect(failureOf(() => buildBucket(alg, weights)).code).toBe(code);
  });

  test.each([
    [0, 0],
    [1, 2],
    [2, 4],
    [3, 8],
    [5, 16],
    [64, 128],
  ])("a tree of %i items has %i nodes", (items, nodes) => {
    expect(treeNodeCount(items)).toBe(nodes);
  });

  test("itemWeightsOf returns the original weights for every algorithm", async () => {
    const weights = fc.array(fc.integer({ min: 0, max: 1000 }), { maxLength: 64 });
    const algorithms = ["list", "tree", "straw", "straw2"] as const;
    await fc.assert(
      fc.property(weights, fc.constantFrom(...algorithms), (values, alg) => {
        expect(itemWeightsOf(buildBucket(alg, values))).toEqual(values);
      }),
    );
    expect(itemWeightsOf(buildBucket("uniform", [3, 3, 3]))).toEqual([3, 3, 3]);
  });

  test("the root node of a tree holds the total weight", async () => {
    const weights = fc.array(fc.integer({ min: 0, max: 1000 }), { minLength: 1, maxLength: 64 });
    await fc.assert(
      fc.property(weights, (values) => {
        const bucket = buildBucket("tree", values);
        if (bucket.alg !== "tree") throw new Error("not a tree");
        const total = values.reduce((sum, weight) => sum + weight, 0);
        expect(bucket.nodeWeights[bucket.nodeWeights.length / 2]).toBe(total);
      }),
    );
  });
});

const RULE: NewRule = { name: "new", root: "default", failureDomain: "host", type: "replicated" };

/** Returns the printed steps of the new rule. */
function steps(rule: Partial<NewRule>, map = MAP): string[] {
  return ruleLines(addRule(map, { ...RULE, ...rule }), 2)
    .filter((line) => line.startsWith("\tstep "))
    .map((line) => line.slice("\tstep ".length));
}

describe("a new rule", () => {
  const tries = ["set_chooseleaf_tries 5", "set_choose_tries 100"];

  test.each<[Partial<NewRule>, string[]]>([
    [{}, ["take default", "chooseleaf firstn 0 type host", "emit"]],
    [{ failureDomain: "osd" }, ["take default", "choose firstn 0 type osd", "emit"]],
    [{ deviceClass: "ssd" }, ["take default class ssd", "chooseleaf firstn 0 type host", "emit"]],
    [{ type: "erasure" }, [...tries, "take default", "chooseleaf indep 0 type host", "emit"]],
    [
      { type: "erasure", failureDomain: "osd", root: "a" },
      [...tries, "take a", "choose indep 0 type osd", "emit"],
    ],
  ])("%j has the expected steps", (rule, expected) => {
    expect(steps(rule)).toEqual(expected);
  });

  test("gets the default sizes and the first free ID", () => {
    const map = addRule(removeRule(MAP, "all"), { ...RULE, type: "erasure" });
    expect(map.rules[0]).toMatchObject({ ruleset: 0, type: 3, minSize: 3, maxSize: 20 });
    expect(map.ruleNames.get(0)).toBe("new");
    expect(addRule(MAP, RULE).rules[2]).toMatchObject({ type: 1, minSize: 1, maxSize: 10 });
  });

  test("can take a class in a map that had no rules", () => {
    const bare = compileText(SAMPLE.split("rule all")[0] ?? "");
    const map = addRule(bare, { ...RULE, deviceClass: "ssd" });
    const weights = new Uint32Array(map.maxDevices).fill(0x10000);
    expect(doRule(map, 0, 1, 2, weights).sort()).toEqual([1, 3]);
  });

  test.each<[Partial<NewRule>, string]>([
    [{ name: "all" }, "DUPLICATE"],
    [{ name: "a b" }, "SYNTAX"],
    [{ name: "x".repeat(256) }, "SYNTAX"],
    [{ root: "nowhere" }, "UNKNOWN"],
    [{ root: "osd.0" }, "MISPLACED"],
    [{ failureDomain: "rack" }, "UNKNOWN"],
    [{ deviceClass: "nvme" }, "UNKNOWN"],
  ])("%j is rejected", (rule, code) => {
    expect(failureOf(() => addRule(MAP, { ...RULE, ...rule })).code).toBe(code);
  });

  test("is rejected if there are already 256 rules", () => {
    const rule = MAP.rules[0];
    const map = { ...MAP, rules: new Array(256).fill(rule) };
    expect(failureOf(() => addRule(map, RULE)).code).toBe("LIMIT");
  });
});

test("removeRule removes the rule and its name", () => {
  const map = removeRule(MAP, "fast");
  expect([map.rules[1], map.ruleNames.get(1)]).toEqual([undefined, undefined]);
  expect(failureOf(() => removeRule(map, "fast")).code).toBe("UNKNOWN");
});

describe("a CrushMap draft", () => {
  test.each([
    [[-1], 8],
    [[-8], 8],
    [[-9], 16],
    [[-1, -40], 64],
  ])("with buckets %j has %i slots", (ids, slots) => {
    const draft = new MapDraft();
    for (const id of ids) draft.addBucket(straw2Bucket(id));
    expect(draft.buckets).toHaveLength(slots);
  });

  test("rejects a duplicate bucket ID", () => {
    const draft = new MapDraft();
    draft.addBucket(straw2Bucket(-3));
    expect(failureOf(() => draft.addBucket(straw2Bucket(-3))).code).toBe("DUPLICATE");
  });

  test("allocates the unreserved free ID nearest to 0", () => {
    const draft = new MapDraft();
    draft.addBucket(straw2Bucket(-1));
    draft.addBucket(straw2Bucket(-3));
    expect(draft.findFreeBucketId()).toBe(-2);
    expect(draft.findFreeBucketId((id) => id === -2)).toBe(-4);
  });

  test("derives maxDevices from the largest ID in a bucket or name table", () => {
    const draft = new MapDraft();
    expect(draft.maxDevices).toBe(0);
    draft.addBucket(straw2Bucket(-1, [4, 2]));
    expect(draft.maxDevices).toBe(5);
    draft.itemNames.set(9, "osd.9");
    expect(draft.maxDevices).toBe(10);
  });

  test("numbers classes in order of first use", () => {
    const draft = new MapDraft();
    const ids = ["ssd", "hdd", "ssd"].map((name) => draft.getOrCreateClassId(name));
    expect(ids).toEqual([0, 1, 0]);
    expect(findIdByName(draft.classNames, "hdd")).toBe(1);
    expect(findIdByName(draft.classNames, "nvme")).toBeUndefined();
  });

  test("limits the number of classes", () => {
    const draft = new MapDraft();
    for (let index = 0; index < MAX_CLASSES; index += 1) draft.getOrCreateClassId(`class${index}`);
    expect(failureOf(() => draft.getOrCreateClassId("one-more")).code).toBe("LIMIT");
  });

  test("can be changed without affecting the original map", () => {
    const map = compileText(SAMPLE);
    const copy = structuredClone(map);
    const draft = new MapDraft(map);
    draft.itemNames.set(0, "changed");
    draft.setClassBucket(-1, 0, -99);
    draft.addRule(7, { ruleset: 7, type: 1, minSize: 1, maxSize: 1, steps: [] });
    draft.buckets[0] = undefined;
    expect(map).toEqual(copy);
    expect(draft.finish().rules).toHaveLength(8);
  });
});
