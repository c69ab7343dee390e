import { describe, expect, test, vi } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { encodeMark, MARK_XATTRS } from "../../../cluster/message/object-mark.ts";
import { blobKey } from "../../../osd/blob/kv-blob-store.ts";
import { objectKey } from "../../../osd/store/meta-keys.ts";
import { positionOf } from "../../../osd/store/position.ts";
import { ByteThrottle } from "../../../osd/store/sequencer.ts";
import {
  changeOf,
  expectBytes,
  keyOf,
  objectStoreSuite,
  patternOf,
  writeFull,
} from "../../harness/conformance/object-store-suite.ts";
import { NO_DISK_FAULTS } from "../../sim/engine/disk.ts";
import { createMemoryObjectStore } from "./memory-object-store.ts";
import { diskKeyOf, SimStoreHost } from "./sim-object-store.ts";

objectStoreSuite("object store in memory", async () => {
  const store = await createMemoryObjectStore();
  return { persistent: false, open: async () => store, dispose: () => store.close() };
});

objectStoreSuite("object store on a simulated disk", async () => {
  const host = new SimStoreHost(1);
  return { persistent: true, open: () => host.startOpen(), dispose: host.runInBackground() };
});

const HEAD_KEY = diskKeyOf("meta", objectKey(poolId(1), positionOf(keyOf("a"))));
const LARGE = patternOf(600_000, 1);

/** Writes object "a" and restarts the store, so that nothing is cached. */
async function writeAndRestart(bytes: Uint8Array) {
  const host = new SimStoreHost(1);
  const before = await host.open();
  const object = await host.waitFor(before.open(keyOf("a")));
  const omapEntries = [{ key: utf8("x"), value: utf8("1") }];
  await host.waitFor(writeFull(before, object, bytes, { omapEntries }));
  host.disk.crash();
  return { host, store: await host.open() };
}

test("a listing by mark sees the journal's changes without applying them", async () => {
  const meta = new MemoryStore();
  const store = await createMemoryObjectStore({ meta });
  const mark = async (name: string, timeMs?: number) => {
    const value = timeMs === undefined ? undefined : encodeMark(timeMs);
    const change = changeOf(1, { size: 0, attributes: [{ name: MARK_XATTRS.usage, value }] });
    const object = await store.open({ pool: poolId(1), hash: 0, name });
    await store.commit({ sequencer: "pg", changes: [{ object, change, payload: EMPTY_BYTES }] });
  };
  const list = async (limit: number, pool = poolId(1)) =>
    (await store.listMarked({ pool, limit }, "usage")).map(({ name, markMs }) => name + markMs);
  for (const name of "abcd") await mark(name, 1);
  await store.sweep();
  const batch = vi.spyOn(meta, "batch");
  for (const name of "ab") await mark(name);
  await mark("e", 2);
  expect([await list(2), await list(2, poolId(2))]).toEqual([["c1", "d1"], []]);
  expect(batch).not.toHaveBeenCalled();

  batch.mockImplementationOnce(async (...args) => {
    await mark("a", 3);
    await meta.batch(...args);
  });
  await store.sweep();
  expect(await list(9)).toEqual(["a3", "c1", "d1", "e2"]);
  await store.close();
});

test("an empty listing by mark reads the database again only after a write", async () => {
  const meta = new MemoryStore();
  const store = await createMemoryObjectStore({ meta });
  const iterate = vi.spyOn(meta, "iterate");
  const readsDatabase = async (): Promise<boolean> => {
    await store.sweep();
    iterate.mockClear();
    await store.listMarked({ pool: poolId(1), limit: 10 }, "usage");
    return iterate.mock.calls.length > 0;
  };
  expect(await readsDatabase()).toBe(true);
  await store.commit({ sequencer: "disk watchdog" });
  expect(await readsDatabase()).toBe(false);
  await writeFull(store, await store.open(keyOf("a")), utf8("x"));
  expect(await readsDatabase()).toBe(true);
  await store.close();
});

describe("corruption (invariant D4)", () => {
  test("an object with corrupt metadata fails to open, is listed as version zero, and can be replaced", async () => {
    const { host, store } = await writeAndRestart(LARGE);
    expect(host.disk.rotValue(HEAD_KEY)).toBe(true);
    const opening = host.waitFor(store.open(keyOf("a")));
    await expect(opening).rejects.toMatchObject({ code: "STORE_CORRUPT" });
    const listed = await host.waitFor(store.list({ pool: poolId(1), limit: 10 }));
    expect(listed).toMatchObject([{ key: keyOf("a"), version: { epoch: 0, number: 0 }, size: 0 }]);
    const replacement = store.openForReplace(keyOf("a"));
    expect(replacement.head).toBeUndefined();
    await host.waitFor(writeFull(store, replacement, patternOf(10, 2)));
    host.disk.crash();
    const after = await host.open();
    const object = await host.waitFor(after.open(keyOf("a")));
    expectBytes(await host.waitFor(after.read(object, 0, 20)), patternOf(10, 2));
  });

  test("reports an extent that changed on disk as corrupt", async () => {
    const { host, store } = await writeAndRestart(LARGE);
    expect(host.disk.rotValue(diskKeyOf("extents", blobKey(2)))).toBe(true);
    const object = await host.waitFor(store.open(keyOf("a")));
    const found = await host.waitFor(store.read(object, 0, LARGE.byteLength));
    expect(found === "corrupt").toBe(true);
    expectBytes(await host.waitFor(store.read(object, 0, 1000)), LARGE.subarray(0, 1000));
  });

  test("readStored bypasses the cache for a small object", async () => {
    const small = patternOf(5_000, 1);
    const { host, store } = await writeAndRestart(small);
    const object = await host.waitFor(store.open(keyOf("a")));
    expectBytes(await host.waitFor(store.readStored(object, 0, 5_000)), small);
    expect(host.disk.rotValue(diskKeyOf("extents", blobKey(1)))).toBe(true);
    expectBytes(await host.waitFor(store.read(object, 0, 5_000)), small);
    expect(await host.waitFor(store.readStored(object, 0, 5_000))).toBe("corrupt");
    // An unapplied write exists only in memory, so it is read from there.
    const writing = writeFull(store, object, patternOf(4_000, 2));
    expectBytes(await host.waitFor(store.readStored(object, 0, 5_000)), patternOf(4_000, 2));
    await host.waitFor(writing);
  });

  test("reports a read error as corruption", async () => {
    const { host, store } = await writeAndRestart(LARGE);
    const corrupt = { code: "STORE_CORRUPT" };
    const object = await host.waitFor(store.open(keyOf("a")));
    host.disk.setFaults({ ...NO_DISK_FAULTS, readErrorChance: 1 });
    await expect(host.waitFor(store.open(keyOf("b")))).rejects.toMatchObject(corrupt);
    const records = store.getOmapValues(object, [utf8("x")]);
    await expect(host.waitFor(records)).rejects.toMatchObject(corrupt);
    const range = store.getRange(object, { from: EMPTY_BYTES, limit: 1 });
    await expect(host.waitFor(range)).rejects.toMatchObject(corrupt);
    host.disk.setFaults(NO_DISK_FAULTS);
    expect(await host.waitFor(store.getOmapValues(object, [utf8("x")]))).toEqual([utf8("1")]);
  });

  test("retries a read after a transient bit flip", async () => {
    const { host, store } = await writeAndRestart(LARGE);
    let failures = 0;
    host.disk.setFaults({ ...NO_DISK_FAULTS, bitFlipChance: 0.02 });
    for (let round = 0; round < 200; round++) {
      const object = await host.waitFor(store.open(keyOf("a")));
      const read = await host.waitFor(store.read(object, 0, 10));
      const records = host.waitFor(store.getOmapValues(object, [utf8("x")]));
      if (read === "corrupt" || (await records.catch(() => undefined)) === undefined) failures += 1;
      object.close();
    }
    // About 8 of the 400 reads fail once. Failing twice has a chance of one in thousands.
    expect(failures).toBeLessThanOrEqual(2);
  });
});

test("every call fails after a failed write (invariant R5)", async () => {
  const { host, store } = await writeAndRestart(LARGE);
  const object = await host.waitFor(store.open(keyOf("a")));
  host.disk.setFull(true);
  const full = { code: "STORE_FULL" };
  await expect(host.waitFor(writeFull(store, object, LARGE))).rejects.toMatchObject(full);
  host.disk.setFull(false);
  await expect(store.commit({ sequencer: "other" })).rejects.toMatchObject(full);
  await expect(store.open(keyOf("b"))).rejects.toMatchObject(full);
  await expect(store.read(object, 0, 1)).rejects.toMatchObject(full);
});

test("a failed write rejects throttled transactions, and the store can still close", async () => {
  const { host, store } = await writeAndRestart(LARGE);
  host.disk.setFull(true);
  const bytes = Buffer.alloc(40 << 20);
  const writing = ["a", "b", "c"].map(async (name) => {
    const object = await store.open(keyOf(name));
    await writeFull(store, object, bytes);
  });
  const ended = await host.waitFor(Promise.allSettled(writing));
  expect(ended.map(({ status }) => status)).toEqual(["rejected", "rejected", "rejected"]);
  await host.waitFor(store.close().catch(() => {}));
});

test("a small transaction waits for a large one only in the same sequencer", async () => {
  const host = new SimStoreHost(1, { writeMsMean: 0, syncMsMean: 1 });
  const store = await host.open();
  const object = await host.waitFor(store.open(keyOf("a")));
  const record: Write = { type: "put", key: utf8("row"), value: EMPTY_BYTES };
  const ended: string[] = [];
  const note = (what: string, durable: Promise<void>) => durable.then(() => ended.push(what));
  const payload = patternOf(3 << 20, 1);
  const writes = [{ offset: 0, length: payload.byteLength }];
  const change = changeOf(1, { size: payload.byteLength, writes });
  await host.waitFor(
    Promise.all([
      note("large", store.commit({ sequencer: "1", changes: [{ object, change, payload }] })),
      note("same sequencer", store.commit({ sequencer: "1", records: [record] })),
      note("other sequencer", store.commit({ sequencer: "2", records: [record] })),
    ]),
  );
  expect(ended).toEqual(["other sequencer", "large", "same sequencer"]);
});
class CountingStore extends MemoryStore {
  gets = 0;

  override get(key: Uint8Array): Promise<Uint8Array | undefined> {
    this.gets += 1;
    return super.get(key);
  }
}

test("recently used objects open without a read, up to the cache size", async () => {
  const meta = new CountingStore();
  const store = await createMemoryObjectStore({ meta, cacheBytes: 100_000 });
  const readsOf = async (names: readonly number[]): Promise<number> => {
    const before = meta.gets;
    for (const name of names) (await store.open(keyOf(`${name}`))).close();
    return meta.gets - before;
  };
  const names = Array.from({ length: 1000 }, (_, index) => index);
  expect(await readsOf(names)).toBe(1000);
  expect(await readsOf(names.slice(-50))).toBe(0);
  expect(await readsOf(names.slice(0, 50))).toBe(50);
});

describe("sequencers and the throttle", () => {
  test("a range delete removes both applied and unapplied entries", async () => {
    const store = await createMemoryObjectStore();
    const object = await store.open(keyOf("a"));
    const records = ["a", "b", "c"].map((key) => ({ key: utf8(key), value: utf8(key) }));
    const commit = (change: ReturnType<typeof changeOf>): Promise<void> =>
      store.commit({ sequencer: "1", changes: [{ object, change, payload: EMPTY_BYTES }] });
    await commit(changeOf(1, { size: 0, omapEntries: records.slice(0, 2) }));
    await store.list({ pool: keyOf("a").pool, limit: 1 });
    await commit(changeOf(2, { size: 0, omapEntries: records.slice(2) }));
    const removedRanges = [{ from: utf8("b") }];
    await commit(changeOf(3, { size: 0, removedRanges }));
    const found = await store.getRange(object, { from: EMPTY_BYTES, limit: 10 });
    expect(found.map(({ key }) => Buffer.from(key).toString())).toEqual(["a"]);
    await store.close();
  });

  /** Acquires `bytes` and appends the number to `admitted` once it is admitted. */
  function acquire(throttle: ByteThrottle, bytes: number, admitted: number[]): void {
    const waiting = throttle.acquire(bytes);
    if (waiting === undefined) admitted.push(bytes);
    else void waiting.then(() => admitted.push(bytes));
  }

  test("the throttle admits waiters in FIFO order up to its limit", async () => {
    const throttle = new ByteThrottle(10);
    const admitted: number[] = [];
    for (const bytes of [4, 6, 5, 1, 5]) acquire(throttle, bytes, admitted);
    expect(admitted).toEqual([4, 6]);
    throttle.release(4);
    await Promise.resolve();
    // The one-byte request would fit, but it must wait behind the earlier request.
    expect(admitted).toEqual([4, 6]);
    throttle.release(6);
    await Promise.resolve();
    expect(admitted).toEqual([4, 6, 5, 1]);
  });

  test("the throttle admits an oversized request alone", async () => {
    const throttle = new ByteThrottle(10);
    const admitted: number[] = [];
    for (const bytes of [3, 20, 1]) acquire(throttle, bytes, admitted);
    expect(admitted).toEqual([3]);
    throttle.release(3);
    await Promise.resolve();
    expect(admitted).toEqual([3, 20]);
    throttle.release(20);
    await Promise.resolve();
    expect(admitted).toEqual([3, 20, 1]);
  });
});
