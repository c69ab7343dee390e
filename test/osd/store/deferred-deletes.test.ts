import { expect, test } from "vitest";
import { MARKER_COUNT } from "../../../cluster/kv/batch-markers.ts";
import { ChecksummedStore } from "../../../cluster/kv/checksummed-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { KvStore, Write } from "../../../cluster/kv/store.ts";
import { blobKey, KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { ReadTracker } from "../../../osd/blob/read-tracker.ts";
import { DeferredDeletes, putDeleteList } from "../../../osd/store/deferred-deletes.ts";
import { numberedKey, omapKey } from "../../../osd/store/meta-keys.ts";
import { encodeOmapValue } from "../../../osd/store/omap-values.ts";

function put(key: Uint8Array): Write {
  return { type: "put", key, value: Buffer.of(0) };
}

async function countRecords(store: KvStore): Promise<number> {
  let count = 0;
  for await (const _ of store.iterate({})) count += 1;
  return count;
}

class Fixture {
  readonly metaDisk = new MemoryStore();
  readonly meta = new ChecksummedStore(
    this.metaDisk,
    { name: "a store", remedy: "none" },
    MARKER_COUNT,
  );
  readonly extents = new MemoryStore();
  readonly readTracker = new ReadTracker();
  readonly deferredDeletes = this.open();

  open(): DeferredDeletes {
    const { meta, extents, readTracker } = this;
    const fail = (error: unknown): void => {
      throw error;
    };
    const blobs = new KvBlobStore(extents);
    return new DeferredDeletes({ meta, blobs, readTracker, fail });
  }

  /** Stores extents and omap entries, and queues a delete list for them. */
  async addDeleteList(number: number, extentCount: number, recordCount = 0): Promise<void> {
    const extents = Array.from({ length: extentCount }, (_, index) => number * 1000 + index);
    await this.extents.batch(extents.map((extent) => put(blobKey(extent))));
    const records = Array.from({ length: recordCount }, (_, index) =>
      omapKey(number, Buffer.of(index, index >> 8)),
    );
    const list = { extents, omaps: recordCount > 0 ? [number] : [] };
    const key = numberedKey("l", number);
    await this.meta.batch([...records.map(put), putDeleteList(key, list)], { durable: true });
    this.deferredDeletes.add(key, list);
  }
}

test("a sweep deletes the data in the delete lists and the lists themselves, and nothing else", async () => {
  const fixture = new Fixture();
  const others = [omapKey(1, Buffer.of(1)), omapKey(3, Buffer.of(1))];
  await fixture.meta.batch(others.map(put), { durable: true });
  await fixture.extents.batch([put(blobKey(7))]);
  await fixture.addDeleteList(2, 3, 2500);
  await fixture.deferredDeletes.sweep();
  expect([await countRecords(fixture.meta), await countRecords(fixture.extents)]).toEqual([2, 1]);
});

test("a sweep deletes corrupt omap entries too", async () => {
  const fixture = new Fixture();
  await fixture.addDeleteList(1, 0, 3);
  await fixture.metaDisk.batch([put(omapKey(1, Buffer.of(1, 0)))]);
  await fixture.deferredDeletes.sweep();
  expect(await countRecords(fixture.meta)).toBe(0);
});

test("a transient bit flip during a sweep does not leak an extent", async () => {
  const fixture = new Fixture();
  const value = encodeOmapValue(new Uint8Array(2000), () => 5).stored;
  const record = { type: "put", key: omapKey(2, Buffer.of(1)), value } as const;
  await fixture.meta.batch([record], { durable: true });
  await fixture.extents.batch([put(blobKey(5))]);
  await fixture.addDeleteList(2, 0, 1);
  const { iterate } = fixture.metaDisk;
  fixture.metaDisk.iterate = async function* (options) {
    for await (const [key, value] of iterate.call(this, options)) {
      yield [key, value.map((byte, index) => (index === 0 ? byte ^ 1 : byte))];
    }
  };
  await fixture.deferredDeletes.sweep();
  expect(await countRecords(fixture.extents)).toBe(0);
});

test("a sweep starts by itself once enough deletes are pending", async () => {
  const fixture = new Fixture();
  for (let number = 1; number <= 10; number++) await fixture.addDeleteList(number, 100);
  await fixture.deferredDeletes.sweep();
  expect(await countRecords(fixture.extents)).toBe(0);
  let peak = 0;
  for (let number = 11; number <= 60; number++) {
    await fixture.addDeleteList(number, 100);
    peak = Math.max(peak, await countRecords(fixture.extents));
  }
  expect(peak).toBeLessThan(1500);
});

test("a sweep waits for earlier reads", async () => {
  const fixture = new Fixture();
  const read = fixture.readTracker.begin();
  await fixture.addDeleteList(1, 1);
  const swept = fixture.deferredDeletes.sweep();
  for (let turn = 0; turn < 20; turn++) await Promise.resolve();
  expect(await countRecords(fixture.extents)).toBe(1);
  fixture.readTracker.end(read);
  await swept;
  expect(await countRecords(fixture.extents)).toBe(0);
});

test("pending deletes resume after a restart", async () => {
  const fixture = new Fixture();
  await fixture.addDeleteList(1, 2, 3);
  await fixture.deferredDeletes.close();
  await fixture.deferredDeletes.sweep();
  expect(await countRecords(fixture.extents)).toBe(2);
  const next = fixture.open();
  await next.load();
  await next.sweep();
  expect([await countRecords(fixture.meta), await countRecords(fixture.extents)]).toEqual([0, 0]);
});

test("a wait for reads in flight ignores reads that start later", async () => {
  const readTracker = new ReadTracker();
  await readTracker.waitForEarlierReads();
  const earlier = [readTracker.begin(), readTracker.begin()];
  let isOver = false;
  const over = readTracker.waitForEarlierReads().then(() => {
    isOver = true;
  });
  const later = readTracker.begin();
  for (const read of earlier) {
    await Promise.resolve();
    expect(isOver).toBe(false);
    readTracker.end(read);
  }
  await over;
  readTracker.end(later);
  await readTracker.waitForEarlierReads();
});
