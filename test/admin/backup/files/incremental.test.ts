/** Backups of file systems read only what has changed (invariant P32). */
import { expect, test, vi } from "vitest";
import { formatKey } from "../../../../admin/backup/files/format.ts";
import type { TreeReader } from "../../../../admin/repository/tree.ts";
import { hashKey, MIN_NODE_ITEMS } from "../../../../admin/repository/tree-builder.ts";
import { toHex } from "../../../../cluster/base/bytes.ts";
import { createPrng, type Prng, randomInt, randomPick } from "../../../../cluster/base/prng.ts";
import { openStore } from "../../../../fs/check/repair.ts";
import { hashName } from "../../../../fs/core/directories.ts";
import type { FileSystem } from "../../../../fs/core/file-system.ts";
import { FileError } from "../../../../fs/store/errors.ts";
import { commitRepair, readHead, readShardList } from "../../../../fs/store/journal.ts";
import * as schema from "../../../../fs/store/schema.ts";
import { LAYOUT, ROOT, skipToNextShard } from "../../../fs/core/fixture.ts";
import { waitUntilIdle } from "../../../fs/core/snapshot-fixture.ts";
import { at, FileBackupFixture, startFiles } from "./fixture.ts";

const { KELP_LONG } = process.env;
const SEEDS = Array.from({ length: KELP_LONG ? 50 : 2 }, (_, index) => index + 1);
const { OBJECT_SIZE, INODES_PER_SHARD } = schema;
const FILE = { type: "file", attributes: {} } as const;
const DIRECTORY = { type: "directory", attributes: {} } as const;

/** A file system whose inode numbers make each directory and its files one small leaf. */
class Site extends FileBackupFixture {
  readonly directories: number[] = [];
  readonly held = new Set<number>();
  files!: FileSystem;

  static async start(directoryCount: number) {
    const site = new Site();
    await site.restart();
    for (let count = 0; count < directoryCount; count++) {
      let last = site.files.usage.nextIno + MIN_NODE_ITEMS;
      while (hashKey(formatKey(last)) % 1_024 !== 0) last += 1;
      await site.restart(() => site.skipTo(last - MIN_NODE_ITEMS));
      const { value } = await site.files.create(ROOT, at(`${count}`), DIRECTORY);
      const create = (_: unknown, n: number) => site.files.create(ROOT, at(`${n}`, value), FILE);
      await Promise.all(Array.from({ length: MIN_NODE_ITEMS }, create));
      site.directories.push(value);
    }
    await site.restart();
    return site;
  }

  /** A file in the first directory. */
  get ino(): number {
    return (this.directories[0] as number) + 1;
  }

  async skipTo(nextIno: number, shards?: number[]): Promise<void> {
    const head = await readHead(this.client, LAYOUT);
    await commitRepair(this.client, LAYOUT, {
      ...{ after: head.sequence, isReset: false, changes: [] },
      counters: { ...head.counters, nextIno },
      shards: shards ?? (await readShardList(this.client, LAYOUT, head)),
    });
  }

  /** Runs a checkpoint. */
  async restart(whileClosed?: () => unknown): Promise<void> {
    // A garbage collection that waits for the clock would block the close.
    if (this.files) await waitUntilIdle(this, this.files);
    await this.files?.close();
    await whileClosed?.();
    this.files = await this.open({ isRetained: (ino) => this.held.has(ino) });
  }

  async crash(): Promise<void> {
    this.files.abort(undefined);
    await new Promise(setImmediate);
    this.files = await this.open({ isRetained: (ino) => this.held.has(ino) });
  }

  async run() {
    const backup = await this.backUp(this.files);
    const expected: string[] = [];
    for await (const batch of (await this.openItems(backup.snapshot)).listItems(""))
      for (const item of batch) {
        expected.push(describeItem(item));
        for await (const children of item.listChildren?.("") ?? [])
          expected.push(...children.map(describeItem));
      }
    if (backup.missingCount === 0)
      expect((await describeTree(backup.open())).join()).toBe(expected.join());
    return backup;
  }

  async deleteSnapshots(): Promise<void> {
    for (const { id } of await this.files.snapshots.list()) await this.files.snapshots.delete(id);
    await waitUntilIdle(this, this.files);
  }

  async readVersion(ino: number) {
    const snapshot = await this.files.snapshots.create(`at${this.files.usage.nextObject}`);
    await this.afterSnapshot();
    const items = await this.openItems(snapshot);
    return await items.readVersion({ from: formatKey(ino), until: formatKey(ino) });
  }
}

const describeItem = (item: { key: string; value: Uint8Array }) => item.key + toHex(item.value);

async function describeTree(reader: TreeReader): Promise<string[]> {
  const lines: string[] = [];
  for await (const items of reader.scan()) lines.push(...items.map(describeItem));
  return lines;
}

test("lists nothing if only snapshots have changed, and little after one change", async () => {
  const site = await Site.start(8);
  await site.files.snapshots.create("history");
  for (const ino of site.directories) await site.files.setAttributes(ROOT, ino, { uid: 1 });
  await site.restart();
  const first = await site.run();
  await site.deleteSnapshots();
  await site.restart();
  expect(await site.run()).toMatchObject({ listedCount: 0, missingCount: 0 });
  await site.files.write(ROOT, site.ino, 0, Buffer.from("changed"));
  expect((await site.run()).listedCount).toBeLessThan(first.listedCount / 2);
});

test("a segment has no version while its shard differs from the snapshot", async () => {
  const site = await Site.start(1);
  const change = () => site.files.write(ROOT, site.ino, 0, Buffer.from("changed"));
  const versions = [await site.readVersion(site.ino)];
  await change();
  expect(await site.readVersion(site.ino)).toBeUndefined();
  await site.restart();
  versions.push(await site.readVersion(site.ino));
  site.afterSnapshot = () => change().then(() => site.restart());
  expect(await site.readVersion(site.ino)).toBeUndefined();
  site.afterSnapshot = async () => {};
  versions.push(await site.readVersion(site.ino));
  expect(new Set([...versions, undefined]).size).toBe(4);
});

test("versions do not repeat after a rollback", async () => {
  const site = await Site.start(1);
  const rollBack = site.cluster.saveImage();
  const versions = [];
  for (const uid of [1, 2]) {
    await site.restart(rollBack);
    site.clock.advance(1);
    await site.files.setAttributes(ROOT, site.ino, { uid });
    await site.restart();
    versions.push(await site.readVersion(site.ino));
  }
  expect(new Set([...versions, undefined]).size).toBe(3);
});

test("a shard without marks has a version, which differs once the shard is recreated", async () => {
  const site = await Site.start(0);
  const [{ client }, address] = [site, schema.shardAddress(LAYOUT, 1)];
  await site.restart(() => skipToNextShard(client, LAYOUT));
  await site.files.create(ROOT, at("lost"), FILE);
  const names = ["created", "segment.0"];
  await site.restart(() => client.operate(address, [{ type: "removeAttributes", names }]));
  const before = await site.readVersion(INODES_PER_SHARD);
  await site.deleteSnapshots();
  await site.restart(async () => {
    await client.operate(address, [{ type: "remove" }]);
    await site.skipTo(INODES_PER_SHARD + 1_024, [0]);
  });
  await site.files.create(ROOT, at("new"), FILE);
  await site.restart();
  expect(new Set([before, await site.readVersion(INODES_PER_SHARD), undefined]).size).toBe(3);
});

test("counts the inodes that it does not list", async () => {
  const site = await Site.start(8);
  const directory = site.directories[6] as number;
  site.held.add(directory + 1);
  await site.files.remove(ROOT, at("0", directory));
  await site.restart();
  const operate = site.client.operate.bind(site.client);
  const ino = site.directories[3] as number;
  const unreadable = schema.inodeTable(ino);
  const spy = vi.spyOn(site.client, "operate").mockImplementation((address, steps, options) => {
    const isBad =
      steps[0]?.type === "getRange" && schema.decodeKey(steps[0].from).prefix === unreadable;
    return isBad ? Promise.reject(new FileError("IO")) : operate(address, steps, options);
  });
  expect((await site.run()).missingCount).toBe(1);
  spy.mockRestore();
  for (const _ of [1, 2]) expect((await site.run()).missingCount).toBe(0);
  await site.deleteSnapshots();
  await site.restart(async () => {
    const store = await openStore(site.environment, site.client, LAYOUT);
    await store.transact((transaction) =>
      transaction.delete(schema.inodeTable(site.ino), site.ino),
    );
    await store.close();
  });
  for (const _ of [1, 2]) expect((await site.run()).missingCount).toBe(1);
});

test.each([0, 2])("slices continue within a file and a directory: %i losses", async (losses) => {
  const { fixture, files: first, large, dir } = await startFiles();
  const link = (_: unknown, n: number) => first.link(ROOT, large, at(`${n}`, dir));
  await Promise.all(Array.from({ length: 2_000 }, link));
  for (let index = 1; index < 20; index++)
    await first.write(ROOT, large, index * OBJECT_SIZE, Buffer.of(index));
  await first.close();
  const store = await openStore(fixture.environment, fixture.client, LAYOUT);
  await store.transact((transaction) => {
    if (losses === 0) return;
    transaction.delete(schema.extentTable(large), 1);
    transaction.delete(schema.entryTable(dir), hashName("7"));
  });
  await store.close();
  const operate = vi.spyOn(fixture.client, "operate");
  fixture.sliceItems = 3;
  const backup = await fixture.backUp(await fixture.open());
  expect(backup.missingCount).toBe(losses);
  const starts = operate.mock.calls.flatMap(([, [step]]) =>
    step?.type === "getRange" ? [schema.decodeKey(step.from)] : [],
  );
  for (const table of [schema.extentTable(large), schema.entryTable(dir)]) {
    const reads = starts.filter(({ prefix }) => prefix === table);
    expect(reads.filter(({ key }) => key === 0).length).toBeLessThanOrEqual(2);
    expect(reads.length).toBeGreaterThan(2);
  }
  expect(await backup.restore("copy")).toMatchObject({ failed: losses });
});

async function changeFile({ files, directories, held }: Site, random: Prng) {
  const pick = () => at(`${randomInt(random, 3)}`, randomPick(random, directories));
  const [name, other] = [pick(), pick()];
  const ino = (await files.lookup(ROOT, name)).inode?.ino;
  if (ino === undefined) return await files.create(ROOT, name, FILE);
  const offset = randomInt(random, 3) * OBJECT_SIZE;
  const write = () => files.write(ROOT, ino, offset, Buffer.of(1 + randomInt(random, 255)));
  return await randomPick(random, [
    write,
    write,
    () => files.remove(ROOT, name),
    () => held.add(ino) && files.remove(ROOT, name),
    () => files.link(ROOT, ino, other),
    () => files.rename(ROOT, name, other),
    () => files.setAttributes(ROOT, ino, { size: offset }),
    () => files.setAttributes(ROOT, ino, { uid: offset }),
    () => files.deallocate(ROOT, ino, { offset, length: 1 }),
    () => files.changeXattr(ROOT, ino, { name: "a", value: `${offset}` }),
  ])();
}

test.each(SEEDS)("an incremental tree equals a full one: seed %i", async (seed) => {
  const [site, random] = [await Site.start(4), createPrng(seed)];
  const disturb = async () => {
    for (let count = randomInt(random, 3); count > 0; count--)
      await changeFile(site, random).catch((error: FileError) => expect(error.code).toBe("EXIST"));
    await randomPick(random, [
      () => site.restart(),
      () => site.restart(),
      () => site.crash(),
      () => site.clock.advance(5_000),
      () => site.held.clear(),
    ])();
  };
  site.afterSnapshot = disturb;
  let backup = await site.run();
  for (let round = 0; round < 15; round++) {
    if (randomInt(random, 2) === 0) await site.deleteSnapshots();
    await disturb();
    site.sliceItems = randomPick(random, [100, Infinity]);
    backup = await site.run();
    expect(backup.missingCount).toBe(0);
  }
  await backup.prove();
});
