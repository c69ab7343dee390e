/** Checks and repairs file systems that have snapshots (invariant F21). */
import { Readable } from "node:stream";
import { expect, test } from "vitest";
import type { ObjectAddress } from "../../../client/cluster-client.ts";
import { createCatalog } from "../../../client/record-catalog.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { OmapEntry } from "../../../cluster/message/osd-op.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { FileSystems } from "../../../fs/catalog/file-systems.ts";
import { repairFileSystem } from "../../../fs/check/repair.ts";
import { hashName } from "../../../fs/core/directories.ts";
import type { FileReader } from "../../../fs/core/file-reader.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { listChangedItems } from "../../../fs/core/snapshot-changes.ts";
import { FileError } from "../../../fs/store/errors.ts";
import { commitRepair, readHead } from "../../../fs/store/journal.ts";
import { readRange } from "../../../fs/store/objects.ts";
import {
  type Counters,
  codecOf,
  dataAddress,
  decodeKey,
  encodeKey,
  entryTable,
  extentTable,
  GARBAGE_TABLE,
  isVersioned,
  isVersionTable,
  journalAddress,
  kindOf,
  MARKER,
  OBJECT_SIZE,
  ROOT_INO,
  SNAPSHOT_TABLE,
  shardAddress,
  shardOf,
  type Table,
  versionTable,
  xattrTable,
} from "../../../fs/store/schema.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { LAYOUT, MemoryStorage, ROOT, skipToNextShard } from "../core/fixture.ts";
import { findDamage, listStoredKinds, waitUntilIdle } from "../core/snapshot-fixture.ts";
import { ServerFixture } from "../server/fixture.ts";
import { emptyDirectory } from "../snapshots/restore-fixture.ts";

/** The inodes of /a, /d, /d/b and /d/c. The data objects 0 and 1 belong to the first /a. */
const [A, D, B, C] = [2, 4_096, 4_097, 4_098];
const JOURNAL = journalAddress(LAYOUT);
const SHARDS = [shardAddress(LAYOUT, 0), shardAddress(LAYOUT, 1)] as const;
const FILE = { type: "file", attributes: {} } as const;
const FAILED = "failed";

const at = (name: string, directory = ROOT_INO) => ({ directory, name });
const tableOf = ({ key }: OmapEntry) => decodeKey(key).prefix as Table;
const write = (fs: FileSystem, ino: number, text: string, index = 0) =>
  fs.write(ROOT, ino, index * OBJECT_SIZE, Buffer.from(text));

/** Describes each path as a copying tool would see it, or as FAILED. */
async function readPaths(
  files: FileReader,
  paths: Map<string, unknown>,
  path: string,
  ino: number,
) {
  try {
    const inode = await files.getAttributes(ino);
    const contents: string[] = [];
    for (let cookie = 2, isEnd = inode.type === "file"; !isEnd;) {
      const listing = await files.list(ROOT, ino, { cookie, limit: 9, withInodes: false });
      for (const entry of listing.entries) {
        await readPaths(files, paths, `${path}/${entry.name}`, entry.ino);
        contents.push(entry.name);
        cookie = entry.cookie;
      }
      isEnd = listing.isEnd;
    }
    for (let offset = 0; inode.type === "file" && offset < inode.size; offset += OBJECT_SIZE)
      contents.push(`${Buffer.concat((await files.read(ROOT, ino, { offset, length: 9 })).parts)}`);
    paths.set(path, { inode, contents, xattrs: await files.readXattrs(ROOT, ino) });
  } catch (error) {
    if (!(error instanceof FileError)) throw error;
    paths.set(path, FAILED);
  }
}

class Fixture extends MemoryStorage {
  readonly client = new FakeClient(this.cluster);
  expected = new Map<string, unknown>();

  /** Takes the snapshots s1 and s2, and changes files after each. */
  static async create(): Promise<Fixture> {
    const f = new Fixture();
    await f.serve(async (fs) => {
      await fs.create(ROOT, at("a"), FILE);
      for (const index of [0, 1]) await write(fs, A, "aaaa", index);
      await fs.changeXattr(ROOT, A, { name: "x", value: "old" });
    });
    await skipToNextShard(f.client, LAYOUT);
    await f.change(async (fs) => {
      await fs.create(ROOT, at("d"), { type: "directory", attributes: {} });
      for (const name of ["b", "c"])
        await write(fs, (await fs.create(ROOT, at(name, D), FILE)).value, name);
      await fs.snapshots.create("s1");
      await write(fs, A, "1");
      await fs.changeXattr(ROOT, A, { name: "x", value: "newer" });
      await fs.snapshots.create("s2");
      await fs.setAttributes(ROOT, A, { size: OBJECT_SIZE + 2 });
      await fs.remove(ROOT, at("b", D));
    });
    return f;
  }

  async serve(body: (fs: FileSystem) => Promise<unknown>): Promise<void> {
    const fs = await this.open();
    await body(fs);
    await waitUntilIdle(this, fs);
    await fs.close();
  }

  async change(body: (fs: FileSystem) => Promise<unknown>): Promise<void> {
    await this.serve(body);
    this.expected = await this.readSnapshots();
  }

  async readSnapshots(): Promise<Map<string, unknown>> {
    const paths = new Map<string, unknown>();
    await this.serve(async ({ snapshots }) => {
      for (const { id, name } of await snapshots.list())
        await readPaths(await snapshots.open(id), paths, name, ROOT_INO);
    });
    return paths;
  }

  async listItems(): Promise<OmapEntry[]> {
    const pages = SHARDS.map((shard) =>
      readRange(this.client, shard, { from: EMPTY_BYTES, limit: 999 }),
    );
    return (await Promise.all(pages)).flatMap((page) => page?.entries ?? []);
  }

  store(key: Uint8Array, value?: Uint8Array) {
    return this.client.operate(shardAddress(LAYOUT, shardOf(decodeKey(key).prefix as Table)), [
      value
        ? { type: "setOmapValues", entries: [{ key, value }] }
        : { type: "removeOmapKeys", keys: [key] },
    ]);
  }

  setItem<Item extends object>(table: Table<Item>, key: number, item?: Item) {
    return this.store(encodeKey(table, key), item && encode(codecOf(table), item));
  }

  async setCounters(change: (counters: Counters) => Partial<Counters>): Promise<void> {
    const { sequence, counters } = await readHead(this.client, LAYOUT);
    const repair = { after: sequence, isReset: false, changes: [], shards: [0, 1] };
    await commitRepair(this.client, LAYOUT, {
      counters: { ...counters, ...change(counters) },
      ...repair,
    });
  }

  lose(address: ObjectAddress) {
    return this.client.operate(address, [{ type: "remove" }]);
  }

  /** Makes an object miss the changes of `body`. */
  async revert({ pool, object }: ObjectAddress, body: (fs: FileSystem) => Promise<unknown>) {
    const revert = this.cluster.saveObject(pool, object);
    await this.change(body);
    revert();
  }

  async repair(): Promise<void> {
    const environment = {
      ...new ServerFixture().createEnvironment("", this.client),
      newId: () => LAYOUT.id,
    };
    await createCatalog(this.client, LAYOUT.metadataPool);
    const fileSystems = new FileSystems(environment);
    const record = await fileSystems.create("test", { pool: "data" });
    await fileSystems.catalog.update(record, (current) => ({ ...current, isInitialized: true }));
    await repairFileSystem(environment, "test", createCheckContext(this.client));
  }

  /** Returns the paths that fail after a repair. All others must be exact, and nothing may leak. */
  async verifyRepair(): Promise<string[]> {
    expect(await findDamage(this.client)).not.toEqual([]);
    await this.repair();
    const remaining = await findDamage(this.client);
    expect(remaining.filter((path) => path.endsWith("+"))).toEqual([]);
    const paths = await this.readSnapshots();
    const failed = [...paths.keys()].filter((path) => paths.get(path) === FAILED);
    for (const path of new Set([...paths.keys(), ...this.expected.keys()])) {
      const isLost = failed.some((each) =>
        paths.has(path) ? path === each : path.startsWith(each),
      );
      if (!isLost) expect(paths.get(path), path).toEqual(this.expected.get(path));
    }
    expect(remaining.some((path) => path.startsWith("/.snapshot/"))).toBe(failed.length > 0);
    await this.serve(async (fs) => {
      await emptyDirectory(fs, ROOT_INO);
      for (const { id } of await fs.snapshots.list()) await fs.snapshots.delete(id);
    });
    expect(await listStoredKinds(this)).toEqual(["inodes"]);
    expect([this.cluster.namesIn(LAYOUT.dataPool), await findDamage(this.client)]).toEqual([
      [],
      [],
    ]);
    return failed.sort();
  }
}

test.for([undefined, Uint8Array.of(99)])(
  "repairs any one item that is replaced by %s",
  async (value) => {
    const kinds = new Set();
    for (const item of await (await Fixture.create()).listItems()) {
      const f = await Fixture.create();
      await f.store(item.key, value);
      const failed = await f.verifyRepair();
      const table = tableOf(item);
      if (!isVersioned(table) && !isVersionTable(table)) expect(failed).toEqual([]);
      kinds.add(kindOf(table));
    }
    expect(kinds.size).toBe(11);
  },
);

/** A description, the damage, and the paths in snapshots that it costs. */
const DAMAGE: [string, (f: Fixture) => Promise<unknown>, string[]][] = [
  ["a lost list", (f) => f.setItem(SNAPSHOT_TABLE, 0), []],
  ["an outdated list", (f) => f.revert(SHARDS[0], (fs) => fs.snapshots.create("s3")), []],
  ["a lost journal", (f) => f.lose(JOURNAL), []],
  ["an outdated journal", (f) => f.revert(JOURNAL, (fs) => fs.snapshots.create("s3")), []],
  [
    "a reissued stamp",
    (f) => f.setCounters(({ nextObject }) => ({ nextObject: nextObject - 1 })),
    [],
  ],
  ["a wrong usage", (f) => f.setCounters(() => ({ snapshotBytes: 1 })), []],
  ["an old object that is garbage", (f) => f.setItem(GARBAGE_TABLE, 0, MARKER), []],
  [
    "an orphaned object",
    (f) =>
      f.client.operate(dataAddress(LAYOUT, 999), [
        { type: "create", isExclusive: true },
        { type: "truncate", size: 1 },
      ]),
    [],
  ],
  [
    "a duplicate attribute",
    (f) => f.setItem(xattrTable(A), 999, { name: "x", value: "", stamp: 1_000 }),
    [],
  ],
  ["a lost old extent", (f) => f.setItem(versionTable(extentTable(A)), 0), ["s1/a"]],
  [
    "a lost old entry",
    (f) => f.setItem(versionTable(entryTable(D)), hashName("b")),
    ["s1/d", "s2/d"],
  ],
  [
    "an old extent with another file's object",
    async (f) => {
      const end = (await readHead(f.client, LAYOUT)).counters.nextObject;
      await f.setItem(versionTable(extentTable(B)), 0, {
        versions: [{ item: { object: 1, length: 1 }, end }],
      });
    },
    ["s1/d/b", "s2/d/b"],
  ],
  ["a lost first shard", (f) => f.lose(SHARDS[0]), ["s1", "s2"]],
  ["a lost second shard", (f) => f.lose(SHARDS[1]), ["s1/d", "s2/d"]],
  [
    "a shard that has missed the deletion of all snapshots",
    (f) =>
      f.revert(SHARDS[0], async ({ snapshots }) => {
        for (const { id } of await snapshots.list()) await snapshots.delete(id);
      }),
    [],
  ],
  [
    "a journal that is lost during a checkpoint",
    async (f) => {
      const before = await f.listItems();
      await f.change((fs) => write(fs, C, "2"));
      for (const item of before)
        if (!isVersionTable(tableOf(item))) await f.store(item.key, item.value);
      await f.lose(JOURNAL);
    },
    [],
  ],
  [
    "the loss of both lists",
    async (f) => {
      for (const address of [JOURNAL, SHARDS[0]]) await f.lose(address);
      f.expected.clear();
    },
    [],
  ],
];

test.for(DAMAGE)("repairs %s", async ([, damage, failed]) => {
  const f = await Fixture.create();
  await damage(f);
  expect(await f.verifyRepair()).toEqual(failed);
});

test("a snapshot whose shard has reverted does not look complete", async () => {
  const f = await Fixture.create();
  await f.revert(SHARDS[1], async (fs) => {
    await fs.create(ROOT, at("new", D), FILE);
    await fs.snapshots.create("s3");
  });
  expect(await findDamage(f.client)).toContain("/.snapshot/s3+");
  await f.repair();
  expect(await findDamage(f.client)).toEqual(["/.snapshot/s3"]);
  const paths = await f.readSnapshots();
  expect([paths.get("s3"), paths.get("s3/a")]).toEqual([FAILED, f.expected.get("s3/a")]);
});

test("data that only snapshots use is verified, and named by its path in them", async () => {
  const f = await Fixture.create();
  await f.serve((fs) => fs.rename(ROOT, at("a"), at("moved", D)));
  const isSelected = (_: unknown, object: string) => object === dataAddress(LAYOUT, 0).object;
  expect(await findDamage(f.client, { isSelected })).toEqual(["/.snapshot/s1/a"]);
  await f.lose(dataAddress(LAYOUT, 0));
  expect(await findDamage(f.client)).toEqual(["/.snapshot/s1/a"]);
  await f.client.operate(dataAddress(LAYOUT, 1), [{ type: "truncate", size: 2 }]);
  expect(await findDamage(f.client)).toEqual(["/.snapshot/s1/a", "/.snapshot/s2/a"]);
});

test("accepts objects that are copied and deleted during the check", async () => {
  const f = await Fixture.create();
  const list: FakeClient["list"] = async (...parameters) => {
    await f.serve(async (fs) => {
      await write(fs, C, "2");
      for (const { id } of await fs.snapshots.list()) await fs.snapshots.delete(id);
    });
    return await f.client.list(...parameters);
  };
  expect(await findDamage({ list, operate: f.client.operate.bind(f.client) })).toEqual([]);
});

test("accepts a snapshot of unfinished truncations and removals", async () => {
  const f = await Fixture.create();
  const fs = await f.open({ isRetained: (ino) => ino === C });
  const { value: large } = await fs.create(ROOT, at("large"), FILE);
  for (let index = 0; index < 40; index++)
    for (const ino of [A, large]) await write(fs, ino, "x", index);
  await fs.setAttributes(ROOT, A, { size: 1 });
  for (const location of [at("large"), at("c", D)]) await fs.remove(ROOT, location);
  await fs.snapshots.create("s3");
  expect(await findDamage(f.client)).toEqual([]);
  await fs.close();
  await f.serve(async () => {});
  expect(await findDamage(f.client)).toEqual([]);
});

test("a comparison fails if it may lack a removal from a repaired directory", async () => {
  const f = await Fixture.create();
  await f.change((fs) => fs.snapshots.create("s3"));
  for (const item of await f.listItems())
    if (tableOf(item) === versionTable(entryTable(D))) await f.store(item.key);
  await f.repair();
  await f.serve(async ({ snapshots }) => {
    const [, older = 0, newer = 0] = (await snapshots.list()).map(({ id }) => id);
    const changes = listChangedItems(await snapshots.open(older), await snapshots.open(newer));
    await expect(Readable.from(changes).toArray()).rejects.toMatchObject({ code: "IO" });
  });
});
