import { expect, test } from "vitest";
import { type OsdId, osdId } from "../../../../cluster/base/ids.ts";
import { PgPeer } from "../../../../osd/pg/backend/pg-peer.ts";
import { NOTHING_BACKFILLED } from "../../../../osd/pg/state/pg-info.ts";
import { positionOf } from "../../../../osd/store/position.ts";
import { APPEND, PgCluster, type ThreeOsds, type TwoOsds } from "../pg-cluster.ts";

const NAMES = Array.from({ length: 120 }, (_, index) => `o${index}`);

test("backfill copies and removes objects, including those that change meanwhile (O6)", async () => {
  const cluster = await PgCluster.start({ osds: 3, logEntries: 50 });
  const expected = new Map<string, string>();
  const write = (name: string, data: string): Promise<unknown> => {
    expected.set(name, data);
    return cluster.operate(name, [{ type: "writeFull", length: data.length }], { data });
  };
  const remove = (name: string): Promise<unknown> => {
    expected.delete(name);
    return cluster.operate(name, [{ type: "remove" }]);
  };
  await cluster.waitFor(Promise.all(NAMES.map((name) => write(name, "old"))));
  const [, , target] = cluster.acting as ThreeOsds;
  cluster.stop(target);
  const change = (name: string, index: number) =>
    index % 3 === 0 ? remove(name) : write(name, "new");
  for (let round = 0; round < 2; round++) await cluster.waitFor(Promise.all(NAMES.map(change)));
  await cluster.restart(target);
  await cluster.until("backfill to start", () => cluster.primary?.recoveryState === "backfill");
  const others: Promise<unknown>[] = [];
  for (const name of NAMES.filter((_, index) => index % 3 !== 0)) {
    others.push(others.length % 2 === 0 ? remove(name) : write(name, "newest"));
  }
  expect(cluster.primary?.recoveryState).toBe("backfill");
  await cluster.waitFor(Promise.all(others));
  await cluster.untilClean();
  for (const name of NAMES) {
    expect([name, await cluster.dataOn(target, name)]).toEqual([name, expected.get(name)]);
  }
});

test("backfill blocks one object with an omap at a time", async () => {
  const cluster = await PgCluster.start({ osds: 4 });
  const entries = [{ key: Uint8Array.of(1), value: new Uint8Array(10_000) }];
  for (const name of ["a", "b", "c"])
    await cluster.execute(name, [{ type: "setOmapValues", entries }]);
  const [, , leaving] = cluster.acting as ThreeOsds;
  let chunkCount = 0;
  cluster.shouldDrop = ({ type }) => {
    if (type === "backfillProgress") chunkCount += 1;
    return false;
  };
  cluster.setWeight(leaving, 0);
  await cluster.until(
    "the backfill to end",
    () => !cluster.acting.includes(leaving) && chunkCount > 0,
  );
  await cluster.untilClean();
  expect(chunkCount).toBeGreaterThanOrEqual(3);
});

/** Stores objects, and moves their PG to the OSD that it returns. */
async function startMove(cluster: PgCluster, names = NAMES): Promise<OsdId> {
  await cluster.putAll(names, "old");
  const [target] = [...cluster.osds.keys()].filter((osd) => !cluster.acting.includes(osd));
  cluster.setWeight((cluster.acting as ThreeOsds)[2], 0);
  return target as OsdId;
}

test("clients can change a chunk while it is pushed, and the target gets their changes", async () => {
  const cluster = await PgCluster.start({ osds: 4 });
  await cluster.put("large", "x".repeat(300_000));
  cluster.shouldDrop = (message) => message.type === "push" && message.chunk.object === "large";
  const target = await startMove(cluster, ["changed", "removed"]);
  await cluster.advance(3_000);
  expect(await cluster.dataOn(target, "removed")).toBe("old");
  await cluster.putAll(["changed", "added"], "new");
  await cluster.execute("removed", [{ type: "remove" }]);
  cluster.shouldDrop = () => false;
  await cluster.untilClean();
  for (const name of ["changed", "added"]) expect(await cluster.dataOn(target, name)).toBe("new");
  expect(await cluster.dataOn(target, "removed")).toBeUndefined();
});

test("pushes each object once, in batches, and scans once", async () => {
  const cluster = await PgCluster.start({ osds: 4 });
  const names = Array.from({ length: 300 }, (_, index) => `o${index}`);
  const requests: string[][] = [];
  let scanCount = 0;
  cluster.shouldDrop = (message) => {
    if (message.type === "push") requests.push([message.chunk.object]);
    if (message.type === "pushBatch") requests.push(message.chunks.map(({ object }) => object));
    if (message.type === "scan") scanCount += 1;
    return false;
  };
  const target = await startMove(cluster, names);
  await cluster.until("the first push", () => requests.length > 0);
  await cluster.untilClean();
  expect(requests.flat().sort()).toEqual(names.toSorted());
  expect(requests.length).toBeLessThan(names.length / 4);
  // One scan of the target, and one of a replica.
  expect(scanCount).toBe(2);
  for (const name of names) expect(await cluster.dataOn(target, name)).toBe("old");
});

test("a chunk stops when the target reaches its failsafe limit", async () => {
  const cluster = await PgCluster.start({ osds: 4 });
  const primary = cluster.osd(cluster.acting[0] as OsdId);
  cluster.shouldDrop = ({ type }, _, to) => {
    if (type === "push") primary.failsafeFullOsds.add(to);
    return false;
  };
  const target = await startMove(cluster);
  await cluster.until("toofull", () => cluster.primary?.isBackfillTooFull === true);
  await cluster.advance(3_000);
  const stored = await Promise.all(NAMES.map((name) => cluster.dataOn(target, name)));
  expect(stored.filter(Boolean).length).toBeLessThan(NAMES.length / 2);
});

test("backfill waits while the target is backfillfull", async () => {
  const cluster = await PgCluster.start({ osds: 4 });
  await cluster.put("a", "one");
  const leaving = (cluster.acting as OsdId[])[2] as OsdId;
  const [next] = [...cluster.osds.keys()].filter((osd) => !cluster.acting.includes(osd)) as [OsdId];
  cluster.setFullness(next, "backfillfull");
  cluster.setWeight(leaving, 0);
  await cluster.until("a backfill target", () => cluster.primary?.isBackfillTooFull === true);
  await cluster.advance(5_000);
  expect(await cluster.dataOn(next, "a")).toBeUndefined();

  cluster.setFullness(next, "full");
  await cluster.advance(10);
  const refused = await cluster.execute("a", APPEND, { data: "x" });
  expect(refused).toMatchObject({ type: "failed", code: "FULL" });
  cluster.setFullness(next, "ok");
  await cluster.untilClean();
  expect(await cluster.dataOn(next, "a")).toBe("one");
});

test("a backfill target keeps its older version of an unfound object", async () => {
  const cluster = await PgCluster.start({ osds: 2, size: 2, minSize: 1, logEntries: 50 });
  const [first, second] = cluster.acting as TwoOsds;
  await cluster.put("a", "one");
  cluster.stop(second);
  await cluster.put("a", "two");
  await cluster.overflowLog();
  cluster.stop(first);
  await cluster.corruptMetadata(first, "a");
  await cluster.restart(first);
  expect(await cluster.get("a")).toBe("UNFOUND");
  await cluster.restart(second);
  const isBackfilled = () => cluster.primary?.peers.some(({ isComplete }) => isComplete) === true;
  await cluster.until("backfill to finish", isBackfilled);
  await cluster.runCommand("revert-unfound");
  await cluster.untilClean();
  expect(await cluster.dataOn(first, "a")).toBe("one");
});

test("an object counts as backfilled if it is below lastBackfill", () => {
  // Positions sort by the bit-reversed hash, so hash 1 comes last.
  const objects = [0, 2, 1].map((hash) => ({ object: "o", hash }));
  const backfilled = (lastBackfill: Uint8Array | undefined): boolean[] => {
    const peer = new PgPeer(osdId(1), lastBackfill);
    return objects.map((object) => peer.isBackfilled(object));
  };
  expect(backfilled(NOTHING_BACKFILLED)).toEqual([false, false, false]);
  expect(backfilled(positionOf({ hash: 2, name: "o" }))).toEqual([true, false, false]);
  expect(backfilled(undefined)).toEqual([true, true, true]);
});

test.each(["Recovery", "Backfill"] as const)(
  "%s waits for a target at its failsafe limit",
  async (kind) => {
    const cluster = await PgCluster.start({ osds: 2, size: 2, minSize: 1, logEntries: 50 });
    const [first, second] = cluster.acting as TwoOsds;
    cluster.stop(second);
    await cluster.put("a", "one");
    if (kind === "Backfill") await cluster.overflowLog();
    cluster.osd(first).failsafeFullOsds.add(second);
    await cluster.restart(second);
    await cluster.until("toofull", () => cluster.primary?.[`is${kind}TooFull`] === true);
    await cluster.advance(5_000);
    expect(await cluster.dataOn(second, "a")).toBeUndefined();
    cluster.osd(first).failsafeFullOsds.clear();
    await cluster.untilClean();
    expect(await cluster.dataOn(second, "a")).toBe("one");
  },
);

test.each([
  [200, 1],
  [1_100, 2],
])("backfill passes %i unchanged objects in %i chunks", async (length, expected) => {
  const cluster = await PgCluster.start({ osds: 3, logEntries: 50 });
  await cluster.putAll(
    Array.from({ length }, (_, index) => `o${index}`),
    "old",
  );
  const [, , target] = cluster.acting as ThreeOsds;
  cluster.stop(target);
  await cluster.put("o7", "new");
  await cluster.overflowLog();
  let chunkCount = 0;
  cluster.shouldDrop = ({ type }) => {
    if (type === "backfillProgress") chunkCount += 1;
    return false;
  };
  await cluster.restart(target);
  await cluster.untilClean();
  expect([chunkCount, await cluster.dataOn(target, "o7")]).toEqual([expected, "new"]);
});

test.each([
  [0, 1_000, false],
  [2, 1_000, false],
  [2, 20, true],
])(
  "member %i misses 300 writes with %i extra log entries (backfill: %s)",
  async (index, pgLogExtraEntries, expected) => {
    const settings = { pgLogExtraEntries };
    const cluster = await PgCluster.start({ osds: 3, logEntries: 50, settings });
    const osds = cluster.acting as ThreeOsds;
    const absent = osds[index as 0 | 2];
    const names = Array.from({ length: 10 }, (_, number) => `o${number}`);
    cluster.stop(absent);
    for (let round = 1; round <= 30; round++) {
      await cluster.putAll(names, `${round}`);
    }
    let isBackfilled = false;
    cluster.shouldDrop = ({ type }) => {
      isBackfilled ||= type === "backfillProgress";
      return false;
    };
    await cluster.restart(absent);
    await cluster.untilClean();
    expect([isBackfilled, await cluster.dataOn(absent, "o7")]).toEqual([expected, "30"]);
    await cluster.putAll(names, "clean");
    expect(osds.map((osd) => cluster.pgOn(osd)?.local.countExtraEntries(50))).toEqual([0, 0, 0]);
  },
);
