import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { epoch, poolId } from "../../../cluster/base/ids.ts";
import { parseProfile } from "../../../cluster/erasure/profile.ts";
import { BASELINE } from "../../../cluster/map/features.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { pgState } from "../../../cluster/map/pg-state.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import type { PgReport } from "../../../controller/commands/command-context.ts";
import { published } from "../../cluster/map/osd-map-fixture.ts";
import { withOsd } from "../stats/stats-fixture.ts";
import { buildErasureMap, POOL, set } from "./erasure-fixture.ts";
import { cleanReports, makeContext, osds, pg, runCommand, runRejected } from "./fixture.ts";

/** Three hosts, whose default pool stops accepting writes without one of them. */
const MAP = buildErasureMap("2+2", [2, 2, 2], { name: "gateway.data", application: "s3" });

const toApply = (layout: string, confirm = true) =>
  ({ type: "planApply", erasure: parseProfile(layout), sources: [], confirm }) as const;
const apply = (map: OsdMap, layout: string) => published(map, runCommand(map, toApply(layout)).map);
const planOf = ({ plan }: OsdMap) => assertDefined(plan, "the plan");
const listNames = ({ poolSettings }: OsdMap) =>
  Array.from(poolSettings.values(), ({ name }) => name);

function withStats(map: OsdMap, override: (report: PgReport) => Partial<PgReport> = () => ({})) {
  const reports = cleanReports(map, (report) => ({ objects: 0, ...override(report) }));
  return { stats: { reports: () => reports, remappedAt: epoch(0) } };
}

describe("applying", () => {
  test("creates a pool for objects and one for files, and reuses those with the profile", () => {
    const first = apply(MAP, "3+3");
    expect(listNames(first)).toEqual(["gateway.data", "objects.3-3", "files.3-3"]);
    const back = apply(first, "2+2");
    expect(planOf(back).objectPool).toBe(POOL);
    expect(planOf(apply(back, "3+3"))).toMatchObject({ objectPool: 2, filePool: 3 });
    expect(planOf(apply(first, "replicas"))).toMatchObject({ objectPool: 4, filePool: undefined });
  });

  test("passes a quota on to the new pool", () => {
    const limited = runCommand(MAP, set({ name: "gateway.data", quotaBytes: 1_000 })).map;
    expect(apply(limited, "3+3").poolSettings.get(poolId(2))?.quotaBytes).toBe(1_000);
  });

  test.each([
    ["3+3", "4+2"],
    ["2+2", "5+1"],
    ["replicas", "3+3"],
  ])("needs a confirmation to go from %s to %s, which survives less", (from, to) => {
    expect(runRejected(apply(MAP, from), toApply(to, false)).code).toBe("UNCONFIRMED");
  });

  test("needs a confirmation for a layout which survives less only in its writes", () => {
    const map = buildErasureMap("3+3", [3, 3, 3], { name: "gateway.data", application: "s3" });
    expect(runRejected(map, toApply("4+3", false)).code).toBe("UNCONFIRMED");
  });

  test("compares with what the present layout survives once its OSDs have returned", () => {
    const degraded = runCommand(
      apply(MAP, "3+3"),
      { type: "osdOut", osds: osds(0) },
      { force: true },
    ).map;
    expect(runRejected(degraded, toApply("2+2", false)).code).toBe("UNCONFIRMED");
  });

  test("also compares the layout with the other pools from which data moves", () => {
    const map = apply(apply(MAP, "replicas"), "3+3");
    const again = toApply("3+3", false);
    expect(planOf(runCommand(map, again).map).state).toBe("running");
    expect(runRejected(map, { ...again, sources: [poolId(2)] }).code).toBe("UNCONFIRMED");
  });

  test("needs no confirmation to survive more", () => {
    expect(planOf(runCommand(MAP, toApply("3+3", false)).map).state).toBe("running");
  });

  test("is refused during an upgrade, after an unchecked loss, and without enough disks", () => {
    const lostPgs = pgTable([[pg(1, 0), { epoch: MAP.epoch, pgNum: 32 }]]);
    const withoutHost = [0, 1].reduce((map, osd) => withOsd(map, osd, { up: false }), MAP);
    const codes = [
      runRejected({ ...MAP, features: new Set(BASELINE) }, toApply("3+3")),
      runRejected({ ...MAP, lostPgs }, toApply("3+3")),
      runRejected(withoutHost, toApply("4+2")),
    ].map(({ code }) => code);
    expect(codes).toEqual(["FORBIDDEN", "UNSAFE", "UNSAFE"]);
    expect(planOf(apply(withoutHost, "3+3")).state).toBe("running");
  });

  test("does not take data out of a rule that an operator has chosen", () => {
    const rule = {
      name: "rack",
      ruleType: "erasure",
      root: "rack0",
      failureDomain: "osd",
    } as const;
    const withRule = runCommand(MAP, { type: "crushCreateRule", ...rule }).map;
    const map = runCommand(withRule, set({ name: "gateway.data", rule: "rack" })).map;
    expect(runRejected(map, toApply("3+3")).code).toBe("IN_USE");
  });
});

describe("retiring a pool (invariant Y3)", () => {
  const pool = poolId(2);
  const [close, remove] = [
    { type: "planClosePool", pool },
    { type: "planRemovePool", pool },
  ] as const;
  const replaced = apply(apply(MAP, "3+3"), "4+2");
  const closed = runCommand(replaced, close).map;

  test("removes a closed pool whose PGs are all active and empty", () => {
    const { map } = runCommand(closed, remove, withStats(closed));
    expect([map.pools.has(pool), planOf(map).removablePools.has(pool)]).toEqual([false, false]);
  });

  test("keeps a pool that is open", () => {
    expect(runRejected(replaced, remove, withStats(replaced)).code).toBe("MISMATCH");
  });

  test.each<Partial<PgReport>>([
    { objects: 1 },
    { state: pgState("down") },
    { state: pgState("active", "stale") },
    { state: 0 },
  ])("keeps a pool with a PG that reports %j", (change) => {
    const context = withStats(closed, ({ pg }) =>
      pg.pool === pool && pg.seed === 3 ? change : {},
    );
    expect(runRejected(closed, remove, { ...context, force: true }).code).toBe("UNSAFE");
  });

  test("replaces an erasure-coded default pool with a replicated one, which stays", () => {
    const before = runCommand(replaced, { ...close, pool: POOL }).map;
    const settings = { ...makeContext().settings, gatewayDataErasure: { k: 2, m: 2 } };
    const { map } = runCommand(
      before,
      { ...remove, pool: POOL },
      { ...withStats(before), settings },
    );
    const successor = poolId(map.poolIdMax);
    expect(map.poolSettings.get(successor)).toMatchObject({ name: "gateway.data", size: 3 });
    expect([map.pools.has(POOL), map.erasureProfiles.has(successor)]).toEqual([false, false]);
    expect(runRejected(apply(map, "3+3"), { ...close, pool: successor }).code).toBe("MISMATCH");
  });

  test("closes neither a target nor a pool with the nodelete flag", () => {
    const guarded = runCommand(replaced, set({ name: "objects.3-3", nodelete: true })).map;
    for (const each of [planOf(guarded).objectPool, pool])
      expect(runRejected(guarded, { ...close, pool: each }).code).toBe("MISMATCH");
  });

  test("never sends data to a closed pool again", () => {
    const again = apply(closed, "3+3");
    expect(planOf(again).objectPool).toBeGreaterThan(closed.poolIdMax);
    expect(planOf(again).removablePools.get(pool)).toBe("closed");
  });

  test("does not let the controller finish a plan that has been replaced or paused", () => {
    const finish = { type: "planStop", epoch: planOf(replaced).epoch, state: "done" } as const;
    const paused = runCommand(replaced, { ...finish, state: "paused" }).map;
    for (const map of [paused, apply(replaced, "3+3")])
      expect(runRejected(map, finish).code).toBe("MISMATCH");
  });
});
