import { expect, test } from "vitest";
import { balanceUpmaps } from "../../../cluster/balancer/upmap.ts";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementMapOf } from "../../../cluster/map/osd-map-placement.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import { BalancerThread } from "../../../controller/daemon/balancer-thread.ts";
import {
  type BalanceTask,
  buildBalanceTask,
  MAX_CHANGES_PER_RUN,
  work,
} from "../../../controller/daemon/balancer-worker.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";

const BUILD = new URL("../../../build/", import.meta.url);
const TREE = { racks: 3, hosts: 3, osds: 2 };

/** A map with both kinds of upmaps, and with a down, an out and a reweighted OSD. */
function unevenMap(): OsdMap {
  const map = buildOsdMap(TREE, {
    pools: [
      { pgNum: 128, size: 3 },
      { pgNum: 32, size: 2, type: "erasure" },
    ],
    osd: (id) => ({ 3: { up: false }, 5: { weight: 0 }, 7: { weight: 0x8000 } })[id] ?? {},
  });
  const at = (seed: number) => ({ pool: poolId(1), seed });
  return {
    ...map,
    pgUpmap: pgTable([[at(1), [osdId(0), osdId(8), osdId(14)]]]),
    pgUpmapItems: pgTable([[at(2), [{ from: osdId(1), to: osdId(9) }]]]),
  };
}

test("a serialized balancer task gives the same plan as the full map", () => {
  const map = unevenMap();
  const plan = balanceUpmaps(placementMapOf(map), {
    maxMisplacedRatio: 1,
    maxChanges: MAX_CHANGES_PER_RUN,
  });
  expect(plan.changes.set.length).toBeGreaterThan(10);
  expect(work(buildBalanceTask(map))).toEqual(plan.changes);
});

test("a balancer task includes the misplaced ratio limit", () => {
  const map = unevenMap();
  const throttled = work(buildBalanceTask(map, { maxMisplacedRatio: 0.01 })).set.length;
  expect(throttled).toBeLessThan(work(buildBalanceTask(map)).set.length);
});

test("the thread survives a failed task, bounds its queue and computes the same plan", async () => {
  const thread = new BalancerThread(new URL("controller/daemon/balancer-worker.js", BUILD));
  await expectRejection(thread.run({} as BalanceTask), "REMOTE_FAILED");
  const task = buildBalanceTask(unevenMap());
  const results = await Promise.allSettled(
    [task, task, task, task, task].map((each) => thread.run(each)),
  );
  const value = work(task);
  expect(results).toMatchObject([
    { value },
    { value },
    { value },
    { value },
    { status: "rejected" },
  ]);
  await thread.close();
  await expectRejection(thread.run(task), "INTERRUPTED");
});
