/** When a backfill target knows the size of an incoming PG (invariant O27). */
import { expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { isSizeKnown } from "../../../osd/daemon/backfill-space.ts";
import { PgCluster, type ThreeOsds } from "../pg/pg-cluster.ts";

test("a new member of an empty PG knows its size, although the PG has too few members", async () => {
  const cluster = await PgCluster.start({ osds: 4, minSize: 3, upmap: [0, 1, 2].map(osdId) });
  cluster.stopAtOnce([1, 2].map(osdId));
  cluster.remap([0, 1, 3].map(osdId));
  await cluster.advance(5_000);
  expect(cluster.primary?.phase).toBe("peered");
  expect(cluster.acting.map((osd) => isSizeKnown(cluster.pgOn(osd)))).toEqual([true, true]);
});

test("a copy that has been reset does not know the size until it is activated", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const [, , replica] = cluster.acting as ThreeOsds;
  await cluster.put("a", "data");
  expect(isSizeKnown(cluster.pgOn(replica))).toBe(true);
  cluster.stop(replica);
  await cluster.put("b", "data");
  cluster.trimMaps();
  cluster.shouldDrop = ({ type }) => type === "activate";
  await cluster.restart(replica);
  await cluster.advance(3_000);
  expect(cluster.pgOn(replica)?.local.info.lastIntervalStarted).toBeGreaterThan(0);
  expect(isSizeKnown(cluster.pgOn(replica))).toBe(false);
  cluster.shouldDrop = () => false;
  await cluster.untilClean();
  expect(isSizeKnown(cluster.pgOn(replica))).toBe(true);
});
