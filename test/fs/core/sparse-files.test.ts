/** Seeks and deallocations. The simulation checks them against concurrent calls and crashes. */
import { beforeEach, expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import type { SeekTarget } from "../../../fs/core/types.ts";
import { dataAddress, OBJECT_SIZE, ROOT_INO } from "../../../fs/store/schema.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { LAYOUT, MemoryStorage, ROOT } from "./fixture.ts";

const FILE = 2;
const STRANGER = { uid: 7, gid: 7, groups: [] };

let storage: MemoryStorage;
let client: FakeClient;
let fs: FileSystem;

const write = (offset: number, text: string) => fs.write(ROOT, FILE, offset, Buffer.from(text));
const punch = (offset: number, length: number, caller = ROOT) =>
  fs.deallocate(caller, FILE, { offset, length });
const seek = async (offset: number, target: SeekTarget) =>
  (await fs.seek(ROOT, FILE, offset, target))?.offset;
const read = async (offset = 0) =>
  String(Buffer.concat((await fs.read(ROOT, FILE, { offset, length: 6 })).parts)).replaceAll(
    "\0",
    ".",
  );

beforeEach(async () => {
  storage = new MemoryStorage();
  client = new FakeClient(storage.cluster);
  fs = await storage.open({ client });
  await fs.create(ROOT, { directory: ROOT_INO, name: "f" }, { type: "file", attributes: {} });
  await write(0, "abcdef");
});

test("a seek finds the edges of extents, and a hole at the end of the file", async () => {
  expect(await fs.seek(ROOT, FILE, 2, "hole")).toEqual({ offset: 6, isEnd: true });
  await write(3 * OBJECT_SIZE - 1, "xy");
  await fs.setAttributes(ROOT, FILE, { size: 9 * OBJECT_SIZE });
  const end = 3 * OBJECT_SIZE + 1;
  const starts = [2, 6, 2 * OBJECT_SIZE, end, 9 * OBJECT_SIZE];
  const seekAll = (target: SeekTarget) => Promise.all(starts.map((start) => seek(start, target)));
  expect(await seekAll("data")).toEqual([
    2,
    2 * OBJECT_SIZE,
    2 * OBJECT_SIZE,
    undefined,
    undefined,
  ]);
  expect(await seekAll("hole")).toEqual([6, 6, end, end, undefined]);
});

test("a seek for a hole crosses more extents than one transaction scans", async () => {
  // Storing the first byte of each object instead of the last saves 300 MiB.
  const operate = client.operate.bind(client);
  client.operate = (address, steps, options) =>
    operate(
      address,
      steps.map((step) => (step.type === "write" ? { ...step, offset: 0 } : step)),
      options,
    );
  await Promise.all(
    Array.from({ length: 300 }, (_, index) => write((index + 1) * OBJECT_SIZE - 1, "x")),
  );
  await write(400 * OBJECT_SIZE, "x");
  expect(await seek(0, "hole")).toBe(300 * OBJECT_SIZE);
});

test.each([
  [0, 2, "..cdef", 6],
  [2, 2, "ab..ef", 6],
  [4, 9, "abcd..", 4],
  [6, 9, "abcdef", 6],
  [3, 0, "abcdef", 6],
])("deallocating at %i for %i bytes leaves %s", async (offset, length, text, usedBytes) => {
  expect((await punch(offset, length)).file?.after).toMatchObject({ size: 6, usedBytes });
  expect(await read()).toBe(text);
  expect(storage.cluster.sizeOf(LAYOUT.dataPool, "test.data.0")).toBe(usedBytes);
});

test.each([
  [0, 2, 4],
  [4, 2, 0],
  [2, 4, 0],
])("an object is deleted once all its pieces are deallocated: %i, %i, %i", async (...offsets) => {
  for (const offset of offsets) await punch(offset, 2);
  expect([fs.usage.usedBytes, await seek(0, "data"), await read()]).toEqual([
    0,
    undefined,
    "......",
  ]);
  storage.clock.advance(500);
  await expect.poll(() => storage.cluster.namesIn(LAYOUT.dataPool), { interval: 1 }).toEqual([]);
});

test("a huge range is deallocated in batches, between which other calls run", async () => {
  await Promise.all(Array.from({ length: 300 }, (_, index) => write((index + 1) * 2 ** 40, "x")));
  const punched = punch(1, Number.MAX_SAFE_INTEGER);
  expect(await read(300 * 2 ** 40)).toBe("x");
  await punched;
  expect([fs.usage.usedBytes, await read(), await read(300 * 2 ** 40)]).toEqual([1, "a.....", "."]);
});

test("a timed-out deallocation cannot zero a later write", async () => {
  const operate = client.operate.bind(client);
  let late: Parameters<typeof operate> | undefined;
  client.operate = (...request) => {
    if (request[1].at(-1)?.type !== "zero") return operate(...request);
    late = request;
    return Promise.reject(new ClusterError("TIMEOUT", "down"));
  };
  await expect(punch(1, 2)).rejects.toMatchObject({ code: "TIMEOUT" });
  await write(0, "ABC");
  await (late && operate(...late));
  expect(await read()).toBe("ABCdef");
});

test("a deallocation does not turn lost data outside its range into a hole", async () => {
  await client.operate(dataAddress(LAYOUT, 0), [{ type: "truncate", size: 1 }]);
  for (const call of [() => punch(2, 2), () => punch(2, 9), read])
    await expect(call()).rejects.toMatchObject({ code: "IO" });
});

test("both need access to the data, which an open file keeps, and a deallocation clears setuid", async () => {
  await fs.setAttributes(ROOT, FILE, { mode: 0o4700 });
  await expect(fs.seek(STRANGER, FILE, 0, "data")).rejects.toMatchObject({ code: "ACCES" });
  await expect(punch(0, 1, STRANGER)).rejects.toMatchObject({ code: "ACCES" });
  expect((await punch(0, 1, { hasOpenAccess: true, ...STRANGER })).file?.after.mode).toBe(0o700);
});
