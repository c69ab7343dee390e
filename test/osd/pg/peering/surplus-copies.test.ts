/** A full OSD gives up a copy that has been replaced, although the PG is not clean (invariant O26). */
import { expect, test } from "vitest";
import { osdId } from "../../../../cluster/base/ids.ts";
import { ALL_FEATURES } from "../../../../cluster/map/features.ts";
import { withLostPgs } from "../../../../cluster/map/lost-pgs.ts";
import { WEIGHT_ONE } from "../../../../crush/map/weight.ts";
import { PgCluster, type PgClusterOptions } from "../pg-cluster.ts";

const WRITE = [{ type: "writeFull", length: 4 }] as const;
const OLD_FEATURES = new Set([...ALL_FEATURES].filter((name) => name !== "release-0-4"));
const toIds = (...ids: number[]) => ids.map(osdId);
/** Host n has the OSDs 2n and 2n + 1. */
const [OLD, NEW, PEER, NEW_PEER, DEAD] = [osdId(0), osdId(1), osdId(2), osdId(3), osdId(4)];

/** Starts a PG on the first disk of three hosts, and fills `OLD` while the third host is down. */
async function start(options: PgClusterOptions = {}) {
  const upmap = [OLD, PEER, DEAD];
  const cluster = await PgCluster.start({ osds: 6, osdsPerHost: 2, upmap, ...options });
  await cluster.put("a", "data");
  cluster.stop(DEAD);
  cluster.setFullness(OLD, "full");
  await cluster.advance(3_000);
  return cluster;
}

async function expectCopy(cluster: PgCluster, { isKept }: { isKept: boolean }): Promise<void> {
  await cluster.advance(20_000);
  expect(await cluster.dataOn(OLD, "a")).toSatisfy((data) => (data !== undefined) === isKept);
  const { epoch } = cluster.map;
  await cluster.advance(10_000);
  expect(cluster.map.epoch).toBe(epoch);
}

test("a new disk restores writes while a host is down", async () => {
  const cluster = await start();
  expect(await cluster.execute("b", WRITE, { data: "data" })).toMatchObject({ code: "FULL" });
  cluster.remap([NEW, PEER, DEAD]);
  await expectCopy(cluster, { isKept: false });
  expect(cluster.acting).toEqual([NEW, PEER]);
  await cluster.put("b", "data");
  await cluster.restart(DEAD);
  await cluster.untilClean();
  expect(await cluster.copiesOf("a")).toEqual(["data", "data", "data"]);
});

test("so it does for an erasure-coded pool", async () => {
  const upmap = toIds(0, 2, 4, 6);
  const cluster = await start({ osds: 8, erasure: { k: 2, m: 2 }, upmap });
  cluster.remap(upmap.with(0, NEW));
  await expectCopy(cluster, { isKept: false });
  await cluster.put("b", "more");
  await cluster.restart(DEAD);
  await cluster.untilClean();
  expect([await cluster.get("a"), await cluster.get("b")]).toEqual(["data", "more"]);
});

test.each(["before", "after"])(
  "2+2 still survives two lost disks if the feature came %s the new disk",
  async (order) => {
    const upmap = toIds(0, 2, 4, 6);
    const features = order === "before" ? ALL_FEATURES : OLD_FEATURES;
    const cluster = await start({ osds: 8, erasure: { k: 2, m: 2 }, upmap, features });
    cluster.remap(upmap.with(0, NEW));
    await cluster.advance(10_000);
    cluster.publish((map) => ({ ...map, features: ALL_FEATURES }));
    await cluster.advance(20_000);
    cluster.stopAtOnce(toIds(2, 6));
    for (const osd of toIds(2, 6)) cluster.markLost(osd);
    await cluster.restart(DEAD);
    await cluster.advance(20_000);
    expect(await cluster.get("a")).toBe("data");
  },
);

test("an outdated copy that has no replacement is kept", async () => {
  const options = { osds: 3, size: 2, minSize: 1, logEntries: 50, upmap: toIds(1, OLD) };
  const cluster = await PgCluster.start(options);
  await cluster.put("a", "data");
  cluster.stop(OLD);
  cluster.setFullness(osdId(2), "backfillfull");
  cluster.remap(toIds(1, 2));
  await cluster.advance(3_000);
  await cluster.overflowLog();
  cluster.setFullness(OLD, "full");
  await cluster.restart(OLD);
  await expectCopy(cluster, { isKept: true });
});

test.each([
  { fullness: "full", weight: WEIGHT_ONE, isKept: false },
  { fullness: "ok", weight: WEIGHT_ONE, isKept: true },
  { fullness: "full", weight: 0, isKept: true },
] as const)(
  "an outdated copy beside two current ones is released only if its space is needed: %j",
  async ({ fullness, weight, isKept }) => {
    const cluster = await PgCluster.start({ osds: 4, logEntries: 50, upmap: toIds(1, 2, OLD) });
    await cluster.put("a", "data");
    cluster.stop(OLD);
    cluster.setFullness(osdId(3), "backfillfull");
    cluster.remap(toIds(1, 2, 3));
    await cluster.advance(3_000);
    await cluster.overflowLog();
    cluster.setFullness(OLD, fullness);
    cluster.setWeight(OLD, weight);
    await cluster.restart(OLD);
    await expectCopy(cluster, { isKept });
  },
);

test.each([
  ["a replica that can recover from the log", { osds: 4 }, (c: PgCluster) => c.put("b", "data")],
  ["outdated fragments", { osds: 5, erasure: { k: 2, m: 2 } }, (c: PgCluster) => c.overflowLog()],
])("a full OSD keeps %s while there is no replacement", async (_, options, write) => {
  const target = osdId(options.osds - 1);
  const others = toIds(1, 2, 3).filter((osd) => osd !== target);
  const cluster = await PgCluster.start({ logEntries: 50, upmap: [...others, OLD], ...options });
  await cluster.put("a", "data");
  cluster.stop(OLD);
  cluster.setFullness(target, "backfillfull");
  cluster.remap([...others, target]);
  await cluster.advance(3_000);
  await write(cluster);
  cluster.setFullness(OLD, "full");
  await cluster.restart(OLD);
  await expectCopy(cluster, { isKept: true });
});

test("the old copy stays as a spare until its OSD is short of space", async () => {
  const cluster = await start();
  cluster.setFullness(OLD, "ok");
  cluster.remap([NEW, PEER, DEAD]);
  await expectCopy(cluster, { isKept: true });
  expect(cluster.acting).toContain(OLD);
  cluster.setFullness(OLD, "nearfull");
  await expectCopy(cluster, { isKept: false });
});

test("a copy is released although another target of the PG is too full", async () => {
  const cluster = await start();
  await cluster.restart(DEAD);
  cluster.setFullness(NEW_PEER, "backfillfull");
  cluster.remap([NEW, NEW_PEER, DEAD]);
  await expectCopy(cluster, { isKept: false });
  expect(cluster.acting.toSorted()).toEqual([NEW, PEER, DEAD]);
});

test("a host that is down gets a stand-in on a host without another copy", async () => {
  const cluster = await PgCluster.start({ osds: 8, osdsPerHost: 2, upmap: toIds(0, 2, 4) });
  await cluster.put("a", "data");
  cluster.stop(osdId(6));
  cluster.remap(toIds(1, 2, 6));
  await cluster.advance(20_000);
  expect(cluster.acting.toSorted()).toEqual([1, 2, 4]);
});

test("a finished backfill target replaces the copy on its own host", async () => {
  const cluster = await PgCluster.start({ osds: 8, osdsPerHost: 2, upmap: toIds(0, 2, 4) });
  await cluster.put("a", "data");
  for (const osd of toIds(3, 5, 7)) cluster.setFullness(osd, "backfillfull");
  cluster.remap(toIds(1, 3, 5));
  await cluster.advance(20_000);
  cluster.remap(toIds(1, 3, 7));
  await cluster.advance(20_000);
  expect(cluster.acting.toSorted()).toEqual([1, 2, 4]);
});

test("a partial copy is released while the PG waits for space", async () => {
  const cluster = await PgCluster.start({ osds: 8, osdsPerHost: 2, upmap: toIds(2, 4, 6) });
  await cluster.put("a", "data");
  cluster.stop(osdId(6));
  cluster.shouldDrop = ({ type }) => type === "backfillProgress";
  cluster.remap(toIds(2, 4, OLD));
  await cluster.advance(3_000);
  cluster.remap(toIds(2, 4, 7));
  await expectCopy(cluster, { isKept: true });
  cluster.setFullness(osdId(7), "backfillfull");
  cluster.shouldDrop = () => false;
  cluster.remap(toIds(4, 2, 7));
  await expectCopy(cluster, { isKept: false });
});

test("a surplus stray is released below the nearfull ratio while the PG waits for space", async () => {
  const cluster = await PgCluster.start({ osds: 6, osdsPerHost: 2, upmap: toIds(0, 2, 4) });
  await cluster.put("a", "data");
  cluster.setFullness(NEW_PEER, "backfillfull");
  cluster.remap(toIds(1, 3, 4));
  await cluster.advance(20_000);
  cluster.remap(toIds(1, 4, 3));
  await expectCopy(cluster, { isKept: false });
  expect(cluster.acting.toSorted()).toEqual([1, 2, 4]);
});

test("a copy is kept until its replacement is complete", async () => {
  const cluster = await start();
  cluster.shouldDrop = ({ type }) => type === "backfillProgress";
  cluster.remap([NEW, PEER, DEAD]);
  await expectCopy(cluster, { isKept: true });
  expect(cluster.acting).toContain(OLD);
});

test("the only copy of a host is kept", async () => {
  const cluster = await start({ osds: 8 });
  cluster.remap(toIds(6, PEER, DEAD));
  await expectCopy(cluster, { isKept: true });
  expect(cluster.acting).toContain(OLD);
});

test("a copy that min_size needs is kept", async () => {
  const cluster = await start();
  cluster.remap([NEW, PEER, DEAD]);
  cluster.stop(PEER);
  await expectCopy(cluster, { isKept: true });
  expect(await cluster.get("a")).toBe("data");
});

test("a copy is kept while its replacement is unverified", async () => {
  const cluster = await start();
  cluster.setFullness(OLD, "ok");
  cluster.remap([NEW, PEER, DEAD]);
  await cluster.advance(5_000);
  cluster.publish((map) => ({ ...map, flags: new Set(["noscrub", "nodeep-scrub"] as const) }));
  await cluster.advance(100);
  cluster.pgOn(NEW)?.noteCorruptCopy();
  cluster.setFullness(OLD, "full");
  await expectCopy(cluster, { isKept: true });
});

test("a copy is kept while a loss is unchecked", async () => {
  const cluster = await start();
  cluster.publish((map) => withLostPgs(map, [cluster.pg]));
  cluster.remap([NEW, PEER, DEAD]);
  await expectCopy(cluster, { isKept: true });
});

test("a copy is kept until the feature is enabled", async () => {
  const cluster = await start({ features: OLD_FEATURES });
  cluster.remap([NEW, PEER, DEAD]);
  await expectCopy(cluster, { isKept: true });
});
