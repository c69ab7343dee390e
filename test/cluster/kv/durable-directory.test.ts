import { chmod, mkdir, stat, writeFile } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { createDirectory, syncDirectory } from "../../../cluster/kv/durable-directory.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { inodeOf, recordSyncs } from "./recorded-syncs.ts";

describe("durable directories", () => {
  let root = "";
  beforeEach(() => {
    root = temporaryDirectory();
  });

  test.each([["one"], ["one/two/three"], ["one/../two/"], ["."]])("%s is created", async (path) => {
    const directory = `${root}/${path}`;
    await createDirectory(directory);
    await createDirectory(directory);
    expect((await stat(resolve(directory))).isDirectory()).toBe(true);
    await syncDirectory(resolve(directory));
  });

  test("a new directory is accessible to its owner only", async () => {
    await createDirectory(join(root, "osd"));
    expect((await stat(join(root, "osd"))).mode & 0o777).toBe(0o700);
  });

  test.each<[string, string[], string[]]>([
    ["nothing", [], ["..", ".", "a", "a/b"]],
    ["only the first directory", ["a"], [".", "a", "a/b"]],
    ["all", ["a", "a/b", "a/b/c"], ["a/b"]],
  ])("syncs parents top-down when %s exists already", async (_, existing, synced) => {
    for (const each of existing) await mkdir(join(root, each));
    const record = await recordSyncs();
    try {
      await createDirectory(join(root, "a/b/c"));
    } finally {
      record.stop();
    }
    const expected = await Promise.all(synced.map((each) => inodeOf(join(root, each))));
    expect(record.syncs.map(({ inode }) => inode)).toEqual(expected);
  });

  test("accepts an existing directory in an unreadable parent", async (context) => {
    if (process.getuid?.() === 0) return context.skip("root can read every directory");
    const directory = join(root, "parent/child");
    await createDirectory(directory);
    await chmod(dirname(directory), 0o300);
    try {
      await createDirectory(directory);
      await expectRejection(createDirectory(join(root, "parent/new")), "EACCES");
    } finally {
      await chmod(dirname(directory), 0o700);
    }
  });

  test("fails if a file is in the way or the directory to sync is missing", async () => {
    await writeFile(join(root, "file"), "");
    await expectRejection(createDirectory(join(root, "file")), "EEXIST");
    await expectRejection(createDirectory(join(root, "file/x")), "ENOTDIR");
    await expectRejection(syncDirectory(join(root, "none")), "ENOENT");
  });
});
