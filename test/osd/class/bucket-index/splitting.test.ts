import { expect, test } from "vitest";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import { positionOfKey } from "../../../../client/class/bucket-index/index-keys.ts";
import { NO_COUNTS } from "../../../../client/class/bucket-index/index-values.ts";
import { EMPTY_BYTES, equalBytes } from "../../../../cluster/base/bytes.ts";
import { EMPTY_OBJECT, omapBytesOf } from "../../op/fake-object.ts";
import { BUCKET, IndexFixture } from "./index-fixture.ts";

const SPLIT = { bucket: BUCKET, token: "t" };
const KEYS = ["a", "b", "b/1", "c", "d", "e\0", "e"];

test("a write near the end splits off the tail, and any other splits at the median", async () => {
  const fixture = await IndexFixture.start();
  const keys = Array.from({ length: 48 }, (_, index) => `k${String(index).padStart(2, "0")}`);
  for (const key of keys) await fixture.put(key, "one");
  const splitsAt = async (triggerKey: string): Promise<string | undefined> => {
    const input = { ...SPLIT, target: "n", triggerKey };
    const { at } = await fixture.callOk(indexClass.beginSplit, input);
    await fixture.callOk(indexClass.abortSplit, SPLIT);
    return keys.find((key) => equalBytes(positionOfKey(key), at));
  };
  expect(await splitsAt("k47")).toBe("k47");
  expect(await splitsAt("k45")).toBe("k45");
  for (const triggerKey of ["k44", "k00", "a"]) expect(await splitsAt(triggerKey)).toBe("k24");
});

test.each([
  { need: "due", entries: 10_000, keys: "abcdefghijkl", firstMoved: "i" },
  { need: "due", entries: 10_000, keys: "ab", firstMoved: "b" },
  { need: "overdue", entries: 40_000, keys: "abcdefghijkl", firstMoved: "g" },
])(
  "a split of $keys that is $need starts at $firstMoved",
  async ({ entries, keys, firstMoved }) => {
    const fixture = await IndexFixture.start({ counts: { ...NO_COUNTS, entries } });
    for (const key of keys) await fixture.put(key, "one");
    const input = { ...SPLIT, target: "n", triggerKey: "a" };
    const { at } = await fixture.callOk(indexClass.beginSplit, input);
    expect([...at]).toEqual([...positionOfKey(firstMoved)]);
  },
);

test("freezing blocks writes to the moving keys, and an aborted split has no effect", async () => {
  const fixture = await IndexFixture.start();
  for (const key of KEYS) await fixture.put(key, "one");
  const { at } = await fixture.callOk(indexClass.beginSplit, {
    ...SPLIT,
    target: "n",
    triggerKey: "a",
  });
  expect(at).not.toEqual(EMPTY_BYTES);
  await fixture.callOk(indexClass.freeze, SPLIT);
  expect(await fixture.put("e", "two")).toBe("BUSY");
  expect(await fixture.put("a", "two")).toBeTypeOf("object");
  expect(await fixture.etag("e")).toBe("one");
  await fixture.callOk(indexClass.abortSplit, SPLIT);
  expect(await fixture.put("e", "two")).toBeTypeOf("object");
  expect(await fixture.call(indexClass.closeSplit, { ...SPLIT, moved: NO_COUNTS })).toBe("GONE");
  expect(await fixture.header()).toMatchObject({ to: undefined, split: undefined });
});

test("a shard's declared omap size is exact after overwrites and an aborted split", async () => {
  const fixture = await IndexFixture.start();
  for (const key of KEYS) await fixture.put(key, "one");
  await fixture.callOk(indexClass.beginSplit, { ...SPLIT, target: "n", triggerKey: "a" });
  await fixture.put("e", "a longer value");
  await fixture.callOk(indexClass.abortSplit, SPLIT);
  expect(fixture.omapBytes).toBe(omapBytesOf(fixture.object ?? EMPTY_OBJECT));
});

test("a versioning change aborts a split", async () => {
  const fixture = await IndexFixture.start();
  for (const key of KEYS) await fixture.put(key, "one");
  await fixture.callOk(indexClass.beginSplit, { ...SPLIT, target: "n", triggerKey: "a" });
  await fixture.setVersioning("enabled");
  expect(await fixture.call(indexClass.freeze, SPLIT)).toBe("GONE");
});

test("readMoving terminates while keys are being appended", async () => {
  const source = await IndexFixture.start();
  for (const key of KEYS) await source.put(key, "x");
  await source.callOk(indexClass.beginSplit, { ...SPLIT, target: "n", triggerKey: "a" });
  let after: Uint8Array | undefined;
  let pageCount = 0;
  do {
    ({ after } = await source.callOk(indexClass.readMoving, { ...SPLIT, after }));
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
  const begin = { ...SPLIT, target: "n", triggerKey: "k29" };
  const { at, isFrozen } = await source.callOk(indexClass.beginSplit, begin);
  expect(isFrozen && equalBytes(at, positionOfKey("k29"))).toBe(true);
  expect(await source.put("k30", "x")).toBe("BUSY");
  expect(await source.put("k28", "y")).toMatchObject({ sequence: 21 });
});

test("a split of a tail with many versions does not freeze it immediately", async () => {
  const source = await IndexFixture.start({ versioning: "enabled" });
  for (let at = 10; at < 30; at++) await source.put(`k${at}`, "x");
  for (let version = 0; version < 70; version++) await source.put("k29", "x");
  const begin = { ...SPLIT, target: "n", triggerKey: "k29" };
  expect(await source.callOk(indexClass.beginSplit, begin)).toMatchObject({
    isFrozen: false,
  });
});

test("a new shard continues the version sequence of its parent", async () => {
  const shard = await IndexFixture.start({ state: "filling", token: SPLIT.token });
  await shard.callOk(indexClass.openFilled, { ...SPLIT, sequence: 41 });
  expect(await shard.put("a", "x")).toMatchObject({ sequence: 42 });
});
