/** Invariants C21 and C22 for random sequences of new disks, failures and controller elections. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { pgState } from "../../../cluster/map/pg-state.ts";
import { countSpareHosts } from "../../../cluster/map/tolerance.ts";
import { surveyHardware } from "../../../controller/commands/replication.ts";
import { IS_LONG_RUN } from "../../sim/engine/seeds.ts";
import { listMappings, measureSpread, POOL, SLOTS_PER_HOST } from "../commands/erasure-fixture.ts";
import { osds } from "../commands/fixture.ts";
import { Cluster } from "./redundancy-harness.ts";

const steps = fc.record({
  action: fc.constantFrom("add", "add", "add", "osdOut", "osdIn", "elect"),
  host: fc.nat(3),
  disks: fc.integer({ min: 1, max: 4 }),
  weight: fc.constantFrom(1, 1, 8, 0.05),
  bytes: fc.constantFrom(1, 1, 150, 300),
  isClean: fc.boolean(),
});

/**
 * The fewest hosts and replicas of any PG, measured from the mappings rather than the rule. With
 * uneven weights, all PGs can happen to span more hosts than the rule guarantees.
 */
function measure({ map, state }: Cluster) {
  const hostCounts = listMappings(map).map(
    (members) => new Set(members.map((osd) => map.osds.get(osd)?.host)).size,
  );
  const { size = 0, minSize = 0 } = map.poolSettings.get(POOL) ?? {};
  const [replicas, perHost] = measureSpread(map);
  const { osdCounts = [] } = surveyHardware(map, state.settings) ?? {};
  const loads = osdCounts.map((disks) => Math.min(disks, perHost));
  const guaranteedHosts = countSpareHosts(loads, replicas - 1) + 1;
  return { hosts: Math.min(...hostCounts), guaranteedHosts, replicas, size, minSize };
}

function checkStep(cluster: Cluster, isClean: boolean): void {
  const before = measure(cluster);
  cluster.check();
  const after = measure(cluster);
  expect(after.hosts).toBeGreaterThanOrEqual(before.hosts);
  if (after.replicas < before.replicas) expect(after.hosts).toBeGreaterThan(before.guaranteedHosts);
  expect(after.size).toBeGreaterThanOrEqual(Math.min(before.size, 3));
  if (after.size !== before.size) expect(after.replicas).toBe(after.size);
  if (after.minSize !== before.minSize)
    expect([after.minSize, isClean, after.size]).toEqual([2, true, before.size]);
}

test("no automatic step lowers redundancy or blocks a PG, and the steps end", async () => {
  const property = fc.property(
    fc.integer({ min: 1, max: 4 }),
    fc.integer({ min: 1, max: 3 }),
    fc.array(steps, { minLength: 2, maxLength: 8 }),
    (firstDisks, m, story) => {
      const cluster = new Cluster([firstDisks, 0, 0, 0], { gatewayDataErasure: { k: 3, m } });
      for (const { action, host, disks, weight, bytes, isClean } of story) {
        if (action === "add") cluster.addHost(host, disks, weight);
        else if (action === "elect") {
          const { map } = cluster;
          cluster.step({ type: "deposed" });
          cluster.elect({ map });
        } else cluster.force({ type: action, osds: osds(host * SLOTS_PER_HOST) });
        cluster.pgStat = { bytes, state: pgState("active", isClean ? "clean" : "backfilling") };
        checkStep(cluster, isClean);
      }
      cluster.pgStat = {};
      for (let round = 0; round < 2; round++) checkStep(cluster, true);
      const { poolSettings } = cluster.map;
      cluster.check();
      expect(cluster.map.poolSettings).toEqual(poolSettings);
    },
  );
  await fc.assert(property, { numRuns: IS_LONG_RUN ? 400 : 30 });
});
