import * as fs from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { formatKey } from "../../../../admin/backup/files/format.ts";
import { DirectoryStore } from "../../../../admin/repository/directory-store.ts";
import { temporaryDirectory } from "../../../harness/temporary-directory.ts";
import { startSite } from "../buckets/site-fixture.ts";
import { startFiles } from "../files/fixture.ts";
import { describeDirectory, extract } from "./fixture.ts";

const BUCKET = { target: "s3://bucket" };
const FILES = { target: "fs:home" };
const read = (...path: string[]) => fs.readFileSync(join(...path), "utf8");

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

test("a directory store reads nothing outside its directory, and refuses writes", async () => {
  const root = temporaryDirectory();
  fs.mkdirSync(join(root, "copy"));
  for (const name of ["outside", "copy/inside"]) fs.writeFileSync(join(root, name), "data");
  const store = new DirectoryStore(join(root, "copy"));
  const results = await Promise.all(
    ["inside", "../outside", "", "a\0"].map((name) => store.get(name)),
  );
  expect(results).toEqual([Buffer.from("data"), undefined, undefined, undefined]);
  await expect(store.put()).rejects.toMatchObject({ code: "REJECTED" });
});
