import { describe, expect, test } from "vitest";
import { toHex } from "../../../cluster/base/bytes.ts";
import { OMAP_KEY_SIZE_MAX, OMAP_VALUE_SIZE_MAX } from "../../../cluster/message/osd-op.ts";
import { RANGE_SIZE_MAX, RowsDraft } from "../../../osd/op/rows-draft.ts";
import { EMPTY_OBJECT, openToy, toyStore } from "./fake-object.ts";

const key = (number: number) => Buffer.from(String(number).padStart(5, "0"));
const numberOf = (bytes: Uint8Array) => Number(Buffer.from(bytes).toString());
const value = Buffer.from("v");

/** Of an object with so many rows. */
function draftOf(count: number, of: Uint8Array = value): { draft: RowsDraft; calls: string[] } {
  const keys = Array.from({ length: count }, (_, number) => toHex(key(number)));
  const object = { ...EMPTY_OBJECT, rows: new Map(keys.map((each) => [each, of])) };
  const { getRows, getRange } = toyStore(object);
  const calls: string[] = [];
  const store = {
    getRows(...args: Parameters<typeof getRows>) {
      calls.push(`${args[1].length} rows`);
      return getRows(...args);
    },
    getRange(...args: Parameters<typeof getRange>) {
      calls.push(`a range of ${args[1].limit}`);
      return getRange(...args);
    },
  };
  return { draft: new RowsDraft(openToy(object), store), calls };
}

const ALL = { from: Buffer.from(""), limit: 10_000 };

describe("a range", () => {
  test("that is longer than what the store is asked for at once comes whole", async () => {
    const { draft } = draftOf(1_000);
    const { rows, isComplete } = await draft.getRange(ALL);
    expect(rows.map((row) => numberOf(row.key))).toEqual([...Array(1_000).keys()]);
    expect(isComplete).toBe(true);
  });

  test("says whether it has more than was asked for", async () => {
    const { draft } = draftOf(10);
    expect(await draft.getRange({ ...ALL, limit: 10 })).toMatchObject({ isComplete: true });
    expect(await draft.getRange({ ...ALL, limit: 9 })).toMatchObject({ isComplete: false });
    expect(await draft.getRange({ ...ALL, limit: 0 })).toEqual({ rows: [], isComplete: false });
  });

  test("is without what the operation removed, and with what it set", async () => {
    const { draft, calls } = draftOf(1_000);
    draft.removeRange({ from: key(10), until: key(500) });
    for (let number = 500; number < 990; number++) draft.set(key(number), undefined);
    draft.set(key(300), Buffer.from("new"));
    const { rows } = await draft.getRange(ALL);
    const numbers = rows.map((row) => numberOf(row.key));
    const tail = Array.from({ length: 10 }, (_, number) => 990 + number);
    expect(numbers).toEqual([...Array(10).keys(), 300, ...tail]);
    expect(calls.length).toBeLessThan(5);
  });

  test("ends where an answer is full, and is never empty for that", async () => {
    const { draft } = draftOf(3, new Uint8Array(RANGE_SIZE_MAX / 2));
    expect(await draft.getRange(ALL)).toMatchObject({ rows: [{}], isComplete: false });
    const { draft: large } = draftOf(3, new Uint8Array(OMAP_VALUE_SIZE_MAX));
    expect(await large.getRange(ALL)).toMatchObject({ rows: [{}], isComplete: false });
  });

  test("that ends before it begins asks nobody", async () => {
    const { draft, calls } = draftOf(3);
    const range = { from: key(2), until: key(1), limit: 5 };
    expect(await draft.getRange(range)).toEqual({ rows: [], isComplete: true });
    draft.removeRange(range);
    expect(draft.finish()).toEqual({ removedRanges: [], rows: [] });
    expect(calls).toEqual([]);
  });
});

test("the store is asked only for rows that the operation has not touched", async () => {
  const { draft, calls } = draftOf(5);
  draft.set(key(0), undefined);
  draft.set(key(7), Buffer.from("new"));
  draft.removeRange({ from: key(2), until: key(3) });
  expect(await draft.getRows([0, 2, 7].map(key))).toEqual([
    undefined,
    undefined,
    Buffer.from("new"),
  ]);
  expect(calls).toEqual([]);
  expect(await draft.getRows([0, 1, 9].map(key))).toEqual([undefined, value, undefined]);
  expect(calls).toEqual(["2 rows"]);
});

test("nothing is left of an object that was removed", async () => {
  const { draft, calls } = draftOf(5);
  draft.set(key(7), value);
  draft.clear();
  expect(await draft.getRows([key(1), key(7)])).toEqual([undefined, undefined]);
  expect(await draft.getRange(ALL)).toEqual({ rows: [], isComplete: true });
  expect(draft.finish()).toEqual({ removedRanges: [], rows: [] });
  expect(calls).toEqual([]);
});

describe("limits", () => {
  const longKey = new Uint8Array(OMAP_KEY_SIZE_MAX + 1);

  test("of keys and values", async () => {
    const { draft } = draftOf(0);
    draft.set(longKey.subarray(1), new Uint8Array(OMAP_VALUE_SIZE_MAX));
    expect(() => draft.set(longKey, value)).toThrow("the key of a row has 4097 bytes");
    await expect(draft.getRows([longKey])).rejects.toThrow("the key of a row has 4097 bytes");
    const long = new Uint8Array(OMAP_VALUE_SIZE_MAX + 1);
    expect(() => draft.set(key(1), long)).toThrow("a row's value has 1048577 bytes");
  });

  test("of bounds, which may be right behind the longest key", async () => {
    const { draft } = draftOf(1);
    await draft.getRange({ from: longKey, limit: 1 });
    const longer = new Uint8Array(OMAP_KEY_SIZE_MAX + 2);
    await expect(draft.getRange({ from: longer, limit: 1 })).rejects.toThrow("has 4098 bytes");
    expect(() => draft.removeRange({ from: longKey, until: longer })).toThrow("has 4098 bytes");
  });

  test("of what one operation changes", () => {
    const { draft } = draftOf(0);
    const large = new Uint8Array(OMAP_VALUE_SIZE_MAX);
    const write = () => {
      for (let number = 0; number < 4; number++) draft.set(key(number), large);
    };
    expect(write).toThrow("the operation changes rows of 3145770 bytes");
  });

  test("of how many it changes", () => {
    const { draft } = draftOf(0);
    const write = () => {
      for (let number = 0; number <= 40_000; number++) draft.set(key(number), undefined);
    };
    expect(write).toThrow("the operation changes 40001 rows; 40000 are allowed");
  });

  test("of ranges", () => {
    const { draft } = draftOf(1);
    const remove = () => {
      for (let number = 0; number < 600; number += 2) {
        draft.removeRange({ from: key(number), until: key(number + 1) });
      }
    };
    expect(remove).toThrow("the operation removes 257 ranges of rows");
  });

  test("of what it looks at, found or not", async () => {
    const { draft } = draftOf(0);
    const keys = Array.from({ length: 10_000 }, (_, number) => key(number));
    for (let times = 0; times < 4; times++) await draft.getRows(keys);
    await expect(draft.getRows(keys)).rejects.toThrow("the operation looks at 40001 rows");
    const { draft: other } = draftOf(17, new Uint8Array(OMAP_VALUE_SIZE_MAX));
    await expect(other.getRows(keys)).rejects.toThrow("looks at rows of 17825792 bytes");
  });
});

test("what is removed by a range is bounded, and all rows go without being looked at", async () => {
  let calls = 0;
  const large = { key: new Uint8Array(OMAP_KEY_SIZE_MAX), value };
  const store = {
    ...toyStore(EMPTY_OBJECT),
    async getRange(_: unknown, { limit }: { readonly limit: number }) {
      calls += 1;
      return Array.from({ length: limit }, () => large);
    },
  };
  const all = new RowsDraft(openToy(EMPTY_OBJECT), store);
  all.removeRange({ from: ALL.from });
  await all.checkRemoved();
  expect(calls).toBe(0);
  const endless = new RowsDraft(openToy(EMPTY_OBJECT), store);
  endless.removeRange({ from: key(1) });
  await expect(endless.checkRemoved()).rejects.toMatchObject({ code: "INVALID" });
  expect(calls).toBeLessThan(100);
});

test("pages through a range whose rows together exceed the read limit", async () => {
  const { draft } = draftOf(60, new Uint8Array(330_000));
  const { rows, isComplete } = await draft.getRange({ from: key(0), limit: 100 });
  expect([rows.length, isComplete]).toEqual([3, false]);
});
