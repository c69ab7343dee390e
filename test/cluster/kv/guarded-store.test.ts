import { beforeEach, expect, test, vi } from "vitest";
import { decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import {
  type ChecksummedStore,
  openChecksummedStore,
} from "../../../cluster/kv/checksummed-store.ts";
import { openGuardedStore, trustRecords } from "../../../cluster/kv/guarded-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import { appendChecksum } from "../../../cluster/kv/record-checksum.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { kvStoreSuite } from "../../harness/conformance/kv-store-suite.ts";

const OPTIONS = { name: "a store", remedy: "replace it" };
const DURABLE = { durable: true };
const CORRUPT = { code: "STORE_CORRUPT" };

const put = (key: string, value: string): Write => ({
  type: "put",
  key: utf8(key),
  value: utf8(value),
});
const remove = (key: string): Write => ({ type: "delete", key: utf8(key) });
/** A record as it is stored, with a valid checksum for `key`. */
const stored = (key: string, value: string): Write => ({
  type: "put",
  key: utf8(key),
  value: appendChecksum(utf8(key), utf8(value)),
});

let records: MemoryStore;
let guards: MemoryStore;
let store: ChecksummedStore;

const open = () => openGuardedStore(records, guards, OPTIONS);

async function scan(source = store): Promise<string> {
  const found: string[] = [];
  for await (const [key, value] of source.iterateLenient({}))
    found.push(`${decodeUtf8(key)}=${value ? decodeUtf8(value) : "?"}`);
  return found.join(" ");
}

beforeEach(async () => {
  [records, guards] = [new MemoryStore(), new MemoryStore()];
  store = await open();
  await store.batch([put("a", "1"), put("c", "2"), put("e", "3")], DURABLE);
});

kvStoreSuite("GuardedStore", () => ({
  persistent: false,
  open: () => openGuardedStore(new MemoryStore(), new MemoryStore(), OPTIONS),
}));

test.each([
  ["a hidden record", "c", () => records.batch([remove("c")]), "a=1 c=? e=3"],
  ["a hidden last record", "e", () => records.batch([remove("e")]), "a=1 c=2 e=?"],
  ["a stale record", "c", () => records.batch([stored("c", "0")]), "a=1 c=? e=3"],
  ["a resurfaced record", "d", () => records.batch([stored("d", "0")]), "a=1 c=2 d=? e=3"],
  ["a hidden guard", "c", () => guards.batch([remove("c")]), "a=1 c=? e=3"],
  [
    "a changed key",
    "c",
    () => records.batch([remove("c"), { ...stored("c", "2"), key: utf8("b") }]),
    "a=1 c=? e=3",
  ],
])("%s fails every kind of read until it is rewritten", async (_, name, damage, expected) => {
  await damage();
  store = await open();
  const key = utf8(name);
  await expect(store.get(key)).rejects.toMatchObject(CORRUPT);
  await expect(store.getMany([utf8("a"), key])).rejects.toMatchObject(CORRUPT);
  await expect(store.getRange({ limit: 3 })).rejects.toMatchObject(CORRUPT);
  expect(await scan()).toBe(expected);
  expect(await store.getRange({ limit: 1 })).toHaveLength(1);
  await store.batch([put("c", "2"), remove("d"), put("e", "3")], DURABLE);
  expect(await scan()).toBe("a=1 c=2 e=3");
});

test("trusting the records heals damaged guards, but does not hide a lost record", async () => {
  await guards.batch([remove("a"), put("b", "garbage"), stored("c", "outdated")]);
  await records.batch([remove("e"), put("f", "garbage")]);
  await trustRecords(records, guards);
  expect(await scan(await open())).toBe("a=1 c=2 e=?");
  expect(await store.getRange({ limit: 2 })).toHaveLength(2);
});

/** Starts a batch that reaches the records, but never the guards. */
function writeRecordsOnly(writes: readonly Write[]): Promise<void> {
  return new Promise((resolve) => {
    vi.spyOn(guards, "batch").mockImplementationOnce(() => new Promise(() => resolve()));
    void store.batch(writes, DURABLE);
  });
}

test("reads between the two databases see the batch, and still detect damage", async () => {
  await writeRecordsOnly([remove("a"), remove("c"), put("f", "4")]);
  expect(await scan()).toBe("e=3 f=4");
  expect(await store.getRange({ limit: 1 })).toEqual([[utf8("e"), utf8("3")]]);
  expect(await store.get(utf8("a"))).toBeUndefined();
  await records.batch([stored("f", "0"), remove("e")]);
  expect(await scan()).toBe("e=? f=?");
});

test("a crash between the two databases is not damage", async () => {
  await writeRecordsOnly([remove("a"), put("c", "4"), put("f", "5")]);
  expect(await scan(await open())).toBe("c=4 e=3 f=5");
});

test("does not open without its guards or its records", async () => {
  const empty = () => new MemoryStore();
  await expect(openGuardedStore(records, empty(), OPTIONS)).rejects.toMatchObject(CORRUPT);
  await expect(openGuardedStore(empty(), guards, OPTIONS)).rejects.toMatchObject(CORRUPT);
});

test.each([0, 1, 2])("an older store gets guards despite a crash at write %i", async (count) => {
  [records, guards] = [new MemoryStore(), new MemoryStore()];
  await (await openChecksummedStore(records, OPTIONS)).batch([put("a", "1")], DURABLE);
  const write = guards.batch.bind(guards);
  let remaining = count;
  vi.spyOn(guards, "batch").mockImplementation((writes) =>
    remaining-- === 0 ? Promise.reject(new Error("crash")) : write(writes),
  );
  await expect(open()).rejects.toThrow("crash");
  expect(await scan(await open())).toBe("a=1");
  // An older build would write records without guards.
  await expect(openChecksummedStore(records, OPTIONS)).rejects.toMatchObject(CORRUPT);
});
