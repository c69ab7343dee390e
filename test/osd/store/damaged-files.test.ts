/** Missing and damaged files of an on-disk store. */
import { spawnSync } from "node:child_process";
import { cp, readdir, readFile, rm, truncate } from "node:fs/promises";
import { dirname, join } from "node:path";
import { beforeEach, describe, expect, test, vi } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import { directoryDisk } from "../../../osd/daemon/directory-disk.ts";
import type { Finding } from "../../../osd/store/fsck.ts";
import { BLOCK_BYTES } from "../../../osd/store/journal-block.ts";
import {
  closeLevelStores,
  openLevelObjectStore,
  openLevelStores,
} from "../../../osd/store/level-object-store.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { fsckDirectory, openStoreCopy } from "../../../osd/store/offline-store.ts";
import { keyOf, patternOf, writeFull } from "../../harness/conformance/object-store-suite.ts";
import { flipBit, hashFiles, largestFile, overwriteBytes } from "../../harness/corrupt-file.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

/** The last object is in a second partition, whose table is smaller than that of the first. */
const SIZES = [8_000, 8_001, 8_002, 20_000];
const LEVEL_STORE = new URL("../../../build/cluster/kv/level-store.js", import.meta.url);

let directory: string;
const open = () => openLevelObjectStore({ directory });
const tableOf = (database: string) => largestFile(join(directory, database), ".ldb");

beforeEach(async () => {
  directory = join(temporaryDirectory(), "store");
  const store = await openLevelObjectStore({ directory, create: true });
  for (const size of SIZES.slice(0, -1)) await write(store, size);
  await store.close();
  const reopened = await open();
  for (const size of SIZES.slice(-1)) await write(reopened, size);
  await reopened.close();
  // Reopening turns the logs into tables.
  await (await open()).close();
});

async function write(store: ObjectStore, size: number): Promise<void> {
  await writeFull(store, await store.open(keyOf(`${size}`)), patternOf(size, size));
}

/** Fails unless each object is either intact or reported as corrupt. */
async function countIntact(store: ObjectStore): Promise<number> {
  let count = 0;
  for (const size of SIZES) {
    const bytes = await store.read(await store.open(keyOf(`${size}`)), 0, size);
    if (bytes === "corrupt") continue;
    expect(Buffer.compare(bytes, patternOf(size, size))).toBe(0);
    count += 1;
  }
  return count;
}

async function expectAfterStart(intact: number, repairs: number): Promise<void> {
  const store = await open();
  expect([await countIntact(store), store.fileRepairCount]).toEqual([intact, repairs]);
  await store.close();
}

async function runFsck(shouldRepair = false, trustMetadata = false): Promise<Finding["kind"][]> {
  const kinds: Finding["kind"][] = [];
  for await (const { kind } of fsckDirectory({ directory, shouldRepair, trustMetadata }))
    kinds.push(kind);
  return kinds;
}

/** Returns the offset of the newest entry. The journal has not wrapped around. */
async function findNewestEntry(): Promise<number> {
  const journal = await readFile(join(directory, "journal"));
  const at = journal.lastIndexOf(journal.subarray(0, 8).toReversed());
  return at - (at % BLOCK_BYTES);
}

test.each(["meta", "partitions", "partitions/index", "journal"])(
  "an OSD does not create a missing %s",
  async (name) => {
    await rm(join(directory, name), { recursive: true });
    const identity = { cluster: "c", uuid: "u", osd: osdId(3) } as const;
    const opening = directoryDisk(join(directory, "..")).open(identity);
    await expectRejection(opening, "STORE_CORRUPT", "kelp disk replace 3");
    expect(await runFsck()).toEqual(["store"]);
  },
);

describe("offline readers", () => {
  test("change no byte of a crashed and damaged store", async () => {
    const running = await open();
    await write(running, 30_000);
    await expectRejection(runFsck(), "STORE_LOCKED", directory);
    await cp(directory, `${directory}-crashed`, { recursive: true });
    await running.close();
    directory += "-crashed";
    await rm(join(directory, "meta", "CURRENT"));
    await truncate((await tableOf("partitions")).path, 20_000);
    const before = await hashFiles(directory);
    expect(await runFsck()).toEqual(["store", "object"]);
    const copy = await openStoreCopy(directory);
    expect(await countIntact(copy.store)).toBe(3);
    await copy.close();
    expect(await hashFiles(directory)).toEqual(before);
  });

  test("fsck rebuilds lost guards on request", async () => {
    await rm(join(directory, "witness"), { recursive: true });
    await expectRejection(open(), "STORE_CORRUPT");
    expect(await runFsck(true)).toEqual(["store"]);
    await expectAfterStart(4, 1);
  });

  test("fsck accepts records that have lost their guards only on request", async () => {
    const guards = await openLevelStore({ directory: join(directory, "witness") });
    const lost = await guards.getRange({ gt: Uint8Array.of(0) });
    await guards.batch(
      lost.map(([key]) => ({ type: "delete", key })),
      { durable: true },
    );
    await guards.close();
    expect(await runFsck(false, true)).toEqual(["store"]);
    expect(await runFsck(true)).toContain("object");
    expect([await runFsck(true, true), await runFsck()]).toEqual([["store"], []]);
    await expectAfterStart(4, 1);
  });

  test("fsck repairs a table on request", async () => {
    await flipBit((await tableOf("partitions")).path, 100);
    expect([await runFsck(true), await runFsck()]).toEqual([["store"], []]);
    await expectAfterStart(4, 1);
  });
});

describe("a damaged table", () => {
  test.each(["meta", "witness", "partitions/index"])("of %s is rebuilt", async (name) => {
    const { path, size } = await tableOf(name);
    await truncate(path, size - 60);
    await expectAfterStart(4, 1);
    await expectAfterStart(4, 1);
  });

  test("of meta is not repaired without guards", async () => {
    await rm(join(directory, "witness"), { recursive: true });
    const { path } = await tableOf("meta");
    await truncate(path, 100);
    await expectRejection(open(), "STORE_CORRUPT");
    expect(await readFile(path)).toHaveLength(100);
  });

  test.each([false, true])("of meta stops an upgrade (interrupted: %s)", async (isInterrupted) => {
    const meta = await openLevelStore({ directory: join(directory, "meta") });
    await meta.batch([{ type: "delete", key: Uint8Array.of(0) }], { durable: true });
    await meta.close();
    const guards = join(directory, "witness");
    await rm(guards, { recursive: true });
    if (isInterrupted) await (await openLevelStore({ directory: guards, create: true })).close();
    const { path } = await tableOf("meta");
    const nameAt = (await readFile(path)).lastIndexOf("20000");
    await flipBit(path, nameAt + 4);
    await expectRejection(open(), "STORE_CORRUPT", "fsck --repair");
    expect(await runFsck(true)).toEqual(["store"]);
    await expectAfterStart(4, 1);
  });

  test("may take the batch markers with it", async () => {
    await rm((await tableOf("partitions/index")).path);
    await expectAfterStart(4, 1);
  });

  test("that a read runs into makes the store ask for a restart", async () => {
    const store = await open();
    const index = join(directory, "partitions/index");
    const tables = (await readdir(index)).filter((name) => name.endsWith(".ldb"));
    for (const name of tables.sort().reverse()) {
      // Three lengths precede the key of the partition's first page.
      const pageAt = (await readFile(join(index, name))).indexOf("b0000000001") - 3;
      if (pageAt < 0) continue;
      await overwriteBytes(join(index, name), pageAt, Buffer.alloc(16, 0xff));
      break;
    }
    expect(await countIntact(store)).toBe(1);
    await vi.waitFor(() => expectRejection(store.space(), "STORE_FAILED"), 10_000);
    await store.close();
    await expectAfterStart(4, 1);
  });

  test("of a sealed partition affects only the damaged extents, and needs no restart", async () => {
    const store = await open();
    await truncate((await tableOf("partitions")).path, 20_000);
    expect(await countIntact(store)).toBe(3);
    await write(store, 8_002);
    await store.reclaim({
      isUrgent: () => true,
      isIdle: () => true,
      log: SILENT_LOG,
      throttle: async () => {},
    });
    await store.space();
    await store.close();
    await expectAfterStart(4, 0);
  });

  test("that recovery runs into is repaired by the same start", async () => {
    await overwriteBytes((await tableOf("partitions/index")).path, 0, Buffer.alloc(16, 0xff));
    await expectAfterStart(4, 1);
  });

  test("that aborts a compaction is repaired by the next start", async () => {
    const store = await open();
    for (const size of SIZES) await write(store, size);
    await store.close();
    const active = dirname((await largestFile(join(directory, "partitions"), ".log")).path);
    await (await openLevelStore({ directory: active, compression: false })).close();
    // The first key becomes the greatest.
    await flipBit((await largestFile(active, ".ldb")).path, 4);
    const script = `
      const { openLevelStore, END_KEY } = await import(${JSON.stringify(LEVEL_STORE)});
      const store = await openLevelStore({ directory: process.argv[1] });
      await store.compact(Uint8Array.of(0), END_KEY, []);`;
    const args = ["--input-type=module", "-e", script, active];
    expect(spawnSync(process.execPath, args, { cwd: directory }).signal).toBe("SIGABRT");
    await expectAfterStart(4, 1);
  });
});

test("a torn write of an object that contains a LevelDB log is not damage", async () => {
  const store = await open();
  for (let count = 0; count < 3; count++) {
    await write(store, 100);
    await store.list({ pool: keyOf("").pool, limit: 1 });
  }
  await store.close();
  const embedded = await readFile((await largestFile(join(directory, "meta"), ".log")).path);
  const stores = await openLevelStores(directory);
  await stores.blobs.write([{ number: 0, bytes: Buffer.concat([embedded, patternOf(100, 1)]) }]);
  await closeLevelStores(stores);
  const { path, size } = await largestFile(join(directory, "partitions"), ".log");
  await truncate(path, size - 50);
  await expectAfterStart(4, 0);
});

describe("damage in the newest journal entry", () => {
  test("is harmless once the entry has been applied", async () => {
    await overwriteBytes(join(directory, "journal"), await findNewestEntry(), Buffer.alloc(64));
    await expectAfterStart(4, 0);
    await expectAfterStart(4, 0);
  });

  test("is not taken for a torn write if the entry was committed", async () => {
    const old = `${directory}-old`;
    await cp(directory, old, { recursive: true });
    const store = await open();
    await write(store, 100);
    await store.close();
    await flipBit(join(directory, "journal"), (await findNewestEntry()) + 30);
    await cp(join(directory, "journal"), join(old, "journal"));
    await expectRejection(openLevelObjectStore({ directory: old }), "STORE_CORRUPT");
  });
});
