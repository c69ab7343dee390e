import { beforeEach, expect, test, vi } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { openChecksummedStore } from "../../../cluster/kv/checksummed-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { KvStore, Write } from "../../../cluster/kv/store.ts";
import { blobKey, KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import type { KvObjectStore } from "../../../osd/store/kv-object-store.ts";
import { omapKey } from "../../../osd/store/meta-keys.ts";
import type { OpenObject } from "../../../osd/store/object-store.ts";
import {
  encodeOmapValue,
  findReplacedExtents,
  MAX_INLINE_VALUE_BYTES,
  referencedExtent,
} from "../../../osd/store/omap-values.ts";
import { changeOf, keyOf, SEQUENCER } from "../../harness/conformance/object-store-suite.ts";
import { createMemoryObjectStore } from "./memory-object-store.ts";

const LARGE = new Uint8Array(MAX_INLINE_VALUE_BYTES + 1).fill(7);

const openMeta = (inner = new MemoryStore()) =>
  openChecksummedStore(inner, { name: "a store", remedy: "replace it" });

test("a small value is stored inline and a large one in an extent", () => {
  const allocateExtent = () => 5;
  for (const value of [EMPTY_BYTES, utf8("x"), LARGE.subarray(1)]) {
    const { stored, extent } = encodeOmapValue(value, allocateExtent);
    expect([extent, referencedExtent(stored)]).toEqual([undefined, undefined]);
    expect(stored.subarray(1)).toEqual(value);
  }
  const { stored, extent } = encodeOmapValue(LARGE, allocateExtent);
  expect(extent?.bytes).toBe(LARGE);
  expect(referencedExtent(stored)).toMatchObject({ number: 5, checksum: extent?.checksum });
});

test("finds replaced extents both in the database and within the batch", async () => {
  const meta = await openMeta();
  let next = 1;
  const put = (key: string, value: Uint8Array): Write => {
    const { stored } = encodeOmapValue(value, () => next++);
    return { type: "put", key: omapKey(1, utf8(key)), value: stored };
  };
  const deleteEntry = (key: string): Write => ({ type: "delete", key: omapKey(1, utf8(key)) });
  await meta.batch([put("a", LARGE), put("b", LARGE), put("c", LARGE)], { durable: true });
  const writes = [
    put("a", utf8("small")),
    deleteEntry("b"),
    put("d", LARGE),
    put("d", LARGE),
    deleteEntry("e"),
  ];
  expect(await findReplacedExtents(meta, writes)).toEqual([1, 2, 4]);
});

test("an unreadable entry can still be overwritten", async () => {
  const entries = new MemoryStore();
  const meta = await openMeta(entries);
  const [bad, good] = ["bad", "good"].map((key) => omapKey(1, utf8(key))) as [Buffer, Buffer];
  const value = encodeOmapValue(LARGE, () => 5).stored;
  const writes = [bad, good].map((key) => ({ type: "put", key, value }) as const);
  await meta.batch(writes, { durable: true });
  const failed = new ClusterError("STORE_FAILED", "a bad sector");
  vi.spyOn(entries, "getMany").mockRejectedValue(failed);
  vi.spyOn(entries, "get").mockRejectedValueOnce(failed);
  expect(await findReplacedExtents(meta, writes)).toEqual([5]);
});

let extents: MemoryStore;
let store: KvObjectStore;
let object: OpenObject;
beforeEach(() => open());

async function open(cacheBytes?: number): Promise<void> {
  extents = new MemoryStore();
  const blobs = new KvBlobStore(extents);
  store = await createMemoryObjectStore({ blobs, ...(cacheBytes !== undefined && { cacheBytes }) });
  object = await store.open(keyOf("a"));
}

function write(omapEntries: readonly { key: Uint8Array; value: Uint8Array | undefined }[]) {
  const change = changeOf(1, { size: 0, omapEntries });
  return store.commit({
    sequencer: SEQUENCER,
    changes: [{ object, change, payload: EMPTY_BYTES }],
  });
}

async function count(entries: KvStore): Promise<number> {
  let found = 0;
  for await (const _ of entries.iterate({})) found += 1;
  return found;
}

test("a value's extent is freed when its omap entry is replaced or removed, or its object is removed", async () => {
  const [a, b, c] = ["a", "b", "c"].map(utf8) as [Uint8Array, Uint8Array, Uint8Array];
  const large = [a, b, c].map((key) => ({ key, value: LARGE }));
  await write(large);
  expect(await store.getOmapValues(object, [a, c])).toEqual([LARGE, LARGE]);
  await store.sweep();
  expect([await count(extents), await store.getOmapValues(object, [b])]).toEqual([3, [LARGE]]);
  await write([
    { key: a, value: utf8("small") },
    { key: b, value: undefined },
  ]);
  await store.sweep();
  expect(await count(extents)).toBe(1);
  await write(large);
  const change = changeOf(2, { size: 0, exists: false });
  await store.commit({ sequencer: SEQUENCER, changes: [{ object, change, payload: EMPTY_BYTES }] });
  await store.sweep();
  expect(await count(extents)).toBe(0);
});

test("a range read skips the extents of values that it does not return", async () => {
  await write(Array.from({ length: 100 }, (_, index) => ({ key: utf8(`${index}`), value: LARGE })));
  await store.sweep();
  const reads = vi.spyOn(extents, "get");
  const all = { from: EMPTY_BYTES, limit: 100 };
  expect(await store.getRange(object, { ...all, keysOnly: true })).toHaveLength(100);
  expect(reads).not.toHaveBeenCalled();
  const page = await store.getRange(object, { ...all, maxBytes: 10.5 * LARGE.byteLength });
  expect(page.map(({ value }) => value)).toEqual(Array(11).fill(LARGE));
  expect(reads.mock.calls.length).toBeLessThan(20);
});

test("small values at the start of a range do not cause a read of all the large ones", async () => {
  const valueAt = (index: number) => (index < 10 ? utf8("small") : LARGE);
  await write(
    Array.from({ length: 100 }, (_, index) => ({
      key: Uint8Array.of(index),
      value: valueAt(index),
    })),
  );
  await store.sweep();
  const reads = vi.spyOn(extents, "get");
  const query = { from: EMPTY_BYTES, limit: 100, maxBytes: 10.5 * LARGE.byteLength };
  expect(await store.getRange(object, query)).toHaveLength(10 + 11);
  expect(reads).toHaveBeenCalledTimes(11);
});

test("a range read fetches most of its values concurrently", async () => {
  await write(Array.from({ length: 100 }, (_, index) => ({ key: utf8(`${index}`), value: LARGE })));
  await store.sweep();
  const get = extents.get.bind(extents);
  let [inFlight, maxInFlight] = [0, 0];
  vi.spyOn(extents, "get").mockImplementation((key) => {
    inFlight += 1;
    maxInFlight = Math.max(maxInFlight, inFlight);
    return get(key).finally(() => {
      inFlight -= 1;
    });
  });
  expect(await store.getRange(object, { from: EMPTY_BYTES, limit: 100 })).toHaveLength(100);
  expect(maxInFlight).toBeGreaterThan(80);
});

test("recently read values are cached", async () => {
  const keys = Array.from({ length: 1_100 }, (_, index) => utf8(`${index}`));
  const value = new Uint8Array(16 << 10).fill(1);
  await write(keys.map((key) => ({ key, value })));
  await store.list({ pool: poolId(1), limit: 1 });
  const reads = vi.spyOn(extents, "get");
  const [first, last] = [keys.slice(0, 1), keys.slice(-1)];
  for (const key of [...keys, ...keys.slice(-1)]) await store.getOmapValues(object, [key]);
  expect(reads).toHaveBeenCalledTimes(keys.length);
  expect(await store.getOmapValues(object, last)).toEqual([value]);
  expect(reads).toHaveBeenCalledTimes(keys.length);
  // The values total more than the 16 MiB cache, so the first one was evicted.
  expect(await store.getOmapValues(object, first)).toEqual([value]);
  expect(reads).toHaveBeenCalledTimes(keys.length + 1);
  // Range reads bypass the cache.
  await store.getRange(object, { from: last[0] ?? EMPTY_BYTES, limit: 1 });
  expect(reads).toHaveBeenCalledTimes(keys.length + 2);
});

test("a smaller cache holds fewer values", async () => {
  await open(6 * LARGE.byteLength);
  const keys = ["a", "b", "c", "d"].map(utf8);
  await write(keys.map((key) => ({ key, value: LARGE })));
  await store.list({ pool: poolId(1), limit: 1 });
  const reads = vi.spyOn(extents, "get");
  for (const key of [...keys, ...keys.slice(1), ...keys.slice(0, 1)]) {
    await store.getOmapValues(object, [key]);
  }
  expect(reads).toHaveBeenCalledTimes(keys.length + 1);
});

test("a pending value is not cached, because it would pin its network buffer", async () => {
  const message = new Uint8Array(1 << 20).fill(1);
  const key = utf8("a");
  await write([{ key, value: message.subarray(0, LARGE.byteLength) }]);
  const reads = vi.spyOn(extents, "get");
  await store.getOmapValues(object, [key]);
  expect(reads).not.toHaveBeenCalled();
  await store.list({ pool: poolId(1), limit: 1 });
  await store.getOmapValues(object, [key]);
  expect(reads).toHaveBeenCalledTimes(1);
});

test("reading a corrupt value fails with STORE_CORRUPT", async () => {
  await write([{ key: utf8("a"), value: LARGE }]);
  await store.list({ pool: poolId(1), limit: 1 });
  await extents.batch([{ type: "put", key: blobKey(1), value: LARGE.subarray(1) }]);
  const reading = store.getRange(object, { from: EMPTY_BYTES, limit: 1 });
  await expect(reading).rejects.toMatchObject({ code: "STORE_CORRUPT" });
});
