/** Checks and repairs of buckets that keep history. */
import { expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { listDeleted, purgeHistory, reviveBucket } from "../../../gateway/history/retention.ts";
import { deletedObjectName, readHistory } from "../../../gateway/store/bucket-history.ts";
import { RECORD_ATTRIBUTE } from "../../../gateway/store/bucket-record.ts";
import { collectUnpinned } from "../../../gateway/store/collector.ts";
import { removeObject } from "../../../gateway/store/operation.ts";
import { RESERVATIONS_OBJECT } from "../../../gateway/store/reservations.ts";
import { PERIOD_MS, startHistory } from "../history/history-fixture.ts";
import { DAY_MS, ENABLE_VERSIONING } from "../s3/handlers/gateway-fixture.ts";
import { DATA_POOL, INDEX_POOL } from "../store/fake-cluster.ts";
import { start } from "./check-fixture.ts";

const LARGE = "x".repeat(100_000);

/** The history has the key "z", which existed at the time `before`. */
async function startRetained(...boundaries: string[]) {
  const site = await start(...boundaries);
  const history = await startHistory(site.fixture);
  const { alice, store } = history;
  // This opens a reservation, from which the write takes its stripe ID.
  store.reservations.take("", undefined);
  await new Promise(setImmediate);
  await alice.put("/bucket/z", LARGE);
  const before = history.mark();
  await alice.delete("/bucket/z");
  const expectRestorable = async () => {
    const deleted = assertDefined((await listDeleted(store).next()).value, "the deleted bucket");
    await reviveBucket(store, deleted, 10);
    await history.restore(before);
    expect((await alice.get("/bucket/z")).text).toBe(LARGE);
  };
  return { ...site, ...history, before, expectRestorable, bucket: await history.open() };
}

test.each(["live", "deleted"])(
  "reports a damaged version in the history of a %s bucket",
  async (state) => {
    const { alice, client, store, bucket, stripe, check } = await startRetained();
    if (state === "deleted") await alice.delete("/bucket");
    await collectUnpinned(store, async () => new Set());
    expect(await check()).toEqual([]);
    await removeObject(client, stripe(0));
    expect(await check()).toEqual(["damaged bucket z"]);
    await purgeHistory(bucket, "z");
    expect(await check()).toEqual([]);
  },
);

test.each(["lost", "corrupt"])(
  "rebuilds the record of a deleted bucket if it is %s",
  async (state) => {
    const { alice, client, bucket, check, repair, expireAfter, expectRestorable } =
      await startRetained();
    await alice.delete("/bucket");
    await client.operate({ pool: INDEX_POOL, object: deletedObjectName(bucket) }, [
      state === "lost"
        ? { type: "remove" }
        : { type: "removeAttributes", names: [RECORD_ATTRIBUTE] },
    ]);
    await expireAfter(DAY_MS);
    expect(await repair()).toEqual(["damaged bucket"]);
    expect(await check()).toEqual([]);
    await expectRestorable();
    expect(await check()).toEqual([]);
  },
);

test("a lost shard does not cost the other keys their history", async () => {
  const { fixture, alice, bucket, shard, lose, repair, expectRestorable } =
    await startRetained("m");
  const keepReservation = fixture.cluster.saveObject(INDEX_POOL, RESERVATIONS_OBJECT);
  await alice.delete("/bucket");
  await lose(shard(0), `directory.${bucket.id}`);
  fixture.clock.advance(DAY_MS);
  await new Promise(setImmediate);
  keepReservation();
  await fixture.collect(fixture.startGateway(), new JobAlerts());
  expect(await repair()).toEqual(["damaged bucket ..m"]);
  await expectRestorable();
});

test("a rebuilt catalog leaves a deleted bucket deleted", async () => {
  const { alice, backUp, lose, repair, expectRestorable } = await startRetained();
  await backUp();
  await alice.delete("/bucket");
  await lose("buckets", "buckets.alice");
  await repair();
  expect((await alice.get("/bucket")).status).toBe(404);
  await expectRestorable();
});

test("an outdated copy of a record does not shorten the period", async () => {
  const { backUp, enable, open, lose, repair } = await startRetained();
  await backUp();
  await enable("bucket", 2 * PERIOD_MS);
  await lose("buckets", "bucket.bucket");
  await repair();
  expect(readHistory(await open()).periodMs).toBe(2 * PERIOD_MS);
});

test.each(["change", "version"])(
  "a merge leaves one owner of data that a %s also has",
  async (owner) => {
    const { fixture, client, shard, repair } = await start();
    const { alice, open, mark, restore, expireAfter } = await startHistory(fixture);
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    await alice.put("/bucket/a", "a");
    const { headers } = await alice.put("/bucket/z", LARGE);
    const remove = () => alice.delete(`/bucket/z?versionId=${headers["x-amz-version-id"]}`);
    const before = mark();
    if (owner === "change") await remove();
    const revert = fixture.cluster.saveObject(INDEX_POOL, shard(0));
    await remove();
    await restore(before);
    await (await open()).index.split("a");
    revert();
    expect(await repair(client, { wasLost: () => true })).toHaveLength(1);
    await expect(restore(before)).rejects.toMatchObject({ reason: "BEFORE_HISTORY" });
    await remove();
    await expireAfter(2 * PERIOD_MS);
    expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(1);
    expect((await alice.get("/bucket/z")).text).toBe(LARGE);
  },
);
