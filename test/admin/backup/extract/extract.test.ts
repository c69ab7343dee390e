import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { formatKey } from "../../../../admin/backup/files/format.ts";
import { DirectoryStore } from "../../../../admin/repository/directory-store.ts";
import { backupInventory, type Repository } from "../../../../admin/repository/repository.ts";
import { encode } from "../../../../cluster/wire/codec.ts";
import { runInProcess } from "../../../cli/kelp-command.ts";
import { ROOT } from "../../../fs/core/fixture.ts";
import { logIn } from "../../../gateway/swift/swift-caller.ts";
import { temporaryDirectory } from "../../../harness/temporary-directory.ts";
import { startSite as startBareSite } from "../buckets/site-fixture.ts";
import { at, startFiles as startBareFiles } from "../files/fixture.ts";
import { describeDirectory, extract } from "./fixture.ts";

const BUCKET = { target: "s3://bucket" };
const FILES = { target: "fs:home" };
const KEY = `kelp-backup-${"0".repeat(64)}`;
const read = (...path: string[]) => fs.readFileSync(join(...path), "utf8");

const addInventory = (repository: Repository) =>
  repository.write(repository.inventoryPath, encode(backupInventory, new Map()));

async function startSite() {
  const site = await startBareSite();
  await addInventory(site.series.repository);
  return site;
}

async function startFiles(count?: number) {
  const started = await startBareFiles(count);
  await addInventory(started.fixture.series.repository);
  return started;
}

/** Copies the remote to a directory, and returns a function that runs the command on the copy. */
function copyRemote({ remote }: Awaited<ReturnType<typeof startSite>>) {
  const copy = temporaryDirectory();
  for (const [name, { data }] of remote.objects) {
    fs.mkdirSync(dirname(join(copy, name)), { recursive: true });
    fs.writeFileSync(join(copy, name), data);
  }
  fs.writeFileSync(join(copy, "key"), KEY);
  const command = ["backup", "extract", "--from", copy, "--backup-key", join(copy, "key")];
  return { copy, run: (...args: string[]) => runInProcess([...command, ...args]) };
}

async function backUpObjects(objects: Record<string, string>) {
  const site = await startSite();
  for (const [key, body] of Object.entries(objects))
    expect((await site.alice.put(`/bucket/${encodeURIComponent(key)}`, body)).status).toBe(200);
  await site.backUp();
  return { ...site, repository: site.series.repository };
}

test("writes every hostile or colliding key to a file of its own in the bucket's directory", async () => {
  const keys = ["a", "a/b", "a/", "a//b", "../../../up", "/root", "./a", "x".repeat(300), "n\0l"];
  const { repository } = await backUpObjects({
    ...Object.fromEntries(keys.map((key) => [key, `key ${key}`])),
    "folder/": "",
  });
  const parent = temporaryDirectory();
  const root = join(parent, "out");
  const { items, problems } = await extract(repository, root, BUCKET);
  expect(problems).toBe(0);
  for (const key of keys) {
    const renamed = items.find(({ name }) => name === `s3://bucket/${key}`)?.file;
    expect(renamed === undefined).toBe(key === "a/b");
    expect(read(root, renamed ?? `buckets/bucket/${key}`)).toBe(`key ${key}`);
  }
  expect(fs.readdirSync(join(root, "buckets/bucket/folder"))).toEqual([]);
  expect(Object.keys(describeDirectory(root, "buckets/bucket/"))).toHaveLength(keys.length + 1);
  expect([fs.readdirSync(parent), fs.readdirSync(join(root, "buckets"))]).toEqual([
    ["out"],
    ["bucket"],
  ]);
});

test("selects a path, a time and versions, and never mixes two backups", async () => {
  const site = await backUpObjects({ "a/1": "old", b: "deleted" });
  const { repository, alice } = site;
  const [begun, versions] = [temporaryDirectory(), temporaryDirectory()];
  await extract(repository, begun, { target: "s3://bucket/a/" });
  expect(Object.keys(describeDirectory(begun))).toEqual(["buckets/bucket/a/1"]);
  await alice.put("/bucket/a/1", "new");
  await alice.delete("/bucket/b");
  await site.backUp();
  const list = async (selection: object) =>
    (await extract(repository, "list", { ...BUCKET, ...selection })).items.map(({ name }) => name);
  expect(await list({})).toEqual(["s3://bucket/a/1"]);
  for (const selection of [{ atMs: 1 }, { id: 1 }]) expect(await list(selection)).toHaveLength(2);
  expect(await extract(repository, "list", { target: "s3://bucket/c" })).toMatchObject({
    problems: 1,
  });

  expect(await extract(repository, begun, { ...BUCKET, id: 2 })).toMatchObject({
    problems: 1,
    files: 0,
  });
  expect(await extract(repository, begun, BUCKET)).toMatchObject({
    problems: 0,
    backups: [{ id: 1 }],
  });
  await extract(repository, versions, { ...BUCKET, includesVersions: true });
  const texts = Object.keys(describeDirectory(versions)).map(
    (path) => `${path.split("/")[0]} ${read(versions, path)}`,
  );
  expect(texts.sort()).toEqual(["buckets new", "versions deleted", "versions old"]);
});

test("reports the loss of any one chunk, and leaves no wrong file outside damaged/", async () => {
  const site = await backUpObjects({ large: "x".repeat(3 << 20), small: "data" });
  const { repository, remote } = site;
  const intact = temporaryDirectory();
  await extract(repository, intact, BUCKET);
  const expected = describeDirectory(intact);
  const results = [];
  for (const name of remote.find("chunk")) {
    const root = temporaryDirectory();
    const saved = remote.objects.get(name)?.data ?? Buffer.of();
    await remote.put(name, saved.subarray(1));
    const { failed } = await extract(repository, root, BUCKET);
    expect(failed).not.toEqual([]);
    expect((await extract(repository, "verify", BUCKET)).failed).toEqual(failed);
    const files = Object.entries(describeDirectory(root)).filter(([, each]) => each !== "empty");
    for (const [path, each] of files)
      if (!path.startsWith("damaged/")) expect(each).toBe(expected[path]);
    results.push(files.map(([path]) => path).sort());
    await remote.put(name, saved);
    expect(await extract(repository, root, BUCKET)).toMatchObject({ problems: 0, files: 2 });
  }
  expect(results).toContainEqual(["buckets/bucket/small", "damaged/buckets/bucket/large"]);
});

test("does not write an encrypted object whose master key is missing", async () => {
  const site = await startSite();
  await site.alice.put("/bucket/a", "secret", { "x-amz-server-side-encryption": "AES256" });
  await site.backUp();
  const report = await extract(site.series.repository, temporaryDirectory(), BUCKET);
  expect(report).toMatchObject({ failed: ["s3://bucket/a"], files: 0 });
});

test("restores links, holes, modes and times, but no setuid bits or devices", async () => {
  const { fixture, files } = await startFiles();
  await fixture.backUp(files);
  const root = temporaryDirectory();
  const { items, problems } = await extract(fixture.series.repository, root, FILES);
  expect([problems, items]).toMatchObject([0, [{ name: "fs:home/device", outcome: "skipped" }]]);
  const tree = describeDirectory(join(root, "fs/home"));
  expect(Object.keys(tree).sort()).toEqual(["dir/hole", "dir/\xff", "large", "small", "symlink"]);
  const { small } = tree;
  expect(tree).toMatchObject({ "dir/\xff": small, symlink: "-> /etc" });
  const stat = (path: string) => fs.lstatSync(join(root, "fs/home", path));
  expect(stat("small")).toMatchObject({ nlink: 2, mode: 0o100750, uid: process.getuid?.() });
  expect(stat("dir").mode).toBe(0o40750);
  expect(stat("large").blocks).toBeLessThan(100);
  const listed = (await extract(fixture.series.repository, "list", { target: "fs:home/dir" }))
    .items;
  expect(listed.map(({ name }) => name).sort()).toEqual([
    "fs:home/dir",
    "fs:home/dir/\\xff",
    "fs:home/dir/hole",
  ]);
  expect(listed[0]?.metadata).toEqual({ a: btoa("b") });
  expect(stat("dir").mtimeMs).toBeCloseTo(listed[0]?.modifiedMs ?? Number.NaN, 1);
});

test.runIf(process.getuid?.() === 0)(
  "restores owners, setuid bits and devices on request",
  async () => {
    const { fixture, files } = await startFiles();
    await fixture.backUp(files);
    const root = temporaryDirectory();
    const { failed } = await extract(fixture.series.repository, root, {
      ...FILES,
      isPrivileged: true,
    });
    expect(fs.statSync(join(root, "fs/home/small"))).toMatchObject({
      mode: 0o106750,
      uid: 5,
      gid: 6,
    });
    // A container may forbid devices even to root.
    const device = fs.statSync(join(root, "fs/home/device"), { throwIfNoEntry: false });
    expect(device?.rdev ?? failed).toEqual(device ? 0x801 : ["fs:home/device"]);
  },
);

test("puts the files of a lost directory into lost+found", async () => {
  const { fixture, files, dir } = await startFiles(1);
  await fixture.backUp(files, (item) =>
    item.key === formatKey(dir) ? { ...item, read: async () => undefined } : item,
  );
  const root = temporaryDirectory();
  expect((await extract(fixture.series.repository, root, FILES)).failed).toEqual(["fs:home/dir"]);
  expect(read(root, `lost+found/home/inode-${dir + 1}`)).toBe("0".repeat(4_096));
  expect(read(root, "fs/home/small")).toBe("\0\x01");
});

test("reaches an orphan through its orphaned parent, even if that is newer", async () => {
  const { fixture, files, dir } = await startFiles();
  const create = async (name: string, type: "file" | "directory", parent: number) =>
    (await files.create(ROOT, at(name, parent), { type, attributes: {} })).value;
  const older = await create("older", "directory", dir);
  await create("file", "file", older);
  const newer = await create("newer", "directory", dir);
  await files.rename(ROOT, at("older", dir), at("older", newer));
  await fixture.backUp(files, (item) =>
    item.key === formatKey(dir) ? { ...item, read: async () => undefined } : item,
  );
  const root = temporaryDirectory();
  expect((await extract(fixture.series.repository, root, FILES)).failed).toEqual(["fs:home/dir"]);
  expect(Object.keys(describeDirectory(root, "lost+found/home/")).sort()).toEqual([
    `lost+found/home/inode-${newer}/older/file`,
    `lost+found/home/inode-${dir - 1}`,
  ]);
});

test("sets the attributes of a directory that an earlier run created as a parent", async () => {
  const { fixture, files } = await startFiles();
  await fixture.backUp(files);
  const root = temporaryDirectory();
  for (const target of ["fs:home/dir/hole", "fs:home"])
    await extract(fixture.series.repository, root, { target });
  expect(fs.statSync(join(root, "fs/home/dir")).mode).toBe(0o40750);
});

test("reports a Swift large object, and does not give its name to its manifest", async () => {
  const site = await startSite();
  const swift = await logIn(site.fixture.gateway, "alice");
  await swift.put("/bucket/a", "segment");
  await swift.put("/bucket/dynamic", "", { "x-object-manifest": "bucket/a" });
  await swift.put("/bucket/static?multipart-manifest=put", '[{"path":"/bucket/a"}]');
  await site.backUp();
  const root = temporaryDirectory();
  const { items, ...report } = await extract(site.series.repository, root, BUCKET);
  expect(report).toMatchObject({ files: 1, skipped: 2, problems: 0 });
  const manifest = items.find(({ name }) => name === "s3://bucket/static")?.file ?? "";
  expect(JSON.parse(read(root, manifest))).toMatchObject([{ name: "/bucket/a" }]);
  for (const name of ["static", "dynamic"])
    expect(fs.existsSync(join(root, "buckets/bucket", name))).toBe(false);
});

test("fails without the inventory, because an older backup could pass as the newest", async () => {
  const site = await backUpObjects({ a: "data" });
  const { copy, run } = copyRemote(site);
  const exitCodes = async () => [(await run()).exitCode, (await run("s3://bucket")).exitCode];
  expect(await exitCodes()).toEqual([0, 0]);
  fs.rmSync(join(copy, site.repository.inventoryPath));
  expect(await exitCodes()).toEqual([1, 1]);
});

test("reports a volume that has disappeared from the remote as failed, by its target", async () => {
  const { repository } = await backUpObjects({ a: "data" });
  await repository.write(repository.inventoryPath, encode(backupInventory, new Map([["db", 1]])));
  const report = await extract(repository, temporaryDirectory(), {});
  expect(report).toMatchObject({ failed: ["volume:db"], skipped: 0, files: 1 });
});

test("fails for a time before the first backup", async () => {
  const { repository } = await backUpObjects({ a: "data" });
  const extracting = extract(repository, temporaryDirectory(), { atMs: 0 });
  await expect(extracting).rejects.toMatchObject({ code: "NOT_FOUND" });
});

test("continues after a file of the copy that it may not read", async () => {
  const site = await backUpObjects({ large: "x".repeat(3 << 20), small: "data" });
  const { copy, run } = copyRemote(site);
  const name = join(copy, site.repository.inventoryPath);
  fs.rmSync(name);
  // Root ignores modes, except in /proc/sys.
  if (process.getuid?.() === 0) fs.symlinkSync("/proc/sys/vm/drop_caches", name);
  else fs.writeFileSync(name, "", { mode: 0 });
  const { out, err, exitCode } = await run("--to", temporaryDirectory(), "--json");
  expect([exitCode, JSON.parse(out).files]).toEqual([1, 2]);
  expect(err).toContain("EACCES");
});

test("prints valid JSON after an error that ends the run", async () => {
  const { copy, run } = copyRemote(await backUpObjects({ a: "data" }));
  const { out, exitCode } = await run("--to", join(copy, "key/out"), "--json");
  expect([exitCode, JSON.parse(out)]).toEqual([1, { items: [], error: expect.any(String) }]);
});

test("does not print a key that is given in place of its file", async () => {
  const args = ["backup", "extract", "--from", ".", "--backup-key", KEY];
  const { err, exitCode } = await runInProcess(args);
  expect([exitCode, err.includes(KEY)]).toEqual([2, false]);
});

test("a directory store reads nothing outside its directory, and refuses writes", async () => {
  const root = temporaryDirectory();
  fs.mkdirSync(join(root, "copy"));
  for (const name of ["outside", "copy/inside"]) fs.writeFileSync(join(root, name), "data");
  const store = new DirectoryStore(join(root, "copy"), expect.unreachable);
  const results = await Promise.all(
    ["inside", "../outside", "", "a\0"].map((name) => store.get(name)),
  );
  expect(results).toEqual([Buffer.from("data"), undefined, undefined, undefined]);
  await expect(store.put()).rejects.toMatchObject({ code: "REJECTED" });
});
