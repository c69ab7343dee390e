import { expect, onTestFinished, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { ALL_FEATURES } from "../../../cluster/map/features.ts";
import { listDeleted, reviveBucket } from "../../../gateway/history/retention.ts";
import { encodeListedBucket } from "../../../gateway/store/bucket-catalog.ts";
import { MAX_DELETED_BUCKETS } from "../../../gateway/store/deleted-buckets.ts";
import { CATALOG_OBJECT } from "../../../gateway/store/roots.ts";
import { PERIOD_MS, startHistory } from "./history-fixture.ts";

async function start() {
  const started = await startHistory();
  const { fixture, store } = started;
  fixture.defaultHistoryMs = PERIOD_MS;
  return {
    ...started,
    async createAndDelete(user: "alice" | "bob", name: string) {
      expect((await fixture.caller(user).put(`/${name}`)).outcome).toBe("200");
      expect((await fixture.caller(user).delete(`/${name}`)).outcome).toBe("204");
    },
    async list(owner: string) {
      const found = [];
      for await (const bucket of listDeleted(store, undefined, owner)) found.push(bucket);
      return found;
    },
  };
}

test("the limit of deleted buckets refuses only new buckets, until history expires", async () => {
  const { fixture, store, alice, open, createAndDelete, list, expireAfter } = await start();
  fixture.changeUser("alice", { bucketsMax: 2 });
  const value = encodeListedBucket(await open());
  const earlier = Array.from({ length: MAX_DELETED_BUCKETS - 1 }, (_, index) => {
    return { key: utf8(`deleted.alice|earlier.${index}`), value };
  });
  while (earlier.length > 0) {
    const step = { type: "setOmapValues", entries: earlier.splice(0, 1_000) } as const;
    await store.client.operate({ pool: store.pool, object: CATALOG_OBJECT }, [step]);
  }
  await createAndDelete("alice", "first");
  await createAndDelete("alice", "second");
  expect((await alice.put("/third")).outcome).toBe("400 TooManyBuckets");
  expect((await alice.get("/")).all("Name")).toEqual(["bucket"]);
  await createAndDelete("bob", "third");

  expect((await alice.delete("/bucket")).outcome).toBe("204");
  const deleted = await list("alice");
  expect(deleted.map(({ name }) => name).sort()).toEqual(["bucket", "first", "second"]);
  const revived = await reviveBucket(store, assertDefined(deleted[0], "a deleted bucket"), 2);
  expect((await alice.head(`/${revived.name}`)).outcome).toBe("200");
  expect((await alice.put("/fourth")).outcome).toBe("400 TooManyBuckets");

  expect(await expireAfter(2 * PERIOD_MS)).toEqual([]);
  expect((await alice.put("/fourth")).outcome).toBe("200");
});

test("a revived bucket no longer counts as deleted", async () => {
  const { store, createAndDelete, list } = await start();
  await createAndDelete("alice", "first");
  expect(await store.buckets.deleted.count("alice")).toBe(1);
  for (const deleted of await list("alice")) await reviveBucket(store, deleted, 2);
  expect(await store.buckets.deleted.count("alice")).toBe(0);
});

test("a user's listing reads no record of another owner", async () => {
  const { store, createAndDelete, list } = await start();
  await createAndDelete("alice", "own");
  await createAndDelete("bob", "foreign");
  const operate = vi.spyOn(store.client, "operate");
  onTestFinished(() => operate.mockRestore());
  expect(await list("alice")).toMatchObject([{ name: "own" }]);
  const objects = operate.mock.calls.map(([{ object }]) => object);
  expect(objects.filter((object) => object.endsWith("own"))).not.toEqual([]);
  expect(objects.filter((object) => object.endsWith("foreign"))).toEqual([]);
});

test("a missing or stale catalog entry neither hides nor reveals a deleted bucket", async () => {
  const { store, createAndDelete, list } = await start();
  await createAndDelete("alice", "own");
  const bucket = assertDefined((await list("alice"))[0], "the deleted bucket");
  await store.buckets.deleted.add({ ...bucket, owner: "bob" });
  expect([await list("alice"), await list("bob")]).toMatchObject([[{ name: "own" }], []]);
  // With another generation, only the entries are removed.
  for (const owner of ["alice", "bob"])
    await store.buckets.deleted.remove({ ...bucket, owner, generation: 0 });
  expect([await list("alice"), await list("bob")]).toMatchObject([[{ name: "own" }], []]);
});

test("a full cluster deletes and counts a bucket, and lets its history expire", async () => {
  const { fixture, store, alice, expireAfter } = await start();
  fixture.cluster.isFull = true;
  expect((await alice.delete("/bucket")).outcome).toBe("204");
  expect(await store.buckets.deleted.count("alice")).toBe(1);
  expect(await expireAfter(2 * PERIOD_MS)).toEqual([]);
  expect(await store.buckets.deleted.count("alice")).toBe(0);
});

test("a deletion and a revival use no new format before its feature is enabled", async () => {
  const { fixture, store, createAndDelete, list } = await start();
  fixture.cluster.features = new Set([...ALL_FEATURES].filter((name) => name !== "release-0-4"));
  await createAndDelete("alice", "first");
  expect(await store.buckets.deleted.count("alice")).toBe(0);
  const deleted = assertDefined((await list("alice"))[0], "the deleted bucket");
  expect((await reviveBucket(store, deleted, 2)).revivedGeneration).toBeUndefined();
});
