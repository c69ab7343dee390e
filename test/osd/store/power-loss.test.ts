/** Durability and I/O budgets of the on-disk store, on the simulated file system. */
import { describe, expect, test } from "vitest";
import { BLOCK_BYTES } from "../../../osd/store/journal-file.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { NO_DISK_FAULTS } from "../../sim/engine/disk.ts";
import type { FileStoreHost } from "./file-store-host.ts";
import {
  BLOB_BYTES,
  blobOf,
  CRASH_CASES,
  clean,
  commitRecord,
  createHost,
  createPartitions,
  hasRecord,
} from "./power-loss-cases.ts";

function simulate(body: (host: FileStoreHost) => Promise<void>): Promise<void> {
  const host = createHost(1);
  return host.waitFor(body(host));
}

test.each(Object.entries(CRASH_CASES))("everything is synced at the end of %s", (_, prepare) =>
  simulate(async (host) => {
    const { work, check } = await prepare(host);
    await work();
    host.disk.files.losePower(0);
    await check(true);
  }),
);

test("opens after replaying an entry whose sync had failed, and then losing power", () =>
  simulate(async (host) => {
    const store = await host.startOpen();
    host.disk.setFaults({ ...NO_DISK_FAULTS, syncErrorChance: 1 });
    await expectRejection(commitRecord(store), "STORE_FAILED");
    host.disk.setFaults(NO_DISK_FAULTS);
    expect(await hasRecord(await host.startOpen())).toBe(true);
    host.disk.files.losePower(0);
    expect(await hasRecord(await host.startOpen())).toBe(true);
  }));

describe("file I/O budgets", () => {
  async function measure({ disk }: FileStoreHost, work: () => Promise<unknown>) {
    disk.files.takeCosts();
    await work();
    return disk.files.takeCosts();
  }

  test("concurrent writes share one sequential append and one sync", () =>
    simulate(async (host) => {
      const store = await createPartitions(host);
      await store.write([blobOf(1)]);
      const write = () => Promise.all([2, 3, 4].map((number) => store.write([blobOf(number)])));
      expect(await measure(host, write)).toEqual({
        seeks: 0,
        syncs: 1,
        bytesRead: 0,
        bytesWritten: 4096,
      });
    }));

  test("an append flushes the drive cache on macOS", () =>
    simulate(async (host) => {
      const store = await createPartitions(host);
      await store.write([blobOf(1)]);
      const { platform } = process;
      Object.defineProperty(process, "platform", { value: "darwin" });
      try {
        expect(await measure(host, () => store.write([blobOf(2)]))).toMatchObject({ syncs: 2 });
      } finally {
        Object.defineProperty(process, "platform", { value: platform });
      }
    }));

  test("a start reads no sealed table, and adjacent blobs take one seek", () =>
    simulate(async (host) => {
      const store = await createPartitions(host, [1, 2, 3], [4]);
      const read = () => Promise.all([1, 2, 3].map((number) => store.read(number)));
      expect(await measure(host, read)).toMatchObject({ seeks: 1, syncs: 0 });
      // The one block is the journal's header.
      const costs = await measure(host, () => host.startComponents());
      expect(costs).toMatchObject({ bytesRead: BLOCK_BYTES, bytesWritten: 0 });
    }));

  test("cleaning reads only live blobs, and takes eight syncs", () =>
    simulate(async (host) => {
      const store = await createPartitions(host, [1, 2, 3]);
      await store.delete([1, 2]);
      const costs = await measure(host, () => clean(store));
      expect(costs).toMatchObject({ bytesRead: BLOB_BYTES, syncs: 8 });
    }));
});
