import { expect, test } from "vitest";
import {
  ENABLE_VERSIONING,
  type GatewayFixture,
  presplitIndex,
  startBucket,
  startFixture,
} from "../s3/handlers/gateway-fixture.ts";
import type { S3Caller } from "../s3/handlers/s3-caller.ts";
import { INDEX_POOL } from "./fake-cluster.ts";

/** Longer than the timeout after which an unfinished DeleteBucket is rolled back. */
const ROLLBACK_MS = 31_000;

/**
 * Runs `act` repeatedly on a fresh cluster, crashing the gateway before its first operation, then
 * before its second, and so on until it completes. `check` inspects the result each time.
 */
async function crashAtEachStep(
  start: () => Promise<GatewayFixture>,
  act: (alice: S3Caller) => Promise<unknown>,
  check: (fixture: GatewayFixture, alice: S3Caller) => Promise<void>,
): Promise<void> {
  for (let count = 0; ; count++) {
    const fixture = await start();
    const crashing = fixture.startGateway();
    const died = crashing.client.pauseAfter(count).then(() => "died");
    const outcome = await Promise.race([act(fixture.caller("alice", crashing)), died]);
    fixture.clock.advance(ROLLBACK_MS);
    await check(fixture, fixture.caller("alice", fixture.startGateway()));
    expect(fixture.errors).toEqual([]);
    if (outcome !== "died") return expect(count).toBeGreaterThan(3);
  }
}

/** Returns whether the bucket exists. Checks that ListBuckets agrees and that it is usable. */
async function checkConsistent(alice: S3Caller): Promise<boolean> {
  const exists = (await alice.head("/bucket")).status === 200;
  expect((await alice.get("/")).all("Name")).toEqual(exists ? ["bucket"] : []);
  if (exists) expect((await alice.put("/bucket/new", "x")).outcome).toBe("200");
  return exists;
}

async function removeAll(alice: S3Caller): Promise<void> {
  for (const key of (await alice.get("/bucket")).all("Key")) await alice.delete(`/bucket/${key}`);
  expect((await alice.delete("/bucket")).outcome).toBe("204");
  expect(await checkConsistent(alice)).toBe(false);
}

test("a crash at any step of CreateBucket leaves a consistent state that allows a retry", async () => {
  await crashAtEachStep(
    async () => startFixture(),
    (alice) => alice.put("/bucket"),
    async (_, alice) => {
      await checkConsistent(alice);
      expect((await alice.put("/bucket")).outcome).toBe("200");
      expect(await checkConsistent(alice)).toBe(true);
      await removeAll(alice);
    },
  );
});

test("a crash at any step of DeleteBucket leaves the bucket intact or its name free", async () => {
  const start = async () => {
    const fixture = await startBucket();
    await presplitIndex(fixture, "k");
    return fixture;
  };
  await crashAtEachStep(
    start,
    (alice) => alice.delete("/bucket"),
    async (fixture, alice) => {
      if (await checkConsistent(alice)) await removeAll(alice);
      const bob = fixture.caller("bob");
      expect((await bob.put("/bucket")).outcome).toBe("200");
      expect((await bob.put("/bucket/key", "x")).outcome).toBe("200");
    },
  );
});

test("a stalled deletion fails after another gateway has rolled it back", async () => {
  const fixture = await startBucket();
  const slow = fixture.startGateway();
  const other = fixture.caller("alice", fixture.startGateway());
  slow.client.before("close", async () => {
    fixture.clock.advance(ROLLBACK_MS);
    expect((await other.get("/bucket")).outcome).toBe("200");
  });
  expect((await fixture.caller("alice", slow).delete("/bucket")).outcome).toBe(
    "409 OperationAborted",
  );
  await fixture.collect();
  expect((await other.put("/bucket/key", "x")).outcome).toBe("200");
});

// Regression: a rollback reopened the shards before changing the record, and a write was lost.
test("a write that succeeds during a stalled deletion is not lost", async () => {
  const outcomes = new Set<string>();
  for (let turn = 0; turn < 4 * 6 * 5; turn++) {
    const fixture = await startBucket();
    const [slow, other] = [fixture.startGateway(), fixture.startGateway()];
    let paused = slow.client.pauseFrom("close", turn % 4);
    const deleted = fixture.caller("alice", slow).delete("/bucket");
    await Promise.race([paused, deleted]);
    fixture.clock.advance(ROLLBACK_MS);
    paused = other.client.pauseAfter(Math.floor(turn / 4) % 6);
    const written = fixture.caller("alice", other).put("/bucket/key", "x");
    await Promise.race([paused, written]);
    await Promise.race([slow.client.pauseAfter(Math.floor(turn / 24)), deleted]);
    void other.client.pauseAfter(Number.POSITIVE_INFINITY);
    const responses = [await written];
    void slow.client.pauseAfter(Number.POSITIVE_INFINITY);
    responses.push(await deleted);
    responses.push(await fixture.caller("alice", fixture.startGateway()).get("/bucket/key"));
    outcomes.add(responses.map(({ outcome }) => outcome).join(", "));
  }
  expect([...outcomes].sort()).toEqual([
    "200, 409 BucketNotEmpty, 200",
    "200, 409 OperationAborted, 200",
    "404 NoSuchBucket, 204, 404 NoSuchBucket",
  ]);
});

test("a DeleteBucket that resumes after a rollback and then crashes leaves no shard closed", async () => {
  for (let turn = 0; turn < 5 * 4; turn++) {
    const fixture = await startBucket();
    await presplitIndex(fixture, "k");
    const slow = fixture.startGateway();
    const paused = slow.client.pauseFrom("close", turn % 5);
    const deleted = fixture.caller("alice", slow).delete("/bucket");
    await paused;
    fixture.clock.advance(ROLLBACK_MS);
    const other = fixture.caller("alice", fixture.startGateway());
    expect((await other.head("/bucket")).outcome).toBe("200");
    await Promise.race([slow.client.pauseAfter(1 + Math.floor(turn / 5)), deleted]);
    for (const key of ["a", "z"]) {
      expect((await other.put(`/bucket/${key}`, "x")).outcome).toBe("200");
    }
  }
});

/** The first gateway pauses during the deletion, and the second during the rollback. */
test("a deletion that races with its rollback either completes or has no effect", async () => {
  const outcomes = new Set<string>();
  for (const [deletes, opens] of pairs(9)) {
    const fixture = await startBucket();
    const [slow, other] = [fixture.startGateway(), fixture.startGateway()];
    const stopped = slow.client.pauseAfter(deletes);
    const deleting = fixture.caller("alice", slow).delete("/bucket");
    await Promise.race([stopped, deleting]);
    fixture.clock.advance(ROLLBACK_MS);
    const otherPaused = other.client.pauseAfter(opens);
    const opening = fixture.caller("alice", other).get("/bucket");
    await Promise.race([otherPaused, opening]);
    void slow.client.pauseAfter(Number.POSITIVE_INFINITY);
    const { outcome } = await deleting;
    void other.client.pauseAfter(Number.POSITIVE_INFINITY);
    await opening;
    outcomes.add(outcome);
    const alice = fixture.caller("alice", fixture.startGateway());
    const exists = await checkConsistent(alice);
    expect([deletes, opens, exists]).toEqual([deletes, opens, outcome !== "204"]);
    if (exists) await removeAll(alice);
    for (let round = 0; round < 3; round++) await fixture.collect();
    const left = fixture.cluster.namesIn(INDEX_POOL).filter((name) => /^(index|gone)/.test(name));
    expect([deletes, opens, left]).toEqual([deletes, opens, []]);
  }
  expect([...outcomes].sort()).toEqual(["204", "409 OperationAborted"]);
});

test("the bucket stays usable if a rolled-back deletion resumes and then crashes", async () => {
  for (const [deletes, more] of pairs(12)) {
    const fixture = await startBucket();
    await presplitIndex(fixture, "k");
    const slow = fixture.startGateway();
    const stopped = slow.client.pauseAfter(deletes);
    const deleting = fixture.caller("alice", slow).delete("/bucket");
    await Promise.race([stopped, deleting]);
    fixture.clock.advance(ROLLBACK_MS);
    const exists = await checkConsistent(fixture.caller("alice", fixture.startGateway()));
    if (!exists) continue;
    await Promise.race([slow.client.pauseAfter(more + 1), deleting]);
    fixture.clock.advance(ROLLBACK_MS);
    const alice = fixture.caller("alice", fixture.startGateway());
    const outcomes = [];
    for (const key of ["a", "z"]) outcomes.push((await alice.put(`/bucket/${key}`, "x")).outcome);
    expect([deletes, more, outcomes]).toEqual([deletes, more, ["200", "200"]]);
  }
});

// Regression: the slower gateway removed the new bucket's entry or left the old one.
test("ListBuckets is correct after a concurrent deletion and creation", async () => {
  for (const [first, second] of pairs(9)) {
    const fixture = await startBucket();
    const [deleter, creator] = [fixture.startGateway(), fixture.startGateway()];
    const stopped = deleter.client.pauseAfter(first);
    const deleting = fixture.caller("alice", deleter).delete("/bucket");
    await Promise.race([stopped, deleting]);
    const otherPaused = creator.client.pauseAfter(second);
    const creating = fixture.caller("alice", creator).put("/bucket");
    await Promise.race([otherPaused, creating]);
    void deleter.client.pauseAfter(Number.POSITIVE_INFINITY);
    await deleting;
    void creator.client.pauseAfter(Number.POSITIVE_INFINITY);
    await creating;
    const listed = (await fixture.caller().get("/")).all("Name");
    const { status } = await fixture.caller("alice", fixture.startGateway()).head("/bucket");
    expect([first, second, listed]).toEqual([first, second, status === 200 ? ["bucket"] : []]);
  }
});

function pairs(count: number): readonly (readonly [number, number])[] {
  return Array.from({ length: count ** 2 }, (_, at) => [Math.floor(at / count), at % count]);
}

// Regression: the second DeleteBucket took over from the first and left the shards closed forever.
test("the bucket name is usable after two concurrent deletions, the first of which crashes", async () => {
  await crashAtEachStep(
    () => startBucket(),
    async (alice) => await alice.delete("/bucket"),
    async (fixture) => {
      const second = fixture.caller("alice", fixture.startGateway());
      fixture.clock.advance(-ROLLBACK_MS);
      await second.delete("/bucket");
      fixture.clock.advance(2 * ROLLBACK_MS);
      const third = fixture.caller("alice", fixture.startGateway());
      await third.get("/bucket");
      await third.put("/bucket");
      expect((await third.put("/bucket/key", "x")).outcome).toBe("200");
    },
  );
});

test("concurrent rollbacks of an abandoned deletion agree", async () => {
  await crashAtEachStep(
    () => startBucket(),
    (alice) => alice.delete("/bucket"),
    async (fixture) => {
      const others = [1, 2, 3].map(() => fixture.caller("alice", fixture.startGateway()));
      const outcomes = await Promise.all(
        others.map(async (other) => (await other.get("/bucket")).outcome),
      );
      expect(["200", "404 NoSuchBucket"]).toContain(outcomes[0]);
      expect(new Set(outcomes).size).toBe(1);
    },
  );
});

// The repeated CreateBucket overwrites the entry in the owner's bucket list with a bucket ID that
// is never used.
test("a crash during a repeated CreateBucket keeps the bucket in ListBuckets", async () => {
  await crashAtEachStep(
    () => startBucket("key"),
    (alice) => alice.put("/bucket"),
    async (_, alice) => {
      expect(await checkConsistent(alice)).toBe(true);
    },
  );
});

test("ListBuckets includes a bucket that was re-created before its deletion finished", async () => {
  for (let count = 3; count < 8; count++) {
    const fixture = await startBucket();
    const slow = fixture.startGateway();
    const paused = slow.client.pauseFrom("close", count);
    const deleted = fixture.caller("alice", slow).delete("/bucket");
    await Promise.race([paused, deleted]);
    await fixture.caller().put("/bucket");
    void slow.client.pauseAfter(Number.POSITIVE_INFINITY);
    await deleted;
    await checkConsistent(fixture.caller("alice", fixture.startGateway()));
  }
});

test("ListBuckets omits a bucket that was deleted before its creation finished", async () => {
  for (let count = 1; count < 6; count++) {
    const fixture = startFixture();
    const slow = fixture.startGateway();
    const paused = slow.client.pauseFrom("create", count);
    const created = fixture.caller("alice", slow).put("/bucket");
    await Promise.race([paused, created]);
    await fixture.caller().delete("/bucket");
    void slow.client.pauseAfter(Number.POSITIVE_INFINITY);
    await created;
    await checkConsistent(fixture.caller("alice", fixture.startGateway()));
  }
});

test("PutBucketVersioning can be retried after a crash at any step", async () => {
  const start = async () => {
    const fixture = await startBucket();
    await presplitIndex(fixture, "k");
    return fixture;
  };
  await crashAtEachStep(
    start,
    (alice) => alice.put("/bucket?versioning", ENABLE_VERSIONING),
    async (_, alice) => {
      await alice.put("/bucket?versioning", ENABLE_VERSIONING);
      for (const key of ["a", "z"]) {
        await alice.put(`/bucket/${key}`, "one");
        await alice.put(`/bucket/${key}`, "two");
      }
      expect((await alice.get("/bucket?versions")).all("Key")).toEqual(["a", "a", "z", "z"]);
    },
  );
});

test("a shard created by a concurrent split gets the new versioning state", async () => {
  const fixture = await startBucket("a", "z");
  const { buckets, client } = fixture.gateway;
  const { index } = await buckets.get({ tenant: "", name: "bucket" });
  client.before("configure", () => index.split("a"));
  const alice = fixture.caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  await alice.put("/bucket/z", "new");
  expect((await alice.get("/bucket?versions")).all("Key")).toEqual(["a", "z", "z"]);
});

test("exactly one of a concurrent DeleteBucket and PUT succeeds", async () => {
  const outcomes = new Set<string>();
  const later = async (turns: number) => {
    for (let turn = 0; turn < turns; turn++) await new Promise(setImmediate);
  };
  for (let round = -12; round <= 12; round++) {
    const fixture = await startBucket();
    const [alice, other] = [fixture.caller(), fixture.caller("alice", fixture.startGateway())];
    // Make the other gateway cache the bucket.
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

test("enforces the owner's bucket limit", async () => {
  const fixture = startFixture();
  const settings = new Map([["acl", new Uint8Array(1)]] as const);
  const create = (name: string, bucketsMax: number) =>
    fixture.gateway.buckets.create({ tenant: "", name, owner: "alice", settings, bucketsMax });
  await create("one", 2);
  await create("two", 2);
  await expect(create("three", 2)).rejects.toMatchObject({ code: "TOO_MANY_BUCKETS" });
  // An existing bucket does not count against the limit twice.
  await expect(create("two", 2)).rejects.toMatchObject({ code: "BUCKET_ALREADY_OWNED" });
});
