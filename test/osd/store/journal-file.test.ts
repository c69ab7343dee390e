import { constants } from "node:fs";
import {
  appendFile,
  mkdtemp,
  readdir,
  readFile,
  readlink,
  realpath,
  rm,
  truncate,
} from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { BLOCK_BYTES, openJournalFile } from "../../../osd/store/journal-file.ts";
import { inodeOf, syncsOnPlatform } from "../../cluster/kv/recorded-syncs.ts";

let directory: string;
let path: string;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "kelp-journal-"));
  path = join(directory, "journal");
});
afterEach(() => rm(directory, { recursive: true }));

test("a file keeps its id, its size and what was written", async () => {
  const made = await openJournalFile(path);
  const bytes = new Uint8Array(3 * BLOCK_BYTES + 5).fill(7);
  await made.write(0, bytes);
  await made.write(made.size - BLOCK_BYTES, bytes.subarray(0, BLOCK_BYTES));
  await made.close();
  const again = await openJournalFile(path);
  expect([again.id, again.size]).toEqual([made.id, made.size]);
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
    if (kind === "reopened") await (await openJournalFile(path)).close();
    const file = await openJournalFile(path);
    const flags = await openFlagsOf(path);
    await file.close();
    expect(flags.map((each) => each & constants.O_DSYNC)).toEqual([constants.O_DSYNC]);
  },
);

test("flushes the drive cache after each write on macOS only", async () => {
  const file = await openJournalFile(path);
  const write = () => file.write(0, Uint8Array.of(7));
  const firstByte = async () => (await file.read())[0];
  const darwin = await syncsOnPlatform("darwin", write, firstByte);
  const linux = await syncsOnPlatform("linux", write, firstByte);
  await file.close();
  expect({ darwin, linux }).toEqual({
    darwin: [{ inode: await inodeOf(path), seen: 7 }],
    linux: [],
  });
});

test("two files have two ids", async () => {
  const files = [await openJournalFile(path), await openJournalFile(`${path}-2`)];
  expect(files[0]?.id).not.toBe(files[1]?.id);
  await Promise.all(files.map((file) => file.close()));
});

test("what a crash left of one that was being made counts for nothing", async () => {
  await appendFile(`${path}.new`, "half");
  const file = await openJournalFile(path);
  expect(file.size % BLOCK_BYTES).toBe(0);
  await file.close();
});

test("a file of which the end is missing is refused, as a copy can be that found no room", async () => {
  const made = await openJournalFile(path);
  await made.close();
  await truncate(path, made.size / 2);
  await expect(openJournalFile(path)).rejects.toThrow("not have the size that it was made with");
});

test("errors say which file it is", async () => {
  await expect(openJournalFile(join(path, "journal"))).rejects.toMatchObject({
    code: "STORE_FAILED",
    message: expect.stringContaining(`cannot open the journal ${join(path, "journal")}`),
  });
  const file = await openJournalFile(path);
  await truncate(path, BLOCK_BYTES);
  await expect(file.read()).rejects.toMatchObject({ code: "STORE_FAILED" });
  await file.close();
  await truncate(path, 0);
  await expect(openJournalFile(path)).rejects.toThrow("not have the size that it was made with");
});
