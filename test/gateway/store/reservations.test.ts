/** Objects that are one stripe with a reserved ID (invariant G26). */

import { setImmediate } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import {
  indexClass,
  MAX_INLINE_BYTES,
  RESERVATION_EXPIRY_MS,
} from "../../../client/class/bucket-index/index-class.ts";
import { MAX_PAGE_ITEMS } from "../../../client/class/bucket-index/index-values.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { sweepReservations } from "../../../gateway/jobs/reservation-sweep.ts";
import { bucketObjectName } from "../../../gateway/store/bucket-record.ts";
import { listOmapEntries, removeObject } from "../../../gateway/store/operation.ts";
import { RESERVATIONS_OBJECT } from "../../../gateway/store/reservations.ts";
import { firstShardName } from "../../../gateway/store/shard-directory.ts";
import { CURRENT } from "../../osd/class/bucket-index/index-fixture.ts";
import { RESERVED_IDS } from "../http/assembled-gateway.ts";
import { DAY_MS, ENABLE_VERSIONING, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { DATA_POOL, INDEX_POOL } from "./fake-cluster.ts";

const NAME = { tenant: "", name: "bucket" };
const BODY = "m".repeat(MAX_INLINE_BYTES + 1);
const RESERVATIONS = { pool: INDEX_POOL, object: RESERVATIONS_OBJECT };

const nameOf = ([step]: readonly ObjectStep[]) =>
  step?.type === "call" ? step.method : step?.type;

/** Starts a bucket and a second gateway, `writer`, which has a reservation. */
async function start(...keys: readonly string[]) {
  const fixture = await startBucket(...keys);
  const { gateway, cluster } = fixture;
  const bucket = await gateway.buckets.get(NAME);
  const writer = fixture.startGateway();
  const caller = fixture.caller("alice", writer);
  await caller.head("/bucket");
  writer.reservations.take(bucket.id, undefined);
  await setImmediate();
  const operate = writer.client.operate.bind(writer.client);
  const operations: Parameters<typeof operate>[] = [];
  writer.client.operate = (...args) => {
    operations.push(args);
    return operate(...args);
  };
  const put = async (key: string, headers = {}) =>
    (await caller.put(`/bucket/${key}`, BODY, headers)).outcome;
  const alice = fixture.caller();
  return {
    fixture,
    bucket,
    writer,
    caller,
    alice,
    operations,
    put,
    stripes: () => cluster.namesIn(DATA_POOL),
    /** Sweeps at once, as if the collector's clock were far ahead of the shard's. */
    sweepEarly: () =>
      sweepReservations(
        { ...gateway, pool: INDEX_POOL, expiryMs: 0 },
        new AbortController().signal,
      ),
    /** Stops the writer between its stripe and its commit. */
    async pauseBeforeCommit(key: string, headers = {}) {
      const paused = writer.client.pauseFrom("put", 0);
      const outcome = put(key, headers);
      await paused;
      return () => {
        writer.client.resume();
        return outcome;
      };
    },
    /** Collects all garbage, and expects that only these objects have stripes. */
    async expectOnly(...paths: readonly string[]) {
      await fixture.collectAfter(DAY_MS, 4);
      for (const path of paths)
        expect((await alice.get(`/bucket/${path}`)).text === BODY).toBe(true);
      expect(cluster.namesIn(DATA_POOL)).toHaveLength(paths.length);
      expect(await this.hasReservations()).toBe(false);
    },
    hasReservations: async () => !(await listOmapEntries(gateway.client, RESERVATIONS).next()).done,
  };
}

describe("writes", () => {
  test("a PUT or GET is one operation up to the inline limit, and two above it", async () => {
    const { caller, put, operations } = await start();
    await caller.put("/bucket/small", BODY.slice(1));
    await caller.get("/bucket/small");
    await put("medium");
    expect((await caller.get("/bucket/medium", { range: "bytes=5-7" })).text).toBe("mmm");
    const names = operations.map(([, steps]) => nameOf(steps));
    expect(names).toEqual(["put", "get", "writeFull", "put", "get", "read"]);
  });

  test("a gateway removes its reservations when they are used up or idle", async () => {
    const s = await start();
    for (let key = 0; key <= 2 * RESERVED_IDS; key++) await s.put(`${key}`);
    expect(await s.hasReservations()).toBe(true);
    s.fixture.clock.advance(RESERVATION_EXPIRY_MS / 2);
    await setImmediate();
    expect(await s.hasReservations()).toBe(false);
    expect(s.stripes()).toHaveLength(2 * RESERVED_IDS + 1);
  });

  test("a reservation remains while one of its writes is in flight", async () => {
    const s = await start();
    s.writer.client.before("put", async () => {
      s.writer.reservations.stop();
      await setImmediate();
      expect(await s.hasReservations()).toBe(true);
    });
    expect(await s.put("key")).toBe("200");
    await setImmediate();
    expect(await s.hasReservations()).toBe(false);
  });

  test("PUTs use intents until their reservation is durable", async () => {
    const { fixture, alice, stripes } = await start();
    const { client } = fixture.gateway;
    const operate = client.operate.bind(client);
    client.operate = (address, steps, options) =>
      address.object === RESERVATIONS_OBJECT && nameOf(steps) === "create"
        ? new Promise(() => {})
        : operate(address, steps, options);
    expect((await alice.put("/bucket/first", BODY)).outcome).toBe("200");
    const paused = client.pauseFrom("put", 0);
    void alice.put("/bucket/second", BODY);
    await paused;
    for (let day = 0; day < 2; day++) {
      fixture.clock.advance(DAY_MS);
      await fixture.collect(fixture.startGateway());
    }
    expect(stripes()).toHaveLength(1);
  });

  test("a failed condition or digest leaves no stripe", async () => {
    const { put, stripes } = await start("key");
    expect(await put("key", { "if-none-match": "*" })).toBe("412 PreconditionFailed");
    expect(await put("key", { "content-md5": `${"A".repeat(22)}==` })).toBe("400 BadDigest");
    expect(stripes()).toEqual([]);
  });

  test("a write is encrypted if default encryption is enabled before it commits", async () => {
    const s = await start();
    const resume = await s.pauseBeforeCommit("key");
    await s.alice.put(
      "/bucket?encryption",
      "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>",
    );
    expect(await resume()).toBe("200");
    const { headers } = await s.alice.head("/bucket/key");
    expect(headers["x-amz-server-side-encryption"]).toBe("AES256");
    await s.expectOnly("key");
  });

  test("a commit that is executed twice keeps its stripe", async () => {
    const s = await start();
    await s.put("key");
    for (const operation of s.operations) await s.fixture.gateway.client.operate(...operation);
    await s.expectOnly("key");
  });

  test("a 64 KiB inline object of an earlier build can be read and copied", async () => {
    const { fixture, bucket, alice, stripes } = await start("old");
    const bytes = Buffer.alloc(64 << 10, "old");
    const found = await bucket.index.callByKey(indexClass.get, "old", { selector: CURRENT });
    await fixture.gateway.buckets.mutate(bucket, indexClass.put, "old", {
      summary: { ...found.version.summary, size: bytes.byteLength },
      details: (found.stored ?? expect.fail()).details,
      data: { type: "inline", bytes },
    });
    await alice.put("/bucket/copy", "", { "x-amz-copy-source": "/bucket/old" });
    for (const key of ["old", "copy"]) {
      expect(bytes.equals((await alice.get(`/bucket/${key}`)).bytes)).toBe(true);
    }
    expect(stripes()).toHaveLength(1);
  });
});

describe("the sweep", () => {
  test("collects only the uncommitted stripes of a crashed gateway", async () => {
    const s = await start();
    await s.put("key");
    await s.pauseBeforeCommit("key");
    expect(s.stripes()).toHaveLength(2);
    await s.expectOnly("key");
  });

  test("finds a reference among many versions", async () => {
    const s = await start("key");
    await s.caller.put("/bucket?versioning", ENABLE_VERSIONING);
    await s.caller.put("/bucket/key", "small");
    const commit = s.operations.at(-1) ?? expect.fail();
    for (let count = 0; count < MAX_PAGE_ITEMS; count++) await s.writer.client.operate(...commit);
    const { headers } = await s.caller.put("/bucket/key", BODY);
    await s.caller.delete("/bucket/key");
    await s.pauseBeforeCommit("key");
    await s.expectOnly(`key?versionId=${headers["x-amz-version-id"]}`);
  });

  test.each([
    ["writeFull", []],
    ["put", ["key"]],
  ])("resolves a %s with an unknown outcome", async (name, stored) => {
    const s = await start();
    s.writer.client.dropResponseTo((steps) => nameOf(steps) === name);
    expect(await s.put("key")).toMatch(/^503/);
    s.writer.reservations.stop();
    await setImmediate();
    await s.expectOnly(...stored);
  });

  test("collects a stripe that is written after the first pass", async () => {
    const s = await start();
    const paused = s.writer.client.pauseAfter(0);
    void s.put("key");
    await paused;
    await s.fixture.collectAfter(RESERVATION_EXPIRY_MS);
    await s.writer.client.pauseAfter(1);
    expect(s.stripes()).toHaveLength(1);
    await s.expectOnly();
  });

  test("collects in the pool of a storage class", async () => {
    const { fixture, put, pauseBeforeCommit } = await start();
    const [pool, headers] = [poolId(7), { "x-amz-storage-class": "COLD" }];
    fixture.classPools.set("COLD", pool);
    await put("first", headers);
    await pauseBeforeCommit("second", headers);
    expect(fixture.cluster.namesIn(pool)).toHaveLength(2);
    await fixture.collectAfter(DAY_MS, 2);
    expect(fixture.cluster.namesIn(pool)).toHaveLength(1);
  });

  test("deletes nothing for a reservation that has reappeared", async () => {
    const s = await start();
    const revert = s.fixture.cluster.saveObject(INDEX_POOL, RESERVATIONS_OBJECT);
    await s.put("key");
    await s.expectOnly("key");
    revert();
    await s.expectOnly("key");
  });

  test.each([0, 2])("collects from a deleted bucket, after %i passes", async (passes) => {
    const s = await start();
    await s.pauseBeforeCommit("key");
    expect((await s.alice.delete("/bucket")).outcome).toBe("204");
    await s.fixture.collectAfter(RESERVATION_EXPIRY_MS / 4, passes);
    await s.alice.put("/bucket");
    await s.expectOnly();
  });

  test.each([false, true])(
    "keeps the stripes of a lost shard (record lost: %s)",
    async (isLost) => {
      const s = await start();
      await s.put("key");
      for (const object of [
        firstShardName(s.bucket.id),
        ...(isLost ? [bucketObjectName(NAME)] : []),
      ]) {
        await removeObject(s.writer.client, { pool: INDEX_POOL, object });
      }
      await expect(s.sweepEarly()).rejects.toMatchObject({ code: "DATA_DAMAGED" });
      expect(s.stripes()).toHaveLength(1);
    },
  );

  test("does not trust a shard that may have reverted", async () => {
    const s = await start();
    await s.pauseBeforeCommit("key");
    const { gateway } = s.fixture;
    const loss = new AbortController();
    gateway.client.before("clusterTime", async () => {
      loss.abort();
      gateway.client.before("abandonReserved", () => expect.fail());
    });
    await sweepReservations({ ...gateway, pool: INDEX_POOL, expiryMs: 0 }, loss.signal);
    expect(await s.hasReservations()).toBe(true);
  });
});

describe("a paused gateway writes a new stripe", () => {
  test("after the sweep has fenced its reservation", async () => {
    const s = await start();
    const resume = await s.pauseBeforeCommit("key");
    await s.sweepEarly();
    expect(await resume()).toBe("200");
    await s.expectOnly("key");
  });

  test.each(["beginSplit", "freeze"])("if it was fenced before %s of a split", async (method) => {
    const s = await start("a", "b", "c", "d");
    const resume = await s.pauseBeforeCommit("key");
    s.fixture.gateway.client.before(method, s.sweepEarly);
    await Promise.allSettled([s.bucket.index.split("a")]);
    expect(await resume()).toBe("200");
    await s.expectOnly("key");
  });

  test("if the shard has reverted to before the fence", async () => {
    const s = await start();
    const revert = s.fixture.cluster.saveObject(INDEX_POOL, firstShardName(s.bucket.id));
    const resume = await s.pauseBeforeCommit("key");
    await s.expectOnly();
    revert();
    expect(await resume()).toBe("200");
    await s.expectOnly("key");
  });
});

test("a sweep continues past an unfound stripe, and keeps its reservation", async () => {
  const s = await start();
  for (const key of ["a", "b"]) {
    s.writer.client.dropResponseTo((steps) => nameOf(steps) === "writeFull");
    await s.put(key);
  }
  const [unfound] = s.stripes();
  const sweeper = s.fixture.startGateway();
  const operate = sweeper.client.operate.bind(sweeper.client);
  const failure = { code: "UNFOUND", step: 0, detail: "" } as const;
  sweeper.client.operate = async (at, ...rest) =>
    at.object === unfound ? { type: "failed", failure } : await operate(at, ...rest);
  for (let pass = 0; pass < 3; pass++) {
    s.fixture.clock.advance(DAY_MS);
    await s.fixture.collect(sweeper, new JobAlerts());
  }
  expect(s.stripes()).toEqual([unfound]);
  await s.expectOnly();
});
