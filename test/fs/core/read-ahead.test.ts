/** Read-ahead changes when objects are read, but never what a read returns (invariant F14). */
import { setImmediate } from "node:timers/promises";
import { beforeEach, expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { allocatePayload, recyclePayload } from "../../../cluster/wire/payload-pool.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { ReadAhead, ReadAheadBudget } from "../../../fs/core/read-ahead.ts";
import { dataAddress, OBJECT_SIZE, ROOT_INO } from "../../../fs/store/schema.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { LAYOUT, MemoryStorage, ROOT } from "./fixture.ts";

/** Extent N of the file is object N, and holds "old". */
const FILE = 2;
const EXTENT_COUNT = 24;
const BUDGET_BYTES = 10 * "old".length;

let storage: MemoryStorage;
let client: FakeClient;
let budget: ReadAheadBudget;
let fs: FileSystem;
let fetched: number[];
/** Runs before each operation on object 3. */
let intercept: (isRead: boolean) => unknown;

const write = (index: number, text: string) =>
  fs.write(ROOT, FILE, index * OBJECT_SIZE, Buffer.from(text));

/** Reads these extents in turn, and returns the start of the last. */
async function read(...indexes: number[]): Promise<string> {
  let text = "";
  for (const index of indexes) {
    const { parts } = await fs.read(ROOT, FILE, {
      offset: index * OBJECT_SIZE,
      length: OBJECT_SIZE,
    });
    text = Buffer.concat(parts, 4).toString().replaceAll("\0", ".");
    await setImmediate();
  }
  return text;
}

const operate: FakeClient["operate"] = async (address, steps, options) => {
  const isRead = steps[0]?.type === "read";
  if (isRead) fetched.push(Number(address.object.split(".")[2]));
  if (address.object === "test.data.3") await intercept(isRead);
  return await client.operate(address, steps, options);
};

beforeEach(async () => {
  storage = new MemoryStorage();
  client = new FakeClient(storage.cluster);
  budget = new ReadAheadBudget(BUDGET_BYTES);
  fetched = [];
  intercept = () => {};
  fs = await storage.open({ client: { operate }, readAhead: budget });
  const attributes = { size: EXTENT_COUNT * OBJECT_SIZE };
  await fs.create(ROOT, { directory: ROOT_INO, name: "f" }, { type: "file", attributes });
  await Promise.all(Array.from({ length: EXTENT_COUNT }, (_, index) => write(index, "old")));
});

test.each([
  ["ordered", () => read(0, 1, 2, 3, 4, 5, 6, 7)],
  ["reordered", () => read(1, 0, 3, 2, 6, 4, 7, 5)],
  ["concurrent", () => Promise.all([2, 0, 1, 3, 5, 4, 7, 6].map((index) => read(index)))],
])("%s sequential reads prefetch one window, and no object twice", async (_, run) => {
  await run();
  expect(fetched.toSorted((a, b) => a - b)).toEqual([...Array(12).keys()]);
});

test.each([
  ["random", [9, 2, 17, 5, 12, 3, 19, 0, 14]],
  ["strided", [0, 2, 4, 6, 8, 10, 12]],
  ["repeated", [4, 4, 4, 4, 4]],
])("%s reads prefetch nothing", async (_, indexes) => {
  await read(...indexes);
  expect(fetched).toEqual(indexes);
});

test("two readers of one file each get a window", () => {
  const readAhead = new ReadAhead(budget, storage.clock, LAYOUT.id);
  const windows = [0, 100, 1, 101, 2, 102].map(
    (index) =>
      readAhead.track(FILE, { offset: index * OBJECT_SIZE, length: OBJECT_SIZE }).windowBytes,
  );
  expect(windows.map((bytes) => bytes / OBJECT_SIZE)).toEqual([0, 0, 0, 0, 3, 3]);
});

test.each<[string, string, () => Promise<unknown>]>([
  ["an overwrite", "new.", () => write(3, "new")],
  ["an extension", "more", () => write(3, "more")],
  [
    "a deallocation",
    ".ld.",
    () => fs.deallocate(ROOT, FILE, { offset: 3 * OBJECT_SIZE, length: 1 }),
  ],
  [
    "a truncation",
    "o...",
    async () => {
      for (const size of [1, 9])
        await fs.setAttributes(ROOT, FILE, { size: 3 * OBJECT_SIZE + size });
    },
  ],
  [
    "a timed-out write",
    "new.",
    () => {
      client.dropResponseTo((steps) => steps.at(-1)?.type === "write");
      return expect(write(3, "new")).rejects.toMatchObject({ code: "TIMEOUT" });
    },
  ],
])("prefetched data does not hide %s", async (_, expected, change) => {
  await read(0, 1, 2);
  expect(fetched).toContain(3);
  await change();
  expect(await read(3)).toBe(expected);
});

test("data that was prefetched during a write is dropped", async () => {
  const gate = new Latch();
  intercept = (isRead) => isRead || gate.released;
  const written = write(3, "new");
  await read(0, 1, 2);
  gate.release();
  await written;
  expect(await read(3)).toBe("new.");
});

test("a failed prefetch is invisible", async () => {
  await client.operate(dataAddress(LAYOUT, 4), [{ type: "remove" }]);
  intercept = () => Promise.reject(new ClusterError("TIMEOUT", "down"));
  await read(0, 1, 2);
  intercept = () => {};
  expect(await read(3)).toBe("old.");
  expect(storage.damage).toEqual([]);
  await expect(read(4)).rejects.toMatchObject({ code: "IO" });
});

test("a stuck prefetch delays no other call, and keeps its memory until it ends", async () => {
  const gate = new Latch();
  intercept = () => gate.released;
  await read(0, 1, 2, 4);
  await fs.setAttributes(ROOT, FILE, { size: 0 });
  await fs.close();
  await setImmediate();
  expect(budget.freeBytes).toBe(BUDGET_BYTES - 3);
  gate.release();
  await setImmediate();
  expect(budget.freeBytes).toBe(BUDGET_BYTES);
});

test("prefetching stops at the budget, and unread data expires", async () => {
  budget.freeBytes = 7;
  await read(0, 1, 2);
  expect(fetched).toEqual([0, 1, 2, 3, 4]);
  storage.clock.advance(5_000);
  await setImmediate();
  expect(budget.freeBytes).toBe(7);
});

test.each([
  [[OBJECT_SIZE], true],
  [[10, OBJECT_SIZE], false],
])("a buffer is recycled only if it has one reader: %j", async (lengths, isRecycled) => {
  const readAhead = new ReadAhead(new ReadAheadBudget(), storage.clock, LAYOUT.id);
  const payload = allocatePayload(OBJECT_SIZE);
  readAhead.prefetch(0, { offset: 0, length: OBJECT_SIZE }, async () => payload);
  for (const length of lengths)
    recyclePayload((await readAhead.take(0, { offset: 0, length })) as Uint8Array);
  expect(allocatePayload(OBJECT_SIZE).buffer === payload.buffer).toBe(isRecycled);
});
