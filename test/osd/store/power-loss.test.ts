/** Durability and I/O budgets of the on-disk store, on the simulated file system. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { BLOCK_BYTES } from "../../../osd/store/journal-block.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { NO_DISK_FAULTS } from "../../sim/engine/disk.ts";
import { FileStoreHost } from "./file-store-host.ts";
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

  // On macOS, each append takes a second sync to flush the drive cache.
  const testSyncCount = test.skipIf(process.platform === "darwin");

  testSyncCount("concurrent writes share one sequential append and one sync", () =>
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
    }),
  );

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

  test.each([
    ["hdd", 1_048_576, 0],
    ["hdd", 4096, 300],
    ["ssd", 1_048_576, 300],
  ] as const)("an %s with %i descriptors reopens %i of 300 tables", async (type, limit, count) => {
    const platform = { detectDeviceClass: async () => type, readMaxOpenFiles: async () => limit };
    const host = new FileStoreHost(1, platform);
    const { files } = await host.waitFor(createPartitions(host));
    const [vfs, paths] = [
      host.disk.files.mount(),
      Array.from({ length: 300 }, (_, at) => `/${at}`),
    ];
    const forAll = <T>(work: (path: string) => Promise<T>) =>
      host.waitFor(Promise.allSettled(paths.map(work)));
    await forAll((path) => vfs.writeFile(path, "x"));
    await forAll((path) => files.read(path, 0, 1));
    const onUnhandled = vi.fn();
    process.on("unhandledRejection", onUnhandled);
    onTestFinished(() => void process.off("unhandledRejection", onUnhandled));
    // Only a file that is still open can be read after its removal.
    await forAll((path) => vfs.rm(path));
    const results = await forAll((path) => files.read(path, 0, 1));
    expect(results.filter(({ status }) => status === "rejected")).toHaveLength(count);
    expect(onUnhandled).not.toHaveBeenCalled();
  });

  testSyncCount("cleaning reads only live blobs, and takes eight syncs", () =>
    simulate(async (host) => {
      const store = await createPartitions(host, [1, 2, 3]);
      await store.delete([1, 2]);
      const costs = await measure(host, () => clean(store));
      expect(costs).toMatchObject({ bytesRead: BLOB_BYTES, syncs: 8 });
    }),
  );
});
