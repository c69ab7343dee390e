/** Files that are removed while open (invariant F12), the change attribute, and times. */
import { setImmediate } from "node:timers/promises";
import { beforeEach, expect, test } from "vitest";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { changeOf } from "../../../fs/core/inodes.ts";
import { PageCache } from "../../../fs/store/page-cache.ts";
import { ROOT_INO } from "../../../fs/store/schema.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { LAYOUT, MemoryStorage, ROOT } from "./fixture.ts";

const FILE = 2;

let storage: MemoryStorage;
let client: FakeClient;
let fs: FileSystem;
let isOpen: boolean;

const at = (name: string) => ({ directory: ROOT_INO, name });
const create = (name: string) => fs.create(ROOT, at(name), { type: "file", attributes: {} });

async function open(): Promise<void> {
  fs = await storage.open({
    client,
    cache: new PageCache(0),
    isRetained: (ino) => isOpen && ino === FILE,
    quota: () => ({ maxBytes: 4, maxFiles: 0 }),
  });
  await collectGarbage();
}

function crash(): Promise<void> {
  fs.abort(undefined);
  return open();
}

async function collectGarbage(): Promise<void> {
  for (let step = 0; step < 30; step++) {
    storage.clock.advance(100);
    await setImmediate();
  }
}

beforeEach(async () => {
  storage = new MemoryStorage();
  client = new FakeClient(storage.cluster);
  isOpen = true;
  await open();
  await create("f");
  await fs.write(ROOT, FILE, 0, Buffer.from("ab"));
});

test.each([
  ["removed", () => fs.remove(ROOT, at("f"))],
  ["replaced", () => create("g").then(() => fs.rename(ROOT, at("g"), at("f")))],
])(
  "a %s open file stays usable across a crash, and counts against the quota",
  async (_, unlink) => {
    await unlink();
    await crash();
    await fs.write(ROOT, FILE, 2, Buffer.from("cd"));
    const { inode, parts } = await fs.read(ROOT, FILE, { offset: 0, length: 9 });
    expect([inode.nlink, String(Buffer.concat(parts))]).toEqual([0, "abcd"]);
    await expect(fs.write(ROOT, FILE, 4, Buffer.from("e"))).rejects.toMatchObject({
      code: "DQUOT",
    });
    await expect(fs.link(ROOT, FILE, at("again"))).rejects.toMatchObject({ code: "NOENT" });
  },
);

test.each<[string, () => unknown]>([
  ["its last close", () => fs.releaseOrphans(FILE)],
  ["the end of the grace period", () => fs.releaseOrphans()],
  ["a crash", crash],
  [
    "a release that timed out",
    () => {
      client.dropResponseTo(([step]) => step?.type === "getRange");
      fs.releaseOrphans(FILE);
    },
  ],
])("a removed file is deleted after %s", async (_, release) => {
  await fs.remove(ROOT, at("f"));
  isOpen = false;
  await release();
  await collectGarbage();
  await expect(fs.getAttributes(FILE)).rejects.toMatchObject({ code: "STALE" });
  expect(fs.usage).toMatchObject({ inodeCount: 1, usedBytes: 0 });
  expect(storage.cluster.namesIn(LAYOUT.dataPool)).toEqual([]);
});

test("a release spares a file that is opened again while it waits", async () => {
  await fs.remove(ROOT, at("f"));
  isOpen = false;
  fs.releaseOrphans(FILE);
  isOpen = true;
  await collectGarbage();
  expect(await fs.getAttributes(FILE)).toMatchObject({ nlink: 0, usedBytes: 2 });
});

test("the change attribute increases although the clock of a successor is behind", async () => {
  const startMs = storage.clock.wallMs();
  for (const offsetMs of [0, -5, -5, 5]) {
    const before = changeOf(await fs.getAttributes(FILE));
    storage.clock.wallMs = () => startMs + offsetMs;
    await crash();
    await fs.write(ROOT, FILE, 0, Buffer.from("x"));
    const inode = await fs.getAttributes(FILE);
    expect(changeOf(inode)).toBeGreaterThan(before);
    expect(Number(inode.ctimeNs / 1_000_000n)).toBe(startMs + offsetMs);
  }
});

test("times before 1970 are stored, and times after 2262 are clamped", async () => {
  await fs.setAttributes(ROOT, FILE, { atimeNs: -1_500_000_001n, mtimeNs: 2n ** 90n });
  await crash();
  const { atimeNs, mtimeNs } = await fs.getAttributes(FILE);
  expect(atimeNs).toBe(-1_500_000_001n);
  expect(new Date(Number(mtimeNs / 1_000_000n)).getUTCFullYear()).toBe(2262);
});
