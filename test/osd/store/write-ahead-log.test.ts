import { beforeEach, expect, test, vi } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { openSealedStore, type SealedStore } from "../../../cluster/kv/checksummed-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { ExtentStore } from "../../../osd/blob/extent-store.ts";
import { Numbering } from "../../../osd/store/id-allocator.ts";
import type { JournalFile } from "../../../osd/store/journal-file.ts";
import { extentKey } from "../../../osd/store/meta-keys.ts";
import type { Extent } from "../../../osd/store/object-data.ts";
import { recoverJournal, WriteAhead } from "../../../osd/store/write-ahead-log.ts";
import { storedJournalFile } from "./stored-journal-file.ts";

/** Counts what it writes, and fails if it is told to. */
class Rows extends MemoryStore {
  batches = 0;
  isBroken = false;

  override async batch(writes: readonly Write[]): Promise<void> {
    this.batches += 1;
    if (this.isBroken) throw new ClusterError("STORE_FAILED", "a bad disk");
    await super.batch(writes);
  }
}

let inner: Rows;
let meta: SealedStore;
let extents: Rows;
let blocks: Rows;
let file: JournalFile;
let numbering: Numbering;
let ahead: WriteAhead;
let failures: unknown[];
beforeEach(async () => {
  [inner, extents, blocks] = [new Rows(), new Rows(), new Rows()];
  meta = await openSealedStore(inner, { name: "a store", remedy: "mend it" });
  file = storedJournalFile(blocks);
  failures = [];
  await begin();
});

/** As a process does that finds what is on the disks. */
async function begin(): Promise<void> {
  const journal = await recoverJournal(file, { meta, extents });
  numbering = await Numbering.open(meta, extents);
  const fail = (error: unknown) => failures.push(error);
  const leftovers = { add: () => {} };
  const parts = { journal, meta, numbering, leftovers, fail };
  ahead = new WriteAhead({ ...parts, extents: new ExtentStore(extents) });
}

function put(key: string, value: string | Uint8Array = key): Promise<void> {
  const bytes = typeof value === "string" ? utf8(value) : value;
  const writes = [{ type: "put", key: utf8(key), value: bytes }] as const;
  return ahead.submit({ writes, extents: [], named: undefined, applied: () => {} });
}

async function stored(key: string): Promise<string | undefined> {
  const value = await meta.get(utf8(key));
  return value && Buffer.from(value).toString();
}

test("transactions that come together share an entry, and the stores get them later", async () => {
  const before = inner.batches;
  await Promise.all(["a", "b", "c"].map((key) => put(key)));
  expect([blocks.batches, inner.batches - before]).toEqual([1, 0]);
  expect(await stored("a")).toBeUndefined();
  await ahead.applied();
  expect([await stored("a"), await stored("c")]).toEqual(["a", "c"]);
  expect(inner.batches - before).toBe(1);
});

test("the stores get what has gathered without being asked", async () => {
  for (let index = 0; index < 1_000; index++) await put(`${index}`);
  expect(await stored("500")).toBe("500");
});

test("a start gives the stores what they lack, extents too", async () => {
  const first = numbering.takeExtent();
  const extent: Extent = { number: first, checksum: 0n, bytes: utf8("x"), patching: undefined };
  numbering.begin(first);
  await put("a", "old");
  await ahead.submit({
    writes: [{ type: "put", key: utf8("a"), value: utf8("new") }],
    extents: [extent],
    named: { first, end: first + 1 },
    applied: () => {},
  });
  await begin();
  expect(await stored("a")).toBe("new");
  expect(await extents.get(extentKey(first))).toEqual(utf8("x"));
  expect(numbering.nextExtent).toBe(first + 1);
});

test("what is too large for the journal goes to the stores, behind what came before it", async () => {
  const large = Buffer.alloc(file.size, "x");
  const order: string[] = [];
  await Promise.all([
    put("a", "1").then(() => order.push("1")),
    put("a", large).then(() => order.push("large")),
    put("b", "2").then(() => order.push("2")),
  ]);
  expect(order).toEqual(["1", "large", "2"]);
  expect((await stored("a"))?.length).toBe(file.size);
  await begin();
  expect([(await stored("a"))?.length, await stored("b")]).toEqual([file.size, "2"]);
});

test("a start refuses stores that lack what went past the journal, if that goes on behind it", async () => {
  await put("a");
  await ahead.applied();
  const before = new Rows();
  for await (const [key, value] of inner.iterate({})) {
    await before.batch([{ type: "put", key, value }]);
  }
  await put("large", Buffer.alloc(file.size));
  await put("b");
  // LevelDB takes a damaged end of its log for what a crash left of it.
  inner = before;
  meta = await openSealedStore(inner, { name: "a store", remedy: "mend it" });
  await expect(begin()).rejects.toMatchObject({ code: "STORE_CORRUPT" });
});

test("a start refuses the journal of another store, and a new one in the place of its own", async () => {
  for (const key of ["a", "b", "c"]) await put(key);
  file = { ...storedJournalFile(blocks), id: 2n };
  await expect(begin()).rejects.toThrow("its journal is missing, or that of another store");
  file = { ...storedJournalFile(new Rows()), id: 3n };
  await expect(begin()).rejects.toMatchObject({ code: "STORE_CORRUPT" });
});

test("the journal goes round as often as it has to", async () => {
  const value = Buffer.alloc(30_000, "x");
  for (let index = 0; index < 100; index++) await put(`${index}`, value);
  await begin();
  for (const key of ["0", "50", "99"]) expect((await stored(key))?.length).toBe(30_000);
});

test("after a write that failed nothing is answered, and it is said once", async () => {
  blocks.isBroken = true;
  const both = await Promise.allSettled([put("a"), put("b")]);
  expect(both.map(({ status }) => status)).toEqual(["rejected", "rejected"]);
  blocks.isBroken = false;
  await expect(put("c")).rejects.toThrow("a bad disk");
  expect(failures).toHaveLength(1);
});

test("the journal is closed also if the stores do not get what it has", async () => {
  const closing = vi.spyOn(file, "close");
  await put("a");
  inner.isBroken = true;
  await expect(ahead.close()).rejects.toThrow("a bad disk");
  expect(closing).toHaveBeenCalledOnce();
});

test("stores that fail end it, also when nobody waits for them, and nothing is lost", async () => {
  await put("a");
  inner.isBroken = true;
  await expect(ahead.applied()).rejects.toThrow("a bad disk");
  await expect(put("b")).rejects.toThrow("a bad disk");
  expect(failures).toHaveLength(1);
  inner.isBroken = false;
  meta = await openSealedStore(inner, { name: "a store", remedy: "mend it" });
  await begin();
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
  const firstFlush = ahead.applied();
  for (const key of ["a", "b"]) await put(key);
  await vi.waitUntil(() => flushes.length === 1);
  flushes[0]?.();
  await firstFlush;

  // Fill the journal while the second flush hangs, then crash.
  const stalled = () => new Promise((resolve) => setImmediate(resolve, "stalled"));
  while ((await Promise.race([put("filler"), stalled()])) !== "stalled");
  slowDisk.mockRestore();
  meta = await openSealedStore(inner, { name: "a store", remedy: "replace it" });
  await begin();
  expect([await stored("a"), await stored("b")]).toEqual(["a", "b"]);
});
