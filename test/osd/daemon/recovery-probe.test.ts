import { expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { type Epoch, epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import { type PgStateName, pgState } from "../../../cluster/map/pg-state.ts";
import type { PgRow } from "../../../cluster/message/query.ts";
import { RecoveryProbe } from "../../../osd/daemon/recovery-probe.ts";

const CLEAN: PgStateName[] = ["active", "clean"];

/** The controller lists one PG per page. Each is given as its report epoch and states. */
function createProbe(...pgs: [number, PgStateName[]][]) {
  const cluster = { pgs, upFrom: epoch(5) as Epoch | undefined, isReachable: true, queryCount: 0 };
  const probe = new RecoveryProbe({
    osd: osdId(1),
    upFrom: () => cluster.upFrom,
    hasPgs: () => true,
    controller: {
      request: async (query) => {
        cluster.queryCount += 1;
        if (!cluster.isReachable) throw new ClusterError("TIMEOUT", "no response");
        const seed = query.type === "queryPgs" && query.after ? query.after.seed + 1 : 0;
        const pg = { pool: poolId(1), seed };
        const rows = cluster.pgs
          .slice(seed, seed + 1)
          .map(
            ([reportEpoch, states]) => ({ pg, reportEpoch, state: pgState(...states) }) as PgRow,
          );
        return { type: "pgs", rows, next: seed + 1 < cluster.pgs.length ? pg : undefined };
      },
    },
  });
  return { cluster, check: () => probe.whyNotRecovered() };
}

test.each<[number, PgStateName[], string | undefined]>([
  [5, CLEAN, undefined],
  [5, ["active", "remapped", "misplaced", "backfilling"], undefined],
  [4, CLEAN, "PG 1.1 has not been reported since the OSD came up"],
  [5, ["peering"], "PG 1.1 is peering"],
  [5, ["active", "degraded"], "PG 1.1 is active+degraded"],
  [5, ["active", "undersized"], "PG 1.1 is active+undersized"],
])("a report of epoch %i with the states %j yields %s", async (reportEpoch, states, expected) => {
  expect(await createProbe([5, CLEAN], [reportEpoch, states]).check()).toBe(expected);
});

test("fails while the controller does not list the PGs that the OSD has", async () => {
  expect(await createProbe().check()).toContain("no PGs");
});

test("keeps passing without the controller until the OSD goes down", async () => {
  const { cluster, check } = createProbe([5, CLEAN]);
  expect(await Promise.all([check(), check()])).toEqual([undefined, undefined]);
  cluster.isReachable = false;
  expect([await check(), cluster.queryCount]).toEqual([undefined, 1]);
  cluster.upFrom = undefined;
  expect(await check()).toContain("not up");
  cluster.upFrom = epoch(7);
  expect(await check()).toMatch(/controller: no response$/);
});
