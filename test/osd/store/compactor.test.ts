/** These tests run on real LevelDB and measure file sizes. */

import { mkdtemp, rm, truncate } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { Compactor } from "../../../osd/store/compactor.ts";
import { openObjectStore } from "../../../osd/store/kv-object-store.ts";
import { openLevelStores } from "../../../osd/store/level-object-store.ts";
import { nodePlatform } from "../../../osd/store/store-platform.ts";
import {
  changeOf,
  expectBytes,
  keyOf,
  patternOf,
  SEQUENCER,
  writeFull,
} from "../../harness/conformance/object-store-suite.ts";
import { largestFile } from "../../harness/corrupt-file.ts";
import { directoryBytes } from "../../harness/directory-bytes.ts";

const MIB = 1 << 20;

async function fillStore({ count = 24, size = MIB } = {}) {
  const directory = await mkdtemp(join(tmpdir(), "kelp-compactor-"));
  const disk = { freeBytes: 1 << 30 };
  const open = async () => {
    const levels = await openLevelStores(directory, { create: true });
    const freeBytes = async () => disk.freeBytes;
    const limits = { freeBytes, metaFreeBytes: freeBytes };
    const compaction = { ...nodePlatform, ...levels, extents: levels.blobs, ...limits };
    const space = async () => ({ totalBytes: 0, usedBytes: 0 });
    const store = await openObjectStore({ ...levels, space, compactor: new Compactor(compaction) });
    return { levels, store };
  };
  let { levels, store } = await open();
  onTestFinished(async () => {
    await store.close();
    await rm(directory, { recursive: true });
  });
  const reclaim = (isUrgent = false, isIdle = true) =>
    store.reclaim({
      isUrgent: () => isUrgent,
      isIdle: () => isIdle,
      log: SILENT_LOG,
      throttle: async () => {},
    });
  const bytes = patternOf(size, 1);
  const live = new Set(Array.from({ length: count }, (_, index) => index));
  const object = (index: number) => store.open(keyOf(`object-${index}`));
  await Promise.all([...live].map(async (index) => writeFull(store, await object(index), bytes)));
  await store.sweep();
  return {
    directory,
    disk,
    levels,
    reclaim,
    mebibytes: () => directoryBytes(directory) / MIB,
    async remove(matches: (index: number) => boolean = () => true) {
      const removed = [...live].filter(matches);
      for (const index of removed) live.delete(index);
      const change = changeOf(2, { exists: false, size: 0 });
      const objects = await Promise.all(removed.map(object));
      const changes = objects.map((each) => ({ object: each, change, payload: new Uint8Array() }));
      await store.commit({ sequencer: SEQUENCER, changes });
    },
    async restart() {
      await store.sweep();
      await store.close();
      ({ levels, store } = await open());
    },
    async verify() {
      for (const index of live)
        expectBytes(await store.readStored(await object(index), 0, size), bytes);
    },
  };
}

test.each([
  ["several units of large extents", 72, MIB],
  ["small extents", 1_000, 8 << 10],
  ["extents that are still in the memtable", 3, MIB],
  ["objects stored in the metadata database", 4_000, 1_000],
])("frees the space of %s", async (_, count, size) => {
  const store = await fillStore({ count, size });
  await store.remove();
  await store.reclaim();
  expect(store.mebibytes()).toBeLessThan((count * size) / MIB / 10);
});

test("frees space that was deleted before a restart, and keeps the live data", async () => {
  const store = await fillStore();
  await store.remove((index) => index % 2 === 0);
  await store.restart();
  expect(store.mebibytes()).toBeGreaterThan(20);
  await store.reclaim();
  expect(store.mebibytes()).toBeLessThan(13);
  await store.restart();
  await store.verify();
});

test("rewrites a mostly live unit only when the disk is nearly full", async () => {
  const store = await fillStore();
  await store.remove((index) => index === 3 || index === 9);
  await store.reclaim();
  expect(store.mebibytes()).toBeGreaterThan(24);
  await store.reclaim(true);
  expect(store.mebibytes()).toBeLessThan(23);
});

test("postpones a compaction until its output fits on the disk", async () => {
  const store = await fillStore();
  const compact = vi.spyOn(store.levels.blobs, "clean");
  await store.remove((index) => index % 2 === 0);
  store.disk.freeBytes = 20 * MIB;
  await store.reclaim();
  expect(compact).not.toHaveBeenCalled();
  store.disk.freeBytes = 40 * MIB;
  await store.reclaim();
  expect(store.mebibytes()).toBeLessThan(13);
});

test("does not touch the databases when nothing has changed", async () => {
  const store = await fillStore({ count: 8 });
  await store.remove((index) => index < 4);
  await store.reclaim(true);
  const calls = store.levels.databases.flatMap((level) =>
    (["approximateSize", "iterate", "flush", "batch"] as const).map((name) =>
      vi.spyOn(level, name),
    ),
  );
  await store.reclaim(true);
  for (const call of calls) expect(call).not.toHaveBeenCalled();
});

test("does not scan the metadata database again until a share of it has been written", async () => {
  const store = await fillStore({ count: 16_000, size: 10 });
  await store.reclaim();
  const scan = vi.spyOn(store.levels.meta, "iterate");
  await store.remove((index) => index < 6_000);
  await store.reclaim();
  expect(scan).not.toHaveBeenCalled();
  await store.remove((index) => index < 9_000);
  await store.reclaim();
  expect(scan).toHaveBeenCalled();
});

test("removes a unit without live data even if the disk is full", async () => {
  const store = await fillStore();
  await store.remove();
  store.disk.freeBytes = 0;
  await store.reclaim();
  expect(store.mebibytes()).toBeLessThan(1);
});

test("skips an unreadable partition until its live data changes", async () => {
  const store = await fillStore();
  await store.levels.blobs.clean("the open partition");
  const clean = vi.spyOn(store.levels.blobs, "clean");
  await truncate((await largestFile(join(store.directory, "partitions"), ".ldb")).path, 20 * MIB);
  await store.remove((index) => index < 20);
  await store.reclaim();
  await store.reclaim();
  expect(clean).toHaveBeenCalledOnce();
  expect(store.mebibytes()).toBeGreaterThan(20);
  await store.remove();
  await store.reclaim();
  expect(store.mebibytes()).toBeLessThan(1);
});
