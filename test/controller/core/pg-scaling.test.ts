import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { pgEntry, pgTable } from "../../../cluster/map/pg-table.ts";
import { stableMod } from "../../../cluster/map/pool.ts";
import { scalingOf } from "../../../cluster/map/pool-info.ts";
import type { CommandOf } from "../../../cluster/message/command.ts";
import { movePgs, splitPgs } from "../../../controller/edit/pg-split.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { TREE } from "../membership/membership-harness.ts";
import { fullReports, type GivenStat } from "../stats/stats-fixture.ts";
import { ControllerHarness, type HarnessOptions, MAP, OPERATOR } from "./controller-harness.ts";

const POOL = poolId(1);
const { name } = assertDefined(MAP.poolSettings.get(POOL), "the pool");
const GIB = 2 ** 30;

/** A controller of twelve OSDs whose pool has `totals`, spread evenly over its PGs. */
class Scaling extends ControllerHarness {
  totals = { objects: 0, bytes: 0 };
  stat: GivenStat = {};

  constructor(map = MAP, settings: HarnessOptions["settings"] = {}) {
    super({ settings, elected: { map } });
  }

  get counts(): [pgpNum: number, pgNum: number, target: number] {
    const { pgNum, pgpNum } = assertDefined(this.map.pools.get(POOL), "the pool");
    return [pgpNum, pgNum, scalingOf(this.map, POOL).pgNumTarget];
  }

  scale(fields: Omit<CommandOf<"poolScale">, "type" | "name">) {
    const callId = this.sendCommand({ type: "poolScale", name, ...fields });
    this.publishAll();
    return this.responseTo(callId);
  }

  /** Runs with a report from every OSD each second, and returns the counts after each. */
  run(seconds: number) {
    return Array.from({ length: seconds }, () => {
      const [, pgNum] = this.counts;
      const [objects, bytes] = [this.totals.objects / pgNum, this.totals.bytes / pgNum];
      const stat = { objects, bytes, sequence: this.nowMs, ...this.stat };
      for (const report of fullReports(this.map, () => stat)) {
        const { nonce = 0 } = this.map.osds.get(report.osd) ?? {};
        this.send(`osd.${report.osd}`, { type: "stats", ...report, nonce });
      }
      this.runFor(1_000);
      return this.counts;
    });
  }
}

describe("setting pg_num", () => {
  test("reaches the target in steps, each of which moves at most 5% of the data", () => {
    const cluster = new Scaling(buildOsdMap(TREE, { pools: [{ pgNum: 32 }] }));
    cluster.totals = { objects: 1 << 20, bytes: 0 };
    expect(cluster.scale({ pgNum: 100 })).toMatchObject({ type: "commandDone" });
    const steps = cluster.run(60);
    expect(steps.at(-1)).toEqual([100, 100, 100]);
    for (const [at, [pgpNum, pgNum]] of steps.entries()) {
      expect(pgNum).toBeLessThanOrEqual(2 * pgpNum);
      expect(pgpNum - (steps[at - 1]?.[0] ?? 32)).toBeLessThanOrEqual(0.05 * pgNum);
    }
    expect(cluster.events).toContainEqual(
      expect.stringMatching(new RegExp(`pgp_num .*"${name}".* 100$`)),
    );
  });

  test.each<[string, GivenStat, Partial<OsdMap>]>([
    ["objects are degraded", { degraded: 1 }, {}],
    ["too many objects are misplaced", { misplaced: 100 }, {}],
    ["PGs are peering", { states: ["peering"] }, {}],
    ["norebalance is set", {}, { flags: new Set(["norebalance"]) }],
  ])("splits but does not move PGs while %s", (_, stat, fields) => {
    const cluster = new Scaling(
      buildOsdMap(TREE, { pools: [{ pgNum: 4 }], edit: (map) => ({ ...map, ...fields }) }),
    );
    Object.assign(cluster, { stat, totals: { objects: 800, bytes: 0 } });
    cluster.scale({ pgNum: 32 });
    expect(cluster.run(10).at(-1)).toEqual([4, 8, 32]);
  });

  test("waits for the statistics of the PGs that it has moved", () => {
    const cluster = new Scaling();
    cluster.totals = { objects: 800, bytes: 0 };
    cluster.scale({ pgNum: 8 });
    while (cluster.counts[0] === 4) cluster.run(1);
    cluster.runFor(20_000);
    expect(cluster.counts).toEqual([5, 8, 8]);
  });

  test("O9: does not split a PG that is still being created", () => {
    const creating = pgTable([[{ pool: POOL, seed: 0 }, epoch(1)]]);
    const edit = (map: OsdMap) => ({ ...map, creating });
    const cluster = new Scaling(buildOsdMap(TREE, { pools: [{ pgNum: 4 }], edit }));
    cluster.scale({ pgNum: 8 });
    expect(cluster.run(5).at(-1)).toEqual([4, 4, 8]);
  });

  test("is continued by the next controller, and can be stopped early", () => {
    const cluster = new Scaling();
    cluster.scale({ pgNum: 256 });
    cluster.run(2);
    const { map } = cluster;
    cluster.step({ type: "deposed" });
    cluster.elect({ map });
    cluster.scale({ pgNum: 24 });
    expect(cluster.run(10).at(-1)).toEqual([24, 24, 24]);
  });

  test.each([
    [{ pgNum: 3 }, /pg_num .*4 to 3\b/],
    [{ pgNum: 1_024 }, /256 PGs per OSD \(max 250\)/],
    [{ pgNum: 2 ** 32 - 1 }, /between 1 and 65536/],
    [{}, /no setting specified/],
  ])("rejects %o", (fields, message) => {
    const cluster = new Scaling();
    expect(cluster.scale(fields)).toMatchObject({
      code: "INVALID",
      message: expect.stringMatching(message),
    });
    expect(cluster.map).toBe(MAP);
  });

  test("counts a pending split against the PG limit", () => {
    const cluster = new Scaling();
    cluster.scale({ pgNum: 990 });
    const create = { type: "poolCreate", name: "new", application: "", confirm: false } as const;
    expect(cluster.execute(create)).toMatchObject({ type: "rejected", code: "INVALID" });
  });

  test("has a preview that includes the later moves", () => {
    const cluster = new Scaling();
    cluster.totals = { objects: 4_000, bytes: 4_000 };
    cluster.run(1);
    const commands = [{ type: "poolScale", name, pgNum: 64 }] as const;
    const callId = cluster.send(OPERATOR, { type: "preview", commands });
    while (cluster.responseTo(callId) === undefined) cluster.endBatch();
    const response = cluster.responseTo(callId);
    const { pgs = 0, bytes = 0 } = response?.type === "impact" ? response.impact : {};
    expect(pgs).toBeGreaterThan(50);
    // A random placement keeps about a quarter of the 12,000 replicated bytes in place.
    expect(bytes).toBeGreaterThan(7_000);
    expect(bytes).toBeLessThan(10_000);
  });
});

describe("the autoscaler", () => {
  const storing = (cluster: Scaling, bytes: number): Scaling =>
    Object.assign(cluster, { totals: { objects: 0, bytes } });

  test("splits a pool that has outgrown its PGs", () => {
    const cluster = storing(new Scaling(), 100 * GIB);
    expect(cluster.run(30).at(-1)).toEqual([256, 256, 256]);
    expect(cluster.events).not.toContainEqual(expect.stringContaining("POOL_TOO_FEW_PGS"));
    expect(cluster.events).toContain(`autoscaler: set pg_num 256 on pool "${name}"`);
  });

  test("stays within the PG limit", () => {
    const cluster = storing(new Scaling(MAP, { pgsPerOsdMax: 20 }), 100 * GIB);
    expect(cluster.run(20).at(-1)).toEqual([64, 64, 64]);
  });

  test("leaves a pool alone if it is small or has opted out, or the autoscaler is off", () => {
    const optedOut = storing(new Scaling(), 100 * GIB);
    optedOut.scale({ autoscale: false });
    const off = storing(new Scaling(MAP, { autoscaler: "off" }), 100 * GIB);
    for (const cluster of [storing(new Scaling(), GIB / 16), optedOut, off]) {
      expect(cluster.run(5).at(-1)).toEqual([4, 4, 4]);
    }
    expect(off.events).toContainEqual(expect.stringContaining("POOL_TOO_FEW_PGS"));
  });
});

test("the balancer waits for a split, and starts with the pool that has the most data", () => {
  const map = buildOsdMap(TREE, { pools: [{ pgNum: 4 }, { pgNum: 8 }] });
  const cluster = new Scaling(map, { balancerInterval: 1_000 });
  cluster.totals = { objects: 0, bytes: 40 };
  cluster.scale({ pgNum: 6 });
  cluster.run(5);
  const [first] = cluster.effectsOf("balance");
  expect(first?.map.pools.get(POOL)?.pgpNum).toBe(6);
  expect(first?.pools).toEqual([2, 1]);
});

test("children stay on their parent's OSDs until pgp_num reaches them", () => {
  const [upmapped, remapped] = [0, 1].map((seed) => ({ pool: POOL, seed }));
  const [from = 0] = placementOf(MAP).pgToUp({ pool: POOL, seed: 0 }).osds;
  const items = [{ from: osdId(from), to: osdId(from ^ 1) }];
  const before: OsdMap = {
    ...MAP,
    pgUpmapItems: pgTable([[assertDefined(upmapped, "a PG"), items]]),
    pgTemp: pgTable([[assertDefined(remapped, "a PG"), [0, 4, 8].map(osdId)]]),
  };
  const after = splitPgs(before, POOL, 13);
  for (let seed = 0; seed < 13; seed++) {
    const parent = placementOf(before).pgToActing({ pool: POOL, seed: stableMod(seed, 4) });
    expect(placementOf(after).pgToActing({ pool: POOL, seed })).toEqual(parent);
  }
  const { pgUpmapItems } = movePgs(after, POOL, 5);
  const hasItems = (seed: number) => pgEntry(pgUpmapItems, { pool: POOL, seed }) !== undefined;
  expect([0, 4, 8, 12].map(hasItems)).toEqual([true, false, true, false]);
});
