import { mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import {
  claimDirectory,
  readIdentity,
  recordOsd,
  removeIdentity,
  storeDirectory,
  upgradeFormat,
} from "../../../osd/daemon/data-directory.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

/** Returns a path that does not exist yet. */
const newPath = (): string => join(temporaryDirectory(), "osd");

/** Creates the directory of osd.3, with a store. */
async function createOsdDirectory(): Promise<string> {
  const directory = newPath();
  const identity = await claimDirectory(directory, "ours");
  await mkdir(storeDirectory(directory));
  await recordOsd(directory, identity, osdId(3));
  return directory;
}

test("an empty directory gets an identity once and keeps it", async () => {
  const directory = join(newPath(), "deep", "below");
  expect(await readIdentity(directory)).toBeUndefined();
  const identity = await claimDirectory(directory, "ours");
  expect(identity).toEqual({
    format: 4,
    cluster: "ours",
    uuid: expect.stringMatching(/^[0-9a-f-]{36}$/),
  });
  expect(await claimDirectory(directory, "ours")).toEqual(identity);
  await mkdir(storeDirectory(directory));
  await recordOsd(directory, identity, osdId(3));
  expect(await claimDirectory(directory, "ours")).toEqual({ ...identity, osd: 3 });
  expect(await readdir(directory)).toEqual(["osd.json", "store"]);
  const text = await readFile(join(directory, "osd.json"), "utf8");
  expect(JSON.parse(text)).toEqual({ ...identity, osd: 3 });
});

test("upgradeFormat keeps the other fields, and never lowers the format", async () => {
  const directory = await createOsdDirectory();
  const fields = { cluster: "ours", uuid: "u", osd: 3, recoveryZxid: 7 };
  await writeFile(join(directory, "osd.json"), JSON.stringify({ format: 3, ...fields }));
  expect(await claimDirectory(directory, "ours")).toEqual({ format: 3, ...fields });
  for (const format of [5, 4])
    expect(await upgradeFormat(directory, format)).toEqual({ format: 5, ...fields });
  expect(await readIdentity(directory)).toEqual({ format: 5, ...fields });
});

test("concurrent claims of an empty directory return the same identity", async () => {
  const directory = newPath();
  const claims = Array.from({ length: 8 }, () => claimDirectory(directory, "ours"));
  const uuids = new Set((await Promise.all(claims)).map(({ uuid }) => uuid));
  expect(uuids.size).toBe(1);
  expect(await readdir(directory)).toEqual(["osd.json"]);
});

test("lost+found and leftover temporary files count as empty", async () => {
  const directory = newPath();
  await mkdir(join(directory, "lost+found"), { recursive: true });
  await writeFile(join(directory, "osd.json.0123456789ab"), '{"form');
  expect(await readIdentity(directory)).toBeUndefined();
  expect((await claimDirectory(directory, "ours")).osd).toBeUndefined();
});

test("rejects the directory of another cluster's OSD", async () => {
  const directory = await createOsdDirectory();
  await expect(claimDirectory(directory, "theirs")).rejects.toMatchObject({
    code: "CONFIG_INVALID",
    message: expect.stringMatching(/osd\.3 .*cluster ours\b.*cluster theirs\b/),
  });
});

test("rejects a directory that has an OSD ID but no store", async () => {
  const directory = await createOsdDirectory();
  await rm(storeDirectory(directory), { recursive: true });
  await expect(readIdentity(directory)).rejects.toMatchObject({
    code: "STORE_CORRUPT",
    message: expect.stringContaining("kelp disk replace 3"),
  });
});

test.each([
  ["unrelated files", "notes.txt", "CONFIG_INVALID", /is not empty/],
  ["a store but no identity file", "store", "CONFIG_INVALID", /osd\.json/],
])("rejects a directory with %s", async (_, name, code, message) => {
  const directory = newPath();
  await mkdir(directory);
  await writeFile(join(directory, name), "");
  await expect(claimDirectory(directory, "ours")).rejects.toMatchObject({
    code,
    message: expect.stringMatching(message),
  });
  expect(await readdir(directory)).toEqual([name]);
});

test.each([
  ["", "STORE_CORRUPT"],
  ["null", "STORE_CORRUPT"],
  ['{"format": 1, "cluster": "ours"}', "STORE_CORRUPT"],
  ['{"format": 1, "cluster": "ours", "uuid": "u", "osd": -1}', "STORE_CORRUPT"],
  ['{"format": 6}', "PROGRAM_OUTDATED"],
])("rejects the identity file %j", async (text, code) => {
  const directory = newPath();
  await mkdir(directory);
  await writeFile(join(directory, "osd.json"), text);
  await expect(readIdentity(directory)).rejects.toMatchObject({ code });
});

test("rejects a path that is a file", async () => {
  const path = newPath();
  await writeFile(path, "");
  await expect(claimDirectory(path, "ours")).rejects.toMatchObject({ code: "STORE_FAILED" });
});

test("removeIdentity leaves an empty directory", async () => {
  const directory = newPath();
  await claimDirectory(directory, "ours");
  await removeIdentity(directory);
  expect(await readIdentity(directory)).toBeUndefined();
});
