/** Backups and restores of file systems (invariant P25). */
import { randomBytes } from "node:crypto";
import { expect, test, vi } from "vitest";
import { entryPage, type SavedInode, savedInode } from "../../../../admin/backup/files/format.ts";
import { openLocalCopies } from "../../../../admin/backup/files/local-copies.ts";
import { sleep } from "../../../../cluster/base/clock.ts";
import { Latch } from "../../../../cluster/base/waiters.ts";
import { encode } from "../../../../cluster/wire/codec.ts";
import { isExportedBy } from "../../../../fs/catalog/record.ts";
import { openStore, repairFileSystem } from "../../../../fs/check/repair.ts";
import { hashName } from "../../../../fs/core/directories.ts";
import type { FileSystem } from "../../../../fs/core/file-system.ts";
import * as schema from "../../../../fs/store/schema.ts";
import { LAYOUT, ROOT, skipToNextShard } from "../../../fs/core/fixture.ts";
import { waitUntilIdle } from "../../../fs/core/snapshot-fixture.ts";
import { describeTree, runRestore } from "../../../fs/snapshots/restore-fixture.ts";
import { createCheckContext } from "../../../harness/check-context.ts";
import { expectRejection } from "../../../harness/expect-rejection.ts";
import { at, type FileBackupFixture, forgeInode, startFiles } from "./fixture.ts";

const { OBJECT_SIZE } = schema;

async function expectCopy(fixture: FileBackupFixture, files: FileSystem, name = "copy") {
  expect(await fixture.check(name)).toEqual([]);
  const copy = await fixture.openRestored(name);
  expect(await describeTree(copy)).toEqual(await describeTree(files));
  expect(copy.usage.usedBytes).toBe(files.usage.usedBytes);
}

async function lose(
  fixture: FileBackupFixture,
  files: FileSystem,
  table: schema.Table,
  key: number,
) {
  await files.close();
  const store = await openStore(fixture.environment, fixture.client, LAYOUT);
  await store.transact((transaction) => transaction.delete(table, key));
  await store.close();
  return await fixture.open();
}

test("restores everything, and downloads each chunk once", async () => {
  const { fixture, files: first } = await startFiles(600);
  await first.close();
  await skipToNextShard(fixture.client, LAYOUT);
  const files = await fixture.open();
  await files.create(ROOT, at("only in the journal"), { type: "fifo", attributes: {} });
  const backup = await fixture.backUp(files);
  await backup.prove();
  const get = vi.spyOn(fixture.store, "get");
  expect(await backup.restore("copy")).toMatchObject({ restored: 608, failed: 0 });
  const chunks = get.mock.calls.flat().filter((name) => name.includes("chunk"));
  expect(chunks.sort()).toEqual(fixture.store.find("chunk").sort());
  await expectCopy(fixture, files);
  expect(await backup.restore("one", { stagedPath: ["dir", "7"] })).toMatchObject({ restored: 3 });
});

test.each([
  { count: 520, size: 10 << 10, downloads: 4 },
  { count: 1, size: 12 * OBJECT_SIZE, downloads: 12 },
])("a restore of $count files overlaps its downloads", async ({ count, size, downloads }) => {
  const { fixture, files } = await startFiles();
  const add = async (_: unknown, n: number) => {
    const { value } = await files.create(ROOT, at(`${n}`), { type: "file", attributes: {} });
    await files.write(ROOT, value, 0, randomBytes(size));
  };
  await Promise.all(Array.from({ length: count }, add));
  const backup = await fixture.backUp(files);
  const { objects } = fixture.store;
  let [running, peak] = [0, 0];
  vi.spyOn(fixture.store, "get").mockImplementation(async (name) => {
    peak = Math.max(peak, ++running);
    for (let turn = 0; turn < 20; turn++) await new Promise(setImmediate);
    running -= 1;
    return objects.get(name)?.data;
  });
  await backup.restore("copy");
  expect(peak).toBeGreaterThanOrEqual(downloads);
});

test("rereads only changed inodes, even after an overwrite that keeps the mtime", async () => {
  const { fixture, files, large } = await startFiles(100);
  await files.write(ROOT, large, 0, randomBytes(3 * OBJECT_SIZE));
  await files.snapshots.delete((await fixture.backUp(files)).snapshot.id);
  await waitUntilIdle(fixture, files);
  const { mtimeNs } = await files.getAttributes(large);
  await files.write(ROOT, large, 5, Buffer.from("overwritten"));
  await files.setAttributes(ROOT, large, { mtimeNs });
  await files.rename(ROOT, at("dir"), at("moved"));
  const operate = vi.spyOn(fixture.client, "operate");
  const backup = await fixture.backUp(files);
  expect(operate.mock.calls.filter(([{ object }]) => object.includes(".data."))).toHaveLength(4);
  expect(backup.newBytes).toBeLessThan(1.1 * OBJECT_SIZE);
  await backup.restore("copy");
  await expectCopy(fixture, files);
});

test("fails if the snapshot is deleted after the listing", async () => {
  const { fixture, files } = await startFiles();
  const backup = fixture.backUp(files, (item) => ({
    ...item,
    async read() {
      for (const { id } of await files.snapshots.list()) await files.snapshots.delete(id);
      return await item.read?.();
    },
  }));
  await expectRejection(backup, "STALE");
});

test.each(["extent", "inode"])(
  "flags lost items, and names them in a restore: %s",
  async (kind) => {
    const { fixture, files, large } = await startFiles();
    const [table, key] =
      kind === "inode" ? [schema.inodeTable(large), large] : [schema.extentTable(large), 0];
    const backup = await fixture.backUp(await lose(fixture, files, table, key));
    expect(backup.missingCount).toBe(1);
    await backup.prove();
    expect(await backup.restore("copy")).toMatchObject({ failed: 1, items: [{ path: "large" }] });
    const copy = await fixture.openRestored("copy");
    const read = () => copy.read(ROOT, large, { offset: 0, length: 1 });
    await expectRejection(copy.lookup(ROOT, at("large")).then(read), "IO");
  },
);

test("deletes nothing that a damaged directory may have had, and keeps its orphans", async () => {
  const { fixture, files, dir } = await startFiles(260);
  await (await fixture.backUp(files)).restore("live");
  await files.setAttributes(ROOT, dir, {});
  await files.snapshots.delete((await files.snapshots.list())[0]?.id ?? 0);
  await waitUntilIdle(fixture, files);
  const backup = await fixture.backUp(
    await lose(fixture, files, schema.entryTable(dir), hashName("7")),
  );
  await backup.restore("staging", { stagedPath: ["dir"] });
  const record = await fixture.fileSystems.require("staging");
  const [snapshot] = await (await fixture.fileSystems.openSnapshots(record)).listSnapshots();
  const origin = { ...record, snapshotId: snapshot?.id ?? 0 };
  const options = { origin, fileSystem: "live", path: "/dir", deletesNewer: true };
  expect(await runRestore(await fixture.openRestored("live"), options)).toEqual({ "/dir": "IO" });
  expect(await backup.restore("copy")).toMatchObject({ restored: 267, items: [{ path: "dir" }] });
  await repairFileSystem(fixture.environment, "copy", createCheckContext(fixture.client));
  const paths = Object.keys(await describeTree(await fixture.openRestored("copy")));
  expect(paths).toContain("/lost+found");
});

/** The file has four extents. In "live" it has moved, one extent differs, and another is lost. */
async function stageChangedFile(isDryRun: boolean) {
  const { fixture, files, large, small, dir } = await startFiles();
  const { fileSystems, store, series } = fixture;
  await files.rename(ROOT, at("large"), at("large", dir));
  await files.write(ROOT, small, 0, randomBytes(OBJECT_SIZE));
  for (let index = 0; index < 4; index++)
    await files.write(ROOT, large, index * OBJECT_SIZE, randomBytes(OBJECT_SIZE));
  const backup = await fixture.backUp(files);
  await backup.restore("live");
  const [live, record] = [await fixture.openRestored("live"), await fileSystems.require("live")];
  await live.rename(ROOT, at("dir"), at("moved"));
  await live.write(ROOT, large, 5, Buffer.from("changed"));
  await live.setAttributes(ROOT, large, { mtimeNs: (await files.getAttributes(large)).mtimeNs });
  const { object = 0 } = (await live.findExtent(large, OBJECT_SIZE)) ?? {};
  await fixture.client.operate(schema.dataAddress(record, object), [{ type: "remove" }]);
  await live.snapshots.create("any");
  const readLocal = await openLocalCopies(fileSystems, record, "/moved", series);
  const get = vi.spyOn(store, "get");
  await backup.restore("staging", { stagedPath: ["dir"], isDryRun, readLocal });
  const sizes = get.mock.calls.map(([name]) => store.objects.get(name)?.data.length ?? 0);
  const staging = await fileSystems.require("staging");
  const [snapshot] = await (await fileSystems.openSnapshots(staging)).listSnapshots();
  const origin = { ...staging, snapshotId: snapshot?.id ?? 0 };
  const options = { origin, fileSystem: "live", path: "/dir", toPath: "/moved", isDryRun };
  const downloads = sizes.filter((size) => size >= OBJECT_SIZE).length;
  return { files, live, small, dir, downloads, copy: () => runRestore(live, options) };
}

test("downloads only differing extents, and restores a file that changes after the staging", async () => {
  const { files, live, small, dir, downloads, copy } = await stageChangedFile(false);
  expect(downloads).toBe(2);
  await live.write(ROOT, small, 0, Buffer.from("later"));
  await copy();
  expect(await describeTree(live, dir)).toEqual(await describeTree(files, dir));
});

test("a dry run downloads no extent, and tells changed files from unchanged ones", async () => {
  const { downloads, copy } = await stageChangedFile(true);
  expect(downloads).toBe(0);
  expect(await copy()).toMatchObject({ "/moved/large": "restored", "/moved/\xff": "unchanged" });
});

test("reports the loss of any chunk", async () => {
  const { fixture, files, large } = await startFiles();
  await files.write(ROOT, large, 0, randomBytes(OBJECT_SIZE));
  const backup = await fixture.backUp(files);
  const get = vi.spyOn(fixture.store, "get");
  for (const [number, lost] of fixture.store.find("chunk").entries()) {
    get.mockImplementation(async (name) =>
      name === lost ? undefined : fixture.store.objects.get(name)?.data,
    );
    expect((await backup.restore(`${number}`))?.failed).toBeGreaterThan(0);
    await expectRejection(backup.prove(), "IO");
  }
});

test("resumes after a crash at any request", async () => {
  const { fixture, files } = await startFiles(2);
  const backup = await fixture.backUp(files);
  const operate = fixture.client.operate.bind(fixture.client);
  let left = 0;
  vi.spyOn(fixture.client, "operate").mockImplementation((...parameters) =>
    left-- > 0 ? operate(...parameters) : Promise.reject(new Error("crash")),
  );
  for (let step = 0; ; step++) {
    left = step;
    await backup.restore(`${step}`).catch(() => {});
    if (left >= 0) return expect(step).toBeGreaterThan(15);
    left = Infinity;
    const record = await fixture.fileSystems.catalog.read(`${step}`);
    expect(record && isExportedBy("default", record)).toBeFalsy();
    await backup.restore(`${step}`);
    await expectCopy(fixture, files, `${step}`);
  }
});

test("waits for a slow shard", async () => {
  const { fixture, files, dir } = await startFiles(90);
  const xattr = { name: "large", value: "x".repeat(64 << 10) };
  for (let ino = dir; ino < files.usage.nextIno; ino++) await files.changeXattr(ROOT, ino, xattr);
  const backup = await fixture.backUp(files);
  const operate = fixture.client.operate.bind(fixture.client);
  vi.spyOn(fixture.client, "operate").mockImplementation(async (address, steps, options) => {
    if (address.object.includes(".shard.") && steps[0]?.type === "create")
      await sleep(fixture.clock, 20_000);
    return await operate(address, steps, options);
  });
  const ticker = setInterval(() => fixture.clock.advance(100), 1);
  await backup.restore("copy").finally(() => clearInterval(ticker));
  await expectCopy(fixture, files);
});

test("fences a paused restore", async () => {
  const { fixture, files } = await startFiles();
  const backup = await fixture.backUp(files);
  const [paused, resumed] = [new Latch(), new Latch()];
  vi.spyOn(fixture.store, "get").mockImplementationOnce(async (name) => {
    paused.release();
    await resumed.released;
    return fixture.store.objects.get(name)?.data;
  });
  const sessions = vi.spyOn(fixture.environment, "openLockClient");
  const first = backup.restore("copy");
  await paused.released;
  await backup.restore("copy");
  const copy = await fixture.openRestored("copy");
  await copy.remove(ROOT, at("large"));
  await copy.close();
  const shard = schema.shardAddress(await fixture.fileSystems.require("copy"), 0);
  const late = sessions.mock.results[0]?.value.client.operate(shard, [{ type: "remove" }]);
  expect(await late).toMatchObject({ failure: { code: "BLOCKED" } });
  resumed.release();
  await expectRejection(first, "INTERRUPTED");
  expect(await describeTree(await fixture.openRestored("copy"))).not.toHaveProperty("/large");
});

const withEntries =
  (ino: number, ...names: string[]) =>
  () => ({
    contents: encode(
      entryPage,
      names.map((name) => ({ name, ino })),
    ),
  });

test.each<[string, "dir" | "small", (saved: SavedInode) => Partial<SavedInode>]>([
  ["cycle", "dir", withEntries(1, "up")],
  ["dot name", "dir", withEntries(2, "..")],
  ["slash", "dir", withEntries(2, "a/b")],
  ["duplicate", "dir", withEntries(2, "a", "a")],
  ["inode number", "dir", withEntries(2 ** 52, "a")],
  ["size", "small", ({ inode }) => ({ inode: { ...inode, size: 2 ** 52 } })],
  ["extent", "small", () => ({ contents: Buffer.alloc(3) })],
])("rejects a forged %s", async (_, victim, change) => {
  const { fixture, files, ...inos } = await startFiles();
  const backup = await fixture.backUp(
    files,
    forgeInode(inos[victim], (saved) => encode(savedInode, { ...saved, ...change(saved) })),
  );
  await expectRejection(backup.restore("copy"), "IO");
  await expectRejection(backup.prove(), "IO");
});

test("the proof compares the data", async () => {
  const { fixture, files, small } = await startFiles();
  const forge = forgeInode(small, (saved) =>
    encode(savedInode, { ...saved, contents: Buffer.of(9, 9) }),
  );
  await expectRejection((await fixture.backUp(files, forge)).prove(), "IO");
});

test("temporary snapshots are hidden, and outside the limit", async () => {
  const { fixture, files } = await startFiles();
  await files.snapshots.create(`${schema.BACKUP_SNAPSHOT_PREFIX}1`);
  for (let count = 0; count < schema.MAX_SNAPSHOTS; count++)
    await files.snapshots.create(`${count}`);
  await files.snapshots.create(`${schema.BACKUP_SNAPSHOT_PREFIX}2`);
  await files.close();
  expect(await (await fixture.open()).snapshots.list()).toHaveLength(schema.MAX_SNAPSHOTS);
});
