import { randomBytes } from "node:crypto";
import { expect, onTestFinished, test } from "vitest";
import { MAX_OPEN_FILES } from "../../../osd/blob/file-reader.ts";
import { SegmentDirectory } from "../../../osd/blob/segment-files.ts";
import { inodeOf, recordSyncs } from "../../cluster/kv/recorded-syncs.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { canMountTmpfs, SmallDisk } from "../../monitor/process/small-disk.ts";

async function openDirectory(directory: string): Promise<SegmentDirectory> {
  const files = await SegmentDirectory.open(directory);
  onTestFinished(() => files.close());
  return files;
}

async function writeSegment(files: SegmentDirectory, segment: number, parts: Uint8Array[]) {
  const writer = await files.create(segment);
  await writer.append(parts).finally(() => writer.close());
}

test("reads concurrently from more segments than it keeps open", async () => {
  const files = await openDirectory(temporaryDirectory());
  const segments = Array.from({ length: MAX_OPEN_FILES + 20 }, (_, segment) => segment);
  await Promise.all(segments.map((each) => writeSegment(files, each, [Uint8Array.of(0, each)])));
  const twice = [...segments, ...segments];
  const found = await Promise.all(twice.map((segment) => files.read(segment, 1, 1)));
  expect(found.map(([byte]) => byte)).toEqual(twice.map((segment) => segment % 256));
});

test("keeps the order of appends that use and that bypass the page cache", async () => {
  const files = await openDirectory(temporaryDirectory());
  const writer = await files.create(1);
  // The first and the last two are aligned and large. The last exceeds the direct I/O buffer.
  const sizes = [[1 << 20], [100], [(1 << 20) - 100], [7, (1 << 20) - 7], [5, 17 << 20, 4_091]];
  const appends = sizes.map((lengths) => lengths.map((length) => randomBytes(length)));
  for (const parts of appends) await writer.append(parts);
  await writer.close();
  const expected = Buffer.concat(appends.flat());
  expect(await files.list()).toEqual(new Map([[1, expected.length]]));
  expect(expected.equals(await files.read(1, 0, expected.length))).toBe(true);
});

test("reports a truncated or removed segment", async () => {
  const files = await openDirectory(temporaryDirectory());
  await writeSegment(files, 7, [new Uint8Array(4), new Uint8Array(6)]);
  expect(await files.list()).toEqual(new Map([[7, 10]]));
  await expect(files.read(7, 5, 6)).rejects.toMatchObject({ code: "STORE_CORRUPT" });
  await files.remove(7);
  await expect(files.read(7, 0, 1)).rejects.toMatchObject({ code: "STORE_FAILED" });
});

test.runIf(canMountTmpfs())("an append that only partly fits fails with STORE_FULL", async () => {
  const disk = SmallDisk.mount(1 << 20);
  onTestFinished(() => disk.unmount());
  const parts = [new Uint8Array(700_000), new Uint8Array(700_000)];
  const appending = writeSegment(await openDirectory(disk.directory), 1, parts);
  await expect(appending).rejects.toMatchObject({ code: "STORE_FULL" });
});

test("syncs the directory entry of a new segment", async () => {
  const directory = temporaryDirectory();
  const files = await openDirectory(directory);
  const record = await recordSyncs(async () => (await files.list()).has(1));
  const writer = await files.create(1).finally(record.stop);
  expect(record.syncs).toEqual([{ inode: await inodeOf(directory), observed: true }]);
  await writer.close();
});
