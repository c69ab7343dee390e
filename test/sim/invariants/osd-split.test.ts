/** Directed tests of PG splitting (invariant O9). test/campaigns/mutants/ checks that they can fail. */
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { type OsdId, peerName } from "../../../cluster/base/ids.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { splitPoolsToLimit } from "../../../controller/edit/pg-split.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import type { LocalPg } from "../../../osd/pg/state/local-pg.ts";
import { APPEND, PgCluster, READ, type ThreeOsds } from "../../osd/pg/pg-cluster.ts";

const names = (count: number): string[] => Array.from({ length: count }, (_, at) => `object${at}`);
const OBJECTS = names(24);
/** With two PGs, this object is in the child. */
const MOVED = "object0";

function primaryCopyOf(cluster: PgCluster, pg: PgId): LocalPg {
  const primary = assertDefined(placementOf(cluster.map).pgToActing(pg).primary, "a primary");
  return assertDefined(cluster.osd(primary).pgs.get(pg), "the primary's PG").local;
}

/** Waits until each object is on its PG's acting set with this content, and on no other OSD. */
async function expectSettled(cluster: PgCluster, objects: readonly string[], text: string) {
  await cluster.untilClean();
  // Strays remove their copies after their next notify.
  await cluster.advance(6_000);
  const osds = [...cluster.osds.keys()];
  for (const object of objects) {
    const { osds: acting } = placementOf(cluster.map).pgToActing(cluster.pgOf(object));
    const expected = osds.map((osd) => (acting.includes(osd) ? text : undefined));
    expect([object, await cluster.copiesOf(object, osds)]).toEqual([object, expected]);
  }
}

function setFlag(cluster: PgCluster, ...flags: "norecover"[]): void {
  cluster.publish((map) => ({ ...map, flags: new Set(flags) }));
}

/** All OSDs commit a split and stop before they store its epoch, which the monitors then lose. */
async function loseSplitEpoch(): Promise<PgCluster> {
  const cluster = await PgCluster.start({ osds: 3 });
  const poolScaling = new Map([[cluster.pg.pool, { pgNumTarget: 2, autoscale: true }]]);
  cluster.publish((map) => ({ ...map, poolScaling }));
  await cluster.putAll(OBJECTS, "data");
  const members = cluster.acting;
  for (const { store } of cluster.osds.values()) {
    const commit = store.commit.bind(store);
    store.commit = (transaction) =>
      transaction.sequencer === "map" ? new Promise(() => {}) : commit(transaction);
  }
  cluster.split(2);
  await cluster.advance(100);
  for (const osd of members) cluster.kill(osd);
  cluster.loseNewestMap();
  for (const osd of members) cluster.markDown(osd);
  return cluster;
}

describe("L10: a split whose epoch was lost", () => {
  test("is completed by the recovered map", async () => {
    const cluster = await loseSplitEpoch();
    cluster.publish(splitPoolsToLimit);
    for (const osd of cluster.disks.keys()) await cluster.restart(osd);
    await expectSettled(cluster, OBJECTS, "data");
  });

  test("stops the OSD if the map lacks the children", async () => {
    const cluster = await loseSplitEpoch();
    const restart = async () => {
      for (const osd of cluster.disks.keys()) await cluster.restart(osd);
      await expectSettled(cluster, OBJECTS, "data");
    };
    await expect(restart()).rejects.toThrow(/PG 1\.1 .* not in the map/);
  });
});

describe("O9: a split", () => {
  test("transfers no object, and the children then move", async () => {
    const cluster = await PgCluster.start({ osds: 6 });
    await cluster.putAll(OBJECTS, "data");
    let pushCount = 0;
    cluster.shouldDrop = ({ type }) => {
      pushCount += Number(type === "push" || type === "pushBatch" || type === "pull");
      return false;
    };
    cluster.split(2);
    expect(cluster.pgOf(MOVED).seed).toBe(1);
    cluster.split(7);
    await expectSettled(cluster, OBJECTS, "data");
    expect(pushCount).toBe(0);
    cluster.moveChildren();
    await expectSettled(cluster, OBJECTS, "data");
    expect(pushCount).toBeGreaterThan(0);
  });

  test("does not interrupt the PGs that it leaves whole", async () => {
    const cluster = await PgCluster.start({ pgNum: 2 });
    const intervals = () =>
      cluster.pgs.slice(0, 2).map((pg) => primaryCopyOf(cluster, pg).sameIntervalSince);
    const [, whole] = intervals();
    cluster.split(3);
    const { epoch } = cluster.map;
    await cluster.untilClean();
    expect(intervals()).toEqual([epoch, whole]);
  });

  test.each([
    ["in the log", false],
    ["trimmed from the log", true],
  ])("keeps the result of a write that is %s for its retry", async (_, isTrimmed) => {
    const cluster = await PgCluster.start({ logEntries: 50 });
    const append = () => cluster.execute(MOVED, APPEND, { data: "x", sequence: 7 });
    await append();
    if (isTrimmed) await cluster.overflowLog();
    cluster.split(2);
    await cluster.untilClean();
    // Restart, so that the result must come from the child's own records.
    const members = cluster.acting;
    cluster.stopAtOnce(members);
    for (const osd of members) await cluster.restart(osd);
    expect((await append()).type).toBe("operationResult");
    expect(await cluster.get(MOVED)).toBe("x");
  });

  test("is repeated by an OSD that was down, which then recovers from the log", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [, , third] = cluster.acting as ThreeOsds;
    await cluster.putAll(OBJECTS, "old");
    cluster.stop(third);
    await cluster.putAll(OBJECTS, "newer");
    cluster.split(2);
    await cluster.putAll(OBJECTS.slice(0, 9), "newer");
    cluster.split(8);
    setFlag(cluster, "norecover");
    await cluster.restart(third);
    await cluster.advance(1_000);
    const missing = cluster.pgs.flatMap((pg) =>
      [...(cluster.osd(third).pgs.get(pg)?.local.missing ?? [])].map(
        ({ object }) => `${object} in ${pg.seed}`,
      ),
    );
    const expected = OBJECTS.map((object) => `${object} in ${cluster.pgOf(object).seed}`);
    expect(missing.sort()).toEqual(expected.sort());
    setFlag(cluster);
    await expectSettled(cluster, OBJECTS, "newer");
  });

  test("hands missing objects to the children", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first] = cluster.acting as ThreeOsds;
    await cluster.put(MOVED, "old");
    cluster.stop(first);
    await cluster.put(MOVED, "new");
    setFlag(cluster, "norecover");
    await cluster.restart(first);
    await cluster.advance(1_000);
    cluster.split(2);
    await cluster.advance(1_000);
    cluster.stop(first);
    await cluster.restart(first);
    expect(await cluster.get(MOVED)).toBe("new");
    expect(cluster.pgOn(first)?.local.missing.size).toBe(0);
  });

  test("lets a child undo a divergent write that its parent logged", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first] = cluster.acting as ThreeOsds;
    await cluster.put(MOVED, "a");
    cluster.shouldDrop = ({ type }) => type === "replicate";
    void cluster.sendOnce(first, MOVED, APPEND, { data: "b", sequence: 100 });
    await cluster.advance(50);
    expect(await cluster.dataOn(first, MOVED)).toBe("ab");
    cluster.stop(first);
    cluster.shouldDrop = () => false;
    await cluster.put("other", "a", { client: "client.b" });
    cluster.split(2);
    await cluster.restart(first);
    await expectSettled(cluster, [MOVED, "other"], "a");
  });

  test("makes a child wait for the OSD that has its parent's last write", async () => {
    const cluster = await PgCluster.start({ osds: 3, minSize: 1 });
    const [first, second, third] = cluster.acting as ThreeOsds;
    await cluster.put(MOVED, "old");
    cluster.stopAtOnce([second, third]);
    await cluster.put(MOVED, "new");
    cluster.stop(first);
    cluster.split(2);
    await cluster.restart(second);
    await cluster.restart(third);
    const reading = cluster.operate(MOVED, READ);
    await cluster.advance(5_000);
    await cluster.restart(first);
    expect((await cluster.waitFor(reading)).text).toBe("new");
  });

  test("makes a child wait for the read lease of its parent's primary", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first] = cluster.acting as ThreeOsds;
    await cluster.put(MOVED, "old");
    await cluster.advance(500);
    cluster.isolate(first);
    const { map } = cluster;
    cluster.markDown(first);
    cluster.split(2);
    await cluster.put(MOVED, "new");
    // The isolated primary knows only the parent.
    const header = { pg: cluster.pg, epoch: map.epoch, sequence: 99, oldestInFlight: 99 };
    const message = { type: "operate", ...header, object: MOVED, steps: READ } as const;
    const request = { message, payload: new Uint8Array(0) };
    const stale = cluster.request(peerName("client.b"), first, request, 1_000);
    expect(await cluster.waitFor(stale)).toBeUndefined();
  });

  test.each([1, 2, 3])("lets the children resume a backfill of %i chunks", async (chunks) => {
    const cluster = await PgCluster.start({ osds: 4 });
    const objects = names(800);
    await cluster.putAll(objects, "data");
    let progressCount = 0;
    cluster.shouldDrop = ({ type }) => type === "backfillProgress" && ++progressCount > chunks;
    cluster.setWeight(cluster.acting[2] as OsdId, 0);
    await cluster.until("a partial backfill", () => progressCount > chunks);
    cluster.split(4);
    cluster.shouldDrop = () => false;
    await expectSettled(cluster, objects, "data");
  });

  test.each([0, 1, 2, 3, 4, 5, 6])("survives a power loss after %i ms", async (afterMs) => {
    const cluster = await PgCluster.start({ osds: 3 });
    await cluster.putAll(OBJECTS, "data");
    cluster.split(2);
    cluster.split(4);
    cluster.moveChildren();
    await cluster.advance(afterMs);
    const members = cluster.acting;
    cluster.stopAtOnce(members);
    for (const osd of members) await cluster.restart(osd);
    await expectSettled(cluster, OBJECTS, "data");
  });

  test("in trimmed epochs leaves no stale objects on the OSD that missed it", async () => {
    const cluster = await PgCluster.start({ osds: 5 });
    const [stale] = cluster.acting as ThreeOsds;
    await cluster.putAll(OBJECTS, "old");
    cluster.stop(stale);
    cluster.setWeight(stale, 0);
    cluster.split(8);
    cluster.moveChildren();
    await cluster.putAll(OBJECTS, "new");
    await cluster.untilClean();
    cluster.trimMaps();
    cluster.setWeight(stale, WEIGHT_ONE);
    await cluster.restart(stale);
    await expectSettled(cluster, OBJECTS, "new");
  });

  test("is not recounted until the primary has recovered its objects", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const [first] = cluster.acting as ThreeOsds;
    cluster.stop(first);
    await cluster.putAll(OBJECTS, "data");
    setFlag(cluster, "norecover");
    await cluster.restart(first);
    cluster.split(2);
    await cluster.advance(2_000);
    setFlag(cluster);
    await cluster.advance(3_000);
    const inParent = OBJECTS.filter((object) => cluster.pgOf(object).seed === 0).length;
    const { counts } = primaryCopyOf(cluster, cluster.pg).info;
    expect(counts).toEqual({ objects: inParent, bytes: 4 * inParent });
  });

  test("ends with exact counts, despite concurrent writes and a new primary", async () => {
    const cluster = await PgCluster.start({ osds: 3 });
    const objects = names(1_200);
    await cluster.putAll(objects, "ab");
    // Hold the recount back, so that the estimate has to survive a failover.
    cluster.admit = () => new Promise(() => {});
    cluster.split(2);
    await cluster.untilClean();
    expect(primaryCopyOf(cluster, cluster.pg).info.counts.isEstimate).toBe(true);
    // Grow objects on every page before each step of the recount.
    let appendCount = 0;
    cluster.admit = async () => {
      const options = { data: "x", client: `client.${appendCount}` };
      appendCount += OBJECTS.length;
      for (const object of OBJECTS) await cluster.operate(object, APPEND, options);
    };
    cluster.stop(cluster.acting[0] as OsdId);
    const counts = () => cluster.pgs.map((pg) => primaryCopyOf(cluster, pg).info.counts);
    await cluster.advance(100);
    await cluster.until("exact counts", () => counts().every(({ isEstimate }) => !isEstimate));
    const inParent = objects.filter((object) => cluster.pgOf(object).seed === 0).length;
    expect(counts().map(({ objects: count }) => count)).toEqual([inParent, 1_200 - inParent]);
    expect(counts().reduce((sum, { bytes }) => sum + bytes, 0)).toBe(2_400 + appendCount);
  });
});
