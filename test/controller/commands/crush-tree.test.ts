import { describe, expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { editCrush } from "../../../controller/commands/crush-tree.ts";
import { CrushError, type CrushErrorCode } from "../../../crush/map/error.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import { findIdByName } from "../../../crush/map/map-draft.ts";
import { bucketOf, type CrushMap } from "../../../crush/map/types.ts";
import { MAP, runCommand, runNoOp, runRejected } from "./fixture.ts";

const ONE = 0x10000;

/** The names and weights of a bucket's items. */
function contentOf({ crush }: OsdMap, name: string): Record<string, number> {
  const bucket = bucketOf(crush, findIdByName(crush.itemNames, name) ?? 0);
  if (bucket === undefined) throw new Error(`no bucket ${name}`);
  const weights = itemWeightsOf(bucket);
  return Object.fromEntries(
    bucket.items.map((item, index) => [crush.itemNames.get(item), (weights[index] ?? 0) / ONE]),
  );
}

const rejectionCode = (command: Command) => runRejected(MAP, command).code;

const run = (...commands: Command[]) =>
  commands.reduce((map, command) => runCommand(map, command, { force: true }).map, MAP);

const buckets = "buckets: host0, host1, host2, host3, rack0, rack1, default";

describe("a bucket", () => {
  test("is added idempotently, as a root or under a parent", () => {
    const add: Command = {
      type: "crushAddBucket",
      name: "host9",
      bucketType: "host",
      parent: "rack1",
    };
    const { map, description } = runCommand(MAP, add);
    expect(description).toBe('added host "host9" to "rack1"');
    expect(contentOf(map, "rack1")).toEqual({ host2: 2, host3: 2, host9: 0 });
    expect(runNoOp(map, add)).toBe('host "host9" already exists');
    expect(runNoOp(map, { type: "crushAddBucket", name: "host9", bucketType: "host" })).toBe(
      'host "host9" already exists',
    );
    const root = runCommand(MAP, { type: "crushAddBucket", name: "other", bucketType: "root" });
    expect(contentOf(root.map, "other")).toEqual({});
  });

  test("needs an existing type and parent, and an unused name", () => {
    const add = (name: string, bucketType: string, parent?: string): Command => ({
      type: "crushAddBucket",
      name,
      bucketType,
      ...(parent !== undefined && { parent }),
    });
    expect(runRejected(MAP, add("x", "row")).message).toBe(
      'bucket type "row" does not exist; types: host, rack, root',
    );
    expect(rejectionCode(add("x", "osd"))).toBe("NOT_FOUND");
    expect(runRejected(MAP, add("x", "host", "rack7")).message).toBe(
      `CRUSH item "rack7" does not exist; ${buckets}`,
    );
    expect(rejectionCode(add("host0", "rack"))).toBe("EXISTS");
    expect(rejectionCode(add("host0", "host", "rack1"))).toBe("EXISTS");
    expect(rejectionCode(add("osd.1", "host"))).toBe("EXISTS");
    expect(rejectionCode(add("a b", "host"))).toBe("INVALID");
  });

  test("can be renamed or swapped", () => {
    const { map } = runCommand(MAP, { type: "crushRename", from: "host0", to: "alpha" });
    expect(contentOf(map, "rack0")).toEqual({ alpha: 2, host1: 2 });
    expect(runNoOp(MAP, { type: "crushRename", from: "host0", to: "host0" })).toContain("already");
    expect(rejectionCode({ type: "crushRename", from: "host0", to: "host1" })).toBe("EXISTS");
    expect(rejectionCode({ type: "crushRename", from: "osd.0", to: "x" })).toBe("INVALID");
    const swapped = runCommand(MAP, { type: "crushSwap", first: "host0", second: "host2" }).map;
    expect(contentOf(swapped, "rack0")).toEqual({ host2: 2, host1: 2 });
    expect(rejectionCode({ type: "crushSwap", first: "host0", second: "rack1" })).toBe("INVALID");
    expect(rejectionCode({ type: "crushSwap", first: "host0", second: "x" })).toBe("NOT_FOUND");
  });
});

describe("an item", () => {
  test("moves with its subtree, idempotently", () => {
    const move: Command = { type: "crushMove", item: "host0", parent: "rack1" };
    const { map, description } = runCommand(MAP, move);
    expect(description).toBe('moved "host0" to "rack1"');
    expect(contentOf(map, "default")).toEqual({ rack0: 2, rack1: 6 });
    expect(runNoOp(map, move)).toBe('"host0" is already in "rack1"');
    expect(rejectionCode({ type: "crushMove", item: "default", parent: "rack0" })).toBe("INVALID");
    expect(rejectionCode({ type: "crushMove", item: "x", parent: "rack0" })).toBe("NOT_FOUND");
    expect(rejectionCode({ type: "crushMove", item: "host0", parent: "osd.1" })).toBe("INVALID");
  });

  test("is linked and unlinked idempotently", () => {
    const link: Command = { type: "crushLink", item: "host0", parent: "rack1" };
    const { map } = runCommand(MAP, link);
    expect(contentOf(map, "default")).toEqual({ rack0: 4, rack1: 6 });
    expect(runNoOp(map, link)).toBe('"host0" is already in "rack1"');
    const unlink: Command = { type: "crushUnlink", item: "host0", parent: "rack0" };
    const { map: unlinked } = runCommand(map, unlink);
    expect(contentOf(unlinked, "rack0")).toEqual({ host1: 2 });
    expect(runNoOp(unlinked, unlink)).toBe('"host0" is not in "rack0"');
    for (const type of ["crushLink", "crushUnlink"] as const) {
      expect(rejectionCode({ type, item: "x", parent: "rack0" })).toBe("NOT_FOUND");
      expect(rejectionCode({ type, item: "host0", parent: "x" })).toBe("NOT_FOUND");
    }
    expect(rejectionCode({ type: "crushLink", item: "rack0", parent: "host0" })).toBe("INVALID");
  });

  test("is reweighted, including all devices under a bucket", () => {
    const reweight = (item: string, weight: number): Command => ({
      type: "crushReweight",
      item,
      weight,
    });
    const { map, description } = runCommand(MAP, reweight("rack0", 2.5));
    expect(description).toMatch(/"rack0".* 2\.500/);
    expect(contentOf(map, "default")).toEqual({ rack0: 10, rack1: 4 });
    expect(runNoOp(map, reweight("osd.0", 2.5))).toMatch(/"osd\.0" already.* 2\.500/);
    for (const weight of [-1, 101, Number.NaN, Number.POSITIVE_INFINITY]) {
      expect(runRejected(MAP, reweight("osd.0", weight))).toEqual({
        code: "INVALID",
        message: expect.stringContaining(`100, got ${weight}`),
      });
    }
    expect(rejectionCode(reweight("osd.9", 1))).toBe("NOT_FOUND");
    const empty = run({ type: "crushAddBucket", name: "e", bucketType: "host" });
    expect(runRejected(empty, reweight("e", 1)).code).toBe("INVALID");
  });

  test("is removed only if it is empty and no rule uses it", () => {
    const { map } = runCommand(MAP, { type: "crushRemove", item: "osd.0" });
    expect(contentOf(map, "host0")).toEqual({ "osd.1": 1 });
    expect(runRejected(MAP, { type: "crushRemove", item: "host0" })).toEqual({
      code: "IN_USE",
      message: expect.stringMatching(/"host0".* 2 items/),
    });
    const bare = run(
      { type: "crushUnlink", item: "rack0", parent: "default" },
      { type: "crushUnlink", item: "rack1", parent: "default" },
    );
    expect(runRejected(bare, { type: "crushRemove", item: "default" })).toEqual({
      code: "IN_USE",
      message: expect.stringMatching(/"default".*rule "/),
    });
    expect(rejectionCode({ type: "crushRemove", item: "osd.9" })).toBe("NOT_FOUND");
  });
});

describe("a device", () => {
  const add = (given: object = {}): Command => ({
    type: "crushAdd",
    osd: osdId(8),
    weight: 1.5,
    parent: "host3",
    ...given,
  });
  const withNewOsd = runCommand(MAP, { type: "osdNew", uuid: "a" }).map;

  test("is added idempotently for an existing OSD", () => {
    const { map, description } = runCommand(withNewOsd, add({ deviceClass: "ssd" }));
    expect(description).toBe('added osd.8 to "host3" with weight 1.500');
    expect(contentOf(map, "host3")).toEqual({ "osd.6": 1, "osd.7": 1, "osd.8": 1.5 });
    expect(map.crush.classNames).toEqual(new Map([[0, "ssd"]]));
    expect(runNoOp(map, add())).toBe('osd.8 is already in "host3" with that weight');
    expect(runRejected(MAP, add())).toEqual({
      code: "NOT_FOUND",
      message: expect.stringMatching(/^osd\.8 .*OSDs: osd\.0,/),
    });
  });

  test("cannot be added again with another parent or weight", () => {
    const { map } = runCommand(withNewOsd, add());
    for (const given of [{ weight: 2 }, { parent: "host0" }]) {
      expect(runRejected(map, add(given))).toEqual({
        code: "EXISTS",
        message: expect.stringMatching(/osd\.8 .*"host3"/),
      });
    }
    expect(runRejected(withNewOsd, add({ parent: "osd.1" })).code).toBe("INVALID");
    expect(runRejected(withNewOsd, add({ weight: -1 })).code).toBe("INVALID");
  });

  test("can be added again after an unlink", () => {
    const unlinked = run({ type: "crushUnlink", item: "osd.0", parent: "host0" });
    const { map } = runCommand(unlinked, add({ osd: osdId(0), weight: 3, parent: "host2" }));
    expect(contentOf(map, "host2")).toEqual({ "osd.4": 1, "osd.5": 1, "osd.0": 3 });
    expect(contentOf(map, "default")).toEqual({ rack0: 3, rack1: 7 });
  });
});

const runEdit = (change: (crush: CrushMap) => CrushMap) =>
  editCrush(MAP, change, "changed", "unchanged");

test("a CRUSH edit without effect returns the pending map", () => {
  const copy = runEdit((crush) => ({ ...crush, buckets: [...crush.buckets] }));
  expect(copy).toEqual({ type: "edit", map: MAP, description: "unchanged" });
  expect(copy).toHaveProperty("map", MAP);
});

test("a CRUSH edit returns a new map with the same epoch", () => {
  const result = runEdit((crush) => ({
    ...crush,
    itemNames: new Map(crush.itemNames).set(0, "x"),
  }));
  expect(result).toMatchObject({ type: "edit", description: "changed", map: { epoch: MAP.epoch } });
});

test("CRUSH errors become rejections, and other errors propagate", () => {
  const codeOf = (code: CrushErrorCode) =>
    runEdit(() => {
      throw new CrushError(code, "no");
    });
  const cases: [CrushErrorCode, string][] = [
    ["UNKNOWN", "NOT_FOUND"],
    ["DUPLICATE", "EXISTS"],
    ["IN_USE", "IN_USE"],
    ["LOOP", "INVALID"],
    ["LIMIT", "INVALID"],
  ];
  for (const [code, expected] of cases) {
    expect(codeOf(code)).toEqual({ type: "rejected", code: expected, message: "no" });
  }
  expect(() =>
    runEdit(() => {
      throw new RangeError("a bug");
    }),
  ).toThrow("a bug");
});
