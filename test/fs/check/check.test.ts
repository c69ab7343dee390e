import { describe, expect, test } from "vitest";
import type { ObjectAddress } from "../../../cluster/client/cluster-client.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { type CheckOptions, type CheckProgress, checkFileSystem } from "../../../fs/check/check.ts";
import { hashName } from "../../../fs/core/directories.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { readHead } from "../../../fs/store/journal.ts";
import {
  dataAddress,
  encodeKey,
  entryTable,
  extentTable,
  GARBAGE_TABLE,
  INODES_PER_SHARD,
  type Inode,
  inodeTable,
  journalAddress,
  MARKER,
  OBJECT_SIZE,
  RESERVED_TABLE,
  ROOT_INO,
  shardAddress,
  type Table,
} from "../../../fs/store/schema.ts";
import { readPage, writeShards } from "../../../fs/store/shards.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { LAYOUT, MemoryStorage, ROOT } from "../core/fixture.ts";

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

  check(options: Partial<CheckOptions> = {}) {
    return checkFileSystem({ client: this.client, layout: LAYOUT, ...options });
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
    return this.check({ client: { operate, list } });
  }

  operate(address: ObjectAddress, step: ObjectStep) {
    return this.client.operate(address, [step]);
  }

  corrupt(address: ObjectAddress, key: Uint8Array) {
    return this.operate(address, { type: "setRows", rows: [{ key, value: JUNK }] });
  }

  setRow<Row extends object>(table: Table<Row>, key: number, row: Row | undefined) {
    return writeShards(
      this.client,
      LAYOUT,
      new Map([[table, new Map([[key, { table, key, row }]])]]),
    );
  }

  setEntry(directory: number, name: string, ino: number, key = hashName(name)) {
    return this.setRow(entryTable(directory), key, { name, ino });
  }

  async changeInode(ino: number, changes: Partial<Inode>, key = ino) {
    const table = inodeTable(ino);
    const { rows } = await readPage(this.client, LAYOUT, { table, from: ino, until: ino + 1 });
    await this.setRow(table, key, { ...(rows[0] as Inode), ...changes });
  }

  /** Returns the key of a journal record that no checkpoint covers. */
  async leaveRecord(): Promise<Uint8Array> {
    const fs = await this.open();
    await createFile(fs, "g");
    fs.abort(undefined);
    return encodeKey(1, (await readHead(this.client, LAYOUT)).sequence);
  }
}

/** Each key is the start of the expected problem. */
const DAMAGE: Record<string, (fixture: Fixture) => Promise<unknown>> = {
  "unreachable: inode 3 has no path": (f) =>
    f.setRow(entryTable(ROOT_INO), hashName("d"), undefined),
  "unreachable: inode 2 has no path": async (f) => {
    await f.setRow(entryTable(ROOT_INO), hashName("d"), undefined);
    await f.setEntry(DIRECTORY, "cycle", DIRECTORY);
  },
  "unreachable: the root directory is missing": (f) => f.operate(SHARD, { type: "remove" }),
  "link-count: the link count of inode 3 is 1, expected 2": (f) => f.setEntry(ROOT_INO, "g", FILE),
  "link-count: the link count of directory 1 is 2, expected 3": (f) =>
    f.changeInode(ROOT_INO, { nlink: 2 }),
  "link-count: directory 2 has more than one path": (f) => f.setEntry(ROOT_INO, "e", DIRECTORY),
  "parent: the parent of directory 2 is 3": (f) => f.changeInode(DIRECTORY, { parent: FILE }),
  "parent: the parent of the root is 2": (f) => f.changeInode(ROOT_INO, { parent: DIRECTORY }),
  'entry: entry "g" of inode 2 has the wrong key': (f) => f.setEntry(DIRECTORY, "g", FILE, 7),
  'entry: entry "f" of inode 2 occurs twice': (f) =>
    f.setEntry(DIRECTORY, "f", FILE, hashName("f") + 1),
  'entry: entry "f" of inode 2 refers to the missing': (f) => f.setEntry(DIRECTORY, "f", 9),
  'entry: entry "g" of inode 9 is not in a directory': (f) => f.setEntry(9, "g", FILE),
  "directory-size: the size of directory 2 is 0": (f) => f.changeInode(DIRECTORY, { size: 0 }),
  "extent: extent 0 of inode 3 ends beyond": (f) => f.changeInode(FILE, { size: 99 }),
  "extent: extent 0 of inode 3 has the invalid length": (f) =>
    f.setRow(extentTable(FILE), 0, { object: 0, length: OBJECT_SIZE + 1 }),
  "extent: extent 0 of inode 3 belongs to no file": (f) =>
    f.setRow(inodeTable(FILE), FILE, undefined),
  "extent: the used byte count of inode 3 is 0": (f) => f.changeInode(FILE, { usedBytes: 0 }),
  "extent: the unfinished truncation": (f) => f.changeInode(FILE, { isTrimming: true }),
  "extent: data object 0 is both extent 0 of inode 3 and garbage": (f) =>
    f.setRow(GARBAGE_TABLE, 0, MARKER),
  "counter: the inode count is 3, expected 2": (f) => f.setRow(inodeTable(FILE), FILE, undefined),
  "counter: the inode count is 0, expected 3": (f) => f.operate(JOURNAL, { type: "remove" }),
  "counter: the used byte count is 100": (f) => f.setRow(extentTable(FILE), 0, undefined),
  "counter: inode 4 was never allocated": (f) => f.changeInode(FILE, { ino: 4 }, 4),
  "counter: data object 9999 was never allocated": (f) => f.setRow(RESERVED_TABLE, 9_999, MARKER),
  "missing-object: object test.data.0": (f) => f.operate(DATA, { type: "remove" }),
  "short-object: object test.data.0": (f) => f.operate(DATA, { type: "truncate", size: 99 }),
  "leaked-object: object test.data.0": (f) => f.setRow(extentTable(FILE), 0, undefined),
  "leaked-object: object test.data.9999": (f) => f.operate(dataAddress(LAYOUT, 9_999), CREATE),
  "leaked-object: object test.shard.1": (f) => f.operate(shardAddress(LAYOUT, 1), CREATE),
  "leaked-object: object test.x": (f) => f.operate({ ...DATA, object: "test.x" }, CREATE),
  "unreadable: inode 2 is stored under the wrong key": (f) => f.changeInode(FILE, { ino: 2 }),
  "unreadable: object test.shard.0: row 00": (f) =>
    f.corrupt(SHARD, encodeKey(inodeTable(FILE), FILE)),
  "unreadable: object test.shard.0: row 010203": (f) => f.corrupt(SHARD, JUNK),
  "unreadable: object test.journal: record": async (f) =>
    f.operate(JOURNAL, { type: "removeRows", keys: [await f.leaveRecord()] }),
  "unreadable: object test.journal:": async (f) => f.corrupt(JOURNAL, await f.leaveRecord()),
  "unreadable: object test.journal": (f) => f.corrupt(JOURNAL, encodeKey(2, 1)),
};

describe("the consistency check", () => {
  test("accepts a file system that no server has opened", async () => {
    expect(await new Fixture().check()).toMatchObject({ inodeCount: 0, problems: [] });
  });

  test("includes the journal, and ignores other file systems", async () => {
    const fixture = await Fixture.create();
    await fixture.leaveRecord();
    await fixture.operate(dataAddress({ ...LAYOUT, id: "test2" }, 5), CREATE);
    expect(await fixture.check()).toEqual({
      inodeCount: 4,
      objectCount: 1,
      usedBytes: 100,
      problemCount: 0,
      problems: [],
    });
  });

  test.each(Object.entries(DAMAGE))("reports %s", async (expected, damage) => {
    const fixture = await Fixture.create();
    await damage(fixture);
    const { problems } = await fixture.check();
    expect(problems.map(({ kind, message }) => `${kind}: ${message}`).join("\n")).toContain(
      expected,
    );
  });

  test("reads several shards, reports progress and bounds its list of problems", async () => {
    const fixture = await Fixture.create();
    await fixture.serve((fs) =>
      Promise.all(
        Array.from({ length: INODES_PER_SHARD }, (_, index) => createFile(fs, `${index}`)),
      ),
    );
    const progress: CheckProgress[] = [];
    expect((await fixture.check({ onProgress: (each) => progress.push(each) })).problems).toEqual(
      [],
    );
    expect(progress[1]).toEqual({ phase: "metadata", count: 4_000 });
    expect(progress.at(-1)).toEqual({ phase: "objects", count: 4 });
    await fixture.setRow(entryTable(ROOT_INO), hashName("d"), undefined);
    const { problems, problemCount } = await fixture.check();
    expect(problems).toHaveLength(1_000);
    expect(problemCount).toBeGreaterThan(INODES_PER_SHARD);
  });

  test("accepts a file that is truncated before one request and rewritten before another", async () => {
    for (let first = 0; first < 8; first++) {
      for (let second = first; second < 16; second++) {
        const fixture = await Fixture.create();
        let count = 0;
        const { problems } = await fixture.checkInterleaved(async () => {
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
    expect(await checkWithTrims(4)).toMatchObject({ inodeCount: 7, problems: [] });
    await expect(checkWithTrims(100)).rejects.toThrow("fell behind the journal");
  });

  test("stops on abort, even while a request is blocked", async () => {
    const fixture = await Fixture.create();
    const controller = new AbortController();
    void fixture.client.pauseAfter(2).then(() => controller.abort(new Error("stopped")));
    await expect(fixture.check({ signal: controller.signal })).rejects.toThrow("stopped");
  });
});
