/** When a backfill target knows the size of an incoming PG (invariant O27). */
import { expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { BackfillSpace, isSizeKnown } from "../../../osd/daemon/backfill-space.ts";
import { Failsafe } from "../../../osd/daemon/failsafe.ts";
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

test("a nearfull target has no room for one PG until it knows the size of another", async () => {
  const cluster = await PgCluster.start({ osds: 4, pgNum: 2 });
  const [first, second] = cluster.pgs;
  for (const pg of [first, second]) cluster.remap([0, 1, 2].map(osdId), pg);
  await cluster.untilClean();
  const target = cluster.osd(osdId(3));
  const readRoomBytes = async (): Promise<number> => {
    const { map } = cluster;
    const totalBytes = 2 ** 30;
    const usedBytes = (totalBytes * (map.ratios.nearfull + map.ratios.backfillfull)) / 2;
    const space = { totalBytes, usedBytes };
    const failsafe = new Failsafe(
      {
        self: target.id,
        clock: cluster.clock,
        store: { space: async () => space },
        fullRatio: () => 1,
        notifyPeers: () => {},
        mayRefuseRecovery: () => true,
        fail: (error) => cluster.fail(error),
      },
      space,
    );
    const host = { map, self: target.id, store: target.store };
    const pg = assertDefined(cluster.pgOn(target.id), "the first PG");
    const request = new BackfillSpace(host, failsafe, target.pgs).requestFor(pg);
    return (await cluster.waitFor(request)).maxBytes();
  };

  cluster.shouldDrop = (message) => message.type === "activate" && message.pg.seed === second?.seed;
  for (const pg of [first, second]) cluster.remap([0, 1, 3].map(osdId), pg);
  await cluster.advance(3_000);
  expect(isSizeKnown(cluster.pgOn(target.id))).toBe(true);
  expect(await readRoomBytes()).toBeLessThan(0);
  cluster.shouldDrop = () => false;
  await cluster.untilClean();
  expect(await readRoomBytes()).toBeGreaterThan(0);
});
