import { expect, onTestFinished, test, vi } from "vitest";
import { listChangedPaths } from "../../../fs/snapshots/diff.ts";
import { type Inode, ROOT_INO, type Snapshot } from "../../../fs/store/schema.ts";
import { MetadataTransaction } from "../../../fs/store/transaction.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { MemoryStorage, ROOT } from "../core/fixture.ts";
import { openDirectly } from "../core/snapshot-fixture.ts";

const at = (name: string, directory = ROOT_INO) => ({ directory, name });

/** Writes inodes as earlier builds did, until the returned spy is restored. */
function omitHints() {
  const { put } = MetadataTransaction.prototype;
  const spy = vi.spyOn(MetadataTransaction.prototype, "put");
  onTestFinished(() => spy.mockRestore());
  return spy.mockImplementation(function (this: MetadataTransaction, table, key, item) {
    put.call(this, table, key, "lastEntry" in item ? { ...item, lastEntry: undefined } : item);
  });
}

async function start(hasHints = true) {
  const storage = new MemoryStorage();
  const fs = await storage.open();
  const omission = hasHints ? undefined : omitHints();
  const create = async (name: string, directory?: number, type: Inode["type"] = "file") =>
    (await fs.create(ROOT, at(name, directory), { type, attributes: {} })).value;
  return {
    fs,
    create,
    mkdir: (name: string, directory?: number) => create(name, directory, "directory"),
    write: (ino: number) => fs.write(ROOT, ino, 0, Uint8Array.of(1)),
    begin() {
      omission?.mockRestore();
      return fs.snapshots.create("older");
    },
    async diff(older: Snapshot) {
      const newer = await fs.snapshots.create("newer");
      await create("later");
      await fs.close();
      const client = new FakeClient(storage.cluster);
      const reads = vi.spyOn(client, "operate");
      const open = (snapshot: Snapshot) => openDirectly(storage, snapshot, client);
      const lines: string[] = [];
      for await (const each of listChangedPaths(await open(older), await open(newer)))
        lines.push([each.change, each.oldPath ?? [], each.path].flat().join(" "));
      return { lines: lines.sort(), readCount: reads.mock.calls.length };
    },
  };
}

test.each([true, false])("lists each kind of change (with hints: %s)", async (hasHints) => {
  const { fs, create, mkdir, write, begin, diff } = await start(hasHints);
  const [moved, gone] = [await mkdir("moved"), await mkdir("gone")];
  const [written, tagged] = [await create("written\n", moved), await create("tagged")];
  await create("same", moved);
  await create("file", gone);
  await create("replaced");
  const older = await begin();
  await write(written);
  await fs.changeXattr(ROOT, tagged, { name: "a", value: "b" });
  await fs.link(ROOT, tagged, at("link"));
  await fs.remove(ROOT, at("file", gone));
  await fs.removeDirectory(ROOT, at("gone"));
  await fs.snapshots.create("between");
  await create("temporary");
  await fs.rename(ROOT, at("temporary"), at("replaced"));
  await fs.rename(ROOT, at("moved"), at("here", await mkdir("deep", await mkdir("new"))));
  expect((await diff(older)).lines).toEqual([
    "added /link",
    "added /new",
    "added /new/deep",
    "added /replaced",
    "modified /",
    "modified /link",
    "modified /new/deep/here",
    "modified /new/deep/here/written\\x0a",
    "removed /gone",
    "removed /gone/file",
    "removed /replaced",
    "renamed /moved /new/deep/here",
  ]);
});

test("ignores an outdated hint whose name another file has taken", async () => {
  const { fs, create, write, begin, diff } = await start();
  const ino = await create("kept");
  await fs.link(ROOT, ino, at("reused"));
  await fs.remove(ROOT, at("reused"));
  await create("reused");
  const older = await begin();
  await write(ino);
  expect((await diff(older)).lines).toEqual(["modified /kept"]);
});

test("refuses a snapshot that a repair has marked as incomplete", async () => {
  const { begin, diff } = await start();
  const older = { ...(await begin()), isIncomplete: true };
  await expect(diff(older)).rejects.toMatchObject({ code: "IO" });
});

test("reads depend on the changes, and files without a hint share one walk", async () => {
  const countReads = async (directoryCount: number, changeCount: number, hasHints = true) => {
    const { create, mkdir, write, begin, diff } = await start(hasHints);
    const files: number[] = [];
    while (files.length < directoryCount)
      files.push(await create("file", await mkdir("b", await mkdir(`${files.length}`))));
    const older = await begin();
    for (const ino of files.slice(0, changeCount)) await write(ino);
    const { lines, readCount } = await diff(older);
    expect(lines).toHaveLength(changeCount);
    return readCount;
  };
  // In the large tree, each change can need its own page of the root, and of the root's versions.
  const few = await countReads(5, 5);
  expect(await countReads(1_500, 5)).toBeLessThanOrEqual(few + 2 * 5);
  expect(few).toBeLessThan(100);
  expect(await countReads(100, 10, false)).toBeLessThan(1.2 * (await countReads(100, 1, false)));
});
