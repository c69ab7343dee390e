import { mkdtemp, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { BLOB_STORE_KINDS } from "../../../osd/blob/blob-store.ts";
import type { KvObjectStore } from "../../../osd/store/kv-object-store.ts";
import {
  closeLevelStores,
  openLevelObjectStore,
  openLevelStores,
} from "../../../osd/store/level-object-store.ts";
import {
  expectBytes,
  keyOf,
  objectStoreSuite,
  patternOf,
  writeFull,
} from "../../conformance/object-store-suite.ts";
import { temporaryDirectory } from "../../support/temporary-directory.ts";

for (const blobStore of BLOB_STORE_KINDS) {
  objectStoreSuite(`object store on disk (${blobStore})`, async () => {
    const directory = await mkdtemp(join(tmpdir(), "kelp-osd-"));
    const stores: KvObjectStore[] = [];
    return {
      persistent: true,
      async open() {
        const store = await openLevelObjectStore({ directory, blobStore });
        stores.push(store);
        return store;
      },
      async dispose() {
        for (const store of stores) await store.close();
        await rm(directory, { recursive: true });
      },
    };
  });
}

describe("an on-disk store", () => {
  let directory: string;
  beforeEach(() => {
    directory = temporaryDirectory();
  });

  test("can be opened by only one process at a time", async () => {
    const store = await openLevelObjectStore({ directory });
    await expect(openLevelObjectStore({ directory })).rejects.toMatchObject({
      code: "STORE_LOCKED",
    });
    await store.close();
    await (await openLevelObjectStore({ directory })).close();
  });

  test("reports the space of its disk", async () => {
    const store = await openLevelObjectStore({ directory });
    const { totalBytes, usedBytes } = await store.space();
    expect(totalBytes).toBeGreaterThan(usedBytes);
    expect(usedBytes).toBeGreaterThan(0);
    await store.close();
  });

  test("fails with STORE_FAILED if its directory disappears", async () => {
    const store = await openLevelObjectStore({ directory });
    const aside = `${directory}-aside`;
    await rename(directory, aside);
    await expect(store.space()).rejects.toMatchObject({ code: "STORE_FAILED" });
    await rename(aside, directory);
    await store.close();
  });

  test("fails to open with a corrupt table index, and releases its lock", async () => {
    const store = await openLevelObjectStore({ directory });
    await writeFull(store, await store.open(keyOf("a")), patternOf(100, 1));
    await store.close();
    // Reopening flushes the log to a table.
    await closeLevelStores(await openLevelStores(directory));
    const tables = (await readdir(join(directory, "meta"))).filter((name) => name.endsWith(".ldb"));
    const path = join(directory, "meta", tables[0] ?? "none");
    const table = await readFile(path);
    const at = table.byteLength - 60;
    table[at] = (table[at] ?? 0) ^ 1;
    await writeFile(path, table);
    await expect(openLevelObjectStore({ directory })).rejects.toMatchObject({
      code: "STORE_CORRUPT",
    });
    table[at] = (table[at] ?? 0) ^ 1;
    await writeFile(path, table);
    await (await openLevelObjectStore({ directory })).close();
  });

  test("counts segment files and their garbage in its space", async () => {
    const store = await openLevelObjectStore({ directory, blobStore: "files" });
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
      isUrgent: false,
      isIdle: () => true,
      log: SILENT_LOG,
      throttle: async () => {},
    });
    expect(await measureMebibytes()).toEqual([2, 0]);
    await store.close();
  });

  test.each(BLOB_STORE_KINDS)(
    "stores objects that are larger than its write buffers (%s)",
    async (blobStore) => {
      const store = await openLevelObjectStore({ directory, blobStore });
      const object = await store.open(keyOf("a"));
      const bytes = patternOf(9 << 20, 1);
      await writeFull(store, object, bytes);
      expectBytes(await store.read(object, 0, bytes.byteLength), bytes);
      await store.close();
    },
  );
});
