/** The cost of small overwrites and their handling of corruption, observed at the store's disks. */
import { expect, test, vi } from "vitest";
import { createPrng, randomInt } from "../../../cluster/base/prng.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import { writeSize } from "../../../cluster/kv/store.ts";
import { blobKey, KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { fsck } from "../../../osd/store/fsck.ts";
import { EXTENT_BYTES, MAX_OVERLAYS_PER_CHUNK } from "../../../osd/store/object-data.ts";
import { changeOf, keyOf, write, writeFull } from "../../harness/conformance/object-store-suite.ts";
import { createMemoryObjectStore } from "./memory-object-store.ts";
import { storedJournalFile } from "./stored-journal-file.ts";

const SIZE = 4 << 20;
const BLOCK = new Uint8Array(4096).fill(2);
/** The numbers of the extent of the first chunk and of the first overlay. */
const FIRST_BASE = 1;
const FIRST_OVERLAY = FIRST_BASE + SIZE / EXTENT_BYTES;

/** Creates a store with one 4 MiB object whose data is not cached. */
async function createFixture() {
  const [meta, extents] = [new MemoryStore(), new MemoryStore()];
  const journal = storedJournalFile(new MemoryStore(), 1 << 20);
  const disks = { meta, guards: new MemoryStore(), blobs: new KvBlobStore(extents), journal };
  const store = await createMemoryObjectStore(disks);
  const object = await store.open(keyOf("a"));
  await writeFull(store, object, new Uint8Array(SIZE).fill(1));
  await store.sweep();
  const canOverwrite = (offset: number) =>
    store.canApply(
      object,
      changeOf(2, { keepBytes: SIZE, size: SIZE, writes: [{ offset, length: BLOCK.length }] }),
    );
  return {
    store,
    object,
    extents,
    disks,
    canOverwrite,
    async overwrite(offset: number): Promise<void> {
      expect(await canOverwrite(offset)).toBe(true);
      await write(store, object, BLOCK, { offset, keepBytes: SIZE, size: SIZE });
    },
    /** Starts to count I/O. Each write to the journal file or to a database counts as one sync. */
    countIo() {
      const reads = vi.spyOn(extents, "get");
      const appends = vi.spyOn(journal, "write");
      const databases = [vi.spyOn(meta, "batch"), vi.spyOn(extents, "batch")];
      return () => {
        const batches = databases.flatMap(({ mock }) => mock.calls.map(([writes]) => writes));
        const appended = appends.mock.calls.map(([, bytes]) => bytes.byteLength);
        return {
          reads: reads.mock.calls.length,
          syncs: appended.length + batches.length,
          bytes: [...appended, ...batches.flat().map(writeSize)].reduce((sum, n) => sum + n, 0),
        };
      };
    },
  };
}

test("a 4 KiB overwrite costs one sync and no read, and writes less than 5 KiB", async () => {
  const { overwrite, countIo } = await createFixture();
  const counted = countIo();
  await overwrite(100_000);
  expect(counted()).toMatchObject({ reads: 0, syncs: 1 });
  expect(counted().bytes).toBeLessThan(5 << 10);
});

test("random 4 KiB overwrites stay cheap when merges are included, and leak nothing", async () => {
  const { store, disks, overwrite, countIo } = await createFixture();
  const prng = createPrng(1);
  const count = 700;
  const counted = countIo();
  for (let done = 0; done < count; done++) {
    await overwrite(BLOCK.length * randomInt(prng, SIZE / BLOCK.length));
  }
  await store.sweep();
  const { syncs, bytes } = counted();
  expect(syncs / count).toBeLessThan(1.2);
  expect(bytes / count).toBeLessThan(32 << 10);
  for await (const finding of fsck(disks)) expect.unreachable(finding.text);
});

test.each([
  ["the bottom extent", FIRST_BASE, "262144 bytes at offset 0", { lost: 0, intact: 4096 }],
  ["an overlay", FIRST_OVERLAY, "4096 bytes at offset 4096", { lost: 4096, intact: 0 }],
])(
  "the loss of %s is found by reads, scrub, fsck and merges",
  async (_, number, range, offsets) => {
    const { store, object, extents, disks, overwrite, canOverwrite } = await createFixture();
    for (let block = 1; block <= MAX_OVERLAYS_PER_CHUNK; block++) await overwrite(4096 * block);
    await store.sweep();
    await extents.batch([{ type: "delete", key: blobKey(number) }]);
    expect(await store.read(object, offsets.lost, 4096)).toBe("corrupt");
    expect(await store.read(object, offsets.intact, 4096)).toHaveLength(4096);
    expect((await store.readStored(object, 0, SIZE)) === "corrupt").toBe(true);
    const findings: string[] = [];
    for await (const { text } of fsck(disks)) findings.push(text);
    expect(findings).toEqual([`object "a" in pool 1: ${range} are missing or corrupt`]);
    expect(await canOverwrite(200_000)).toBe(false);
    // Replacing an overlay does not deepen the chunk, so it needs no merge.
    expect(await canOverwrite(8192)).toBe(true);
  },
);
