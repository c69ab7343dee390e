import { describe, expect, test } from "vitest";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { KvStore } from "../../../cluster/kv/store.ts";
import { encode, record, u53 } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { gaps, markOf, Numbering } from "../../../osd/store/id-allocator.ts";
import {
  extentKey,
  kindRange,
  NUMBERING_KEY,
  numberOfExtent,
} from "../../../osd/store/meta-keys.ts";

async function keysOf(store: KvStore, range = {}): Promise<Uint8Array[]> {
  const keys: Uint8Array[] = [];
  for await (const [key] of store.iterate(range)) keys.push(key);
  return keys;
}

/** One after the other, as processes open them. */
class Lives {
  readonly meta = new MemoryStore();
  readonly extents = new MemoryStore();
  numbering: Numbering | undefined;

  async begin(): Promise<Numbering> {
    this.numbering = await Numbering.open(this.meta, this.extents);
    return this.numbering;
  }

  /** Extents on the disk that nobody names yet. */
  async write(numbering: Numbering, count: number): Promise<{ first: number; end: number }> {
    const first = numbering.nextExtent;
    numbering.begin(first);
    const numbers = Array.from({ length: count }, () => numbering.takeExtent());
    await this.extents.batch(
      numbers.map((number) => ({ type: "put", key: extentKey(number), value: Buffer.of(1) })),
    );
    return { first, end: first + count };
  }

  async name(numbering: Numbering, range?: { first: number; end: number }): Promise<void> {
    await this.meta.batch(numbering.rowsFor(range === undefined ? [] : [range], 0));
  }

  async extentNumbers(): Promise<number[]> {
    return (await keysOf(this.extents)).map(numberOfExtent);
  }
}

test("no number is given twice, however soon a process ends", async () => {
  const lives = new Lives();
  const given = new Set<number>();
  let count = 0;
  for (let life = 0; life < 5; life++) {
    const numbering = await lives.begin();
    for (let index = 0; index < 10; index++) {
      given.add(numbering.takeNumber());
      count += 1;
      // What was not written in time does not count.
      await lives.name(numbering);
    }
  }
  expect(given.size).toBe(count);
});

test("a store of a build from before there were journals is refused", async () => {
  const lives = new Lives();
  const row = encode(versioned(1, record({ used: u53, mark: u53 })), { used: 7, mark: 9 });
  await lives.meta.batch([{ type: "put", key: NUMBERING_KEY, value: row }]);
  await expect(lives.begin()).rejects.toMatchObject({ code: "UNKNOWN_VERSION" });
});

test("a start removes extents that nobody names, and no others", async () => {
  const lives = new Lives();
  const before = await lives.begin();
  const ranges = [];
  for (let index = 0; index < 6; index++) ranges.push(await lives.write(before, 3));
  for (const index of [4, 0, 2]) await lives.name(before, ranges[index]);
  const numbering = await lives.begin();
  expect(await lives.extentNumbers()).toEqual([1, 2, 3, 7, 8, 9, 13, 14, 15]);
  expect(numbering.nextExtent).toBeGreaterThanOrEqual(16);
  expect(await markOf(lives.meta)).toBe(numbering.nextExtent);
  await lives.begin();
  expect(await lives.extentNumbers()).toHaveLength(9);
});

test("rows that name extents do not gather, but for those behind one that is not named yet", async () => {
  const lives = new Lives();
  const numbering = await lives.begin();
  const rowCount = async () => (await keysOf(lives.meta, kindRange("n"))).length;
  for (let index = 0; index < 1000; index++) {
    await lives.name(numbering, await lives.write(numbering, 1));
    expect(await rowCount()).toBeLessThan(64);
  }
  const slow = await lives.write(numbering, 1);
  for (let index = 0; index < 200; index++) {
    await lives.name(numbering, await lives.write(numbering, 1));
  }
  expect(await markOf(lives.meta)).toBe(slow.first);
  expect(await rowCount()).toBe(200);
  await lives.name(numbering, slow);
  expect(await rowCount()).toBe(0);
});

describe("gaps", () => {
  test.each([
    [[], [3, 6], [[3, 6]]],
    [[], [3, 3], []],
    [[[3, 6]], [3, 6], []],
    [
      [
        [3, 4],
        [5, 6],
      ],
      [3, 8],
      [
        [4, 5],
        [6, 8],
      ],
    ],
    [
      [
        [1, 4],
        [6, 9],
      ],
      [3, 8],
      [[4, 6]],
    ],
    [[[9, 12]], [3, 8], [[3, 8]]],
  ])("%j leaves of %j: %j", (named, [first = 0, end = 0], expected) => {
    const ranges = named.map(([from = 0, until = 0]) => ({ first: from, end: until }));
    const found = gaps(ranges, { first, end });
    expect(found.map((gap) => [gap.first, gap.end])).toEqual(expected);
  });
});
