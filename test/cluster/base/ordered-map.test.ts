import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { OrderedMap } from "../../../cluster/base/ordered-map.ts";
import { createPrng, type Prng, randomInt } from "../../../cluster/base/prng.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { ScanOptions } from "../../../cluster/kv/store.ts";
import { kvStoreSuite, referenceScan } from "../../harness/conformance/kv-store-suite.ts";

/** Enough different keys for many chunks. */
const KEY_COUNT = 2000;

describe("OrderedMap", () => {
  test("an empty map has no entries", () => {
    const map = new OrderedMap<number>();
    expect(map.size).toBe(0);
    expect(map.get(keyOf(1))).toBeUndefined();
    expect(map.delete(keyOf(1))).toBe(false);
    expect([...map.entries({})]).toEqual([]);
    expect([...map.entries({ reverse: true, lte: keyOf(1) })]).toEqual([]);
  });

  test.each([
    ["ascending", (index: number) => index],
    ["descending", (index: number) => KEY_COUNT - 1 - index],
    ["scattered", (index: number) => (index * 7919) % KEY_COUNT],
  ])("finds every key through %s inserts and deletes", (_, keyAt) => {
    const map = new OrderedMap<number>();
    for (let index = 0; index < KEY_COUNT; index++) map.set(keyOf(keyAt(index)), keyAt(index));
    expect(map.size).toBe(KEY_COUNT);
    expect(valuesOf(map)).toEqual(Array.from({ length: KEY_COUNT }, (_, index) => index));
    for (let index = 0; index < KEY_COUNT; index++) {
      expect(map.get(keyOf(index))).toBe(index);
      expect([...map.entries({ gte: keyOf(index), limit: 1 })]).toEqual([[keyOf(index), index]]);
    }
    for (let index = 0; index < KEY_COUNT; index++) {
      expect(map.delete(keyOf(keyAt(index)))).toBe(true);
      expect(map.delete(keyOf(keyAt(index)))).toBe(false);
    }
    expect(map.size).toBe(0);
    expect(valuesOf(map)).toEqual([]);
  });

  test("an iterator is a snapshot taken when it is created", () => {
    const map = new OrderedMap<number>();
    for (let index = 0; index < 1000; index++) map.set(keyOf(index), index);
    const unstartedIterator = map.entries({});
    const startedIterator = map.entries({ reverse: true });
    startedIterator.next();
    for (let index = 0; index < 1000; index += 2) map.delete(keyOf(index));
    for (let index = 1; index < 1000; index += 2) map.set(keyOf(index), -index);
    expect([...unstartedIterator].map(([, value]) => value)).toEqual([...Array(1000).keys()]);
    expect([...startedIterator].map(([, value]) => value)).toEqual(
      [...Array(999).keys()].reverse(),
    );
    expect(map.size).toBe(500);
  });

  test("rejects a range with two bounds on one side", () => {
    const map = new OrderedMap<number>();
    expect(() => map.entries({ gt: keyOf(1), gte: keyOf(1) })).toThrow("one lower bound");
    expect(() => map.entries({ lt: keyOf(1), lte: keyOf(1) })).toThrow("one upper bound");
  });

  test("random writes to clones match independent reference maps", async () => {
    const property = fc.property(fc.noShrink(fc.integer()), (seed) => {
      const prng = createPrng(seed);
      const clones = [{ map: new OrderedMap<number>(), model: new Map<string, number>() }];
      for (let step = 0; step < 3000; step++) {
        const { map, model } = clones[randomInt(prng, clones.length)] as (typeof clones)[number];
        const number = randomInt(prng, KEY_COUNT);
        if (randomInt(prng, 3) < 2) {
          map.set(keyOf(number), step);
          model.set(toHex(keyOf(number)), step);
        } else {
          expect(map.delete(keyOf(number))).toBe(model.delete(toHex(keyOf(number))));
        }
        if (step % 700 === 0) clones.push({ map: map.clone(), model: new Map(model) });
        if (step % 50 === 0) expectScan(map, model, randomScan(prng));
      }
      for (const { map, model } of clones) expectScan(map, model, {});
    });
    await fc.assert(property, { numRuns: 10 });
  });
});

/** Encodes a number so that keys sort numerically. */
function keyOf(number: number): Uint8Array {
  return Uint8Array.of(number >> 8, number & 0xff);
}

function valuesOf(map: OrderedMap<number>): number[] {
  return [...map.entries({})].map(([, value]) => value);
}

function randomScan(prng: Prng): ScanOptions {
  const low = keyOf(randomInt(prng, KEY_COUNT));
  const high = keyOf(randomInt(prng, KEY_COUNT));
  return {
    ...[{ gte: low }, { gt: low }, {}][randomInt(prng, 3)],
    ...[{ lte: high }, { lt: high }, {}][randomInt(prng, 3)],
    reverse: randomInt(prng, 2) === 0,
    ...[{ limit: randomInt(prng, 400) }, {}][randomInt(prng, 2)],
  };
}

function expectScan(
  map: OrderedMap<number>,
  model: ReadonlyMap<string, number>,
  options: ScanOptions,
): void {
  const found = [...map.entries(options)].map(([key, value]) => [toHex(key), value]);
  expect(found).toEqual(referenceScan([...model], options));
  expect(map.size).toBe(model.size);
}

kvStoreSuite("MemoryStore", () => ({ persistent: false, open: async () => new MemoryStore() }));

describe("MemoryStore", () => {
  test("a batch takes effect immediately", async () => {
    const store = new MemoryStore();
    const written = store.batch([{ type: "put", key: utf8("a"), value: utf8("1") }]);
    expect(await store.get(utf8("a"))).toEqual(utf8("1"));
    await written;
  });

  test("a new store takes over the contents of a former one and closes it", async () => {
    const former = new MemoryStore();
    await former.batch([{ type: "put", key: utf8("a"), value: utf8("1") }]);
    const store = new MemoryStore(former);
    expect(await store.get(utf8("a"))).toEqual(utf8("1"));
    await expect(former.batch([])).rejects.toMatchObject({ code: "STORE_CLOSED" });
  });
});
