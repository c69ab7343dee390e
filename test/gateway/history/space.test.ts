/** The default period, the usage of history, and its allowance. */
import { expect, test } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { NO_COUNTS, type RetainedCounts } from "../../../client/class/bucket-index/index-values.ts";
import { HISTORY_HEADER } from "../../../client/s3/create-bucket.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { purgeHistory } from "../../../gateway/history/retention.ts";
import { continueAudit } from "../../../gateway/jobs/index-audit.ts";
import { UsageReporter } from "../../../gateway/jobs/usage-reporter.ts";
import { readHistory } from "../../../gateway/store/bucket-history.ts";
import { storedQuota } from "../../../gateway/store/bucket-quota.ts";
import { callIndex, listOmapEntries, removeObject } from "../../../gateway/store/operation.ts";
import { firstShardName } from "../../../gateway/store/shard-directory.ts";
import { LEDGER_OBJECT } from "../../../gateway/store/usage-ledger.ts";
import { toSwiftError } from "../../../gateway/swift/swift-error.ts";
import { ENABLE_VERSIONING, setQuota, startShardedBucket } from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "../store/fake-cluster.ts";
import { PERIOD_MS, startHistory } from "./history-fixture.ts";

const LARGE = "x".repeat(100_000);
const REFUSED = { outcome: "403 QuotaExceeded", text: expect.stringContaining("history") };
const TAGS = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
const LEDGER = { pool: INDEX_POOL, object: LEDGER_OBJECT };

async function start(...boundaries: string[]) {
  const site = await startHistory(await startShardedBucket(...boundaries));
  const { fixture, store } = site;
  const [alerts, reporter] = [new JobAlerts(), new UsageReporter(store)];
  const audit = () => continueAudit({ ...store, marker: fixture.cluster.marker, alerts, reporter });
  await audit();
  /** Updates the ledger, and lets the cached usage expire. */
  const settle = async () => {
    await reporter.reportMarked("usage", alerts, async () => true);
    expect(alerts.all).toEqual([]);
    fixture.clock.advance(20_000);
  };
  return { ...site, buckets: store.buckets, audit, settle };
}

test("a client can decline the default only for a name without history", async () => {
  const { fixture, alice, open } = await start();
  fixture.defaultHistoryMs = 60_000;
  const create = async (name: string, headers = {}) => {
    await alice.put(`/${name}`, "", headers);
    return readHistory(await open(name)).periodMs;
  };
  const off = { [HISTORY_HEADER]: "off" };
  expect(await create("plain")).toBe(60_000);
  expect(await create("plain", off)).toBe(60_000);
  await alice.delete("/plain");
  expect(await create("plain", off)).toBe(60_000);
  expect(await create("replica", off)).toBe(0);
});

test.each([0, 60_000])("a recreated bucket keeps its period if the default is %i", async (ms) => {
  const { fixture, alice, open, expireAfter } = await start();
  fixture.defaultHistoryMs = ms;
  for (const headers of [{}, { [HISTORY_HEADER]: "off" }]) {
    fixture.cluster.isFull = true;
    expect((await alice.delete("/bucket")).status).toBe(204);
    fixture.cluster.isFull = false;
    await alice.put("/bucket", "", headers);
    expect(readHistory(await open()).periodMs).toBe(PERIOD_MS);
  }
  await alice.delete("/bucket");
  await fixture.caller("bob").put("/bucket");
  expect(readHistory(await open()).periodMs).toBe(ms);
  await expireAfter(2 * PERIOD_MS);
  expect(fixture.cluster.namesIn(INDEX_POOL)).not.toContain("last.bucket");
});

test("the ledger follows history, which S3 does not show", async () => {
  const { alice, buckets, open, settle, expireAfter } = await start(..."bcdef");
  for (let count = 0; count < 3; count++) {
    await alice.put("/bucket/a", LARGE);
    await settle();
  }
  const usage = await buckets.usage(await open());
  expect(usage).toMatchObject({ isDelayed: true, bytes: 100_000, historyObjects: 2 });
  expect(usage.historyBytes).toBeCloseTo(200_000, -4);
  expect((await alice.get("/?usage")).text).toContain("<TotalBytes>100000<");
  await expireAfter(2 * PERIOD_MS);
  await settle();
  expect((await buckets.totalUsage()).historyBytes).toBeUndefined();
});

test("a deleted bucket and its uploads count for its owner until they expire", async () => {
  const { alice, store, buckets, audit, settle, expireAfter } = await start();
  const [, id] = /<UploadId>([^<]+)/.exec((await alice.post("/bucket/a?uploads")).text) ?? [];
  await alice.put(`/bucket/a?partNumber=1&uploadId=${id}`, LARGE);
  await alice.delete("/bucket");
  await settle();
  const usage = await buckets.totalUsage("alice");
  expect(usage).toMatchObject({ buckets: 0, bytes: 0, historyBytes: expect.closeTo(116_384, -3) });
  await removeObject(store.client, LEDGER);
  await audit();
  expect(await buckets.totalUsage("alice")).toEqual(usage);
  await expireAfter(2 * PERIOD_MS);
  expect((await listOmapEntries(store.client, LEDGER).next()).done).toBe(true);
});

test.each([{ bytesMax: 70_000 }, { objectsMax: 4 }])(
  "creating and deleting buckets ends at %j",
  async (quota) => {
    const { fixture, alice, settle } = await start();
    fixture.defaultHistoryMs = PERIOD_MS;
    fixture.changeUser("alice", { quota });
    for (let cycle = 0; cycle < 5; cycle++) {
      expect((await alice.put("/again")).status).toBe(200);
      await alice.delete("/again");
      await settle();
    }
    expect(await alice.put("/again")).toMatchObject(REFUSED);
    const check = fixture.gateway.quotas.checkAllowance({ id: "alice", quota });
    expect(await check.catch(toSwiftError)).toMatchObject({ status: 413, message: REFUSED.text });
  },
);

test.each(["user", "bucket"])(
  "beyond the allowance of a %s, only deletes and restores work",
  async (holder) => {
    const { fixture, alice, buckets, open, mark, restore, settle } = await start();
    const quota = { bytesMax: 250_000 };
    if (holder === "user") setQuota(fixture, quota);
    else await buckets.set(await open(), "quota", encode(storedQuota, quota));
    for (let count = 0; count < 4; count++) {
      expect((await alice.put("/bucket/a", LARGE)).status).toBe(200);
      await settle();
    }
    expect(await alice.put("/bucket/b", "")).toMatchObject(REFUSED);
    expect(await alice.put("/bucket/a?tagging", TAGS)).toMatchObject(REFUSED);
    expect((await alice.put("/bucket/a?acl", "", { "x-amz-acl": "private" })).status).toBe(200);
    const before = mark();
    expect((await alice.delete("/bucket/a")).status).toBe(204);
    expect(await restore(before)).toEqual({ a: "restored" });
    await purgeHistory(await open(), "");
    await settle();
    expect((await alice.put("/bucket/b", "")).status).toBe(200);
  },
);

test("a restore at a full quota uses the room that it makes", async () => {
  const { fixture, alice, mark, restore, settle } = await start(..."bcdef");
  await alice.put("/bucket/a", "12345");
  const before = mark();
  await alice.delete("/bucket/a");
  await settle();
  setQuota(fixture, { bytesMax: 5, objectsMax: 1 });
  await alice.put("/bucket/a.locked", "54321");
  expect(await restore(before, { deletesNewer: true })).toEqual({
    a: "restored",
    "a.locked": "deleted",
  });
});

/** Starts a versioned bucket whose counters claim a large history, and lets the gateway measure it. */
async function startWithCounts(counts: Pick<RetainedCounts, "objects" | "entries" | "entryBytes">) {
  const { fixture, alice, store, open } = await start();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  setQuota(fixture, { objectsMax: 4_000 });
  const [bucket, owner] = [await open(), store.users.byId("alice")];
  const shard = { pool: INDEX_POOL, object: firstShardName(bucket.id) };
  const { header } = await callIndex(store.client, shard, indexClass.header, {});
  await removeObject(store.client, shard);
  await callIndex(store.client, shard, indexClass.create, {
    header: {
      ...header,
      counts: { ...NO_COUNTS, ...counts, objects: 0 },
      retained: { ...counts, bytes: counts.entryBytes, oldestMs: 0 },
    },
  });
  for (let write = 0; write < 1_000; write++) {
    await store.quotas.checkIndexRoom(bucket, owner, async () => true);
    await store.quotas.checkChangeRoom(bucket, owner, async () => true);
  }
  await new Promise(setImmediate);
  return alice;
}

test("retained inline data does not fill the index", async () => {
  const alice = await startWithCounts({ objects: 3_000, entries: 6_000, entryBytes: 90 << 20 });
  expect((await alice.delete("/bucket/missing")).status).toBe(204);
});

test("cycles of delete markers end, but data can still be deleted", async () => {
  const alice = await startWithCounts({ objects: 0, entries: 1 << 20, entryBytes: 90 << 20 });
  const [version, marker] = [await alice.put("/bucket/a", "a"), await alice.delete("/bucket/a")];
  const remove = ({ headers }: typeof marker) =>
    alice.delete(`/bucket/a?versionId=${headers["x-amz-version-id"]}`);
  expect(await remove(marker)).toMatchObject(REFUSED);
  expect(await alice.delete("/bucket/a")).toMatchObject(REFUSED);
  expect((await remove(version)).status).toBe(204);
});
