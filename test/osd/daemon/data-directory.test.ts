import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import {
  claimDirectory,
  readIdentity,
  recordOsd,
  removeIdentity,
  storeDirectory,
} from "../../../osd/daemon/data-directory.ts";

let root = "";
let count = 0;
const fresh = (): string => join(root, `osd-${count++}`);

beforeAll(async () => {
  root = await mkdtemp(join(tmpdir(), "kelp-data-"));
});
afterAll(() => rm(root, { recursive: true }));

/** With a store, and the id 3. */
async function joined(): Promise<string> {
  const directory = fresh();
  const identity = await claimDirectory(directory, "ours");
  await mkdir(storeDirectory(directory));
  await recordOsd(directory, identity, osdId(3));
  return directory;
}

test("an empty directory becomes an OSD's once, and stays it", async () => {
  const directory = join(fresh(), "deep", "below");
  expect(await readIdentity(directory)).toBeUndefined();
  const identity = await claimDirectory(directory, "ours");
  expect(identity).toEqual({ cluster: "ours", uuid: expect.stringMatching(/^[0-9a-f-]{36}$/) });
  expect(await claimDirectory(directory, "ours")).toEqual(identity);
  await mkdir(storeDirectory(directory));
  await recordOsd(directory, identity, osdId(3));
  expect(await claimDirectory(directory, "ours")).toEqual({ ...identity, osd: 3 });
  expect(await readdir(directory)).toEqual(["osd.json", "store"]);
  const text = await readFile(join(directory, "osd.json"), "utf8");
  expect(JSON.parse(text)).toEqual({ format: 1, ...identity, osd: 3 });
});

test("of many that find an empty directory at once all find the same OSD in it", async () => {
  const directory = fresh();
  const claims = Array.from({ length: 8 }, () => claimDirectory(directory, "ours"));
  const uuids = new Set((await Promise.all(claims)).map(({ uuid }) => uuid));
  expect(uuids.size).toBe(1);
  expect(await readdir(directory)).toEqual(["osd.json"]);
});

test("a new disk, and one where a start was cut short, are empty", async () => {
  const directory = fresh();
  await mkdir(join(directory, "lost+found"), { recursive: true });
  await writeFile(join(directory, "osd.json.0123456789ab"), '{"form');
  expect(await readIdentity(directory)).toBeUndefined();
  expect((await claimDirectory(directory, "ours")).osd).toBeUndefined();
});

test("another cluster's OSD is left alone, and told apart", async () => {
  const directory = await joined();
  await expect(claimDirectory(directory, "theirs")).rejects.toMatchObject({
    code: "CONFIG_INVALID",
    message: expect.stringMatching(
      /holds osd\.3 of the cluster ours, and this is the cluster theirs/,
    ),
  });
});

test("an OSD that lost its store does not begin with an empty one", async () => {
  const directory = await joined();
  await rm(storeDirectory(directory), { recursive: true });
  await expect(readIdentity(directory)).rejects.toMatchObject({
    code: "STORE_CORRUPT",
    message: expect.stringContaining("kelp osd destroy 3"),
  });
});

test.each([
  ["somebody's files", "notes.txt", "CONFIG_INVALID", /is not empty/],
  ["a store that is nobody's", "store", "CONFIG_INVALID", /says whose it is/],
])("a directory with %s is refused", async (_, name, code, message) => {
  const directory = fresh();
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
  ['{"format": 2}', "PROGRAM_OUTDATED"],
])("a file that says %j is not guessed at", async (text, code) => {
  const directory = fresh();
  await mkdir(directory);
  await writeFile(join(directory, "osd.json"), text);
  await expect(readIdentity(directory)).rejects.toMatchObject({ code });
});

test("a file in the place of the directory is told", async () => {
  const path = fresh();
  await writeFile(path, "");
  await expect(claimDirectory(path, "ours")).rejects.toMatchObject({ code: "STORE_FAILED" });
});

test("what came to nothing leaves an empty directory", async () => {
  const directory = fresh();
  await claimDirectory(directory, "ours");
  await removeIdentity(directory);
  expect(await readIdentity(directory)).toBeUndefined();
});
