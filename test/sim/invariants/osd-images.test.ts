/** Directed tests of OSDs that return from older disk images. */
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { RECOVERY_AUTHOR } from "../../../cluster/coordination/recoveries.ts";
import { withOsds } from "../../../controller/edit/osd-edits.ts";
import { PgCluster, pgStatus, READ } from "../../osd/pg/pg-cluster.ts";

const [A, B, C, D, E] = [osdId(0), osdId(1), osdId(2), osdId(3), osdId(4)];

/** A and B acknowledge a write that C misses. Then all are down, and B has an older image. */
async function loseWriteOnB({ imageHasPg = true, hasMapGap = false, upmap = [A, B, C] } = {}) {
  const cluster = await PgCluster.start({ minSize: 1, upmap: imageHasPg ? upmap : [A, D, C] });
  await cluster.put("a", "old");
  const restore = await cluster.takeImage(B);
  cluster.remap(upmap);
  await cluster.untilClean();
  cluster.stop(D);
  await cluster.advance(200);
  cluster.stop(C);
  if (hasMapGap) cluster.trimMaps();
  await cluster.put("a", "new");
  await cluster.advance(200);
  cluster.stopAtOnce([A, B]);
  restore();
  return cluster;
}

async function expectToWaitForA(cluster: PgCluster): Promise<void> {
  await cluster.restart(C);
  const reading = cluster.operate("a", READ);
  await cluster.advance(5_000);
  await cluster.restart(A);
  expect((await cluster.waitFor(reading)).text).toBe("new");
  await cluster.untilClean();
  await cluster.advance(200);
  cluster.stopAtOnce([A, C]);
  expect(await cluster.get("a")).toBe("new");
}

async function acceptLoss(cluster: PgCluster): Promise<void> {
  await cluster.advance(5_000);
  expect(pgStatus(cluster).states).toBe("peering+down+incomplete");
  await cluster.waitFor(assertDefined(cluster.primary, "the primary").acceptLostLogs());
}

async function startSoleOsd(): Promise<PgCluster> {
  const cluster = await PgCluster.start({ osds: 1, size: 1 });
  await cluster.put("a", "old");
  return cluster;
}

describe("O15: an OSD from an older image", () => {
  describe.each([
    { upmap: [B, A, C] },
    { upmap: [A, B, C] },
    { upmap: [A, C, B] },
    { upmap: [A, B, C], imageHasPg: false },
    { upmap: [A, C, B], imageHasPg: false },
    { upmap: [B, A, C], hasMapGap: true },
    { upmap: [A, B, C], hasMapGap: true },
    { upmap: [A, C, B], hasMapGap: true },
  ])("%j", (options) => {
    test.each([0, 1])("counts only once it is resynchronized (%i restarts)", async (restarts) => {
      const cluster = await loseWriteOnB(options);
      await cluster.restart(B);
      if (restarts > 0) {
        await cluster.advance(200);
        cluster.stop(B);
        await cluster.restart(B);
      }
      await expectToWaitForA(cluster);
    });

    test("lets the PG continue once the loss is accepted", async () => {
      const cluster = await loseWriteOnB(options);
      for (const osd of [B, C]) await cluster.restart(osd);
      cluster.markLost(A);
      await acceptLoss(cluster);
      expect(await cluster.get("a")).toBe("old");
    });
  });

  test("is detected after a crash between catching up and booting", async () => {
    const cluster = await loseWriteOnB();
    await cluster.crashBeforeBoot(B);
    await cluster.restart(B);
    await expectToWaitForA(cluster);
  });

  test.each([false, true])("withholds the only copy (map gap: %s)", async (hasMapGap) => {
    const cluster = await startSoleOsd();
    cluster.stop(A);
    const restore = await cluster.takeImage(A);
    await cluster.restart(A);
    await cluster.put("a", "new");
    cluster.stop(A);
    if (hasMapGap) cluster.trimMaps();
    restore();
    await cluster.restart(A);
    await acceptLoss(cluster);
    expect(await cluster.get("a")).toBe("old");
    cluster.stop(A);
    await cluster.restart(A);
    expect(await cluster.get("a")).toBe("old");
  });

  test.each([B, E])("does not prove that a fragment was never written (osd.%i)", async (osd) => {
    const erasure = { k: 2, m: 2 };
    const cluster = await PgCluster.start({ erasure, osds: 5, upmap: [A, B, C, D] });
    const restore = await cluster.takeImage(osd);
    cluster.remap([A, osd, C, D]);
    await cluster.untilClean();
    await cluster.advance(6_000);
    cluster.stop(D);
    await cluster.put("a", "acknowledged");
    await cluster.advance(200);
    cluster.stopAtOnce([osd, C]);
    cluster.remap([A, B, C, D]);
    restore();
    for (const each of [osd, D]) await cluster.restart(each);
    cluster.markLost(C);
    await cluster.advance(5_000);
    await cluster.restart(C);
    await cluster.untilClean();
    expect(await cluster.get("a")).toBe("acknowledged");
  });

  test("recovers from its peers' logs if the map has no evidence", async () => {
    const cluster = await PgCluster.start({ upmap: [A, B, C] });
    const restore = await cluster.takeImage(A);
    await cluster.put("a", "new");
    cluster.kill(A);
    restore();
    await cluster.restart(A);
    expect(await cluster.get("a")).toBe("new");
  });
});

describe("O15: a current store serves the only copy", () => {
  test("after a crash at any time during a boot", async () => {
    const cluster = await startSoleOsd();
    for (let uptimeMs = 0; uptimeMs < 30; uptimeMs++) {
      cluster.stop(A);
      await cluster.restart(A);
      await cluster.advance(uptimeMs);
    }
    expect(await cluster.get("a")).toBe("old");
  });

  test("after an older build has left the record of an unfinished boot in place", async () => {
    const cluster = await startSoleOsd();
    cluster.stop(A);
    await cluster.crashBeforeBoot(A);
    cluster.isolate(A);
    await cluster.restart(A);
    const { store } = cluster.osd(A);
    const key = utf8("image");
    const scan = store.scanRecords({ gte: key, lte: key })[Symbol.asyncIterator]();
    const [, value] = (await cluster.waitFor(scan.next())).value;
    cluster.reconnect(A);
    await cluster.put("a", "new");
    await cluster.waitFor(
      store.commit({ sequencer: "map", records: [{ type: "put", key, value }] }),
    );
    cluster.stop(A);
    await cluster.restart(A);
    expect(await cluster.get("a")).toBe("new");
  });

  test("after a recovery has raised its up_thru", async () => {
    const cluster = await startSoleOsd();
    cluster.kill(A);
    cluster.setFullness(A, "nearfull");
    cluster.publish((map) => withOsds(map, [[A, { upThru: map.epoch }]]), RECOVERY_AUTHOR);
    cluster.markDown(A);
    await cluster.crashBeforeBoot(A);
    await cluster.restart(A);
    expect(await cluster.get("a")).toBe("old");
  });
});
