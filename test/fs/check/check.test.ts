import { describe, expect, test, vi } from "vitest";
import type { ObjectAddress } from "../../../client/cluster-client.ts";
import { createCatalog } from "../../../client/record-catalog.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { FileSystems } from "../../../fs/catalog/file-systems.ts";
import { DEFAULT_ROOT } from "../../../fs/catalog/record.ts";
import { checkFileSystem } from "../../../fs/check/check.ts";
import { repairFileSystem } from "../../../fs/check/repair.ts";
import { SharedListing } from "../../../fs/check/shared-listing.ts";
import { hashName } from "../../../fs/core/directories.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { readHead } from "../../../fs/store/journal.ts";
import { readRange } from "../../../fs/store/objects.ts";
import {
  codecOf,
  dataAddress,
  encodeKey,
  entryTable,
  extentTable,
  GARBAGE_TABLE,
  type Inode,
  inodeTable,
  journalAddress,
  MARKER,
  OBJECT_SIZE,
  ORPHAN_TABLE,
  RESERVED_TABLE,
  ROOT_INO,
  shardAddress,
  type Table,
} from "../../../fs/store/schema.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { LAYOUT, MemoryStorage, ROOT } from "../core/fixture.ts";
import { ServerFixture } from "../server/fixture.ts";

const DIRECTORY = 2;
const FILE = 3;
const DATA = dataAddress(LAYOUT, 0);
const SHARD = shardAddress(LAYOUT, 0);
const JOURNAL = journalAddress(LAYOUT);
const JUNK = Uint8Array.of(1, 2, 3);
const CREATE = { type: "create", isExclusive: true } as const;

const createFile = (fs: FileSystem, name: string) =>
  fs.create(ROOT, { directory: DIRECTORY, name }, { type: "file", attributes: {} });

/** A checkpointed file system with the file /d/f, which has 100 bytes in data object 0. */
class Fixture extends MemoryStorage {
  readonly client = new FakeClient(this.cluster);

  static async create(): Promise<Fixture> {
    const fixture = new Fixture();
    await fixture.serve(async (fs) => {
      await fs.create(
        ROOT,
        { directory: ROOT_INO, name: "d" },
        { type: "directory", attributes: {} },
      );
      await createFile(fs, "f");
      await fs.write(ROOT, FILE, 0, new Uint8Array(100));
    });
    return fixture;
  }

  /** Ends with a checkpoint. */
  async serve(body: (fs: FileSystem) => Promise<unknown>): Promise<void> {
    const fs = await this.open();
    await body(fs);
    await fs.close();
  }

  /** Returns the findings, each as its path or "all". */
  async check(
    client: Pick<FakeClient, "operate" | "list"> = this.client,
    shared?: SharedListing,
  ): Promise<string[]> {
    const context = createCheckContext(client);
    await checkFileSystem({ ...LAYOUT, name: "test", root: DEFAULT_ROOT }, context, shared);
    return context.findings.map(({ location }) => ("path" in location ? location.path : "all"));
  }

  async repair(): Promise<void> {
    const environment = {
      ...new ServerFixture().createEnvironment("", this.client),
      newId: () => LAYOUT.id,
    };
    await createCatalog(this.client, LAYOUT.metadataPool);
    await new FileSystems(environment).create("test", { pool: "data" });
    await repairFileSystem(environment, "test", createCheckContext(this.client));
  }

  /** Runs `before` ahead of each request of the check, with the name of its object. */
  checkInterleaved(before: (object: string) => Promise<unknown> | undefined) {
    const operate: FakeClient["operate"] = async (address, steps) => {
      await before(address.object);
      return await this.client.operate(address, steps);
    };
    const list: FakeClient["list"] = async (...parameters) => {
      await before("");
      return await this.client.list(...parameters);
    };
    return this.check({ operate, list });
  }

  operate(address: ObjectAddress, step: ObjectStep) {
    return this.client.operate(address, [step]);
  }

  corrupt(address: ObjectAddress, key: Uint8Array) {
    return this.operate(address, { type: "setOmapValues", entries: [{ key, value: JUNK }] });
  }

  setItem<Item extends object>(table: Table<Item>, key: number, item: Item | undefined) {
    if (item === undefined)
      return this.operate(SHARD, { type: "removeOmapKeys", keys: [encodeKey(table, key)] });
    const entries = [{ key: encodeKey(table, key), value: encode(codecOf(table), item) }];
    return this.operate(SHARD, { type: "setOmapValues", entries });
  }

  setEntry(directory: number, name: string, ino: number, key = hashName(name)) {
    return this.setItem(entryTable(directory), key, { name, ino });
  }

  async changeInode(ino: number, changes: Partial<Inode>, key = ino) {
    const table = inodeTable(ino);
    const page = await readRange(this.client, SHARD, { from: encodeKey(table, ino), limit: 1 });
    const inode = decode(codecOf(table), page?.entries[0]?.value ?? JUNK) as Inode;
    await this.setItem(table, key, { ...inode, ...changes });
  }

  async removeOpenFile(): Promise<void> {
    const fs = await this.open({ isRetained: () => true });
    await fs.remove(ROOT, { directory: DIRECTORY, name: "f" });
    await fs.close();
  }

  /** Returns the key of a journal record that no checkpoint covers. */
  async leaveRecord(): Promise<Uint8Array> {
    const fs = await this.open();
    await createFile(fs, "g");
    fs.abort(undefined);
    return encodeKey(1, (await readHead(this.client, LAYOUT)).sequence);
  }
}

/** A description, a path that the check names, the damage, and the path that stays damaged. */
const DAMAGE: [string, string, (fixture: Fixture) => Promise<unknown>, string?][] = [
  ["a lost entry", "<inode 2>", (f) => f.setItem(entryTable(ROOT_INO), hashName("d"), undefined)],
  [
    "a cycle",
    "<inode 2>",
    async (f) => {
      await f.setItem(entryTable(ROOT_INO), hashName("d"), undefined);
      await f.setEntry(DIRECTORY, "cycle", DIRECTORY);
    },
  ],
  ["an uncounted link", "/g", (f) => f.setEntry(ROOT_INO, "g", FILE)],
  ["a directory's link count", "/", (f) => f.changeInode(ROOT_INO, { nlink: 2 })],
  ["a directory with two names", "/", (f) => f.setEntry(ROOT_INO, "e", DIRECTORY)],
  ["a wrong parent", "/d", (f) => f.changeInode(DIRECTORY, { parent: FILE })],
  ["a misplaced entry", "/d", (f) => f.setEntry(DIRECTORY, "g", FILE, 7)],
  ["a duplicate entry", "/d", (f) => f.setEntry(DIRECTORY, "f", FILE, hashName("f") + 1)],
  ["a dangling entry", "/d/f", (f) => f.setEntry(DIRECTORY, "f", 9), "/d/f"],
  ["an entry without a directory", "<inode 9>", (f) => f.setEntry(9, "g", FILE)],
  ["a directory's size", "/d", (f) => f.changeInode(DIRECTORY, { size: 0 })],
  ["an extent beyond the size", "/d/f", (f) => f.changeInode(FILE, { size: 99 })],
  [
    "an invalid extent",
    "/d/f",
    (f) => f.setItem(extentTable(FILE), 0, { object: 0, length: OBJECT_SIZE + 1 }),
    "/d/f",
  ],
  ["a lost inode", "/d/f", (f) => f.setItem(inodeTable(FILE), FILE, undefined)],
  ["a file's used bytes", "/d/f", (f) => f.changeInode(FILE, { usedBytes: 0 })],
  ["an unqueued truncation", "/d/f", (f) => f.changeInode(FILE, { isTrimming: true })],
  [
    "an unqueued removal",
    "<inode 3>",
    (f) => f.removeOpenFile().then(() => f.setItem(ORPHAN_TABLE, FILE, undefined)),
  ],
  ["an extent that is garbage", "/d/f", (f) => f.setItem(GARBAGE_TABLE, 0, MARKER)],
  ["a lost extent", "<object 0>", (f) => f.setItem(extentTable(FILE), 0, undefined), "/d/f"],
  ["an unallocated inode", "all", (f) => f.changeInode(FILE, { ino: 4, size: 0 }, 4)],
  ["an unallocated reservation", "all", (f) => f.setItem(RESERVED_TABLE, 9_999, MARKER)],
  [
    "an unallocated object",
    "<object 9999>",
    (f) => f.client.operate(dataAddress(LAYOUT, 9_999), [CREATE, { type: "truncate", size: 1 }]),
  ],
  ["a short object", "/d/f", (f) => f.operate(DATA, { type: "truncate", size: 99 }), "/d/f"],
  ["an inode under the wrong key", "/d/f", (f) => f.changeInode(FILE, { ino: 2 })],
  ["a corrupt item", "/d/f", (f) => f.corrupt(SHARD, encodeKey(inodeTable(FILE), FILE))],
  [
    "a lost record",
    "all",
    async (f) => f.operate(JOURNAL, { type: "removeOmapKeys", keys: [await f.leaveRecord()] }),
  ],
  ["a corrupt record", "all", async (f) => f.corrupt(JOURNAL, await f.leaveRecord())],
  ["corrupt replies", "all", (f) => f.corrupt(JOURNAL, encodeKey(2, 1))],
];

describe("the consistency check", () => {
  test("accepts a file system that no server has opened", async () => {
    expect(await new Fixture().check()).toEqual([]);
  });

  test("includes the journal, and ignores other file systems", async () => {
    const fixture = await Fixture.create();
    await fixture.leaveRecord();
    await fixture.operate(dataAddress({ ...LAYOUT, id: "test2" }, 500), CREATE);
    expect(await fixture.check()).toEqual([]);
  });

  test("accepts a removed open file, to which a repair gives no name", async () => {
    const fixture = await Fixture.create();
    await fixture.removeOpenFile();
    expect(await fixture.check()).toEqual([]);
    await fixture.repair();
    await fixture.serve((fs) =>
      expect(fs.getAttributes(FILE)).resolves.toMatchObject({ nlink: 0 }),
    );
  });

  test("keeps a removed open file whose directory has reverted", async () => {
    const fixture = await Fixture.create();
    await fixture.removeOpenFile();
    await fixture.setEntry(DIRECTORY, "f", FILE);
    await fixture.repair();
    await fixture.serve(async (fs) => {
      fs.releaseOrphans(FILE);
      await createFile(fs, "new");
      expect(await fs.getAttributes(FILE)).toMatchObject({ nlink: 1 });
    });
  });

  test("leaves lost extents that a seek does not skip and a deallocation does not hide", async () => {
    const fixture = await Fixture.create();
    await fixture.setItem(extentTable(FILE), 0, undefined);
    await fixture.repair();
    await fixture.serve(async (fs) => {
      expect(await fs.seek(ROOT, FILE, 0, "data")).toMatchObject({ offset: 0 });
      expect(await fs.seek(ROOT, FILE, 0, "hole")).toMatchObject({ offset: 100 });
      const punched = fs.deallocate(ROOT, FILE, { offset: 0, length: 9 });
      await expect(punched).rejects.toMatchObject({ code: "IO" });
    });
  });

  test.for(DAMAGE)("finds and repairs %s", async ([, path, damage, remaining]) => {
    const fixture = await Fixture.create();
    await damage(fixture);
    expect(await fixture.check()).toContain(path);
    await fixture.repair();
    await fixture.serve((fs) => createFile(fs, "new"));
    expect(await fixture.check()).toEqual(remaining === undefined ? [] : [remaining]);
  });

  test("finds and repairs damage in tables of many blocks, and yields to the event loop", async () => {
    const fixture = await Fixture.create();
    await fixture.serve((fs) =>
      Promise.all(Array.from({ length: 1_100 }, (_, at) => createFile(fs, `${at}`))),
    );
    const context = createCheckContext(fixture.client, { yieldTurn: vi.fn(async () => {}) });
    await checkFileSystem({ ...LAYOUT, name: "test", root: DEFAULT_ROOT }, context);
    expect(context.findings).toEqual([]);
    expect(context.yieldTurn).toHaveBeenCalled();
    const damaged = [256, 257, 1_103];
    for (const ino of damaged) await fixture.changeInode(ino, { nlink: 2 });
    expect(await fixture.check()).toEqual(damaged.map((ino) => `/d/${ino - FILE - 1}`));
    await fixture.repair();
    expect(await fixture.check()).toEqual([]);
  });

  test("accepts a file that is truncated before one request and rewritten before another", async () => {
    for (let first = 3; first < 10; first++) {
      for (let second = first; second < 19; second++) {
        const fixture = await Fixture.create();
        let count = 0;
        const problems = await fixture.checkInterleaved(async () => {
          if (count === first)
            await fixture.serve((fs) => fs.setAttributes(ROOT, FILE, { size: 50 }));
          if (count === second)
            await fixture.serve((fs) => fs.write(ROOT, FILE, 0, new Uint8Array(100)));
          if (count++ === second + 3)
            await fixture.serve((fs) => fs.setAttributes(ROOT, FILE, { size: 9 }));
        });
        expect(problems).toEqual([]);
      }
    }
  });

  test("starts over when the journal is trimmed, but not forever", async () => {
    const fixture = await Fixture.create();
    let count = 0;
    const checkWithTrims = (maxCount: number) =>
      fixture.checkInterleaved(async (object) => {
        if (object !== SHARD.object || count === maxCount) return;
        for (const name of [count++, count++])
          await fixture.serve((fs) => createFile(fs, `${name}`));
      });
    expect(await checkWithTrims(4)).toEqual([]);
    await expectRejection(checkWithTrims(100), "OVERLOADED", "journal");
  });
});

test.each([JOURNAL, SHARD])("a corrupt $object blocks a repair", async ({ object }) => {
  const { client } = await Fixture.create();
  const context = createCheckContext({
    list: client.list.bind(client),
    operate: async (address, steps) =>
      address.object === object
        ? { type: "failed", failure: { code: "UNFOUND", step: 0, detail: "" } }
        : await client.operate(address, steps),
  });
  await checkFileSystem({ ...LAYOUT, name: "test", root: DEFAULT_ROOT }, context);
  expect(context.findings[0]).toMatchObject({ state: "damaged", isRepairBlocked: true });
});

test("a shared listing finds damage, and ignores objects that were deleted since", async () => {
  const fixture = await Fixture.create();
  for (const object of [1, 2]) {
    await fixture.setItem(RESERVED_TABLE, object, undefined);
    await fixture.operate(dataAddress(LAYOUT, object), CREATE);
  }
  await fixture.operate(DATA, { type: "remove" });
  const shared = new SharedListing();
  for (const id of ["first", "second"])
    await shared.find(createCheckContext(fixture.client), id, LAYOUT.dataPool);
  await fixture.operate(dataAddress(LAYOUT, 2), { type: "remove" });
  const list = vi.spyOn(fixture.client, "list");
  expect(await fixture.check(fixture.client, shared)).toEqual(["<object 1>", "/d/f"]);
  expect(list).not.toHaveBeenCalled();
});
