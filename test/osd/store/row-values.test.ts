import { beforeEach, expect, test, vi } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { openSealedStore } from "../../../cluster/kv/checksummed-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { KvStore, Write } from "../../../cluster/kv/store.ts";
import { type KvObjectStore, openObjectStore } from "../../../osd/store/kv-object-store.ts";
import { extentKey, omapKey } from "../../../osd/store/meta-keys.ts";
import type { OpenObject } from "../../../osd/store/object-store.ts";
import {
  extentOf,
  extentsReplaced,
  INLINE_VALUE_MAX,
  storedValue,
} from "../../../osd/store/row-values.ts";
import { changeOf, keyOf, LANE } from "../../conformance/object-store-suite.ts";
import { storedJournalFile } from "./stored-journal-file.ts";

const LARGE = new Uint8Array(INLINE_VALUE_MAX + 1).fill(7);

test("a value stands in its row if it is small, and in an extent that the row names if not", () => {
  const take = () => 5;
  for (const value of [EMPTY_BYTES, utf8("x"), LARGE.subarray(1)]) {
    const { stored, extent } = storedValue(value, take);
    expect([extent, extentOf(stored), stored.subarray(1)]).toEqual([undefined, undefined, value]);
  }
  const { stored, extent } = storedValue(LARGE, take);
  expect(extent?.bytes).toBe(LARGE);
  expect(extentOf(stored)).toMatchObject({ number: 5, checksum: extent?.checksum });
});

test("what writes replace is found in the store and among them", async () => {
  const meta = await openSealedStore(new MemoryStore(), { name: "a store", remedy: "mend it" });
  let next = 1;
  const put = (key: string, value: Uint8Array): Write => {
    const { stored } = storedValue(value, () => next++);
    return { type: "put", key: omapKey(1, utf8(key)), value: stored };
  };
  const gone = (key: string): Write => ({ type: "delete", key: omapKey(1, utf8(key)) });
  await meta.batch([put("a", LARGE), put("b", LARGE), put("c", LARGE)], { durable: true });
  const writes = [put("a", utf8("small")), gone("b"), put("d", LARGE), put("d", LARGE), gone("e")];
  expect(await extentsReplaced(meta, writes)).toEqual([1, 2, 4]);
});

test("a row that cannot be read keeps nobody from writing it", async () => {
  const rows = new MemoryStore();
  const meta = await openSealedStore(rows, { name: "a store", remedy: "mend it" });
  const [bad, good] = ["bad", "good"].map((key) => omapKey(1, utf8(key))) as [Buffer, Buffer];
  const value = storedValue(LARGE, () => 5).stored;
  const writes = [bad, good].map((key) => ({ type: "put", key, value }) as const);
  await meta.batch(writes, { durable: true });
  const failed = new ClusterError("STORE_FAILED", "a bad sector");
  vi.spyOn(rows, "getMany").mockRejectedValue(failed);
  vi.spyOn(rows, "get").mockRejectedValueOnce(failed);
  expect(await extentsReplaced(meta, writes)).toEqual([5]);
});

let extents: MemoryStore;
let store: KvObjectStore;
let object: OpenObject;
beforeEach(() => open());

async function open(cacheBytes?: number): Promise<void> {
  extents = new MemoryStore();
  store = await openObjectStore({
    meta: new MemoryStore(),
    extents,
    journal: storedJournalFile(new MemoryStore()),
    space: async () => ({ totalBytes: 1, usedBytes: 0 }),
    ...(cacheBytes !== undefined && { cacheBytes }),
  });
  object = await store.open(keyOf("a"));
}

function write(rows: readonly { key: Uint8Array; value: Uint8Array | undefined }[]) {
  const change = changeOf(1, { size: 0, rows });
  return store.commit({ lane: LANE, changes: [{ object, change, payload: EMPTY_BYTES }] });
}

async function count(rows: KvStore): Promise<number> {
  let found = 0;
  for await (const _ of rows.iterate({})) found += 1;
  return found;
}

test("extents of rows go when the rows are replaced or removed, or their object is", async () => {
  const [a, b, c] = ["a", "b", "c"].map(utf8) as [Uint8Array, Uint8Array, Uint8Array];
  const large = [a, b, c].map((key) => ({ key, value: LARGE }));
  await write(large);
  expect(await store.getRows(object, [a, c])).toEqual([LARGE, LARGE]);
  await store.sweep();
  expect([await count(extents), await store.getRows(object, [b])]).toEqual([3, [LARGE]]);
  await write([
    { key: a, value: utf8("small") },
    { key: b, value: undefined },
  ]);
  await store.sweep();
  expect(await count(extents)).toBe(1);
  await write(large);
  const change = changeOf(2, { size: 0, exists: false });
  await store.commit({ lane: LANE, changes: [{ object, change, payload: EMPTY_BYTES }] });
  await store.sweep();
  expect(await count(extents)).toBe(0);
});

test("the values that were read last are not read again", async () => {
  const keys = Array.from({ length: 1_100 }, (_, index) => utf8(`${index}`));
  const value = new Uint8Array(16 << 10).fill(1);
  await write(keys.map((key) => ({ key, value })));
  await store.list({ pool: poolId(1), limit: 1 });
  const reads = vi.spyOn(extents, "get");
  const [first, last] = [keys.slice(0, 1), keys.slice(-1)];
  for (const key of [...keys, ...keys.slice(-1)]) await store.getRows(object, [key]);
  expect(reads).toHaveBeenCalledTimes(keys.length);
  expect(await store.getRows(object, last)).toEqual([value]);
  expect(reads).toHaveBeenCalledTimes(keys.length);
  // 16 MiB are kept, and these have more.
  expect(await store.getRows(object, first)).toEqual([value]);
  expect(reads).toHaveBeenCalledTimes(keys.length + 1);
  // Whoever reads a range wants to know what the disk has.
  await store.getRange(object, { from: last[0] ?? EMPTY_BYTES, limit: 1 });
  expect(reads).toHaveBeenCalledTimes(keys.length + 2);
});

test("a store that may take less memory keeps fewer values", async () => {
  await open(6 * LARGE.byteLength);
  const keys = ["a", "b", "c", "d"].map(utf8);
  await write(keys.map((key) => ({ key, value: LARGE })));
  await store.list({ pool: poolId(1), limit: 1 });
  const reads = vi.spyOn(extents, "get");
  for (const key of [...keys, ...keys.slice(1), ...keys.slice(0, 1)]) {
    await store.getRows(object, [key]);
  }
  expect(reads).toHaveBeenCalledTimes(keys.length + 1);
});

test("a value that is part of a message is not kept, or the message would be", async () => {
  const message = new Uint8Array(1 << 20).fill(1);
  const key = utf8("a");
  await write([{ key, value: message.subarray(0, LARGE.byteLength) }]);
  const reads = vi.spyOn(extents, "get");
  await store.getRows(object, [key]);
  expect(reads).not.toHaveBeenCalled();
  await store.list({ pool: poolId(1), limit: 1 });
  await store.getRows(object, [key]);
  expect(reads).toHaveBeenCalledTimes(1);
});

test("a damaged value is an error, and no value", async () => {
  await write([{ key: utf8("a"), value: LARGE }]);
  await store.list({ pool: poolId(1), limit: 1 });
  await extents.batch([{ type: "put", key: extentKey(1), value: LARGE.subarray(1) }]);
  const reading = store.getRange(object, { from: EMPTY_BYTES, limit: 1 });
  await expect(reading).rejects.toMatchObject({ code: "STORE_CORRUPT" });
});
