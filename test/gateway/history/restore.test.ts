import { expect, test } from "vitest";
import { listDeleted, reviveBucket } from "../../../gateway/history/retention.ts";
import { DAY_MS } from "../s3/handlers/gateway-fixture.ts";
import { DATA_POOL, INDEX_POOL } from "../store/fake-cluster.ts";
import { PERIOD_MS, startHistory } from "./history-fixture.ts";
import { SSE_C } from "./requests.ts";

const LARGE = "x".repeat(100_000);

test("a restore in place copies no data, can be repeated, and can be undone", async () => {
  const { fixture, alice, mark, restore, expireAfter } = await startHistory();
  await alice.put("/bucket/a", LARGE);
  await alice.put("/bucket/b", "old");
  const before = mark();
  await alice.delete("/bucket/a");
  await alice.put("/bucket/b", "new");
  await alice.put("/bucket/c", "new");
  await expireAfter(DAY_MS);
  const after = mark();
  expect(await restore(before)).toEqual({ a: "restored", b: "restored" });
  expect(await restore(before, { deletesNewer: true })).toEqual({
    a: "unchanged",
    b: "unchanged",
    c: "deleted",
  });
  expect(await restore(after, { deletesNewer: true })).toEqual({
    a: "deleted",
    b: "restored",
    c: "restored",
  });
  expect((await alice.get("/bucket/b")).text).toBe("new");
  await restore(before);
  expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(1);
  expect(await expireAfter(2 * PERIOD_MS)).toEqual([]);
  expect([(await alice.get("/bucket/a")).text, (await alice.get("/bucket/b")).text]).toEqual([
    LARGE,
    "old",
  ]);
  await expect(restore(before)).rejects.toMatchObject({ reason: "BEFORE_HISTORY" });
});

test("a version whose data is lost does not replace a readable one", async () => {
  const { fixture, store, alice, mark, restore } = await startHistory();
  await alice.put("/bucket/a", LARGE);
  const before = mark();
  await alice.put("/bucket/a", "new");
  for (const object of fixture.cluster.namesIn(DATA_POOL))
    await store.client.operate({ pool: DATA_POOL, object }, [{ type: "remove" }]);
  expect(await restore(before)).toEqual({ a: "failed" });
  expect((await alice.get("/bucket/a")).text).toBe("new");
});

test("restores SSE-C objects to another bucket without their key", async () => {
  const { alice, mark, restore, enable } = await startHistory();
  const bodies = { changed: LARGE, small: "small", unchanged: LARGE };
  for (const [key, body] of Object.entries(bodies)) await alice.put(`/bucket/${key}`, body, SSE_C);
  const atMs = mark();
  await alice.put("/bucket/changed", "new");
  await alice.delete("/bucket/small");
  await alice.put("/other");
  await restore(atMs, { target: await enable("other"), targetPath: "old/" });
  for (const [key, body] of Object.entries(bodies))
    expect((await alice.get(`/other/old/${key}`, SSE_C)).text).toBe(body);
});

test("a deleted bucket comes back private, and leaves nothing once it has expired", async () => {
  const { fixture, store, alice, open, mark, restore, expireAfter } = await startHistory();
  const { id } = await open();
  const removeAll = async () => {
    await alice.delete("/bucket/a");
    expect((await alice.delete("/bucket")).status).toBe(204);
  };
  await alice.put("/bucket?acl", "", { "x-amz-acl": "public-read" });
  await alice.put("/bucket/a", LARGE, { "x-amz-acl": "public-read" });
  const atMs = mark();
  await removeAll();
  await expireAfter(DAY_MS);
  for await (const deleted of listDeleted(store)) await reviveBucket(store, deleted, 10);
  await restore(atMs);
  expect((await alice.get("/bucket/a")).text).toBe(LARGE);
  for (const path of ["/bucket", "/bucket/a"])
    expect((await fixture.caller("").get(path)).status).toBe(403);
  await removeAll();
  expect(await expireAfter(2 * PERIOD_MS)).toEqual([]);
  expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
  expect(fixture.cluster.namesIn(INDEX_POOL).filter((name) => name.includes(id))).toEqual([]);
});
