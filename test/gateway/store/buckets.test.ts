import { expect, test } from "vitest";
import {
  ENABLE_VERSIONING,
  type GatewayFixture,
  startBucket,
  startFixture,
  startShardedBucket,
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
    const crashed = crashing.client.pauseAfter(count).then(() => "crashed");
    const outcome = await Promise.race([act(fixture.caller("alice", crashing)), crashed]);
    fixture.clock.advance(ROLLBACK_MS);
    await check(fixture, fixture.newGatewayCaller());
    expect(fixture.errors).toEqual([]);
    if (outcome !== "crashed") return expect(count).toBeGreaterThan(3);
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
  await crashAtEachStep(
    () => startShardedBucket("k"),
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
  const other = fixture.newGatewayCaller();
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
  // `turn` encodes where the deletion, the write and the resumed deletion pause.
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
    other.client.resume();
    const responses = [await written];
    slow.client.resume();
    responses.push(await deleted);
    responses.push(await fixture.newGatewayCaller().get("/bucket/key"));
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
    const fixture = await startShardedBucket("k");
    const slow = fixture.startGateway();
    const paused = slow.client.pauseFrom("close", turn % 5);
    const deleted = fixture.caller("alice", slow).delete("/bucket");
    await paused;
    fixture.clock.advance(ROLLBACK_MS);
    const other = fixture.newGatewayCaller();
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
  for (const [deleteSteps, rollbackSteps] of pairs(9)) {
    const fixture = await startBucket();
    const [slow, other] = [fixture.startGateway(), fixture.startGateway()];
    const paused = slow.client.pauseAfter(deleteSteps);
    const deleting = fixture.caller("alice", slow).delete("/bucket");
    await Promise.race([paused, deleting]);
    fixture.clock.advance(ROLLBACK_MS);
    const otherPaused = other.client.pauseAfter(rollbackSteps);
    const rollingBack = fixture.caller("alice", other).get("/bucket");
    await Promise.race([otherPaused, rollingBack]);
    slow.client.resume();
    const { outcome } = await deleting;
    other.client.resume();
    await rollingBack;
    outcomes.add(outcome);
    const alice = fixture.newGatewayCaller();
    const exists = await checkConsistent(alice);
    expect([deleteSteps, rollbackSteps, exists]).toEqual([
      deleteSteps,
      rollbackSteps,
      outcome !== "204",
    ]);
    if (exists) await removeAll(alice);
    for (let round = 0; round < 3; round++) await fixture.collect();
    const leftovers = fixture.cluster
      .namesIn(INDEX_POOL)
      .filter((name) => /^(index|gone)/.test(name));
    expect([deleteSteps, rollbackSteps, leftovers]).toEqual([deleteSteps, rollbackSteps, []]);
  }
  expect([...outcomes].sort()).toEqual(["204", "409 OperationAborted"]);
});

test("the bucket stays usable if a rolled-back deletion resumes and then crashes", async () => {
  for (const [deleteSteps, resumedSteps] of pairs(12)) {
    const fixture = await startShardedBucket("k");
    const slow = fixture.startGateway();
    const paused = slow.client.pauseAfter(deleteSteps);
    const deleting = fixture.caller("alice", slow).delete("/bucket");
    await Promise.race([paused, deleting]);
    fixture.clock.advance(ROLLBACK_MS);
    const exists = await checkConsistent(fixture.newGatewayCaller());
    if (!exists) continue;
    await Promise.race([slow.client.pauseAfter(resumedSteps + 1), deleting]);
    fixture.clock.advance(ROLLBACK_MS);
    const alice = fixture.newGatewayCaller();
    const outcomes = [];
    for (const key of ["a", "z"]) outcomes.push((await alice.put(`/bucket/${key}`, "x")).outcome);
    expect([deleteSteps, resumedSteps, outcomes]).toEqual([
      deleteSteps,
      resumedSteps,
      ["200", "200"],
    ]);
  }
});

// Regression: the slower gateway removed the new bucket's entry or left the old one.
test("ListBuckets is correct after a concurrent deletion and creation", async () => {
  for (const [first, second] of pairs(9)) {
    const fixture = await startBucket();
    const [deleter, creator] = [fixture.startGateway(), fixture.startGateway()];
    const paused = deleter.client.pauseAfter(first);
    const deleting = fixture.caller("alice", deleter).delete("/bucket");
    await Promise.race([paused, deleting]);
    const otherPaused = creator.client.pauseAfter(second);
    const creating = fixture.caller("alice", creator).put("/bucket");
    await Promise.race([otherPaused, creating]);
    deleter.client.resume();
    await deleting;
    creator.client.resume();
    await creating;
    const listed = (await fixture.caller().get("/")).all("Name");
    const { status } = await fixture.newGatewayCaller().head("/bucket");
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
      const second = fixture.newGatewayCaller();
      fixture.clock.advance(-ROLLBACK_MS);
      await second.delete("/bucket");
      fixture.clock.advance(2 * ROLLBACK_MS);
      const third = fixture.newGatewayCaller();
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
      const others = [1, 2, 3].map(() => fixture.newGatewayCaller());
      const outcomes = await Promise.all(
        others.map(async (other) => (await other.get("/bucket")).outcome),
      );
      expect(["200", "404 NoSuchBucket"]).toContain(outcomes[0]);
      expect(new Set(outcomes).size).toBe(1);
    },
  );
});

// The repeated CreateBucket overwrites the owner's entry with a bucket ID that is never used.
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
    slow.client.resume();
    await deleted;
    await checkConsistent(fixture.newGatewayCaller());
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
    slow.client.resume();
    await created;
    await checkConsistent(fixture.newGatewayCaller());
  }
});

test("PutBucketVersioning can be retried after a crash at any step", async () => {
  await crashAtEachStep(
    () => startShardedBucket("k"),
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
    const [alice, other] = [fixture.caller(), fixture.newGatewayCaller()];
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
