import { describe, expect, test, vi } from "vitest";
import { concatBytes, utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { BlobStore } from "../../../osd/blob/blob-store.ts";
import { blobKey } from "../../../osd/blob/kv-blob-store.ts";
import {
  MAX_UNINDEXED_BLOBS,
  MIN_SEGMENT_BLOB_BYTES,
  SegmentBlobStore,
} from "../../../osd/blob/segment-blob-store.ts";
import { DiskFixture } from "../../sim/engine/disk-fixture.ts";
import { openStoredSegments, segmentComponents } from "./stored-segment-files.ts";

const DURABLE = { durable: true };
const LARGE = MIN_SEGMENT_BLOB_BYTES;

const blobOf = (number: number, size = LARGE) => ({ number, bytes: Buffer.alloc(size, number) });
const blobsOf = (...numbers: number[]) => numbers.map((number) => blobOf(number));
const nextTurn = () => new Promise((resolve) => setImmediate(resolve));

async function openInMemory(disk = new MemoryStore()) {
  const components = segmentComponents(disk);
  return { disk, ...components, store: await SegmentBlobStore.open(components) };
}

/** Lists the blobs, with a question mark after each one that has the wrong bytes. */
async function describeBlobs(store: BlobStore): Promise<string> {
  const found: string[] = [];
  for await (const number of store.list({ first: 0, end: 1000 })) {
    const bytes = await store.read(number).catch(() => undefined);
    const isIntact = bytes !== undefined && blobOf(number, bytes.byteLength).bytes.equals(bytes);
    found.push(isIntact ? `${number}` : `${number}?`);
  }
  return found.join(" ");
}

/** Delays the next segment read until `release` is called. */
function holdNextRead({ files }: Awaited<ReturnType<typeof openInMemory>>) {
  const { read } = files;
  let release = (): void => {};
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  vi.spyOn(files, "read").mockImplementationOnce((...range) => released.then(() => read(...range)));
  return release;
}

test("keeps only large blobs in segments, and lists both sizes in order", async () => {
  const { store, smallBlobs } = await openInMemory();
  await store.write([blobOf(1, LARGE - 1), blobOf(2), blobOf(3, 10), blobOf(4), blobOf(5, 10)]);
  expect(await describeBlobs(store)).toBe("1 2 3 4 5");
  expect(await describeBlobs(smallBlobs)).toBe("1 3 5");
  await store.delete([1, 2, 5, 9], DURABLE);
  expect(await describeBlobs(store)).toBe("3 4");
});

test("a blob that is written twice counts as live once", async () => {
  const { store } = await openInMemory();
  await store.write(blobsOf(1));
  await describeBlobs(store);
  await store.write(blobsOf(1));
  await describeBlobs(store);
  expect(store.usage()).toMatchObject([{ liveBytes: LARGE }]);
});

test("writes update the index only when enough blobs have accumulated", async () => {
  const { store, index, disk } = await openInMemory();
  const batch = vi.spyOn(index, "batch");
  const { bytes } = blobOf(1);
  await store.write(
    Array.from({ length: MAX_UNINDEXED_BLOBS - 1 }, (_, number) => ({ number, bytes })),
  );
  expect(batch).not.toHaveBeenCalled();
  await store.write(blobsOf(MAX_UNINDEXED_BLOBS));
  const components = segmentComponents(disk);
  const read = vi.spyOn(components.files, "read");
  const reopened = await SegmentBlobStore.open(components);
  expect(read).not.toHaveBeenCalled();
  expect(await reopened.read(MAX_UNINDEXED_BLOBS)).toBeDefined();
});

test("after a failed append, all writes and deletes fail (invariant R5)", async () => {
  const { store, files } = await openInMemory();
  const full = new ClusterError("STORE_FULL", "no space left");
  vi.spyOn(files, "create").mockRejectedValueOnce(full);
  await expect(store.write(blobsOf(1))).rejects.toBe(full);
  await expect(store.write([blobOf(2, 10)])).rejects.toBe(full);
  await expect(store.delete([1], DURABLE)).rejects.toBe(full);
  await store.close();
  await expect(store.read(1)).rejects.toMatchObject({ code: "STORE_CLOSED" });
});

describe("the cleaner", () => {
  test("waits for a read of the old location", async () => {
    const fixture = await openInMemory();
    const { store } = fixture;
    await store.write(blobsOf(1));
    const release = holdNextRead(fixture);
    const reading = store.read(1);
    const cleaning = store.clean(1);
    await nextTurn();
    release();
    expect(await reading).toHaveLength(LARGE);
    await cleaning;
    expect([...(await fixture.files.list()).keys()]).toEqual([2]);
  });

  test("does not resurrect a blob that is deleted during its relocation", async () => {
    const fixture = await openInMemory();
    const { store, disk } = fixture;
    await store.write(blobsOf(1, 2));
    const release = holdNextRead(fixture);
    const cleaning = store.clean(1);
    await nextTurn();
    const deleting = store.delete([1], DURABLE);
    await nextTurn();
    release();
    await Promise.all([cleaning, deleting]);
    expect(await describeBlobs(store)).toBe("2");
    expect(await describeBlobs(await openStoredSegments(disk))).toBe("2");
  });

  test("keeps a segment until its blob with a corrupt location is deleted", async () => {
    const { store, index } = await openInMemory();
    await store.write(blobsOf(1, 2));
    await describeBlobs(store);
    const key = concatBytes(utf8("b"), blobKey(1));
    await index.batch([{ type: "put", key, value: new Uint8Array(20) }], DURABLE);
    expect(await store.clean(1)).toMatchObject({ code: "STORE_CORRUPT" });
    expect(await describeBlobs(store)).toBe("1? 2");
    await store.delete([1], DURABLE);
    expect(await store.clean(1)).toBeUndefined();
    expect(await describeBlobs(store)).toBe("2");
    expect(store.usage()).toMatchObject([{ segment: 2, liveBytes: LARGE }]);
  });
});

describe("a power failure (invariant R7)", () => {
  const SEEDS = Array.from({ length: 60 }, (_, seed) => seed);

  /** Cuts the power at a seed-dependent time after `act` starts, and reopens the store. */
  async function crashDuring(seed: number, act: (store: SegmentBlobStore) => Promise<unknown>) {
    const host = new DiskFixture(seed, { syncMsMean: 1 });
    const open = () => host.waitFor(host.disk.open().then(openStoredSegments));
    const before = await open();
    await host.waitFor(before.write(blobsOf(1, 2, 3)));
    await host.waitFor(before.delete([2], DURABLE));
    let isAcknowledged = false;
    void act(before).then(() => {
      isAcknowledged = true;
    });
    await host.scheduler.run(() => isAcknowledged, host.scheduler.nowMs + seed / 6);
    host.disk.crash();
    const store = await open();
    return { host, store, isAcknowledged, blobs: await host.waitFor(describeBlobs(store)) };
  }

  test("keeps every acknowledged write", async () => {
    const outcomes = new Set<string>();
    for (const seed of SEEDS) {
      const { isAcknowledged, blobs } = await crashDuring(seed, (store) => store.write(blobsOf(4)));
      if (isAcknowledged) outcomes.add(blobs);
    }
    expect([...outcomes]).toEqual(["1 3 4"]);
  });

  test("during cleaning loses no blob and leaks no space", async () => {
    const segmentsLeft = new Set<string>();
    for (const seed of SEEDS) {
      const { host, store, blobs } = await crashDuring(seed, (before) => before.clean(1));
      expect(blobs).toBe("1 3");
      const usage = store.usage();
      segmentsLeft.add(usage.map(({ segment }) => segment).join(" "));
      expect(usage.reduce((sum, { liveBytes }) => sum + liveBytes, 0)).toBe(2 * LARGE);
      await host.waitFor(store.delete([1, 3], DURABLE));
      for (const { segment } of usage) await host.waitFor(store.clean(segment));
      expect(store.usage()).toEqual([]);
    }
    expect(segmentsLeft).toEqual(new Set(["1", "1 2", "2"]));
  });
});

test.each(["s", "u", "su", "csu"])(
  "the cleaner keeps live blobs without the records %s",
  async (kinds) => {
    const { disk, index, store } = await openInMemory();
    await store.write(blobsOf(1, 2, 3));
    expect(await describeBlobs(store)).toBe("1 2 3");
    for (const [key] of await index.getRange({})) {
      if (utf8(kinds).includes(key[0] ?? 0)) await index.batch([{ type: "delete", key }], DURABLE);
    }
    const { store: reopened } = await openInMemory(new MemoryStore(disk));
    await reopened.delete([2], DURABLE);
    for (const { segment } of reopened.usage()) await reopened.clean(segment);
    expect(await describeBlobs(reopened)).toBe("1 3");
  },
);
