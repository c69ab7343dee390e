import { mkdtemp, rename, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import type { KvObjectStore } from "../../../osd/store/kv-object-store.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import {
  expectBytes,
  keyOf,
  objectStoreSuite,
  patternOf,
  writeFull,
} from "../../harness/conformance/object-store-suite.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

objectStoreSuite("object store on disk", async () => {
  const directory = await mkdtemp(join(tmpdir(), "kelp-osd-"));
  const stores: KvObjectStore[] = [];
  return {
    persistent: true,
    async open() {
      const store = await openLevelObjectStore({ create: true, directory });
      stores.push(store);
      return store;
    },
    async dispose() {
      for (const store of stores) await store.close();
      await rm(directory, { recursive: true });
    },
  };
});

describe("an on-disk store", () => {
  let directory: string;
  beforeEach(() => {
    directory = temporaryDirectory();
  });

  test("can be opened by only one process at a time", async () => {
    const store = await openLevelObjectStore({ create: true, directory });
    await expect(openLevelObjectStore({ create: true, directory })).rejects.toMatchObject({
      code: "STORE_LOCKED",
    });
    await store.close();
    await (await openLevelObjectStore({ create: true, directory })).close();
  });

  test("reports the space of its disk", async () => {
    const store = await openLevelObjectStore({ create: true, directory });
    const { totalBytes, usedBytes } = await store.space();
    expect(totalBytes).toBeGreaterThan(usedBytes);
    expect(usedBytes).toBeGreaterThan(0);
    await store.close();
  });

  test("fails with STORE_FAILED if its directory disappears", async () => {
    const store = await openLevelObjectStore({ create: true, directory });
    const aside = `${directory}-aside`;
    await rename(directory, aside);
    await expect(store.space()).rejects.toMatchObject({ code: "STORE_FAILED" });
    await rename(aside, directory);
    await store.close();
  });

  test("counts extents and their garbage in its space", async () => {
    const store = await openLevelObjectStore({ create: true, directory });
    const { storeBytes: emptyBytes = 0 } = await store.space();
    const measureMebibytes = async () => {
      const { storeBytes = 0, garbageBytes = 0 } = await store.space();
      return [storeBytes - emptyBytes, garbageBytes].map((bytes) => Math.round(bytes / 2 ** 20));
    };
    const object = await store.open(keyOf("a"));
    await writeFull(store, object, patternOf(4 << 20, 1));
    expect(await measureMebibytes()).toEqual([4, 0]);
    await writeFull(store, object, patternOf(2 << 20, 2));
    await store.sweep();
    expect(await measureMebibytes()).toEqual([6, 4]);
    await store.reclaim({
      isUrgent: () => false,
      isIdle: () => true,
      log: SILENT_LOG,
      throttle: async () => {},
    });
    expect(await measureMebibytes()).toEqual([2, 0]);
    await store.close();
  });

  test("stores objects that are larger than its write buffers", async () => {
    const store = await openLevelObjectStore({ create: true, directory });
    const object = await store.open(keyOf("a"));
    const bytes = patternOf(9 << 20, 1);
    await writeFull(store, object, bytes);
    expectBytes(await store.read(object, 0, bytes.byteLength), bytes);
    await store.close();
  });
});
