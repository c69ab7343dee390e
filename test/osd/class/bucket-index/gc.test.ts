import { beforeEach, expect, test } from "vitest";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import { BUCKET, HEADER, IndexFixture, striped } from "./index-fixture.ts";

let fixture: IndexFixture;
beforeEach(async () => {
  fixture = await IndexFixture.start();
});

test("stripes commit at most once, and never after their intent is abandoned (invariant G4)", async () => {
  const put = (id: string) => fixture.put("a", id, { data: striped(id, 5 << 20), size: 5 << 20 });
  await fixture.recordIntent("a", "s1", 2);
  await fixture.recordIntent("a", "s2", 2);
  const bucket = BUCKET;
  fixture.wallMs += 1_000;
  const query = { bucket, limit: 10, ageMs: 1_000 };
  const old = await fixture.callOk(indexClass.oldIntents, query);
  expect(await put("s1")).toBeTypeOf("object");
  expect(await put("s1")).toBe("NO_INTENT");
  await fixture.call(indexClass.abandon, { bucket, intents: old.intents });
  expect(await put("s2")).toBe("NO_INTENT");
  expect(await fixture.recordIntent("a", "s2", 3, true)).toBe("NO_INTENT");
  await fixture.put("a", "two");
  const stripes = async (ageMs: number) => {
    const found = await fixture.callOk(indexClass.oldDeletes, { ...query, ageMs });
    return found.deletes;
  };
  expect(await stripes(1)).toEqual([]);
  const deletes = await stripes(0);
  expect(deletes.flatMap((each) => each.stripes)).toEqual([
    { id: "s2", count: 2 },
    { id: "s1", count: 2 },
  ]);
  await fixture.call(indexClass.deleted, {
    bucket,
    deletes: deletes.map(({ omapKey }) => omapKey),
  });
  expect(await stripes(0)).toEqual([]);
  // Abandoned stripes are deleted a second time, in case their writer was still running.
  fixture.wallMs += 3_600_000;
  expect((await stripes(0)).map((each) => each.stripes[0]?.id)).toEqual(["s2"]);
});

test("the second delete is still scheduled if two collectors finish the first", async () => {
  const bucket = BUCKET;
  const query = { bucket, limit: 10, ageMs: 0 };
  await fixture.recordIntent("a", "s1");
  const { intents } = await fixture.callOk(indexClass.oldIntents, query);
  await fixture.call(indexClass.abandon, { bucket, intents });
  const found = await fixture.callOk(indexClass.oldDeletes, query);
  const deletes = found.deletes.map(({ omapKey }) => omapKey);
  for (let times = 0; times < 2; times++)
    await fixture.call(indexClass.deleted, { bucket, deletes });
  fixture.wallMs += 3_600_000;
  const again = await fixture.callOk(indexClass.oldDeletes, query);
  expect(again.deletes.map(({ stripes }) => stripes)).toEqual([[{ id: "s1", count: 1 }]]);
});

// Regression: index entries moved by a split were counted twice, which made the counters negative
// and crashed the OSD.
test("garbage collection ignores entries that a split has moved", async () => {
  const bucket = BUCKET;
  const query = { bucket, limit: 10, ageMs: 0 };
  for (const key of ["a", "b"]) await fixture.put(key, key);
  await fixture.recordIntent("b", "s1");
  await fixture.put("b", "large", { data: striped("s1", 1), size: 1 });
  await fixture.put("b", "small");
  await fixture.recordIntent("b", "s2");
  const found = await fixture.callOk(indexClass.oldDeletes, query);
  const { intents } = await fixture.callOk(indexClass.oldIntents, query);
  const deletes = found.deletes.map(({ omapKey }) => omapKey);
  expect([deletes.length, intents.length]).toEqual([1, 1]);
  const split = { bucket, token: "t" };
  const { at } = await fixture.callOk(indexClass.beginSplit, {
    ...split,
    target: "n",
    triggerKey: "a",
  });
  const header = { ...HEADER, from: at, state: "filling", token: "t" } as const;
  const next = await IndexFixture.start(header);
  for (let after: Uint8Array | undefined, isDone = false; !isDone; isDone = after === undefined) {
    const page = await fixture.callOk(indexClass.readMoving, { ...split, after });
    await next.call(indexClass.fill, { ...split, entries: page.entries });
    after = page.after;
  }
  await fixture.call(indexClass.freeze, split);
  const { counts: moved } = await next.header();
  await fixture.call(indexClass.closeSplit, { ...split, moved });
  const { counts } = await fixture.header();
  await fixture.call(indexClass.abandon, { bucket, intents });
  await fixture.call(indexClass.deleted, { bucket, deletes });
  expect((await fixture.header()).counts).toEqual(counts);
});

test("a listing without a minimum age includes deletes that are dated in the future", async () => {
  await fixture.recordIntent("a", "s1");
  await fixture.put("a", "large", { data: striped("s1", 1), size: 1 });
  await fixture.put("a", "small");
  fixture.wallMs = 0;
  const query = { bucket: BUCKET, limit: 10, ageMs: 0 };
  expect((await fixture.callOk(indexClass.oldDeletes, query)).deletes).toHaveLength(1);
});
