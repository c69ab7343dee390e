import { constants } from "node:fs";
import { open, readdir, readFile, readlink, realpath, truncate } from "node:fs/promises";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { BLOCK_BYTES } from "../../../osd/store/journal-block.ts";
import { openJournalFile } from "../../../osd/store/journal-file.ts";
import { nodePlatform } from "../../../osd/store/store-platform.ts";
import { inodeOf, syncsOnPlatform } from "../../cluster/kv/recorded-syncs.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const CREATE = { create: true, ...nodePlatform };

let directory: string;
let path: string;
beforeEach(() => {
  directory = temporaryDirectory();
  path = join(directory, "journal");
});

test("the ID, size and contents survive reopening", async () => {
  const created = await openJournalFile(path, CREATE);
  const bytes = new Uint8Array(3 * BLOCK_BYTES + 5).fill(7);
  await created.write(0, bytes);
  await created.write(created.size - BLOCK_BYTES, bytes.subarray(0, BLOCK_BYTES));
  await created.close();
  const again = await openJournalFile(path, CREATE);
  expect([again.id, again.size]).toEqual([created.id, created.size]);
  const found = await again.read();
  await again.close();
  expect(found.subarray(0, bytes.byteLength)).toEqual(bytes);
  expect(found[bytes.byteLength]).toBe(0);
  expect(found.subarray(-BLOCK_BYTES)).toEqual(bytes.subarray(0, BLOCK_BYTES));
});

/** The kernel's flags for each descriptor that this process has open on a file. */
async function openFlagsOf(file: string): Promise<number[]> {
  const target = await realpath(file);
  const flags: number[] = [];
  for (const fd of await readdir("/proc/self/fd")) {
    // The descriptor that listed the directory is closed by now.
    if ((await readlink(`/proc/self/fd/${fd}`).catch(() => "")) !== target) continue;
    const info = await readFile(`/proc/self/fdinfo/${fd}`, "utf8");
    flags.push(Number.parseInt(/^flags:\s+(\d+)$/m.exec(info)?.[1] ?? "", 8));
  }
  return flags;
}

test.runIf(process.platform === "linux").each(["new", "reopened"])(
  "writes to a %s journal are synchronous",
  async (kind) => {
    if (kind === "reopened") await (await openJournalFile(path, CREATE)).close();
    const file = await openJournalFile(path, CREATE);
    const flags = await openFlagsOf(path);
    await file.close();
    expect(flags.map((each) => each & constants.O_DSYNC)).toContain(constants.O_DSYNC);
    // The exception is the descriptor for the commit mark.
    expect(flags.filter((each) => (each & constants.O_DSYNC) === 0)).toHaveLength(1);
  },
);

test("flushes the drive cache after each write on macOS only", async () => {
  const file = await openJournalFile(path, CREATE);
  const write = () => file.write(0, Uint8Array.of(7));
  const firstByte = async () => (await file.read())[0];
  const darwin = await syncsOnPlatform("darwin", write, firstByte);
  const linux = await syncsOnPlatform("linux", write, firstByte);
  await file.close();
  expect({ darwin, linux }).toEqual({
    darwin: [{ inode: await inodeOf(path), observed: 7 }],
    linux: [],
  });
});

async function spyOnWrites() {
  const handle = await open(path);
  await handle.close();
  const write = vi.spyOn(Object.getPrototypeOf(handle), "write");
  onTestFinished(() => write.mockRestore());
  return write;
}

test.runIf(process.platform === "linux")("mixes direct and buffered writes", async () => {
  const file = await openJournalFile(path, CREATE);
  await file.write(0, new Uint8Array(2 << 20).fill(1));
  await file.write(0, Uint8Array.of(2, 2));
  await file.write(BLOCK_BYTES, Uint8Array.of(3));
  (await spyOnWrites()).mockRejectedValueOnce({ code: "EINVAL" });
  await file.write(2 * BLOCK_BYTES, Uint8Array.of(4));
  const bytes = await file.read();
  await file.close();
  const starts = [0, 1, 2, 3].map((block) =>
    bytes
      .subarray(block * BLOCK_BYTES)
      .slice(0, 2)
      .join(),
  );
  expect(starts).toEqual(["2,2", "3,0", "4,1", "1,1"]);
});

test("the commit mark waits for a write in flight", async () => {
  const file = await openJournalFile(path, CREATE);
  const write = await spyOnWrites();
  let startedWrites = 0;
  write.mockImplementationOnce(async () => {
    await setImmediate();
    startedWrites = write.mock.calls.length;
    return { bytesWritten: BLOCK_BYTES };
  });
  file.markCommitted?.(1);
  await Promise.all([file.write(0, new Uint8Array(BLOCK_BYTES)), file.close()]);
  expect([startedWrites, write.mock.calls.length]).toEqual([1, 2]);
});

test("reads a bad sector as zeros", async () => {
  const file = await openJournalFile(path, CREATE);
  await file.write(0, new Uint8Array(2 * BLOCK_BYTES).fill(7));
  const handle = await open(path);
  const read = vi.spyOn(Object.getPrototypeOf(handle), "read");
  // Two reads of the whole file fail, and then those of the header and of the first block.
  for (let count = 0; count < 4; count++) read.mockRejectedValueOnce({ code: "EIO" });
  const bytes = await file.read().finally(() => read.mockRestore());
  await Promise.all([file.close(), handle.close()]);
  expect([bytes[0], bytes[BLOCK_BYTES]]).toEqual([0, 7]);
});

test("each file gets its own ID", async () => {
  const files = [await openJournalFile(path, CREATE), await openJournalFile(`${path}-2`, CREATE)];
  expect(files[0]?.id).not.toBe(files[1]?.id);
  await Promise.all(files.map((file) => file.close()));
});

test("rejects a truncated file", async () => {
  const created = await openJournalFile(path, CREATE);
  await created.close();
  await truncate(path, created.size / 2);
  await expectRejection(openJournalFile(path, CREATE), "STORE_CORRUPT", "truncated");
});

test("errors include the file's path", async () => {
  await expect(openJournalFile(join(path, "journal"), CREATE)).rejects.toMatchObject({
    code: "STORE_FAILED",
    message: expect.stringContaining(`cannot open the journal ${join(path, "journal")}`),
  });
  const file = await openJournalFile(path, CREATE);
  await truncate(path, BLOCK_BYTES);
  await expect(file.read()).rejects.toMatchObject({ code: "STORE_CORRUPT" });
  await file.close();
  await truncate(path, 0);
  await expectRejection(openJournalFile(path, CREATE), "STORE_CORRUPT", "truncated");
});
