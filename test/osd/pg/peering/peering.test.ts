import { describe, expect, test } from "vitest";
import type { OsdId } from "../../../../cluster/base/ids.ts";
import { pgTable } from "../../../../cluster/map/pg-table.ts";
import { WEIGHT_ONE } from "../../../../crush/map/weight.ts";
import { GRANT_MS } from "../../../../osd/daemon/leases.ts";
import { CREATE, PgCluster, READ, type ThreeOsds, type TwoOsds } from "../pg-cluster.ts";

test("peering blocks until an OSD that may have acknowledged writes returns", async () => {
  const cluster = await PgCluster.start({ osds: 3, minSize: 1 });
  const [first, second, third] = cluster.acting as ThreeOsds;
  cluster.stop(third);
  await cluster.put("a", "before");
  cluster.stop(second);
  await cluster.put("a", "only on the first");
  cluster.stop(first);
  await cluster.restart(second);
  await cluster.restart(third);
  await cluster.until("a down PG", () => cluster.primary?.blocker?.type === "down");
  expect(cluster.primary?.blocker).toEqual({ type: "down", blockedBy: new Set([first]) });
  await cluster.advance(5_000);
  expect(cluster.primary?.phase).toBe("peering");
  await cluster.restart(first);
  expect(await cluster.get("a")).toBe("only on the first");
});

test("recreating a PG that has just become active keeps its data", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  await cluster.put("a", "one");
  cluster.publish((map) => ({ ...map, creating: pgTable([[cluster.pg, map.epoch]]) }));
  await cluster.until("the end of the creation", () => cluster.map.creating.size === 0);
  expect(await cluster.get("a")).toBe("one");
});

test("a write that only the primary received is rolled back", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  await cluster.put("a", "one");
  const [first, ...others] = cluster.acting as ThreeOsds;
  cluster.shouldDrop = (message) => message.type === "replicate";
  const change = [{ type: "writeFull", length: 4 }] as const;
  const lost = cluster.sendOnce(first, "a", change, { data: "lost", sequence: 7 });
  void cluster.sendOnce(first, "new", CREATE, { sequence: 8 });
  await cluster.advance(10);
  expect(await cluster.dataOn(first, "a")).toBe("lost");
  cluster.stop(first);
  cluster.shouldDrop = () => false;
  await cluster.put("b", "two");
  await cluster.restart(first);
  await cluster.untilClean();
  expect(await cluster.waitFor(lost)).toBeUndefined();
  for (const osd of [first, ...others]) {
    const found = ["a", "b", "new"].map((object) => cluster.dataOn(osd, object));
    expect(await Promise.all(found)).toEqual(["one", "two", undefined]);
  }
});

test("a PG continues with a partial copy after its only complete OSD is marked lost", async () => {
  const cluster = await PgCluster.start({ osds: 3, size: 2, minSize: 1, logEntries: 50 });
  const [first, second] = cluster.acting as TwoOsds;
  await cluster.put("a", "one");
  cluster.stop(second);
  await cluster.put("a", "two");
  await cluster.overflowLog();
  // The OSD needs backfill, which is never admitted.
  cluster.admit = () => new Promise(() => {});
  await cluster.restart(second);
  const target = () => cluster.primary?.peers.find(({ osd }) => osd === second);
  await cluster.until("a backfill target", () => target()?.isComplete === false);
  cluster.stop(first);
  await cluster.until("a down PG", () => cluster.primary?.blocker?.type === "down");
  cluster.admit = () => Promise.resolve();
  cluster.markLost(first);
  cluster.setWeight(first, 0);
  // The survivor's log names an object that only the lost OSD had.
  await cluster.untilUnfound(1);
  await cluster.runCommand("delete-unfound");
  await cluster.untilClean();
  expect(await cluster.get("a")).toBe("one");
  await cluster.put("a", "three");
  expect(await cluster.get("a")).toBe("three");
});

test("a partial copy is not used if a former member goes down while it is queried", async () => {
  const cluster = await PgCluster.start({ osds: 3, size: 2, minSize: 1, logEntries: 50 });
  const [first, second] = cluster.acting as TwoOsds;
  await cluster.put("a", "one");
  cluster.admit = () => new Promise(() => {});
  cluster.stop(second);
  cluster.setWeight(second, 0);
  await cluster.overflowLog();
  cluster.stop(first);
  let isQueried = false;
  cluster.shouldDrop = ({ type }, _, to) => {
    isQueried ||= type === "queryInfo" && to === second;
    return type === "notify" || to === second;
  };
  await cluster.restart(second);
  cluster.markLost(first);
  await cluster.until("a query of the former member", () => isQueried);
  cluster.stop(second);
  await cluster.advance(20_000);
  cluster.shouldDrop = () => false;
  await cluster.restart(second);
  expect(await cluster.get("a")).toBe("one");
});

test("a partial backfill restarts when the PG falls back to an older log", async () => {
  const cluster = await PgCluster.start({ osds: 3, size: 2, minSize: 1, logEntries: 50 });
  const names = Array.from({ length: 300 }, (_, index) => `o${index}`);
  await cluster.putAll(names, "old");
  const [first, second] = cluster.acting as TwoOsds;
  cluster.stop(second);
  await cluster.putAll(names, "new");
  await cluster.overflowLog();
  let count = 0;
  cluster.admit = () => {
    count += 1;
    return count <= 1 ? Promise.resolve() : new Promise(() => {});
  };
  cluster.setWeight(second, 0);
  const hasBackfillStarted = () =>
    cluster.primary?.peers.some(({ lastBackfill }) => lastBackfill?.byteLength);
  await cluster.until("a partly backfilled target", () => Boolean(hasBackfillStarted()));
  cluster.stop(first);
  cluster.admit = () => Promise.resolve();
  await cluster.restart(second);
  cluster.markLost(first);
  cluster.setWeight(first, 0);
  cluster.setWeight(second, WEIGHT_ONE);
  await cluster.untilClean();
  for (const osd of cluster.acting) expect(await cluster.dataOn(osd, "o0")).toBe("old");
});

test("history updates are retried, so a new primary does not wait for former members", async () => {
  const cluster = await PgCluster.start({ osds: 4, size: 2, minSize: 1 });
  await cluster.put("a", "one");
  const before = cluster.acting as TwoOsds;
  let count = 0;
  cluster.shouldDrop = ({ type }) => {
    if (type === "history") count += 1;
    return type === "history" && count <= 8;
  };
  for (const osd of before) cluster.setWeight(osd, 0);
  await cluster.untilClean();
  await cluster.advance(200_000);
  for (const osd of before) cluster.stop(osd);
  cluster.stop(cluster.acting[0] as OsdId);
  expect(await cluster.get("a")).toBe("one");
});

describe("an isolated former primary", () => {
  test("serves no stale read when its successor's interval ends early (O2)", async () => {
    const cluster = await PgCluster.start({ osds: 5 });
    await cluster.put("a", "old");
    const [oldPrimary] = cluster.acting as ThreeOsds;
    await cluster.advance(200);
    cluster.isolate(oldPrimary);
    expect((await cluster.waitFor(cluster.sendOnce(oldPrimary, "a", READ)))?.text).toBe("old");
    cluster.markDown(oldPrimary);
    const isWaiting = (): boolean => {
      const { primary } = cluster;
      return primary?.phase === "activating" && primary.peers.length > 0;
    };
    await cluster.until("a new primary waiting out the lease", isWaiting);
    // The new primary has activated its replicas, so earlier intervals could appear obsolete.
    const [next] = cluster.acting as ThreeOsds;
    cluster.setWeight(oldPrimary, 0);
    await cluster.put("a", "new");
    expect(cluster.acting[0]).toBe(next);
    expect((await cluster.waitFor(cluster.sendOnce(oldPrimary, "a", READ)))?.text).not.toBe("old");
  });

  test("waits only once for the lease of a primary that stays down (O2)", async () => {
    const cluster = await PgCluster.start({ osds: 3, size: 3, minSize: 1 });
    await cluster.put("a", "old");
    const [first, second] = cluster.acting as TwoOsds;
    cluster.stop(first);
    expect(await cluster.get("a")).toBe("old");
    // The new primary hands the PG over, and can tell its successor that it has stopped reading.
    cluster.setWeight([second], 0);
    await cluster.advance(GRANT_MS / 4);
    expect(cluster.acting[0]).not.toBe(second);
    expect(cluster.primary?.phase).toBe("active");
  });

  test("serves no stale read when the OSDs that granted its lease have left the PG (O2)", async () => {
    const cluster = await PgCluster.start({ osds: 4, size: 2, minSize: 1 });
    await cluster.put("a", "old");
    const [third, fourth] = cluster.acting as TwoOsds;
    cluster.setWeight([third, fourth], 0);
    await cluster.untilClean();
    // Drop notifies, so that strays keep their data and the primary does not learn of them.
    cluster.shouldDrop = ({ type }) => type === "notify";
    const [oldPrimary, second] = cluster.acting as TwoOsds;
    // The strays' own leases must expire, or waiting for them would hide a missing wait.
    await cluster.advance(GRANT_MS);
    cluster.isolate(oldPrimary);
    expect((await cluster.waitFor(cluster.sendOnce(oldPrimary, "a", READ)))?.text).toBe("old");
    cluster.markDown(oldPrimary);
    cluster.setWeight([third, fourth], WEIGHT_ONE);
    cluster.setWeight([oldPrimary, second], 0);
    const isWaiting = (): boolean => {
      const { primary } = cluster;
      const hasMoved =
        !cluster.acting.includes(second) && primary?.interval.mapping.acting.osds.length === 2;
      return hasMoved && primary?.phase === "activating" && primary.peers.length > 0;
    };
    await cluster.until("a new primary waiting out the lease", isWaiting);
    cluster.stop(cluster.acting[0] as OsdId);
    await cluster.put("a", "new");
    expect((await cluster.waitFor(cluster.sendOnce(oldPrimary, "a", READ)))?.text).not.toBe("old");
  });

  test("does not delay activation once it responds to peering", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [oldPrimary] = cluster.acting as ThreeOsds;
    cluster.markDown(oldPrimary);
    await cluster.advance(1);
    const startMs = cluster.scheduler.nowMs;
    await cluster.restart(oldPrimary);
    await cluster.put("a", "new");
    expect(cluster.scheduler.nowMs - startMs).toBeLessThan(500);
  });
});
