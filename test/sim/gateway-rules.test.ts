/**
 * Directed tests of the gateway and bucket index invariants. Each test stages the sequence of
 * events that goes wrong without the invariant; test/mutants/ checks that it then fails. G2 is
 * covered by property tests in test/osd/class/bucket-index.
 */
import { describe, expect, test } from "vitest";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { indexClass } from "../../cluster/client/class/bucket-index/index-class.ts";
import { STRIPE_BYTES } from "../../cluster/client/class/bucket-index/index-rows.ts";
import { BucketIndex, firstShard } from "../../gateway/store/bucket-index.ts";
import { callIndex, type Operating } from "../../gateway/store/operation.ts";
import {
  DAY_MS,
  type GatewayWorld,
  startWorld,
  VERSIONED,
} from "../gateway/s3/handlers/gateway-fixture.ts";
import { DATA_POOL } from "../gateway/store/toy-cluster.ts";
import {
  AUTHORIZED,
  CURRENT,
  HEADER,
  inline,
  NO_DETAILS,
  shown,
} from "../osd/class/bucket-index/index-world.ts";
import { PgWorld } from "../osd/pg/pg-world.ts";

const NAME = { tenant: "", name: "bucket" };
const MINUTE_MS = 60_000;
/** Too much for the index. */
const LARGE = Buffer.alloc(100_000);
const KEYS = ["a", "b", "c", "d"];

async function startBucket(...keys: readonly string[]) {
  const world = startWorld();
  const alice = world.caller();
  await alice.put("/bucket");
  for (const key of keys) await alice.put(`/bucket/${key}`, key);
  return { world, alice, other: world.caller("alice", world.startGateway()) };
}

async function collectForDays(world: GatewayWorld): Promise<void> {
  for (let day = 0; day < 4; day++) {
    world.clock.pass(DAY_MS);
    await world.collect();
  }
}

describe("G1: shards know what a write means, and are the last to forget a bucket", () => {
  /** Under versioning, a gateway that does not know of it yet writes what another one has just written. */
  async function overwritten(): Promise<readonly string[]> {
    const { alice, other } = await startBucket();
    await other.head("/bucket");
    await alice.put("/bucket?versioning", VERSIONED);
    await alice.put("/bucket/key", "one");
    await other.put("/bucket/key", "two");
    return (await alice.get("/bucket?versions")).all("Size");
  }

  test("whoever writes under versioning keeps the version before", async () => {
    expect(await overwritten()).toHaveLength(2);
  });

  /** It had been deleted when its bucket was, and too shortly before for its stripes to go. */
  async function stripesLeft(): Promise<number> {
    const { world, alice } = await startBucket();
    await alice.put("/bucket/key", LARGE);
    await alice.delete("/bucket/key");
    expect((await alice.delete("/bucket")).outcome).toBe("204");
    await world.collect();
    await collectForDays(world);
    return world.cluster.namesIn(DATA_POOL).length;
  }

  test("a shard stays until all is deleted that it knows of", async () => {
    expect(await stripesLeft()).toBe(0);
  });

  /** A gateway dies that has just closed the only shard of a bucket. */
  async function afterHalfDeletion(): Promise<string> {
    const { world } = await startBucket();
    const dying = world.startGateway();
    const closed = new Promise<void>((resolve) => {
      const operate = dying.client.operate.bind(dying.client);
      dying.client.operate = async (at, steps, options) => {
        const result = await operate(at, steps, options);
        if (!steps.some((step) => step.type === "call" && step.method === "close")) return result;
        resolve();
        return await new Promise(() => {});
      };
    });
    void world.caller("alice", dying).delete("/bucket");
    await closed;
    world.clock.pass(MINUTE_MS);
    return (await world.caller("alice", world.startGateway()).put("/bucket/key", "text")).outcome;
  }

  test("a bucket that a gateway was deleting when it died is opened by the next one", async () => {
    expect(await afterHalfDeletion()).toBe("200");
  });
});

describe("G3: only shards decide who has a key", () => {
  /** A gateway writes to a key that has moved, and has not heard of it. */
  async function writtenToOldShard(): Promise<string> {
    const { world, alice, other } = await startBucket(...KEYS);
    await other.get("/bucket/d");
    await (await world.gateway.buckets.get(NAME)).index.split("a");
    expect((await other.put("/bucket/d", "new")).outcome).toBe("200");
    return (await alice.get("/bucket/d")).text;
  }

  test("a shard sends away who asks it for a key that has moved", async () => {
    expect(await writtenToOldShard()).toBe("new");
  });

  /** A client writes when the shard has been copied, and the new one is not open yet. */
  async function writtenDuringSplit(): Promise<string> {
    const { world, alice, other } = await startBucket(...KEYS);
    world.gateway.client.before("freeze", async () => {
      expect((await other.put("/bucket/d", "new")).outcome).toBe("200");
    });
    await (await world.gateway.buckets.get(NAME)).index.split("a");
    return (await alice.get("/bucket/d")).text;
  }

  test("what changes while a shard is copied follows to the new one", async () => {
    expect(await writtenDuringSplit()).toBe("new");
  });
});

describe("G4: of the commit and the collector, whoever comes first counts", () => {
  /** A gateway stops before it commits, and wakes up when its stripes are gone. What a read of the object says then. */
  async function afterWakingUp(): Promise<string> {
    const { world, alice } = await startBucket("key");
    world.gateway.client.before("put", () => collectForDays(world));
    const written = await alice.put("/bucket/key", LARGE);
    const read = await alice.get("/bucket/key").catch((error: Error) => error);
    return `${written.outcome}, ${read instanceof Error ? read.message : read.text}`;
  }

  test("a gateway that wakes up when its stripes were given up cannot commit them", async () => {
    expect(await afterWakingUp()).toBe("400 RequestTimeout, key");
  });
});

describe("G5: what is asked again is not done again, wherever its key is by then", () => {
  /** Of a client whose answer to its removal gets lost, once. */
  function clientOf(world: PgWorld, client: string, whenLost?: () => Promise<void>): Operating {
    let lost = whenLost;
    let count = 0;
    return {
      async operate({ object }, steps) {
        count += 1;
        const asked = { client, number: count };
        let answer = await world.operate(object, steps, asked);
        const isRemoval = steps.some((step) => step.type === "call" && step.method === "remove");
        if (isRemoval && lost !== undefined) {
          const happens = lost;
          lost = undefined;
          await happens();
          answer = await world.operate(object, steps, asked);
        }
        if (answer.type === "failed") return { type: "failed", failure: answer };
        if (answer.type !== "operated") throw new Error(`an OSD answers ${answer.type}`);
        const { version, results } = answer;
        return { type: "done", version, results, data: EMPTY_BYTES };
      },
    };
  }

  /** Another client writes what was removed, before the removal is asked for again. */
  async function removedTwice(isSplit: boolean): Promise<string> {
    const world = await PgWorld.start({ osds: 3 });
    const { pool } = world.pg;
    const bucket = HEADER.bucket;
    const indexBy = (client: Operating) =>
      new BucketIndex({ client, clock: world.clock, pool, bucket, newId: () => "n" });
    const other = clientOf(world, "client.b");
    const index = indexBy(other);
    const put = (key: string, text: string) =>
      index.atKey(indexClass.put, key, {
        ...AUTHORIZED,
        shown: shown(text),
        details: NO_DETAILS,
        data: inline(text),
        condition: undefined,
      });
    const removing = clientOf(world, "client.a", async () => {
      if (isSplit) await index.split("a");
      await put("d", "new");
    });
    const run = async (): Promise<string> => {
      await callIndex(other, { pool, object: firstShard(bucket) }, indexClass.create, {
        header: HEADER,
      });
      for (const key of [...KEYS, "e"]) await put(key, "old");
      const removal = { ...AUTHORIZED, which: CURRENT, condition: undefined, owner: "alice" };
      await indexBy(removing).atKey(indexClass.remove, "d", removal);
      const found = await index.atKey(indexClass.get, "d", { which: CURRENT });
      return found.version.shown.etag;
    };
    return await world.result(run().catch((error: Error) => error.message));
  }

  const CASES = [
    ["in the same shard", false],
    ["in another shard", true],
  ] as const;

  test.each(CASES)(
    "a removal that is repeated leaves what was written since, %s",
    async (_, isSplit) => {
      expect(await removedTwice(isSplit)).toBe("new");
    },
  );
});

describe("G6: who cleans up deletes only what it has judged", () => {
  const EXPIRY =
    "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";

  /** A client writes a key anew that is about to be deleted because it is old. */
  async function afterLifecycle(): Promise<string> {
    const { world, alice } = await startBucket("key");
    await alice.put("/bucket?lifecycle", EXPIRY);
    world.clock.pass(3 * DAY_MS);
    const gateway = world.startGateway();
    gateway.client.before("expireVersion", () => alice.put("/bucket/key", "key"));
    await world.runLifecycle(gateway);
    return (await alice.get("/bucket/key")).outcome;
  }

  test("what a client has written since it was judged stays", async () => {
    expect(await afterLifecycle()).toBe("200");
  });
});

describe("G7: what somebody reads is not deleted", () => {
  /** Of an object that is deleted as soon as its first piece was read; the others take some minutes each. */
  async function readSlowly(minutes: number): Promise<number> {
    const { world, alice } = await startBucket();
    await alice.put("/bucket/key", Buffer.alloc(4 * STRIPE_BYTES));
    let size = 0;
    for await (const piece of await world.read("/bucket/key")) {
      if (size === 0) await alice.delete("/bucket/key");
      size += piece.byteLength;
      for (let minute = 0; minute < minutes; minute++) {
        world.clock.pass(MINUTE_MS);
        await world.collect();
      }
    }
    return size / STRIPE_BYTES;
  }

  test("a reader gets all of an object that is deleted meanwhile", async () => {
    expect(await readSlowly(1)).toBe(4);
  });

  test("a reader that takes longer than anybody waits is waited for", async () => {
    expect(await readSlowly(15)).toBe(4);
  });
});
