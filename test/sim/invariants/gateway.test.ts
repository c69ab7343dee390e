/**
 * Directed tests of the gateway and bucket index invariants. Each test stages the sequence of
 * events that goes wrong without the invariant; test/mutants/ checks that it then fails. G2 is
 * covered by property tests in test/osd/class/bucket-index.
 */
import { describe, expect, test } from "vitest";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { STRIPE_BYTES } from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { BucketIndex, firstShardName } from "../../../gateway/store/bucket-index.ts";
import { callIndex, type OsdClient } from "../../../gateway/store/operation.ts";
import {
  DAY_MS,
  ENABLE_VERSIONING,
  type GatewayFixture,
  startFixture,
} from "../../gateway/s3/handlers/gateway-fixture.ts";
import { DATA_POOL } from "../../gateway/store/fake-cluster.ts";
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
/** Exceeds the inline data limit. */
const LARGE = Buffer.alloc(100_000);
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
  /** Overwrites a key through a gateway that has not yet seen versioning enabled. */
  async function overwritten(): Promise<readonly string[]> {
    const { alice, other } = await startBucket();
    await other.head("/bucket");
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    await alice.put("/bucket/key", "one");
    await other.put("/bucket/key", "two");
    return (await alice.get("/bucket?versions")).all("Size");
  }

  test("a gateway with stale settings does not overwrite a version", async () => {
    expect(await overwritten()).toHaveLength(2);
  });

  /** Deletes a bucket while an object's stripes still await garbage collection. */
  async function stripesLeft(): Promise<number> {
    const { fixture, alice } = await startBucket();
    await alice.put("/bucket/key", LARGE);
    await alice.delete("/bucket/key");
    expect((await alice.delete("/bucket")).outcome).toBe("204");
    await fixture.collect();
    await collectForDays(fixture);
    return fixture.cluster.namesIn(DATA_POOL).length;
  }

  test("a shard stays until its deferred deletes have run", async () => {
    expect(await stripesLeft()).toBe(0);
  });

  /** A gateway crashes in DeleteBucket, just after closing the bucket's only shard. */
  async function afterHalfDeletion(): Promise<string> {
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
    return (await fixture.caller("alice", fixture.startGateway()).put("/bucket/key", "text"))
      .outcome;
  }

  test("another gateway reopens a bucket whose deletion was interrupted", async () => {
    expect(await afterHalfDeletion()).toBe("200");
  });
});

describe("G3: only shards decide who owns a key", () => {
  /** Writes through a gateway whose shard directory predates a split. */
  async function writtenToOldShard(): Promise<string> {
    const { fixture, alice, other } = await startBucket(...KEYS);
    await other.get("/bucket/d");
    await (await fixture.gateway.buckets.get(NAME)).index.split("a");
    expect((await other.put("/bucket/d", "new")).outcome).toBe("200");
    return (await alice.get("/bucket/d")).text;
  }

  test("a shard redirects requests for a key that has moved", async () => {
    expect(await writtenToOldShard()).toBe("new");
  });

  /** Writes after the shard has been copied, but before the new shard opens. */
  async function writtenDuringSplit(): Promise<string> {
    const { fixture, alice, other } = await startBucket(...KEYS);
    fixture.gateway.client.before("freeze", async () => {
      expect((await other.put("/bucket/d", "new")).outcome).toBe("200");
    });
    await (await fixture.gateway.buckets.get(NAME)).index.split("a");
    return (await alice.get("/bucket/d")).text;
  }

  test("a write made while a shard is copied reaches the new shard", async () => {
    expect(await writtenDuringSplit()).toBe("new");
  });
});

describe("G4: commit and garbage collection cannot both succeed", () => {
  /**
   * Pauses a gateway before its commit until the stripes are collected. Returns the PUT and GET
   * results.
   */
  async function commitAfterCollection(): Promise<string> {
    const { fixture, alice } = await startBucket("key");
    fixture.gateway.client.before("put", () => collectForDays(fixture));
    const written = await alice.put("/bucket/key", LARGE);
    const read = await alice.get("/bucket/key").catch((error: Error) => error);
    return `${written.outcome}, ${read instanceof Error ? read.message : read.text}`;
  }

  test("a gateway cannot commit stripes that have been collected", async () => {
    expect(await commitAfterCollection()).toBe("400 RequestTimeout, key");
  });
});

describe("G5: retries are idempotent, even across a split", () => {
  /**
   * Creates a client. If `whenLost` is given, the response to the first delete is lost and the
   * client retries.
   */
  function createClient(
    fixture: PgCluster,
    client: string,
    whenLost?: () => Promise<void>,
  ): OsdClient {
    let lost = whenLost;
    let count = 0;
    return {
      async operate({ object }, steps) {
        count += 1;
        const requestId = { client, number: count };
        let response = await fixture.operate(object, steps, requestId);
        const isRemoval = steps.some((step) => step.type === "call" && step.method === "remove");
        if (isRemoval && lost !== undefined) {
          const callback = lost;
          lost = undefined;
          await callback();
          response = await fixture.operate(object, steps, requestId);
        }
        if (response.type === "failed") return { type: "failed", failure: response };
        if (response.type !== "operated")
          throw new Error(`unexpected OSD response: ${response.type}`);
        const { version, results } = response;
        return { type: "done", version, results, data: EMPTY_BYTES };
      },
    };
  }

  /** Another client rewrites the key between a delete and its retry. */
  async function removedTwice(isSplit: boolean): Promise<string> {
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
    const removing = createClient(fixture, "client.a", async () => {
      if (isSplit) await index.split("a");
      await put("d", "new");
    });
    const run = async (): Promise<string> => {
      await callIndex(other, { pool, object: firstShardName(bucket) }, indexClass.create, {
        header: HEADER,
      });
      for (const key of [...KEYS, "e"]) await put(key, "old");
      const removal = { ...AUTHORIZED, which: CURRENT, condition: undefined, owner: "alice" };
      await indexBy(removing).callByKey(indexClass.remove, "d", removal);
      const found = await index.callByKey(indexClass.get, "d", { which: CURRENT });
      return found.version.summary.etag;
    };
    return await fixture.waitFor(run().catch((error: Error) => error.message));
  }

  const CASES = [
    ["in the same shard", false],
    ["in another shard", true],
  ] as const;

  test.each(CASES)("a retried delete does not remove a newer write, %s", async (_, isSplit) => {
    expect(await removedTwice(isSplit)).toBe("new");
  });
});

describe("G6: background jobs delete only the exact version that they evaluated", () => {
  const EXPIRY =
    "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";

  /** A client overwrites a key just before lifecycle expires it. */
  async function afterLifecycle(): Promise<string> {
    const { fixture, alice } = await startBucket("key");
    await alice.put("/bucket?lifecycle", EXPIRY);
    fixture.clock.advance(3 * DAY_MS);
    const gateway = fixture.startGateway();
    gateway.client.before("expireVersion", () => alice.put("/bucket/key", "key"));
    await fixture.runLifecycle(gateway);
    return (await alice.get("/bucket/key")).outcome;
  }

  test("lifecycle keeps an object that was rewritten after evaluation", async () => {
    expect(await afterLifecycle()).toBe("200");
  });
});

describe("G7: stripes are not collected while a read is in progress", () => {
  /** Deletes an object after its first chunk is read. Each further chunk takes `minutes`. */
  async function readSlowly(minutes: number): Promise<number> {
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
    return size / STRIPE_BYTES;
  }

  test("a reader gets all of an object that is deleted during the read", async () => {
    expect(await readSlowly(1)).toBe(4);
  });

  test("a reader that takes longer than the collection delay still gets all of the object", async () => {
    expect(await readSlowly(15)).toBe(4);
  });
});
