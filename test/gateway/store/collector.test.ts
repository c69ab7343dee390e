import { describe, expect, test } from "vitest";
import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { STRIPE_BYTES } from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { collect, collectUnpinned, measureUsage } from "../../../gateway/store/collector.ts";
import { JobAlerts } from "../../../gateway/store/job-alerts.ts";
import {
  DAY_MS,
  divide,
  startBucket,
  startWorld,
  VERSIONED,
} from "../s3/handlers/gateway-fixture.ts";
import { DATA_POOL, INDEX_POOL } from "./toy-cluster.ts";

/** Too much for the index. */
const LARGE = Buffer.alloc(100_000);
const MINUTE_MS = 60_000;

test("what was replaced, deleted or given up goes, and nothing else", async () => {
  const world = await startBucket();
  const alice = world.caller();
  const stripes = () => world.cluster.namesIn(DATA_POOL).length;
  const kept = ["a", "b"];
  for (const key of [...kept, "a"]) await alice.put(`/bucket/${key}`, LARGE);
  await alice.put("/bucket/gone", Buffer.alloc(STRIPE_BYTES + 1));
  await alice.delete("/bucket/gone");
  await alice.put("/bucket/b", LARGE, { "if-none-match": "*" });
  const id = (await alice.post("/bucket/parts?uploads")).one("UploadId");
  for (const number of [1, 1, 2])
    await alice.put(`/bucket/parts?partNumber=${number}&uploadId=${id}`, LARGE);
  expect(stripes()).toBe(9);
  await world.collect();
  expect(stripes()).toBe(9);
  world.clock.pass(11 * MINUTE_MS);
  await world.collect();
  // The version, the object and the part that are no more. What the condition refused may still be being written.
  expect(stripes()).toBe(5);
  world.clock.pass(10 * MINUTE_MS);
  await world.collect();
  world.clock.pass(11 * MINUTE_MS);
  await world.collect();
  expect(stripes()).toBe(4);
  await alice.delete(`/bucket/parts?uploadId=${id}`);
  world.clock.pass(DAY_MS);
  await world.collect();
  expect(stripes()).toBe(2);
  for (const key of kept)
    expect(LARGE.equals((await alice.get(`/bucket/${key}`)).bytes)).toBe(true);
});

test("stripes that come after they were given up are deleted the second time", async () => {
  const world = await startBucket();
  const gateway = world.startGateway();
  // It has said what it will write.
  const died = gateway.client.dieAfter(2);
  void world.caller("alice", gateway).put("/bucket/key", LARGE);
  await died;
  world.clock.pass(21 * MINUTE_MS);
  await world.collect();
  world.clock.pass(11 * MINUTE_MS);
  await world.collect();
  const name = "gateway1.00000000.0";
  const late = { pool: DATA_POOL, object: name };
  await world.gateway.client.operate(late, [{ type: "create", isExclusive: true }]);
  await world.collect();
  expect(world.cluster.namesIn(DATA_POOL)).toEqual([name]);
  world.clock.pass(75 * MINUTE_MS);
  await world.collect();
  expect(world.cluster.namesIn(DATA_POOL)).toEqual([]);
});

test("an upload without any bytes leaves nothing", async () => {
  const world = await startBucket();
  const alice = world.caller();
  const id = (await alice.post("/bucket/key?uploads")).one("UploadId");
  await alice.put(`/bucket/key?partNumber=1&uploadId=${id}`, "");
  await alice.delete(`/bucket/key?uploadId=${id}`);
  world.clock.pass(DAY_MS);
  await world.collect();
  expect(world.cluster.namesIn(DATA_POOL)).toEqual([]);
});

test("of a deleted bucket nothing is left", () => leavesNothing());

test("of a deleted bucket nothing is left, whoever deletes it once more much later", async () => {
  const world = await startBucket();
  const late = world.startGateway();
  const stands = late.client.dieFrom("close", 2);
  const deleted = world.caller("alice", late).delete("/bucket");
  await stands;
  world.clock.pass(DAY_MS);
  expect((await world.caller().delete("/bucket")).outcome).toBe("204");
  await world.collect();
  void late.client.dieAfter(Number.POSITIVE_INFINITY);
  expect((await deleted).outcome).toBe("404 NoSuchBucket");
  await world.collect();
  expect(world.cluster.namesIn(INDEX_POOL)).toEqual(["buckets.alice"]);
});

// The shard that has no next one takes the mark that the bucket is gone with it, whatever the others still have.
test("of a deleted bucket with several shards nothing is left", () => leavesNothing("g", "p"));

test("of a deleted bucket nothing is left, wherever a collector dies", async () => {
  for (let count = 0; ; count++) {
    const world = await startBucket();
    expect((await world.caller().delete("/bucket")).outcome).toBe("204");
    const { client, clock, stripes } = world.startGateway();
    const died = client.dieAfter(count).then(() => true);
    const collecting = collect(
      { client, clock, stripes, pool: INDEX_POOL },
      new AbortController().signal,
    );
    const isDead = await Promise.race([died, collecting]);
    await world.collect();
    expect([count, world.cluster.namesIn(INDEX_POOL)]).toEqual([count, ["buckets.alice"]]);
    if (!isDead) return expect(count).toBeGreaterThan(5);
  }
});

test("of a split that was given up nothing is left, even if its bucket is deleted", async () => {
  const shards = () => world.cluster.namesIn(INDEX_POOL).filter((name) => /^index\./.test(name));
  const name = { tenant: "", name: "bucket" };
  const world = await startBucket("a", "b", "c", "d");
  const alice = world.caller();
  for (const left of [2, 3]) {
    const { client, buckets } = world.startGateway();
    const { index } = await buckets.get(name);
    // The new shard has some of the rows by then.
    const died = client.dieAfter(4);
    void index.split("a");
    await died;
    expect(shards()).toHaveLength(left);
    await world.collect();
    expect(shards()).toHaveLength(left);
    world.clock.pass(DAY_MS);
    const again = await world.startGateway().buckets.get(name);
    await again.index.split("a");
    await world.collect();
    expect(shards()).toHaveLength(left);
  }
  expect((await alice.get("/bucket")).all("Key")).toEqual(["a", "b", "c", "d"]);
  for (const key of ["a", "b", "c", "d"]) await alice.delete(`/bucket/${key}`);
  expect((await alice.delete("/bucket")).outcome).toBe("204");
  for (let round = 0; round < 4; round++) await world.collect();
  expect(shards()).toEqual([]);
});

test("what a gateway was splitting when it died is collected, also if nobody writes there", async () => {
  for (let count = 1; count < 16; count++) {
    const world = await startBucket("a", "b", "c", "d");
    await world.caller().put("/bucket/d", LARGE);
    await world.caller().delete("/bucket/d");
    const { client, buckets } = world.startGateway();
    const { index } = await buckets.get({ tenant: "", name: "bucket" });
    const died = client.dieAfter(count);
    await Promise.race([index.split("a"), died]);
    for (let day = 0; day < 3; day++) {
      world.clock.pass(DAY_MS);
      await world.collect();
    }
    expect([count, world.cluster.namesIn(DATA_POOL)]).toEqual([count, []]);
  }
});

test("a shard that holds data is never taken for one that nobody fills, even if others are lost", async () => {
  for (let count = 1; count < 16; count++) {
    const world = await startBucket();
    await divide(world, "c");
    // What is replaced is to be deleted, which a shard refuses while its keys move.
    for (const key of ["c", "d", "f", "f"]) await world.caller().put(`/bucket/${key}`, LARGE);
    const { client, buckets } = world.startGateway();
    const { index, id } = await buckets.get({ tenant: "", name: "bucket" });
    // So that it knows where the key is.
    await index.atKey(indexClass.get, "f", { which: { type: "current" } });
    const died = client.dieAfter(count);
    await Promise.race([index.split("f"), died]);
    const first = { pool: INDEX_POOL, object: `index.${id}.0` };
    await world.gateway.client.operate(first, [{ type: "remove" }]);
    world.clock.pass(DAY_MS);
    await world.collect();
    expect([count, world.cluster.namesIn(INDEX_POOL)]).toEqual([
      count,
      expect.arrayContaining([`index.${id}.1`]),
    ]);
  }
});

async function leavesNothing(...borders: readonly string[]): Promise<void> {
  const world = startWorld();
  const alice = world.caller();
  await alice.put("/bucket");
  await divide(world, ...borders);
  await alice.put("/bucket?versioning", VERSIONED);
  for (const key of ["a", "h", "z"]) {
    const { versionId } = await alice.put(`/bucket/${key}`, LARGE);
    await alice.delete(`/bucket/${key}?versionId=${versionId}`);
    const id = (await alice.post(`/bucket/${key}?uploads`)).one("UploadId");
    await alice.put(`/bucket/${key}?partNumber=1&uploadId=${id}`, "part");
  }
  expect((await alice.delete("/bucket")).outcome).toBe("204");
  for (let round = 0; round < 4; round++) {
    world.clock.pass(DAY_MS);
    await world.collect();
  }
  expect(world.cluster.namesIn(DATA_POOL)).toEqual([]);
  expect(world.cluster.namesIn(INDEX_POOL)).toEqual(["buckets.alice"]);
}

test("a corrupt shard raises GC_FAILED and the other shards are still collected", async () => {
  const world = await startBucket();
  const { client, clock, stripes } = world.gateway;
  const corrupt = ["index.a.a", "index.z.z"];
  for (const object of corrupt) {
    await client.operate({ pool: INDEX_POOL, object }, [
      { type: "create", isExclusive: true },
      { type: "setAttributes", attributes: new Map([["shard", Uint8Array.of(0xff)]]) },
    ]);
  }
  await world.caller().put("/bucket/key", LARGE);
  await world.caller().delete("/bucket/key");
  world.clock.pass(11 * MINUTE_MS);
  const alerts = new JobAlerts();
  await collect({ client, clock, stripes, alerts, pool: INDEX_POOL }, new AbortController().signal);
  expect(world.cluster.namesIn(DATA_POOL)).toEqual([]);
  const details = expect.arrayContaining(corrupt.map((object) => expect.stringContaining(object)));
  expect(alerts.all).toEqual([{ code: "GC_FAILED", count: 2, details }]);
});

describe("collection without the grace period", () => {
  async function start() {
    const world = await startBucket();
    const { client, clock, stripes, readers } = world.gateway;
    const options = { client, clock, stripes, pool: INDEX_POOL };
    const alice = world.caller();
    for (const key of ["a", "b"]) await alice.put(`/bucket/${key}`, LARGE);
    await alice.delete("/bucket/a");
    const findPinned = async () => new Set(await readers.pinnedStripes());
    const stripeCount = () => world.cluster.namesIn(DATA_POOL).length;
    return { world, alice, options, findPinned, stripeCount };
  }

  test("keeps only the version that a GET is reading", async () => {
    const { world, alice, options, findPinned, stripeCount } = await start();
    expect((await alice.get("/bucket/a")).status).toBe(404);
    const body = await world.read("/bucket/b");
    await alice.put("/bucket/b", "new");
    expect(await measureUsage(options)).toEqual({ storedBytes: 3, garbageBytes: 2 * LARGE.length });
    await collectUnpinned(options, findPinned);
    expect(stripeCount()).toBe(1);
    for await (const piece of body) expect(LARGE.equals(piece)).toBe(true);
    await collectUnpinned(options, findPinned);
    expect([stripeCount(), (await measureUsage(options)).garbageBytes]).toEqual([0, 0]);
  });

  test.each(["CopyObject", "UploadPartCopy"])("keeps the source of %s", async (operation) => {
    const { world, alice, options, findPinned } = await start();
    await alice.put("/bucket/b", Buffer.alloc(3 * STRIPE_BYTES));
    const id = (await alice.post("/bucket/c?uploads")).one("UploadId");
    world.gateway.client.before("intend", async () => {
      await alice.delete("/bucket/b");
      await collectUnpinned(options, findPinned);
    });
    const query = operation === "CopyObject" ? "" : `?partNumber=1&uploadId=${id}`;
    const copied = await alice.put(`/bucket/c${query}`, "", { "x-amz-copy-source": "/bucket/b" });
    expect([copied.outcome, await findPinned()]).toEqual(["200", new Set()]);
    expect((await measureUsage(options)).garbageBytes).toBe(3 * STRIPE_BYTES);
  });

  test.each([
    { refused: "its second stripe", accepted: 1 },
    { refused: "its commit", accepted: 2 },
  ])("deletes an upload after a full OSD refused $refused", async ({ accepted }) => {
    const { world, alice, options, findPinned, stripeCount } = await start();
    await collectUnpinned(options, findPinned);
    const before = stripeCount();
    const { client } = world.gateway;
    const operate = client.operate.bind(client);
    client.operate = async (at, steps, settings) => {
      const grows = steps.some((step) =>
        step.type === "call" ? step.method === "put" : step.type === "writeFull",
      );
      if (!grows || stripeCount() < before + accepted) return await operate(at, steps, settings);
      return { type: "failed", failure: { code: "FULL", step: 0, detail: "osd.0 is full" } };
    };
    const { status } = await alice.put("/bucket/c", Buffer.alloc(STRIPE_BYTES + 1));
    expect([status, stripeCount()]).toEqual([503, before + accepted]);
    await collectUnpinned(options, findPinned);
    expect(stripeCount()).toBe(before);
  });

  test("keeps garbage created after the gateways responded", async () => {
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
