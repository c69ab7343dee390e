import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtemp, readdir, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { Level } from "level";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { isDiskFull } from "../../../cluster/kv/disk-full.ts";
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import type { KvStore, Write } from "../../../cluster/kv/store.ts";
import { put } from "../../harness/conformance/kv-store-suite.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { inodeOf, syncsOnPlatform } from "./recorded-syncs.ts";

const run = promisify(execFile);
const DURABLE = { durable: true };
const NOT_DURABLE = { durable: false };
const ENTRY_BYTES = 20_000;
/** Buffers that a few entries fill, so that flushes and compactions happen. */
const SMALL_BUFFERS = { writeBufferBytes: 64 << 10, cacheBytes: 64 << 10, compression: false };
/** Enough for several levels with the small buffers. */
const DISK_BYTES = 16 << 20;

let directory: string;

beforeEach(() => {
  directory = temporaryDirectory();
});

describe("group commit on LevelDB", () => {
  test("flushes the drive cache after each durable batch on macOS only", async () => {
    const store = await openLevelStore({ create: true, directory });
    const isWritten = async () => (await store.get(utf8("a"))) !== undefined;
    const syncs = (platform: NodeJS.Platform, options: typeof DURABLE) =>
      syncsOnPlatform(platform, () => store.batch([put("a", "x")], options), isWritten);
    const inode = await inodeOf(directory);
    expect(await syncs("darwin", DURABLE)).toEqual([{ inode, observed: true }]);
    expect(await syncs("darwin", NOT_DURABLE)).toEqual([]);
    expect(await syncs("linux", DURABLE)).toEqual([]);
    await store.close();
  });

  test("concurrent durable batches share a few writes", async () => {
    const store = await openLevelStore({ create: true, directory });
    const batch = vi.spyOn(Level.prototype as unknown as { _batch: NativeBatch }, "_batch");
    onTestFinished(() => batch.mockRestore());
    const writers = Array.from({ length: 64 }, async (_, writer) => {
      for (let number = 0; number < 5; number++) {
        await store.batch([put(`${writer} ${number}`, "x")], DURABLE);
      }
    });
    await Promise.all(writers);
    expect(await store.getRange({})).toHaveLength(320);
    expect(batch.mock.calls.length).toBeLessThanOrEqual(32);
    expect(new Set(batch.mock.calls.map(([, { sync }]) => sync))).toEqual(new Set([true]));
    await store.close();
  });

  test("passes sync to LevelDB only for groups with a durable batch", async () => {
    const store = await openLevelStore({ create: true, directory });
    const syncFlags: (boolean | undefined)[] = [];
    // Spy on the call to the native binding, which must still see the inherited option.
    const binding = Level.prototype as unknown as { _batch: NativeBatch };
    const original = binding._batch;
    const spy = vi.spyOn(binding, "_batch").mockImplementation(function (
      this: unknown,
      operations,
      options,
    ) {
      syncFlags.push(options.sync);
      return original.call(this, operations, options);
    });
    try {
      await store.batch([put("a", "1")], NOT_DURABLE);
      await store.batch([put("a", "2")], DURABLE);
      await Promise.all([
        store.batch([put("a", "3")], DURABLE),
        store.batch([put("a", "4")], NOT_DURABLE),
      ]);
      await store.batch([put("a", "5")], NOT_DURABLE);
      expect(syncFlags).toEqual([false, true, true, false]);
    } finally {
      spy.mockRestore();
      await store.close();
    }
  });
});

type NativeBatch = (operations: unknown, options: { sync?: boolean }) => Promise<void>;

describe("opening LevelDB", () => {
  test("a directory in use fails with STORE_LOCKED", async () => {
    const store = await openLevelStore({ create: true, directory });
    const second = openLevelStore({ create: true, directory });
    await expect(second).rejects.toMatchObject({
      code: "STORE_LOCKED",
      message: expect.stringContaining(directory),
    });
    await store.batch([put("a", "1")], DURABLE);
    await store.close();
  });

  test("a corrupt manifest fails with STORE_CORRUPT", async () => {
    await fillAndClose(directory);
    const manifest = await findFile(directory, /^MANIFEST/);
    await writeFile(manifest, "not a manifest");
    await expectRejection(openLevelStore({ create: true, directory }), "STORE_CORRUPT", directory);
  });

  test("a missing table fails with STORE_CORRUPT", async () => {
    await fillAndClose(directory);
    await rm(await findFile(directory, /\.ldb$/));
    await expectRejection(openLevelStore({ create: true, directory }), "STORE_CORRUPT");
  });

  test("a corrupt table fails reads and complete scans with STORE_CORRUPT", async () => {
    await fillAndClose(directory);
    for (const name of await readdir(directory)) {
      const file = join(directory, name);
      if (name.endsWith(".ldb")) await writeFile(file, randomBytes((await stat(file)).size));
    }
    const store = await openLevelStore({ create: true, directory });
    await expectRejection(store.get(utf8("1")), "STORE_CORRUPT");
    await expectRejection(store.getMany([utf8("1")]), "STORE_CORRUPT");
    for (const reverse of [false, true]) {
      const scanned = async () => {
        for await (const [key] of store.iterate({ reverse }))
          expect(key.byteLength).toBeGreaterThan(0);
      };
      await expectRejection(scanned(), "STORE_CORRUPT");
    }
    await store.close();
  });

  test("a file in place of the directory fails with STORE_FAILED", async () => {
    await writeFile(join(directory, "file"), "");
    const opened = openLevelStore({ create: true, directory: join(directory, "file") });
    await expectRejection(opened, "STORE_FAILED", "EEXIST");
  });
});

describe("a full disk", () => {
  test("fails all later writes and opens with STORE_FULL, and loses nothing", async (context) => {
    const disk = await mountSmallDisk(DISK_BYTES);
    if (disk === undefined) return context.skip("needs permission to mount a tmpfs");
    try {
      const options = { ...SMALL_BUFFERS, create: true, directory: join(disk, "store") };
      const filler = join(disk, "filler");
      await writeFile(filler, new Uint8Array(DISK_BYTES * 0.75));
      const full = await openLevelStore(options);
      const writtenCount = await writeUntilFull(full);
      await expect(full.batch([put("a", "1")], NOT_DURABLE)).rejects.toMatchObject({
        code: "STORE_FULL",
        message: expect.stringContaining(disk),
        cause: expect.any(Error),
      });
      expect(await full.get(utf8("0"))).toHaveLength(ENTRY_BYTES);
      await full.close();

      // Opening can reuse the space of a half-written table, so the log must need more than that.
      await rm(filler);
      const value = randomBytes(DISK_BYTES * 0.375);
      const logged = await openLevelStore({ ...options, writeBufferBytes: DISK_BYTES });
      await logged.batch([{ type: "put", key: utf8("logged"), value }], DURABLE);
      await logged.close();
      await fillUp(disk);
      await expectRejection(openLevelStore(options), "STORE_FULL");

      await run("mount", ["-o", `remount,size=${4 * DISK_BYTES}`, disk]);
      const reopened = await openLevelStore(options);
      expect((await reopened.get(utf8("logged")))?.length).toBe(value.length);
      for (let number = 0; number < writtenCount; number++) {
        expect(await reopened.get(utf8(String(number)))).toHaveLength(ENTRY_BYTES);
      }
      await reopened.close();
    } finally {
      await unmount(disk);
    }
  });
});

test.each([
  [true, errorWithCode("ENOSPC", "write")],
  [true, errorWithCode("EDQUOT", "write")],
  [true, new Error("IO error: /data/000008.log: No space left on device")],
  [
    true,
    new Error("not open", { cause: errorWithCode("LEVEL_IO_ERROR", "x: No space left on device") }),
  ],
  [false, errorWithCode("EIO", "write")],
  [false, new Error("IO error: /data/000008.log: Input/output error")],
  [false, "No space left on device"],
  [false, undefined],
])("isDiskFull returns %s for %s", (isFull, error) => {
  expect(isDiskFull(error)).toBe(isFull);
});

test("isDiskFull terminates on a cycle of causes", () => {
  const error = new Error("one");
  error.cause = new Error("other", { cause: error });
  expect(isDiskFull(error)).toBe(false);
});

function errorWithCode(code: string, message: string): Error {
  return Object.assign(new Error(message), { code });
}

async function writeUntilFull(store: KvStore): Promise<number> {
  for (let number = 0; number < 2 * (DISK_BYTES / ENTRY_BYTES); number++) {
    const write: Write = {
      type: "put",
      key: utf8(String(number)),
      value: randomBytes(ENTRY_BYTES),
    };
    try {
      await store.batch([write], DURABLE);
    } catch (error) {
      expect(error).toMatchObject({ code: "STORE_FULL" });
      return number;
    }
  }
  throw new Error("the disk did not fill up");
}

/** Fills the remaining space, as another program on the same disk might. */
async function fillUp(disk: string): Promise<void> {
  const filled = writeFile(join(disk, "neighbour"), new Uint8Array(DISK_BYTES));
  await expectRejection(filled, "ENOSPC");
}

async function mountSmallDisk(sizeBytes: number): Promise<string | undefined> {
  const directory = await mkdtemp(join(tmpdir(), "kelp-small-disk-"));
  try {
    await run("mount", ["-t", "tmpfs", "-o", `size=${sizeBytes}`, "tmpfs", directory]);
    return directory;
  } catch {
    await rm(directory, { recursive: true });
    return undefined;
  }
}

async function unmount(directory: string): Promise<void> {
  await run("umount", ["-l", directory]);
  await rm(directory, { recursive: true });
}

/** Writes enough to produce table files. */
async function fillAndClose(directory: string): Promise<void> {
  const store = await openLevelStore({ create: true, directory, writeBufferBytes: 64 << 10 });
  for (let number = 0; number < 40; number++) {
    const value = randomBytes(10_000);
    await store.batch([{ type: "put", key: utf8(String(number)), value }], NOT_DURABLE);
  }
  await store.close();
}

async function findFile(directory: string, pattern: RegExp): Promise<string> {
  const name = (await readdir(directory)).find((each) => pattern.test(each));
  expect(name, `a file like ${pattern}`).toBeDefined();
  return join(directory, name ?? "");
}
