import { mkdtemp, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { blobKey, KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { type KvObjectStore, openObjectStore } from "../../../osd/store/kv-object-store.ts";
import {
  closeLevelStores,
  openLevelObjectStore,
  openLevelStores,
} from "../../../osd/store/level-object-store.ts";
import { objectKey } from "../../../osd/store/meta-keys.ts";
import { positionOf } from "../../../osd/store/position.ts";
import { ByteThrottle } from "../../../osd/store/sequencer.ts";
import {
  changeOf,
  expectBytes,
  keyOf,
  objectStoreSuite,
  patternOf,
  SEQUENCER,
  writeFull,
} from "../../conformance/object-store-suite.ts";
import { NO_DISK_FAULTS } from "../../sim/engine/disk.ts";
import { createMemoryObjectStore } from "./memory-object-store.ts";
import { diskKeyOf, SimStoreHost } from "./sim-object-store.ts";
import { storedJournalFile } from "./stored-journal-file.ts";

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
  const rows = [{ key: utf8("x"), value: utf8("1") }];
  await host.waitFor(writeFull(before, object, bytes, { rows }));
  host.disk.crash();
  return { machine: host, store: await host.open() };
}

describe("corruption (invariant R4)", () => {
  test("an object with corrupt metadata fails to open, is listed as version zero, and can be replaced", async () => {
    const { machine: host, store } = await writeAndRestart(LARGE);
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
    const { machine: host, store } = await writeAndRestart(LARGE);
    expect(host.disk.rotValue(diskKeyOf("extents", blobKey(2)))).toBe(true);
    const object = await host.waitFor(store.open(keyOf("a")));
    const found = await host.waitFor(store.read(object, 0, LARGE.byteLength));
    expect(found === "corrupt").toBe(true);
    expectBytes(await host.waitFor(store.read(object, 0, 1000)), LARGE.subarray(0, 1000));
  });

  test("readStored bypasses the cache for a small object", async () => {
    const small = patternOf(5_000, 1);
    const { machine: host, store } = await writeAndRestart(small);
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
    const { machine: host, store } = await writeAndRestart(LARGE);
    const corrupt = { code: "STORE_CORRUPT" };
    const object = await host.waitFor(store.open(keyOf("a")));
    host.disk.setFaults({ ...NO_DISK_FAULTS, readErrorChance: 1 });
    await expect(host.waitFor(store.open(keyOf("b")))).rejects.toMatchObject(corrupt);
    const rows = store.getRows(object, [utf8("x")]);
    await expect(host.waitFor(rows)).rejects.toMatchObject(corrupt);
    const range = store.getRange(object, { from: EMPTY_BYTES, limit: 1 });
    await expect(host.waitFor(range)).rejects.toMatchObject(corrupt);
    host.disk.setFaults(NO_DISK_FAULTS);
    expect(await host.waitFor(store.getRows(object, [utf8("x")]))).toEqual([utf8("1")]);
  });

  test("retries a read after a transient bit flip", async () => {
    const { machine: host, store } = await writeAndRestart(LARGE);
    let failures = 0;
    host.disk.setFaults({ ...NO_DISK_FAULTS, bitFlipChance: 0.02 });
    for (let round = 0; round < 200; round++) {
      const object = await host.waitFor(store.open(keyOf("a")));
      const read = await host.waitFor(store.read(object, 0, 10));
      const rows = host.waitFor(store.getRows(object, [utf8("x")]));
      if (read === "corrupt" || (await rows.catch(() => undefined)) === undefined) failures += 1;
      object.close();
    }
    // About 8 of the 400 reads fail once. Failing twice has a chance of one in thousands.
    expect(failures).toBeLessThanOrEqual(2);
  });
});

test("every call fails after a failed write (invariant R5)", async () => {
  const { machine: host, store } = await writeAndRestart(LARGE);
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
  const { machine: host, store } = await writeAndRestart(LARGE);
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

describe("sequencers", () => {
  test("a small transaction waits for a large one only in the same sequencer", async () => {
    const host = new SimStoreHost(1, { writeMsMean: 0, syncMsMean: 1 });
    const store = await host.open();
    const object = await host.waitFor(store.open(keyOf("a")));
    const row: Write = { type: "put", key: utf8("row"), value: EMPTY_BYTES };
    const ended: string[] = [];
    const note = (what: string, durable: Promise<void>) => durable.then(() => ended.push(what));
    const payload = patternOf(3 << 20, 1);
    const writes = [{ offset: 0, length: payload.byteLength }];
    const change = changeOf(1, { size: payload.byteLength, writes });
    await host.waitFor(
      Promise.all([
        note("large", store.commit({ sequencer: "1", changes: [{ object, change, payload }] })),
        note("same sequencer", store.commit({ sequencer: "1", rows: [row] })),
        note("other sequencer", store.commit({ sequencer: "2", rows: [row] })),
      ]),
    );
    expect(ended).toEqual(["other sequencer", "large", "same sequencer"]);
  });
});

describe("object cache", () => {
  class CountingStore extends MemoryStore {
    gets = 0;

    override get(key: Uint8Array): Promise<Uint8Array | undefined> {
      this.gets += 1;
      return super.get(key);
    }
  }

  test("recently used objects open without a read, up to the cache size", async () => {
    const meta = new CountingStore();
    const space = async () => ({ totalBytes: 1, usedBytes: 0 });
    const cacheBytes = 100_000;
    const [blobs, journal] = [
      new KvBlobStore(new MemoryStore()),
      storedJournalFile(new MemoryStore()),
    ];
    const store = await openObjectStore({ meta, blobs, journal, space, cacheBytes });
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
});

describe("sequencers and the throttle", () => {
  const LARGE = new Uint8Array(1 << 20);

  test("a small transaction waits for a large one only in the same sequencer", async () => {
    const store = await createMemoryObjectStore();
    const order: string[] = [];
    const large = await store.open(keyOf("large"));
    const row = { type: "put", key: utf8("row"), value: EMPTY_BYTES } as const;
    await Promise.all([
      writeFull(store, large, LARGE).then(() => order.push("large")),
      store.commit({ sequencer: SEQUENCER, rows: [row] }).then(() => order.push("same sequencer")),
      store.commit({ sequencer: "2", rows: [row] }).then(() => order.push("other sequencer")),
    ]);
    expect(order).toEqual(["other sequencer", "large", "same sequencer"]);
    await store.close();
  });

  test("a range delete removes both applied and unapplied entries", async () => {
    const store = await createMemoryObjectStore();
    const object = await store.open(keyOf("a"));
    const rows = ["a", "b", "c"].map((key) => ({ key: utf8(key), value: utf8(key) }));
    const commit = (change: ReturnType<typeof changeOf>): Promise<void> =>
      store.commit({ sequencer: "1", changes: [{ object, change, payload: EMPTY_BYTES }] });
    await commit(changeOf(1, { size: 0, rows: rows.slice(0, 2) }));
    await store.list({ pool: keyOf("a").pool, limit: 1 });
    await commit(changeOf(2, { size: 0, rows: rows.slice(2) }));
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

objectStoreSuite("object store on LevelDB", async () => {
  const directory = await mkdtemp(join(tmpdir(), "kelp-osd-"));
  const stores: KvObjectStore[] = [];
  return {
    persistent: true,
    async open() {
      const store = await openLevelObjectStore({ directory });
      stores.push(store);
      return store;
    },
    async dispose() {
      for (const store of stores) await store.close();
      await rm(directory, { recursive: true });
    },
  };
});

describe("an on-disk store", () => {
  let directory: string;
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "kelp-osd-"));
  });
  afterEach(() => rm(directory, { recursive: true }));

  test("can be opened by only one process at a time", async () => {
    const store = await openLevelObjectStore({ directory });
    await expect(openLevelObjectStore({ directory })).rejects.toMatchObject({
      code: "STORE_LOCKED",
    });
    await store.close();
    await (await openLevelObjectStore({ directory })).close();
  });

  test("reports the space of its disk", async () => {
    const store = await openLevelObjectStore({ directory });
    const { totalBytes, usedBytes } = await store.space();
    expect(totalBytes).toBeGreaterThan(usedBytes);
    expect(usedBytes).toBeGreaterThan(0);
    await store.close();
  });

  test("fails with STORE_FAILED if its directory disappears", async () => {
    const store = await openLevelObjectStore({ directory });
    const aside = `${directory}-aside`;
    await rename(directory, aside);
    await expect(store.space()).rejects.toMatchObject({ code: "STORE_FAILED" });
    await rename(aside, directory);
    await store.close();
  });

  test("fails to open with a corrupt table index, and releases its lock", async () => {
    const store = await openLevelObjectStore({ directory });
    await writeFull(store, await store.open(keyOf("a")), patternOf(100, 1));
    await store.close();
    // Reopening flushes the log to a table.
    await closeLevelStores(await openLevelStores(directory));
    const tables = (await readdir(join(directory, "meta"))).filter((name) => name.endsWith(".ldb"));
    const path = join(directory, "meta", tables[0] ?? "none");
    const table = await readFile(path);
    const at = table.byteLength - 60;
    table[at] = (table[at] ?? 0) ^ 1;
    await writeFile(path, table);
    await expect(openLevelObjectStore({ directory })).rejects.toMatchObject({
      code: "STORE_CORRUPT",
    });
    table[at] = (table[at] ?? 0) ^ 1;
    await writeFile(path, table);
    await (await openLevelObjectStore({ directory })).close();
  });

  test("stores objects that are larger than its write buffers", async () => {
    const store = await openLevelObjectStore({ directory });
    const object = await store.open(keyOf("a"));
    const bytes = patternOf(9 << 20, 1);
    await writeFull(store, object, bytes);
    expectBytes(await store.read(object, 0, bytes.byteLength), bytes);
    await store.close();
  });
});
