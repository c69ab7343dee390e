import { describe, expect, test } from "vitest";
import { findSnapshotPool } from "../../../admin/recovery/snapshot-pool.ts";
import { balanceUpmaps } from "../../../cluster/balancer/upmap.ts";
import { withUpmapChanges } from "../../../cluster/balancer/upmap-changes.ts";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import { ALL_FEATURES } from "../../../cluster/map/features.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementMapOf, placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import { pgState } from "../../../cluster/map/pg-state.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import type { PgReport } from "../../../controller/commands/command-context.ts";
import { listPgsAtStake } from "../../../controller/commands/osd-safety.ts";
import { isMetadataPool } from "../../../controller/edit/pool-overrides.ts";
import { RoutineBatch } from "../../../controller/membership/osd-requests.ts";
import { withOsd } from "../stats/stats-fixture.ts";
import {
  buildErasureMap,
  buildHosts,
  create,
  listMappings,
  measureSpread,
  POOL,
  set,
} from "./erasure-fixture.ts";
import {
  cleanReports,
  makeContext,
  osds,
  pg,
  runCommand,
  runNoOp,
  runRejected,
} from "./fixture.ts";

const markOut = (map: OsdMap, ...ids: number[]) =>
  runCommand(map, { type: "osdOut", osds: osds(...ids) }).map;
const markDown = (map: OsdMap, ...ids: number[]) =>
  ids.reduce((each, id) => withOsd(each, id, { up: false, downAt: map.epoch }), map);

function balance(map: OsdMap): OsdMap {
  const input = placementMapOf(map);
  return {
    ...map,
    pgUpmapItems: withUpmapChanges(input, balanceUpmaps(input).changes).pgUpmapItems,
  };
}

describe("placement", () => {
  test.each([
    ["4+2", [1, 1, 1, 1, 1, 1], 6, 1],
    ["4+2", [4, 4, 4], 6, 2],
    ["4+2", [1, 1, 6, 6], 6, 2],
    ["4+2", [1, 6], 6, 5],
    ["3+2", [1, 2, 2], 5, 2],
    ["16+8", [6, 6, 6, 6], 24, 6],
  ])("fills every position of %s on hosts with %j OSDs", (profile, hosts, size, perHost) => {
    expect(measureSpread(buildErasureMap(profile, hosts, { pgNum: 128 }))).toEqual([size, perHost]);
  });

  test("uses a host that is too small for CRUSH to find", () => {
    const shrink = { type: "crushReweight", item: "osd.0", weight: 0.001 } as const;
    expect(measureSpread(runCommand(buildErasureMap("2+1", [1, 6, 6]), shrink).map)).toEqual([
      3, 1,
    ]);
  });

  test.each([[[0]], [[0, 1]], [[0, 6]]])("replaces only the OSDs %j, on other hosts", (out) => {
    const map = buildErasureMap("4+2", [2, 2, 2, 2]);
    const healed = markOut(map, ...out);
    expect(measureSpread(healed)).toEqual([6, 2]);
    const mappings = listMappings(healed);
    for (const [seed, before] of listMappings(map).entries()) {
      expect(before.filter((osd) => !mappings[seed]?.includes(osd))).toEqual(
        before.filter((osd) => out.includes(osd)),
      );
    }
  });

  test("leaves a hole rather than exceed the limit per host", () => {
    expect(measureSpread(markOut(buildErasureMap("4+2", [2, 4, 4]), 0))).toEqual([5, 2]);
  });

  test("balances PGs with filled holes within the limit, and drops upmaps with the rule", () => {
    const map = balance(buildErasureMap("4+2", [1, 1, 4, 4], { pgNum: 64 }));
    expect(measureSpread(map)).toEqual([6, 2]);
    const slots = listMappings(map).flat();
    expect([12, 13, 18, 19].map((id) => slots.filter((osd) => osd === id).length)).toEqual([
      32, 32, 32, 32,
    ]);
    expect(balance(map).pgUpmapItems).toEqual(map.pgUpmapItems);
    expect(runCommand(map, set({ failureDomain: "osd" })).map.pgUpmapItems.size).toBe(0);
  });

  test("puts the primary first, and ignores a pg_temp whose OSDs are all down", () => {
    const affinity = { type: "osdPrimaryAffinity", osd: osdId(0), affinity: 0 } as const;
    const map = markDown(runCommand(buildErasureMap("2+1", [1, 1, 1]), affinity).map, 6);
    const placement = placementOf({ ...map, pgTemp: pgTable([[pg(1, 0), osds(6)]]) });
    for (let seed = 0; seed < 32; seed++)
      expect(membersOf(placement.pgToActing(pg(1, seed)))).toEqual([12, 0]);
  });

  test("clears a pg_temp that names the members of an up set with holes", () => {
    const map = {
      ...markDown(buildErasureMap("2+1", [1, 1, 1]), 6),
      pgTemp: pgTable([[pg(1, 0), osds(0)]]),
    };
    const batch = new RoutineBatch({ base: map, pending: map });
    const entries = [{ pg: pg(1, 0), osds: membersOf(placementOf(map).pgToUp(pg(1, 0))) }];
    batch.add({ type: "pgTemp", osd: osdId(0), nonce: 1000, entries });
    expect(batch.toEdit().map.pgTemp.size).toBe(0);
  });
});

describe("commands", () => {
  test.each([
    { erasure: { k: 1, m: 2 } },
    { erasure: { k: 8, m: 2 } },
    { fragmentsPerDomain: 1 },
    { fragmentsPerDomain: 0 },
    { failureDomain: "rack" },
    { failureDomain: "osd", fragmentsPerDomain: 2 },
    { erasure: undefined, failureDomain: "host" },
    { size: 7 },
    { minSize: 4 },
    { name: "gateway.index" },
    { name: "volumes" },
    { application: "block" },
  ])("refuses to create a pool with %j", (given) => {
    expect(runRejected(buildHosts([3, 3, 3]), create("4+2", given)).code).toBe("INVALID");
  });

  test.each([
    set({ size: 7, minSize: 5 }),
    set({ minSize: 4 }),
    set({ application: "block" }),
    { type: "poolRename", from: "coded", to: "filesystems" } as const,
  ])("cannot force %j", (command) => {
    expect(runRejected(buildErasureMap("4+2", [3, 3, 3]), command, { force: true }).code).toBe(
      "INVALID",
    );
  });

  test("changes the placement only to one that fits, and reuses rules", () => {
    const map = buildErasureMap("4+2", [3, 3, 3]);
    runNoOp(map, set({ rule: "auto" }));
    expect(runRejected(map, set({ fragmentsPerDomain: 1 })).code).toBe("INVALID");
    const dense = runCommand(map, set({ fragmentsPerDomain: 3 })).map;
    expect([measureSpread(dense), dense.pinnedPools.size]).toEqual([[6, 3], 1]);
    const restored = runCommand(dense, set({ rule: "auto" })).map;
    expect([restored.poolSettings, restored.pinnedPools.size]).toEqual([map.poolSettings, 0]);
  });

  test("file systems can use the pool only with the feature, and keep their own pool on all disks", () => {
    const map = { ...buildErasureMap("4+2", [3, 3, 3]), features: ALL_FEATURES };
    const tag = set({ application: "fs" });
    const features = new Set([...ALL_FEATURES].filter((name) => name !== "release-0-4"));
    expect(runRejected({ ...map, features }, tag).code).toBe("INVALID");
    expect(isMetadataPool(runCommand(map, tag).map, "filesystems")).toBe(false);
  });

  test("applies the configured profile only to the S3 data pool, even without OSDs", () => {
    const settings = { ...makeContext().settings, gatewayDataErasure: { k: 16, m: 8 } };
    let map = markOut(buildHosts([1]), 0, 1, 2, 3, 4, 5);
    for (const name of ["gateway.data", "gateway.index"])
      map = runCommand(map, create("", { name }), { settings }).map;
    expect([...map.erasureProfiles]).toEqual([[POOL, { k: 16, m: 8 }]]);
    expect(() => findSnapshotPool(map, "gateway.data")).toThrow(
      expect.objectContaining({ code: "CONFIG_INVALID" }),
    );
  });
});

describe("safety checks", () => {
  const reported = (map: OsdMap, given: Partial<PgReport> = {}) => ({
    stats: { reports: () => cleanReports(map, () => given), remappedAt: epoch(0) },
  });
  const stop = (...ids: number[]) => ({ type: "osdOkToStop", osds: osds(...ids) }) as const;
  const maintain = (host: string) => ({ type: "maintenanceEnter", host }) as const;

  test("a stop may make PGs read-only only if that is unavoidable", () => {
    const narrow = buildErasureMap("2+1", [1, 1, 1]);
    expect(runCommand(narrow, stop(0), reported(narrow)).reply).toEqual({
      okToStop: [0],
      readOnlyPools: ["coded"],
    });
    const map = buildErasureMap("4+2", [2, 2, 2]);
    expect(runCommand(map, stop(0), reported(map)).reply).toEqual({ okToStop: [0] });
    expect(runRejected(map, stop(0, 1), reported(map)).code).toBe("UNSAFE");
    const undersized = markDown(map, 1);
    expect(runRejected(undersized, stop(0), reported(undersized)).code).toBe("UNSAFE");
    const entered = runCommand(map, maintain("host0"), reported(map)).map;
    expect(runRejected(entered, maintain("host1"), reported(map)).code).toBe("UNSAFE");
  });

  test("a host that holds more than m fragments may not stop", () => {
    const map = buildErasureMap("4+2", [3, 3]);
    expect(runRejected(map, maintain("host0"), reported(map)).code).toBe("UNSAFE");
  });

  test("a PG that has peered with fewer than k members needs a down OSD", () => {
    const map = markDown(buildErasureMap("2+1", [1, 1, 1]), 0, 6);
    const context = reported(map, { state: pgState("peered", "undersized") });
    expect(listPgsAtStake(map, osdId(0), context.stats)).toHaveLength(32);
    expect(runRejected(map, { type: "osdSafeToDestroy", osds: osds(0) }, context).code).toBe(
      "UNSAFE",
    );
  });
});
