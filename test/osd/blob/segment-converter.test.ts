import { readdir, rm, truncate } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { PartitionIndex } from "../../../osd/blob/partition-index.ts";
import type { SegmentConverter } from "../../../osd/blob/segment-converter.ts";
import {
  closeLevelStores,
  type LevelObjectStoreOptions,
  type LevelStores,
  openLevelObjectStore,
  openLevelStores,
} from "../../../osd/store/level-object-store.ts";
import { fsckDirectory, openStoreCopy } from "../../../osd/store/offline-store.ts";
import {
  expectBytes,
  keyOf,
  patternOf,
  writeFull,
} from "../../harness/conformance/object-store-suite.ts";
import { hashFiles } from "../../harness/corrupt-file.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { canMountTmpfs, SmallDisk } from "../../monitor/process/small-disk.ts";
import { makeHalfConverted, segmentPath, writeSegments } from "./legacy-segments.ts";

const MIB = 1 << 20;
const DURABLE = { durable: true };
const OPTIONS = {
  log: SILENT_LOG,
  isUrgent: () => false,
  isIdle: () => false,
  hasSpaceFor: async () => true,
  throttle: async () => {},
};
/** Cleaning has mixed old and new blobs, so the ranges of all segments overlap. */
const SEGMENTS = [
  [100, 101, 900],
  [200, 500, 800],
  [300, 400, 901],
];
const NUMBERS = SEGMENTS.flat().sort();
const blobOf = (number: number) => ({ number, bytes: patternOf(20_000, number) });
const without = (...gone: number[]) => NUMBERS.filter((number) => !gone.includes(number));

async function expectConverted(directory: string): Promise<void> {
  expect((await readdir(directory)).filter((name) => name.startsWith("segment"))).toEqual([]);
}

describe("a store with segments", () => {
  let directory: string;
  let stores: LevelStores;
  const converter = () => assertDefined(stores.segments, "the converter");
  const convert = (options: Partial<Parameters<SegmentConverter["convert"]>[0]> = {}) =>
    converter().convert({ ...OPTIONS, ...options });
  const countSegments = async () => (await readdir(join(directory, "segments"))).length;

  async function restart(options: Partial<LevelObjectStoreOptions> = {}): Promise<void> {
    await closeLevelStores(stores);
    stores = await openLevelStores(directory, { isLegacyFormat: false, ...options });
  }

  async function expectBlobs(numbers = NUMBERS): Promise<void> {
    const listed = new Set<number>();
    for await (const number of stores.blobs.list({ first: 0, end: 1000 })) listed.add(number);
    expect([...listed].sort()).toEqual(numbers);
    for (const number of numbers)
      expectBytes((await stores.blobs.read(number)) ?? "corrupt", blobOf(number).bytes);
  }

  /** Deletes or overwrites the first record of each kind. */
  async function damage(database: string, kinds: string, type: Write["type"]): Promise<void> {
    await closeLevelStores(stores);
    const index = await openLevelStore({
      directory: join(directory, database),
      compression: false,
    });
    for (const kind of kinds) {
      for (const [key] of await index.getRange({ gte: utf8(kind), limit: 1 }))
        await index.batch([{ type, key, value: utf8("damaged record") }], DURABLE);
    }
    await index.close();
    stores = await openLevelStores(directory, { isLegacyFormat: false });
  }

  beforeEach(async () => {
    directory = temporaryDirectory();
    stores = await openLevelStores(directory, { create: true, isLegacyFormat: false });
    await writeSegments(
      directory,
      SEGMENTS.map((numbers) => numbers.map(blobOf)),
    );
    await restart();
    await restart();
  });

  afterEach(async () => {
    vi.restoreAllMocks();
    await closeLevelStores(stores);
  });

  test("converts one segment at a time, once it fits", async () => {
    await convert({ hasSpaceFor: async () => false });
    const steps: number[] = [];
    await convert({ throttle: async () => void steps.push(await countSegments()) });
    expect(steps).toEqual([3, 2, 1]);
    await expectConverted(directory);
    await stores.blobs.delete([500]);
    await expectBlobs(without(500));
    await restart();
    await expectBlobs(without(500));
  });

  test.each([0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12])(
    "loses no blob if step %d fails",
    async (step) => {
      let count = 0;
      const failing =
        <Args extends unknown[]>(work: (...args: Args) => Promise<void>) =>
        (...args: Args) =>
          count++ === step ? Promise.reject(new Error("crash")) : work(...args);
      const [{ extents }, { index }] = [stores, converter()];
      extents.write = failing(extents.write.bind(extents));
      index.store.batch = failing(index.store.batch.bind(index.store));
      extents.files.close = failing(extents.files.close.bind(extents.files));
      index.store.close = failing(index.store.close.bind(index.store));
      await expect(convert({ throttle: failing(OPTIONS.throttle) })).rejects.toThrow("crash");
      await restart();
      await expectBlobs();
      await stores.segments?.convert(OPTIONS);
      await restart();
      expect(stores.segments).toBeUndefined();
      await expectBlobs();
      await stores.blobs.delete(NUMBERS);
      await expectBlobs([]);
    },
  );

  test("completes an interrupted removal of the index", async () => {
    vi.spyOn(converter().index.store, "close").mockRejectedValueOnce(new Error("crash"));
    await expect(convert()).rejects.toThrow("crash");
    await closeLevelStores(stores);
    const index = join(directory, "segment-index");
    for (const name of await readdir(index)) if (name !== "CURRENT") await rm(join(index, name));
    const store = await openLevelObjectStore({ directory, isLegacyFormat: false });
    await store.upgradeFormat?.();
    await store.close();
    await expectConverted(directory);
  });

  test("in the legacy format, only frees space", async () => {
    await restart({ isLegacyFormat: true });
    await stores.blobs.delete([100, 101, 900, 200]);
    await convert();
    expect(await countSegments()).toBe(2);
    await convert({ isUrgent: () => true });
    expect(await countSegments()).toBe(1);
    await restart({ isLegacyFormat: true });
    await expectBlobs(without(100, 101, 900, 200));
    await stores.blobs.delete(NUMBERS);
    await convert();
    expect(await countSegments()).toBe(0);
    expect((await readdir(directory, { recursive: true })).join()).not.toMatch(/mixed|000001\.ldb/);
  });

  test("a repair of the index leaves the marker on which an older build rebuilds it", async () => {
    await closeLevelStores(stores);
    const index = join(directory, "segment-index");
    for (const name of await readdir(index))
      if (name.endsWith(".ldb")) await truncate(join(index, name), 100);
    stores = await openLevelStores(directory, { isLegacyFormat: true });
    expect(await readdir(directory)).toContain("rebuild-index");
    await restart();
    await convert();
    expect(await readdir(directory)).not.toContain("rebuild-index");
  });

  test("does not resurrect a blob that is deleted while it moves", async () => {
    const write = stores.extents.write.bind(stores.extents);
    let deleted: Promise<void> | undefined;
    vi.spyOn(stores.extents, "write").mockImplementationOnce(async (blobs) => {
      const update = vi.spyOn(converter().index, "update");
      deleted = stores.blobs.delete([100]);
      await new Promise(setImmediate);
      if (update.mock.calls.length > 0) await deleted;
      await write(blobs);
    });
    await convert();
    await deleted;
    await expectBlobs(without(100));
  });

  test("completes a read whose segment has been removed meanwhile", async () => {
    const { index } = converter();
    const location = await index.locate(100);
    vi.spyOn(index, "locate").mockImplementationOnce(() => convert().then(() => location));
    await expectBlobs();
    await expectConverted(directory);
  });

  test("prefers a blob that was written again", async () => {
    const { bytes } = blobOf(7);
    await stores.blobs.write([{ number: 100, bytes }]);
    await convert();
    expectBytes((await stores.blobs.read(100)) ?? "corrupt", bytes);
  });

  test.each(["c", "s", "u", "su"])("converts every blob without the records %s", async (kinds) => {
    await damage("segment-index", kinds, "delete");
    await convert();
    await expectConverted(directory);
    await expectBlobs();
  });

  test.each([
    ["truncated", 900, () => truncate(segmentPath(directory, 0), 50_000)],
    ["badly indexed", 100, () => damage("segment-index", "b", "put")],
  ])("keeps a %s segment until its unreadable blob is deleted", async (_, number, inject) => {
    await inject();
    await expect(stores.blobs.read(number)).rejects.toMatchObject({ code: "STORE_CORRUPT" });
    const warn = vi.fn();
    for (let pass = 0; pass < 2; pass++) await convert({ log: { ...SILENT_LOG, warn } });
    expect([await countSegments(), warn.mock.calls.length]).toEqual([1, 1]);
    await stores.blobs.delete([number]);
    await convert();
    await expectConverted(directory);
    await expectBlobs(without(number));
  });

  test("resumes after a scan of the index has failed", async () => {
    vi.spyOn(converter().index.store, "iterateLenient").mockImplementationOnce(() => {
      throw new ClusterError("STORE_CORRUPT", "bad block");
    });
    await convert();
    expect(await countSegments()).toBe(3);
    await convert();
    await expectConverted(directory);
    await expectBlobs();
  });

  test("probes only the partition that has a converted blob, also after cleaning", async () => {
    await convert({
      throttle: async () => void (await stores.extents.clean("the open partition")),
    });
    await restart();
    expect(stores.extents.units.size).toBe(3);
    await stores.blobs.delete([400]);
    const dirty = [...stores.extents.units.byGarbageShare(0.1)];
    expect(dirty).toHaveLength(1);
    for (const [name] of dirty) await stores.extents.clean(name);
    const locate = vi.spyOn(PartitionIndex.prototype, "locate");
    await stores.blobs.read(500);
    expect(locate).toHaveBeenCalledOnce();
    await expectBlobs(without(400));
  });

  test("a full verification restores a lost holder record", async () => {
    await convert();
    await damage("partitions/index", "h", "delete");
    await restart({ verifyAll: true });
    expect(stores.fileRepairCount).toBe(1);
    await expectBlobs();
  });
});

test("offline tools read a half-converted store without changing it", async () => {
  const directory = temporaryDirectory();
  const data = patternOf(MIB, 1);
  const first = await openLevelObjectStore({ directory, create: true, isLegacyFormat: false });
  await writeFull(first, await first.open(keyOf("a")), data);
  await first.close();
  await makeHalfConverted(directory);

  const before = await hashFiles(directory);
  for await (const { text } of fsckDirectory({ directory })) expect.fail(text);
  const { store, close } = await openStoreCopy(directory);
  expect(await store.space()).toMatchObject({ segmentCount: 2 });
  expectBytes(await store.read(await store.open(keyOf("a")), 0, MIB), data);
  await close();
  expect(await hashFiles(directory)).toEqual(before);
});

test.runIf(canMountTmpfs())("a store converts on a disk without a free byte", async () => {
  const disk = SmallDisk.mount(256 * MIB);
  onTestFinished(() => disk.unmount());
  const { directory } = disk;
  const first = await openLevelObjectStore({ directory, create: true, isLegacyFormat: false });
  for (let step = 0; step < 4; step++) await first.space();
  await first.close();
  // These numbers are beyond the search for orphans.
  const bytes = patternOf(4 * MIB, 1);
  await writeSegments(
    directory,
    Array.from({ length: 20 }, (_, at) => [{ number: MIB + at, bytes }]),
  );
  disk.fill();
  const store = await openLevelObjectStore({ directory, isLegacyFormat: false });
  onTestFinished(() => store.close());
  await store.reclaim(OPTIONS);
  await expectConverted(directory);
  expect((await store.space()).storeBytes).toBeGreaterThan(80 * MIB);
});
