import { beforeEach, expect, test } from "vitest";
import { indexClass } from "../../../../cluster/client/class/bucket-index/index-class.ts";
import {
  deferredDeleteV1,
  STRIPE_BYTES,
} from "../../../../cluster/client/class/bucket-index/index-rows.ts";
import { decode, encode } from "../../../../cluster/wire/codec.ts";
import { versioned } from "../../../../cluster/wire/versioned.ts";
import { deferredRow } from "../../../../osd/class/bucket-index/key-versions.ts";
import { BUCKET, HEADER, IndexWorld, striped } from "./index-world.ts";

/** What the call gave; a refusal fails the test. */
async function done<T>(call: Promise<T | string>): Promise<T> {
  const output = await call;
  if (typeof output === "string") throw new Error(output);
  return output;
}

let world: IndexWorld;
beforeEach(async () => {
  world = await IndexWorld.start();
});

test("stripes are committed once, and never after they were given up (G4)", async () => {
  const put = (id: string) => world.put("a", id, { data: striped(id, 5 << 20), size: 5 << 20 });
  await world.intend("a", "s1", 2);
  await world.intend("a", "s2", 2);
  const bucket = BUCKET;
  world.wallMs += 1_000;
  const asked = { bucket, limit: 10, ageMs: 1_000 };
  const old = await done(world.call(indexClass.oldIntents, asked));
  expect(await put("s1")).toBeTypeOf("object");
  expect(await put("s1")).toBe("NO_INTENT");
  await world.call(indexClass.abandon, { bucket, intents: old.intents });
  expect(await put("s2")).toBe("NO_INTENT");
  expect(await world.intend("a", "s2", 3, true)).toBe("NO_INTENT");
  await world.put("a", "two");
  const stripes = async (ageMs: number) => {
    const found = await done(world.call(indexClass.oldDeletes, { ...asked, ageMs }));
    return found.deletes;
  };
  expect(await stripes(1)).toEqual([]);
  const deletes = await stripes(0);
  expect(deletes.flatMap((each) => each.stripes)).toEqual([
    { id: "s2", count: 2 },
    { id: "s1", count: 2 },
  ]);
  await world.call(indexClass.deleted, { bucket, deletes: deletes.map(({ row }) => row) });
  expect(await stripes(0)).toEqual([]);
  // Whoever wrote them may not have known.
  world.wallMs += 3_600_000;
  expect((await stripes(0)).map((each) => each.stripes[0]?.id)).toEqual(["s2"]);
});

test("what is to be deleted twice is, also if two delete it the first time", async () => {
  const bucket = BUCKET;
  const asked = { bucket, limit: 10, ageMs: 0 };
  await world.intend("a", "s1");
  const { intents } = await done(world.call(indexClass.oldIntents, asked));
  await world.call(indexClass.abandon, { bucket, intents });
  const found = await done(world.call(indexClass.oldDeletes, asked));
  const deletes = found.deletes.map(({ row }) => row);
  for (let times = 0; times < 2; times++) await world.call(indexClass.deleted, { bucket, deletes });
  world.wallMs += 3_600_000;
  const again = await done(world.call(indexClass.oldDeletes, asked));
  expect(again.deletes.map(({ stripes }) => stripes)).toEqual([[{ id: "s1", count: 1 }]]);
});

// Counted once more, they ended below zero, which ended the OSD.
test("what moves to another shard while it is collected is left to that one", async () => {
  const bucket = BUCKET;
  const asked = { bucket, limit: 10, ageMs: 0 };
  for (const key of ["a", "b"]) await world.put(key, key);
  await world.intend("b", "s1");
  await world.put("b", "large", { data: striped("s1", 1), size: 1 });
  await world.put("b", "small");
  await world.intend("b", "s2");
  const found = await done(world.call(indexClass.oldDeletes, asked));
  const { intents } = await done(world.call(indexClass.oldIntents, asked));
  const deletes = found.deletes.map(({ row }) => row);
  expect([deletes.length, intents.length]).toEqual([1, 1]);
  const split = { bucket, token: "t" };
  const { at } = await done(
    world.call(indexClass.beginSplit, { ...split, target: "n", written: "a" }),
  );
  const header = { ...HEADER, from: at, state: "filling", token: "t" } as const;
  const next = await IndexWorld.start(header);
  for (let after: Uint8Array | undefined, isDone = false; !isDone; isDone = after === undefined) {
    const page = await done(world.call(indexClass.readMoving, { ...split, after }));
    await next.call(indexClass.fill, { ...split, rows: page.rows });
    after = page.after;
  }
  await world.call(indexClass.freeze, split);
  const { counts: moved } = await next.header();
  await world.call(indexClass.closeSplit, { ...split, moved });
  const { counts } = await world.header();
  await world.call(indexClass.abandon, { bucket, intents });
  await world.call(indexClass.deleted, { bucket, deletes });
  expect((await world.header()).counts).toEqual(counts);
});

test("reads deferred deletes that were written without a size", () => {
  const old = { stripes: [{ id: "s", count: 2 }], sinceMs: 1, repeats: false };
  const row = encode(versioned(1, deferredDeleteV1), old);
  expect(decode(deferredRow, row)).toEqual({ ...old, bytes: 2 * STRIPE_BYTES });
});
