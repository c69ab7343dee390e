/** KvStore conformance and corruption tests that need many real syncs or a simulated disk. */
import { truncate } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import { openChecksummedStore } from "../../../cluster/kv/checksummed-store.ts";
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import type { KvStore } from "../../../cluster/kv/store.ts";
import { kvStoreSuite, put } from "../../harness/conformance/kv-store-suite.ts";
import { flipBit, largestFile } from "../../harness/corrupt-file.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { DiskFixture } from "../../sim/engine/disk-fixture.ts";

const OPTIONS = { name: "the store under test", remedy: "restore it" };
const DURABLE = { durable: true };
/** Buffers that a few entries fill, so that flushes and compactions happen. */
const SMALL_BUFFERS = { writeBufferBytes: 64 << 10, cacheBytes: 64 << 10, compression: false };

const openChecksummed = async (directory: string) =>
  openChecksummedStore(await openLevelStore({ create: true, directory }), OPTIONS);

function suiteOnDisk(name: string, open: (directory: string) => Promise<KvStore>): void {
  kvStoreSuite(name, () => {
    const directory = join(temporaryDirectory(), "a", "store");
    return { persistent: true, open: () => open(directory) };
  });
}

suiteOnDisk("LevelStore with default options", (directory) =>
  openLevelStore({ create: true, directory }),
);
suiteOnDisk("LevelStore with small buffers", (directory) =>
  openLevelStore({ create: true, directory, ...SMALL_BUFFERS }),
);
suiteOnDisk("ChecksummedStore on LevelDB", openChecksummed);

kvStoreSuite("ChecksummedStore on a simulated disk", () => {
  const fixture = new DiskFixture(1);
  const open = async () => openChecksummedStore(await fixture.disk.open(), OPTIONS);
  return { persistent: true, open, dispose: fixture.runInBackground() };
});

/** LevelDB's log consists of 32 KiB blocks. After a bad record it skips to the next block. */
describe("a corrupt LevelDB log", () => {
  const BLOCK_BYTES = 32 << 10;
  const BATCHES = 300;

  async function writeBatches() {
    const directory = temporaryDirectory();
    const store = await openChecksummed(directory);
    for (let number = 0; number < BATCHES; number++) {
      await store.batch([put(`key ${number}`, "x".repeat(1000))], DURABLE);
    }
    await store.close();
    return { directory, log: await largestFile(directory, ".log") };
  }

  test.each<[where: string, offsetOf: (size: number) => number]>([
    ["in the initial batch", () => 100],
    ["later in the first block", () => 20_000],
    ["in a middle block", () => 4 * BLOCK_BYTES + 5000],
    ["in the penultimate block", (size) => (Math.floor(size / BLOCK_BYTES) - 1) * BLOCK_BYTES + 50],
  ])("is detected after a bit flip %s", async (_, offsetOf) => {
    const { directory, log } = await writeBatches();
    await flipBit(log.path, offsetOf(log.size));
    const level = await openLevelStore({ create: true, directory });
    await expect(openChecksummedStore(level, OPTIONS)).rejects.toMatchObject({
      code: "STORE_CORRUPT",
      message: expect.stringMatching(/missing.*; restore it$/),
    });
    const survivors = await level.getRange({ gte: utf8("key "), lt: utf8("key!") });
    expect(survivors.map(([key]) => decodeUtf8(key))).toContain(`key ${BATCHES - 1}`);
    expect(survivors.length).toBeLessThan(BATCHES);
    await level.close();
  });

  test("loses only its last batch if it is truncated", async () => {
    const { directory, log } = await writeBatches();
    await truncate(log.path, log.size - 700);
    const store = await openChecksummed(directory);
    expect(await store.getRange({})).toHaveLength(BATCHES - 1);
    await store.batch([put("more", "x")], DURABLE);
    await store.close();
    const reopened = await openChecksummed(directory);
    expect(await reopened.get(utf8("more"))).toEqual(utf8("x"));
    await reopened.close();
  });
});
