import { describe, expect, test } from "vitest";
import { balanceUpmaps } from "../../../cluster/balancer/upmap.ts";
import { withUpmapChanges } from "../../../cluster/balancer/upmap-changes.ts";
import { epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import { computeDigest, diffMaps, hasSameContent } from "../../../cluster/map/incremental.ts";
import { DEFAULT_REWEIGHT } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementMapOf, placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { formatPgId } from "../../../cluster/map/pg-id.ts";
import { pgEntries, pgTable } from "../../../cluster/map/pg-table.ts";
import type { PoolSettings } from "../../../cluster/map/pool-info.ts";
import { selectUndoEntries, type UndoEntries } from "../../../cluster/map/undo.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { applyCommand } from "../../../controller/commands/apply-command.ts";
import { applyBalancerPlan } from "../../../controller/commands/balancer-plan.ts";
import { MAX_BLOCKLIST_LENGTH } from "../../../controller/commands/flags.ts";
import {
  formatChoices,
  formatList,
  isOrAre,
  isRejection,
  osdNames,
} from "../../../controller/commands/format.ts";
import { dropOversizedMappings } from "../../../controller/commands/layout-rules.ts";
import { findBucket, findItem, parentsOf } from "../../../controller/commands/lookup.ts";
import { itemNameOf } from "../../../controller/edit/crush-ancestry.ts";
import { setDeviceClass } from "../../../crush/map/builder.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { MAP, makeContext, osds, pg, runCommand, runNoOp, runRejected, TREE } from "./fixture.ts";

test("a no-op command returns the pending map itself", () => {
  const commands: Command[] = [
    { type: "osdIn", osds: osds(0) },
    { type: "flagUnset", flags: ["noout"] },
    { type: "ratiosSet", nearfull: 0.85 },
    { type: "poolRename", from: "rbd", to: "rbd" },
    { type: "crushMove", item: "osd.0", parent: "host0" },
    { type: "crushTunables", profile: "optimal" },
  ];
  const optimal = runCommand(MAP, { type: "crushTunables", profile: "optimal" }).map;
  for (const command of commands) runNoOp(optimal, command);
});

test("rejects a command that makes the map invalid", () => {
  expect(runRejected(MAP, { type: "poolSet", name: "rbd", minSize: 9, confirm: false })).toEqual({
    code: "INVALID",
    message: expect.stringMatching(/"rbd".*min_size 9\b/),
  });
});

test("an existing problem does not block commands, so it can be repaired", () => {
  const settings = MAP.poolSettings.get(poolId(1)) as PoolSettings;
  const broken: OsdMap = {
    ...MAP,
    poolSettings: new Map(MAP.poolSettings).set(poolId(1), { ...settings, minSize: 9 }),
  };
  const apply = (command: Command) => applyCommand(broken, command, makeContext());
  expect(apply({ type: "flagSet", flags: ["noout"] })).toMatchObject({ description: "set noout" });
  expect(apply({ type: "poolSet", name: "rbd", size: 65, confirm: false }).type).toBe("rejected");
  expect(
    runCommand(broken, { type: "poolSet", name: "rbd", minSize: 2, confirm: false }).map,
  ).toEqual(MAP);
});

test("drops OSD lists that are longer than the pool size", () => {
  const mappings = pgTable([
    [pg(1, 0), osds(0, 2, 4)],
    [pg(2, 0), osds(0, 2, 4)],
    [pg(2, 1), osds(0, 2)],
  ]);
  const fitting = pgTable([
    [pg(1, 0), osds(0, 2, 4)],
    [pg(2, 1), osds(0, 2)],
  ]);
  const map: OsdMap = { ...MAP, pgUpmap: mappings, pgTemp: mappings };
  expect(dropOversizedMappings(map)).toEqual({ ...map, pgUpmap: fitting, pgTemp: fitting });
});

test("returns the same map if no OSD list is too long", () => {
  expect(dropOversizedMappings(MAP)).toBe(MAP);
});

test("maps with equal content compare equal, regardless of epoch", () => {
  const copy = {
    ...structuredClone(MAP),
    epoch: epoch(9),
    flags: new Set(MAP.flags),
    reweights: new Map([...MAP.reweights].reverse()),
  };
  expect(hasSameContent(MAP, MAP)).toBe(true);
  expect(hasSameContent(MAP, copy)).toBe(true);
});

test("an added, removed or changed map entry makes maps differ", () => {
  const fewer = new Map(MAP.reweights);
  fewer.delete(osdId(0));
  const other = new Map(MAP.reweights).set(osdId(0), { ...DEFAULT_REWEIGHT, primaryAffinity: 0 });
  const more = new Map(MAP.reweights).set(osdId(99), DEFAULT_REWEIGHT);
  for (const reweights of [fewer, other, more])
    expect(hasSameContent(MAP, { ...MAP, reweights })).toBe(false);
  const tunables = { ...MAP.crush.tunables, chooseTotalTries: 7 };
  expect(hasSameContent(MAP, { ...MAP, crush: { ...MAP.crush, tunables } })).toBe(false);
});

const crush = setDeviceClass(MAP.crush, { device: "osd.0", deviceClass: "ssd" });

test("finds CRUSH items by name, except shadow buckets", () => {
  expect(findItem(crush, "osd.3")).toBe(3);
  const host = findBucket(crush, "host1");
  if (isRejection(host)) throw new Error(host.message);
  expect(host.items).toEqual([2, 3]);
  expect(itemNameOf(crush, host.id)).toBe("host1");
  expect([...crush.itemNames.values()]).toContain("host0~ssd");
  const buckets = "buckets: host0, host1, host2, host3, rack0, rack1, default";
  expect(findItem(crush, "host0~ssd")).toMatchObject({
    code: "NOT_FOUND",
    message: `CRUSH item "host0~ssd" does not exist; ${buckets}`,
  });
  expect(findBucket(crush, "osd.1")).toMatchObject({
    code: "INVALID",
    message: expect.stringMatching(new RegExp(`^"osd.1" .*; ${buckets}$`)),
  });
});

test("an item's parents exclude shadow buckets", () => {
  expect(parentsOf(crush, 0).map(({ id }) => itemNameOf(crush, id))).toEqual(["host0"]);
  expect(parentsOf(crush, 77)).toEqual([]);
  expect([itemNameOf(crush, 77), itemNameOf(crush, -77)]).toEqual(["osd.77", "bucket -77"]);
});

describe("formatting of names", () => {
  test("lists at most ten names and counts the rest", () => {
    const names = (count: number) => Array.from({ length: count }, (_, index) => `n${index}`);
    expect(formatList(names(2))).toBe("n0, n1");
    expect(formatList(names(10))).toBe(names(10).join(", "));
    expect(formatList(names(13))).toBe(`${names(10).join(", ")} and 3 more`);
    expect(formatChoices("pools", ["a"])).toBe("; pools: a");
    expect(formatChoices("pools", [])).toBe("; there are no pools");
    expect(osdNames(osds(1, 2))).toBe("osd.1, osd.2");
    expect([isOrAre(1), isOrAre(2)]).toEqual(["is", "are"]);
  });
});

test("setting and unsetting flags is idempotent", () => {
  const { map, description } = runCommand(MAP, {
    type: "flagSet",
    flags: ["noout", "pause", "noout"],
  });
  expect(description).toBe("set noout, pause");
  expect([...map.flags]).toEqual(["noout", "pause"]);
  expect(runNoOp(map, { type: "flagSet", flags: ["noout"] })).toBe("noout is already set");
  const more = runCommand(map, { type: "flagSet", flags: ["noout", "noin"] });
  expect(more.description).toBe("set noin");
  const fewer = runCommand(more.map, { type: "flagUnset", flags: ["noout", "noscrub"] });
  expect(fewer.description).toBe("unset noout");
  expect([...fewer.map.flags]).toEqual(["pause", "noin"]);
  expect(runNoOp(fewer.map, { type: "flagUnset", flags: ["noup", "noout"] })).toBe(
    "noup, noout are not set",
  );
  for (const type of ["flagSet", "flagUnset"] as const) {
    expect(runRejected(MAP, { type, flags: [] })).toEqual({
      code: "INVALID",
      message: expect.stringContaining("flags: pause,"),
    });
  }
});

test("full ratios must be in ascending order", () => {
  const { map, description } = runCommand(MAP, { type: "ratiosSet", nearfull: 0.7, full: 0.97 });
  expect(map.ratios).toEqual({ nearfull: 0.7, backfillfull: 0.9, full: 0.97 });
  expect(description).toBe("set ratios to nearfull 0.7, backfillfull 0.9, full 0.97");
  expect(runNoOp(map, { type: "ratiosSet", full: 0.97 })).toContain("already");
  const invalid = [
    { nearfull: 0 },
    { nearfull: 0.9 },
    { backfillfull: 0.95 },
    { full: 1.01 },
    { full: Number.NaN },
    { nearfull: Number.NaN },
  ];
  for (const ratios of invalid)
    expect(runRejected(MAP, { type: "ratiosSet", ...ratios }).code).toBe("INVALID");
  expect(runCommand(MAP, { type: "ratiosSet", full: 1 }).map.ratios.full).toBe(1);
});

const address = "10.0.0.1:0/42";
const NOW = 1_000_000;

test("blocklists a client for one hour by default, or for the given duration", () => {
  const hour = runCommand(MAP, { type: "blocklistAdd", address });
  expect(hour.description).toBe("blocklisted 10.0.0.1:0/42 for 3600 s");
  expect(hour.map.blocklist).toEqual(new Map([[address, NOW + 3_600_000]]));
  expect(runNoOp(hour.map, { type: "blocklistAdd", address, durationMs: 5 })).toContain(address);
  const longer = runCommand(hour.map, { type: "blocklistAdd", address, durationMs: 7_200_000 });
  expect(longer.map.blocklist.get(address)).toBe(NOW + 7_200_000);
});

test("expired entries do not count toward the blocklist limit", () => {
  const entries = Array.from(
    { length: MAX_BLOCKLIST_LENGTH },
    (_, index) => [`c${index}`, NOW + 1] as const,
  );
  const map = { ...MAP, blocklist: new Map(entries) };
  expect(runRejected(map, { type: "blocklistAdd", address }).code).toBe("LATER");
  const later = runCommand(map, { type: "blocklistAdd", address }, { wallMs: NOW + 1 });
  expect([...later.map.blocklist.keys()]).toEqual([address]);
});

test("removes a client from the blocklist", () => {
  const { map } = runCommand(MAP, { type: "blocklistAdd", address });
  const { map: free, description } = runCommand(map, { type: "blocklistRemove", address });
  expect(description).toBe("removed 10.0.0.1:0/42 from the blocklist");
  expect(free.blocklist.size).toBe(0);
  expect(runNoOp(map, { type: "blocklistRemove", address: "x" })).toBe(
    "x is not blocklisted; blocklisted clients: 10.0.0.1:0/42",
  );
});

test("rejects invalid blocklist addresses and durations", () => {
  for (const invalid of ["", "a b", "x".repeat(129)]) {
    expect(runRejected(MAP, { type: "blocklistAdd", address: invalid }).code).toBe("INVALID");
  }
  for (const durationMs of [0, Number.MAX_SAFE_INTEGER]) {
    expect(runRejected(MAP, { type: "blocklistAdd", address, durationMs }).code).toBe("INVALID");
  }
});

describe("undo", () => {
  /** Publishes a command. Returns the new map and the epoch's undo information. */
  function publishedBy(map: OsdMap, command: Command): { map: OsdMap; undoEntries: UndoEntries } {
    const edit = diffMaps(map, runCommand(map, command).map);
    if (edit === undefined) throw new Error("nothing changed");
    return { map: edit.map, undoEntries: selectUndoEntries(edit.changes) };
  }

  const undo = (target: number): Command => ({ type: "undo", epoch: epoch(target) });
  const OUT: Command = { type: "osdOut", osds: osds(3) };

  test("reverts the configuration changes of an epoch", () => {
    const { map, undoEntries } = publishedBy(MAP, OUT);
    const requested: number[] = [];
    const context = {
      findUndoEntries: (target: number) => {
        requested.push(target);
        return undoEntries;
      },
    };
    const { map: undone, description } = runCommand(map, undo(2), context);
    expect(description).toBe("undid epoch 2");
    expect(requested).toEqual([2]);
    expect(undone.reweights).toEqual(MAP.reweights);
    expect(undone.epoch).toBe(map.epoch);
  });

  test("fails if a map entry has changed since", () => {
    const { map, undoEntries } = publishedBy(MAP, OUT);
    const later = runCommand(map, { type: "osdIn", osds: osds(3) }).map;
    expect(runRejected(later, undo(2), { findUndoEntries: () => undoEntries })).toEqual({
      code: "IN_USE",
      message: "cannot undo epoch 2: weight of osd 3 has changed since",
    });
  });

  test("does not revert an OSD going down or a pool creation", () => {
    const down = publishedBy(MAP, { type: "osdDown", osds: osds(3) });
    expect(runNoOp(down.map, undo(2), { findUndoEntries: () => down.undoEntries })).toContain(
      "epoch 2",
    );
    const created = publishedBy(MAP, {
      type: "poolCreate",
      name: "new",
      application: "",
      confirm: false,
    });
    expect(
      runRejected(created.map, undo(2), { findUndoEntries: () => created.undoEntries }).message,
    ).toContain("pool 3 has no settings");
  });

  test("does not restore an upmap that exceeds the current pool size", () => {
    const wide = { ...MAP, pgUpmap: pgTable([[pg(1, 0), osds(0, 2, 4)]]) };
    const before = { ...wide, digest: computeDigest(wide) };
    const removal = publishedBy(before, { type: "upmapRemove", pg: pg(1, 0) });
    const narrow = runCommand(removal.map, {
      type: "poolSet",
      name: "rbd",
      size: 2,
      confirm: false,
    }).map;
    expect(runRejected(narrow, undo(2), { findUndoEntries: () => removal.undoEntries })).toEqual({
      code: "IN_USE",
      message: expect.stringMatching(/epoch 2\b.*PG 1\.0 .*3 OSDs.*size 2$/),
    });
  });

  test("does not shrink a pool below the length of a newer upmap", () => {
    const widened = publishedBy(MAP, { type: "poolSet", name: "data", size: 3, confirm: false });
    const mapping = osds(0, 2, 4);
    const upmapped = runCommand(widened.map, { type: "upmapSet", pg: pg(2, 0), osds: mapping }).map;
    expect(runRejected(upmapped, undo(2), { findUndoEntries: () => widened.undoEntries })).toEqual({
      code: "IN_USE",
      message: expect.stringMatching(/PG 2\.0 .*3 OSDs.*size 2$/),
    });
  });

  test("fails for a future epoch or one without undo information", () => {
    expect(runRejected(MAP, undo(9))).toEqual({
      code: "NOT_FOUND",
      message: expect.stringMatching(/epoch 9\b.* 1$/),
    });
    expect(runRejected(MAP, undo(1))).toEqual({
      code: "NOT_FOUND",
      message: expect.stringMatching(/epoch 1\b.*kelp map history/),
    });
  });

  test("fails on undo information written by another version", () => {
    const undoEntries: UndoEntries = [
      { section: 255, key: new Uint8Array(), before: undefined, after: undefined },
    ];
    expect(runRejected(MAP, undo(1), { findUndoEntries: () => undoEntries }).message).toContain(
      "it was written by a different version of Kelp",
    );
  });
});

/** Enough PGs for a plan with several changes. */
const BASE = buildOsdMap(TREE, {
  pools: [
    { pgNum: 64, name: "rbd" },
    { pgNum: 32, name: "data" },
  ],
});
const { changes: PLAN } = balanceUpmaps(placementMapOf(BASE));
const planned = PLAN.set.length + PLAN.remove.length;

const pgsOf = (map: OsdMap) =>
  [...pgEntries(map.pgUpmapItems)].map(([id]) => formatPgId(id)).sort();
const PLANNED = PLAN.set.map(([id]) => formatPgId(id)).sort();
const isOfPool = (pool: number) => (name: string) => name.startsWith(`${pool}.`);

describe("a balancer plan", () => {
  test("is applied in full if only flags or up/down states changed", () => {
    expect(planned).toBeGreaterThan(3);
    const expected = withUpmapChanges(placementMapOf(BASE), PLAN).pgUpmapItems;
    const down = runCommand(BASE, { type: "osdDown", osds: osds(0) }).map;
    const flagged = runCommand(BASE, { type: "flagSet", flags: ["noout"] }).map;
    for (const pending of [BASE, down, flagged]) {
      const { map, description } = applyBalancerPlan(pending, BASE, PLAN);
      expect(map).toEqual({ ...pending, pgUpmapItems: expected });
      expect(description).toContain(` ${planned} PGs`);
    }
  });

  test("is discarded if the CRUSH map changed", () => {
    const pending = runCommand(BASE, { type: "crushReweight", item: "osd.0", weight: 2 }).map;
    expect(applyBalancerPlan(pending, BASE, PLAN)).toMatchObject({
      map: pending,
      description: expect.stringMatching(new RegExp(`discarded .* ${planned} PGs`)),
    });
    // A change that was reverted does not count.
    const back = runCommand(pending, { type: "crushReweight", item: "osd.0", weight: 1 }).map;
    expect(pgsOf(applyBalancerPlan(back, BASE, PLAN).map)).toEqual(PLANNED);
  });

  test("is skipped only for pools that were changed or deleted", () => {
    const narrow = runCommand(BASE, { type: "poolSet", name: "rbd", size: 2, confirm: false }).map;
    expect(pgsOf(applyBalancerPlan(narrow, BASE, PLAN).map)).toEqual(PLANNED.filter(isOfPool(2)));
    const settings = { poolDefaultSize: 3, poolDeleteAllowed: true, pgsPerOsdMax: 250 };
    const afterPoolDelete = runCommand(
      BASE,
      { type: "poolDelete", name: "data", nameAgain: "data", confirm: true },
      { settings },
    ).map;
    expect(pgsOf(applyBalancerPlan(afterPoolDelete, BASE, PLAN).map)).toEqual(
      PLANNED.filter(isOfPool(1)),
    );
    const renamed = runCommand(BASE, { type: "poolRename", from: "rbd", to: "images" }).map;
    expect(pgsOf(applyBalancerPlan(renamed, BASE, PLAN).map)).toEqual(PLANNED);
  });

  test("is skipped for PGs whose reweights or raw mapping changed", () => {
    const pending = runCommand(BASE, { type: "osdReweight", osd: osdId(0), weight: 0.9 }).map;
    const [now, then] = [placementOf(pending), placementOf(BASE)];
    const expected = PLAN.set.filter(([id, pairs]) => {
      const mapping = then.pgToRaw(id).osds;
      const involved = [...mapping, ...pairs.flatMap(({ from, to }) => [from, to])];
      return mapping.join() === now.pgToRaw(id).osds.join() && !involved.includes(osdId(0));
    });
    expect(expected.length).toBeLessThan(PLAN.set.length);
    expect(expected.length).toBeGreaterThan(0);
    expect(pgsOf(applyBalancerPlan(pending, BASE, PLAN).map)).toEqual(
      expected.map(([id]) => formatPgId(id)).sort(),
    );
  });

  test("is skipped for PGs whose upmaps changed", () => {
    const [[id, pairs]] = PLAN.set as [(typeof PLAN.set)[number]];
    const other = pairs.map(({ from }) => ({ from, to: from }));
    const pending: OsdMap = { ...BASE, pgUpmapItems: pgTable([[id, other]]) };
    const { map } = applyBalancerPlan(pending, BASE, PLAN);
    expect(map.pgUpmapItems.get(id.pool)?.get(id.seed)).toEqual(other);
    expect(pgsOf(map)).toEqual(PLANNED);
  });

  test("removes upmaps unless they changed in the meantime", () => {
    const pairs = [{ from: osdId(0), to: osdId(1) }];
    const base: OsdMap = {
      ...BASE,
      pgUpmap: pgTable([[pg(1, 1), osds(0, 2, 4)]]),
      pgUpmapItems: pgTable([[pg(1, 0), pairs]]),
    };
    const changes = { set: [], remove: [pg(1, 0)], removeFull: [pg(1, 1)] };
    const { map } = applyBalancerPlan(base, base, changes);
    expect([map.pgUpmap, map.pgUpmapItems]).toEqual([pgTable(), pgTable()]);
    const pending: OsdMap = { ...base, pgUpmap: pgTable([[pg(1, 1), osds(0, 2, 6)]]) };
    const partly = applyBalancerPlan(pending, base, changes).map;
    expect(partly.pgUpmap).toBe(pending.pgUpmap);
    expect(partly.pgUpmapItems.get(poolId(1))).toBeUndefined();
  });

  test("changes nothing if it is empty", () => {
    const nothing = { set: [], remove: [], removeFull: [] };
    expect(applyBalancerPlan(BASE, BASE, nothing).map).toBe(BASE);
  });
});
