import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { DiskSpace } from "../../../osd/store/disk-space.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import {
  expectBytes,
  keyOf,
  patternOf,
  writeFull,
} from "../../harness/conformance/object-store-suite.ts";
import { canMountTmpfs, SmallDisk } from "../../monitor/process/small-disk.ts";

const MIB = 1 << 20;
const withTmpfs = test.runIf(canMountTmpfs());

function mount(bytes: number) {
  const disk = SmallDisk.mount(bytes);
  onTestFinished(() => disk.unmount());
  const { directory } = disk;
  return { disk, directory, hasBallast: () => existsSync(join(directory, "ballast")) };
}

withTmpfs("a store without a free byte starts, reads and frees space", async () => {
  const { disk, directory, hasBallast } = mount(256 * MIB);
  const data = patternOf(3 * MIB, 1);
  const first = await openLevelObjectStore({ directory, create: true });
  await writeFull(first, await first.open(keyOf("a")), data);
  for (let step = 0; step < 4; step++) await first.space();
  await first.close();
  disk.fill();

  const store = await openLevelObjectStore({ directory });
  onTestFinished(() => store.close());
  const object = await store.open(keyOf("a"));
  expectBytes(await store.read(object, 0, data.length), data);
  await writeFull(store, object, patternOf(1, 1));
  await store.reclaim({
    isUrgent: () => true,
    isIdle: () => true,
    log: SILENT_LOG,
    throttle: async () => {},
  });
  expect(hasBallast()).toBe(false);
  disk.free();
  expect((await store.space()).usedBytes).toBeLessThan(MIB);
  expect(hasBallast()).toBe(true);
});

withTmpfs("a small disk gets small partitions", async () => {
  const { directory } = mount(128 * MIB);
  const store = await openLevelObjectStore({ directory, create: true });
  onTestFinished(() => store.close());
  for (const name of "abc")
    await writeFull(store, await store.open(keyOf(name)), patternOf(3 * MIB, 1));
  expect(readdirSync(join(directory, "partitions")).length).toBeGreaterThan(2);
});

withTmpfs("a running store keeps its ballast until a compaction can use it", async () => {
  const { disk, directory } = mount(64 * MIB);
  const space = new DiskSpace(directory);
  await space.measure(0);
  disk.fill();
  expect((await space.measure(0)).usedBytes).toBe(0);
  expect([await space.makeRoom(9 * MIB), await space.makeRoom(MIB)]).toEqual([0, 8 * MIB]);
});

withTmpfs("only a large store has a ballast on a roomy disk", async () => {
  const { directory, hasBallast } = mount(8_192 * MIB);
  await new DiskSpace(directory).measure(100 * MIB);
  expect(hasBallast()).toBe(false);
  await new DiskSpace(directory).measure(1_024 * MIB);
  expect(hasBallast()).toBe(true);
});
