import { describe, expect, test, vi } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { STRIPE_BYTES } from "../../../client/class/bucket-index/index-values.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import {
  collectGarbage,
  collectUnpinned,
  measureGarbage,
} from "../../../gateway/store/collector.ts";
import { markStep, WHOLE_POOL } from "../../../gateway/store/marks.ts";
import { MAX_LEASED_STRIPES } from "../../../gateway/store/read-tracker.ts";
import { striped } from "../../osd/class/bucket-index/index-fixture.ts";
import {
  DAY_MS,
  ENABLE_VERSIONING,
  type GatewayFixture,
  startBucket,
  startShardedBucket,
} from "../s3/handlers/gateway-fixture.ts";
import { DATA_POOL, INDEX_POOL } from "./fake-cluster.ts";

const PERMANENT_OBJECTS = ["buckets", "buckets.alice", "keystore", "webhooks"];
/** Large enough to need an intent. */
const LARGE = Buffer.alloc(300_000);
const MINUTE_MS = 60_000;

/** Leaves a stripe and its intent behind. */
async function timeOutUpload(fixture: GatewayFixture, key = "uncommitted"): Promise<void> {
  const timeout = new ClusterError("TIMEOUT", "the PG is not active");
  vi.spyOn(fixture.gateway.buckets, "mutate").mockRejectedValueOnce(timeout);
  await fixture.caller().put(`/bucket/${key}`, LARGE);
}

test("deletes only the stripes of overwritten, deleted and abandoned data", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  const stripes = () => fixture.cluster.namesIn(DATA_POOL).length;
  const liveKeys = ["a", "b"];
  for (const key of [...liveKeys, "a"]) await alice.put(`/bucket/${key}`, LARGE);
  await alice.put("/bucket/gone", Buffer.alloc(STRIPE_BYTES + 1));
  await alice.delete("/bucket/gone");
  await timeOutUpload(fixture);
  const id = (await alice.post("/bucket/parts?uploads")).one("UploadId");
  for (const number of [1, 1, 2])
    await alice.put(`/bucket/parts?partNumber=${number}&uploadId=${id}`, LARGE);
  expect(stripes()).toBe(9);
  await fixture.collect();
  expect(stripes()).toBe(9);
  await fixture.collectAfter(11 * MINUTE_MS);
  // The stripes of the old version, the deleted object and the replaced part have been deleted. The
  // upload intent of the failed PUT has not expired yet.
  expect(stripes()).toBe(5);
  await fixture.collectAfter(10 * MINUTE_MS);
  await fixture.collectAfter(11 * MINUTE_MS);
  expect(stripes()).toBe(4);
  await alice.delete(`/bucket/parts?uploadId=${id}`);
  await fixture.collectAfter(DAY_MS);
  expect(stripes()).toBe(2);
  for (const key of liveKeys)
    expect(LARGE.equals((await alice.get(`/bucket/${key}`)).bytes)).toBe(true);
});

// An OSD limits the size of a write's result, and that of `abandon` repeats the keys.
test.each(["k", "%00"])("abandons many uploads whose key is 1,024 times %s", async (byte) => {
  const fixture = await startBucket();
  for (let count = 0; count < 100; count++) await timeOutUpload(fixture, byte.repeat(1_024));
  expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(100);
  await fixture.collectAfter(21 * MINUTE_MS);
  await fixture.collectAfter(11 * MINUTE_MS);
  expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(0);
});

test("a second pass deletes stripes that were written after their intent was abandoned", async () => {
  const fixture = await startBucket();
  const gateway = fixture.startGateway();
  // Crash after the intent has been recorded.
  const crashed = gateway.client.pauseAfter(2);
  void fixture.caller("alice", gateway).put("/bucket/key", LARGE);
  await crashed;
  await fixture.collectAfter(21 * MINUTE_MS);
  await fixture.collectAfter(11 * MINUTE_MS);
  const name = "gateway1.00000000.0";
  const late = { pool: DATA_POOL, object: name };
  await fixture.gateway.client.operate(late, [{ type: "create", isExclusive: true }]);
  await fixture.collect();
  expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([name]);
  await fixture.collectAfter(75 * MINUTE_MS);
  expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
});

test("an aborted upload with an empty part leaves no stripes", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  const id = (await alice.post("/bucket/key?uploads")).one("UploadId");
  await alice.put(`/bucket/key?partNumber=1&uploadId=${id}`, "");
  await alice.delete(`/bucket/key?uploadId=${id}`);
  await fixture.collectAfter(DAY_MS);
  expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
});

test("removes all objects of a deleted bucket", () => expectFullCleanup());

test("removes all objects of a deleted bucket even if a stalled deletion resumes later", async () => {
  const fixture = await startBucket();
  const late = fixture.startGateway();
  const paused = late.client.pauseFrom("close", 2);
  const deleted = fixture.caller("alice", late).delete("/bucket");
  await paused;
  fixture.clock.advance(DAY_MS);
  expect((await fixture.caller().delete("/bucket")).outcome).toBe("204");
  await fixture.collect();
  late.client.resume();
  expect((await deleted).outcome).toBe("404 NoSuchBucket");
  await fixture.collect();
  expect(fixture.cluster.namesIn(INDEX_POOL)).toEqual(PERMANENT_OBJECTS);
});

// The tombstone must outlive every shard, and not just the last one.
test("removes all objects of a deleted bucket with several shards", () =>
  expectFullCleanup("g", "p"));

test("removes all objects of a deleted bucket after a collector crash at any step", async () => {
  for (let count = 0; ; count++) {
    const fixture = await startBucket();
    expect((await fixture.caller().delete("/bucket")).outcome).toBe("204");
    const gateway = fixture.startGateway();
    const crashed = gateway.client.pauseAfter(count).then(() => true);
    const hasCrashed = await Promise.race([crashed, fixture.collect(gateway)]);
    await fixture.collect();
    expect([count, fixture.cluster.namesIn(INDEX_POOL)]).toEqual([count, PERMANENT_OBJECTS]);
    if (!hasCrashed) return expect(count).toBeGreaterThan(5);
  }
});

test("removes the target of an abandoned split, even if its bucket is deleted", async () => {
  const shards = () => fixture.cluster.namesIn(INDEX_POOL).filter((name) => /^index\./.test(name));
  const name = { tenant: "", name: "bucket" };
  const fixture = await startBucket("a", "b", "c", "d");
  const alice = fixture.caller();
  for (const shardCount of [2, 3]) {
    const { client, buckets } = fixture.startGateway();
    const { index } = await buckets.get(name);
    // By then, the split has copied some index entries to the target shard.
    const crashed = client.pauseAfter(4);
    void index.split("a");
    await crashed;
    expect(shards()).toHaveLength(shardCount);
    await fixture.collect();
    expect(shards()).toHaveLength(shardCount);
    fixture.clock.advance(DAY_MS);
    const again = await fixture.startGateway().buckets.get(name);
    await again.index.split("a");
    await fixture.collect();
    expect(shards()).toHaveLength(shardCount);
  }
  expect((await alice.get("/bucket")).all("Key")).toEqual(["a", "b", "c", "d"]);
  for (const key of ["a", "b", "c", "d"]) await alice.delete(`/bucket/${key}`);
  expect((await alice.delete("/bucket")).outcome).toBe("204");
  for (let round = 0; round < 4; round++) await fixture.collect();
  expect(shards()).toEqual([]);
});

test("keeps a tombstone while a PG that may hold an unlinked shard is unavailable", async () => {
  const fixture = await startBucket("a", "b", "c", "d");
  const before = fixture.cluster.namesIn(INDEX_POOL);
  const { client, buckets } = fixture.startGateway();
  const { index } = await buckets.get({ tenant: "", name: "bucket" });
  await Promise.race([client.pauseAfter(4), index.split("a")]);
  const targets = fixture.cluster.namesIn(INDEX_POOL).filter((name) => !before.includes(name));
  expect(targets).toHaveLength(1);
  fixture.clock.advance(DAY_MS);
  await (await fixture.gateway.buckets.get({ tenant: "", name: "bucket" })).index.split("a");
  for (const path of ["/a", "/b", "/c", "/d", ""])
    expect((await fixture.caller().delete(`/bucket${path}`)).status).toBe(204);
  const options = { ...fixture.startGateway(), pool: INDEX_POOL, share: WHOLE_POOL };
  options.client.timeOutListingOf((name) => targets.includes(name));
  for (let pass = 0; pass < 3; pass++) await collectGarbage(options, new AbortController().signal);
  await fixture.collect();
  expect(fixture.cluster.namesIn(INDEX_POOL)).toEqual(PERMANENT_OBJECTS);
});

test("recovers an interrupted split without any client write", async () => {
  for (let count = 1; count < 16; count++) {
    const fixture = await startBucket("a", "b", "c", "d");
    await fixture.caller().put("/bucket/d", LARGE);
    await fixture.caller().delete("/bucket/d");
    const { client, buckets } = fixture.startGateway();
    const { index } = await buckets.get({ tenant: "", name: "bucket" });
    const crashed = client.pauseAfter(count);
    await Promise.race([index.split("a"), crashed]);
    await fixture.collectAfter(DAY_MS, 3);
    expect([count, fixture.cluster.namesIn(DATA_POOL)]).toEqual([count, []]);
  }
});

test("never removes a live shard as an orphan, even if another shard is lost", async () => {
  for (let count = 1; count < 16; count++) {
    const fixture = await startShardedBucket("c");
    // The overwrite leaves a deferred delete, which the shard cannot execute during a split.
    for (const key of ["c", "d", "f", "f"]) await fixture.caller().put(`/bucket/${key}`, LARGE);
    const { client, buckets } = fixture.startGateway();
    const { index, id } = await buckets.get({ tenant: "", name: "bucket" });
    // Cache the key's shard.
    await index.callByKey(indexClass.get, "f", { selector: { type: "current" } });
    const crashed = client.pauseAfter(count);
    await Promise.race([index.split("f"), crashed]);
    const first = { pool: INDEX_POOL, object: `index.${id}.0` };
    await fixture.gateway.client.operate(first, [{ type: "remove" }]);
    await fixture.collectAfter(DAY_MS);
    expect([count, fixture.cluster.namesIn(INDEX_POOL)]).toEqual([
      count,
      expect.arrayContaining([`index.${id}.1`]),
    ]);
  }
});

async function expectFullCleanup(...boundaries: readonly string[]): Promise<void> {
  const fixture = await startShardedBucket(...boundaries);
  const alice = fixture.caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  for (const key of ["a", "h", "z"]) {
    const { versionId } = await alice.put(`/bucket/${key}`, LARGE);
    await alice.delete(`/bucket/${key}?versionId=${versionId}`);
    const id = (await alice.post(`/bucket/${key}?uploads`)).one("UploadId");
    await alice.put(`/bucket/${key}?partNumber=1&uploadId=${id}`, "part");
  }
  expect((await alice.delete("/bucket")).outcome).toBe("204");
  await fixture.collectAfter(DAY_MS, 4);
  expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
  expect(fixture.cluster.namesIn(INDEX_POOL)).toEqual(PERMANENT_OBJECTS);
}

test("a corrupt shard raises GC_FAILED and the other shards are still collected", async () => {
  const fixture = await startBucket();
  const { client } = fixture.gateway;
  const corrupt = ["index.a.a", "index.z.z"];
  for (const object of corrupt) {
    await client.operate({ pool: INDEX_POOL, object }, [
      { type: "create", isExclusive: true },
      { type: "setAttributes", attributes: new Map([["shard", Uint8Array.of(0xff)]]) },
      markStep("deletes"),
    ]);
  }
  await fixture.caller().put("/bucket/key", LARGE);
  await fixture.caller().delete("/bucket/key");
  fixture.clock.advance(11 * MINUTE_MS);
  const alerts = new JobAlerts();
  await fixture.collect(fixture.gateway, alerts);
  expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
  const details = expect.arrayContaining(corrupt.map((object) => expect.stringContaining(object)));
  expect(alerts.all).toEqual([{ code: "GC_FAILED", count: 2, details }]);
});

describe("collection without the grace period", () => {
  async function start() {
    const fixture = await startBucket();
    const { client, clock, stripes, readers } = fixture.gateway;
    const options = { client, clock, stripes, pool: INDEX_POOL };
    const alice = fixture.caller();
    for (const key of ["a", "b"]) await alice.put(`/bucket/${key}`, LARGE);
    await alice.delete("/bucket/a");
    const findPinned = async () => new Set(await readers.pinnedStripes());
    const stripeCount = () => fixture.cluster.namesIn(DATA_POOL).length;
    return { fixture, alice, options, findPinned, stripeCount };
  }

  test("keeps only the version that a GET is reading", async () => {
    const { fixture, alice, options, findPinned, stripeCount } = await start();
    expect((await alice.get("/bucket/a")).status).toBe(404);
    const body = await fixture.read("/bucket/b");
    await alice.put("/bucket/b", "new");
    expect(await measureGarbage(options)).toBe(2 * LARGE.length);
    await collectUnpinned(options, findPinned);
    expect(stripeCount()).toBe(1);
    for await (const chunk of body) expect(LARGE.equals(chunk)).toBe(true);
    await collectUnpinned(options, findPinned);
    expect([stripeCount(), await measureGarbage(options)]).toEqual([0, 0]);
  });

  test.each(["CopyObject", "UploadPartCopy"])("keeps the source of %s", async (operation) => {
    const { fixture, alice, options, findPinned } = await start();
    await alice.put("/bucket/b", Buffer.alloc(3 * STRIPE_BYTES));
    const id = (await alice.post("/bucket/c?uploads")).one("UploadId");
    fixture.gateway.client.before("intend", async () => {
      await alice.delete("/bucket/b");
      await collectUnpinned(options, findPinned);
    });
    const query = operation === "CopyObject" ? "" : `?partNumber=1&uploadId=${id}`;
    const copied = await alice.put(`/bucket/c${query}`, "", { "x-amz-copy-source": "/bucket/b" });
    expect([copied.outcome, await findPinned()]).toEqual(["200", new Set()]);
    expect(await measureGarbage(options)).toBe(3 * STRIPE_BYTES);
  });

  test.each([
    { operation: "its second stripe", stripesWritten: 1 },
    { operation: "its commit", stripesWritten: 2 },
  ])("deletes an upload after a full OSD rejected $operation", async ({ stripesWritten }) => {
    const { fixture, alice, options, findPinned, stripeCount } = await start();
    await collectUnpinned(options, findPinned);
    const before = stripeCount();
    const { client } = fixture.gateway;
    const operate = client.operate.bind(client);
    // Stripes are written concurrently, so count the accepted writes and not the stored stripes.
    let acceptedCount = 0;
    client.operate = async (at, steps, settings) => {
      const grows = steps.some((step) =>
        step.type === "call" ? step.method === "put" : step.type === "writeFull",
      );
      if (!grows || acceptedCount++ < stripesWritten) return await operate(at, steps, settings);
      return { type: "failed", failure: { code: "FULL", step: 0, detail: "osd.0 is full" } };
    };
    const { status } = await alice.put("/bucket/c", Buffer.alloc(STRIPE_BYTES + 1));
    expect([status, stripeCount()]).toEqual([503, before]);
  });

  test("keeps garbage that was created after the pinned stripes were reported", async () => {
    const { alice, options, findPinned, stripeCount } = await start();
    await collectUnpinned(options, () => findPinned().finally(() => alice.delete("/bucket/b")));
    expect(stripeCount()).toBe(1);
  });

  test("deletes nothing if the reads in flight are unknown", async () => {
    const { options, stripeCount } = await start();
    await collectUnpinned(options, async () => undefined);
    expect(stripeCount()).toBe(2);
  });
});

test("collects intents and deletes that are dated in the future, after the usual wait", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  fixture.cluster.skewMs = 60 * DAY_MS;
  await alice.put("/bucket/key", LARGE);
  await timeOutUpload(fixture);
  await alice.delete("/bucket/key");
  fixture.cluster.skewMs = 0;
  await fixture.collectAfter(MINUTE_MS, 2);
  expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(2);
  await fixture.collectAfter(11 * MINUTE_MS, 3);
  expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
});

test("one fast clock ends neither a grace period nor an intent", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  await alice.put("/bucket/key", LARGE);
  await timeOutUpload(fixture);
  await alice.delete("/bucket/key");
  const earliestMs = fixture.clock.wallMs();
  fixture.cluster.readTime = (wallMs) => ({ wallMs, earliestMs, isConfirmed: true });
  await fixture.collectAfter(DAY_MS, 2);
  expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(2);
});

test("keeps deleted data until a slow read has finished", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  const bytes = Buffer.alloc(5 * STRIPE_BYTES, "0123456789");
  await alice.put("/bucket/key", bytes);
  const read: Uint8Array[] = [];
  for await (const chunk of await fixture.read("/bucket/key")) {
    read.push(chunk);
    if (read.length === 1) await alice.delete("/bucket/key");
    await fixture.collectAfter(MINUTE_MS, 15);
  }
  expect(Buffer.concat(read).equals(bytes)).toBe(true);
  expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(5);
  await fixture.collectAfter(MINUTE_MS, 6);
  expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
});

test("a closed read, or one older than a day, does not delay garbage collection", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  for (const isClosed of [true, false]) {
    await alice.put("/bucket/key", LARGE);
    const reading = (await fixture.read("/bucket/key"))[Symbol.asyncIterator]();
    await reading.next();
    await fixture.collectAfter(MINUTE_MS, 7);
    await alice.delete("/bucket/key");
    if (isClosed) await reading.return?.();
    await fixture.collectAfter(MINUTE_MS, 14);
    expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(isClosed ? 0 : 1);
    if (!isClosed) await fixture.collectAfter(MINUTE_MS, 24 * 60);
    expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
  }
});

test("keeps the mark of garbage that is created during a visit", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  for (const key of ["a", "a"]) await alice.put(`/bucket/${key}`, LARGE);
  fixture.gateway.client.before("refreshMark", () => alice.delete("/bucket/a"));
  await fixture.collectAfter(11 * MINUTE_MS);
  expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(1);
  await fixture.collectAfter(11 * MINUTE_MS);
  expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
});

test("with the shortest grace period, a read keeps its data exactly until it ends", async () => {
  const fixture = await startBucket();
  const options = { ...fixture.gateway, pool: INDEX_POOL, gracePeriodMs: 30_000 };
  const countStripesAfter = async (seconds: number) => {
    for (let second = 0; second < seconds; second++) {
      fixture.clock.advance(1_000);
      await collectGarbage(options, new AbortController().signal);
    }
    return fixture.cluster.namesIn(DATA_POOL).length;
  };
  await fixture.caller().put("/bucket/key", Buffer.alloc(STRIPE_BYTES + 1));
  const reading = (await fixture.read("/bucket/key"))[Symbol.asyncIterator]();
  await reading.next();
  await fixture.caller().delete("/bucket/key");
  expect(await countStripesAfter(40)).toBe(2);
  await reading.return?.();
  expect(await countStripesAfter(2)).toBe(0);
});

describe("while a gateway has a long read", () => {
  async function start(readCount = 1) {
    const fixture = await startBucket();
    const { readers } = fixture.gateway;
    const options = { ...fixture.gateway, pool: INDEX_POOL, gracePeriodMs: 30_000 };
    const countStripesAfter = async (seconds: number) => {
      for (let second = 0; second < seconds; second += 5) {
        fixture.clock.advance(5_000);
        await collectGarbage(options, new AbortController().signal);
      }
      return fixture.cluster.namesIn(DATA_POOL).length;
    };
    for (let id = 0; id < readCount; id++) readers.pin(readers.begin(), striped(`${id}`, 1));
    await fixture.caller().put("/bucket/key", LARGE);
    await countStripesAfter(15);
    return { fixture, readers, alice: fixture.caller(), countStripesAfter };
  }

  test("collects everything but the data that is being read", async () => {
    const { fixture, readers, alice, countStripesAfter } = await start();
    readers.beginPlaceholder();
    const body = await fixture.read("/bucket/key");
    for (const data of [LARGE, LARGE, ""]) await alice.put("/bucket/key", data);
    expect(await countStripesAfter(135)).toBe(1);
    for await (const chunk of body) expect(LARGE.equals(chunk)).toBe(true);
    expect(await countStripesAfter(65)).toBe(0);
  });

  test("keeps the data of a read that does not fit in the lease", async () => {
    const { fixture, alice, countStripesAfter } = await start(MAX_LEASED_STRIPES);
    await fixture.read("/bucket/key");
    await alice.delete("/bucket/key");
    expect(await countStripesAfter(400)).toBe(1);
  });

  test("keeps the data that a slow lookup may return", async () => {
    const { readers, alice, countStripesAfter } = await start();
    readers.begin();
    await alice.delete("/bucket/key");
    expect(await countStripesAfter(200)).toBe(1);
  });
});
