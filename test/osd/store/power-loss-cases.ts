/** Operations of the on-disk store, with what must hold if the power fails during or after each. */
import { expect } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { PartitionedBlobStore } from "../../../osd/blob/partitioned-blob-store.ts";
import { BLOCK_BYTES } from "../../../osd/store/journal-block.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import type { CrashCase } from "../../sim/engine/crash-points.ts";
import { FileStoreHost } from "./file-store-host.ts";
import { PARTITIONS_PATH } from "./sim-platform.ts";

export const BLOB_BYTES = 1000;
export const blobOf = (number: number) => ({ number, bytes: Buffer.alloc(BLOB_BYTES, number) });
export const createHost = (seed: number) =>
  new FileStoreHost(seed, { journalBytes: 8 * BLOCK_BYTES });

/** Opens a store with one sealed partition for each list of blob numbers. */
export async function createPartitions(host: FileStoreHost, ...partitions: number[][]) {
  for (const numbers of partitions) {
    const { blobs } = await host.startComponents();
    await blobs.write(numbers.map(blobOf));
    await blobs.close();
  }
  return (await host.startComponents()).blobs;
}

/** Cleans the partition with the highest share of garbage. */
export function clean(store: PartitionedBlobStore) {
  const [candidate] = store.units.byGarbageShare(0.01);
  return store.clean(assertDefined(candidate, "a partition with garbage")[0]);
}

/** Restarts with a full verification. The blobs in `optional` may or may not exist. */
export async function expectBlobs(host: FileStoreHost, numbers: number[], optional: number[] = []) {
  const { blobs } = await host.startComponents({ verifyAll: true });
  const listed: number[] = [];
  for await (const number of blobs.list({ first: 0, end: 100 })) {
    listed.push(number);
    expect(blobOf(number).bytes.equals((await blobs.read(number)) ?? Buffer.of())).toBe(true);
  }
  expect(listed.filter((number) => !optional.includes(number))).toEqual(numbers);
  expect([blobs.units.liveBytes, host.repairs]).toEqual([listed.length * BLOB_BYTES, []]);
  const names = await host.disk.files.mount().readdir(PARTITIONS_PATH);
  expect(names.filter((name) => blobs.units.get(name) === undefined)).toEqual(["index"]);
}

export function commitRecord(store: ObjectStore): Promise<void> {
  const record = { type: "put", key: utf8("key"), value: Buffer.alloc(3000, 1) } as const;
  return store.commit({ sequencer: "test", records: [record] });
}

export async function hasRecord(store: ObjectStore): Promise<boolean> {
  for await (const [, value] of store.scanRecords({})) return value !== undefined;
  return false;
}

async function createOpenPartition(host: FileStoreHost): Promise<PartitionedBlobStore> {
  const store = await createPartitions(host);
  await store.write([1, 2].map(blobOf));
  await store.delete([1]);
  return store;
}

export const CRASH_CASES: Record<string, (host: FileStoreHost) => Promise<CrashCase>> = {
  async writing(host) {
    const store = await createPartitions(host);
    return {
      work: () => store.write([1, 2].map(blobOf)),
      check: (isDone) => (isDone ? expectBlobs(host, [1, 2]) : expectBlobs(host, [], [1, 2])),
    };
  },
  async sealing(host) {
    const store = await createOpenPartition(host);
    return { work: () => store.close(), check: () => expectBlobs(host, [2]) };
  },
  async recovery(host) {
    await createOpenPartition(host);
    return { work: () => host.startComponents(), check: () => expectBlobs(host, [2]) };
  },
  async cleaning(host) {
    const store = await createOpenPartition(host);
    // The first call only seals the partition.
    await clean(store);
    return { work: () => clean(store), check: () => expectBlobs(host, [2]) };
  },
  async journaling(host) {
    const store = await host.startOpen();
    return {
      work: () => commitRecord(store),
      async check(isDone) {
        const isKept = await hasRecord(await host.startOpen());
        if (isDone) expect(isKept).toBe(true);
      },
    };
  },
};
