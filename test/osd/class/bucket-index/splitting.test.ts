import fc from "fast-check";
import { expect, test } from "vitest";
import { EMPTY_BYTES, equalBytes } from "../../../../cluster/base/bytes.ts";
import { indexClass } from "../../../../cluster/client/class/bucket-index/index-class.ts";
import { positionOfKey } from "../../../../cluster/client/class/bucket-index/index-keys.ts";
import {
  NO_COUNTS,
  type ShardCounts,
} from "../../../../cluster/client/class/bucket-index/index-rows.ts";
import { BUCKET, HEADER, IndexWorld } from "./index-world.ts";

const SPLIT = { bucket: BUCKET, token: "t" };
const PART_BYTES = 5;
const KEYS = ["a", "b", "b/1", "c", "d", "e\0", "e"];

/** What the call gave; a refusal fails the test. */
async function done<T>(call: Promise<T | string>): Promise<T> {
  const output = await call;
  if (typeof output === "string") throw new Error(output);
  return output;
}

/** Everything there is, and the counts of it. Each shard has to count the bytes that it has itself. */
async function contentOf(...shards: readonly IndexWorld[]) {
  const listed: string[] = [];
  const counts = { ...NO_COUNTS } as { -readonly [K in keyof ShardCounts]: number };
  for (const shard of shards) {
    const { from, counts: own } = await shard.header();
    const asked = { bucket: BUCKET, from, prefix: "", delimiter: "", limit: 1_000 };
    const { items } = await done(shard.call(indexClass.listVersions, asked));
    const uploads = await done(shard.call(indexClass.listUploads, asked));
    let bytes = PART_BYTES * uploads.items.length;
    for (const item of items) {
      if (item.type !== "version") continue;
      listed.push(`${item.key} ${item.version.sequence}`);
      bytes += item.version.shown.size;
    }
    expect(own.bytes).toBe(bytes);
    for (const name of Object.keys(counts) as (keyof ShardCounts)[]) counts[name] += own[name];
  }
  return { listed, counts };
}

test("clients that go on while a shard is split lose nothing, and counters stay exact", async () => {
  const change = fc.record({
    key: fc.constantFrom(...KEYS),
    does: fc.constantFrom("put", "put", "remove", "upload"),
  });
  const changes = fc.array(change, { maxLength: 6 });
  await fc.assert(
    fc.asyncProperty(changes, changes, changes, async (before, during, late) => {
      const old = await IndexWorld.start({ versioning: "enabled" });
      const whole = await IndexWorld.start({ versioning: "enabled" });
      const made = new IndexWorld();
      let uploadCount = 0;
      const apply = async (some: typeof before): Promise<void> => {
        for (const { key, does } of some) {
          uploadCount += 1;
          for (const shard of [old, whole]) {
            if (does === "put") await shard.put(key, "x");
            else if (does === "upload") await shard.uploadPart(key, `u${uploadCount}`, PART_BYTES);
            else await shard.remove(key);
          }
        }
      };
      for (const key of KEYS.slice(0, 2)) await apply([{ key, does: "put" }]);
      await apply(before);
      const { at } = await done(
        old.call(indexClass.beginSplit, { ...SPLIT, target: "n", written: "a" }),
      );
      const header = { ...HEADER, from: at, state: "filling", token: "t" } as const;
      await made.call(indexClass.create, { header });
      await apply(during);
      let after: Uint8Array | undefined;
      do {
        const page = await done(old.call(indexClass.readMoving, { ...SPLIT, after }));
        await done(made.call(indexClass.fill, { ...SPLIT, rows: page.rows }));
        after = page.after;
      } while (after !== undefined);
      await apply(late);
      await done(old.call(indexClass.freeze, SPLIT));
      const changed = await done(old.call(indexClass.readChanged, { ...SPLIT, after: 0 }));
      expect(changed.left).toBe(0);
      await done(made.call(indexClass.fill, { ...SPLIT, rows: changed.rows }));
      const { counts: moved } = await made.header();
      const { sequence } = await done(old.call(indexClass.closeSplit, { ...SPLIT, moved }));
      await done(made.call(indexClass.openFilled, { ...SPLIT, sequence }));
      expect(await contentOf(old, made)).toEqual(await contentOf(whole));
      for (let isDone = false; !isDone; ) {
        ({ isDone } = await done(old.call(indexClass.trim, { bucket: BUCKET })));
      }
      expect(await contentOf(old, made)).toEqual(await contentOf(whole));
      const { counts } = await old.header();
      expect(old.object?.rows.size).toBe(counts.rows);
    }),
    { numRuns: 60 },
  );
});

test("keys that are written in their order do not move, others part in the middle", async () => {
  const world = await IndexWorld.start();
  const keys = Array.from({ length: 48 }, (_, index) => `k${String(index).padStart(2, "0")}`);
  for (const key of keys) await world.put(key, "one");
  const splitsAt = async (written: string): Promise<string | undefined> => {
    const begun = { ...SPLIT, target: "n", written };
    const { at } = await done(world.call(indexClass.beginSplit, begun));
    await done(world.call(indexClass.abortSplit, SPLIT));
    return keys.find((key) => equalBytes(positionOfKey(key), at));
  };
  expect(await splitsAt("k47")).toBe("k47");
  expect(await splitsAt("k45")).toBe("k45");
  for (const written of ["k44", "k00", "a"]) expect(await splitsAt(written)).toBe("k24");
});

test("what moves cannot change while it is frozen, and a split that was given up changes nothing", async () => {
  const world = await IndexWorld.start();
  for (const key of KEYS) await world.put(key, "one");
  const { at } = await done(
    world.call(indexClass.beginSplit, { ...SPLIT, target: "n", written: "a" }),
  );
  expect(at).not.toEqual(EMPTY_BYTES);
  await done(world.call(indexClass.freeze, SPLIT));
  expect(await world.put("e", "two")).toBe("BUSY");
  expect(await world.put("a", "two")).toBeTypeOf("object");
  expect(await world.etag("e")).toBe("one");
  await done(world.call(indexClass.abortSplit, SPLIT));
  expect(await world.put("e", "two")).toBeTypeOf("object");
  expect(await world.call(indexClass.closeSplit, { ...SPLIT, moved: NO_COUNTS })).toBe("GONE");
  expect(await world.header()).toMatchObject({ to: undefined, split: undefined });
});

test("a change of versioning ends a split, whose new shard would not know of it", async () => {
  const world = await IndexWorld.start();
  for (const key of KEYS) await world.put(key, "one");
  await done(world.call(indexClass.beginSplit, { ...SPLIT, target: "n", written: "a" }));
  await world.version("enabled");
  expect(await world.call(indexClass.freeze, SPLIT)).toBe("GONE");
});

test("rows that are written behind those that were read to move are among the changes only", async () => {
  const old = await IndexWorld.start();
  for (const key of KEYS) await old.put(key, "x");
  await done(old.call(indexClass.beginSplit, { ...SPLIT, target: "n", written: "a" }));
  let after: Uint8Array | undefined;
  let pageCount = 0;
  do {
    ({ after } = await done(old.call(indexClass.readMoving, { ...SPLIT, after })));
    // Keys in their order, faster than they can be moved.
    await old.put(`z${pageCount}`, "x");
    pageCount += 1;
  } while (after !== undefined && pageCount < 10);
  expect(after).toBeUndefined();
});

test("where keys are written in their order, those to come wait for the new shard at once", async () => {
  const old = await IndexWorld.start();
  const keys = Array.from({ length: 20 }, (_, at) => `k${10 + at}`);
  for (const key of keys) await old.put(key, "x");
  const begin = { ...SPLIT, target: "n", written: "k29" };
  const { at, isFrozen } = await done(old.call(indexClass.beginSplit, begin));
  expect(isFrozen && equalBytes(at, positionOfKey("k29"))).toBe(true);
  expect(await old.put("k30", "x")).toBe("BUSY");
  expect(await old.put("k28", "y")).toMatchObject({ sequence: 21 });
});

test("nobody waits for a key with many versions to move", async () => {
  const old = await IndexWorld.start({ versioning: "enabled" });
  for (let at = 10; at < 30; at++) await old.put(`k${at}`, "x");
  for (let version = 0; version < 70; version++) await old.put("k29", "x");
  const begin = { ...SPLIT, target: "n", written: "k29" };
  expect(await done(old.call(indexClass.beginSplit, begin))).toMatchObject({ isFrozen: false });
});

test("a new shard continues the version sequence of its parent", async () => {
  const shard = await IndexWorld.start({ state: "filling", token: SPLIT.token });
  await done(shard.call(indexClass.openFilled, { ...SPLIT, sequence: 41 }));
  expect(await shard.put("a", "x")).toMatchObject({ sequence: 42 });
});
