import { beforeAll, describe, expect, test } from "vitest";
import {
  formatDistributions,
  measureDistributions,
} from "../../../../cli/commands/map/balancer.ts";
import { balanceUpmaps } from "../../../../cluster/balancer/upmap.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { placementMapOf, placementOf } from "../../../../cluster/map/osd-map-placement.ts";
import { updatePgTable } from "../../../../cluster/map/pg-table.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";
import { withDown } from "../../../controller/stats/stats-fixture.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const cluster = KelpCluster.use(beforeAll, { osds: 3 });

test("shows the balancer's state and the PG distribution", async () => {
  await cluster.out("pool", "create", "rbd", "16");
  await cluster.out("config", "set", "controller", "balancer", "off");
  await cluster.out("cluster", "flag", "set", "norebalance");
  const out = await cluster.out("pg", "balancer");
  expect(out).toMatch(/^balancer +off \(controller\)\n/);
  expect(out).toContain("norebalance is set: balancing is paused\n");
  expect(out).toMatch(/\nrbd +16 +3 +0 +0\.0\.\.0\.0 +0\.00 +0\.0\.\.0\.0 +0\.00\n$/);
  expect(await cluster.json("pg", "balancer")).toMatchObject({
    flags: ["norebalance"],
    pools: [{ name: "rbd", osdCount: 3 }],
  });
});

const TREE = { racks: 1, hosts: 4, osds: 2 };
const PLAIN = buildOsdMap(TREE, { pools: [{ pgNum: 64, name: "rbd" }] });

describe("PG distribution", () => {
  test("matches a direct count against equal targets", () => {
    const [pool] = measureDistributions(PLAIN);
    const counts = new Map<number, number>();
    for (let seed = 0; seed < 64; seed++) {
      const { osds } = placementOf(PLAIN).pgToRaw({
        pool: assertDefined(pool, "a pool").pool,
        seed,
      });
      for (const osd of osds) counts.set(osd, (counts.get(osd) ?? 0) + 1);
    }
    const fair = (64 * 3) / 8;
    const deviations = [...counts.values()].map((count) => count - fair);
    expect(pool?.osdCount).toBe(8);
    expect(pool?.crush?.above).toBeCloseTo(Math.max(...deviations));
    expect(pool?.crush?.below).toBeCloseTo(-Math.min(...deviations));
    const mean = deviations.reduce((sum, off) => sum + off * off, 0) / 8;
    expect(pool?.crush?.deviation).toBeCloseTo(Math.sqrt(mean));
    expect(pool?.upmapped).toEqual(pool?.crush);
  });

  test("improves with the balancer's upmaps", () => {
    const { set } = balanceUpmaps(placementMapOf(PLAIN)).changes;
    const balanced = { ...PLAIN, pgUpmapItems: updatePgTable(PLAIN.pgUpmapItems, set) };
    const [pool] = measureDistributions(balanced);
    expect(pool?.upmapCount).toBe(set.length);
    expect(pool?.upmapped?.deviation).toBe(0);
    expect(formatDistributions(measureDistributions(balanced)).join("")).toMatchInlineSnapshot(`
      "POOL  PGS  OSDS  UPMAPS      BY CRUSH  STDDEV  WITH UPMAPS  STDDEV
      rbd    64     8      14  -10.0..+12.0    6.36     0.0..0.0    0.00
      "
    `);
  });

  test("excludes PGs on down OSDs", () => {
    const [allUp] = measureDistributions(PLAIN);
    const [pool] = measureDistributions(withDown(PLAIN, 0));
    expect(pool?.osdCount).toBe(7);
    const balance = (spread: typeof pool): number =>
      (spread?.crush?.above ?? 0) + (spread?.crush?.below ?? 0);
    expect(balance(pool)).toBeLessThanOrEqual(balance(allUp) + 1);
    expect(pool?.crush?.above).toBeGreaterThan(0);
  });

  test("is unknown if no rule matches the pool", () => {
    const map = buildOsdMap(TREE, { pools: [{ pgNum: 4, name: "x", rule: 9 }] });
    expect(measureDistributions(map)).toMatchObject([{ osdCount: 0 }]);
    expect(formatDistributions(measureDistributions(map))[1]).toMatch(
      /^x +4 +0 +0 +\? +\? +\? +\?\n$/,
    );
  });
});
