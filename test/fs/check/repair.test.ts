/** Checks and repairs file systems that a server is serving (invariants F7 and F8). */
import { describe, expect, test, vi } from "vitest";
import type { ObjectAddress } from "../../../client/cluster-client.ts";
import type { CheckContext, Subject } from "../../../client/damage.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { sleep } from "../../../cluster/base/clock.ts";
import { ClusterError, PgUnavailableError } from "../../../cluster/base/error.ts";
import { type FileSystemRecord, REPAIR_TIMEOUT_MS } from "../../../fs/catalog/record.ts";
import { createFileSystemChecker } from "../../../fs/check/checker.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { FileError } from "../../../fs/store/errors.ts";
import { readRange } from "../../../fs/store/objects.ts";
import {
  dataAddress,
  type Inode,
  journalAddress,
  OBJECT_SIZE,
  ROOT_INO,
  shardAddress,
} from "../../../fs/store/schema.ts";
import { FakeClient, INDEX_POOL } from "../../gateway/store/fake-cluster.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { ROOT, skipToNextShard } from "../core/fixture.ts";
import { type Server, ServerFixture } from "../server/fixture.ts";

const HOME = { kind: "file-system", name: "home" } as const;
const CATALOG = { kind: "catalog", name: "file-systems" } as const;
const CATALOG_ADDRESS = { pool: INDEX_POOL, object: "catalog" };
/** Shard 0 has /, /a and /d/b. Shard 1 has /d and /c. The data objects are 0, 1 and 2. */
const FILES = { "/a": "a", "/c": "c", "/d/b": "b" };
const FILE_C = 4_097;

const at = (name: string, directory = ROOT_INO) => ({ directory, name });

class Fixture extends ServerFixture {
  readonly objects = new FakeClient(this.cluster.objects);
  readonly reportDamage = vi.fn();
  record!: FileSystemRecord;
  active!: Server;
  #serverCount = 0;

  static async create(): Promise<Fixture> {
    const f = new Fixture();
    f.record = await f.fileSystems.create("home", { pool: "data" });
    await f.#startServer();
    await f.make("a");
    await f.make("b");
    await f.restartServer(() => skipToNextShard(f.objects, f.record));
    const directory = await f.make("d", "directory");
    await f.make("c");
    await f.call((fs) => fs.rename(ROOT, at("b"), at("b", directory)));
    await f.restartServer();
    return f;
  }

  /** Writes a checkpoint and empties the cache. */
  async restartServer(meanwhile?: () => Promise<unknown>): Promise<void> {
    await this.until(this.active.member.stop());
    await meanwhile?.();
    await this.#startServer();
  }

  async #startServer(): Promise<void> {
    this.active = await this.addServer(`s${this.#serverCount++}`, {
      reportDamage: this.reportDamage,
    });
  }

  async call<T>(body: (fs: FileSystem) => Promise<T>, name = "home"): Promise<T> {
    return await this.until(body(await this.open(this.active, name)));
  }

  /** A file contains its name. */
  make(name: string, type: Inode["type"] = "file", caller = ROOT): Promise<number> {
    return this.call(async (fs) => {
      const { value } = await fs.create(caller, at(name), { type, attributes: {} });
      if (type === "file") await fs.write(ROOT, value, 0, Buffer.from(name));
      return value;
    });
  }

  /** Returns the contents or error code of each file, by path. */
  async readTree(name = "home"): Promise<Record<string, string>> {
    const tree: Record<string, string> = {};
    const visit = async (fs: FileSystem, ino: number, path: string): Promise<void> => {
      try {
        if ((await fs.getAttributes(ino)).type === "file") {
          const { parts } = await fs.read(ROOT, ino, { offset: 0, length: 100 });
          tree[path] = Buffer.concat(parts).toString();
          return;
        }
        const { entries } = await fs.list(ROOT, ino, { cookie: 2, limit: 100, withInodes: true });
        for (const entry of entries) await visit(fs, entry.ino, `${path}/${entry.name}`);
      } catch (error) {
        if (!(error instanceof FileError)) throw error;
        tree[path || "/"] = error.code;
      }
    };
    await this.call((fs) => visit(fs, ROOT_INO, ""), name);
    return tree;
  }

  /** Returns a function that reverts the object to its current state, and declares its name lost. */
  save({ pool, object }: ObjectAddress) {
    const revert = this.cluster.objects.saveObject(pool, object);
    return async () => {
      revert();
      this.cluster.objects.lost.add(object);
    };
  }

  async repairReverted(): Promise<void> {
    const { lost } = this.cluster.objects;
    await this.repair(HOME, { isLost: (_, object) => lost.has(object) });
    lost.clear();
    await this.until(sleep(this.clock, 2_000));
  }

  lose(address: ObjectAddress) {
    return this.objects.operate(address, [{ type: "remove" }]);
  }

  /** Returns the sorted paths of the findings in a state. "all" stands for the whole subject. */
  async check(state = "damaged", overrides: Partial<CheckContext> = {}, subject: Subject = HOME) {
    const context = createCheckContext(this.objects, overrides);
    await createFileSystemChecker(this.createEnvironment("check", this.objects)).check(
      subject,
      context,
    );
    return context.findings
      .filter((finding) => finding.state === state)
      .map(({ location }) => (location.type === "path" ? location.path : location.type))
      .sort();
  }

  repair(subject: Subject = HOME, overrides: Partial<CheckContext> = {}) {
    return this.until(this.startRepair(this.objects, subject, overrides));
  }

  startRepair(client: FakeClient, subject: Subject = HOME, overrides: Partial<CheckContext> = {}) {
    const checker = createFileSystemChecker(this.createEnvironment("check", client));
    return checker.repair(subject, createCheckContext(this.objects, overrides));
  }

  /** Returns context overrides under which the PG of one object is selected and down. */
  takeDown(down: ObjectAddress): Partial<CheckContext> {
    const { client } = createCheckContext(this.objects);
    const reject = () => Promise.reject(new ClusterError("UNAVAILABLE", "the PG is down"));
    return {
      isSelected: (_, object) => object === down.object,
      client: {
        ...client,
        operate: (address, steps) =>
          address.object === down.object ? reject() : client.operate(address, steps),
        list: (pool, options) => (pool === down.pool ? reject() : client.list(pool, options)),
      },
    };
  }

  async backUp(): Promise<Partial<CheckContext>> {
    const page = await readRange(this.objects, CATALOG_ADDRESS, { from: EMPTY_BYTES, limit: 9 });
    return {
      readBackup: async () => ({ entries: page?.entries ?? [] }),
    };
  }
}

test("lost data is named by every link, and stays an error until the file is removed", async () => {
  const f = await Fixture.create();
  await f.call((fs) => fs.link(ROOT, FILE_C, at("link")));
  await f.lose(dataAddress(f.record, 2));
  await f.repair();
  expect(await f.check()).toEqual(["/c", "/link"]);
  expect(await f.readTree()).toEqual({ ...FILES, "/c": "IO", "/link": "IO" });
  expect(f.reportDamage).toHaveBeenCalledWith(HOME, expect.any(String));
  for (const name of ["c", "link"]) await f.call((fs) => fs.remove(ROOT, at(name)));
  expect(await f.check()).toEqual([]);
});

describe("a lost shard", () => {
  const SALVAGED = {
    "/a": "a",
    "/c": "IO",
    "/d": "IO",
    "/lost+found/inode-3": "b",
    "/lost+found/object-2": "c",
  };

  test("damages only its own paths, and its orphans go to lost+found", async () => {
    const f = await Fixture.create();
    await f.lose(shardAddress(f.record, 1));
    expect(await f.readTree()).toEqual({ "/a": "a", "/c": "IO", "/d": "IO" });
    expect(f.reportDamage).toHaveBeenCalledWith(HOME, expect.any(String));
    expect(await f.check()).toEqual(["/c", "/d", "<inode 3>", "<object 2>"]);
    await f.repair();
    expect([...f.cluster.blocklist]).toEqual([]);
    expect(await f.readTree()).toEqual(SALVAGED);
    expect(await f.check()).toEqual(["/c", "/d"]);
    await f.call((fs) => fs.remove(ROOT, at("d")));
    await f.call((fs) => fs.setAttributes(ROOT, FILE_C, { size: 0 }));
    await f.call((fs) => fs.write(ROOT, FILE_C, 1, Buffer.from("x")));
    expect(await f.check()).toEqual([]);
  });

  test("that had the root is replaced", async () => {
    const f = await Fixture.create();
    await f.restartServer(() => f.lose(shardAddress(f.record, 0)));
    expect(await f.readTree()).toEqual({ "/": "IO" });
    expect(await f.check()).toContain("/");
    await f.repair();
    expect(await f.readTree()).toEqual({
      "/lost+found/inode-4096/b": "IO",
      "/lost+found/inode-4097": "c",
      "/lost+found/object-0": "a",
      "/lost+found/object-1": "b",
    });
    expect(await f.check()).toEqual(["/lost+found/inode-4096/b"]);
  });

  test("is not recreated by a checkpoint, and its extents do not become holes", async () => {
    const f = await Fixture.create();
    await f.call((fs) => fs.write(ROOT, FILE_C, OBJECT_SIZE, Buffer.from("x")));
    await f.lose(shardAddress(f.record, 1));
    await f.restartServer();
    expect(await f.readTree()).toEqual({ "/a": "a", "/c": "IO", "/d": "IO" });
    await f.repair();
    expect(await f.readTree()).toEqual(SALVAGED);
    const { parts } = await f.call((fs) =>
      fs.read(ROOT, FILE_C, { offset: OBJECT_SIZE, length: 9 }),
    );
    expect(Buffer.concat(parts).toString()).toBe("x");
    await expect(f.call((fs) => fs.write(ROOT, FILE_C, 1, Buffer.from("x")))).rejects.toMatchObject(
      { code: "IO" },
    );
  });

  test("does not hand orphans to a user who has created lost+found", async () => {
    const f = await Fixture.create();
    await f.make("lost+found", "directory", { ...ROOT, uid: 7 });
    await f.lose(shardAddress(f.record, 1));
    await f.repair();
    const { inode } = await f.call((fs) => fs.lookup(ROOT, at("lost+found.1")));
    expect(inode).toMatchObject({ uid: 0, mode: 0o700, size: 2 });
  });

  test.each([false, true])(
    "is repaired after a crash at any step (journal lost: %s)",
    async (losesJournal) => {
      const f = await Fixture.create();
      await f.restartServer(async () => {
        await f.lose(shardAddress(f.record, 1));
        if (losesJournal) await f.lose(journalAddress(f.record));
        for (let count = 0, isDone = false; !isDone; count++) {
          const client = new FakeClient(f.cluster.objects);
          const crash = client.pauseAfter(count).then(() => false);
          isDone = await f.until(Promise.race([crash, f.startRepair(client).then(() => true)]));
        }
      });
      expect(await f.readTree()).toEqual(SALVAGED);
      expect(await f.check()).toEqual(["/c", "/d"]);
    },
  );
});

describe("a lost journal", () => {
  test("is not recreated by its server, and its reset keeps recent data", async () => {
    const f = await Fixture.create();
    await f.make("e");
    await f.advanceClock(6_000);
    await f.make("recent");
    await f.lose(journalAddress(f.record));
    await expect(f.make("late")).rejects.toMatchObject({ code: "INTERRUPTED" });
    expect(f.reportDamage).toHaveBeenCalledWith(HOME, expect.any(String));
    expect(await f.check()).toEqual(["<object 5>", "all"]);
    await f.repair();
    await f.advanceClock(10_000);
    expect(await f.readTree()).toEqual({ ...FILES, "/e": "e", "/lost+found/object-5": "recent" });
    expect(await f.check()).toEqual([]);
  });

  test("never lets an old handle reach a new file", async () => {
    const f = await Fixture.create();
    let last = await f.make("fifo", "fifo");
    for (let round = 0; round < 2; round++) {
      await f.lose(journalAddress(f.record));
      await f.repair();
      const ino = await f.make("fifo", "fifo");
      expect(ino).toBeGreaterThan(last);
      await expect(f.call((fs) => fs.getAttributes(last))).rejects.toMatchObject({ code: "STALE" });
      last = ino;
    }
  });
});

test("an unavailable PG has dependents, but is neither damage nor repaired", async () => {
  const f = await Fixture.create();
  const shard = f.takeDown(shardAddress(f.record, 1));
  expect(await f.check("dependent", { isSelected: shard.isSelected })).toEqual([
    "/c",
    "/d",
    "/d/b",
  ]);
  for (const [overrides, paths] of [
    [shard, ["/c", "/d"]],
    [f.takeDown(dataAddress(f.record, 1)), ["/d/b"]],
    [f.takeDown(journalAddress(f.record)), ["all"]],
  ] as const) {
    expect(await f.check("dependent", overrides)).toEqual(paths);
    expect(await f.check("unavailable", overrides)).toEqual(paths);
    expect(await f.check("damaged", overrides)).toEqual([]);
    await expect(f.repair(HOME, overrides)).rejects.toThrow();
    expect(await f.readTree()).toEqual(FILES);
  }
});

test("a server waits for a slow repair, and evicts one that has crashed", async () => {
  const f = await Fixture.create();
  await f.readTree();
  const client = new FakeClient(f.cluster.objects);
  void f.objects.pauseAfter(0);
  void f.startRepair(client);
  await f.advanceClock(REPAIR_TIMEOUT_MS + 10_000);
  expect(f.cluster.blocklist.size).toBe(0);
  void client.pauseAfter(0);
  await f.advanceClock(REPAIR_TIMEOUT_MS);
  expect(await f.readTree()).toEqual(FILES);
  expect(f.cluster.blocklist.size).toBe(1);
});

describe("a lost catalog", () => {
  test("gives I/O errors, and its restore keeps the changes since the backup", async () => {
    const f = await Fixture.create();
    await f.fileSystems.create("removed");
    await f.readTree("removed");
    await f.fileSystems.create("unused", { settings: { group: "other" } });
    const backup = await f.backUp();
    await f.until(f.fileSystems.finishRemoval(await f.fileSystems.startRemoval("removed")));
    await f.fileSystems.set("home", { clients: ["10.0.0.1"] });
    await f.fileSystems.create("new");
    await f.writeFile(f.active, "new");
    const list = async () =>
      (await f.fileSystems.list()).map(({ name, settings, owner }) => ({ name, settings, owner }));
    const before = await list();
    await f.lose(CATALOG_ADDRESS);
    await expect(f.readTree()).rejects.toMatchObject({ code: "IO" });
    expect(f.reportDamage).toHaveBeenCalledWith(CATALOG, expect.any(String));
    expect(await f.check("damaged", backup, CATALOG)).toEqual(["all"]);
    await f.repair(CATALOG, backup);
    expect(await list()).toEqual(before);
    expect((await f.find(f.active))?.secret).toEqual(Uint8Array.from(f.record.secret));
    expect(await f.readTree()).toEqual(FILES);
  });

  test("that has reverted regains its newer file systems and access rules", async () => {
    const f = await Fixture.create();
    const old = await readRange(f.objects, CATALOG_ADDRESS, { from: EMPTY_BYTES, limit: 9 });
    await f.fileSystems.create("new");
    await f.writeFile(f.active, "new");
    const tree = await f.readTree("new");
    await f.fileSystems.set("home", { clients: ["10.0.0.1"] });
    await f.fileSystems.grant("home", "host", ["10.0.0.2"]);
    const context = { ...(await f.backUp()), isLost: () => true };
    expect(await f.check("damaged", context, CATALOG)).toEqual([]);
    await f.restartServer(async () => {
      await f.objects.operate(CATALOG_ADDRESS, [{ type: "remove" }]);
      await f.objects.operate(CATALOG_ADDRESS, [
        { type: "setOmapValues", entries: old?.entries ?? [] },
      ]);
      expect(await f.check("damaged", context, CATALOG)).toEqual(["all"]);
      await f.repair(CATALOG, context);
    });
    expect(await f.fileSystems.list()).toMatchObject([
      { settings: { clients: ["10.0.0.1"] }, grants: new Map([["host", ["10.0.0.2"]]]) },
      { name: "new" },
    ]);
    expect(await f.readTree("new")).toEqual(tree);
    expect(await f.check("damaged", context, CATALOG)).toEqual([]);
  });

  test("restores a file system without any record, but for no client", async () => {
    const f = await Fixture.create();
    await f.readTree();
    await f.lose(CATALOG_ADDRESS);
    await f.lose(journalAddress(f.record));
    await f.repair(CATALOG);
    const name = `recovered-${f.record.id}`;
    expect(await f.fileSystems.list()).toMatchObject([{ name, settings: { clients: [] } }]);
    await f.repair({ ...HOME, name });
    expect(await f.readTree(name)).toEqual(FILES);
  });
});

test("a reverted shard does not make a server delete objects that were reserved", async () => {
  const f = await Fixture.create();
  await f.make("e");
  await f.until(sleep(f.clock, 6_000));
  const revert = f.save(shardAddress(f.record, 0));
  const ino = await f.make("g");
  await f.restartServer(revert);
  await f.until(sleep(f.clock, 3_000));
  await f.repairReverted();
  expect(await f.readTree()).toEqual({ ...FILES, "/e": "e", [`/lost+found/inode-${ino}`]: "g" });
});

test("a reverted journal is not used before a repair, which finds the newer shards", async () => {
  const f = await Fixture.create();
  const revert = f.save(journalAddress(f.record));
  await f.restartServer(() => skipToNextShard(f.objects, f.record));
  await f.make("e");
  await f.restartServer(revert);
  await f.until(sleep(f.clock, 1_000));
  await expect(f.make("g")).rejects.toBeInstanceOf(PgUnavailableError);
  await f.repairReverted();
  await f.make("g");
  expect(await f.readTree()).toEqual({ ...FILES, "/e": "e", "/g": "g" });
});

test("a damaged file system can be removed without a repair", async () => {
  const f = await Fixture.create();
  for (const address of [journalAddress(f.record), shardAddress(f.record, 0)])
    await f.lose(address);
  await f.until(f.fileSystems.finishRemoval(await f.fileSystems.startRemoval("home")));
  const pools = [f.record.metadataPool, f.record.dataPool];
  expect(pools.flatMap((pool) => f.cluster.objects.namesIn(pool))).toEqual(["catalog"]);
});

test("an undecodable record fails only its file system, until a repair replaces it", async () => {
  const f = await Fixture.create();
  await f.fileSystems.create("unused");
  await f.fileSystems.create("other");
  const backup = await f.backUp();
  await f.fileSystems.set("home", { clients: ["10.0.0.1"] });
  await f.readTree();
  const value = Uint8Array.of(99);
  const entries = ["home", "junk", "unused"].map((name) => ({ key: Buffer.from(name), value }));
  await f.restartServer(() =>
    f.objects.operate(CATALOG_ADDRESS, [{ type: "setOmapValues", entries }]),
  );
  const findHome = () => f.until(Promise.resolve(f.active.member.exports?.findById(f.record.id)));
  await f.writeFile(f.active, "other");
  await expect(f.readTree()).rejects.toMatchObject({ code: "IO" });
  await expect(findHome()).rejects.toMatchObject({ code: "IO" });
  expect(f.reportDamage).toHaveBeenCalledWith(CATALOG, expect.any(String));
  expect(await f.check("damaged", backup, CATALOG)).toEqual(["all"]);
  await f.repair(CATALOG, backup);
  expect(await f.fileSystems.list()).toMatchObject([
    { name: "home", settings: { clients: ["10.0.0.1"] }, moveCount: 1 },
    { name: "other" },
    { name: "unused" },
  ]);
  expect((await findHome())?.secret).toEqual(Uint8Array.from(f.record.secret));
  expect(await f.readTree()).toEqual(FILES);
  expect(await f.check("damaged", backup, CATALOG)).toEqual([]);
});
