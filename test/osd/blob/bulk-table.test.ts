import { mkdir, open, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { Level } from "level";
import { afterEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { nodeVfs } from "../../../cluster/kv/vfs.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { crc32c } from "../../../cluster/wire/crc.ts";
import type { NumberedBlob } from "../../../osd/blob/blob-store.ts";
import { BLOCK_OVERHEAD, BULK_TABLE, BulkTable } from "../../../osd/blob/bulk-table.ts";
import { BulkWriter } from "../../../osd/blob/bulk-writer.ts";
import { FileReader } from "../../../osd/blob/file-reader.ts";
import { createPartitionName } from "../../../osd/blob/partition-files.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { readWithLevel } from "./stock-level.ts";

const PAGE = 4096;
const DURABLE = { durable: true };
/** Three appends, of three pages each. */
const APPENDS = [
  [5, 1],
  [4, 2],
  [6, 3],
].map((numbers) => numbers.map((number) => blobOf(number)));

afterEach(() => void vi.restoreAllMocks());

function blobOf(number: number, length = 5000) {
  return { number, bytes: Buffer.alloc(length, `${number},`) };
}

async function createTable(appends: readonly NumberedBlob[][] = APPENDS) {
  const directory = join(temporaryDirectory(), createPartitionName(1, nodeVfs));
  const reader = new FileReader(nodeVfs, realClock);
  const writer = await BulkWriter.create(directory, reader, nodeVfs);
  onTestFinished(() => reader.close().then(() => writer.close()));
  for (const blobs of appends) await writer.write(blobs, DURABLE);
  const path = join(directory, BULK_TABLE);
  const edit = async (change: (table: Buffer) => Buffer) =>
    writeFile(path, change(await readFile(path)));
  return { directory, path, writer, edit };
}

/** Also checks that LevelDB and the returned entries agree on the bytes of each blob. */
async function recover(directory: string, wasSealed: boolean) {
  const table = new BulkTable(directory, nodeVfs);
  const beforeRepair = vi.fn(async () => {});
  const { entries } = await table.recover(wasSealed, beforeRepair);
  const [stored, bytes] = [await readWithLevel(directory), await readFile(table.path)];
  for (const { number, offset, length } of entries) {
    for (const found of [stored.get(number), bytes.subarray(offset, offset + length)])
      expect(found?.equals(blobOf(number).bytes)).toBe(true);
  }
  expect([stored.size, await table.isIntact(stored.size)]).toEqual([entries.length, true]);
  return { numbers: [...stored.keys()], repairs: beforeRepair.mock.calls.length };
}

function flipBit(table: Buffer, at: number): Buffer {
  table.writeUInt8(table.readUInt8(at) ^ 4, at);
  return table;
}

async function spyOnWrites() {
  const handle = await open(".");
  await handle.close();
  return vi.spyOn(Object.getPrototypeOf(handle), "write");
}

test("LevelDB reads unordered blobs of all sizes, and leaves the table unchanged", async () => {
  const sizes = [0, 1, 127, 128, PAGE - BLOCK_OVERHEAD, 1 << 14, 1 << 21, 4 << 20, 4 << 20];
  const blobs = sizes.map((size, at) => blobOf(2 ** 40 - at, size));
  const { directory, path, writer } = await createTable([blobs, blobs.slice(0, 3)]);
  await writer.finish();
  const table = await readFile(path);
  const stored = await readWithLevel(directory);
  expect(stored.size).toBe(blobs.length);
  for (const { number, bytes } of blobs) expect(stored.get(number)?.equals(bytes)).toBe(true);
  expect(table.equals(await readFile(path))).toBe(true);
});

test("concurrent writes share an append, and a failed append fails all later ones", async () => {
  const { writer } = await createTable([]);
  const write = await spyOnWrites();
  await Promise.all(APPENDS.map((blobs) => writer.write(blobs, DURABLE)));
  expect(write).toHaveBeenCalledOnce();
  const full = Object.assign(new Error("ENOSPC: no space left on device"), { code: "ENOSPC" });
  write.mockResolvedValueOnce({ bytesWritten: PAGE }).mockRejectedValueOnce(full);
  for (const number of [7, 8])
    await expect(writer.write([blobOf(number)], DURABLE)).rejects.toMatchObject({
      code: "STORE_FULL",
    });
  await expect(writer.finish()).rejects.toMatchObject({ code: "STORE_FULL" });
});

describe("an unsealed table", () => {
  test.each<[string, (table: Buffer) => Buffer, number[], number]>([
    ["no blob", (table) => table.subarray(0, 0), [], 0],
    ["a short last append", (table) => table.subarray(0, 8 * PAGE + 9), [1, 2, 4, 5, 6], 0],
    ["a hole in the last append", (table) => table.fill(0, 6 * PAGE, 7 * PAGE), [1, 2, 3, 4, 5], 0],
    ["a lost first page", (table) => table.fill(0, 0, PAGE), [1, 2, 3, 4, 6], 1],
    ["a lost append", (table) => table.fill(0, 3 * PAGE, 6 * PAGE), [1, 3, 5, 6], 1],
    ["a flipped bit", (table) => flipBit(table, 2 * PAGE), [1, 2, 3, 4, 5, 6], 1],
  ])("with %s keeps its other blobs", async (_name, change, numbers, repairs) => {
    const { directory, edit } = await createTable();
    await edit(change);
    expect(await recover(directory, false)).toEqual({ numbers, repairs });
    expect((await recover(directory, false)).numbers).toEqual(numbers);
  });

  test.each([false, true])(
    "does not mistake a torn blob for blocks or a footer (%s)",
    async (seemsSealed) => {
      const forged = await createTable([[blobOf(1, 10), blobOf(9, 10)]]);
      await forged.writer.finish();
      const { directory, edit } = await createTable([[blobOf(1, 5000)]]);
      const entry = { number: 9, table: 1, offset: 2 * PAGE + 22, length: 10 };
      const blocks = (await readFile(forged.path)).subarray(0, PAGE);
      await new BulkTable(forged.directory, nodeVfs).seal([entry], 3 * PAGE);
      const end = (await readFile(forged.path)).subarray(3 * PAGE);
      await edit((table) => Buffer.concat([table, blocks, end]));
      expect(await recover(directory, seemsSealed)).toEqual({
        numbers: [1],
        repairs: Number(seemsSealed),
      });
    },
  );

  test("does not correct a torn blob into another one", async () => {
    // CRCs are linear, so losing these four bytes has the same effect as a flip in the number.
    const zeros = Buffer.alloc(PAGE);
    const bytes = Buffer.alloc(3 * PAGE);
    bytes.writeInt32LE(crc32c(zeros) ^ crc32c(flipBit(Buffer.from(zeros), 13)), PAGE - 22);
    const { directory, edit } = await createTable([[{ number: 5, bytes }]]);
    await edit((table) => table.fill(0, PAGE, 2 * PAGE));
    expect(await recover(directory, false)).toEqual({ numbers: [], repairs: 0 });
    expect(await recover(directory, true)).toEqual({ numbers: [], repairs: 0 });

    const damaged = await createTable([[blobOf(2)], [blobOf(3)], [{ number: 5, bytes }]]);
    await damaged.edit((table) => flipBit(table, 100).fill(0, 5 * PAGE, 6 * PAGE));
    expect(await recover(damaged.directory, false)).toEqual({ numbers: [2, 3], repairs: 1 });
  });

  test("survives an attempt to open it with LevelDB", async () => {
    const { directory } = await createTable();
    await expect(new Level(directory).open()).rejects.toMatchObject({
      cause: { code: "LEVEL_CORRUPTION" },
    });
    expect((await recover(directory, false)).numbers).toHaveLength(6);
  });

  test("is not changed through the link in a scratch copy", async () => {
    const { directory, path } = await createTable();
    const [copy, table] = [join(temporaryDirectory(), basename(directory)), await readFile(path)];
    await mkdir(copy);
    await symlink(path, join(copy, BULK_TABLE));
    expect((await recover(copy, false)).numbers).toHaveLength(6);
    expect(table.equals(await readFile(path))).toBe(true);
  });
});

test.each<[string, (table: Buffer) => Buffer, number[]]>([
  ["a flipped bit in a length", (table) => flipBit(table, 3), [1, 2, 3, 4, 5, 6]],
  ["a flipped bit in a key", (table) => flipBit(table, 13), [1, 2, 3, 4, 5, 6]],
  ["a flipped bit in a salt", (table) => flipBit(table, 16), [1, 2, 3, 4, 5, 6]],
  ["a damaged index", (table) => flipBit(table, 9 * PAGE + 30), [1, 2, 3, 4, 5, 6]],
  ["a lost page", (table) => table.fill(0, 8 * PAGE, 9 * PAGE), [1, 2, 4, 5, 6]],
  ["no start and no end", (table) => table.fill(0, 0, PAGE).subarray(0, 7 * PAGE), [1, 2, 4]],
])("a sealed table with %s is repaired once", async (_name, change, numbers) => {
  const { directory, writer, edit } = await createTable();
  await writer.finish();
  await edit(change);
  expect(await new BulkTable(directory, nodeVfs).isIntact(6)).toBe(false);
  expect(await recover(directory, true)).toEqual({ numbers, repairs: 1 });
  expect(await recover(directory, true)).toEqual({ numbers, repairs: 0 });
});

test("accepts no more blobs once a read has found its table removed", async () => {
  const { path, writer } = await createTable();
  await rm(path);
  await expect(writer.read(1)).rejects.toMatchObject({ code: "STORE_FAILED" });
  await expect(writer.write([blobOf(7)], DURABLE)).rejects.toMatchObject({ code: "STORE_FAILED" });
});
