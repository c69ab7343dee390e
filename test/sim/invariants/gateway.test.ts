/**
 * Directed tests of the gateway and bucket index invariants. Each test stages the sequence of
 * events that goes wrong without the invariant; test/campaigns/mutants/ checks that it then fails. G2 is
 * covered by property tests in test/osd/class/bucket-index.
 */
import { describe, expect, test } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { STRIPE_BYTES } from "../../../client/class/bucket-index/index-values.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { BucketIndex } from "../../../gateway/store/bucket-index.ts";
import { callIndex, type OsdClient } from "../../../gateway/store/operation.ts";
import { firstShardName } from "../../../gateway/store/shard-directory.ts";
import {
  DAY_MS,
  ENABLE_VERSIONING,
  type GatewayFixture,
  startFixture,
} from "../../gateway/s3/handlers/gateway-fixture.ts";
import { DATA_POOL } from "../../gateway/store/fake-cluster.ts";
import { mergeShardOf } from "../../gateway/store/shard-fixture.ts";
import {
  AUTHORIZED,
  CURRENT,
  HEADER,
  inline,
  NO_DETAILS,
  summaryOf,
} from "../../osd/class/bucket-index/index-fixture.ts";
import { PgCluster } from "../../osd/pg/pg-cluster.ts";

const NAME = { tenant: "", name: "bucket" };
const MINUTE_MS = 60_000;
/** Large enough to need an intent. */
const LARGE = Buffer.alloc(300_000);
const KEYS = ["a", "b", "c", "d"];

async function startBucket(...keys: readonly string[]) {
  const fixture = startFixture();
  const alice = fixture.caller();
  await alice.put("/bucket");
  for (const key of keys) await alice.put(`/bucket/${key}`, key);
  return { fixture, alice, other: fixture.caller("alice", fixture.startGateway()) };
}

async function collectForDays(fixture: GatewayFixture): Promise<void> {
  for (let day = 0; day < 4; day++) {
    fixture.clock.advance(DAY_MS);
    await fixture.collect();
  }
}

describe("G1: shards enforce bucket settings and outlive bucket deletion", () => {
  test("a gateway with stale settings does not overwrite a version", async () => {
    // The second PUT goes through a gateway that has not yet seen versioning enabled.
    const { alice, other } = await startBucket();
    await other.head("/bucket");
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    await alice.put("/bucket/key", "one");
    await other.put("/bucket/key", "two");
    expect((await alice.get("/bucket?versions")).all("Size")).toHaveLength(2);
  });

  test("a shard stays until its deferred deletes have run", async () => {
    // The bucket is deleted while an object's stripes still await garbage collection.
    const { fixture, alice } = await startBucket();
    await alice.put("/bucket/key", LARGE);
    await alice.delete("/bucket/key");
    expect((await alice.delete("/bucket")).outcome).toBe("204");
    await fixture.collect();
    await collectForDays(fixture);
    expect(fixture.cluster.namesIn(DATA_POOL).length).toBe(0);
  });

  test("another gateway reopens a bucket whose deletion was interrupted", async () => {
    // A gateway crashes in DeleteBucket, just after closing the bucket's only shard.
    const { fixture } = await startBucket();
    const crashing = fixture.startGateway();
    const closed = new Promise<void>((resolve) => {
      const operate = crashing.client.operate.bind(crashing.client);
      crashing.client.operate = async (at, steps, options) => {
        const result = await operate(at, steps, options);
        if (!steps.some((step) => step.type === "call" && step.method === "close")) return result;
        resolve();
        return await new Promise(() => {});
      };
    });
    void fixture.caller("alice", crashing).delete("/bucket");
    await closed;
    fixture.clock.advance(MINUTE_MS);
    const successor = fixture.caller("alice", fixture.startGateway());
    expect((await successor.put("/bucket/key", "text")).outcome).toBe("200");
  });
});

describe("G3: only shards decide who owns a key", () => {
  test("a shard redirects requests for a key that has moved", async () => {
    // The write goes through a gateway whose shard directory predates a split.
    const { fixture, alice, other } = await startBucket(...KEYS);
    await other.get("/bucket/d");
    await (await fixture.gateway.buckets.get(NAME)).index.split("a");
    expect((await other.put("/bucket/d", "new")).outcome).toBe("200");
    expect((await alice.get("/bucket/d")).text).toBe("new");
  });

  test("a write made while a shard is copied reaches the new shard", async () => {
    // The write arrives after the shard has been copied, but before the new shard opens.
    const { fixture, alice, other } = await startBucket(...KEYS);
    fixture.gateway.client.before("freeze", async () => {
      expect((await other.put("/bucket/d", "new")).outcome).toBe("200");
    });
    await (await fixture.gateway.buckets.get(NAME)).index.split("a");
    expect((await alice.get("/bucket/d")).text).toBe("new");
  });
});

describe("G4: commit and garbage collection cannot both succeed", () => {
  test("a gateway cannot commit stripes that have been collected", async () => {
    // The gateway is paused before its commit until the stripes are collected.
    const { fixture, alice } = await startBucket("key");
    fixture.gateway.client.before("put", () => collectForDays(fixture));
    const written = await alice.put("/bucket/key", LARGE);
    expect(written.outcome).toBe("400 RequestTimeout");
    expect((await alice.get("/bucket/key")).text).toBe("key");
  });
});

describe("G5: retries are idempotent, even across a split or a merge", () => {
  /**
   * Creates a client. If `onResponseLost` is given, the response to the first delete is lost and
   * the client retries.
   */
  function createClient(
    fixture: PgCluster,
    client: string,
    onResponseLost?: () => Promise<void>,
  ): OsdClient {
    let pendingCallback = onResponseLost;
    let count = 0;
    return {
      async operate({ object }, steps) {
        count += 1;
        const requestId = { client, sequence: count };
        let response = await fixture.operate(object, steps, requestId);
        const isRemoval = steps.some((step) => step.type === "call" && step.method === "remove");
        if (isRemoval && response.type !== "failed" && pendingCallback !== undefined) {
          const callback = pendingCallback;
          pendingCallback = undefined;
          await callback();
          response = await fixture.operate(object, steps, requestId);
        }
        if (response.type === "failed") return { type: "failed", failure: response };
        if (response.type !== "operationResult")
          throw new Error(`unexpected OSD response: ${response.type}`);
        const { version, results } = response;
        return { type: "done", version, results, data: EMPTY_BYTES };
      },
    };
  }

  const CASES = ["in the same shard", "after a split", "after a merge"] as const;

  test.each(CASES)("a retried delete does not remove a newer write, %s", async (when) => {
    // Another client rewrites the key between a delete and its retry.
    const fixture = await PgCluster.start({ osds: 3 });
    const { pool } = fixture.pg;
    const bucket = HEADER.bucket;
    const indexBy = (client: OsdClient) =>
      new BucketIndex({ client, clock: fixture.clock, pool, bucket, newId: () => "n" });
    const other = createClient(fixture, "client.b");
    const index = indexBy(other);
    const put = (key: string, text: string) =>
      index.callByKey(indexClass.put, key, {
        ...AUTHORIZED,
        summary: summaryOf(text),
        details: NO_DETAILS,
        data: inline(text),
        condition: undefined,
      });
    const deletingClient = createClient(fixture, "client.a", async () => {
      if (when === "after a split") await index.split("a");
      const options = { client: other, clock: fixture.clock, pool, bucket };
      if (when === "after a merge") expect(await mergeShardOf(options, "d")).toBe(true);
      await put("d", "new");
    });
    const run = async (): Promise<string> => {
      await callIndex(other, { pool, object: firstShardName(bucket) }, indexClass.create, {
        header: HEADER,
      });
      for (const key of ["a", "d"]) await put(key, "old");
      if (when === "after a merge") await index.split("a");
      else await put("b", "old");
      const removal = { ...AUTHORIZED, selector: CURRENT, condition: undefined, owner: "alice" };
      await indexBy(deletingClient).callByKey(indexClass.remove, "d", removal);
      const found = await index.callByKey(indexClass.get, "d", { selector: CURRENT });
      return found.version.summary.etag;
    };
    expect(await fixture.waitFor(run())).toBe("new");
  });
});

describe("G6: background jobs delete only the exact version that they evaluated", () => {
  const EXPIRY =
    "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";

  test("lifecycle keeps an object that was rewritten after evaluation", async () => {
    // A client overwrites a key just before lifecycle expires it.
    const { fixture, alice } = await startBucket("key");
    await alice.put("/bucket?lifecycle", EXPIRY);
    fixture.clock.advance(3 * DAY_MS);
    const gateway = fixture.startGateway();
    gateway.client.before("expireVersion", () => alice.put("/bucket/key", "key"));
    await fixture.runLifecycle(gateway);
    expect((await alice.get("/bucket/key")).outcome).toBe("200");
  });
});

describe("G7: stripes are not collected while a read is in progress", () => {
  test.each([
    ["a reader gets all of an object that is deleted during the read", 1],
    ["a reader that takes longer than the collection delay still gets all of the object", 15],
  ])("%s", async (_, minutes) => {
    // The object is deleted after its first chunk is read. Each further chunk takes `minutes`.
    const { fixture, alice } = await startBucket();
    await alice.put("/bucket/key", Buffer.alloc(4 * STRIPE_BYTES));
    let size = 0;
    for await (const chunk of await fixture.read("/bucket/key")) {
      if (size === 0) await alice.delete("/bucket/key");
      size += chunk.byteLength;
      for (let minute = 0; minute < minutes; minute++) {
        fixture.clock.advance(MINUTE_MS);
        await fixture.collect();
      }
    }
    expect(size / STRIPE_BYTES).toBe(4);
  });
});
