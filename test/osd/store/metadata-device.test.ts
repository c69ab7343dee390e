import { cp, mkdir, readdir, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { readIdentity, storeDirectory } from "../../../osd/daemon/data-directory.ts";
import { directoryDisk } from "../../../osd/daemon/directory-disk.ts";
import { DiskSpace } from "../../../osd/store/disk-space.ts";
import { metadataPathOf } from "../../../osd/store/metadata-device.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { fsckDirectory, openStoreCopy } from "../../../osd/store/offline-store.ts";
import {
  expectBytes,
  keyOf,
  patternOf,
  writeFull,
} from "../../harness/conformance/object-store-suite.ts";
import { hashFiles } from "../../harness/corrupt-file.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { canMountTmpfs, SmallDisk } from "../../monitor/process/small-disk.ts";

const DATA = patternOf(100_000, 1);

/** Reports an empty device, because the disk of the temporary directories may be nearly full. */
async function relocateIndex(store: ObjectStore): Promise<void> {
  const usage = { totalBytes: 2 ** 40, usedBytes: 0, freeBytes: 2 ** 40, reserveBytes: 0 };
  const spy = vi.spyOn(DiskSpace.prototype, "readUsage").mockResolvedValue(usage);
  await store.relocateIndex?.().finally(() => spy.mockRestore());
}

async function createOsd(mount: string | undefined, { movesIndex = false } = {}) {
  const root = temporaryDirectory();
  const disk = directoryDisk(root, undefined, mount);
  const identity = await disk.claim("cluster");
  const created = await disk.open(identity);
  await writeFull(created, await created.open(keyOf("a")), DATA);
  for (let step = 0; step < 4; step++) await created.space();
  await disk.record(identity, osdId(0));
  if (movesIndex) await relocateIndex(created);
  await created.close();
  /** Starts the OSD, reads its object, and returns its space. */
  const restart = async (newMount?: string) => {
    const again = directoryDisk(root, undefined, newMount);
    const store = await again.open(await again.claim("cluster"));
    try {
      expectBytes(await store.read(await store.open(keyOf("a")), 0, DATA.length), DATA);
      return await store.space();
    } finally {
      await store.close();
    }
  };
  return {
    root,
    directory: storeDirectory(root),
    metadata: metadataPathOf(mount ?? "", identity.uuid),
    restart,
  };
}

test.each([false, true])(
  "restarts and offline tools find the device (index moved: %s)",
  async (movesIndex) => {
    const { root, directory, metadata, restart } = await createOsd(temporaryDirectory(), {
      movesIndex,
    });
    expect((await readdir(metadata)).includes("index")).toBe(movesIndex);
    expect((await readdir(join(directory, "partitions"))).includes("index")).toBe(!movesIndex);
    expect((await readIdentity(root))?.format).toBe(movesIndex ? 5 : 4);
    expect(await readdir(metadata)).toEqual(expect.arrayContaining(["journal", "meta", "witness"]));
    const before = await hashFiles(metadata);
    for await (const finding of fsckDirectory({ directory })) expect.fail(finding.text);
    const copy = await openStoreCopy(directory);
    expect((await copy.store.open(keyOf("a"))).head?.size).toBe(DATA.length);
    await copy.close();
    expect(await hashFiles(metadata)).toEqual(before);
    await restart();
  },
);

test.each(["metadata/index", "partitions/index-moved"])(
  "needs a repair without %s",
  async (path) => {
    const { directory, restart } = await createOsd(temporaryDirectory(), { movesIndex: true });
    await rm(join(directory, path), { recursive: true });
    await expectRejection(restart(), "STORE_CORRUPT");
    for await (const finding of fsckDirectory({ directory, shouldRepair: true }))
      expect(finding.isRepaired).toBe(true);
    await restart();
  },
);

test("corrects the index of another OSD, and counts that as a repair", async () => {
  const create = () => createOsd(temporaryDirectory(), { movesIndex: true });
  const [own, other] = [await create(), await create()];
  await rm(join(own.metadata, "index"), { recursive: true });
  await rename(join(other.metadata, "index"), join(own.metadata, "index"));
  await own.restart();
  expect(await readdir(own.directory)).toContain("repairs");
});

test("reports an unreadable device as a disk failure", async () => {
  const { metadata, restart } = await createOsd(temporaryDirectory());
  await rm(join(metadata, "generation"));
  await mkdir(join(metadata, "generation"));
  await expect(restart()).rejects.toMatchObject({ code: "STORE_FAILED" });
});

test("refuses an unmounted or swapped device, and follows one that has moved", async () => {
  const [mount, moved] = [temporaryDirectory(), temporaryDirectory()];
  const { directory, restart } = await createOsd(mount);
  await rename(mount, moved);
  await mkdir(mount);
  await expectRejection(restart(mount), "STORE_FAILED");
  await expectRejection(openStoreCopy(directory), "STORE_FAILED");
  expect(await readdir(mount)).toEqual([]);
  await createOsd(mount);
  await expectRejection(restart(mount), "STORE_FAILED");
  await restart(moved);
  await rm(join(directory, "metadata"));
  await expectRejection(restart(), "CONFIG_INVALID");
  await restart(moved);
});

test("refuses an outdated copy of either device", async () => {
  const [mount, copy] = [temporaryDirectory(), temporaryDirectory()];
  const { directory, restart } = await createOsd(mount);
  await cp(mount, copy, { recursive: true });
  await restart(copy);
  await expectRejection(restart(mount), "STORE_FAILED");
  await writeFile(join(directory, "generation"), "1\n");
  await expectRejection(restart(), "STORE_FAILED");
});

test.each([1, 2])(
  "starts after a crash that left the data device at generation %i",
  async (generation) => {
    const { directory, metadata, restart } = await createOsd(temporaryDirectory());
    await writeFile(join(metadata, "generation"), "2 pending\n");
    await writeFile(join(directory, "generation"), `${generation}\n`);
    await restart();
  },
);

test("an existing OSD does not take a new, empty device", async () => {
  const { restart } = await createOsd(undefined);
  await expectRejection(restart(temporaryDirectory()), "CONFIG_INVALID");
  expect((await restart()).metadata).toBeUndefined();
});

test.runIf(canMountTmpfs())("starts with a full device, and reports it", async () => {
  const disk = SmallDisk.mount(64 << 20);
  onTestFinished(() => disk.unmount());
  const { restart } = await createOsd(disk.directory);
  await expect(writeFile(join(disk.directory, "filler"), Buffer.alloc(64 << 20))).rejects.toThrow();
  const { usedBytes = 0, totalBytes = 0 } = (await restart()).metadata ?? {};
  expect(usedBytes).toBeGreaterThan(totalBytes);
});
