import fc from "fast-check";
import { expect, test } from "vitest";
import { EMPTY_BYTES, equalBytes } from "../../../../cluster/base/bytes.ts";
import { indexClass } from "../../../../cluster/client/class/bucket-index/index-class.ts";
import { positionOfKey } from "../../../../cluster/client/class/bucket-index/index-keys.ts";
import {
  NO_COUNTS,
  type ShardCounts,
} from "../../../../cluster/client/class/bucket-index/index-rows.ts";
import { BUCKET, expectOutput, HEADER, IndexFixture } from "./index-fixture.ts";

const SPLIT = { bucket: BUCKET, token: "t" };
const PART_BYTES = 5;
const KEYS = ["a", "b", "b/1", "c", "d", "e\0", "e"];

/** Returns all versions and the summed counters, and checks each shard's byte counter. */
async function contentOf(...shards: readonly IndexFixture[]) {
  const listed: string[] = [];
  const counts = { ...NO_COUNTS } as { -readonly [K in keyof ShardCounts]: number };
  for (const shard of shards) {
    const { from, counts: own } = await shard.header();
    const query = { bucket: BUCKET, from, prefix: "", delimiter: "", limit: 1_000 };
    const { items } = await expectOutput(shard.call(indexClass.listVersions, query));
    const uploads = await expectOutput(shard.call(indexClass.listUploads, query));
    let bytes = PART_BYTES * uploads.items.length;
    for (const item of items) {
      if (item.type !== "version") continue;
      listed.push(`${item.key} ${item.version.sequence}`);
      bytes += item.version.summary.size;
    }
    expect(own.bytes).toBe(bytes);
    for (const name of Object.keys(counts) as (keyof ShardCounts)[]) counts[name] += own[name];
  }
  return { listed, counts };
}

test("writes during a split are not lost, and counters stay exact", async () => {
  const change = fc.record({
    key: fc.constantFrom(...KEYS),
    does: fc.constantFrom("put", "put", "remove", "upload"),
  });
  const changes = fc.array(change, { maxLength: 6 });
  await fc.assert(
    fc.asyncProperty(changes, changes, changes, async (before, during, late) => {
      const source = await IndexFixture.start({ versioning: "enabled" });
      const unsplit = await IndexFixture.start({ versioning: "enabled" });
      const target = new IndexFixture();
      let uploadCount = 0;
      const apply = async (some: typeof before): Promise<void> => {
        for (const { key, does } of some) {
          uploadCount += 1;
          for (const shard of [source, unsplit]) {
            if (does === "put") await shard.put(key, "x");
            else if (does === "upload") await shard.uploadPart(key, `u${uploadCount}`, PART_BYTES);
            else await shard.remove(key);
          }
        }
      };
      for (const key of KEYS.slice(0, 2)) await apply([{ key, does: "put" }]);
      await apply(before);
      const { at } = await expectOutput(
        source.call(indexClass.beginSplit, { ...SPLIT, target: "n", written: "a" }),
      );
      const header = { ...HEADER, from: at, state: "filling", token: "t" } as const;
      await target.call(indexClass.create, { header });
      await apply(during);
      let after: Uint8Array | undefined;
      do {
        const page = await expectOutput(source.call(indexClass.readMoving, { ...SPLIT, after }));
        await expectOutput(target.call(indexClass.fill, { ...SPLIT, rows: page.rows }));
        after = page.after;
      } while (after !== undefined);
      await apply(late);
      await expectOutput(source.call(indexClass.freeze, SPLIT));
      const changed = await expectOutput(
        source.call(indexClass.readChanged, { ...SPLIT, after: 0 }),
      );
      expect(changed.left).toBe(0);
      await expectOutput(target.call(indexClass.fill, { ...SPLIT, rows: changed.rows }));
      const { counts: moved } = await target.header();
      const { sequence } = await expectOutput(
        source.call(indexClass.closeSplit, { ...SPLIT, moved }),
      );
      await expectOutput(target.call(indexClass.openFilled, { ...SPLIT, sequence }));
      expect(await contentOf(source, target)).toEqual(await contentOf(unsplit));
      for (let isDone = false; !isDone; ) {
        ({ isDone } = await expectOutput(source.call(indexClass.trim, { bucket: BUCKET })));
      }
      expect(await contentOf(source, target)).toEqual(await contentOf(unsplit));
      const { counts } = await source.header();
      expect(source.object?.rows.size).toBe(counts.rows);
    }),
    { numRuns: 60 },
  );
});

test("a write near the end splits off the tail, and any other splits at the median", async () => {
  const fixture = await IndexFixture.start();
  const keys = Array.from({ length: 48 }, (_, index) => `k${String(index).padStart(2, "0")}`);
  for (const key of keys) await fixture.put(key, "one");
  const splitsAt = async (written: string): Promise<string | undefined> => {
    const input = { ...SPLIT, target: "n", written };
    const { at } = await expectOutput(fixture.call(indexClass.beginSplit, input));
    await expectOutput(fixture.call(indexClass.abortSplit, SPLIT));
    return keys.find((key) => equalBytes(positionOfKey(key), at));
  };
  expect(await splitsAt("k47")).toBe("k47");
  expect(await splitsAt("k45")).toBe("k45");
  for (const written of ["k44", "k00", "a"]) expect(await splitsAt(written)).toBe("k24");
});

test("freezing blocks writes to the moving keys, and an aborted split has no effect", async () => {
  const fixture = await IndexFixture.start();
  for (const key of KEYS) await fixture.put(key, "one");
  const { at } = await expectOutput(
    fixture.call(indexClass.beginSplit, { ...SPLIT, target: "n", written: "a" }),
  );
  expect(at).not.toEqual(EMPTY_BYTES);
  await expectOutput(fixture.call(indexClass.freeze, SPLIT));
  expect(await fixture.put("e", "two")).toBe("BUSY");
  expect(await fixture.put("a", "two")).toBeTypeOf("object");
  expect(await fixture.etag("e")).toBe("one");
  await expectOutput(fixture.call(indexClass.abortSplit, SPLIT));
  expect(await fixture.put("e", "two")).toBeTypeOf("object");
  expect(await fixture.call(indexClass.closeSplit, { ...SPLIT, moved: NO_COUNTS })).toBe("GONE");
  expect(await fixture.header()).toMatchObject({ to: undefined, split: undefined });
});

test("a versioning change aborts a split", async () => {
  const fixture = await IndexFixture.start();
  for (const key of KEYS) await fixture.put(key, "one");
  await expectOutput(fixture.call(indexClass.beginSplit, { ...SPLIT, target: "n", written: "a" }));
  await fixture.setVersioning("enabled");
  expect(await fixture.call(indexClass.freeze, SPLIT)).toBe("GONE");
});

test("readMoving terminates while keys are being appended", async () => {
  const source = await IndexFixture.start();
  for (const key of KEYS) await source.put(key, "x");
  await expectOutput(source.call(indexClass.beginSplit, { ...SPLIT, target: "n", written: "a" }));
  let after: Uint8Array | undefined;
  let pageCount = 0;
  do {
    ({ after } = await expectOutput(source.call(indexClass.readMoving, { ...SPLIT, after })));
    // Append keys faster than they can be copied.
    await source.put(`z${pageCount}`, "x");
    pageCount += 1;
  } while (after !== undefined && pageCount < 10);
  expect(after).toBeUndefined();
});

test("a split of a small tail freezes it immediately", async () => {
  const source = await IndexFixture.start();
  const keys = Array.from({ length: 20 }, (_, at) => `k${10 + at}`);
  for (const key of keys) await source.put(key, "x");
  const begin = { ...SPLIT, target: "n", written: "k29" };
  const { at, isFrozen } = await expectOutput(source.call(indexClass.beginSplit, begin));
  expect(isFrozen && equalBytes(at, positionOfKey("k29"))).toBe(true);
  expect(await source.put("k30", "x")).toBe("BUSY");
  expect(await source.put("k28", "y")).toMatchObject({ sequence: 21 });
});

test("a split of a tail with many versions does not freeze it immediately", async () => {
  const source = await IndexFixture.start({ versioning: "enabled" });
  for (let at = 10; at < 30; at++) await source.put(`k${at}`, "x");
  for (let version = 0; version < 70; version++) await source.put("k29", "x");
  const begin = { ...SPLIT, target: "n", written: "k29" };
  expect(await expectOutput(source.call(indexClass.beginSplit, begin))).toMatchObject({
    isFrozen: false,
  });
});

test("a new shard continues the version sequence of its parent", async () => {
  const shard = await IndexFixture.start({ state: "filling", token: SPLIT.token });
  await expectOutput(shard.call(indexClass.openFilled, { ...SPLIT, sequence: 41 }));
  expect(await shard.put("a", "x")).toMatchObject({ sequence: 42 });
});
