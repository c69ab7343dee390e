import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { toHex } from "../../../cluster/base/bytes.ts";
import { MAX_OMAP_KEY_SIZE, MAX_OMAP_VALUE_SIZE } from "../../../cluster/message/osd-op.ts";
import {
  addRange,
  findRangeAtOrAfter,
  isEmptyRange,
  isInRanges,
  MAX_RANGE_SIZE,
  OmapDraft,
  type OmapRange,
} from "../../../osd/op/omap-draft.ts";
import { compareEnds } from "../../../osd/store/position.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { EMPTY_OBJECT, fakeStore, openFake } from "./fake-object.ts";

const key = (number: number) => Buffer.from(String(number).padStart(5, "0"));
const numberOf = (bytes: Uint8Array) => Number(Buffer.from(bytes).toString());
const value = Buffer.from("v");

/** Creates a draft of an object with `count` omap entries, and records its store reads. */
function draftOf(
  count: number,
  storedValue: Uint8Array = value,
): { draft: OmapDraft; calls: string[] } {
  const keys = Array.from({ length: count }, (_, number) => toHex(key(number)));
  const object = { ...EMPTY_OBJECT, omapEntries: new Map(keys.map((each) => [each, storedValue])) };
  const { getOmapValue, getOmapValues, getRange } = fakeStore(object);
  const calls: string[] = [];
  const store = {
    getOmapValue,
    getOmapValues(...args: Parameters<typeof getOmapValues>) {
      calls.push(`${args[1].length} entries`);
      return getOmapValues(...args);
    },
    getRange(...args: Parameters<typeof getRange>) {
      calls.push(`a range of ${args[1].limit}`);
      return getRange(...args);
    },
  };
  return { draft: new OmapDraft(openFake(object), store), calls };
}

const ALL = { from: Buffer.from(""), limit: 10_000 };

describe("a range read", () => {
  test("spans several store reads", async () => {
    const { draft } = draftOf(2_500);
    const { entries, isComplete } = await draft.getRange(ALL);
    expect(entries.map((entry) => numberOf(entry.key))).toEqual([...Array(2_500).keys()]);
    expect(isComplete).toBe(true);
  });

  test("reports whether more entries follow", async () => {
    const { draft } = draftOf(10);
    expect(await draft.getRange({ ...ALL, limit: 10 })).toMatchObject({ isComplete: true });
    expect(await draft.getRange({ ...ALL, limit: 9 })).toMatchObject({ isComplete: false });
    expect(await draft.getRange({ ...ALL, limit: 0 })).toEqual({ entries: [], isComplete: false });
  });

  test("reflects the operation's own changes", async () => {
    const { draft, calls } = draftOf(1_000);
    draft.removeRange({ from: key(10), until: key(500) });
    for (let number = 500; number < 990; number++) draft.set(key(number), undefined);
    draft.set(key(300), Buffer.from("new"));
    const { entries } = await draft.getRange(ALL);
    const numbers = entries.map((entry) => numberOf(entry.key));
    const tail = Array.from({ length: 10 }, (_, number) => 990 + number);
    expect(numbers).toEqual([...Array(10).keys(), 300, ...tail]);
    expect(calls.length).toBeLessThan(5);
  });

  test("stops at the size limit but returns at least one entry", async () => {
    const { draft } = draftOf(3, new Uint8Array(MAX_RANGE_SIZE / 2));
    expect(await draft.getRange(ALL)).toMatchObject({ entries: [{}], isComplete: false });
    const { draft: large } = draftOf(3, new Uint8Array(MAX_OMAP_VALUE_SIZE));
    expect(await large.getRange(ALL)).toMatchObject({ entries: [{}], isComplete: false });
  });

  test("of an inverted range does not read the store", async () => {
    const { draft, calls } = draftOf(3);
    const range = { from: key(2), until: key(1), limit: 5 };
    expect(await draft.getRange(range)).toEqual({ entries: [], isComplete: true });
    draft.removeRange(range);
    expect(draft.finish()).toEqual({ removedRanges: [], omapEntries: [], omapBytes: 18 });
    expect(calls).toEqual([]);
  });
});

test("only keys that the operation has not changed are read from the store", async () => {
  const { draft, calls } = draftOf(5);
  draft.set(key(0), undefined);
  draft.set(key(7), Buffer.from("new"));
  draft.removeRange({ from: key(2), until: key(3) });
  expect(await draft.getOmapValues([0, 2, 7].map(key))).toEqual([
    undefined,
    undefined,
    Buffer.from("new"),
  ]);
  expect(calls).toEqual([]);
  expect(await draft.getOmapValues([0, 1, 9].map(key))).toEqual([undefined, value, undefined]);
  expect(calls).toEqual(["2 entries"]);
});

test("a cleared omap is empty", async () => {
  const { draft, calls } = draftOf(5);
  draft.set(key(7), value);
  draft.clear();
  expect(await draft.getOmapValues([key(1), key(7)])).toEqual([undefined, undefined]);
  expect(await draft.getRange(ALL)).toEqual({ entries: [], isComplete: true });
  expect(draft.finish()).toEqual({ removedRanges: [], omapEntries: [], omapBytes: 0 });
  expect(calls).toEqual([]);
});

describe("omap limits", () => {
  const longKey = new Uint8Array(MAX_OMAP_KEY_SIZE + 1);

  test("on keys and values", async () => {
    const { draft } = draftOf(0);
    draft.set(longKey.subarray(1), new Uint8Array(MAX_OMAP_VALUE_SIZE));
    const keyError = { code: "INVALID", message: expect.stringMatching(/key .* 4097 bytes/) };
    expect(() => draft.set(longKey, value)).toThrow(expect.objectContaining(keyError));
    await expect(draft.getOmapValues([longKey])).rejects.toMatchObject(keyError);
    const long = new Uint8Array(MAX_OMAP_VALUE_SIZE + 1);
    expect(() => draft.set(key(1), long)).toThrow(
      expect.objectContaining({
        code: "INVALID",
        message: expect.stringContaining("1048577 bytes"),
      }),
    );
  });

  test("on range bounds, which may be one byte longer than a key", async () => {
    const { draft } = draftOf(1);
    await draft.getRange({ from: longKey, limit: 1 });
    const longer = new Uint8Array(MAX_OMAP_KEY_SIZE + 2);
    await expect(draft.getRange({ from: longer, limit: 1 })).rejects.toThrow(
      "too long: 4098 bytes",
    );
    expect(() => draft.removeRange({ from: longKey, until: longer })).toThrow(
      "too long: 4098 bytes",
    );
  });

  test("on the bytes changed", () => {
    const { draft } = draftOf(0);
    const large = new Uint8Array(MAX_OMAP_VALUE_SIZE);
    const write = () => {
      for (let number = 0; number < 4; number++) draft.set(key(number), large);
    };
    expect(write).toThrow(
      expect.objectContaining({
        code: "INVALID",
        message: expect.stringContaining("3145770 bytes"),
      }),
    );
  });

  test("on the entries changed", () => {
    const { draft } = draftOf(0);
    const write = () => {
      for (let number = 0; number <= 40_000; number++) draft.set(key(number), undefined);
    };
    expect(write).toThrow(
      expect.objectContaining({ code: "INVALID", message: expect.stringMatching(/40001 .*40000/) }),
    );
  });

  test("on the ranges removed", () => {
    const { draft } = draftOf(1);
    const remove = () => {
      for (let number = 0; number < 600; number += 2) {
        draft.removeRange({ from: key(number), until: key(number + 1) });
      }
    };
    expect(remove).toThrow(
      expect.objectContaining({ code: "INVALID", message: expect.stringContaining("257 ranges") }),
    );
  });

  test("on lookups, including misses", async () => {
    const { draft } = draftOf(0);
    const keys = Array.from({ length: 10_000 }, (_, number) => key(number));
    for (let times = 0; times < 4; times++) await draft.getOmapValues(keys);
    await expectRejection(draft.getOmapValues(keys), "INVALID", "40001 omap entries");
    const { draft: other } = draftOf(17, new Uint8Array(MAX_OMAP_VALUE_SIZE));
    await expectRejection(other.getOmapValues(keys), "INVALID", "17825792 bytes");
  });
});

test("a range removal is limited in size, but clearing the omap is not", async () => {
  let calls = 0;
  const large = { key: new Uint8Array(MAX_OMAP_KEY_SIZE), value };
  const store = {
    ...fakeStore(EMPTY_OBJECT),
    async getRange(_: unknown, { limit }: { readonly limit: number }) {
      calls += 1;
      return Array.from({ length: limit }, () => large);
    },
  };
  const all = new OmapDraft(openFake(EMPTY_OBJECT), store);
  all.removeRange({ from: ALL.from });
  await all.checkRemovalSize();
  expect(calls).toBe(0);
  const endless = new OmapDraft(openFake(EMPTY_OBJECT), store);
  endless.removeRange({ from: key(1) });
  await expect(endless.checkRemovalSize()).rejects.toMatchObject({ code: "INVALID" });
  expect(calls).toBeLessThan(100);
});

test("pages through a range whose omap entries together exceed the read limit", async () => {
  const { draft } = draftOf(60, new Uint8Array(330_000));
  const { entries, isComplete } = await draft.getRange({ from: key(0), limit: 100 });
  expect([entries.length, isComplete]).toEqual([3, false]);
});

/** "bd" is the range [b, d), and "b" is everything from b onwards. */
const range = ([from = "", until]: string): OmapRange => ({
  from: Buffer.from(from),
  until: until === undefined ? undefined : Buffer.from(until),
});
const texts = (ranges: readonly OmapRange[]) =>
  ranges.map(({ from, until = "" }) => `${from}${until}`);

describe("addRange merges ranges that overlap or touch", () => {
  test.each([
    [[], "bd", ["bd"]],
    [["bd"], "fg", ["bd", "fg"]],
    [["fg"], "bd", ["bd", "fg"]],
    [["bd"], "de", ["be"]],
    [["bd"], "ac", ["ad"]],
    [["bd", "fg"], "cf", ["bg"]],
    [["bd", "fg", "hi"], "ah", ["ai"]],
    [["bd", "fg"], "c", ["b"]],
    [["b"], "cd", ["b"]],
    [["b"], "a", ["a"]],
  ])("%j with %s", (ranges, added, expected) => {
    expect(texts(addRange(ranges.map(range), range(added)))).toEqual(expected);
  });
});

test("a range is empty unless its end is after its start", () => {
  expect(["bb", "ba", "bc", "b"].map(range).map(isEmptyRange)).toEqual([true, true, false, false]);
});

test("merged ranges contain exactly the keys of the added ones", async () => {
  const letter = fc.constantFrom(..."abcdefgh");
  const some = fc
    .tuple(letter, fc.option(letter, { nil: "" }))
    .map(([from, until]) => range(from + until))
    .filter((each) => !isEmptyRange(each));
  const property = fc.property(fc.array(some, { maxLength: 8 }), letter, (added, text) => {
    const key = Buffer.from(text);
    const ranges = added.reduce<readonly OmapRange[]>(addRange, []);
    const covers = ({ from, until }: OmapRange) =>
      text >= String(from) && (until === undefined || text < String(until));
    expect(isInRanges(ranges, key)).toBe(added.some(covers));
    const next = findRangeAtOrAfter(ranges, key);
    expect(next).toBe(ranges.filter(({ until }) => compareEnds(until, key) > 0)[0]);
    for (const [index, each] of ranges.slice(1).entries()) {
      expect(compareEnds(ranges[index]?.until, each.from)).toBeLessThan(0);
    }
  });
  await fc.assert(property, { numRuns: 1_000 });
});

describe("the omap's size", () => {
  const ENTRY_BYTES = key(0).byteLength + value.byteLength;

  test("excludes replaced and removed entries, counting each once", async () => {
    const { draft } = draftOf(600);
    draft.set(key(5), Buffer.from("abc"));
    draft.set(key(6), undefined);
    draft.set(key(100), undefined);
    draft.removeRange({ from: key(100), until: key(500) });
    draft.set(key(101), value);
    await draft.measureReplaced();
    expect(draft.finish().omapBytes).toBe(200 * ENTRY_BYTES + 2);
  });

  test("needs no reads if a class method declares it", () => {
    const { draft } = draftOf(10);
    draft.set(key(5), undefined);
    expect(draft.needsMeasuring).toBe(true);
    draft.declareBytes(54);
    expect([draft.needsMeasuring, draft.finish().omapBytes]).toEqual([false, 54]);
  });

  test("is not negative after removing entries that an older store did not count", async () => {
    const object = {
      ...EMPTY_OBJECT,
      omapEntries: new Map([[toHex(key(1)), new Uint8Array(100)]]),
    };
    const opened = openFake(object);
    const head = opened.head && { ...opened.head, omapBytes: 1 };
    const draft = new OmapDraft({ ...opened, head }, fakeStore(object));
    draft.set(key(1), undefined);
    await draft.measureReplaced();
    expect(draft.finish().omapBytes).toBe(0);
  });
});
