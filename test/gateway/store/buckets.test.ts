import { expect, test } from "vitest";
import {
  divide,
  type GatewayWorld,
  startBucket,
  startWorld,
  VERSIONED,
} from "../s3/handlers/gateway-fixture.ts";
import type { S3Caller } from "../s3/handlers/s3-caller.ts";
import { INDEX_POOL } from "./toy-cluster.ts";

/** Whoever was at it for longer is gone. */
const GIVEN_UP_MS = 31_000;

/**
 * Lets a gateway die before its first operation on the cluster, in another world before its second, and so on until it gets through,
 * and looks each time at what the next gateway finds.
 */
async function interruptEverywhere(
  start: () => Promise<GatewayWorld>,
  act: (alice: S3Caller) => Promise<unknown>,
  look: (world: GatewayWorld, alice: S3Caller) => Promise<void>,
): Promise<void> {
  for (let count = 0; ; count++) {
    const world = await start();
    const dying = world.startGateway();
    const died = dying.client.dieAfter(count).then(() => "died");
    const outcome = await Promise.race([act(world.caller("alice", dying)), died]);
    world.clock.pass(GIVEN_UP_MS);
    await look(world, world.caller("alice", world.startGateway()));
    expect(world.errors).toEqual([]);
    if (outcome !== "died") return expect(count).toBeGreaterThan(3);
  }
}

/** Who asks for it and who lists all find the same, and it can be used. */
async function agrees(alice: S3Caller): Promise<boolean> {
  const isThere = (await alice.head("/bucket")).status === 200;
  expect((await alice.get("/")).all("Name")).toEqual(isThere ? ["bucket"] : []);
  if (isThere) expect((await alice.put("/bucket/new", "x")).outcome).toBe("200");
  return isThere;
}

async function removeAll(alice: S3Caller): Promise<void> {
  for (const key of (await alice.get("/bucket")).all("Key")) await alice.delete(`/bucket/${key}`);
  expect((await alice.delete("/bucket")).outcome).toBe("204");
  expect(await agrees(alice)).toBe(false);
}

test("whenever a gateway dies that makes a bucket, it is there or not, and can be made", async () => {
  await interruptEverywhere(
    async () => startWorld(),
    (alice) => alice.put("/bucket"),
    async (_, alice) => {
      await agrees(alice);
      expect((await alice.put("/bucket")).outcome).toBe("200");
      expect(await agrees(alice)).toBe(true);
      await removeAll(alice);
    },
  );
});

test("whenever a gateway dies that deletes a bucket, it is as before or can be made by anybody", async () => {
  const start = async () => {
    const world = await startBucket();
    await divide(world, "k");
    return world;
  };
  await interruptEverywhere(
    start,
    (alice) => alice.delete("/bucket"),
    async (world, alice) => {
      if (await agrees(alice)) await removeAll(alice);
      const bob = world.caller("bob");
      expect((await bob.put("/bucket")).outcome).toBe("200");
      expect((await bob.put("/bucket/key", "x")).outcome).toBe("200");
    },
  );
});

test("who deletes a bucket so slowly that others open it again deletes nothing", async () => {
  const world = await startBucket();
  const slow = world.startGateway();
  const other = world.caller("alice", world.startGateway());
  slow.client.before("close", async () => {
    world.clock.pass(GIVEN_UP_MS);
    expect((await other.get("/bucket")).outcome).toBe("200");
  });
  expect((await world.caller("alice", slow).delete("/bucket")).outcome).toBe(
    "409 OperationAborted",
  );
  await world.collect();
  expect((await other.put("/bucket/key", "x")).outcome).toBe("200");
});

// The other one had opened the shards, but not said so yet, and the bucket was deleted with what was written there.
test("what somebody writes to a bucket that another gateway is deleting very slowly is there", async () => {
  const outcomes = new Set<string>();
  for (let turn = 0; turn < 4 * 6 * 5; turn++) {
    const world = await startBucket();
    const [slow, other] = [world.startGateway(), world.startGateway()];
    let stands = slow.client.dieFrom("close", turn % 4);
    const deleted = world.caller("alice", slow).delete("/bucket");
    await Promise.race([stands, deleted]);
    world.clock.pass(GIVEN_UP_MS);
    stands = other.client.dieAfter(Math.floor(turn / 4) % 6);
    const written = world.caller("alice", other).put("/bucket/key", "x");
    await Promise.race([stands, written]);
    await Promise.race([slow.client.dieAfter(Math.floor(turn / 24)), deleted]);
    void other.client.dieAfter(Number.POSITIVE_INFINITY);
    const answers = [await written];
    void slow.client.dieAfter(Number.POSITIVE_INFINITY);
    answers.push(await deleted);
    answers.push(await world.caller("alice", world.startGateway()).get("/bucket/key"));
    outcomes.add(answers.map(({ outcome }) => outcome).join(", "));
  }
  expect([...outcomes].sort()).toEqual([
    "200, 409 BucketNotEmpty, 200",
    "200, 409 OperationAborted, 200",
    "404 NoSuchBucket, 204, 404 NoSuchBucket",
  ]);
});

test("a gateway that was deleting a bucket, and dies when it wakes up, leaves no part of it closed", async () => {
  for (let turn = 0; turn < 5 * 4; turn++) {
    const world = await startBucket();
    await divide(world, "k");
    const slow = world.startGateway();
    const stands = slow.client.dieFrom("close", turn % 5);
    const deleted = world.caller("alice", slow).delete("/bucket");
    await stands;
    world.clock.pass(GIVEN_UP_MS);
    const other = world.caller("alice", world.startGateway());
    expect((await other.head("/bucket")).outcome).toBe("200");
    await Promise.race([slow.client.dieAfter(1 + Math.floor(turn / 5)), deleted]);
    for (const key of ["a", "z"]) {
      expect((await other.put(`/bucket/${key}`, "x")).outcome).toBe("200");
    }
  }
});

/** The first gateway stands still in the middle of deleting it, and the second while it opens it again. */
test("a bucket whose deletion is given up while it goes on is deleted or there, never half of it", async () => {
  const outcomes = new Set<string>();
  for (const [deletes, opens] of pairs(9)) {
    const world = await startBucket();
    const [slow, other] = [world.startGateway(), world.startGateway()];
    const stopped = slow.client.dieAfter(deletes);
    const deleting = world.caller("alice", slow).delete("/bucket");
    await Promise.race([stopped, deleting]);
    world.clock.pass(GIVEN_UP_MS);
    const stoppedToo = other.client.dieAfter(opens);
    const opening = world.caller("alice", other).get("/bucket");
    await Promise.race([stoppedToo, opening]);
    void slow.client.dieAfter(Number.POSITIVE_INFINITY);
    const { outcome } = await deleting;
    void other.client.dieAfter(Number.POSITIVE_INFINITY);
    await opening;
    outcomes.add(outcome);
    const alice = world.caller("alice", world.startGateway());
    const isThere = await agrees(alice);
    expect([deletes, opens, isThere]).toEqual([deletes, opens, outcome !== "204"]);
    if (isThere) await removeAll(alice);
    for (let round = 0; round < 3; round++) await world.collect();
    const left = world.cluster.namesIn(INDEX_POOL).filter((name) => /^(index|gone)/.test(name));
    expect([deletes, opens, left]).toEqual([deletes, opens, []]);
  }
  expect([...outcomes].sort()).toEqual(["204", "409 OperationAborted"]);
});

test("a bucket can be used again whose deletion goes on too late, and then stops for good", async () => {
  for (const [deletes, more] of pairs(12)) {
    const world = await startBucket();
    await divide(world, "k");
    const slow = world.startGateway();
    const stopped = slow.client.dieAfter(deletes);
    const deleting = world.caller("alice", slow).delete("/bucket");
    await Promise.race([stopped, deleting]);
    world.clock.pass(GIVEN_UP_MS);
    const isThere = await agrees(world.caller("alice", world.startGateway()));
    if (!isThere) continue;
    await Promise.race([slow.client.dieAfter(more + 1), deleting]);
    world.clock.pass(GIVEN_UP_MS);
    const alice = world.caller("alice", world.startGateway());
    const outcomes = [];
    for (const key of ["a", "z"]) outcomes.push((await alice.put(`/bucket/${key}`, "x")).outcome);
    expect([deletes, more, outcomes]).toEqual([deletes, more, ["200", "200"]]);
  }
});

// Whoever was slow took the new bucket off the list, or left the old one there.
test("what an owner's list says is true, whoever deletes and makes a bucket at once", async () => {
  for (const [first, second] of pairs(9)) {
    const world = await startBucket();
    const [deleter, maker] = [world.startGateway(), world.startGateway()];
    const stopped = deleter.client.dieAfter(first);
    const deleting = world.caller("alice", deleter).delete("/bucket");
    await Promise.race([stopped, deleting]);
    const stoppedToo = maker.client.dieAfter(second);
    const making = world.caller("alice", maker).put("/bucket");
    await Promise.race([stoppedToo, making]);
    void deleter.client.dieAfter(Number.POSITIVE_INFINITY);
    await deleting;
    void maker.client.dieAfter(Number.POSITIVE_INFINITY);
    await making;
    const listed = (await world.caller().get("/")).all("Name");
    const { status } = await world.caller("alice", world.startGateway()).head("/bucket");
    expect([first, second, listed]).toEqual([first, second, status === 200 ? ["bucket"] : []]);
  }
});

function pairs(count: number): readonly (readonly [number, number])[] {
  return Array.from({ length: count ** 2 }, (_, at) => [Math.floor(at / count), at % count]);
}

// The second one took the bucket over, and its shards stayed closed for ever.
test("a bucket that two gateways delete at once, of which the first dies, can be used again", async () => {
  await interruptEverywhere(
    () => startBucket(),
    async (alice) => await alice.delete("/bucket"),
    async (world) => {
      const second = world.caller("alice", world.startGateway());
      world.clock.pass(-GIVEN_UP_MS);
      await second.delete("/bucket");
      world.clock.pass(2 * GIVEN_UP_MS);
      const third = world.caller("alice", world.startGateway());
      await third.get("/bucket");
      await third.put("/bucket");
      expect((await third.put("/bucket/key", "x")).outcome).toBe("200");
    },
  );
});

test("a bucket whose deletion was left is opened for all that ask for it at once", async () => {
  await interruptEverywhere(
    () => startBucket(),
    (alice) => alice.delete("/bucket"),
    async (world) => {
      const others = [1, 2, 3].map(() => world.caller("alice", world.startGateway()));
      const outcomes = await Promise.all(
        others.map(async (other) => (await other.get("/bucket")).outcome),
      );
      expect(["200", "404 NoSuchBucket"]).toContain(outcomes[0]);
      expect(new Set(outcomes).size).toBe(1);
    },
  );
});

// The row that ListBuckets reads is overwritten with the id of a bucket that then is not made.
test("a bucket that its owner makes again stays in the owner's list, also if the gateway dies", async () => {
  await interruptEverywhere(
    () => startBucket("key"),
    (alice) => alice.put("/bucket"),
    async (_, alice) => {
      expect(await agrees(alice)).toBe(true);
    },
  );
});

test("an owner's list has a bucket that was made again before whoever deleted it was done", async () => {
  for (let count = 3; count < 8; count++) {
    const world = await startBucket();
    const slow = world.startGateway();
    const stands = slow.client.dieFrom("close", count);
    const deleted = world.caller("alice", slow).delete("/bucket");
    await Promise.race([stands, deleted]);
    await world.caller().put("/bucket");
    void slow.client.dieAfter(Number.POSITIVE_INFINITY);
    await deleted;
    await agrees(world.caller("alice", world.startGateway()));
  }
});

test("an owner's list does not have a bucket that was deleted before whoever made it was done", async () => {
  for (let count = 1; count < 6; count++) {
    const world = startWorld();
    const slow = world.startGateway();
    const stands = slow.client.dieFrom("create", count);
    const made = world.caller("alice", slow).put("/bucket");
    await Promise.race([stands, made]);
    await world.caller().delete("/bucket");
    void slow.client.dieAfter(Number.POSITIVE_INFINITY);
    await made;
    await agrees(world.caller("alice", world.startGateway()));
  }
});

test("whenever a gateway dies that changes versioning, the next one can", async () => {
  const start = async () => {
    const world = await startBucket();
    await divide(world, "k");
    return world;
  };
  await interruptEverywhere(
    start,
    (alice) => alice.put("/bucket?versioning", VERSIONED),
    async (_, alice) => {
      await alice.put("/bucket?versioning", VERSIONED);
      for (const key of ["a", "z"]) {
        await alice.put(`/bucket/${key}`, "one");
        await alice.put(`/bucket/${key}`, "two");
      }
      expect((await alice.get("/bucket?versions")).all("Key")).toEqual(["a", "a", "z", "z"]);
    },
  );
});

test("a shard that a split makes while versioning is changed goes by it, too", async () => {
  const world = await startBucket("a", "z");
  const { buckets, client } = world.gateway;
  const { index } = await buckets.get({ tenant: "", name: "bucket" });
  client.before("configure", () => index.split("a"));
  const alice = world.caller();
  await alice.put("/bucket?versioning", VERSIONED);
  await alice.put("/bucket/z", "new");
  expect((await alice.get("/bucket?versions")).all("Key")).toEqual(["a", "z", "z"]);
});

test("a bucket in which somebody writes while it is deleted is not deleted, or the write is refused", async () => {
  const outcomes = new Set<string>();
  const later = async (turns: number) => {
    for (let turn = 0; turn < turns; turn++) await new Promise(setImmediate);
  };
  for (let round = -12; round <= 12; round++) {
    const world = await startBucket();
    const [alice, other] = [world.caller(), world.caller("alice", world.startGateway())];
    // The other one knows the bucket.
    await other.head("/bucket");
    const [deleted, written] = await Promise.all([
      later(-round).then(() => alice.delete("/bucket")),
      later(round).then(() => other.put("/bucket/key", "text")),
    ]);
    outcomes.add(`${deleted.outcome}, ${written.outcome}`);
    const found = await alice.get("/bucket/key");
    expect(found.outcome).toBe(written.status === 200 ? "200" : "404 NoSuchBucket");
  }
  expect([...outcomes].sort()).toEqual(["204, 404 NoSuchBucket", "409 BucketNotEmpty, 200"]);
});

test("an owner has no more buckets than allowed", async () => {
  const world = startWorld();
  const settings = new Map([["acl", new Uint8Array(1)]] as const);
  const create = (name: string, bucketsMax: number) =>
    world.gateway.buckets.create({ tenant: "", name, owner: "alice", settings, bucketsMax });
  await create("one", 2);
  await create("two", 2);
  await expect(create("three", 2)).rejects.toMatchObject({ code: "TooManyBuckets" });
  // It is there already.
  await expect(create("two", 2)).rejects.toMatchObject({ code: "BucketAlreadyOwnedByYou" });
});
