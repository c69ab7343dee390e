import { expect, test } from "vitest";
import { MARKER_COUNT } from "../../../cluster/kv/batch-markers.ts";
import { ChecksummedStore } from "../../../cluster/kv/checksummed-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { KvStore } from "../../../cluster/kv/store.ts";
import { encode, record, u53 } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { blobKey, decodeBlobKey, KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { IdAllocator, readAllocatorState } from "../../../osd/store/id-allocator.ts";
import { ALLOCATOR_KEY, kindRange, numberedKey } from "../../../osd/store/meta-keys.ts";

const DURABLE = { durable: true };

async function keysOf(store: KvStore, range = {}): Promise<Uint8Array[]> {
  const keys: Uint8Array[] = [];
  for await (const [key] of store.iterate(range)) keys.push(key);
  return keys;
}

/** A metadata database and a blob store that survive restarts of the allocator. */
class Fixture {
  readonly disk = new MemoryStore();
  readonly meta = new ChecksummedStore(this.disk, { name: "meta", remedy: "none" }, MARKER_COUNT);
  readonly extents = new MemoryStore();

  restart(): Promise<IdAllocator> {
    return IdAllocator.open(this.meta, new KvBlobStore(this.extents));
  }

  /** Writes extents that no applied transaction references yet. */
  async write(allocator: IdAllocator, count: number): Promise<{ first: number; end: number }> {
    const first = allocator.nextExtent;
    allocator.holdLowWaterMark(first);
    const numbers = Array.from({ length: count }, () => allocator.allocateExtent());
    await this.extents.batch(
      numbers.map((number) => ({ type: "put", key: blobKey(number), value: Buffer.of(1) })),
    );
    return { first, end: first + count };
  }

  async apply(allocator: IdAllocator, range?: { first: number; end: number }): Promise<void> {
    await this.meta.batch(
      allocator.advanceLowWaterMark(range === undefined ? [] : [range], 0),
      DURABLE,
    );
  }

  async extentNumbers(): Promise<number[]> {
    return (await keysOf(this.extents)).map(decodeBlobKey);
  }
}

test("IDs are not reused across restarts", async () => {
  const fixture = new Fixture();
  const allocated = new Set<number>();
  let count = 0;
  for (let restart = 0; restart < 5; restart++) {
    const allocator = await fixture.restart();
    for (let index = 0; index < 10; index++) {
      allocated.add(allocator.allocateId());
      count += 1;
      // Only IDs of committed transactions are guaranteed to be unique.
      await fixture.apply(allocator);
    }
  }
  expect(allocated.size).toBe(count);
});

test("rejects a store in the version 1 format", async () => {
  const fixture = new Fixture();
  const stored = encode(versioned(1, record({ nextId: u53, lowWaterMark: u53 })), {
    nextId: 7,
    lowWaterMark: 9,
  });
  await fixture.meta.batch([{ type: "put", key: ALLOCATOR_KEY, value: stored }], DURABLE);
  await expect(fixture.restart()).rejects.toMatchObject({ code: "UNKNOWN_VERSION" });
});

test("startup deletes exactly the orphaned extents", async () => {
  const fixture = new Fixture();
  const before = await fixture.restart();
  const ranges = [];
  for (let index = 0; index < 6; index++) ranges.push(await fixture.write(before, 3));
  for (const index of [4, 0, 2]) await fixture.apply(before, ranges[index]);
  const allocator = await fixture.restart();
  expect(await fixture.extentNumbers()).toEqual([1, 2, 3, 7, 8, 9, 13, 14, 15]);
  expect(allocator.nextExtent).toBeGreaterThanOrEqual(16);
  expect((await readAllocatorState(fixture.meta)).lowWaterMark).toBe(allocator.nextExtent);
  await fixture.restart();
  expect(await fixture.extentNumbers()).toHaveLength(9);
});

test("startup keeps the extents of a damaged range record", async () => {
  const fixture = new Fixture();
  const before = await fixture.restart();
  await fixture.write(before, 2);
  await fixture.apply(before, await fixture.write(before, 2));
  await fixture.disk.batch([{ type: "put", key: numberedKey("n", 3), value: Buffer.of() }]);
  await fixture.restart();
  expect(await fixture.extentNumbers()).toEqual([3, 4]);
});

test("startup ignores an extent key with a flipped high bit", async () => {
  const fixture = new Fixture();
  await fixture.extents.batch([{ type: "put", key: blobKey(2 ** 50), value: Buffer.of(1) }]);
  expect((await fixture.restart()).nextExtent).toBe(1);
});

test("records of applied extent ranges accumulate only while an earlier transaction is unapplied", async () => {
  const fixture = new Fixture();
  const allocator = await fixture.restart();
  const recordCount = async () => (await keysOf(fixture.meta, kindRange("n"))).length;
  for (let index = 0; index < 1000; index++) {
    await fixture.apply(allocator, await fixture.write(allocator, 1));
    expect(await recordCount()).toBeLessThan(64);
  }
  const slow = await fixture.write(allocator, 1);
  for (let index = 0; index < 200; index++) {
    await fixture.apply(allocator, await fixture.write(allocator, 1));
  }
  expect((await readAllocatorState(fixture.meta)).lowWaterMark).toBe(slow.first);
  expect(await recordCount()).toBe(200);
  await fixture.apply(allocator, slow);
  expect(await recordCount()).toBe(0);
});
