/**
 * These tests run on real LevelDB, with tiny partitions. A copy of their files keeps unsynced changes,
 * so power losses are tested on the simulated file system (../store/power-loss-crashes.test.ts).
 */
import { cpSync } from "node:fs";
import { mkdir, open, readdir, rm, stat, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { afterEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { createPrng, randomInt } from "../../../cluster/base/prng.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { type LevelDatabase, LevelStore, openLevelStore } from "../../../cluster/kv/level-store.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { nodeVfs } from "../../../cluster/kv/vfs.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { BULK_TABLE, BulkTable } from "../../../osd/blob/bulk-table.ts";
import { FileReader } from "../../../osd/blob/file-reader.ts";
import { KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import {
  createPartitionName,
  EXTENT_STORE_OPTIONS,
  PARTITION_NAME,
  TableScanner,
} from "../../../osd/blob/partition-files.ts";
import { PartitionIndex } from "../../../osd/blob/partition-index.ts";
import { openIndexDatabase } from "../../../osd/blob/partition-recovery.ts";
import { PartitionedBlobStore } from "../../../osd/blob/partitioned-blob-store.ts";
import { inodeOf, recordSyncs } from "../../cluster/kv/recorded-syncs.ts";
import { flipBit, largestFile } from "../../harness/corrupt-file.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { readWithLevel } from "./stock-level.ts";

const BLOB_BYTES = 1000;
const DURABLE = { durable: true };
const SLOW = { timeout: 120_000 };
const MERGING = { maxBytes: 1 << 30 };

const range = (first: number, end: number) =>
  Array.from({ length: end - first }, (_, at) => first + at);
const blobOf = (number: number) => ({ number, bytes: Buffer.alloc(BLOB_BYTES, `${number},`) });
const isOdd = (number: number) => number % 2 === 1;

afterEach(() => void vi.restoreAllMocks());

class Fixture {
  readonly repairs: string[] = [];
  readonly options;
  readonly root: string;
  index!: LevelDatabase;
  store!: PartitionedBlobStore;

  constructor(root = temporaryDirectory()) {
    const beforeRepair = async (problem: string) => void this.repairs.push(problem);
    this.root = root;
    this.options = {
      vfs: nodeVfs,
      clock: realClock,
      openDatabase: openLevelStore,
      directory: join(root, "partitions"),
      partitionBytes: 200 * BLOB_BYTES,
      beforeRepair,
    };
    onTestFinished(() => this.store?.close());
  }

  /** Creates a store with one sealed partition for each list of numbers. */
  static async create(...partitions: number[][]): Promise<Fixture> {
    const fixture = new Fixture();
    await fixture.restart({ create: true });
    for (const numbers of partitions) {
      await fixture.store.write(numbers.map(blobOf));
      await fixture.clean(-1);
    }
    return fixture;
  }

  /** Creates a store with one sealed, logged partition. */
  static async createLogged(numbers: number[]): Promise<Fixture> {
    const fixture = await Fixture.create();
    await fixture.addLoggedPartition(numbers);
    await fixture.restart();
    return fixture;
  }

  /** Stops the store, and adds an open partition whose blobs are in LevelDB's log, as 0.3.0 could. */
  async addLoggedPartition(numbers: number[], { hasRecord = true } = {}): Promise<string> {
    const name = createPartitionName((await this.names()).length + 1, nodeVfs);
    await this.store.close();
    const index = await PartitionIndex.open(await openIndexDatabase(this.options));
    if (hasRecord) await index.add(name);
    await index.close();
    const directory = join(this.options.directory, name);
    const database = await openLevelStore({ directory, create: true, ...EXTENT_STORE_OPTIONS });
    await new KvBlobStore(database).write(numbers.map(blobOf));
    await database.close();
    return directory;
  }

  /** Returns the files that killing the process would leave now. */
  copy(): Fixture {
    const image = new Fixture();
    cpSync(this.root, image.root, { recursive: true });
    return image;
  }

  /** Includes deleted blobs that have not been cleaned. */
  async listWithLevel(): Promise<number[]> {
    const numbers: number[] = [];
    for (const name of await this.names())
      numbers.push(...(await readWithLevel(join(this.options.directory, name))).keys());
    return numbers;
  }

  async restart(flags = {}): Promise<void> {
    await this.store?.close();
    const options = { ...this.options, ...flags };
    this.index = await openIndexDatabase(options);
    this.store = await PartitionedBlobStore.open(this.index, options);
  }

  async names(): Promise<string[]> {
    return (await readdir(this.options.directory))
      .filter((name) => PARTITION_NAME.test(name))
      .sort();
  }

  async pathOf(at: number): Promise<string> {
    return join(this.options.directory, `${(await this.names()).at(at)}`);
  }

  async clean(at: number, options = {}) {
    return this.store.clean(`${(await this.names()).at(at)}`, options);
  }

  async cleanAll(): Promise<void> {
    for (;;) {
      const [next] = this.store.units.byGarbageShare(0.01);
      if (next === undefined) return;
      expect(await this.store.clean(next[0], MERGING)).toBeUndefined();
    }
  }

  async expectReadable(numbers: readonly number[]): Promise<void> {
    const found = await Promise.all(numbers.map((number) => this.store.read(number)));
    expect(
      numbers.filter((number, at) => !blobOf(number).bytes.equals(found[at] ?? Buffer.of())),
    ).toEqual([]);
  }

  async expectExactly(numbers: readonly number[]): Promise<void> {
    const listed: number[] = [];
    for await (const number of this.store.list({ first: 0, end: 2 ** 40 })) listed.push(number);
    expect(listed).toEqual(numbers.toSorted((left, right) => left - right));
    await this.expectReadable(numbers);
  }

  /** Copies the files before each directory sync and after each database batch of `work`. */
  async recordKills(work: () => Promise<unknown>): Promise<Fixture[]> {
    const images: Fixture[] = [];
    const record = async () => void images.push(this.copy());
    const { batch } = LevelStore.prototype;
    vi.spyOn(LevelStore.prototype, "batch").mockImplementation(function (
      this: LevelStore,
      ...args
    ) {
      return batch.apply(this, args).then(record);
    });
    await recordSyncs(record);
    await work();
    await record();
    vi.restoreAllMocks();
    expect(images.length).toBeGreaterThan(8);
    return images;
  }
}

const FORMATS = [
  { format: "bulk-loaded", create: Fixture.create },
  { format: "logged", create: Fixture.createLogged },
];

test("matches a model with reordered and replayed writes", SLOW, async () => {
  const prng = createPrng(1);
  const fixture = await Fixture.create();
  let live: number[] = [];
  for (let round = 0; round < 7; round++) {
    const { store } = fixture;
    const added = range(400 * round, 400 * (round + 1));
    const deleted = live.filter(() => randomInt(prng, 2) === 0);
    live = live.filter((number) => !deleted.includes(number));
    const write = async () => {
      await store.write(live.slice(-5).map(blobOf));
      for (const lane of [3, 0, 2, 1]) {
        const numbers = added.filter((number) => number % 4 === lane);
        await store.write(numbers.map(blobOf));
        await fixture.expectReadable([...numbers, ...live]);
      }
    };
    await Promise.all([write(), fixture.cleanAll(), store.delete(deleted)]);
    live.push(...added);
    if (round % 3 === 2) await fixture.restart();
    await fixture.expectExactly(live);
  }
  await fixture.store.delete(live);
  await fixture.cleanAll();
  expect(fixture.store.units).toMatchObject({ liveBytes: 0, garbageBytes: 0 });
  expect([await fixture.names(), fixture.repairs]).toEqual([[], []]);
  expect(await fixture.index.getRange({ gte: utf8("b") })).toEqual([]);
});

test("syncs each write and delete", async () => {
  const fixture = await Fixture.create();
  await fixture.store.write([blobOf(1)]);
  const killed = fixture.copy();
  await killed.restart();
  await killed.expectExactly([1]);
  const batch = vi.spyOn(LevelStore.prototype, "batch");
  await fixture.store.delete([1]);
  expect(batch.mock.calls.map(([, { durable }]) => durable)).toEqual([true]);
});

test("a start reads only the open partition, and counts repeated deletes once", async () => {
  const stopped = await Fixture.create(range(0, 10), range(10, 20));
  await stopped.store.write(range(20, 30).map(blobOf));
  await stopped.store.delete([1, 11, 21, 99]);
  const fixture = stopped.copy();
  const scan = vi.spyOn(BulkTable.prototype, "recover");
  await stopped.restart();
  await fixture.restart();
  expect(scan).toHaveBeenCalledOnce();
  await fixture.store.delete([1, 11, 21]);
  expect(fixture.store.units).toMatchObject({
    liveBytes: 27 * BLOB_BYTES,
    garbageBytes: 3 * BLOB_BYTES,
  });
});

test("reads logged and bulk-loaded partitions, and so does LevelDB after a stop", async () => {
  const fixture = await Fixture.createLogged([1]);
  await fixture.addLoggedPartition([2]);
  await fixture.restart();
  await fixture.store.write([blobOf(3)]);
  await fixture.expectExactly([1, 2, 3]);
  await fixture.store.close();
  expect(await fixture.listWithLevel()).toEqual([1, 2, 3]);
  await fixture.restart({ verifyAll: true });
  await fixture.expectExactly([1, 2, 3]);
  expect(fixture.repairs).toEqual([]);
});

test("logs a failure to seal at shutdown, and seals at the next start", async () => {
  const fixture = await Fixture.create();
  const [warn, error] = [vi.fn(), new Error("no space left on device")];
  await fixture.restart({ log: { ...SILENT_LOG, warn } });
  await fixture.store.write([blobOf(1)]);
  vi.spyOn(BulkTable.prototype, "seal").mockRejectedValueOnce(error);
  await fixture.restart();
  expect(warn.mock.calls).toEqual([[expect.any(String), { error }]]);
  expect(await fixture.listWithLevel()).toEqual([1]);
});

describe("cleaning", () => {
  test("merges small neighbours, and applies the deletes that arrive meanwhile", async () => {
    const fixture = await Fixture.create([1], [2, 3], [4], range(5, 100));
    await fixture.clean(1, { onCopied: () => fixture.store.delete([1, 3]), ...MERGING });
    expect(await fixture.names()).toHaveLength(2);
    await fixture.expectExactly([2, ...range(4, 100)]);
  });

  test("keeps a blob that has reused the number of a deleted orphan", async () => {
    const fixture = await Fixture.create([1, 2]);
    await fixture.store.delete([2]);
    await fixture.store.write([blobOf(2)]);
    await fixture.restart();
    await fixture.cleanAll();
    expect(await fixture.names()).toHaveLength(1);
    await fixture.expectExactly([1, 2]);
  });

  test("waits for a read of the old partition", async () => {
    const fixture = await Fixture.create([1]);
    const [started, resumed] = [new Latch(), new Latch()];
    vi.spyOn(FileReader.prototype, "read").mockImplementationOnce(async function (
      this: FileReader,
      ...args
    ) {
      started.release();
      await resumed.released;
      return this.read(...args);
    });
    const reading = fixture.expectReadable([1]);
    await started.released;
    const cleaning = fixture.clean(0);
    await Promise.race([cleaning, delay(1000)]);
    resumed.release();
    await Promise.all([reading, cleaning]);
  });

  test("keeps a partition until its unreadable blobs are deleted", async () => {
    const fixture = await Fixture.create([1, 2], [3]);
    await truncate((await largestFile(await fixture.pathOf(0), ".ldb")).path, 1.5 * BLOB_BYTES);
    expect(await fixture.clean(0)).toMatchObject({ code: "STORE_CORRUPT" });
    expect(await fixture.clean(1, MERGING)).toBeUndefined();
    await fixture.store.delete([2]);
    await fixture.cleanAll();
    await fixture.expectExactly([1, 3]);
  });
});

test.each(FORMATS)(
  "$format: a kill at any step of creating, sealing and cleaning loses and leaks nothing",
  SLOW,
  async ({ create }) => {
    const fixture = await create([1, 2, 3]);
    await fixture.store.write([4, 5].map(blobOf));
    await fixture.store.delete([2, 4]);
    const images = await fixture.recordKills(async () => {
      await fixture.cleanAll();
      await fixture.store.write([blobOf(6)]);
    });
    for (const image of images) {
      await image.restart();
      if (create === Fixture.create)
        expect(await image.listWithLevel()).toEqual(expect.arrayContaining([1, 3, 5]));
      await image.cleanAll();
      const expected = image === images.at(-1) ? [1, 3, 5, 6] : [1, 3, 5];
      await image.expectExactly(expected);
      expect([image.store.units.liveBytes, image.repairs]).toEqual([
        expected.length * BLOB_BYTES,
        [],
      ]);
      expect((await readdir(image.options.directory)).sort()).toEqual([
        ...(await image.names()),
        "index",
      ]);
    }
  },
);

test("a start removes the partitions whose creation was interrupted", async () => {
  const fixture = await Fixture.create([1]);
  const names = await fixture.names();
  for (const files of [[], ["CURRENT"], [BULK_TABLE], ["MANIFEST-000001", "000003.log"]]) {
    const directory = join(fixture.options.directory, createPartitionName(2, nodeVfs));
    await mkdir(directory);
    for (const file of files) await writeFile(join(directory, file), "");
  }
  await fixture.restart();
  expect([await fixture.names(), fixture.repairs]).toEqual([names, []]);
});

describe("damage", () => {
  test.each<[string, string, (path: string) => Promise<unknown>]>([
    ["missing", "MANIFEST", rm],
    ["corrupt", "MANIFEST", (path) => flipBit(path, 12)],
    ["truncated", "MANIFEST", async (path) => truncate(path, (await stat(path)).size - 1)],
    ["missing", "CURRENT", rm],
    ["corrupt", "CURRENT", (path) => flipBit(path, 12)],
  ])("a full verification restores a %s %s", async (_, prefix, inject) => {
    const fixture = await Fixture.create([1, 2]);
    await fixture.store.delete([2]);
    const directory = await fixture.pathOf(0);
    // The second round damages the files that LevelDB has written in the first.
    for (const repairs of [1, 2]) {
      for (const name of await readdir(directory))
        if (name.startsWith(prefix)) await inject(join(directory, name));
      await fixture.restart({ verifyAll: true });
      await fixture.restart({ verifyAll: true });
      expect(fixture.repairs).toHaveLength(repairs);
      expect(await fixture.listWithLevel()).toEqual([1, 2]);
      await fixture.expectExactly([1]);
    }
  });

  test("a logged partition without a record is kept", async () => {
    const fixture = await Fixture.create();
    await fixture.addLoggedPartition([1], { hasRecord: false });
    await fixture.restart();
    await fixture.expectExactly([1]);
  });

  test("an open partition without a record is kept", async () => {
    const running = await Fixture.create();
    await running.store.write([blobOf(1)]);
    const key = utf8(`p${(await running.names())[0]}`);
    await running.index.batch([{ type: "delete", key }], DURABLE);
    const fixture = running.copy();
    await fixture.restart();
    await fixture.expectExactly([1]);
  });

  test.each(["lost", "corrupt", "stale"])(
    "a %s index record loses no blob",
    SLOW,
    async (fault) => {
      // The records are the partition's two pages and its summary.
      for (const at of [0, 1, 2]) {
        const fixture = await Fixture.create();
        await fixture.store.write(range(60, 70).map(blobOf));
        await fixture.store.delete([60, 68]);
        const records = await fixture.index.getRange({ gte: utf8("b") });
        await fixture.clean(0);
        await fixture.store.delete([62, 64, 66]);
        const writes = records.map(([key, value]): Write => {
          if (fault === "lost") return { type: "delete", key };
          return { type: "put", key, value: fault === "stale" ? value : value.toReversed() };
        });
        await fixture.index.batch(writes.slice(at, at + 1), DURABLE);
        await fixture.restart();
        // Either a read or the cleaner is the first to notice.
        if (at === 1) await fixture.expectReadable([69]);
        await fixture.clean(0);
        await fixture.expectReadable(range(60, 70).filter(isOdd));
      }
    },
  );

  test("a missing partition counts as one repair", async () => {
    const fixture = await Fixture.create([1], [2]);
    await rm(await fixture.pathOf(0), { recursive: true });
    await expect(fixture.store.read(1)).rejects.toMatchObject({ code: "STORE_FAILED" });
    await fixture.restart();
    await fixture.restart();
    expect(fixture.repairs).toHaveLength(1);
    await fixture.expectExactly([2]);
  });

  test("an open partition without a manifest keeps its tables and its log", async () => {
    const fixture = await Fixture.createLogged([1]);
    const directory = await fixture.addLoggedPartition([2]);
    const reopened = new KvBlobStore(await openLevelStore({ directory, ...EXTENT_STORE_OPTIONS }));
    await reopened.write([blobOf(3)]);
    await reopened.close();
    const manifest = (await readdir(directory)).find((name) => name.startsWith("MANIFEST"));
    await rm(join(directory, `${manifest}`));
    await writeFile(join(directory, "000099.ldb"), "");
    const isSalvaging = async () =>
      (await readdir(fixture.options.directory)).some((name) => name.endsWith(".tmp"));
    const { syncs } = await recordSyncs(isSalvaging);
    await fixture.restart();
    expect(syncs).toContainEqual({ inode: await inodeOf(directory), observed: true });
    expect(fixture.repairs).toHaveLength(2);
    await fixture.expectExactly([1, 2, 3]);
  });

  test("a read error while a partition is indexed loses no blob", async () => {
    const fixture = await Fixture.create();
    await fixture.addLoggedPartition([1]);
    const handle = await open(fixture.root);
    await handle.close();
    vi.spyOn(TableScanner.prototype, "scan").mockImplementationOnce(function (
      this: TableScanner,
      ...args
    ) {
      const read = vi.spyOn(Object.getPrototypeOf(handle), "read");
      read.mockRejectedValue(Object.assign(new Error("I/O error"), { code: "EIO" }));
      return this.scan(...args).finally(() => read.mockRestore());
    });
    await fixture.restart().catch(() => fixture.index.close());
    await fixture.restart();
    await fixture.expectExactly([1]);
  });

  test("only a full verification rebuilds a missing index", async () => {
    const fixture = await Fixture.create([1]);
    await fixture.store.write([blobOf(2)]);
    await fixture.store.close();
    await rm(join(fixture.options.directory, "index"), { recursive: true });
    await expect(fixture.restart()).rejects.toMatchObject({ code: "STORE_CORRUPT" });
    await fixture.restart({ verifyAll: true });
    await fixture.expectExactly([1, 2]);
  });
});
