import { describe, expect, test } from "vitest";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { ALL_PG_KEYS } from "../../../osd/pg/state/pg-keys.ts";
import { CREATE, PgCluster, type ThreeOsds, type TwoOsds } from "./pg-cluster.ts";

describe("an OSD with a gap in its map history (O29)", () => {
  /** The PG moves while one OSD is down, and the maps of that period are then trimmed. */
  async function withMapGap() {
    const cluster = await PgCluster.start({ osds: 3, size: 2, minSize: 1 });
    await cluster.put("a", "old");
    const [stale, second] = cluster.acting as TwoOsds;
    cluster.stop(stale);
    cluster.setWeight(stale, 0);
    await cluster.untilClean();
    const third = cluster.acting.find((osd) => osd !== second) as OsdId;
    cluster.trimMaps();
    return { cluster, stale, second, third };
  }

  test("learns the past intervals that it missed from other OSDs before it activates as primary", async () => {
    const { cluster, stale, second, third } = await withMapGap();
    cluster.stop(third);
    await cluster.put("a", "new");
    cluster.stop(second);
    cluster.shouldDrop = ({ type }) => type === "notify";
    await cluster.restart(third);
    await cluster.restart(stale);
    cluster.setWeight(stale, WEIGHT_ONE);
    await cluster.advance(50);
    expect(cluster.acting[0]).toBe(stale);
    // Start another interval before any notify has reached it.
    cluster.markDown(third);
    await cluster.restart(third);
    await cluster.advance(50);
    cluster.shouldDrop = () => false;
    await cluster.until(
      "a PG blocked on the OSD with the last write",
      () => cluster.primary?.blocker !== undefined,
    );
    expect(cluster.primary?.blocker).toEqual({ type: "down", blockedBy: new Set([second]) });
    await cluster.restart(second);
    expect(await cluster.get("a")).toBe("new");
    await cluster.untilClean();
  });

  test("removes a PG that no longer maps to it", async () => {
    const { cluster, stale } = await withMapGap();
    await cluster.restart(stale);
    await cluster.until("the PG's removal", () => cluster.pgOn(stale) === undefined);
    expect(await cluster.dataOn(stale, "a")).toBeUndefined();
  });
});

test("startInterval is idempotent", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  for (const osd of cluster.osds.values()) {
    const pg = osd.pgs.get(cluster.pg);
    const before = [pg?.primary, pg?.replica];
    pg?.startInterval();
    expect([pg?.primary, pg?.replica]).toEqual(before);
  }
  await cluster.put("a", "one");
});

const NAMES = Array.from({ length: 100 }, (_, index) => `o${index}`);

async function countRemaining(cluster: PgCluster, id: OsdId): Promise<number> {
  const { store } = cluster.osd(id);
  const objects = await store.list({ pool: cluster.pg.pool, limit: 1_000 });
  let count = objects.length;
  for await (const _ of store.scanRecords(ALL_PG_KEYS)) count += 1;
  return count;
}

test("deleting a pool removes all its data, even on an OSD that restarts midway", async () => {
  const cluster = await PgCluster.start({ osds: 3, pgNum: 4 });
  await cluster.waitFor(Promise.all(NAMES.map((name) => cluster.operate(name, CREATE))));
  const [first] = [...cluster.osds.keys()] as [OsdId];
  const { pool } = cluster.pg;
  cluster.publish((map) => {
    const [pools, poolSettings] = [new Map(map.pools), new Map(map.poolSettings)];
    pools.delete(pool);
    poolSettings.delete(pool);
    return { ...map, pools, poolSettings };
  });
  await cluster.advance(6);
  expect(await cluster.waitFor(countRemaining(cluster, first))).toBeGreaterThan(0);
  cluster.stop(first);
  await cluster.restart(first);
  await cluster.until("the removal of all PGs", () =>
    [...cluster.osds.values()].every(({ pgs }) => [...pgs].length === 0),
  );
  for (const id of cluster.osds.keys()) {
    expect([id, await cluster.waitFor(countRemaining(cluster, id))]).toEqual([id, 0]);
  }
});

test.each([1, 2, 3, 4, 5])(
  "a stray leaves nothing behind if its interval ends %i ms into the removal",
  async (afterMs) => {
    const cluster = await PgCluster.start({ osds: 4, size: 2, minSize: 1 });
    const [stray] = cluster.acting as TwoOsds;
    await cluster.put("a", "one");
    let isRemoving = false;
    cluster.shouldDrop = (message) => {
      isRemoving ||= message.type === "notifyAck" && message.shouldRemove;
      return false;
    };
    cluster.setWeight(stray, 0);
    await cluster.until("the stray's removal to start", () => isRemoving);
    await cluster.advance(afterMs);
    const [, second] = cluster.acting as TwoOsds;
    cluster.markDown(second);
    await cluster.advance(50);
    cluster.markUp(second);
    await cluster.untilClean();
    const isPgRemoved = () => cluster.pgOn(stray) === undefined;
    await cluster.until("the stray's removal to finish", isPgRemoved);
    expect(await cluster.waitFor(countRemaining(cluster, stray))).toBe(0);
  },
);

test("a PG with an undersized up set keeps its acting members and stops changing the map", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  await cluster.put("a", "one");
  const [, , last] = cluster.acting as ThreeOsds;
  cluster.setWeight(last, 0);
  await cluster.advance(100);
  await cluster.untilClean();
  expect(cluster.acting).toContain(last);
  const { epoch } = cluster.map;
  await cluster.advance(10_000);
  expect(cluster.map.epoch).toBe(epoch);
  cluster.setWeight(last, WEIGHT_ONE);
  await cluster.untilClean();
  expect(await cluster.get("a")).toBe("one");
});

test("a PG below min_size blocks writes until enough OSDs return", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const [first, second, third] = cluster.acting as ThreeOsds;
  cluster.stop(second);
  cluster.stop(third);
  await cluster.until("a peered PG", () => cluster.primary?.phase === "peered");
  const writing = cluster.operate("a", CREATE);
  await cluster.advance(3_000);
  // The interval must not count as started, because its only OSD may never return.
  expect(cluster.pgOn(first)?.local.info.history.lastIntervalStarted).toBeLessThan(
    cluster.map.epoch - 1,
  );
  cluster.stop(first);
  await cluster.restart(second);
  await cluster.restart(third);
  expect((await cluster.waitFor(writing)).type).toBe("operationResult");
});

test("a PG becomes clean on other OSDs after one is marked out", async () => {
  const cluster = await PgCluster.start({ osds: 4, pgNum: 4 });
  for (const object of ["a", "b", "c", "d"]) await cluster.put(object, object);
  const [first] = cluster.acting as [OsdId];
  cluster.stop(first);
  cluster.setWeight(first, 0);
  await cluster.untilClean();
  const rest = [...cluster.osds.keys()];
  for (const object of ["a", "b", "c", "d"]) {
    expect(await cluster.copiesOf(object, rest)).toEqual(rest.map(() => object));
  }
});

test("norebalance pauses backfill unless the PG is degraded", async () => {
  const cluster = await PgCluster.start({ osds: 4 });
  await cluster.put("a", "one");
  const acting = cluster.acting as ThreeOsds;
  const [, , last] = acting;
  const spare = [...cluster.osds.keys()].find((osd) => !acting.includes(osd)) as OsdId;
  cluster.publish((map) => ({ ...map, flags: new Set(map.flags).add("norebalance") }));
  cluster.setWeight(last, 0);
  await cluster.advance(10_000);
  expect(cluster.acting).toContain(last);
  expect(await cluster.dataOn(spare, "a")).toBeUndefined();
  cluster.stop(last);
  await cluster.untilClean();
  expect(await cluster.dataOn(spare, "a")).toBe("one");
});

test("a restarted OSD reconstructs every interval that it missed", async () => {
  const cluster = await PgCluster.start({ osds: 4, minSize: 1 });
  const [first, second, third] = cluster.acting as ThreeOsds;
  cluster.stop(third);
  await cluster.put("a", "one");
  cluster.stop(second);
  await cluster.put("a", "two");
  await cluster.restart(second);
  await cluster.put("a", "three");
  const known = cluster.pgOn(first)?.local.info.pastIntervals ?? [];
  expect(known.length).toBeGreaterThanOrEqual(3);
  cluster.shouldDrop = ({ type }) => type === "activate";
  await cluster.restart(third);
  await cluster.advance(100);
  const found = cluster.pgOn(third)?.local.info.pastIntervals ?? [];
  expect(found.map(({ acting }) => acting)).toEqual(
    expect.arrayContaining(known.map(({ acting }) => acting)),
  );
});

describe("a PG that its primary does not have", () => {
  test("is recovered from a stray OSD and never created empty (O29)", async () => {
    const cluster = await PgCluster.start({ osds: 4, size: 2, minSize: 1 });
    await cluster.put("a", "one");
    const [first, second] = cluster.acting as ThreeOsds;
    cluster.stop(first);
    cluster.stop(second);
    for (const osd of [first, second]) cluster.setWeight(osd, 0);
    await cluster.advance(5_000);
    expect(cluster.acting).toHaveLength(2);
    expect(cluster.primary).toBeUndefined();
    await cluster.restart(first);
    expect(await cluster.get("a")).toBe("one");
    await cluster.untilClean();
    expect(cluster.acting).not.toContain(first);
  });

  test("is created on all its OSDs while the map lists it as creating", async () => {
    const cluster = await PgCluster.start({ osds: 4, pgNum: 16 });
    const names = Array.from({ length: 32 }, (_, index) => `o${index}`);
    for (const name of names) await cluster.put(name, name);
    const counts = [...cluster.osds.values()].map(({ pgs }) => [...pgs].length);
    expect(counts.reduce((sum, count) => sum + count)).toBe(48);
  });
});
