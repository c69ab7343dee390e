import { describe, expect, test } from "vitest";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import { nextEpoch } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import type { CommandOf } from "../../../cluster/message/command.ts";
import { isRejection } from "../../../controller/commands/format.ts";
import {
  checkApplication,
  checkPoolName,
  findFirstRuleset,
  findPool,
  findRuleset,
  pgsPerOsd,
  withSettings,
} from "../../../controller/commands/pool.ts";
import { removeRule } from "../../../crush/map/builder.ts";
import { STRING_HASH } from "../../../crush/mapper/hash.ts";
import { MAP, makeContext, osds, pg, runCommand, runNoOp, runRejected } from "./fixture.ts";

const POOL = {
  id: poolId(9),
  type: "replicated",
  size: 3,
  pgNum: 8,
  pgpNum: 8,
  hashpspool: true,
  objectHash: STRING_HASH.rjenkins,
} as const;

test("finds a pool by name, or lists the existing pools", () => {
  const found = findPool(MAP, "data");
  expect(found).toMatchObject({ id: 2, settings: { name: "data" }, info: { pgNum: 4 } });
  expect(findPool({ ...MAP, poolSettings: new Map() }, "x")).toMatchObject({
    message: 'pool "x" does not exist; there are no pools',
  });
  if (isRejection(found)) throw new Error("not found");
  expect(found.settings).toMatchObject({ size: 2, rule: 0 });
  const renamed = withSettings(MAP, found.id, { ...found.settings, name: "x" });
  expect(findPool(renamed, "x")).toMatchObject({ id: 2 });
});

test("validates pool and application names", () => {
  const good = ["a", ".rgw.root", "a-b_c.d", "x".repeat(128)];
  const bad = ["", "-a", "a b", "a/b", "ä", "x".repeat(129)];
  expect(good.map((name) => checkPoolName(MAP, name)?.code)).toEqual(good.map(() => undefined));
  expect(bad.map((name) => checkPoolName(MAP, name)?.code)).toEqual(bad.map(() => "INVALID"));
  const codes = ["", "s3", "a b", "x".repeat(129)].map((name) => checkApplication(name)?.code);
  expect(codes).toEqual([undefined, undefined, "INVALID", "INVALID"]);
});

test("accepts a named rule only if the pool would use it", () => {
  expect(findRuleset(MAP.crush, "replicated", POOL)).toBe(0);
  expect(findRuleset(MAP.crush, "erasure", { ...POOL, type: "erasure" })).toBe(1);
  expect(findRuleset(MAP.crush, "erasure", POOL)).toMatchObject({ code: "INVALID" });
  // Another rule of the same ruleset comes first.
  const rules = MAP.crush.rules.map((rule) => rule && { ...rule, ruleset: 0, type: 1 });
  expect(findRuleset({ ...MAP.crush, rules }, "erasure", POOL)).toMatchObject({ code: "INVALID" });
});

test("defaults to the first matching rule", () => {
  expect(findFirstRuleset(MAP.crush, POOL)).toBe(0);
  expect(findFirstRuleset(MAP.crush, { ...POOL, type: "erasure" })).toBe(1);
  expect(findFirstRuleset(MAP.crush, { ...POOL, size: 21 })).toBeUndefined();
});

type Create = CommandOf<"poolCreate">;
const create = (given: Partial<Create> = {}): Create => ({
  type: "poolCreate",
  name: "new",
  application: "",
  confirm: false,
  ...given,
});

describe("a new pool", () => {
  test("gets the default size and rule, and its PGs are listed as creating", () => {
    const { map, description, reply } = runCommand(MAP, create({ application: "s3" }));
    expect(description).toBe('created pool "new" with 32 PGs and size 3');
    expect(reply).toEqual({ pool: 3, advice: "" });
    const id = poolId(3);
    expect(map.poolIdMax).toBe(3);
    expect(map.pools.get(id)).toEqual({
      created: MAP.epoch + 1,
      type: "replicated",
      pgNum: 32,
      pgpNum: 32,
      hashpspool: true,
      objectHash: 2,
      isQuotaFull: false,
    });
    expect(map.poolSettings.get(id)).toEqual({
      name: "new",
      size: 3,
      minSize: 2,
      rule: 0,
      application: "s3",
      nodelete: false,
      quotaBytes: 0,
      quotaObjects: 0,
    });
    const creating = map.creating.get(id);
    expect(creating?.size).toBe(32);
    expect(new Set(creating?.values())).toEqual(new Set([MAP.epoch + 1]));
  });

  test("defaults min_size to half the size, rounded up", () => {
    const minSizeOf = (given: Partial<Create>) =>
      runCommand(MAP, create(given)).map.poolSettings.get(poolId(3))?.minSize;
    const sizes = [1, 2, 3, 4, 5].map((size) => minSizeOf({ size, confirm: true }));
    expect(sizes).toEqual([1, 1, 2, 2, 3]);
    expect(minSizeOf({ size: 3, minSize: 1 })).toBe(1);
  });

  test("never reuses a pool ID", () => {
    const withPool = runCommand(MAP, create()).map;
    const deletion = runCommand(
      withPool,
      deletePool({ name: "new", nameAgain: "new" }),
      DELETE_ALLOWED,
    );
    expect(runCommand(deletion.map, create()).reply).toMatchObject({ pool: 4 });
  });

  test("comes with advice if pg_num is not a power of two", () => {
    const { description, reply } = runCommand(MAP, create({ pgNum: 100 }));
    expect(reply).toEqual({ pool: 3, advice: expect.stringMatching(/\b128\b/) });
    expect(description).toMatch(/"new".* 100 PGs.*size 3\b.*\b128\b/);
  });

  test("uses the named rule", () => {
    const withRule = runCommand(MAP, {
      type: "crushCreateRule",
      name: "racks",
      ruleType: "replicated",
      root: "default",
      failureDomain: "rack",
    }).map;
    const { map } = runCommand(withRule, create({ rule: "racks", size: 2 }));
    expect(map.poolSettings.get(poolId(3))?.rule).toBe(2);
  });
});

describe("pool create fails", () => {
  test("with a descriptive message for invalid arguments", () => {
    const cases: [Partial<Create>, string, RegExp][] = [
      [{ name: "rbd" }, "EXISTS", /pool "rbd"/],
      [{ name: "" }, "INVALID", /name "".* 128\b/],
      [{ size: 65 }, "INVALID", /size .* 64, got 65$/],
      [{ size: 0 }, "INVALID", /size .* 64, got 0$/],
      [{ size: 1 }, "UNCONFIRMED", /size 1\b/],
      [{ pgNum: 0 }, "INVALID", /pg_num .* 65536, got 0$/],
      [{ pgNum: 1024 }, "INVALID", /pg_num 1024 .* 388 .* 250\b/],
      [{ rule: "fast" }, "NOT_FOUND", /"fast".*rules: replicated, erasure$/],
      [{ rule: "erasure" }, "INVALID", /rule "erasure".*size 3\b.* 1 to 20\b/],
      [{ minSize: 4 }, "INVALID", /"new".*min_size 4\b/],
      [{ minSize: 0 }, "INVALID", /"new".*min_size 0\b/],
      [{ application: "a b" }, "INVALID", /application .*"a b"/],
      [{ size: 21 }, "NOT_FOUND", /size 21\b.*kelp crush rule create-replicated/],
    ];
    for (const [given, code, message] of cases) {
      expect(runRejected(MAP, create(given))).toEqual({
        code,
        message: expect.stringMatching(message),
      });
    }
  });

  test("if there is no replicated rule", () => {
    const bare = { ...MAP, pools: new Map(), poolSettings: new Map() };
    const map = { ...bare, crush: removeRule(bare.crush, "replicated") };
    expect(runRejected(map, create()).code).toBe("NOT_FOUND");
  });
});

test("PGs per OSD is the replica count divided by the number of in OSDs, taken as at least three", () => {
  expect(pgsPerOsd(MAP)).toBe((8 * 3 + 4 * 2) / 8);
  const out = runCommand(MAP, { type: "osdOut", osds: osds(0, 1, 2, 3) }).map;
  expect(pgsPerOsd(out)).toBe(8);
  expect(pgsPerOsd({ ...MAP, reweights: new Map() }, 4)).toBe(12);
});

type PoolSet = CommandOf<"poolSet">;
const set = (given: Partial<PoolSet>): PoolSet => ({
  type: "poolSet",
  name: "rbd",
  confirm: false,
  ...given,
});
const settingsOf = (map: OsdMap, id = 1) => map.poolSettings.get(poolId(id));

describe("pool set", () => {
  test("changes the given settings and keeps the others", () => {
    const given = { nodelete: true, quotaBytes: 10, quotaObjects: 20, application: "rbd" };
    const { map, description } = runCommand(MAP, set(given));
    expect(settingsOf(map)).toEqual({ ...settingsOf(MAP), ...given });
    expect(description).toBe(
      'set application rbd, nodelete true, quota_bytes 10, quota_objects 20 on pool "rbd"',
    );
    expect(runNoOp(map, set(given))).toBe(
      'pool "rbd" already has application rbd, nodelete true, quota_bytes 10, quota_objects 20',
    );
    expect(settingsOf(map, 2)).toBe(settingsOf(MAP, 2));
    expect(map.pools).toBe(MAP.pools);
  });

  test("adjusts a default min_size to the new size", () => {
    const minSizes = (sizes: number[], given: Partial<PoolSet> = {}) =>
      sizes.map((size) => settingsOf(runCommand(MAP, set({ size, ...given })).map)?.minSize);
    expect(minSizes([2, 4, 5])).toEqual([1, 2, 3]);
    expect(minSizes([4, 5], { minSize: 1 })).toEqual([1, 1]);
    const strict = runCommand(MAP, set({ minSize: 3 })).map;
    expect(settingsOf(runCommand(strict, set({ size: 2 })).map)?.minSize).toBe(2);
    expect(settingsOf(runCommand(strict, set({ size: 4 })).map)?.minSize).toBe(3);
  });

  test("rejects invalid settings with a descriptive message", () => {
    const cases: [Partial<PoolSet>, string, RegExp][] = [
      [{ name: "rbdd", size: 2 }, "NOT_FOUND", /"rbdd".*pools: rbd, data$/],
      [{}, "INVALID", /settings: size, min_size, .*quota_objects$/],
      [{ size: 1 }, "UNCONFIRMED", /size 1\b/],
      [{ minSize: 4 }, "INVALID", /"rbd".*min_size 4\b/],
      [{ rule: "no" }, "NOT_FOUND", /"no".*rules: replicated, erasure$/],
      [{ size: 21 }, "INVALID", /ruleset 0 .*"rbd".*size 21$/],
    ];
    for (const [given, code, message] of cases) {
      expect(runRejected(MAP, set(given))).toEqual({
        code,
        message: expect.stringMatching(message),
      });
    }
  });

  test("requires confirmation to change the application", () => {
    const { map } = runCommand(MAP, set({ application: "s3" }));
    expect(runRejected(map, set({ application: "rbd" }))).toEqual({
      code: "UNCONFIRMED",
      message: expect.stringMatching(/"rbd".*application "s3"/),
    });
    const changed = runCommand(map, set({ application: "rbd", confirm: true })).map;
    expect(settingsOf(changed)?.application).toBe("rbd");
    expect(runRejected(MAP, set({ application: "a b" })).code).toBe("INVALID");
  });

  test("enforces the limit on PGs per OSD", () => {
    const context = { settings: { ...makeContext().settings, pgsPerOsdMax: 4 } };
    expect(runRejected(MAP, set({ size: 4 }), context)).toEqual({
      code: "INVALID",
      message: "size 4 would mean 5 PGs per OSD (max 4)",
    });
    expect(runCommand(MAP, set({ size: 2 }), context).map).not.toBe(MAP);
  });

  test("drops upmaps and pg_temp entries that exceed the new size", () => {
    const wide: OsdMap = {
      ...MAP,
      pgUpmap: pgTable([[pg(1, 0), osds(0, 2, 4)]]),
      pgTemp: pgTable([[pg(1, 1), osds(0, 2, 4)]]),
    };
    const { map } = runCommand(wide, set({ size: 2 }));
    expect([map.pgUpmap, map.pgTemp]).toEqual([pgTable(), pgTable()]);
    expect(placementOf(map).mapPool(poolId(1), "acting").size).toBe(2);
  });
});

describe("pool rename", () => {
  test("changes only the name", () => {
    const { map, description } = runCommand(MAP, { type: "poolRename", from: "rbd", to: "images" });
    expect(description).toBe('renamed pool "rbd" to "images"');
    expect(settingsOf(map)).toEqual({ ...settingsOf(MAP), name: "images" });
  });

  test("requires an existing pool and a valid, unused name", () => {
    const rename = (from: string, to: string) => ({ type: "poolRename", from, to }) as const;
    expect(runNoOp(MAP, rename("rbd", "rbd"))).toContain('"rbd"');
    expect(runRejected(MAP, rename("rbd", "data"))).toEqual({
      code: "EXISTS",
      message: expect.stringContaining('"data"'),
    });
    expect(runRejected(MAP, rename("no", "yes"))).toEqual({
      code: "NOT_FOUND",
      message: expect.stringMatching(/"no".*pools: rbd, data$/),
    });
    expect(runRejected(MAP, rename("rbd", "-x")).code).toBe("INVALID");
  });
});

const DELETE_ALLOWED = { settings: { ...makeContext().settings, poolDeleteAllowed: true } };
const deletePool = (given: Partial<CommandOf<"poolDelete">> = {}): CommandOf<"poolDelete"> => ({
  type: "poolDelete",
  name: "rbd",
  nameAgain: "rbd",
  confirm: true,
  ...given,
});

test("deleting a pool removes its PG entries and keeps those of other pools", () => {
  const inBothPools = <T>(value: T) => pgTable([1, 2].map((pool) => [pg(pool, 0), value]));
  const args = new Map([[-1, { weightSets: [], ids: [] }]]);
  const full: OsdMap = {
    ...MAP,
    pgUpmap: inBothPools(osds(0, 2)),
    pgUpmapItems: inBothPools([{ from: osdId(0), to: osdId(1) }]),
    pgTemp: inBothPools(osds(0, 2)),
    primaryTemp: inBothPools(osdId(0)),
    creating: inBothPools(nextEpoch(MAP)),
    crush: { ...MAP.crush, chooseArgs: new Map([1, 2].map((pool) => [pool, args])) },
  };
  const { map, description } = runCommand(full, deletePool(), DELETE_ALLOWED);
  expect(description).toBe('deleted pool "rbd"');
  const { pools, poolSettings, pgUpmap, pgUpmapItems, pgTemp, primaryTemp, creating } = map;
  for (const table of [pools, poolSettings, pgUpmap, pgUpmapItems, pgTemp, primaryTemp, creating]) {
    expect([...table.keys()]).toEqual([poolId(2)]);
  }
  expect([...map.crush.chooseArgs.keys()]).toEqual([2]);
  expect(map.poolIdMax).toBe(2);
});

test("deleting a pool requires every safeguard to be lifted", () => {
  const flagged = runCommand(MAP, {
    type: "poolSet",
    name: "rbd",
    nodelete: true,
    confirm: false,
  }).map;
  const cases: [OsdMap, Partial<CommandOf<"poolDelete">>, string, RegExp][] = [
    [MAP, { name: "x" }, "NOT_FOUND", /"x".*pools: rbd, data$/],
    [flagged, {}, "FORBIDDEN", /"rbd".*nodelete/],
    [MAP, { nameAgain: "data" }, "INVALID", /"rbd".*"data"/],
    [MAP, { nameAgain: "" }, "INVALID", /"rbd".*missing/],
    [MAP, { confirm: false }, "UNCONFIRMED", /"rbd"/],
  ];
  for (const [map, given, code, message] of cases) {
    expect(runRejected(map, deletePool(given), DELETE_ALLOWED)).toEqual({
      code,
      message: expect.stringMatching(message),
    });
  }
  expect(runRejected(MAP, deletePool())).toEqual({
    code: "FORBIDDEN",
    message: expect.stringContaining("pool-delete-allowed"),
  });
});
