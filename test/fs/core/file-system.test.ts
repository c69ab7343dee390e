import { setImmediate } from "node:timers/promises";
import { beforeEach, describe, expect, test } from "vitest";
import { Latch } from "../../../cluster/base/waiters.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import {
  type AttributeChanges,
  type Caller,
  type FileSystemOptions,
  type Location,
  MAX_FILE_SIZE,
} from "../../../fs/core/types.ts";
import { PageCache } from "../../../fs/store/page-cache.ts";
import { type Inode, OBJECT_SIZE, ROOT_INO, shardAddress } from "../../../fs/store/schema.ts";
import { StoreBudget } from "../../../fs/store/store-budget.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { LAYOUT, MemoryStorage, ROOT, skipToNextShard } from "./fixture.ts";

const ALICE: Caller = { uid: 1, gid: 10, groups: [20] };
const BOB: Caller = { uid: 2, gid: 20, groups: [] };

const REMOVE_ITEMS = { type: "removeRange", from: new Uint8Array() } as const;

let storage: MemoryStorage;
let fs: FileSystem;

beforeEach(async () => {
  storage = new MemoryStorage();
  fs = await storage.open();
});

const at = (name: string, directory = ROOT_INO): Location => ({ directory, name });
const write = (ino: number, offset: number, text: string, caller = ROOT) =>
  fs.write(caller, ino, offset, Buffer.from(text));
const expectError = (call: Promise<unknown>, code: string) =>
  expect(call).rejects.toMatchObject({ code });

async function make(
  type: Inode["type"],
  location: Location,
  attributes: AttributeChanges = {},
  caller = ROOT,
) {
  return (await fs.create(caller, location, { type, attributes })).value;
}

async function read(ino: number, offset = 0, length = 100, caller = ROOT): Promise<string> {
  return Buffer.concat((await fs.read(caller, ino, { offset, length })).parts).toString();
}

async function restart(how: "close" | "abort", options?: Partial<FileSystemOptions>) {
  await fs[how](undefined);
  fs = await storage.open(options);
}

/** Restarts with a client that waits for `intercept` before each operation on a data object. */
function interceptData(intercept: () => Promise<unknown>) {
  const client = new FakeClient(storage.cluster);
  const operate: FakeClient["operate"] = async (address, ...rest) => {
    if (address.pool === LAYOUT.dataPool) await intercept();
    return await client.operate(address, ...rest);
  };
  return restart("close", { client: { operate } });
}

function expectDataObjects(count: number) {
  const countObjects = () => {
    storage.clock.advance(1_000);
    return storage.cluster.namesIn(LAYOUT.dataPool).length;
  };
  return expect.poll(countObjects, { timeout: 20_000 }).toBe(count);
}

describe("names", () => {
  test("moving a directory updates its parent and both link counts", async () => {
    const a = await make("directory", at("a"));
    const b = await make("directory", at("b"));
    await fs.rename(ROOT, at("b"), at("c", a));
    expect((await fs.lookup(ROOT, at("..", b))).inode).toMatchObject({ ino: a, nlink: 3, size: 1 });
    expect(await fs.getAttributes(ROOT_INO)).toMatchObject({ nlink: 3, size: 1 });
    await expectError(fs.rename(ROOT, at("a"), at("loop", b)), "INVAL");
  });

  test.each([
    ["file", "empty", "ISDIR"],
    ["empty", "file", "NOTDIR"],
    ["empty", "full", "NOTEMPTY"],
    ["missing", "file", "NOENT"],
    [".", "new", "INVAL"],
    ["empty", "..", "INVAL"],
    ["file", "a/b", "ACCES"],
    ["file", "", "ACCES"],
  ])("renaming %j to %j fails with %s and changes nothing", async (from, to, code) => {
    await make("file", at("file"));
    await make("directory", at("empty"));
    await make("fifo", at("child", await make("directory", at("full"))));
    const list = () => fs.list(ROOT, ROOT_INO, { cookie: 0, limit: 10, withInodes: true });
    const before = await list();
    await expectError(fs.rename(ROOT, at(from), at(to)), code);
    expect(await list()).toEqual(before);
  });

  test("a name has up to 255 arbitrary bytes", async () => {
    const ino = await make("file", at("\xff".repeat(255)));
    await restart("close");
    expect((await fs.lookup(ROOT, at("\xff".repeat(255)))).inode?.ino).toBe(ino);
    await expectError(make("file", at("x".repeat(256))), "NAMETOOLONG");
  });

  test("a file lives until its last link is removed", async () => {
    const ino = await make("file", at("a"));
    await write(ino, 0, "data");
    await fs.link(ROOT, ino, at("b"));
    await fs.rename(ROOT, at("a"), at("b"));
    await fs.remove(ROOT, at("a"));
    expect(await read(ino)).toBe("data");
    await fs.remove(ROOT, at("b"));
    await expectError(read(ino), "STALE");
    await expectDataObjects(0);
  });

  test("an existing file satisfies an unchecked create, or one with its verifier", async () => {
    const file = { type: "file", attributes: {} } as const;
    const { value } = await fs.create(ROOT, at("a"), { verifier: 7n, ...file });
    expect(await fs.create(ROOT, at("a"), { verifier: 7n, ...file })).toMatchObject({ value });
    await expectError(fs.create(ROOT, at("a"), { verifier: 8n, ...file }), "EXIST");
    await expectError(fs.create(ROOT, at("a"), file), "EXIST");
    await write(value, 0, "data");
    await fs.create(ROOT, at("a"), { type: "file", isUnchecked: true, attributes: { size: 2 } });
    expect(await read(value)).toBe("da");
  });

  test("a listing survives removals and restarts, and emptied shards are deleted", async () => {
    const names = Array.from({ length: 420 }, (_, index) => `file${index}`);
    for (const part of [names.slice(1), names.slice(0, 1)]) {
      await fs.close();
      await skipToNextShard(new FakeClient(storage.cluster), LAYOUT);
      fs = await storage.open();
      await Promise.all(part.map((name) => make("file", at(name))));
    }
    const listed: string[] = [];
    for (let cookie = 2, isEnd = false; !isEnd;) {
      await restart(listed.length % 2 === 0 ? "close" : "abort");
      const page = await fs.list(ROOT, ROOT_INO, { cookie, limit: 141, withInodes: false });
      await Promise.all(page.entries.map(({ name }) => fs.remove(ROOT, at(name))));
      listed.push(...page.entries.map(({ name }) => name));
      cookie = page.entries.at(-1)?.cookie ?? 0;
      isEnd = page.isEnd;
    }
    expect(listed.sort()).toEqual(names.sort());
    await fs.close();
    expect(storage.cluster.namesIn(LAYOUT.metadataPool)).toEqual([
      "test.journal",
      "test.shard.0",
      "test.shard.2",
    ]);
  });
});

describe("data", () => {
  test("holes read as zeros and take no space", async () => {
    const ino = await make("file", at("a"));
    await write(ino, 2 ** 40, "end");
    expect(await read(ino, 2 ** 40 - 2)).toBe("\0\0end");
    expect(fs.usage.usedBytes).toBe(3);
    await expectError(write(ino, MAX_FILE_SIZE, "x"), "FBIG");
  });

  test("truncated data does not reappear when the file grows", async () => {
    const ino = await make("file", at("a"));
    await Promise.all(
      Array.from({ length: 600 }, (_, index) => write(ino, index * OBJECT_SIZE, "data")),
    );
    await fs.setAttributes(ROOT, ino, { size: 2 });
    await restart("abort");
    await write(ino, 599 * OBJECT_SIZE + 2, "x");
    expect([await read(ino, 0, 4), await read(ino, 599 * OBJECT_SIZE)]).toEqual([
      "da\0\0",
      "\0\0x",
    ]);
    await expectDataObjects(2);
    expect(fs.usage.usedBytes).toBe(5);
  });

  test("garbage is deleted slowly while a call runs, but only at first", async () => {
    const stalledWrite = new Latch();
    let intercept = async () => {};
    await interceptData(() => intercept());
    const ino = await make("file", at("a"));
    await Promise.all(
      Array.from({ length: 200 }, (_, index) => write(ino, index * OBJECT_SIZE, "x")),
    );
    await fs.remove(ROOT, at("a"));
    const concurrency: number[] = [];
    let runningCount = 0;
    const observeDelete = async () => {
      concurrency.push(++runningCount);
      await setImmediate();
      // This also ends the pause that follows a throttled deletion.
      if (--runningCount === 0) void setImmediate().then(() => storage.clock.advance(400));
    };
    intercept = () => {
      intercept = observeDelete;
      storage.clock.advance(1_000);
      return stalledWrite.released;
    };
    const writing = write(await make("file", at("b")), 0, "x");
    await expect.poll(() => concurrency.length, { timeout: 20_000 }).toBe(200);
    expect(Math.max(...concurrency.slice(0, 20))).toBe(1);
    expect(Math.max(...concurrency)).toBeGreaterThan(1);
    stalledWrite.release();
    await writing;
  });

  test("concurrent writes fill the quota exactly", async () => {
    await restart("close", { quota: () => ({ maxBytes: 12, maxFiles: 2 }) });
    const ino = await make("file", at("a"));
    await Promise.allSettled(
      [0, 1, 2, 3, 4].map((index) => write(ino, index * OBJECT_SIZE, "data")),
    );
    expect(fs.usage.usedBytes).toBe(12);
    await expectError(write(ino, 4, "x"), "DQUOT");
    await expectError(make("file", at("b")), "DQUOT");
    expect(await write(ino, 0, "over")).toMatchObject({ value: 4 });
  });

  test("a write whose second object exceeds the quota is short", async () => {
    await restart("close", { quota: () => ({ maxBytes: OBJECT_SIZE, maxFiles: 0 }) });
    const ino = await make("file", at("a"));
    expect(await write(ino, OBJECT_SIZE - 1, "abc")).toMatchObject({ value: 1 });
    expect(await read(ino, OBJECT_SIZE - 1)).toBe("a");
  });

  test("a full cluster refuses new names, but allows a restart and removal", async () => {
    const ino = await make("file", at("a"));
    await write(ino, 0, "data");
    storage.cluster.isFull = true;
    await restart("close");
    await expectError(make("file", at("b")), "NOSPC");
    await expectError(fs.link(ROOT, ino, at("b")), "NOSPC");
    await fs.remove(ROOT, at("a"));
    await expectDataObjects(0);
  });
});

describe("permissions", () => {
  test.each<[string, Caller, AttributeChanges, string]>([
    ["give a file away", ALICE, { uid: 2 }, "PERM"],
    ["choose a foreign group", ALICE, { gid: 30 }, "PERM"],
    ["change another's mode", BOB, { mode: 0o777 }, "PERM"],
    ["set another's time", BOB, { mtimeNs: 1n }, "PERM"],
    ["touch a read-only file", BOB, { mtimeNs: "now" }, "ACCES"],
    ["truncate a read-only file", BOB, { size: 0 }, "ACCES"],
  ])("a user cannot %s", async (_, caller, changes, code) => {
    const ino = await make("file", at("a"), { mode: 0o644 }, ALICE);
    await expectError(fs.setAttributes(caller, ino, changes), code);
  });

  test("only the owner can use the data of a file with mode 0", async () => {
    const ino = await make("file", at("a"), { mode: 0 }, ALICE);
    await write(ino, 0, "data", ALICE);
    expect(await read(ino, 0, 4, ALICE)).toBe("data");
    await expectError(read(ino, 0, 4, BOB), "ACCES");
    await expectError(write(ino, 0, "x", BOB), "ACCES");
  });

  test("a sticky directory protects other users' files", async () => {
    const tmp = await make("directory", at("tmp"), { mode: 0o1777 });
    await make("file", at("a", tmp), {}, ALICE);
    await make("file", at("b", tmp), {}, BOB);
    await expectError(fs.remove(BOB, at("a", tmp)), "PERM");
    await expectError(fs.rename(BOB, at("b", tmp), at("a", tmp)), "PERM");
    await fs.remove(ALICE, at("a", tmp));
  });

  test("a setgid directory passes on its group, but no privilege", async () => {
    const shared = await make("directory", at("shared"), { mode: 0o2777, gid: 30 });
    const directory = await make("directory", at("a", shared), { mode: 0o755 }, BOB);
    const file = await make("file", at("b", shared), { mode: 0o2755, uid: 0 }, BOB);
    expect(await fs.getAttributes(directory)).toMatchObject({ gid: 30, mode: 0o2755 });
    expect(await fs.getAttributes(file)).toMatchObject({ uid: 2, gid: 30, mode: 0o755 });
  });

  test("a write or a new owner clears the setuid and setgid bits", async () => {
    const ino = await make("file", at("a"), { mode: 0o6777 });
    expect((await write(ino, 0, "x", BOB)).file?.after.mode).toBe(0o777);
    await fs.setAttributes(ROOT, ino, { mode: 0o6777 });
    expect((await fs.setAttributes(ROOT, ino, { uid: 1 })).file?.after.mode).toBe(0o777);
  });

  test("a write clears those bits before it stores its data", async () => {
    const ino = await make("file", at("a"), { mode: 0o6777 });
    const modes: number[] = [];
    await interceptData(async () => modes.push((await fs.getAttributes(ino)).mode));
    await write(ino, 0, "x", BOB);
    expect(modes).toEqual([0o777]);
  });

  test("a directory loses those bits only if a user other than root changes its group", async () => {
    const ino = await make("directory", at("a"), { mode: 0o6755 });
    expect((await fs.setAttributes(ROOT, ino, { uid: 1, gid: 10 })).file?.after.mode).toBe(0o6755);
    expect((await fs.setAttributes(ALICE, ino, { gid: 10 })).file?.after.mode).toBe(0o6755);
    expect((await fs.setAttributes(ALICE, ino, { gid: 20 })).file?.after.mode).toBe(0o755);
  });
});

test("lost items do not look like a sparse file or an empty directory", async () => {
  const ino = await make("file", at("a"));
  await write(ino, 0, "data");
  await restart("close");
  await fs.getAttributes(ino);
  await new FakeClient(storage.cluster).operate(shardAddress(LAYOUT, 0), [REMOVE_ITEMS]);
  await expectError(read(ino), "IO");
  await expectError(write(ino, 4, "more"), "IO");
  await expectError(fs.list(ROOT, ROOT_INO, { cookie: 0, limit: 10, withInodes: false }), "IO");
  await expectError(make("file", at("a")), "IO");
  await fs.setAttributes(ROOT, ino, { size: 0 });
  await write(ino, 0, "new");
  expect([await read(ino), fs.usage.usedBytes]).toEqual(["new", 3]);
});

test("removing a file whose extents are lost releases its quota", async () => {
  await write(await make("file", at("a")), 0, "data");
  await restart("close");
  await fs.lookup(ROOT, at("a"));
  await new FakeClient(storage.cluster).operate(shardAddress(LAYOUT, 0), [REMOVE_ITEMS]);
  await fs.remove(ROOT, at("a"));
  expect(fs.usage.usedBytes).toBe(0);
});

test("writes and truncation do not zero-fill lost data", async () => {
  const ino = await make("file", at("a"));
  await write(ino, 0, "abcdef");
  const pool = LAYOUT.dataPool;
  const [object = ""] = storage.cluster.namesIn(pool);
  await new FakeClient(storage.cluster).operate({ pool, object }, [{ type: "truncate", size: 2 }]);
  await expectError(write(ino, 6, "g"), "IO");
  await expectError(write(ino, 3, "d"), "IO");
  await fs.setAttributes(ROOT, ino, { size: 5 });
  await expectError(read(ino), "IO");
  await write(ino, 2, "CDEF");
  expect(await read(ino)).toBe("abCDEF");
});

test.each(["close", "abort"] as const)(
  "retransmissions get the first outcome after %s",
  async (how) => {
    const removeMissing = () => fs.remove({ callId: "1", ...ROOT }, at("a"));
    const create = () => make("file", at("a"), {}, { callId: "2", ...ROOT });
    await expectError(removeMissing(), "NOENT");
    const [ino, duplicate] = await Promise.all([create(), create()]);
    await restart(how);
    expect([duplicate, await create()]).toEqual([ino, ino]);
    await expectError(removeMissing(), "NOENT");
  },
);

test("a busy client evicts its own replies, not those of a quiet one", async () => {
  const options = { budget: new StoreBudget(1_100) };
  const create = (callId: string) => make("file", at(callId), {}, { callId, ...ROOT });
  const ino = await create("quiet");
  const chmod = (index: number) =>
    fs.setAttributes({ callId: `busy${index}`, ...ROOT }, ino, { mode: 0 });
  await create("busy");
  await restart("close", options);
  await Promise.all(Array.from({ length: 1_099 }, (_, index) => chmod(index)));
  await restart("close", options);
  expect(await create("quiet")).toBe(ino);
  await expectError(create("busy"), "EXIST");
});

test("moving a directory does not pin the symbolic links next to its new ancestors", async () => {
  let parent = ROOT_INO;
  for (let depth = 0; depth < 8; depth++) {
    parent = await make("directory", at("child", parent));
    const link = { type: "symlink", target: "x".repeat(4_000), attributes: {} } as const;
    await Promise.all(
      Array.from({ length: 63 }, (_, index) => fs.create(ROOT, at(`${index}`, parent), link)),
    );
  }
  await make("directory", at("moved"));
  const cache = new PageCache(0);
  let pinnedBytes = 0;
  const waitForLease = (): undefined => {
    pinnedBytes = cache.usedBytes;
  };
  await restart("close", { cache, waitForLease });
  await fs.rename(ROOT, at("moved"), at("moved", parent));
  expect(pinnedBytes).toBeLessThan(400_000);
});

describe("during a long truncation", () => {
  const EXTENT_COUNT = 800;
  let ino: number;

  beforeEach(async () => {
    ino = await make("file", at("large"));
    await Promise.all(
      Array.from({ length: EXTENT_COUNT }, (_, index) => write(ino, index * OBJECT_SIZE, "old")),
    );
    await fs.setAttributes(ROOT, ino, { size: 0 });
  });

  test("a write releases only the batches that it reaches, and exposes no old data", async () => {
    const first = await write(ino, 1, "a");
    expect(first.file?.after?.usedBytes).toBe(3 * (EXTENT_COUNT - 256) + 2);
    await restart("abort");
    const second = await write(ino, 256 * OBJECT_SIZE + 1, "b");
    // The second batch starts with the new extent, which is kept.
    expect(second.file?.after?.usedBytes).toBe(3 * (EXTENT_COUNT - 511) + 4);
    await expectDataObjects(2);
    expect([await read(ino, 0, 3), await read(ino, 256 * OBJECT_SIZE)]).toEqual(["\0a\0", "\0b"]);
  });

  test("the removed data does not count against the quota of a write to that file", async () => {
    await restart("abort", { quota: () => ({ maxBytes: 4, maxFiles: 0 }) });
    await write(ino, 0, "new");
    await expectError(write(ino, 3, "er"), "DQUOT");
  });
});

test("garbage collection is throttled between the calls of a busy client", async () => {
  const gate = new Latch();
  let deleteCount = 0;
  const ino = await make("file", at("f"));
  for (const index of [0, 1]) await write(ino, index * OBJECT_SIZE, "x");
  await interceptData(() => {
    deleteCount += 1;
    return gate.released;
  });
  await fs.remove(ROOT, at("f"));
  await Promise.all(Array.from({ length: 16 }, () => fs.getAttributes(ROOT_INO)));
  storage.clock.advance(500);
  while (deleteCount === 0) await setImmediate();
  expect(deleteCount).toBe(1);
  gate.release();
});
