/** Restores from snapshots (invariant H9). */
import { expect, test, vi } from "vitest";
import { changeOf } from "../../../fs/core/inodes.ts";
import type { NewFile } from "../../../fs/core/types.ts";
import { handleSnapshotRequest } from "../../../fs/daemon/admin-handler.ts";
import { RestoreTasks } from "../../../fs/daemon/restore-tasks.ts";
import { walkPath } from "../../../fs/snapshots/files.ts";
import type { RestoreOptions } from "../../../fs/snapshots/restore.ts";
import { dataAddress, OBJECT_SIZE, ROOT_INO } from "../../../fs/store/schema.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { LAYOUT, MemoryStorage, ROOT } from "../core/fixture.ts";
import { findDamage, readFile } from "../core/snapshot-fixture.ts";
import { describeTree, runRestore } from "./restore-fixture.ts";

const at = (name: string, directory = ROOT_INO) => ({ directory, name });

async function start() {
  const storage = new MemoryStorage();
  const quota = { maxBytes: 0, maxFiles: 0 };
  const client = new FakeClient(storage.cluster);
  const fs = await storage.open({ client, quota: () => quota });
  const create = async (name: string, directory = ROOT_INO, file: Partial<NewFile> = {}) =>
    (await fs.create(ROOT, at(name, directory), { type: "file", attributes: {}, ...file })).value;
  const write = (ino: number, text: string, index = 0) =>
    fs.write(ROOT, ino, index * OBJECT_SIZE, Buffer.from(text));
  const attributes = { uid: 5, gid: 6, mode: 0o6750 };
  const dir = await create("dir", ROOT_INO, { type: "directory", attributes });
  const other = await create("other", ROOT_INO, { type: "directory" });
  const [file, linked] = [await create("file", dir, { attributes }), await create("link", dir)];
  await fs.link(ROOT, linked, at("link", other));
  await create("symlink", dir, { type: "symlink", target: "../other" });
  await create("device", dir, { type: "block", device: { major: 1, minor: 2 } });
  for (const index of [0, 2]) await write(file, "old", index);
  await write(linked, "old");
  await fs.changeXattr(ROOT, file, { name: "a", value: "b" });
  const origin = { ...LAYOUT, name: "a", snapshotId: (await fs.snapshots.create("a")).id };
  const restore = (options?: Partial<RestoreOptions>) => runRestore(fs, { origin, ...options });
  const find = async (path: string) => (await walkPath(fs, path)).at(-1);
  const [expected, inos] = [await describeTree(fs), { dir, other, file, linked }];
  return { storage, client, quota, fs, create, write, origin, restore, find, expected, ...inos };
}

async function startChanged() {
  const setup = await start();
  const { fs, dir, other, file, linked, write, create } = setup;
  for (const index of [0, 1, 3]) await write(file, "newer", index);
  await fs.changeXattr(ROOT, file, { name: "c", value: "d" });
  await write(linked, "new");
  await fs.rename(ROOT, at("symlink", dir), at("link", other));
  await create("new", await create("symlink", dir, { type: "directory" }));
  await fs.rename(ROOT, at("device", dir), at("moved"));
  return setup;
}

test("a preview changes nothing, and a restore can be undone", async () => {
  const { fs, origin, restore, expected } = await startChanged();
  const changed = await describeTree(fs);
  const preview = await restore({ isDryRun: true, deletesNewer: true });
  expect(await describeTree(fs)).toEqual(changed);
  const { id: snapshotId } = await fs.snapshots.create("undo");
  expect(await restore({ deletesNewer: true })).toEqual(preview);
  expect(await describeTree(fs)).toEqual(expected);
  expect(new Set(Object.values(await restore()))).toEqual(new Set(["unchanged"]));
  await restore({ origin: { ...origin, snapshotId }, deletesNewer: true });
  expect(await describeTree(fs)).toEqual(changed);
});

test("newer files stay, even in a directory that has a restored file's name", async () => {
  const { restore, find } = await startChanged();
  expect(await restore()).toMatchObject({ "/dir/symlink": "ISDIR", "/dir/file": "restored" });
  for (const path of ["/moved", "/dir/symlink/new"]) expect(await find(path)).toBeDefined();
  await expectRejection(restore({ path: "/moved" }), "NOT_FOUND");
  expect(await restore({ path: "/moved", deletesNewer: true })).toEqual({ "/moved": "deleted" });
});

test.each(["", "/copy"])("a restore to %j resumes after a crash at any request", async (toPath) => {
  for (let [limit, isDone] = [1, false]; !isDone; limit++) {
    const { storage, client, fs, origin, expected } = await startChanged();
    const operate = client.operate.bind(client);
    let count = 0;
    client.operate = (...call) =>
      ++count < limit ? operate(...call) : Promise.reject(new Error("crashed"));
    const options = { origin, toPath, deletesNewer: true };
    isDone = await runRestore(fs, options).then(Boolean, () => count < limit);
    fs.abort(undefined);
    const next = await storage.open();
    await runRestore(next, options);
    expect(await describeTree(next, (await walkPath(next, toPath)).at(-1)?.ino)).toEqual(expected);
    expect(await findDamage(new FakeClient(storage.cluster))).toEqual([]);
  }
});

test("visits only changed directories and objects, and sees through a forged mtime", async () => {
  const { fs, file, write, restore, expected } = await start();
  const { mtimeNs } = await fs.getAttributes(file);
  await write(file, "bad", 2);
  await fs.setAttributes(ROOT, file, { mtimeNs });
  const change = changeOf(await fs.getAttributes(file));
  const [reads, forks] = [vi.spyOn(fs, "read"), vi.spyOn(fs, "restoreExtent")];
  expect(await restore()).not.toHaveProperty("/other/link");
  expect(forks).toHaveBeenCalledTimes(1);
  expect(reads.mock.calls.map(([, , { offset }]) => offset)).not.toContain(0);
  expect(changeOf(await fs.getAttributes(file))).toBeGreaterThan(change);
  expect(await describeTree(fs)).toEqual(expected);
});

test("finds a changed file under each of its hard links", async () => {
  const { fs, linked, write, restore, expected } = await start();
  await write(linked, "new");
  await restore({ path: "/dir" });
  expect(await describeTree(fs)).toEqual(expected);
});

test("never writes through a symbolic link, or into a file that has taken the name", async () => {
  const { fs, dir, create, restore, find, expected } = await start();
  await fs.remove(ROOT, at("file", dir));
  const planted = await create("file", dir);
  await fs.link(ROOT, planted, at("spy"));
  await restore();
  expect(await readFile(fs, planted)).toHaveLength(0);
  await fs.rename(ROOT, at("dir"), at("moved"));
  await create("dir", ROOT_INO, { type: "symlink", target: "other" });
  expect(await restore({ path: "/dir/file" })).toEqual({ "/dir/file": "NOTDIR" });
  await restore();
  expect(await find("/dir/link")).toEqual(await find("/other/link"));
  await restore({ deletesNewer: true });
  expect(await describeTree(fs)).toEqual(expected);
});

test("a copy keeps its holes, and a missing parent is as private as the source's", async () => {
  const { restore, find } = await start();
  await restore({ path: "/dir/file", toPath: "/new/file" });
  expect(await find("/new")).toMatchObject({ uid: 5, mode: 0o6750 });
  expect(await find("/new/file")).toMatchObject({ usedBytes: 6, mode: 0o6750 });
});

test("a quota or lost data fails a file, and keeps the one that it would replace", async () => {
  const { fs, client, quota, file, restore, expected } = await start();
  const options = { path: "/dir/file", toPath: "/other/link" };
  quota.maxBytes = fs.usage.usedBytes + 4;
  expect(await restore(options)).toEqual({ "/other/link": "DQUOT" });
  expect(await describeTree(fs)).toMatchObject({ ...expected, "/other": { size: 1 } });
  quota.maxBytes = 0;
  const { object = 0 } = (await fs.findExtent(file, 0)) ?? {};
  await client.operate(dataAddress(LAYOUT, object), [{ type: "remove" }]);
  expect(await restore(options)).toEqual({ "/other/link": "IO" });
});

test("refuses a restore from a file system that does not exist", async () => {
  const { storage, fs, origin } = await startChanged();
  const response = handleSnapshotRequest(
    { fileSystem: () => fs },
    new RestoreTasks(storage.clock),
    {
      type: "restoreSnapshot",
      id: "1",
      fileSystem: origin.id,
      origin: { ...origin, id: "missing" },
      path: "",
      deletesNewer: true,
      isDryRun: false,
    },
  );
  expect(await response).toMatchObject({ type: "refused", code: "IO" });
});

test("a restore protects its snapshot until its caller stops polling", async () => {
  const { storage, fs, origin } = await startChanged();
  const changed = await describeTree(fs);
  const tasks = new RestoreTasks(storage.clock);
  const { id: fileSystem, snapshotId: id } = origin;
  const drop = () =>
    handleSnapshotRequest({ fileSystem: () => fs }, tasks, {
      type: "deleteSnapshot",
      fileSystem,
      id,
    });
  void fs.snapshots.restores.run(
    () => new Promise<void>((end) => storage.clock.after(20_000, end)),
  );
  const flags = { deletesNewer: true, isDryRun: false };
  const poll = tasks.poll(fs, { id: "1", fileSystem, origin, path: "", toPath: "", ...flags });
  expect(await drop()).toMatchObject({ code: "BUSY" });
  storage.clock.advance(30_000);
  expect(await poll).toMatchObject({ isDone: false });
  await fs.snapshots.restores.drained;
  expect(await describeTree(fs)).toEqual(changed);
  await drop();
  expect(await fs.snapshots.list()).toEqual([]);
});
