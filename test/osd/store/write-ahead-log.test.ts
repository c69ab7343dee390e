import { beforeEach, expect, test, vi } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import {
  type ChecksummedStore,
  openChecksummedStore,
} from "../../../cluster/kv/checksummed-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { blobKey, KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { ExtentStore } from "../../../osd/store/extent-store.ts";
import { IdAllocator } from "../../../osd/store/id-allocator.ts";
import type { JournalFile } from "../../../osd/store/journal-file.ts";
import { createExtent } from "../../../osd/store/object-data.ts";
import { recoverJournal, WriteAheadLog } from "../../../osd/store/write-ahead-log.ts";
import { storedJournalFile } from "./stored-journal-file.ts";

/** Counts batches, and fails them while `isBroken` is set. */
class CountingStore extends MemoryStore {
  batches = 0;
  isBroken = false;

  override async batch(writes: readonly Write[]): Promise<void> {
    this.batches += 1;
    if (this.isBroken) throw new ClusterError("STORE_FAILED", "a bad disk");
    await super.batch(writes);
  }
}

let inner: CountingStore;
let meta: ChecksummedStore;
let extents: CountingStore;
let blocks: CountingStore;
let file: JournalFile;
let allocator: IdAllocator;
let wal: WriteAheadLog;
let failures: unknown[];
beforeEach(async () => {
  [inner, extents, blocks] = [new CountingStore(), new CountingStore(), new CountingStore()];
  meta = await openChecksummedStore(inner, { name: "a store", remedy: "replace it" });
  file = storedJournalFile(blocks);
  failures = [];
  await restart();
});

/** Recovers from the disks, as a new process would. */
async function restart(): Promise<void> {
  const blobs = new KvBlobStore(extents);
  const journal = await recoverJournal(file, { meta, blobs });
  allocator = await IdAllocator.open(meta, blobs);
  const fail = (error: unknown) => failures.push(error);
  const parts = { journal, meta, allocator, deferredDeletes: { add: () => {} }, fail };
  wal = new WriteAheadLog({ ...parts, extents: new ExtentStore(blobs) });
}

function put(key: string, value: string | Uint8Array = key): Promise<void> {
  const bytes = typeof value === "string" ? utf8(value) : value;
  const writes = [{ type: "put", key: utf8(key), value: bytes }] as const;
  return wal.submit({ writes, heads: [], extents: [], allocated: undefined, onApplied: () => {} });
}

/** Like `put`, but also journals a new extent that holds "x". Returns the extent's number. */
async function putWithExtent(key: string, value: string): Promise<number> {
  const first = allocator.allocateExtent();
  allocator.holdLowWaterMark(first);
  await wal.submit({
    writes: [{ type: "put", key: utf8(key), value: utf8(value) }],
    heads: [],
    extents: [createExtent(first, 0n, utf8("x"))],
    allocated: { first, end: first + 1 },
    onApplied: () => {},
  });
  return first;
}

async function stored(key: string): Promise<string | undefined> {
  const value = await meta.get(utf8(key));
  return value && Buffer.from(value).toString();
}

test("concurrent transactions share a journal entry and are applied later", async () => {
  const before = inner.batches;
  await Promise.all(["a", "b", "c"].map((key) => put(key)));
  expect([blocks.batches, inner.batches - before]).toEqual([1, 0]);
  expect(await stored("a")).toBeUndefined();
  await wal.flush();
  expect([await stored("a"), await stored("c")]).toEqual(["a", "c"]);
  expect(inner.batches - before).toBe(1);
});

test("metadata is applied only once its extents are stored (invariant D3)", async () => {
  await putWithExtent("a", "1");
  const diskIsReady = new Latch();
  vi.spyOn(extents, "batch").mockReturnValue(diskIsReady.released);
  const flushed = wal.flush();
  // The stores are in memory, so all work that does not wait for the extents ends in this turn.
  await new Promise(setImmediate);
  expect(await stored("a")).toBeUndefined();
  diskIsReady.release();
  await flushed;
  expect(await stored("a")).toBe("1");
});

test.each([
  ["replaced", ["1", "2", "3"]],
  ["deleted", ["1", "2", undefined]],
  ["created again", ["1", undefined, "3"]],
])(
  "only the newest write of a head that is %s is stored, even after a crash",
  async (_, values) => {
    const writeHead = (key: Uint8Array, value: string | undefined): Promise<void> => {
      const head: Write =
        value === undefined ? { type: "delete", key } : { type: "put", key, value: utf8(value) };
      const rest = { writes: [], extents: [], allocated: undefined, onApplied: () => {} };
      return wal.submit({ heads: [head], ...rest });
    };
    /** Writes the values in two journal entries. */
    const writeAll = async (key: Uint8Array): Promise<void> => {
      await writeHead(key, values[0]);
      await Promise.all(values.slice(1).map((value) => writeHead(key, value)));
    };
    const batch = vi.spyOn(meta, "batch");
    const applied = utf8("applied");
    await writeAll(applied);
    await wal.flush();
    const written = batch.mock.calls.flatMap(([writes]) => writes);
    expect(written.filter(({ key }) => key === applied)).toHaveLength(1);
    await writeAll(utf8("crashed"));
    await restart();
    expect([await stored("applied"), await stored("crashed")]).toEqual([values[2], values[2]]);
  },
);

test("the journal is applied automatically once enough has accumulated", async () => {
  for (let index = 0; index < 1_000; index++) await put(`${index}`);
  expect(await stored("500")).toBe("500");
});

test.each([
  ["put", "l", true],
  ["delete", "o", true],
  ["delete", "r", true],
  ["put", "r", false],
  ["delete", "c", false],
] as const)(
  "an unapplied %s of a key of kind %s holds back space: %s",
  async (type, kind, holds) => {
    const writes = [{ type, key: utf8(kind), value: utf8("") }];
    await wal.submit({ writes, heads: [], extents: [], allocated: undefined, onApplied: () => {} });
    expect(wal.mayHaveUnappliedDeletes).toBe(holds);
    await wal.flush();
    expect(wal.mayHaveUnappliedDeletes).toBe(false);
  },
);

test("startup replays unapplied records and extents", async () => {
  await put("a", "old");
  const first = await putWithExtent("a", "new");
  await restart();
  expect(await stored("a")).toBe("new");
  expect(await extents.get(blobKey(first))).toEqual(utf8("x"));
  expect(allocator.nextExtent).toBe(first + 1);
});

test("replay leaves a record unapplied until its extents are durable", async () => {
  await putWithExtent("a", "a");
  extents.isBroken = true;
  await expect(restart()).rejects.toMatchObject({ code: "STORE_FAILED" });
  expect(await stored("a")).toBeUndefined();
});

test("an oversized transaction bypasses the journal without being reordered", async () => {
  const large = Buffer.alloc(file.size, "x");
  const order: string[] = [];
  await Promise.all([
    put("a", "1").then(() => order.push("1")),
    put("a", large).then(() => order.push("large")),
    put("b", "2").then(() => order.push("2")),
  ]);
  expect(order).toEqual(["1", "large", "2"]);
  expect((await stored("a"))?.length).toBe(file.size);
  await restart();
  expect([(await stored("a"))?.length, await stored("b")]).toEqual([file.size, "2"]);
});

test("startup fails if a bypassing batch is lost but later journal entries survive", async () => {
  await put("a");
  await wal.flush();
  const before = new CountingStore();
  for await (const [key, value] of inner.iterate({})) {
    await before.batch([{ type: "put", key, value }]);
  }
  await put("large", Buffer.alloc(file.size));
  await put("b");
  // LevelDB mistakes corruption at the end of its log for a torn write and drops the batch.
  inner = before;
  meta = await openChecksummedStore(inner, { name: "a store", remedy: "replace it" });
  await expect(restart()).rejects.toMatchObject({ code: "STORE_CORRUPT" });
});

test("startup rejects the journal of another store and a recreated journal", async () => {
  for (const key of ["a", "b", "c"]) await put(key);
  file = { ...storedJournalFile(blocks), id: 2n };
  await expect(restart()).rejects.toThrow("the journal is missing or belongs to another store");
  file = { ...storedJournalFile(new CountingStore()), id: 3n };
  await expect(restart()).rejects.toMatchObject({ code: "STORE_CORRUPT" });
});

test("the journal wraps around repeatedly", async () => {
  const value = Buffer.alloc(30_000, "x");
  for (let index = 0; index < 100; index++) await put(`${index}`, value);
  await restart();
  for (const key of ["0", "50", "99"]) expect((await stored(key))?.length).toBe(30_000);
});

test("a failed journal write rejects all transactions and is reported once", async () => {
  blocks.isBroken = true;
  const both = await Promise.allSettled([put("a"), put("b")]);
  expect(both.map(({ status }) => status)).toEqual(["rejected", "rejected"]);
  blocks.isBroken = false;
  await expect(put("c")).rejects.toThrow("a bad disk");
  expect(failures).toHaveLength(1);
});

test("close closes the journal even if applying it fails", async () => {
  const closing = vi.spyOn(file, "close");
  await put("a");
  inner.isBroken = true;
  await expect(wal.close()).rejects.toThrow("a bad disk");
  expect(closing).toHaveBeenCalledOnce();
});

test("a failed apply stops the log without losing committed transactions", async () => {
  await put("a");
  inner.isBroken = true;
  await expect(wal.flush()).rejects.toThrow("a bad disk");
  await expect(put("b")).rejects.toThrow("a bad disk");
  expect(failures).toHaveLength(1);
  inner.isBroken = false;
  meta = await openChecksummedStore(inner, { name: "a store", remedy: "replace it" });
  await restart();
  expect(await stored("a")).toBe("a");
});

test("records appended during a flush stay in the journal until the next flush ends", async () => {
  const flushes: (() => void)[] = [];
  const batch = inner.batch.bind(inner);
  const slowDisk = vi.spyOn(inner, "batch").mockImplementation(async (writes) => {
    await new Promise<void>((resolve) => flushes.push(resolve));
    await batch(writes);
  });
  await put("flushed");
  const firstFlush = wal.flush();
  for (const key of ["a", "b"]) await put(key);
  await vi.waitUntil(() => flushes.length === 1);
  flushes[0]?.();
  await firstFlush;

  // Fill the journal while the second flush hangs, then crash.
  const stalled = () => new Promise((resolve) => setImmediate(resolve, "stalled"));
  while ((await Promise.race([put("filler"), stalled()])) !== "stalled");
  slowDisk.mockRestore();
  meta = await openChecksummedStore(inner, { name: "a store", remedy: "replace it" });
  await restart();
  expect([await stored("a"), await stored("b")]).toEqual(["a", "b"]);
});
